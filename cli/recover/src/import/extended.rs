//! Extended private keys (BIP 32), in the versions of SLIP-132.

use bitcoin::NetworkKind;
use bitcoin::bip32::{ChildNumber, DerivationPath, Xpriv};
use bitcoin::secp256k1::Secp256k1;
use quorate_core::id::Purpose;
use quorate_core::secret::SecretBytes;
use zeroize::Zeroizing;

use super::address::{OldWallet, bitcoin_chain, chain_of_coin, custodian_paths};
use super::address_type::AddressType;
use super::secret::{Form, ImportedSecret};
use crate::Error;

/// The version bytes of an `xprv`.
const XPRV_VERSION: [u8; 4] = [0x04, 0x88, 0xad, 0xe4];

const MASTER_NOTE: &str = "this is a master key, and most wallets keep their addresses below hardened steps, which the nodes cannot derive; if the old wallet has such a path, as in m/84'/0'/0', pass it with --path";

/// An extended private key that is wiped on drop.
pub(super) struct ExtendedKey(pub(super) Xpriv);

impl Drop for ExtendedKey {
    fn drop(&mut self) {
        self.0.private_key.non_secure_erase();
    }
}

/// Reads a file that has only an extended private key, and derives the key at `--path`.
pub(super) fn read(
    text: &str,
    path: Option<&str>,
    purpose: Purpose,
) -> Result<ImportedSecret, Error> {
    let key = decode(text, purpose)?;
    let steps = path.map(parse_path).transpose()?.unwrap_or_default();
    let depth = usize::from(key.0.depth);

    // A full path, applied to an account's key, would give a key that no wallet has used.
    if depth > 0 && path.is_some_and(|path| path.starts_with('m')) {
        let repeats_key = steps.as_ref().get(depth.saturating_sub(1)) == Some(&key.0.child_number);
        if repeats_key || steps.into_iter().any(ChildNumber::is_hardened) {
            return Err(Error::invalid(format_args!(
                "--path seems to start at the master key, but this extended key is already at depth {depth}"
            ))
            .hint("leave out --path, or pass only the steps below this key, without m/"));
        }
    }

    let mut imported = key.import_at(&steps, purpose, Form::ExtendedKey)?;
    if depth == 0 && path.is_none() {
        imported.wallet.first_paths.extend(custodian_paths(0));
        imported.wallet.note = Some(MASTER_NOTE.to_owned());
    }
    Ok(imported)
}

fn decode(text: &str, purpose: Purpose) -> Result<ExtendedKey, Error> {
    let (network, address_type) = match text.get(..4) {
        Some("xprv") => (NetworkKind::Main, None),
        Some("tprv") => (NetworkKind::Test, None),
        Some("zprv") => (NetworkKind::Main, Some(AddressType::Segwit)),
        Some("vprv") => (NetworkKind::Test, Some(AddressType::Segwit)),
        Some("yprv") => (NetworkKind::Main, Some(AddressType::NestedSegwit)),
        Some("uprv") => (NetworkKind::Test, Some(AddressType::NestedSegwit)),
        Some("Yprv" | "Zprv") => (NetworkKind::Main, Some(AddressType::Script)),
        Some("Uprv" | "Vprv") => (NetworkKind::Test, Some(AddressType::Script)),
        _ => {
            return Err(Error::invalid(
                "the file has other text before its extended private key, or the key has an unknown version",
            )
            .hint("save one xprv, zprv, tprv or vprv alone in a file"));
        }
    };
    if let Some(address_type) = address_type {
        address_type.check(purpose, "this version of an extended private key is for")?;
    }

    // Printed keys are wrapped over lines. The checksum shows whether the pieces belong together.
    let mut joined = Zeroizing::new(String::with_capacity(text.len()));
    joined.extend(text.split_whitespace());
    let damaged = || {
        Error::invalid("the extended private key is damaged, or other text follows it")
            .hint("save its 111 characters alone in a file; their case matters")
    };
    let mut bytes = Zeroizing::new([0; 82]);
    let length = bs58::decode(joined.as_str()).with_check(None).onto(bytes.as_mut_slice());
    let length = length.map_err(|_| damaged())?;

    // The versions differ only in these bytes, and the library knows only two of them.
    *bytes.first_chunk_mut().ok_or_else(damaged)? = XPRV_VERSION;
    let key = Xpriv::decode(bytes.get(..length).unwrap_or_default());
    let mut key = ExtendedKey(key.map_err(|_| damaged())?);
    key.0.network = network;
    Ok(key)
}

/// Parses the value of `--path`.
pub(super) fn parse_path(path: &str) -> Result<DerivationPath, Error> {
    // Web pages and word processors replace the apostrophe.
    path.replace(['\u{2019}', 'H'], "'").parse().map_err(|error| {
        Error::invalid(format_args!("invalid path: {error}"))
            .hint("write it as in \"m/84'/0'/0'\" or m/84h/0h/0h")
    })
}

impl ExtendedKey {
    /// Derives the key at a path, with its chain code.
    pub(super) fn import_at(
        &self,
        path: &DerivationPath,
        purpose: Purpose,
        form: Form,
    ) -> Result<ImportedSecret, Error> {
        // The library's count of the depth would overflow.
        if usize::from(self.0.depth).saturating_add(path.len()) > usize::from(u8::MAX) {
            return Err(
                Error::invalid("the key would be deeper than 255 steps").hint("check the path")
            );
        }
        let key =
            self.0.derive_priv(&Secp256k1::signing_only(), path).map(Self).map_err(|error| {
                Error::invalid(format_args!("cannot derive a key at this path: {error}"))
            })?;

        // BIP 44 and its successors have accounts at depth 3, branches at 4 and addresses at 5.
        let first_paths = match key.0.depth {
            0..=3 => vec![vec![0, 0]],
            4 => vec![vec![0]],
            _ => Vec::new(),
        };
        let mut wallet = OldWallet { first_paths, chain: None, note: None };
        if let [
            ChildNumber::Hardened { index: standard },
            ChildNumber::Hardened { index: coin },
            ..,
        ] = *path.as_ref()
        {
            wallet.chain = chain_of_coin(coin);
            if matches!(coin, 0 | 1) {
                wallet.note = standard_path_note(standard, purpose);
            }
        }
        // Every chain uses the version `xprv`, so only a test network or a descriptor tells.
        if key.0.network == NetworkKind::Test || form == Form::Descriptor {
            wallet.chain = Some(bitcoin_chain(key.0.network));
        }

        Ok(ImportedSecret {
            secret: SecretBytes::take(&mut key.0.private_key.secret_bytes()),
            chain_code: Some(key.0.chain_code.to_bytes()),
            form,
            wallet,
        })
    }
}

/// Warns of a Bitcoin path whose addresses the key will not have. It is no reason to refuse,
/// because some wallets use other address types than their path says.
fn standard_path_note(standard: u32, purpose: Purpose) -> Option<String> {
    let address_type = match standard {
        44 => AddressType::Legacy,
        45 | 48 => AddressType::Script,
        49 => AddressType::NestedSegwit,
        84 => AddressType::Segwit,
        86 => AddressType::Taproot,
        _ => return None,
    };
    let refusal = address_type.check(purpose, "wallets use this path for").err()?;
    Some(format!("{}; {}", refusal.message, refusal.hint?))
}
