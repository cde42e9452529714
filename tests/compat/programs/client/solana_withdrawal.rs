//! A Solana payout, with the cluster signing instead of a local keypair.
//!
//! Start `quorate demo --keep-running`, then in the same directory
//! `cargo run -p quorate-client --features solana --example solana_withdrawal`
#![expect(clippy::print_stdout, reason = "the example prints its result")]

#[path = "support/demo.rs"]
mod demo;

use std::error::Error;

use quorate_client::signer::solana::SolanaSigner;
use quorate_policy::chain::Address;
use quorate_policy::solana::{Version, assemble, build};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let demo = demo::Demo::read()?;
    // Before: `let signer = solana_keypair::read_keypair_file(path)?;`
    let signer = SolanaSigner::new(demo.signer("solana_wallet").await?)?;

    // A real backend asks its Solana node for a recent blockhash.
    let mut blockhash = [0; 32];
    blockhash[..8].copy_from_slice(&demo::fresh()?);
    let from = Address::from_bytes(signer.pubkey().to_bytes());
    let to = Address::parse(demo.get("solana_to")?)?;
    // A new account needs up to 890,880 lamports, or the chain rejects the payment.
    let message = build::transfer(from, to, 1_000_000, blockhash, Version::V0)?;

    // Before: `let signature = signer.try_sign_message(&message)?;`
    let signature = signer.try_sign_message(&message).await?;

    println!("from         {}", signer.pubkey());
    println!("signature    {signature}");
    let signed = assemble(&message, signature.as_array());
    println!("transaction  {}", hex::encode(signed));
    Ok(())
}
