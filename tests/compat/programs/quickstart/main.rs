//! Three members generate a 2-of-3 ECDSA key, and two of them sign: `cargo run -p quickstart`.
//!
//! `cargo run -p quickstart -- tour` runs the other examples of the manual's Library part.
//! `.ci/manual.sh` copies the lines between `ANCHOR` comments into the manual.
#![expect(clippy::print_stdout, reason = "an example prints its results")]

mod members;
mod tour;

use k256::ecdsa::{Signature, VerifyingKey, signature::Verifier as _};
use quorate_core::Party;
use quorate_core::id::{NodeId, Purpose};
use quorate_core::io::{FileStore, UnixTransport};
use quorate_core::party::channel::{Item, Scheme};
use quorate_core::roster::Roster;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

fn main() -> Result {
    match std::env::args().nth(1).as_deref() {
        None => members::run_three(run_member),
        Some("tour") => members::run_three(tour::run),
        Some(_) => Err("unknown argument; pass `tour` or nothing".into()),
    }
}

// ANCHOR: sign
// Each of the three members runs this, on its own thread or machine.
async fn run_member(party: &mut Party<FileStore, UnixTransport>, roster: &Roster) -> Result {
    party.generate("wallet", Purpose::Ecdsa, roster, 2).await?;
    let key = party.sync("wallet").await?;

    // Any two of them can sign, here with the child key m/0/7.
    let signers: Vec<NodeId> = roster.nodes().take(2).collect();
    if signers.contains(&party.node_id()) {
        let item = Item::new(Scheme::EcdsaSha256, "m/0/7".parse()?, "hello");
        let signed = party.sign_item("wallet", &signers, &item).await?;

        let signature = Signature::from_slice(&signed.to_bytes())?;
        let child = key.derive(&item.path)?;
        VerifyingKey::from_sec1_bytes(&child.public_key)?.verify(b"hello", &signature)?;
        println!("k256 verified the signature {signature:x}");
    }
    Ok(())
}
// ANCHOR_END: sign

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_signature_verifies() -> Result {
        members::run_three(run_member)
    }

    #[test]
    fn the_tour_completes() -> Result {
        members::run_three(tour::run)
    }
}
