//! Checks by its address that the imported key is the intended one.

use std::io::{BufRead as _, IsTerminal as _, Read as _, Write as _};

use bitcoin::NetworkKind;
use bitcoin::bip32::{ChainCode, ChildNumber, Fingerprint, Xpub};
use bitcoin::secp256k1::{PublicKey, Secp256k1};
use quorate_core::id::Purpose;
use quorate_policy::{address, chain::families};
use serde_json::{Value, json};

use crate::fail::{Exit, Fail};

/// The gap limit: the number of unused addresses that a wallet shows in a row.
const GAP: u32 = 20;

/// The public data of the imported key.
pub(super) struct ImportedKey<'a> {
    pub(super) purpose: Purpose,
    pub(super) public_key: &'a [u8],
    pub(super) chain_code: [u8; 32],
}

impl ImportedKey<'_> {
    /// The addresses of the key itself on the main networks.
    pub(super) fn addresses(&self) -> Vec<(&'static str, String)> {
        let of = |chain| Some((chain, self.address(chain, self.public_key)?));
        // An opaque wallet needs a new key, so its address is not offered.
        let decoded = families().filter(|family| family.decodes_effects());
        decoded.filter_map(|family| of(*family.info().address_networks.first()?)).collect()
    }

    pub(super) fn json(&self) -> Value {
        let object = |(chain, address)| json!({"chain": chain, "address": address});
        self.addresses().into_iter().map(object).collect()
    }

    /// A line for each address.
    pub(super) fn lines(&self) -> String {
        let line = |(chain, address)| format!("address     {address} ({chain})\n");
        self.addresses().into_iter().map(line).collect()
    }

    fn address(&self, chain: &str, public_key: &[u8]) -> Option<String> {
        address::of(chain, self.purpose.as_str(), public_key).ok()
    }

    /// Returns whether an address belongs to the key or to one of its first child keys.
    pub(super) fn has(&self, expected: &str) -> bool {
        let same = |public_key: &[u8]| {
            let networks = families().flat_map(|family| family.info().address_networks);
            let mut addresses = networks.filter_map(|chain| self.address(chain, public_key));
            // With secp256k1 keys, case is either a checksum or covered by one.
            addresses.any(|address| {
                if self.purpose == Purpose::Ed25519 {
                    address == expected
                } else {
                    address.eq_ignore_ascii_case(expected)
                }
            })
        };
        same(self.public_key) || self.children().iter().any(|child| same(child))
    }

    /// The keys at `m/i`, `m/0/i` and `m/1/i`.
    fn children(&self) -> Vec<[u8; 33]> {
        let Ok(public_key) = PublicKey::from_slice(self.public_key) else {
            return Vec::new();
        };
        if self.chain_code == [0; 32] {
            return Vec::new();
        }
        let root = Xpub {
            network: NetworkKind::Main,
            depth: 0,
            parent_fingerprint: Fingerprint::default(),
            child_number: ChildNumber::from(0),
            public_key,
            chain_code: ChainCode::from(self.chain_code),
        };
        let curve = Secp256k1::verification_only();
        let below = |parent: &Xpub, index| parent.derive_pub(&curve, &[ChildNumber::from(index)]);
        let chains = [0, 1].map(|chain| below(&root, chain).ok());
        let parents = chains.into_iter().flatten().chain([root]);
        parents
            .flat_map(|parent| (0..GAP).filter_map(move |index| below(&parent, index).ok()))
            .map(|child| child.public_key.serialize())
            .collect()
    }

    /// Asks the user to compare the address, when no expected address was given.
    #[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
    pub(super) fn confirm(&self) -> Result<(), Fail> {
        let asked = format!(
            "{}Compare it with the wallet that the key comes from. Type `yes` if it is the same: ",
            self.lines()
        );
        let mut answer = String::new();
        std::io::stderr()
            .write_all(asked.as_bytes())
            .and_then(|()| std::io::stdin().lock().take(1024).read_line(&mut answer).map(|_| ()))
            .map_err(|e| Fail::failed(format_args!("failed to prompt: {e}")))?;
        if answer.trim() == "yes" {
            return Ok(());
        }
        Err(Fail::new(Exit::Interrupted, "nothing was imported").hint(
            "check the file, the path, the passphrase and the scheme; --dry-run shows the address",
        ))
    }
}

/// Returns whether there is a terminal to prompt on.
pub(super) fn is_interactive() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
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
        };
        for address in [
            "bc1p5cyxnuxmeuwuvkwfem96lqzszd02n6xdcjrs20cac6yqjjwudpxqkedrcr",
            "bc1p4qhjn9zdvkux4e44uhx8tc55attvtyu358kutcqkudyccelu0was9fqzwh",
            "bc1p3qkhfews2uk44qtvauqyr2ttdsw7svhkl9nkm9s9c3x4ax5h60wqwruhk7",
        ] {
            assert!(known.has(address), "{address}");
            assert!(known.has(&address.to_uppercase()), "{address}");
        }
        // From the BIP 84 wallet of the same mnemonic.
        assert!(!known.has("bc1qcr8te4kr609gcawutmrza0j4xv80jy8z306fyu"));
        assert!(!known.has(""));
    }
}
