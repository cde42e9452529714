//! Fee bumps: an approved payment that is stuck is signed again with a higher fee, without new
//! approvals.

use std::assert_matches;

use cli::people;
use ed25519_dalek::SigningKey;
use quorate_client::{Client, Error, Fix, Order, Prepared, Released, State, error::NOT_PROOF};
use quorate_demo::{
    local::{Key, LocalCluster},
    transactions::{TRANSFER_GAS, Withdrawal, ethereum},
};
use quorate_founding::sample::{self, SampleAsset, SampleWallet};
use quorate_policy::{
    approval::Decision,
    chain::{Address, BitcoinAddress, BitcoinScript, Network},
};

use crate::{
    verbs::text_of,
    world::{WAIT_TIMEOUT, start_cluster},
};

const PAYEE: [u8; 20] = [0xee; 20];
const VAULT: BitcoinScript = BitcoinScript::P2wsh([0xaa; 32]);

struct FeeBumpFixture {
    cluster: LocalCluster,
    client: Client,
    initiator: SigningKey,
    bitcoin: Key,
    _dir: tempfile::TempDir,
}

/// A wallet whose payments all need two approvals and a one-second time lock.
fn wallet(id: &str, key: &Key, chain: &str, to: Address, max_fee: u64) -> SampleWallet {
    SampleWallet {
        id: id.to_owned(),
        key_id: key.id,
        path: "m/0".to_owned(),
        chain: chain.to_owned(),
        kinds: vec!["transfer"],
        max_fee,
        addresses: vec![("payee".to_owned(), to.to_string())],
        assets: vec![SampleAsset {
            name: "native".to_owned(),
            daily: 1_000_000_000_000_000_000,
            large: 1,
        }],
        lock: "1s".to_owned(),
        window: "24h".to_owned(),
    }
}

impl FeeBumpFixture {
    async fn new() -> Self {
        let (cluster, dir) = start_cluster().await;
        let ecdsa = cluster.create_key_of("eth", "ecdsa").await.expect("a key");
        let bitcoin = cluster.create_key_of("btc", "bip340").await.expect("a key");
        let mut sample = cluster.made().sample.clone();
        let vault = Address::Bitcoin(BitcoinAddress::new(Network::Regtest, VAULT));
        let fee = 2 * TRANSFER_GAS * 20_000_000_000;
        let payee = Address::Ethereum(PAYEE);
        sample.wallets.push(wallet("eth", &ecdsa, "ethereum:31337", payee, fee));
        sample.wallets.push(wallet("btc", &bitcoin, "bitcoin:regtest", vault, 10_000));
        cluster.install(&sample).await.expect("the policy");
        Self {
            client: cluster.client("client").await.expect("a client"),
            initiator: people::read_key(&cluster.layout().initiator_key()).expect("the initiator"),
            cluster,
            bitcoin,
            _dir: dir,
        }
    }

    async fn ask(&self, wallet: &str, name: &str, raw: Vec<u8>) -> Prepared {
        let order = Order::new(wallet, raw, name, sample::INITIATOR);
        let prepared = self.client.prepare(&order, &self.initiator).await;
        prepared.expect("a valid request")
    }

    async fn pay(&self, prepared: &Prepared, approvers: &[&str]) -> Result<Released, Error> {
        self.client.submit(prepared).await?;
        for person in approvers {
            let review = self.client.review(prepared.id()).await?;
            let common =
                people::common(self.cluster.id(), person, sample::CREDENTIAL).expect("a nonce");
            let statement = review.statement(common, Decision::Approve);
            let signed = self.cluster.sign(person, &statement).expect("signed");
            self.client.decide(prepared.id(), &signed).await?;
        }
        self.client.wait(prepared.id(), WAIT_TIMEOUT).await
    }
}

fn transfer(nonce: u64, gas: u64, value: u64) -> Vec<u8> {
    ethereum(31_337, nonce, gas, PAYEE, value, Vec::new())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fee_bump_needs_no_new_approvals() {
    let fixture = FeeBumpFixture::new().await;
    let withdrawal = |fee| Withdrawal {
        key: &fixture.bitcoin.public,
        path: "m/0".to_owned(),
        coins: vec![(60_000, None), (50_000, None)],
        to: BitcoinAddress::new(Network::Regtest, VAULT),
        amount: 70_000,
        fee,
        number: 1,
    };
    let coins = |fee| withdrawal(fee).psbt().expect("a psbt");
    let wei = |gas| transfer(0, gas, 1_000);
    for (wallet, versions) in [
        ("btc", [coins(500), coins(2_000), coins(9_000)]),
        ("eth", [TRANSFER_GAS, TRANSFER_GAS + 1_000, TRANSFER_GAS * 2].map(wei)),
    ] {
        let mut earlier: Option<Released> = None;
        for (number, raw) in versions.into_iter().enumerate() {
            let prepared = fixture.ask(wallet, &format!("{wallet}-{number}"), raw).await;
            let end = match &earlier {
                Some(earlier) => {
                    fixture.client.replace(earlier.status().id, &prepared, WAIT_TIMEOUT).await
                }
                None => fixture.pay(&prepared, &["alice", "bob"]).await,
            };
            let end = end.unwrap_or_else(|error| panic!("{wallet} {number}: {error}"));
            let replaced = earlier.as_ref().map(|earlier| earlier.status().id);
            assert_eq!(end.status().replaces, replaced, "{wallet} {number}");
            earlier = Some(end);
        }
    }

    // A different account nonce is a different payment, whatever it claims to replace.
    let other = fixture.ask("eth", "next", transfer(1, TRANSFER_GAS, 1_000)).await;
    let first = fixture.client.list("released", "eth", 1).await.expect("a list");
    let refused = fixture.client.replace(first[0].id, &other, WAIT_TIMEOUT).await;
    assert_matches!(refused, Err(Error::Fix(Fix::Conflict { .. })));
    let unsent = fixture.client.status(other.id()).await;
    assert_matches!(unsent, Err(Error::Fix(Fix::Unknown { .. })));

    // A denied fee bump names the version that is signed, in the library and in the CLI.
    let signed = first[0].id.to_string();
    let costly = fixture.ask("eth", "costly", wei(TRANSFER_GAS * 9)).await;
    let denied = fixture.client.replace(first[0].id, &costly, WAIT_TIMEOUT).await;
    assert_matches!(
        &denied,
        Err(error @ Error::Fix(Fix::Denied { .. })) if error.to_string().contains(&signed)
    );
    let file = fixture.cluster.layout().coordinator().with_file_name("costly.intent");
    std::fs::write(file, costly.as_bytes()).expect("a file");
    for wait in ["", "--wait 60"] {
        let line = format!("request submit --intent costly.intent --replace {signed} {wait}");
        let said = text_of(fixture.cluster.layout().root(), &line, 4);
        assert!(said.contains(&signed) && said.contains(NOT_PROOF), "{said}");
        assert!(said.contains("underpriced"), "only the gas limit is higher: {said}");
    }

    // A larger amount needs new approvals.
    let more = fixture.ask("eth", "more", transfer(0, TRANSFER_GAS, 1_001)).await;
    let status = fixture.client.submit(&more).await.expect("accepted");
    assert_eq!(status.state, State::Announced, "{}", status.why());
}
