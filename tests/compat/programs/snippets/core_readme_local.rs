//! From mpc-core/README.md.

use quorate_core::frost::{SigningRequest, Tweak};
use quorate_core::{id::Purpose, local::Committee, os_rng};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let rng = &mut os_rng();
    let mut committee = Committee::generate(Purpose::Ed25519, 2, 3, rng)?;
    let key = ed25519_dalek::VerifyingKey::try_from(&committee.public().public_key()[..])?;

    let request = SigningRequest::new(Purpose::Ed25519, b"hello".to_vec(), Tweak::None)?;
    let signature = committee.sign(&[1, 3], &request, rng)?;
    key.verify_strict(b"hello", &signature.as_bytes().into())?;

    // Refresh the shares, then reshare to 3 of 5. The public key is unchanged.
    committee.refresh(rng)?;
    committee.reshare(3, 5, rng)?;
    let signature = committee.sign(&[2, 4, 5], &request, rng)?;
    key.verify_strict(b"hello", &signature.as_bytes().into())?;
    Ok(())
}
