//! From mpc-core/README.md.

use quorate_core::io::{FileStore, UnixTransport};
use quorate_core::party::{NodeKeys, Party};
use quorate_core::{ecdsa::Payload, id::Epoch, id::NodeId, id::Purpose, roster::Roster};

async fn member(roster: &Roster, signers: &[NodeId]) -> Result<(), Box<dyn std::error::Error>> {
    let mut store = FileStore::open("/var/lib/wallet")?;
    let identity = NodeKeys::load_or_generate(&mut store).await?.identity;
    let transport = UnixTransport::bind("/run/wallet", identity.public().node_id())?;
    let mut party = Party::open(identity, store, transport).await?;

    party.generate("wallet", Purpose::Ecdsa, roster, 2).await?;
    if signers.contains(&party.node_id()) {
        let payload = Payload::Sha256(b"hello");
        party.sign_ecdsa("wallet", signers, &"m/0/7".parse()?, &payload).await?;
    }
    party.refresh("wallet", Epoch(1)).await?;
    party.sync("wallet").await?;
    Ok(())
}
