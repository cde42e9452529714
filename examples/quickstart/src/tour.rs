//! The examples of the manual's Library part after the first signature.

use quorate_core::frost::{SigningRequest, Tweak};
use quorate_core::id::{Epoch, NodeId, Purpose};
use quorate_core::identity::ExchangeKey;
use quorate_core::party::{PartyError, ReshareSpec};
use quorate_core::roster::Roster;
use quorate_core::{Error, backup, evidence, os_rng};

use crate::Result;
use crate::members::LocalParty;

/// One member's program.
pub(crate) async fn run(party: &mut LocalParty, roster: &Roster) -> Result {
    let result = key_lifecycle(party, roster).await;
    if let Some(error) = result.as_ref().err().and_then(|error| error.downcast_ref()) {
        report(error, roster)?;
    }
    result
}

async fn key_lifecycle(party: &mut LocalParty, roster: &Roster) -> Result {
    let signers: Vec<NodeId> = roster.nodes().collect();
    party.generate("wallet", Purpose::Bip340, roster, 2).await?;
    sign_taproot(party, &signers, [1; 32]).await?;
    refresh(party).await?;
    reshare(party, roster, roster.clone()).await?;
    sign_taproot(party, &signers, [2; 32]).await?;
    back_up(party, &ExchangeKey::generate(&mut os_rng()).public()).await
}

async fn sign_taproot(party: &mut LocalParty, signers: &[NodeId], sighash: [u8; 32]) -> Result {
    // ANCHOR: taproot
    let tweak = Tweak::TaprootKeyPath { merkle_root: None };
    let request = SigningRequest::new(Purpose::Bip340, sighash.to_vec(), tweak)?;
    let request = request.with_path("m/0/7".parse()?);
    let signature = party.sign("wallet", signers, &request).await?;
    // ANCHOR_END: taproot
    println!("signed a Taproot spend: {} bytes", signature.as_bytes().len());
    Ok(())
}

async fn refresh(party: &mut LocalParty) -> Result {
    // ANCHOR: refresh
    party.refresh("wallet", Epoch(1)).await?;
    let key = party.sync("wallet").await?;
    // ANCHOR_END: refresh
    println!("refreshed key {}", key.key_id());
    Ok(())
}

async fn reshare(party: &mut LocalParty, old_roster: &Roster, new_roster: Roster) -> Result {
    let key_id = party.lineage("wallet").await?.key_id();
    // ANCHOR: reshare
    let dealers = old_roster.members().take(2).map(|member| member.identity);
    let new_threshold = 3;
    let spec = ReshareSpec::new(key_id, Epoch(2), dealers, new_roster, new_threshold)?;
    party.reshare("wallet", &spec).await?;
    let key = party.sync("wallet").await?;
    // ANCHOR_END: reshare
    println!("reshared key {} to threshold {}", key.key_id(), key.params().threshold());
    Ok(())
}

async fn back_up(party: &mut LocalParty, recovery_public_key: &[u8; 32]) -> Result {
    // ANCHOR: backup
    let share = party.share("wallet").await?;
    let backup = backup::create(&share, recovery_public_key, &mut os_rng())?;
    let (backup_bytes, package_bytes) = (backup.encode(), share.public().encode());
    // ANCHOR_END: backup
    backup.verify(share.public(), share.index(), recovery_public_key)?;
    println!("backup: {} bytes; package: {} bytes", backup_bytes.len(), package_bytes.len());
    Ok(())
}

fn report(error: &PartyError, roster: &Roster) -> Result {
    // ANCHOR: blame
    if let PartyError::Protocol(Error::Aborted(abort)) = error {
        println!("{}; accused: {:?}", abort.fault, abort.culprits);
        if let Some(proof) = &abort.evidence {
            // Anyone who has the roster and these bytes can repeat this check.
            let (culprit, fault) = evidence::verify(roster, &proof.encode())?;
            println!("proven against {culprit}: {fault}");
        }
    }
    // ANCHOR_END: blame
    Ok(())
}
