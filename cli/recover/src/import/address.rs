//! Checks by its address that the imported key is the intended one.

use bitcoin::address::NetworkUnchecked;
use bitcoin::bip32::{ChainCode, ChildNumber, Fingerprint, Xpub};
use bitcoin::secp256k1::{PublicKey, Secp256k1};
use bitcoin::{Address, NetworkKind};
use quorate_core::{hd::MAX_DEPTH, id::Purpose};
use quorate_policy::{address, chain::families};
use serde::Serialize;

use super::address_type::AddressType;
use crate::{Error, ErrorKind};

/// The gap limit: the number of unused addresses that a wallet shows in a row.
const GAP: u32 = 20;

/// The hint for an address that does not match.
pub const CHECK_HINT: &str = "check the file, the path, the passphrase and the scheme";

/// The facts that a key file and its path reveal about the wallet that used the key.
#[derive(Debug, Default)]
pub struct OldWallet {
    /// The paths below the key at which the wallet's addresses start.
    pub(super) first_paths: Vec<Vec<u32>>,
    /// Its chain, if that is known.
    pub(super) chain: Option<&'static str>,
    /// A reason why it may have addresses that the key lacks.
    pub note: Option<String>,
}

/// Names the Bitcoin chain of a key's network.
pub(super) const fn bitcoin_chain(network: NetworkKind) -> &'static str {
    match network {
        NetworkKind::Main => "bitcoin:mainnet",
        NetworkKind::Test => "bitcoin:testnet",
    }
}

/// Names the chain of a SLIP-44 coin type.
pub(super) const fn chain_of_coin(coin: u32) -> Option<&'static str> {
    match coin {
        0 => Some(bitcoin_chain(NetworkKind::Main)),
        1 => Some(bitcoin_chain(NetworkKind::Test)),
        60 => Some("ethereum:1"),
        195 => Some("tron:mainnet"),
        _ => None,
    }
}

/// The first addresses of custodians that share their keys, and so use BIP 44 without hardened
/// steps: one for Bitcoin, Ethereum and Tron.
pub(super) fn custodian_paths(account: u32) -> [Vec<u32>; 3] {
    [0, 60, 195].map(|coin| vec![44, coin, account, 0, 0])
}

/// The public data of the imported key.
#[derive(Debug)]
pub struct ImportedKey<'a> {
    /// Its scheme.
    pub purpose: Purpose,
    /// Its encoded public key.
    pub public_key: &'a [u8],
    /// Its chain code.
    pub chain_code: [u8; 32],
    /// The wallet that it comes from.
    pub wallet: &'a OldWallet,
}

/// An address of the imported key or of a child key.
#[derive(Debug, Serialize)]
pub struct KeyAddress {
    /// The chain's name.
    pub chain: &'static str,
    /// The address as its chain writes it.
    pub address: String,
    /// The path below the imported key.
    pub path: String,
}

impl ImportedKey<'_> {
    /// The addresses at a path on the main networks, and on the old wallet's chain.
    fn addresses(&self, path: &[u32]) -> Vec<KeyAddress> {
        // An opaque wallet needs a new key, so its address is not offered.
        let decoded = families().filter(|family| family.decodes_effects());
        let mut chains: Vec<_> =
            decoded.filter_map(|family| family.info().address_networks.first().copied()).collect();
        if let Some(chain) = self.wallet.chain
            && !chains.contains(&chain)
        {
            chains.push(chain);
        }
        self.addresses_on(&chains, path)
    }

    fn addresses_on(&self, chains: &[&'static str], path: &[u32]) -> Vec<KeyAddress> {
        let Some(public_key) = self.public_key_at(path) else {
            return Vec::new();
        };
        let steps: String = path.iter().map(|step| format!("/{step}")).collect();
        let on = |chain: &&'static str| {
            let address = address::of(chain, self.purpose.as_str(), &public_key).ok()?;
            Some(KeyAddress { chain, address, path: format!("m{steps}") })
        };
        chains.iter().filter_map(on).collect()
    }

    /// The addresses with which the old wallet starts, if they belong to child keys.
    #[must_use]
    pub fn first_addresses(&self) -> Vec<KeyAddress> {
        let mut addresses = Vec::new();
        for path in &self.wallet.first_paths {
            let chain = match path.as_slice() {
                [] => continue,
                [44, coin, ..] if self.wallet.chain.is_none() => chain_of_coin(*coin),
                _ => self.wallet.chain,
            };
            addresses.extend(match chain {
                Some(chain) => self.addresses_on(&[chain], path),
                None => self.addresses(path),
            });
        }
        addresses
    }

    /// The addresses of the key itself.
    #[must_use]
    pub fn own_addresses(&self) -> Vec<KeyAddress> {
        self.addresses(&[])
    }

    /// Finds an address at the key or at one of its first child keys.
    #[must_use]
    pub fn find(&self, expected: &str) -> Option<KeyAddress> {
        let chains = families().flat_map(|family| family.info().address_networks);
        let chains: Vec<_> = chains.copied().collect();
        let paths = self.searched_paths();
        let mut addresses = paths.iter().flat_map(|path| self.addresses_on(&chains, path));
        // With secp256k1 keys, case is either a checksum or covered by one.
        addresses.find(|candidate| {
            if self.purpose == Purpose::Ed25519 {
                candidate.address == expected
            } else {
                candidate.address.eq_ignore_ascii_case(expected)
            }
        })
    }

    /// Explains why [`Self::find`] did not find an address.
    #[must_use]
    pub fn mismatch(&self, expected: &str) -> Error {
        let other_scheme =
            if self.purpose == Purpose::Ecdsa { Purpose::Bip340 } else { Purpose::Ecdsa };
        if (ImportedKey { purpose: other_scheme, ..*self }).find(expected).is_some() {
            let message = format!("the key matches, but {expected} needs another scheme");
            return Error::new(ErrorKind::Mismatch, message)
                .hint(format_args!("pass --scheme {}", other_scheme.as_str()));
        }
        let subject = format!("the key matches, but {expected} is one of its");
        if let Some(address_type) = self.unsupported_type(expected)
            && let Err(refusal) = address_type.check(self.purpose, &subject)
        {
            return Error { kind: ErrorKind::Mismatch, ..refusal };
        }

        let mut shown = self.first_addresses();
        let mut label = "the first address";
        if shown.is_empty() {
            shown = self.own_addresses();
            label = "the key's own address";
        }
        let shown = Vec::from_iter(shown.into_iter().map(|shown| shown.address)).join(" or ");
        let message = format!(
            "neither the key nor its first child keys have the address {expected}; {label} is {shown}"
        );
        Error::new(ErrorKind::Mismatch, message)
            .hint(self.wallet.note.as_deref().unwrap_or(CHECK_HINT))
    }

    /// Returns the type of a legacy or nested SegWit address, if a searched key has it.
    fn unsupported_type(&self, expected: &str) -> Option<AddressType> {
        let address = expected.parse::<Address<NetworkUnchecked>>().ok()?.assume_checked();
        let address_type = match address.address_type()? {
            bitcoin::AddressType::P2pkh => AddressType::Legacy,
            bitcoin::AddressType::P2sh => AddressType::NestedSegwit,
            _ => return None,
        };

        let paths = self.searched_paths();
        let keys = paths.iter().filter_map(|path| self.public_key_at(path));
        let is_related = keys
            .filter_map(|key| PublicKey::from_slice(&key).ok())
            .flat_map(|key| {
                [bitcoin::PublicKey::new(key), bitcoin::PublicKey::new_uncompressed(key)]
            })
            .any(|key| address.is_related_to_pubkey(&key));
        is_related.then_some(address_type)
    }

    /// The key's own path, and those at which wallets and custodians have their first addresses.
    fn searched_paths(&self) -> Vec<Vec<u32>> {
        let mut paths = vec![Vec::new()];
        paths.extend_from_slice(&self.wallet.first_paths);
        for index in 0..GAP {
            let parents = self.wallet.first_paths.iter().filter_map(|path| path.split_last());
            paths.extend(parents.map(|(_, parent)| [parent, &[index]].concat()));
            paths.extend([vec![index], vec![0, index], vec![1, index], vec![index, 0, 0]]);
            paths.extend(custodian_paths(index));
        }
        paths
    }

    fn public_key_at(&self, path: &[u32]) -> Option<Vec<u8>> {
        if path.is_empty() {
            return Some(self.public_key.to_vec());
        }
        if path.len() > MAX_DEPTH {
            return None;
        }
        let root = Xpub {
            network: NetworkKind::Main,
            depth: 0,
            parent_fingerprint: Fingerprint::default(),
            child_number: ChildNumber::from(0),
            public_key: PublicKey::from_slice(self.public_key).ok()?,
            chain_code: ChainCode::from(self.chain_code),
        };
        let steps = Vec::from_iter(path.iter().copied().map(ChildNumber::from));
        let child = root.derive_pub(&Secp256k1::verification_only(), &steps).ok()?;
        Some(child.public_key.serialize().to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_found_at_the_key_and_below_it() {
        // BIP 84 and BIP 86, test vectors: the account's extended public key, and addresses below
        // it.
        let xpub = "xpub6BgBgsespWvERF3LHQu6CnqdvfEvtMcQjYrcRzx53QJjSxarj2afYWcLteoGVky7D3UKDP9QyrLprQ3VCECoY49yfdDEHGCtMMj92pReUsQ";
        let account: Xpub = xpub.parse().expect("an extended key");
        let public_key = account.public_key.serialize();
        let known = ImportedKey {
            purpose: Purpose::Bip340,
            public_key: &public_key,
            chain_code: account.chain_code.to_bytes(),
            wallet: &OldWallet::default(),
        };
        for address in [
            "bc1p5cyxnuxmeuwuvkwfem96lqzszd02n6xdcjrs20cac6yqjjwudpxqkedrcr",
            "bc1p4qhjn9zdvkux4e44uhx8tc55attvtyu358kutcqkudyccelu0was9fqzwh",
            "bc1p3qkhfews2uk44qtvauqyr2ttdsw7svhkl9nkm9s9c3x4ax5h60wqwruhk7",
        ] {
            assert!(known.find(address).is_some(), "{address}");
            assert!(known.find(&address.to_uppercase()).is_some(), "{address}");
        }
        // From the BIP 84 wallet of the same mnemonic.
        assert!(known.find("bc1qcr8te4kr609gcawutmrza0j4xv80jy8z306fyu").is_none());
        assert!(known.find("").is_none());
    }
}
