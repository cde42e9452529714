//! Describes the state of a transfer and the next step. Only a closed transfer may suggest a new
//! payment.
//!
//! A transfer is *closed* once the nodes have committed never to sign it. It is *relearnt* if a
//! restored coordinator has copied it from the nodes; it then waits until its initiator repeats it.
//!
//! A *round* is the attempts that share a *conflict key*, so that the chain confirms at most one.
//! That key is a nonce, a coin, or a *marker*: a Solana account that only one payment can create. A
//! *retry* is a request to begin another round.

use quorate_policy::evaluate::Code;
use quorate_proto::{states::AWAITS_REPETITION, v1};

use super::{ReportOutcome, TransferRecord, TransferState, UnknownReason};
use crate::state::State;

/// Reason code for an attempt that too few connected quota holders could acknowledge or reserve.
pub const TOO_FEW_HOLDERS: &str = "too_few_holders";

const CHECK_RELAYER: &str = "Check the relayer's log";
const DO_NOT_PAY_AGAIN: &str = "do not refund it or send a new transfer";
const UNREPEATED: &str =
    "it was relearnt after a restore of the coordinator, and may have been cancelled before";

/// A transfer's condition in words, and what to do about it.
struct Explanation {
    description: &'static str,
    next_step: &'static str,
}

/// Returns the description of a problem in a report, and its remedy.
fn describe_problem(problem: &str) -> Explanation {
    let (description, next_step) = match problem {
        "no_gas" => ("the sending address cannot pay the fee", "Fund the sending address"),
        "no_funds" => ("the sending address holds too little", "Fund the sending address"),
        "top_up_failed" => (
            "the gas top-up of the sending address failed",
            "Read the relayer's reason, and check the top-up rule and the main address's balance",
        ),
        "fee_above_cap" => ("the network fee is above the fee cap", "Wait until fees fall"),
        "limit_spent" => (
            "a rolling limit has no room for its fee",
            "Wait until the limit has room, or fees fall",
        ),
        "would_revert" => ("the transaction would revert", "Check the token and the recipient"),
        "wrong_decimals" => (
            "the token has other decimals on the chain than in the policy, so the amount is wrong",
            "Cancel this transfer, and correct the token's decimals in the policy",
        ),
        "rpc_unavailable" => ("its RPC endpoints are unavailable", "Check the relayer's endpoints"),
        "rpc_disagree" => ("its RPC endpoints disagree", "Check the relayer's endpoints"),
        "rate_limited" => {
            ("its RPC endpoints limit its calls", "Wait, or raise the providers' quotas")
        }
        "chain_stalled" => {
            ("its RPC endpoints show no new blocks", "Check the chain and the relayer's endpoints")
        }
        "rejected" => ("the network rejects the transaction for now", "Read the relayer's reason"),
        "awaiting_confirmations" => {
            ("the wallet's change or other coins await confirmations", "Wait for more blocks")
        }
        "no_fee_estimate" => {
            ("its RPC endpoints have no fee estimate", "Check the relayer's endpoints")
        }
        "queued" => ("other transfers are ahead of it", "Wait until they are in a block"),
        "reverted" => ("the transaction reverted", CHECK_RELAYER),
        "no_token_transfer" => ("the token did not transfer the amount", CHECK_RELAYER),
        "conflict_key_used" => ("another transaction used its nonce or coin", CHECK_RELAYER),
        "cancelled" => ("a cancellation used its nonce or coin", CHECK_RELAYER),
        "nonce_gap" => (
            "an earlier nonce is unused",
            "Send the request that holds that nonce, or run `quorate wallet cancel-nonce`",
        ),
        "behind_relearnt" => (
            "a transfer that was relearnt after a restore is ahead of it",
            "Repeat, approve or cancel the transfer that the relayer's reason names",
        ),
        "expired" => ("the transaction expired", CHECK_RELAYER),
        "attempts_exhausted" => ("all attempts of this round are used", CHECK_RELAYER),
        "unsignable" => (
            "the nodes neither sign its round nor end it",
            "Check the nodes, and if one is lost or restored, cancel it",
        ),
        _ => ("it gave no known reason", CHECK_RELAYER),
    };
    Explanation { description, next_step }
}

/// Returns the description of an `unknown` transfer, and the next step.
const fn describe_unknown(reason: UnknownReason) -> Explanation {
    const SEARCH: &str = "Search the nodes' audit logs and the chain for its payment";
    let (description, next_step) = match reason {
        UnknownReason::ReportedUnpaid => (
            "The relayer reports it as unpaid",
            "Check its transactions on the chain, and retry this transfer if none paid",
        ),
        UnknownReason::AttemptPayable => (
            "It accepts no more attempts, and an earlier one may still be paid",
            "Check its transactions on the chain",
        ),
        UnknownReason::Closing => (
            "It accepts no more attempts, and the nodes are being asked to close it",
            "Read its status again in a moment",
        ),
        UnknownReason::NodesUnavailable => (
            "It accepts no more attempts, but too few nodes have committed never to sign it",
            "Bring the missing nodes back, and wait until they have closed it",
        ),
        UnknownReason::NodesOutdated => (
            "It accepts no more attempts, but too few nodes were upgraded in time to close it",
            "Connect and upgrade all nodes, and read its status again",
        ),
        UnknownReason::RoundOpen => (
            "It accepts no more attempts, but nodes have acknowledged one that may be signed",
            "Connect all nodes; if one is lost or restored, it needs observers, or an ending once it is reported as unpaid",
        ),
        UnknownReason::MayBeSigned => {
            ("The nodes may have signed an attempt that has paid it or can still pay it", SEARCH)
        }
        UnknownReason::KeyTaken => (
            "The nodes know another request with its idempotency key, which may have been paid",
            "Search the nodes' audit logs and the chain for that request's payment",
        ),
        UnknownReason::MembersChanged => {
            ("The key's members have changed, and earlier ones may have signed it", SEARCH)
        }
        UnknownReason::HistoryLost => {
            ("Too few nodes have the records to tell whether it was signed", SEARCH)
        }
    };
    Explanation { description, next_step }
}

/// Completes the next step for a transfer that may still be paid.
fn with_warning(step: &str) -> String {
    format!("{step}; {DO_NOT_PAY_AGAIN}.")
}

/// Describes the approvals that a request lacks.
pub(crate) fn describe_needs(needs: &v1::Needs) -> Vec<String> {
    let describe =
        |need: &v1::GroupNeed| format!("{} of {}", need.min.saturating_sub(need.have), need.group);
    needs.groups.iter().map(describe).collect()
}

impl TransferRecord {
    /// Returns the latest report if it says that the relayer cannot proceed in this round.
    fn blocked(&self) -> Option<&v1::ChainReport> {
        let report = self.progress.report.as_ref()?;
        let is_blocked = ReportOutcome::parse(&report.outcome) == Some(ReportOutcome::Blocked);
        let is_current = report.round == u32::from(self.round()) && !report.problem.is_empty();
        if is_blocked && is_current && !self.state.is_terminal() { Some(report) } else { None }
    }

    /// Returns whether the relayer reports that the marker which all rounds share is used up.
    fn has_used_marker(&self) -> bool {
        let report = self.progress.chain_report.as_ref();
        report.is_some_and(|report| report.problem == "conflict_key_used")
            && self.has_marker(self.round())
    }

    fn has_reason(&self, code: &str) -> bool {
        self.request.status.reasons.iter().any(|reason| reason.code == code)
    }

    /// Returns the missing approvals, such as `2 of treasury`.
    pub(crate) fn missing_approvals(&self) -> Vec<String> {
        self.blocking_status().needs.as_ref().map(describe_needs).unwrap_or_default()
    }

    /// Returns the reasons against an attempt. The policy's remedies can suggest a new request, so
    /// they are kept only for a transfer that cannot be paid.
    #[must_use]
    pub fn reasons(&self) -> Vec<v1::Reason> {
        let mut reasons = self.blocking_status().reasons.clone();
        let can_never_pay = self.state == TransferState::Void && self.is_closed();
        for reason in &mut reasons {
            // The remedies for a missing approval and for a hold suggest no new request.
            let is_safe = reason.code.starts_with("approval") || reason.code == "recipient_warning";
            if !can_never_pay && !is_safe {
                reason.remedy.clear();
            }
        }

        if self.awaits_repetition() {
            reasons.push(v1::Reason {
                code: AWAITS_REPETITION.to_owned(),
                message: UNREPEATED.to_owned(),
                ..v1::Reason::default()
            });
        }
        reasons
    }

    /// Describes the state alone, without a full stop.
    fn describe_state(&self) -> String {
        let reason = self.blocking_status().reasons.first().map(|reason| reason.message.as_str());
        let chain_report = self.progress.chain_report.as_ref();
        let block = chain_report.map_or(0, |report| report.block);

        match (self.state, self.unknown_reason()) {
            (TransferState::Waiting, _) if !self.accepts_attempts() => {
                describe_unknown(UnknownReason::Closing).description.to_owned()
            }
            (TransferState::Waiting, _) if self.awaits_repetition() => {
                format!("Not ready to sign: {UNREPEATED}")
            }
            (TransferState::Waiting, _) if self.is_allowed() => {
                "Not ready to sign: too few nodes have recorded its idempotency key".to_owned()
            }
            (TransferState::Waiting, _) => {
                let reason = reason.unwrap_or("the policy does not allow it yet");
                format!("Not ready to sign: {reason}")
            }
            (TransferState::Approved, _) => "Approved; the relayer can have it signed".to_owned(),
            (TransferState::Signed, _) if self.is_signature_lost(self.round()) => {
                "It may have been paid before the coordinator was restored; the relayer is looking for its transaction".to_owned()
            }
            (TransferState::Signed, _) => "Signed, and not reported as sent yet".to_owned(),
            (TransferState::Sent, _) => "The relayer has sent it; it is in no block yet".to_owned(),
            (TransferState::Included, _) => {
                format!("The relayer reports it in block {block}, which is not final yet")
            }
            (TransferState::Final, _) => {
                format!("The relayer reports it as paid in block {block}, which is final")
            }
            (TransferState::Void, _) => match (self.request.state, reason) {
                (State::Cancelled, _) => "Cancelled; nothing was signed".to_owned(),
                (State::Denied, Some(reason)) => {
                    format!("Denied, and nothing was signed: {reason}")
                }
                (State::Expired, _) => "Expired; nothing was signed".to_owned(),
                _ => "Ended; the nodes have confirmed that nothing was signed".to_owned(),
            },
            (TransferState::Failed, _) => {
                let is_by_approvers = self.closing.is_ended_by_approvers();
                let source = if is_by_approvers { "Approvers" } else { "Observers" };
                format!("{source} have confirmed that it was not paid, and it accepts no more attempts")
            }
            (TransferState::Unknown, Some(reason @ UnknownReason::ReportedUnpaid)) => {
                let problem = describe_problem(chain_report.map_or("", |report| &report.problem)).description;
                format!("{} ({problem}), which nobody has confirmed", describe_unknown(reason).description)
            }
            (TransferState::Unknown, reason) => {
                describe_unknown(reason.unwrap_or(UnknownReason::Closing)).description.to_owned()
            }
        }
    }

    /// Returns one sentence about the state and what holds the transfer up.
    #[must_use]
    pub fn detail(&self) -> String {
        let mut text = self.describe_state();

        if let Some(key_holder) = self.closing.key_holder() {
            text.push_str(&format!(": request {}", hex::encode(key_holder.as_bytes())));
        }
        if matches!(self.state, TransferState::Signed | TransferState::Sent)
            && !self.accepts_attempts()
        {
            text.push_str("; it accepts no more attempts, but can still be paid");
        }
        if let Some(hash) = self.cancellation_hash() {
            text.push_str(&format!(
                "; the relayer reports that cancellation {hash} took its place"
            ));
        }
        if let Some(report) = self.blocked() {
            text.push_str("; the relayer cannot proceed: ");
            // These two problems mean less in a `blocked` report than in an `unpaid` one: the
            // relayer has not ruled out a payment.
            text.push_str(match report.problem.as_str() {
                "conflict_key_used" => "its nonce or coin is in use, and it may be paid",
                "expired" => "a transfer of its batch has stopped, but it can still be paid",
                problem => describe_problem(problem).description,
            });
        }

        text.push('.');
        text
    }

    /// Returns the next step, or nothing if nobody has to act.
    #[must_use]
    pub fn next_step(&self) -> String {
        match self.state {
            TransferState::Included | TransferState::Final => String::new(),
            TransferState::Void | TransferState::Failed if self.is_closed() => {
                "To pay, send a new transfer with a new idempotency key.".to_owned()
            }
            TransferState::Void | TransferState::Failed => {
                "The nodes have not confirmed this state; check their audit logs and the chain before you refund it or pay again."
                    .to_owned()
            }
            _ if self.awaits_repetition() => self.next_step_after_restore(),
            _ => self.next_step_while_open(),
        }
    }

    /// Returns the next step for a relearnt transfer that its initiator has not repeated.
    fn next_step_after_restore(&self) -> String {
        // An idempotency key prevents a second payment only for its own initiator, and a backend
        // with a new key may be another initiator. So a repetition is not suggested to it.
        with_warning(if self.has_reason(Code::Initiator.as_str()) {
            "The policy refuses its initiator's key, so cancel it and wait until it has ended"
        } else {
            "If it is still wanted, repeat it with the same initiator and idempotency key, or else cancel it"
        })
    }

    /// Returns the next step for any other transfer that may still be paid.
    fn next_step_while_open(&self) -> String {
        let missing = self.missing_approvals().join(" and ");
        let lacks_approvals = !missing.is_empty();
        if lacks_approvals && self.blocking_retry().is_some() {
            let request = if self.accepts_attempts() { "retry" } else { "ending" };
            let step = format!("Look up the nonce or coin that the {request} shows");
            return with_warning(&format!("{step}; the {request} needs {missing}"));
        }

        match self.state {
            TransferState::Waiting if lacks_approvals && self.attempts.is_empty() => {
                format!("It needs approval by {missing}.")
            }
            TransferState::Waiting if !self.accepts_attempts() => {
                with_warning(describe_unknown(UnknownReason::Closing).next_step)
            }
            // Only the nodes' acknowledgements are missing.
            TransferState::Waiting if self.is_allowed() => {
                with_warning("Check the nodes with `quorate cluster status`")
            }
            TransferState::Waiting if self.has_reason(TOO_FEW_HOLDERS) => with_warning(
                "Bring the missing nodes back, or if one is lost or restored, cancel it",
            ),
            TransferState::Unknown => self.next_step_while_unknown(),
            _ if lacks_approvals => {
                with_warning(&format!("Another attempt needs approval by {missing}"))
            }
            _ => match self.blocked() {
                Some(report) => with_warning(describe_problem(&report.problem).next_step),
                None => String::new(),
            },
        }
    }

    fn next_step_while_unknown(&self) -> String {
        if self.accepts_attempts() && self.has_used_marker() {
            return with_warning(
                "Look up the transaction that funded its marker, after which no retry can pay",
            );
        }

        let reason = self.unknown_reason().unwrap_or(UnknownReason::Closing);
        let step = describe_unknown(reason).next_step;
        let round = self.round_in_question();
        let is_reported =
            round < self.round() || self.chain_outcome() == Some(ReportOutcome::Unpaid);
        let lacks_proof = matches!(
            reason,
            UnknownReason::AttemptPayable
                | UnknownReason::RoundOpen
                | UnknownReason::MayBeSigned
                | UnknownReason::MembersChanged
        );
        let can_end = self.unproven_rounds().next().is_some() && !self.has_marker(round);

        if lacks_proof && is_reported && can_end {
            let step = describe_unknown(UnknownReason::AttemptPayable).next_step;
            let command = format!("`quorate transfer end {}`", self.id());
            format!(
                "{step}, and if none paid, ask approvers to confirm that with {command}; {DO_NOT_PAY_AGAIN} before it is failed."
            )
        } else if reason == UnknownReason::AttemptPayable {
            format!("{step}; {DO_NOT_PAY_AGAIN} while one can be paid.")
        } else {
            with_warning(step)
        }
    }
}
