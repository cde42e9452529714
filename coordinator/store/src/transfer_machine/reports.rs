//! Applies relayers' reports, which may arrive late, twice or out of order.
//!
//! Reports are ordered by their time of issue, then by the progress of their outcome. Only a later
//! one replaces the stored one.
//!
//! A report has one *entry* for each transfer, about one *round*: the attempts that share a
//! *conflict key*, such as a nonce. `blocked` says that the relayer cannot proceed, and `unpaid`
//! that the round has ended on the chain without paying.

use std::collections::BTreeSet;

use quorate_policy::{evaluate::MAX_SKEW_MS, wallet_selector::wallet_id};
use quorate_proto::v1::{self, Quote, ReceivedAmount, UnpaidRound};
use serde_json::json;

use super::{
    LinkedRequest, ReportOrigin, ReportOutcome, StoreWrite, TransferRecord, Transition,
    TransitionError, payment_events::MAX_REPORTED,
};

/// Returns the latest date with which a report is accepted now. A stored date beyond it comes from
/// clocks that were ahead, so any new report replaces that one.
pub(crate) const fn latest_report_ms(now_ms: u64) -> u64 {
    now_ms.saturating_add(MAX_SKEW_MS)
}

/// A verified report of a relayer, with valid fields.
#[derive(Clone, Debug, Default)]
pub struct NewReport {
    /// The relayer's id.
    pub relayer: String,
    /// The wallets that it may report on.
    pub wallets: BTreeSet<String>,
    /// The time of the report by the relayer's clock, Unix milliseconds.
    pub issued_ms: u64,
    /// The state of transfers on their chain.
    pub transfers: Vec<v1::ChainReport>,
    pub balances: Vec<v1::Balance>,
    pub quotes: Vec<Quote>,
    /// The amounts that recipients got, where they differ from the amounts sent.
    pub received: Vec<ReceivedAmount>,
    /// The conflict keys that the `unpaid` entries are about.
    pub unpaid: Vec<UnpaidRound>,
}

impl NewReport {
    /// Returns whether the nodes may be asked to commit never to sign in a round: the report is
    /// recent, comes from the wallet's relayer, and says that the round is blocked.
    #[must_use]
    pub fn permits_ending_round(&self, transfer: &TransferRecord, round: u32, now_ms: u64) -> bool {
        let status = &transfer.request.status;
        let is_blocked = self.transfers.iter().any(|entry| {
            entry.transfer_id == status.request_id
                && entry.round == round
                && ReportOutcome::parse(&entry.outcome) == Some(ReportOutcome::Blocked)
        });
        let is_recent = now_ms <= self.issued_ms.saturating_add(MAX_SKEW_MS);
        is_blocked && is_recent && self.wallets.contains(&status.wallet)
    }

    /// Returns whether an `unpaid` entry is about the conflict key of its round.
    fn is_about_round_key(&self, transfer: &TransferRecord, entry: &v1::ChainReport) -> bool {
        let Ok(number) = u8::try_from(entry.round) else { return false };
        let Some(round) = transfer.round_at(number) else { return false };

        match self.unpaid.iter().find(|unpaid| unpaid.transfer_id == entry.transfer_id) {
            Some(named) => round.conflict_key.is_some_and(|key| named.conflict_key == key[..]),
            // An entry that names no key means the round's, unless a restored store has
            // copied that key from the nodes, and the relayer may have chosen another.
            None => !round.is_relearnt,
        }
    }
}

impl Transition {
    /// Applies the report's entry about this transfer. Repeating the stored entry is no error.
    pub(super) fn on_report(
        &mut self,
        report: &NewReport,
        entry: &v1::ChainReport,
    ) -> Result<(), TransitionError> {
        let transfer = &self.transfer;
        if !report.wallets.contains(wallet_id(&transfer.signed.intent().wallet)) {
            return Err(TransitionError::OtherWallet);
        }
        let outcome =
            ReportOutcome::parse(&entry.outcome).ok_or(TransitionError::UnsupportedReport)?;
        let round = round_of(transfer, entry, outcome).ok_or(TransitionError::UnsupportedReport)?;
        if outcome == ReportOutcome::Unpaid && !report.is_about_round_key(transfer, entry) {
            return Err(TransitionError::OtherConflictKey);
        }

        // The attempt with the reported hash determines the round, whatever the entry says.
        let entry = v1::ChainReport { round, ..entry.clone() };
        let is_repeat = transfer.progress.report.as_ref() == Some(&entry);
        if let Err(refusal) = check_order(transfer, report.issued_ms, outcome, self.now_ms) {
            return if is_repeat { Ok(()) } else { Err(refusal) };
        }

        // An entry about an earlier round counts only if it reports a payment, or if one is stored:
        // a reorg can take that back.
        let is_current = round == u32::from(transfer.round());
        if !is_current && !outcome.is_paid() && transfer.inclusion().is_none() {
            return Err(TransitionError::OtherRound);
        }

        if is_repeat {
            // Its time still counts: a report issued between the two must not replace this one.
            if let Some(origin) = &mut self.transfer.progress.report_origin {
                origin.issued_ms = report.issued_ms;
            }
            self.writes.push(StoreWrite::Progress);
            return Ok(());
        }

        self.record_entry(report, entry, outcome);
        self.update_state()
    }

    /// Replaces the stored entry with a later one that differs from it.
    fn record_entry(&mut self, report: &NewReport, entry: v1::ChainReport, outcome: ReportOutcome) {
        self.log_report(&report.relayer, &entry);

        // If a restore has lost the signature, only this report lets a search by hash find it.
        if outcome == ReportOutcome::Final && self.transfer.has_lost_signature() {
            self.writes.push(StoreWrite::Hash(entry.transaction_hash.clone()));
        }

        // `report` is the latest entry, and `chain_report` the latest that is about the chain.
        let progress = &mut self.transfer.progress;
        progress.report_origin =
            Some(ReportOrigin { relayer: report.relayer.clone(), issued_ms: report.issued_ms });
        if outcome != ReportOutcome::Blocked {
            progress.chain_report = Some(entry.clone());
        }
        if outcome == ReportOutcome::Final {
            let is_about_entry = |received: &&ReceivedAmount| {
                received.transfer_id == entry.transfer_id
                    && received.transaction_hash == entry.transaction_hash
            };
            progress.received = report.received.iter().find(is_about_entry).cloned();
        }
        progress.report = Some(entry);
    }

    /// Goes back to the latest report about the chain, because a newly signed attempt outdates a
    /// `blocked` one. A relayer that is still blocked sees that, and reports it again.
    pub(super) fn clear_blocked_report(&mut self) {
        let progress = &mut self.transfer.progress;
        progress.report.clone_from(&progress.chain_report);
    }

    /// Logs a report whose outcome or problem differs from the stored one's.
    fn log_report(&mut self, relayer: &str, entry: &v1::ChainReport) {
        let progress = &mut self.transfer.progress;
        let is_known = progress
            .report
            .as_ref()
            .is_some_and(|known| known.outcome == entry.outcome && known.problem == entry.problem);
        if !is_known && progress.report_events < MAX_REPORTED {
            progress.report_events = progress.report_events.saturating_add(1);
            let detail = json!({
                "relayer": relayer,
                "round": entry.round,
                "outcome_reported": entry.outcome,
                "problem": entry.problem,
            });
            self.log("transfer-report", detail);
        }
    }
}

/// Checks that a report is later than the stored one, and that the transfer has not ended.
fn check_order(
    transfer: &TransferRecord,
    issued_ms: u64,
    outcome: ReportOutcome,
    now_ms: u64,
) -> Result<(), TransitionError> {
    let progress = &transfer.progress;
    let known_outcome =
        progress.report.as_ref().and_then(|known| ReportOutcome::parse(&known.outcome));
    let is_later = progress.report_origin.as_ref().is_none_or(|known| {
        issued_ms > known.issued_ms
            || known.issued_ms > latest_report_ms(now_ms)
            || (issued_ms == known.issued_ms && Some(outcome) > known_outcome)
    });

    if !is_later {
        return Err(TransitionError::StaleReport);
    }
    if transfer.state.is_terminal() {
        return Err(TransitionError::Ended);
    }
    Ok(())
}

/// Returns the round that a report is about, or `None` if no stored attempt supports it.
fn round_of(
    transfer: &TransferRecord,
    entry: &v1::ChainReport,
    outcome: ReportOutcome,
) -> Option<u32> {
    let attempt = match outcome {
        ReportOutcome::Blocked if entry.round == u32::from(transfer.round()) => {
            return Some(entry.round);
        }
        ReportOutcome::Blocked => None,
        // A round that the nodes cannot end needs this report even if nothing was signed in it.
        ReportOutcome::Unpaid => {
            transfer.attempts.iter().find(|attempt| u32::from(attempt.round) == entry.round)
        }
        ReportOutcome::Sent | ReportOutcome::Included | ReportOutcome::Final => {
            attempt_with_hash(transfer, entry)
        }
    };
    attempt.map(|attempt| attempt.round.into())
}

/// Returns the attempt that has the reported transaction hash.
fn attempt_with_hash<'a>(
    transfer: &'a TransferRecord,
    entry: &v1::ChainReport,
) -> Option<&'a LinkedRequest> {
    let hash = &entry.transaction_hash;
    let known =
        transfer.attempts.iter().rfind(|attempt| attempt.transaction_hash.as_ref() == Some(hash));
    if known.is_some() || hash.is_empty() {
        return known;
    }

    // The hash of a transaction whose signature was lost in a restore is unknown, so such an
    // attempt supports any hash.
    transfer.attempts.iter().find(|attempt| {
        u32::from(attempt.round) == entry.round && transfer.is_signature_lost(attempt.round)
    })
}
