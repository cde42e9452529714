//! Output descriptors (BIP 380) that hold a private key.
//!
//! The imported key is the one at a descriptor's last hardened step, because the nodes can derive
//! all others. The library's errors may quote the key, so they are never shown.

use bitcoin::bip32::{ChildNumber, DerivationPath};
use miniscript::descriptor::{DescriptorSecretKey, Wildcard};
use quorate_core::group::Secp256k1;
use quorate_core::id::Purpose;
use quorate_policy::bitcoin::descriptor::checksum;

use super::address_type::AddressType;
use super::extended::ExtendedKey;
use super::public_key;
use super::secret::{self, Form, ImportedSecret};
use crate::Error;

/// Finds the descriptors of a text, whether they stand alone, among comments or in JSON.
pub(super) fn find_all(text: &str) -> impl Iterator<Item = &str> {
    const FUNCTIONS: [&str; 8] = ["combo", "pk", "pkh", "rawtr", "sh", "tr", "wpkh", "wsh"];
    let pieces = text.split(|c: char| c.is_whitespace() || c == '"');
    pieces.filter(|piece| piece.split_once('(').is_some_and(|(name, _)| FUNCTIONS.contains(&name)))
}

/// Reads the one key of the descriptors that fit the scheme.
pub(super) fn read(text: &str, purpose: Purpose) -> Result<ImportedSecret, Error> {
    let mut keys = Vec::new();
    let mut refusals = Vec::new();
    for descriptor in find_all(text) {
        match address_type(descriptor).check(purpose, "the descriptor is for") {
            Ok(()) => keys.extend(keys_of(descriptor, purpose)?),
            Err(refusal) => refusals.push(refusal),
        }
    }

    let mut keys = keys.into_iter();
    let Some(mut imported) = keys.next() else {
        return Err(refusals.pop().unwrap_or_else(malformed));
    };
    let first_key = public_key::<Secp256k1>(&imported.secret)?;
    for other in keys {
        if public_key::<Secp256k1>(&other.secret)? != first_key
            || other.chain_code != imported.chain_code
        {
            return Err(Error::invalid("the file has descriptors of several keys")
                .hint("save each descriptor in a file of its own, and import them separately"));
        }
        imported.wallet.first_paths.extend(other.wallet.first_paths);
    }

    imported.form = Form::Descriptor;
    if !refusals.is_empty() {
        imported.wallet.note = Some("the file also has descriptors of other address types, which this import does not cover; keep the old wallet until their coins have moved".to_owned());
    }
    Ok(imported)
}

fn address_type(descriptor: &str) -> AddressType {
    match descriptor.split_once('(') {
        Some(("wpkh" | "combo", _)) => AddressType::Segwit,
        Some(("tr", arguments)) if !arguments.contains(',') => AddressType::Taproot,
        Some(("pkh", _)) => AddressType::Legacy,
        Some(("sh", inner)) if inner.starts_with("wpkh(") => AddressType::NestedSegwit,
        _ => AddressType::Script,
    }
}

/// Returns a key for each path of a descriptor.
fn keys_of(descriptor: &str, purpose: Purpose) -> Result<Vec<ImportedSecret>, Error> {
    let body = match descriptor.split_once('#') {
        None => descriptor,
        Some((body, sum)) if checksum(body).as_deref() == Some(sum) => body,
        Some(_) => {
            return Err(Error::invalid("the descriptor does not match its checksum")
                .hint("export it from the wallet again"));
        }
    };
    let expression = body.split_once('(').and_then(|(_, rest)| rest.strip_suffix(')'));
    let expression = expression.ok_or_else(malformed)?;

    let (key, paths, wildcard) = match expression.parse().map_err(|_| malformed())? {
        DescriptorSecretKey::Single(single) => return Ok(vec![secret::wif(single.key)?]),
        DescriptorSecretKey::XPrv(key) => {
            (ExtendedKey(key.xkey), vec![key.derivation_path], key.wildcard)
        }
        DescriptorSecretKey::MultiXPrv(key) => {
            (ExtendedKey(key.xkey), key.derivation_paths.into_paths(), key.wildcard)
        }
    };
    if wildcard == Wildcard::Hardened {
        return Err(Error::invalid(
            "the descriptor's addresses are hardened children, which the nodes cannot derive",
        )
        .hint("move their coins with the old wallet"));
    }

    let import = |path: &DerivationPath| {
        let steps: &[ChildNumber] = path.as_ref();
        let unhardened = steps.iter().rev().take_while(|step| step.is_normal()).count();
        let (above, below) = steps.split_at(steps.len().saturating_sub(unhardened));
        let mut first_path = Vec::from_iter(below.iter().copied().map(u32::from));
        if wildcard == Wildcard::Unhardened {
            first_path.push(0);
        }

        let mut imported = key.import_at(&above.into(), purpose, Form::Descriptor)?;
        imported.wallet.first_paths = vec![first_path];
        Ok(imported)
    };
    paths.iter().map(import).collect()
}

fn malformed() -> Error {
    Error::invalid("the descriptor has only a public key, such as an xpub, or is damaged").hint(
        "export it on one line with its private key, as `bitcoin-cli listdescriptors true` does",
    )
}
