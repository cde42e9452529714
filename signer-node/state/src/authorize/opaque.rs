//! Checks the key of an *opaque* wallet, which signs messages that the policy cannot decode.
//!
//! **A key that signs opaque messages must serve no other wallet**, because such a message could be
//! a payment that evades that wallet's rules. The policy enforces this for each key id, but an
//! import can give the same secret a second id. This check therefore compares public keys.

use quorate_core::hd::DerivationPath;
use quorate_core::keys::PublicKeyPackage;
use quorate_policy::chain::implementation;
use quorate_policy::evaluate::Approved;
use quorate_proto::v1::FailureCode;

use crate::id::key_id_of;
use crate::keyring::Keyring;
use crate::refusal::NodeRefusal;

/// Checks that no other known key equals an opaque wallet's key or its child.
///
/// # Errors
/// `Denied`.
pub(super) fn check_opaque_key<S>(
    keyring: &Keyring<S>,
    public: &PublicKeyPackage,
    approved: &Approved,
) -> Result<(), NodeRefusal> {
    if implementation(approved.chain().family()).decodes_effects() {
        return Ok(());
    }

    let path = DerivationPath::new(approved.path()).map_err(NodeRefusal::malformed)?;
    let child = public.derive(&path).map_err(NodeRefusal::malformed)?.public_key;
    let own = [public.public_key(), child];

    // On secp256k1 this leaves out the sign, because the negation of a key signs for it too.
    let is_own = |key: &[u8]| own.iter().any(|own| own.last_chunk::<32>() == key.last_chunk());
    let mut others = keyring.iter().filter(|(id, _)| **id != key_id_of(approved.intent()));
    if others.any(|(_, other)| is_own(&other.lineage.active().public_key())) {
        let message = "another key of this node has the same public key as the opaque wallet";
        return Err(NodeRefusal::new(FailureCode::Denied, message, "generate a new key for it"));
    }
    Ok(())
}
