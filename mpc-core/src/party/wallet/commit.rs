//! The server's side of a ceremony. Its vote leaves only inside a certificate that it has stored,
//! after a verified backup.

use super::ceremony::{EscrowPlan, KeySource, RecoveryTerms, WalletCeremony, WalletEnds};
use super::escrow::Escrow;
use super::exchange::{Exchange, parse};
use super::message::{BackupDeposit, CommitProof, Envelopes};
use super::record::invalid_backup;
use super::rules::ensure;
use super::wire::Wire as _;
use super::{Wallet, WalletError, WalletEvent, WalletPolicy};
use crate::id::RequestId;
use crate::party::{Party, PartyError, RecordStore, rng};
use crate::{Transport, backup};

/// A ceremony that the server has accepted.
pub(super) struct CeremonyPlan {
    pub(super) source: KeySource,
    pub(super) terms: RecoveryTerms,
    /// The wallet record that it replaces.
    pub(super) previous: Option<Wallet>,
}

impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    pub(super) async fn serve_ceremony(
        &mut self,
        exchange: &mut Exchange,
        ends: &WalletEnds,
        plan: Box<CeremonyPlan>,
        request_id: RequestId,
        mut envelopes: Envelopes,
        policy: &mut impl WalletPolicy,
    ) -> Result<(), PartyError> {
        let CeremonyPlan { source, terms, previous } = *plan;
        let (mut ceremony, first) =
            WalletCeremony::start(&self.identity, ends, source, request_id)?;
        if let Some(replay) = &first.replay {
            self.records.spend(replay).await?;
        }
        let mut reply = first.envelopes;
        let mut deposit = None;
        let (share, certificate) = loop {
            let turn = ceremony.answer(envelopes)?;
            if let Some(share) = turn.share {
                // This turn's envelopes contain the vote, and are never sent.
                break (share, turn.certificate.ok_or(WalletError::InvalidFrame)?);
            }
            reply.extend(turn.envelopes);
            self.reply_to_device(exchange, &core::mem::take(&mut reply).to_wire()).await?;
            (envelopes, deposit) = parse(&self.receive_wallet_frame(exchange).await?)?;
        };

        let BackupDeposit { backup, escrow, copy } = deposit.ok_or(WalletError::InvalidBackup)?;
        let escrow = next_escrow(&terms.escrow, escrow, previous.as_ref())?;
        let mut wallet = terms.candidate(ends, share.public(), &escrow)?;
        wallet.verify_backup(&backup)?;
        if let Some(copy) = copy {
            self.check_copy_deposit(previous.as_ref(), ends, policy).await?;
            self.records.save_wallet_copy(&wallet, &copy.0).await?;
        }
        self.records.save_wallet_backup(&wallet, &backup).await?;
        self.records.save_wallet_share(&wallet, &share).await?;

        let event = commit_event(previous.as_ref());
        wallet.certificate = certificate;
        if let Some(previous) = previous {
            wallet.recovery = previous.recovery.after_reshare(self.link.now_ms());
        }
        self.commit_wallet(&wallet, event, policy).await?;

        self.records.erase_superseded(&wallet, self.me).await?;
        let proof = self.commit_proof(&wallet).await?;
        self.reply_to_device(exchange, &proof.to_wire()).await
    }

    /// A renewal needs no permission, so the backend cannot make a wallet's refresh fail.
    async fn check_copy_deposit(
        &mut self,
        previous: Option<&Wallet>,
        ends: &WalletEnds,
        policy: &mut impl WalletPolicy,
    ) -> Result<(), PartyError> {
        let previous = previous.filter(|previous| previous.device == ends.device);
        let previous = previous.ok_or(WalletError::InvalidFrame)?;

        let is_renewal = self.records.wallet_copy(previous).await?.is_some();
        Ok(ensure(is_renewal || policy.allows_copy(previous).await, WalletError::CopyRefused)?)
    }

    /// Stores a change of the wallet record, and then reports it.
    pub(super) async fn commit_wallet(
        &mut self,
        wallet: &Wallet,
        event: WalletEvent,
        policy: &mut impl WalletPolicy,
    ) -> Result<(), PartyError> {
        self.records.save_wallet(wallet).await?;
        policy.on_event(event, wallet);
        Ok(())
    }

    pub(super) async fn commit_proof(
        &mut self,
        wallet: &Wallet,
    ) -> Result<CommitProof, PartyError> {
        let mut proof = CommitProof { certificate: wallet.certificate.clone(), exit_backup: None };
        if let Some(exit_key) = &wallet.exit_key {
            let share = self.records.wallet_share(wallet).await?;
            let backup = backup::create(&share, exit_key, &mut rng());
            proof.exit_backup = Some(backup.map_err(invalid_backup)?);
        }
        Ok(proof)
    }
}

/// While a request is pending, the only ceremony that the server accepts finishes that request.
fn commit_event(previous: Option<&Wallet>) -> WalletEvent {
    match previous.map(Wallet::pending_recovery) {
        None => WalletEvent::Created,
        Some(None) => WalletEvent::Refreshed,
        Some(Some(pending)) if pending.replaces_device() => WalletEvent::Recovered,
        Some(Some(_)) => WalletEvent::GuardiansChanged,
    }
}

/// The server cannot verify an escrow's ciphertexts, so it takes a new one only where the plan
/// calls for it. Otherwise a stolen device could destroy the recovery in a refresh.
fn next_escrow(
    plan: &EscrowPlan,
    offered: Option<Escrow>,
    previous: Option<&Wallet>,
) -> Result<Escrow, PartyError> {
    match (plan, offered) {
        (EscrowPlan::Keep(escrow), None) => Ok(Escrow::clone(escrow)),
        (EscrowPlan::Replace(guardians), Some(escrow))
            if escrow.split_key.guardians == *guardians =>
        {
            let old = previous.map(Wallet::escrow).transpose()?;
            let is_new = old.is_none_or(|old| old.recovery_key() != escrow.recovery_key());
            ensure(is_new, WalletError::InvalidBackup)?;
            Ok(escrow)
        }
        _ => Err(WalletError::InvalidBackup.into()),
    }
}
