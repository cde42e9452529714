//! The lifecycle of a 2-of-3 ECDSA key across three processes: generate, sign, refresh, sign.
//!
//! `cargo run -p quorate-core --example ecdsa_lifecycle -- /tmp/wallet`
//!
//! Every step starts new processes. Kill any of them at any time, then run the command again.
#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::path::Path;
use std::process::Command;
use std::{env, fs};

use k256::ecdsa::{Signature, VerifyingKey, signature::Verifier};
use quorate_core::id::{Epoch, NodeId, PartyIndex, Purpose};
use quorate_core::io::{FileStore, UnixTransport};
use quorate_core::party::channel::{Item, Scheme};
use quorate_core::party::{NodeKeys, Party};
use quorate_core::roster::Roster;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const KEY: &str = "wallet";
const MESSAGE: &[u8] = b"pay 1 coin to Alice";

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    match &env::args().skip(1).collect::<Vec<_>>()[..] {
        [dir] => run_all(Path::new(dir)).await,
        [dir, step, index] => run_party(Path::new(dir), step, index.parse()?).await,
        _ => Err("usage: ecdsa_lifecycle DIRECTORY [generate|sign|refresh INDEX]".into()),
    }
}

/// Plays the operators: collects the members' public keys, then starts each step.
async fn run_all(dir: &Path) -> Result<()> {
    fs::create_dir_all(dir)?;
    let mut members = Vec::new();
    for index in 1..=3 {
        let mut store = FileStore::open(dir.join(format!("party-{index}")))?;
        let keys = NodeKeys::load_or_generate(&mut store).await?;
        members.push(keys.member(PartyIndex::new(index)?));
    }
    fs::write(dir.join("roster"), Roster::new(members)?.encode())?;

    for step in ["generate", "sign", "refresh", "sign"] {
        let mut children = Vec::new();
        for index in ["1", "2", "3"] {
            let mut command = Command::new(env::current_exe()?);
            children.push(command.arg(dir).args([step, index]).spawn()?);
        }
        let mut failed = false;
        for mut child in children {
            failed |= !child.wait()?.success();
        }
        if failed {
            return Err(format!("{step} failed; run the command again").into());
        }
    }
    Ok(())
}

/// One member's process. Opening the party recovers from any earlier crash.
async fn run_party(dir: &Path, step: &str, index: u16) -> Result<()> {
    let roster = Roster::decode(&fs::read(dir.join("roster"))?)?;
    let mut store = FileStore::open(dir.join(format!("party-{index}")))?;
    let identity = NodeKeys::load_or_generate(&mut store).await?.identity;
    let transport = UnixTransport::bind(dir.join("net"), identity.public().node_id())?;
    let mut party = Party::open(identity, store, transport).await?;

    match step {
        "generate" => drop(party.generate(KEY, Purpose::Ecdsa, &roster, 2).await?),
        "refresh" => drop(party.refresh(KEY, Epoch(1)).await?),
        "sign" => {
            let signers: Vec<NodeId> = roster.by_index().take(2).map(|(_, node)| node).collect();
            if signers.contains(&party.node_id()) {
                let item = Item::new(Scheme::EcdsaSha256, "m/0/7".parse()?, MESSAGE);
                let signature = party.sign_item(KEY, &signers, &item).await?;
                let child = party.lineage(KEY).await?.active().derive(&item.path)?;
                let signature = Signature::from_slice(&signature.to_bytes())?;
                VerifyingKey::from_sec1_bytes(&child.public_key)?.verify(MESSAGE, &signature)?;
                println!("party {index}: verified signature {signature:x}");
            }
        }
        _ => return Err("unknown step; use generate, sign or refresh".into()),
    }

    // Stay until all members have the same sharing: one that crashed may need a certificate.
    let public = party.sync(KEY).await?;
    let (key, epoch) = (public.key_id(), public.epoch().0);
    println!("party {index}: {step} done, key {key}, epoch {epoch}");
    Ok(())
}
