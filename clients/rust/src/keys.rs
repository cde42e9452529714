//! Local derivation of child keys and addresses from public values.
//!
//! The coordinator returns a key's public package with the signatures of the nodes that hold the
//! key. Do not pay to an address of a key that fewer than `threshold` nodes have confirmed
//! ([`confirmed_by`]). Child keys and addresses are always computed locally, never taken from the
//! coordinator.

use std::fmt;

use quorate_policy::address::{self, AddressError};
use quorate_policy::cluster::{ClusterFile, NodeEntry};
#[cfg(feature = "bitcoin")]
use quorate_policy::{
    bitcoin::descriptor::{Descriptors, of},
    chain::Chain,
    transaction::Scheme,
};
use quorate_proto::keys::{DerivationPath, ExtendedKey, HdError, PublicKeyPackage};
use quorate_proto::{link::KeyRecord, v1};

use crate::error::{Error, Fix};

/// The public part of a threshold key.
#[derive(Clone, PartialEq, Eq)]
pub struct PublicKey {
    package: PublicKeyPackage,
}

/// A child of a threshold key: public values only.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Child {
    scheme: &'static str,
    path: DerivationPath,
    key: ExtendedKey,
}

impl PublicKey {
    /// The key's public package in this epoch.
    #[must_use]
    pub const fn package(&self) -> &PublicKeyPackage {
        &self.package
    }

    /// Decodes a public key package.
    ///
    /// # Errors
    /// [`Fix::Malformed`].
    pub fn decode(package: &[u8]) -> Result<Self, Error> {
        PublicKeyPackage::decode(package)
            .map(|package| Self { package })
            .map_err(|e| malformed(&format_args!("invalid public key package: {e}")))
    }

    /// The key's id, the same on every node.
    #[must_use]
    pub fn id(&self) -> [u8; 32] {
        *self.package.key_id().as_bytes()
    }

    /// `ecdsa`, `bip340` or `ed25519`.
    #[must_use]
    pub const fn scheme(&self) -> &'static str {
        self.package.purpose().as_str()
    }

    /// The key itself: 32 bytes for Ed25519, 33 bytes SEC1 for secp256k1.
    #[must_use]
    pub fn bytes(&self) -> Vec<u8> {
        self.package.public_key()
    }

    /// The chain code for child derivation. Share it only among the key's users: together with one
    /// child's secret key it reveals all the others.
    #[must_use]
    pub fn chain_code(&self) -> &[u8; 32] {
        self.package.chain_code()
    }

    /// Derives the child at a path. The path `m` gives the key itself.
    ///
    /// # Errors
    /// [`Fix::Malformed`] for the one index in 2^127 that has no child.
    pub fn child(&self, path: &DerivationPath) -> Result<Child, Error> {
        let key = ExtendedKey::root(&self.package);
        let key = key.ok_or_else(|| malformed(&"the key has no children"))?;
        let root = Child { scheme: self.scheme(), path: DerivationPath::default(), key };
        root.child(path.indices())
    }

    /// Derives the address at a path for a chain such as `bitcoin:mainnet`.
    ///
    /// # Errors
    /// [`Fix::Malformed`] if the chain does not support this key's scheme, or as
    /// [`child`](Self::child).
    pub fn address(&self, chain: &str, path: &DerivationPath) -> Result<String, Error> {
        self.child(path)?.address(chain)
    }

    /// Returns watch-only descriptors for the wallet at a path, on a network such as
    /// `bitcoin:mainnet`. Returns `None` for other chains, and where [`of`] does.
    #[must_use]
    #[cfg(feature = "bitcoin")]
    pub fn descriptors(&self, chain: &str, path: &DerivationPath) -> Option<Descriptors> {
        let Ok(Chain::Bitcoin(network)) = Chain::parse(chain) else {
            return None;
        };
        let scheme = Scheme::parse(self.scheme())?;
        let key = (self.bytes(), self.chain_code());
        of(network, scheme, (&key.0, key.1), path.indices())
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = hex::encode(self.bytes());
        write!(f, "PublicKey({} {key})", self.scheme())
    }
}

impl Child {
    /// Derives the key that is `steps` below this one. For many keys with one parent, this is
    /// faster than [`PublicKey::child`].
    ///
    /// # Errors
    /// [`Fix::Malformed`] if the whole path is hardened or too deep, or as [`PublicKey::child`].
    pub fn child(&self, steps: &[u32]) -> Result<Self, Error> {
        let path = DerivationPath::new([self.path.indices(), steps].concat());
        let path = path.map_err(|e| malformed(&e))?;
        let key = DerivationPath::new(steps).and_then(|steps| self.key.derive(&steps));
        let key = key.map_err(|e| malformed(&format_args!("path {path}: {e}")))?;
        Ok(Self { scheme: self.scheme, path, key })
    }

    /// The derivation path from the threshold key.
    #[must_use]
    pub const fn path(&self) -> &DerivationPath {
        &self.path
    }

    /// 32 bytes for Ed25519, 33 bytes SEC1 for secp256k1. For BIP 340 this is the internal key,
    /// before the taproot tweak.
    #[must_use]
    pub fn public_key(&self) -> &[u8] {
        self.key.public_key()
    }

    /// The chain code, for deriving further from here.
    #[must_use]
    pub const fn chain_code(&self) -> &[u8; 32] {
        self.key.chain_code()
    }

    /// The address on a chain such as `ethereum:1`.
    ///
    /// # Errors
    /// [`Fix::Malformed`] when the chain is unknown or does not support this scheme.
    pub fn address(&self, chain: &str) -> Result<String, Error> {
        address::of(chain, self.scheme, self.public_key())
            .map_err(|e| malformed(&format_args!("{chain}: {e}")))
    }

    /// Returns the chain and address for each main network that supports this scheme.
    #[must_use]
    pub fn addresses(&self) -> Vec<(&'static str, String)> {
        ["bitcoin:mainnet", "ethereum:1", "solana:mainnet"]
            .into_iter()
            .filter_map(|chain| match address::of(chain, self.scheme, self.public_key()) {
                Ok(address) => Some((chain, address)),
                Err(AddressError::Chain | AddressError::Key | AddressError::Scheme) => None,
            })
            .collect()
    }
}

/// Parses a path such as `m/0/5`.
///
/// # Errors
/// [`Fix::Malformed`] for an invalid or hardened path. Hardened steps need the secret key, which no
/// party has.
pub fn path(text: &str) -> Result<DerivationPath, Error> {
    text.parse().map_err(|e: HdError| malformed(&format_args!("{text}: {e}")))
}

/// Returns the numbers, in ascending order, of the nodes that signed the binding of this name to
/// this key. If there are at least `threshold` (from the cluster file), one of them is honest, so
/// the coordinator cannot have substituted its own key.
#[must_use]
pub fn confirmed_by(cluster: &ClusterFile, info: &v1::KeyInfo) -> Vec<u16> {
    let Ok(package) = PublicKeyPackage::decode(&info.public_package) else {
        return Vec::new();
    };
    let record =
        KeyRecord { cluster_id: cluster.cluster_id.as_str(), name: &info.name, package: &package };
    let confirms = |node: &&NodeEntry| {
        let mut states = info.holders.iter().filter_map(|holder| {
            let is_node = holder.node == u32::from(node.index);
            holder.state.as_ref().filter(|_| is_node)
        });
        states.any(|state| record.is_signed(&node.identity, &state.confirmation))
    };
    let nodes = cluster.nodes.iter().filter(confirms);
    nodes.map(|node| node.index).collect()
}

fn malformed(message: &dyn fmt::Display) -> Error {
    Fix::Malformed { message: message.to_string() }.into()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use quorate_core::testing::{Committee, Simulator};
    use quorate_proto::keys::Purpose;

    use super::*;

    /// Generates a key with a real DKG.
    fn key(purpose: Purpose) -> PublicKey {
        let mut run = Simulator::start(purpose, 2, 3, 7);
        run.run();
        let package = run.output(1).share.public().encode();
        PublicKey::decode(&package).expect("a package")
    }

    #[test]
    fn confirmation_requires_node_signatures_over_this_key_and_name() {
        let nodes = Committee::new(3, 9);
        let mut file = String::from(
            "schema = 1\ncluster_id = \"c-01\"\nthreshold = 2\n[coordinator]\naddr = \"127.0.0.1:7443\"\nserver_name = \"c.c-01\"\n",
        );
        file += &format!("pins = [\"{}\"]\n", "11".repeat(32));
        for (index, member) in nodes.roster.by_index() {
            let member = nodes.roster.get(&member).expect("a member");
            let (identity, exchange) = (member.identity.as_bytes(), member.exchange);
            let (identity, exchange) = (hex::encode(identity), hex::encode(exchange));
            file += &format!(
                "[[node]]\nindex = {index}\nidentity = \"{identity}\"\nexchange = \"{exchange}\"\n"
            );
        }
        let governor = hex::encode(nodes.identity(1).public().as_bytes());
        file += &format!(
            "[genesis]\nmin = 1\n[[genesis.governor]]\nperson = \"a\"\ncredential = \"b\"\nkind = \"ed25519\"\nkey = \"{governor}\"\n"
        );
        let cluster = ClusterFile::parse(file.as_bytes()).expect("a cluster file");

        let key = key(Purpose::Ecdsa);
        let says = |node: u16, cluster_id: &str, name: &str| {
            let package = key.package();
            let record = KeyRecord { cluster_id, name, package };
            let signature = nodes.identity(node).sign(&record.digest());
            v1::KeyState { confirmation: signature.to_vec().into(), ..Default::default() }
        };
        let shown = |states: Vec<(u32, v1::KeyState)>| {
            let holder =
                |(node, state)| v1::KeyHolder { node, state: Some(state), ..Default::default() };
            let info = v1::KeyInfo {
                name: "hot".into(),
                public_package: key.package().encode().into(),
                holders: states.into_iter().map(holder).collect(),
                ..Default::default()
            };
            confirmed_by(&cluster, &info)
        };
        let good = |node: u16| (u32::from(node), says(node, "c-01", "hot"));
        assert_eq!(shown(vec![good(3), good(1)]), [1, 3]);
        assert_eq!(shown(vec![good(1), good(1)]), [1], "a node counts once");
        assert_eq!(shown(vec![(2, says(1, "c-01", "hot"))]), [0; 0], "another node's signature");
        assert_eq!(shown(vec![(2, says(2, "c-01", "cold"))]), [0; 0], "another name");
        assert_eq!(shown(vec![(2, says(2, "c-02", "hot"))]), [0; 0], "another cluster");
        assert_eq!(shown(vec![(2, v1::KeyState::default())]), [0; 0], "no signature");
        // No node has confirmed a key that the coordinator substitutes.
        let mut run = Simulator::start(Purpose::Ecdsa, 2, 3, 8);
        run.run();
        let info = v1::KeyInfo {
            name: "hot".into(),
            public_package: run.output(1).share.public().encode().into(),
            holders: [good(1), good(2)]
                .map(|(node, state)| v1::KeyHolder {
                    node,
                    state: Some(state),
                    ..Default::default()
                })
                .into(),
            ..Default::default()
        };
        assert_eq!(confirmed_by(&cluster, &info), [0; 0]);
    }

    #[test]
    fn a_wallet_library_derives_the_same_taproot_addresses() {
        use bitcoin::{
            Address, KnownHrp, Network,
            bip32::{ChainCode, ChildNumber, Fingerprint, Xpub},
            secp256k1::{PublicKey as Point, Secp256k1},
        };

        let key = key(Purpose::Bip340);
        let root = Xpub {
            network: Network::Bitcoin.into(),
            depth: 0,
            parent_fingerprint: Fingerprint::default(),
            child_number: ChildNumber::Normal { index: 0 },
            public_key: Point::from_slice(&key.bytes()).expect("a point"),
            chain_code: ChainCode::from(*key.chain_code()),
        };
        let secp = Secp256k1::new();
        for text in ["m", "m/0", "m/0/5", "m/2147483647/1/2"] {
            let path = path(text).expect("a path");
            let steps: Vec<ChildNumber> =
                path.indices().iter().map(|index| ChildNumber::Normal { index: *index }).collect();
            let theirs = root.derive_pub(&secp, &steps).expect("a child");
            let internal = theirs.public_key.x_only_public_key().0;
            let address = Address::p2tr(&secp, internal, None, KnownHrp::Mainnet).to_string();
            assert_eq!(key.address("bitcoin:mainnet", &path), Ok(address), "{text}");
            let child = key.child(&path).expect("a child");
            assert_eq!(child.chain_code(), theirs.chain_code.as_bytes(), "{text}");
        }
    }

    #[test]
    fn descriptors_yield_the_same_addresses_in_miniscript() {
        use bitcoin::Network;
        use miniscript::{Descriptor, DescriptorPublicKey};

        let networks = [
            ("bitcoin:mainnet", Network::Bitcoin, "xpub"),
            ("bitcoin:signet", Network::Signet, "tpub"),
            ("bitcoin:regtest", Network::Regtest, "tpub"),
        ];
        for purpose in [Purpose::Ecdsa, Purpose::Bip340] {
            let key = key(purpose);
            for (wallet, (chain, network, prefix)) in
                ["m", "m/1", "m/0/5"].into_iter().zip(networks)
            {
                let base = path(wallet).expect("a path");
                let descriptors = key.descriptors(chain, &base).expect("descriptors");
                assert!(descriptors.extended_key.contains(prefix), "{descriptors:?}");
                for (text, below) in [
                    (&descriptors.own, ""),
                    (&descriptors.numbered, "/*"),
                    (&descriptors.receive, "/0/*"),
                    (&descriptors.change, "/1/*"),
                ] {
                    let theirs: Descriptor<DescriptorPublicKey> =
                        text.parse().expect("a descriptor with its checksum");
                    for index in [0, 1, 19, 2_147_483_647] {
                        let one = theirs.at_derivation_index(index).expect("an index");
                        let address = one.address(network).expect("an address").to_string();
                        let below = below.replace('*', &index.to_string());
                        let ours = path(&format!("{wallet}{below}")).expect("a path");
                        assert_eq!(key.address(chain, &ours), Ok(address), "{text} at {ours}");
                    }
                }
            }
            let root = path("m").expect("a path");
            assert_eq!(key.descriptors("ethereum:1", &root), None);
        }
        let ed25519 = key(Purpose::Ed25519);
        let root = path("m").expect("a path");
        assert_eq!(ed25519.descriptors("bitcoin:mainnet", &root), None);
    }

    #[test]
    fn a_child_of_a_child_is_the_key_at_the_whole_path() {
        for purpose in [Purpose::Ecdsa, Purpose::Bip340, Purpose::Ed25519] {
            let key = key(purpose);
            let parent = key.child(&path("m/44/60").expect("a path")).expect("a child");
            for steps in [&[][..], &[7], &[7, 0, 0]] {
                let child = parent.child(steps).expect("a child");
                let whole = key.package().derive(child.path()).expect("a child");
                assert_eq!(child.path().indices(), [&[44, 60], steps].concat());
                assert_eq!(child.public_key(), whole.public_key);
                assert_eq!(*child.chain_code(), whole.chain_code);
            }
            assert!(parent.child(&[1 << 31]).is_err());
            assert!(parent.child(&[0; 15]).is_err());
        }
    }

    #[test]
    fn addresses_exist_only_on_chains_that_support_the_scheme() {
        let child = key(Purpose::Ed25519).child(&path("m/3").expect("a path")).expect("a child");
        let chains: Vec<&str> = child.addresses().iter().map(|(chain, _)| *chain).collect();
        assert_eq!(chains, ["solana:mainnet"]);
        for chain in ["ethereum:1", "bitcoin:mainnet", "solana:moonnet"] {
            assert_matches!(child.address(chain), Err(Error::Fix(Fix::Malformed { .. })));
        }
    }

    #[test]
    fn a56_hardened_and_misspelt_paths_are_refused_with_a_reason() {
        for text in ["m/44'/0", "0/5", "m/2147483648", "m/x", ""] {
            let refused = path(text).expect_err(text).to_string();
            assert!(refused.contains("below 2^31"), "{text}: {refused}");
        }
    }
}
