//! ECDSA and BIP 340 signatures, verified by libsecp256k1.

use bitcoin::XOnlyPublicKey;
use bitcoin::hashes::{Hash as _, sha256, sha256d};
use bitcoin::key::TapTweak as _;
use bitcoin::secp256k1::ecdsa::{RecoverableSignature, RecoveryId};
use bitcoin::secp256k1::{Message, PublicKey, Secp256k1, ecdsa, schnorr};

use crate::base::digest::keccak256;
use crate::chains::transaction::hash::{EcdsaHash, ecdsa_hash};
use crate::chains::transaction::{Task, Tweak};

impl Task {
    pub(super) fn verify_bip340(&self, key: &[u8], signature: &[u8]) -> Option<()> {
        let secp = Secp256k1::verification_only();
        let internal = PublicKey::from_slice(key).ok()?.x_only_public_key().0;
        let output: XOnlyPublicKey = match self.tweak {
            Tweak::None => internal,
            Tweak::TaprootKeyPath => internal.tap_tweak(&secp, None).0.to_x_only_public_key(),
        };
        let message = Message::from_digest(self.message.as_slice().try_into().ok()?);
        let signature = schnorr::Signature::from_slice(signature).ok()?;
        secp.verify_schnorr(&signature, &message, &output).ok()
    }

    pub(super) fn verify_ecdsa(&self, key: &[u8], signature: &[u8]) -> Option<()> {
        let secp = Secp256k1::verification_only();
        let key = PublicKey::from_slice(key).ok()?;
        let message = Message::from_digest(match ecdsa_hash(self)? {
            EcdsaHash::DoubleSha256 => sha256d::Hash::hash(&self.message).to_byte_array(),
            EcdsaHash::Keccak256 => keccak256(&self.message),
            EcdsaHash::Sha256 => sha256::Hash::hash(&self.message).to_byte_array(),
        });

        let (compact, recovery) = signature.split_at_checked(64)?;
        match recovery {
            [] => {}
            [id @ 0..=3] => {
                let id = RecoveryId::from_i32(i32::from(*id)).ok()?;
                let signature = RecoverableSignature::from_compact(compact, id).ok()?;
                let signer = secp.recover_ecdsa(&message, &signature).ok()?;
                if signer != key {
                    return None;
                }
            }
            _ => return None,
        }

        let signature = ecdsa::Signature::from_compact(compact).ok()?;
        // The library accepts only low s.
        secp.verify_ecdsa(&message, &signature, &key).ok()
    }
}
