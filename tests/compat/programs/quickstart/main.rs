//! Three members generate a 2-of-3 ECDSA key, and two of them sign: `cargo run -p quickstart`.
//!
//! `cargo run -p quickstart -- tour` runs the other examples of the manual's Library part.
//! `.ci/manual.sh` copies the lines between `ANCHOR` comments into the README and the manual.
#![expect(clippy::print_stdout, reason = "an example prints its results")]

mod members;
mod tour;

use k256::ecdsa::{Signature, VerifyingKey, signature::Verifier as _};
use quorate_core::ecdsa::Payload;
use quorate_core::id::{NodeId, Purpose};
use quorate_core::roster::Roster;

use crate::members::LocalParty;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

fn main() -> Result {
    match std::env::args().nth(1).as_deref() {
        None => members::run_three(first_signature),
        Some("tour") => members::run_three(tour::run),
        Some(_) => Err("unknown argument; pass `tour` or nothing".into()),
    }
}

async fn first_signature(party: &mut LocalParty, roster: &Roster) -> Result {
    // ANCHOR: sign
    // Each of the three members runs this with its own `Party`.
    party.generate("wallet", Purpose::Ecdsa, roster, 2).await?;
    let key = party.sync("wallet").await?;

    // Any two of them can sign, here with the child key m/0/7.
    let signers: Vec<NodeId> = roster.nodes().take(2).collect();
    if signers.contains(&party.node_id()) {
        let (path, payload) = ("m/0/7".parse()?, Payload::Sha256(b"hello"));
        let signature = party.sign_ecdsa("wallet", &signers, &path, &payload).await?;
        verify(&key.derive(&path)?.public_key, b"hello", &signature.to_bytes())?;
    }
    // ANCHOR_END: sign
    Ok(())
}

// ANCHOR: verify
fn verify(public_key: &[u8], message: &[u8], signature: &[u8]) -> Result {
    let signature = Signature::from_slice(signature)?;
    VerifyingKey::from_sec1_bytes(public_key)?.verify(message, &signature)?;
    println!("k256 verified the signature {signature:x}");
    Ok(())
}
// ANCHOR_END: verify

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_signature_verifies() -> Result {
        members::run_three(first_signature)
    }

    #[test]
    fn the_tour_completes() -> Result {
        members::run_three(tour::run)
    }
}
