//! From docs/library/wallet-recovery.md.

use quorate_core::party::wallet::{
    Approval, Guardian, GuardianKey, Guardians, RecoveryProgress, RecoverySetup, Wallet, WalletCard,
};
use quorate_core::{Zeroizing, id::Purpose, identity::IdentityPublic};

use crate::{Outcome, UnixParty};

fn show(wallet: &Wallet) {}

fn call_again_at(time_ms: u64) {}

async fn create(party: &mut UnixParty, server_identity: IdentityPublic) -> Outcome {
    let recovery_key = GuardianKey::generate();
    let setup = RecoverySetup::new(Guardians::single(recovery_key.guardian()));
    let wallet = party.generate_wallet("alice", Purpose::Ecdsa, &server_identity, &setup).await?;
    let (seed, card) = (recovery_key.dangerous_to_seed(), wallet.card().encode());
    Ok(())
}

async fn recover(party: &mut UnixParty, seed: Zeroizing<[u8; 32]>, card: Vec<u8>, new_recovery_key: GuardianKey) -> Outcome {
    let (key, card) = (GuardianKey::from_seed(seed), WalletCard::decode(&card)?);
    let next = Guardians::single(new_recovery_key.guardian());
    match party.recover_with_key(&card, &key, &next).await? {
        RecoveryProgress::Restored(wallet) => show(&wallet),
        RecoveryProgress::Waiting { ready_at_ms } => call_again_at(ready_at_ms),
        _ => {}
    }
    Ok(())
}

fn name_guardians(bob_did: String, bob_bytes: Vec<u8>, carol: Guardian, dave: Guardian) -> Outcome {
    let bob = Guardian::from_did(&bob_did, &bob_bytes)?;
    let setup = RecoverySetup::new(Guardians::new(2, [bob, carol, dave])?);
    Ok(())
}

async fn rehearse(party: &mut UnixParty, key: GuardianKey, card: WalletCard, answers: Vec<Approval>) -> Outcome {
    let rehearsal = party.rehearse_recovery("alice").await?;
    let answer = key.rehearse(&card, &rehearsal)?; // at each guardian
    let ready = rehearsal.confirmed_by(&answers);
    Ok(())
}
