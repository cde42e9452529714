use std::assert_matches;

use quorate_core::testing::{Committee, Simulator};
use quorate_policy::cluster::ClusterFile;
use quorate_proto::{keys::Purpose, link::KeyRecord};

use super::*;
use crate::{PublicKey, connect::ClusterState};

/// A cluster of three nodes with a threshold of two.
struct Cluster {
    nodes: Committee,
    client: Client,
}

impl Cluster {
    fn new() -> Self {
        let nodes = Committee::new(3, 9);
        let mut file =
            ClusterFile::parse(include_bytes!("../../../../tests/vectors/receipts/cluster.toml"))
                .unwrap();
        for node in &mut file.nodes {
            node.identity = *nodes.identity(node.index).public().as_bytes();
        }
        Self { nodes, client: Client::offline(file, ClusterState::default()) }
    }

    /// Reports the wallet `hot` on the key of this seed, with the confirmations of `signers`.
    fn report(&self, seed: u64, path: &[u32], signers: &[u16]) -> v1::WalletInfo {
        let mut run = Simulator::start(Purpose::Ed25519, 2, 3, seed);
        run.run();
        let package = run.output(1).share.public().encode();
        let key = PublicKey::decode(&package).unwrap();

        let cluster_id = self.client.cluster_id();
        let digest = KeyRecord { cluster_id, name: "hot", package: key.package() }.digest();
        let confirmation = |node: &u16| v1::Confirmation {
            node: (*node).into(),
            signature: self.nodes.identity(*node).sign(&digest).to_vec().into(),
        };
        v1::WalletInfo {
            id: "hot".to_owned(),
            chain: "solana:devnet".to_owned(),
            key_id: key.id().to_vec().into(),
            scheme: key.scheme().to_owned(),
            public_key: key.bytes().into(),
            address: key.address("solana:devnet", &DerivationPath::new(path).unwrap()).unwrap(),
            ready: true,
            path: path.to_vec(),
            public_package: package.into(),
            key_name: "hot".to_owned(),
            confirmations: signers.iter().map(confirmation).collect(),
        }
    }
}

/// Reads a wallet from a policy that the full parser would refuse.
fn in_policy(key_id: &[u8]) -> PolicyWallet {
    let key_id = hex::encode(key_id);
    let text = format!(
        "schema = 99\n[[wallet]]\nid = 'hot'\nchain = 'solana:devnet'\nkey_id = '{key_id}'\npath = 'm/3'\nchildren = 'm/1/5-7'"
    );
    read_wallets(text.as_bytes()).unwrap().remove("hot").unwrap()
}

#[tokio::test]
async fn a_key_needs_the_confirmations_of_a_threshold() {
    let cluster = Cluster::new();
    let check = |signers: &[u16]| {
        let info = cluster.report(7, &[3], signers);
        let expected = in_policy(&info.key_id);
        cluster.client.check_wallet(info, expected)
    };
    assert_eq!(check(&[1, 3]).unwrap().range.unwrap().indices(), 5..=7);
    for too_few in [&[][..], &[2], &[2, 2]] {
        assert_matches!(check(too_few), Err(Error::Retry(_)), "{too_few:?}");
    }
}

#[tokio::test]
async fn the_key_the_path_and_the_chain_must_be_those_of_the_policy() {
    let cluster = Cluster::new();
    let honest = cluster.report(7, &[3], &[1, 2]);
    let other_key = cluster.report(8, &[3], &[1, 2]);
    for forged in [
        v1::WalletInfo { key_id: honest.key_id.clone(), ..other_key.clone() },
        other_key,
        cluster.report(7, &[4], &[1, 2]),
        v1::WalletInfo { chain: "solana:mainnet".to_owned(), ..honest.clone() },
    ] {
        let result = cluster.client.check_wallet(forged, in_policy(&honest.key_id));
        assert_matches!(result, Err(Error::Stop(_)));
    }
}
