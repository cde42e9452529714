//! Public keys on secp256k1, parsed by libsecp256k1.

use bitcoin::CompressedPublicKey;
use bitcoin::hashes::Hash as _;
use bitcoin::key::TapTweak as _;
use bitcoin::secp256k1::{PublicKey, Secp256k1};

use super::address::AddressError;
use super::bitcoin::address::BitcoinScript;
use super::transaction::Scheme;

/// The output that pays a key on Bitcoin: P2TR for BIP 340 keys, P2WPKH for ECDSA keys.
pub(crate) fn output(scheme: Scheme, public_key: &[u8]) -> Result<BitcoinScript, AddressError> {
    let point = point(public_key)?;
    match scheme {
        Scheme::Bip340 => {
            // The output key is the internal key with the BIP 341 tweak for no script tree
            // (`None`).
            let internal = point.x_only_public_key().0;
            let (output, _) = internal.tap_tweak(&Secp256k1::verification_only(), None);
            Ok(BitcoinScript::P2tr(output.serialize()))
        }
        Scheme::Ecdsa => {
            let hash = CompressedPublicKey(point).wpubkey_hash();
            Ok(BitcoinScript::P2wpkh(hash.to_byte_array()))
        }
        Scheme::Ed25519 => Err(AddressError::Scheme),
    }
}

/// Parses a compressed SEC1 point.
pub(crate) fn point(public_key: &[u8]) -> Result<PublicKey, AddressError> {
    if public_key.len() != 33 {
        return Err(AddressError::Key);
    }
    PublicKey::from_slice(public_key).map_err(|_| AddressError::Key)
}
