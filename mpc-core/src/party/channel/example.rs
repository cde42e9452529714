//! A key for unit tests of the code that reviews batches.

use crate::Misuse;
use crate::group::{Ed25519, Point, Scalar, Secp256k1};
use crate::id::{Attempt, Epoch, KeyId, NodeId, PartyIndex, Purpose, SharingId, Suite};
use crate::keys::{KeyFacts, KeyGroup, PublicKeyPackage, PublicPoints};

/// Returns a fixed 2-of-2 public key with a chain code of zeros, to test a signing policy without a
/// device. **Its private key is 1, so never send funds to its addresses.**
///
/// # Errors
/// None: the example passes the checks that every key must pass.
pub fn example_key(purpose: Purpose) -> Result<PublicKeyPackage, Misuse> {
    match purpose.suite() {
        Suite::Ed25519 => example_key_on::<Ed25519>(purpose),
        Suite::Secp256k1 => example_key_on::<Secp256k1>(purpose),
    }
}

fn example_key_on<G: KeyGroup>(purpose: Purpose) -> Result<PublicKeyPackage, Misuse> {
    let facts = KeyFacts {
        key_id: KeyId::from_bytes([0; 32]),
        sharing: SharingId::from_bytes([0; 32]),
        purpose,
        epoch: Epoch(0),
        attempt: Attempt(0),
        threshold: 2,
        chain_code: [0; 32],
    };
    let (device, server) = (PartyIndex::new(1)?, PartyIndex::new(2)?);
    let nodes = [(device, NodeId::from_bytes([1; 32])), (server, NodeId::from_bytes([2; 32]))];

    // The sharing polynomial is 1 + x.
    let point = |scalar| Point::<G>::mul_base(&Scalar::from_u64(scalar));
    let verifying_shares = [(device, point(2)), (server, point(3))].into();
    PublicKeyPackage::new(
        facts,
        nodes.into(),
        PublicPoints { group_key: point(1), verifying_shares },
    )
}
