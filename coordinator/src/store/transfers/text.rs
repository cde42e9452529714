//! Describes the state of a transfer and the next step. Only `void` and `failed` may suggest a new
//! payment.

use quorate_proto::v1;

use super::{Outcome, Source, TransferRecord, TransferState};
use crate::state::State;

const CHECK_RELAYER: &str = "Check the relayer's log";
const DO_NOT_PAY_AGAIN: &str = "do not refund it or send a new transfer";

/// Returns the description of a problem in a report, and its remedy.
fn describe_problem(problem: &str) -> (&'static str, &'static str) {
    match problem {
        "no_gas" => ("the sending address cannot pay the fee", "Fund the sending address"),
        "no_funds" => ("the sending address holds too little", "Fund the sending address"),
        "fee_above_cap" => ("the network fee is above the fee cap", "Wait until fees fall"),
        "would_revert" => ("the transaction would revert", "Check the token and the recipient"),
        "rpc_unavailable" => ("its RPC endpoints are unavailable", "Check the relayer's endpoints"),
        "rpc_disagree" => ("its RPC endpoints disagree", "Check the relayer's endpoints"),
        "reverted" => ("the transaction reverted", CHECK_RELAYER),
        "no_token_transfer" => ("the token did not transfer the amount", CHECK_RELAYER),
        "conflict_key_used" => ("another transaction used its nonce or coin", CHECK_RELAYER),
        "nonce_gap" => {
            ("an earlier nonce is unused", "Send or cancel the request that holds that nonce")
        }
        "expired" => ("the transaction expired", CHECK_RELAYER),
        "attempts_exhausted" => ("all attempts of this round are used", CHECK_RELAYER),
        _ => ("it gave no known reason", CHECK_RELAYER),
    }
}

/// Describes the approvals that a request lacks.
pub(in crate::store) fn describe_needs(needs: &v1::Needs) -> Vec<String> {
    let describe =
        |need: &v1::GroupNeed| format!("{} of {}", need.min.saturating_sub(need.have), need.group);
    needs.groups.iter().map(describe).collect()
}

impl TransferRecord {
    /// Returns the latest report if it says that the relayer cannot proceed in this round.
    fn blocked(&self) -> Option<&v1::ChainReport> {
        let report = self.progress.report.as_ref()?;
        let is_blocked = Outcome::parse(&report.outcome) == Some(Outcome::Blocked);
        let is_current = report.round == u32::from(self.round()) && !report.problem.is_empty();
        (is_blocked && is_current && !self.state.is_terminal()).then_some(report)
    }

    /// Returns the missing approvals, such as `2 of treasury`.
    pub(crate) fn missing_approvals(&self) -> Vec<String> {
        self.obstacle().needs.as_ref().map(describe_needs).unwrap_or_default()
    }

    /// Returns the reasons against an attempt. The policy's remedies can suggest a new request, so
    /// they are kept only for a transfer that cannot be paid.
    pub(crate) fn reasons(&self) -> Vec<v1::Reason> {
        let mut reasons = self.obstacle().reasons.clone();
        let keeps_remedy = |reason: &v1::Reason| {
            self.state == TransferState::Void || reason.code.starts_with("approval")
        };
        for reason in reasons.iter_mut().filter(|reason| !keeps_remedy(reason)) {
            reason.remedy.clear();
        }
        reasons
    }

    /// Returns one sentence about the state.
    pub(crate) fn detail(&self) -> String {
        let reason = self.obstacle().reasons.first().map(|reason| reason.message.as_str());
        let chain_state = self.progress.chain_state.as_ref();
        let block = chain_state.map_or(0, |report| report.block);
        let mut text = match (self.state, self.vouched_by()) {
            (TransferState::Waiting, _) => {
                let reason = reason.unwrap_or("the policy does not allow it yet");
                format!("Not ready to sign: {reason}")
            }
            (TransferState::Approved, _) => "Approved; the relayer can have it signed".to_owned(),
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
                "Observers have confirmed that it was not paid, and it accepts no more attempts"
                    .to_owned()
            }
            (TransferState::Unknown, Source::Relayer) => {
                let problem = describe_problem(chain_state.map_or("", |it| &it.problem)).0;
                format!("The relayer reports it as unpaid ({problem}), which nobody has confirmed")
            }
            (TransferState::Unknown, Source::Nodes) => {
                "The nodes may have signed a payment under its idempotency key, of which the coordinator has no record"
                    .to_owned()
            }
            (TransferState::Unknown, _) if self.may_have_lost_attempts() => {
                "It accepts no more attempts, and the coordinator's store may lack one that was signed"
                    .to_owned()
            }
            (TransferState::Unknown, _) => {
                "It accepts no more attempts, and an earlier one may still be paid".to_owned()
            }
        };
        let is_unsigned = matches!(self.state, TransferState::Waiting | TransferState::Approved);
        if is_unsigned && self.may_have_lost_attempts() {
            text.push_str(
                "; it may already be paid by an attempt that the coordinator's store lacks",
            );
        }
        if let Some(report) = self.blocked() {
            text.push_str("; the relayer cannot proceed: ");
            // Without `unpaid`, the relayer does not know which transaction used it.
            text.push_str(match report.problem.as_str() {
                "conflict_key_used" => "its nonce or coin is in use, and it may be paid",
                problem => describe_problem(problem).0,
            });
        }
        text.push('.');
        text
    }

    /// Returns the next step, or nothing if nobody has to act.
    pub(crate) fn next_step(&self) -> String {
        let missing = self.missing_approvals().join(" and ");
        let step = match self.state {
            TransferState::Included | TransferState::Final => return String::new(),
            TransferState::Void if !self.progress.is_waived => {
                return "Wait until the nodes vouch for this state, or check their audit logs, before you refund it or send a new transfer with a new idempotency key."
                    .to_owned();
            }
            TransferState::Void | TransferState::Failed => {
                return "To pay, send a new transfer with a new idempotency key.".to_owned();
            }
            _ if !missing.is_empty() && self.obstacle() != &self.request.status => {
                format!("Check the earlier transactions on the chain; the retry needs {missing}")
            }
            TransferState::Waiting if !missing.is_empty() && self.attempts.is_empty() => {
                return format!("It needs approval by {missing}.");
            }
            TransferState::Unknown if self.accepts_attempts() => {
                "Check its transactions on the chain, and retry this transfer if none paid"
                    .to_owned()
            }
            TransferState::Unknown if self.may_have_lost_attempts() => {
                "Search the nodes' audit logs and the chain for its payment".to_owned()
            }
            TransferState::Unknown => {
                return format!(
                    "Check its transactions on the chain; {DO_NOT_PAY_AGAIN} while one can be paid."
                );
            }
            _ if !missing.is_empty() => format!("Another attempt needs approval by {missing}"),
            _ => match self.blocked() {
                Some(report) => describe_problem(&report.problem).1.to_owned(),
                None => return String::new(),
            },
        };
        format!("{step}; {DO_NOT_PAY_AGAIN}.")
    }
}
