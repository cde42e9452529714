//! From README.md and mpc-core/README.md.

use std::thread;

use k256::ecdsa::{Signature, VerifyingKey, signature::Verifier};
use quorate_core::id::{NodeId, PartyIndex, Purpose};
use quorate_core::io::{FileStore, UnixTransport};
use quorate_core::party::channel::{Item, Scheme};
use quorate_core::party::{NodeKeys, Party};
use quorate_core::roster::Roster;

type Result = std::result::Result<(), Box<dyn std::error::Error + Send + Sync>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let dir = tempfile::tempdir()?;
    let (mut parties, mut members) = (Vec::new(), Vec::new());
    for index in 1..=3 {
        let mut store = FileStore::open(dir.path().join(format!("member-{index}")))?;
        let keys = NodeKeys::load_or_generate(&mut store).await?;
        members.push(keys.member(PartyIndex::new(index)?));

        let node_id = keys.identity.public().node_id();
        let transport = UnixTransport::bind(dir.path().join("sockets"), node_id)?;
        parties.push(Party::open(keys.identity, store, transport).await?);
    }
    let roster = Roster::new(members)?;

    thread::scope(|scope| {
        let spawn = |party| scope.spawn(|| run_member(party, &roster));
        let threads: Vec<_> = parties.iter_mut().map(spawn).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("a member panicked"))
    })
}

#[tokio::main(flavor = "current_thread")]
async fn run_member(party: &mut Party<FileStore, UnixTransport>, roster: &Roster) -> Result {
    party.generate("wallet", Purpose::Ecdsa, roster, 2).await?;
    let key = party.sync("wallet").await?;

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
