//! Presents the state of a transfer on its chain, and the source of that state.

use quorate_coordinator_store::{state::State, store::search::Payment};
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
    document::{Document, units::format::format_amount},
};
use quorate_proto::{
    states::{ReportOutcome, Stateful as _, TransferState},
    v1::{self, TransferClosing},
};

use super::{
    display::{self, Fact, Mark, Tone},
    retries::is_reported_unpaid,
    text::Text,
    visit::Visit,
};

/// The states through which a transfer passes on its way to being paid.
const STEPS: [TransferState; 5] = [
    TransferState::Approved,
    TransferState::Signed,
    TransferState::Sent,
    TransferState::Included,
    TransferState::Final,
];

/// Returns the status of a payment: that of its transfer, or else that of its request.
pub(super) fn mark(t: Text, request: State, transfer: Option<&v1::TransferStatus>) -> Mark {
    let Some(transfer) = transfer else {
        return display::state(t, request);
    };

    let state = transfer.state().unwrap_or(TransferState::Unknown);
    let tone = match state {
        TransferState::Void
            if matches!(request, State::Denied | State::Expired | State::Cancelled) =>
        {
            return display::state(t, request);
        }
        TransferState::Void => Tone::Calm,
        TransferState::Final => Tone::Good,
        TransferState::Waiting => Tone::Wait,
        TransferState::Approved
        | TransferState::Signed
        | TransferState::Sent
        | TransferState::Included => Tone::Info,
        TransferState::Failed | TransferState::Unknown => Tone::Bad,
    };
    tone.says(t.name("transfer_state", state.as_str()))
}

/// Returns whether an open transfer has no signed transaction in its current round.
pub(super) fn is_unsigned(transfer: &v1::TransferStatus) -> bool {
    matches!(transfer.state(), Some(TransferState::Waiting | TransferState::Approved))
}

/// Returns whether the nodes have confirmed that a transfer was never signed, and never will be.
pub(super) fn is_safe_to_pay_again(transfer: &v1::TransferStatus) -> bool {
    transfer.is(TransferState::Void) && transfer.vouched_by == "nodes"
}

/// Returns the reference under which to pay an unpaid transfer again. It is always the same, so a
/// person who follows the advice twice pays once.
pub(super) fn next_reference(transfer: &v1::TransferStatus) -> String {
    format!("{}-2", transfer.idempotency_key)
}

/// Returns the problem in the relayer's report, if that keeps it from sending the transfer.
pub(super) fn obstacle(t: Text, transfer: &v1::TransferStatus) -> Option<String> {
    let is_open = matches!(
        transfer.state(),
        Some(TransferState::Approved | TransferState::Signed | TransferState::Sent)
    );
    let report = transfer.report.as_ref()?;
    let is_blocked = is_open && report.is(ReportOutcome::Blocked);
    is_blocked.then(|| t.name("problem", &report.problem).to_owned())
}

/// Returns the fee that the relayer reports as paid.
pub(super) fn paid_fee(transfer: &v1::TransferStatus) -> Option<Amount> {
    Amount::parse(&transfer.report_on_transaction()?.fee).ok()
}

fn fee_text(document: &Document, transfer: &v1::TransferStatus) -> Option<String> {
    let chain = Chain::parse(&transfer.chain).ok()?;
    Some(format_amount(document, chain, Asset::Native, paid_fee(transfer)?))
}

/// Returns the block that the relayer reports for the transfer's own transaction.
pub(super) fn block(transfer: &v1::TransferStatus) -> Option<u64> {
    transfer.report_on_transaction().map(|report| report.block).filter(|block| *block > 0)
}

/// A signed transaction.
pub(super) struct TransactionLink {
    pub(super) hash: String,
    /// Its page in the chain's explorer, if one is configured.
    pub(super) url: Option<String>,
}

impl TransactionLink {
    pub(super) fn new(visit: &Visit, chain: Option<Chain>, hash: &str) -> Self {
        let config = visit.api().config();
        let url = chain.and_then(|chain| config.explorer_url(&chain.to_string(), hash));
        Self { hash: hash.to_owned(), url }
    }
}

/// Returns the transaction of a transfer, or that of a raw request.
pub(super) fn transaction(
    visit: &Visit,
    payment: &Payment,
    transfer: Option<&v1::TransferStatus>,
) -> Option<TransactionLink> {
    let hash = match transfer {
        Some(transfer) => &transfer.transaction_hash,
        None => payment.own_version()?.transaction_hash.as_ref()?,
    };
    (!hash.is_empty()).then(|| TransactionLink::new(visit, payment.chain, hash))
}

pub(super) struct Step {
    pub(super) name: &'static str,
    pub(super) is_reached: bool,
    pub(super) is_current: bool,
}

/// The progress of an approved transfer, for its page.
pub(super) struct Progress {
    /// Empty if the transfer has failed or its outcome is unknown.
    pub(super) steps: Vec<Step>,
    pub(super) tone: Tone,
    pub(super) meaning: String,
    /// The reason for which its outcome is unknown.
    pub(super) reason: Option<String>,
    /// The id of the other request that has its idempotency key.
    pub(super) key_holder: Option<String>,
    /// The relayer's problem, and its English detail.
    pub(super) problem: Option<Fact>,
    pub(super) next_step: String,
    pub(super) facts: Vec<Fact>,
    /// The id of a retry that waits for approvals.
    pub(super) retry: Option<String>,
    /// The label of the link to it, which may be an ending.
    pub(super) retry_label: &'static str,
}

impl Progress {
    /// Returns `None` for a transfer that waits for approvals or was never signed.
    pub(super) fn new(
        t: Text,
        document: &Document,
        transfer: &v1::TransferStatus,
        closing: &TransferClosing,
    ) -> Option<Self> {
        let state = transfer.state().unwrap_or(TransferState::Unknown);
        let reached = STEPS.iter().position(|step| *step == state);
        let tone = match state {
            TransferState::Waiting | TransferState::Void => return None,
            _ if reached.is_some() => Tone::Calm,
            _ => Tone::Bad,
        };

        let step = |(at, step): (usize, TransferState)| {
            let is_reached = at <= reached?;
            let is_current = at == reached?;
            Some(Step { name: t.name("transfer_state", step.as_str()), is_reached, is_current })
        };
        let report = transfer.report.as_ref().filter(|report| !report.problem.is_empty());
        let source = match transfer.vouched_by.as_str() {
            "relayer" => t.one("chain.by_relayer", &transfer.reported_by),
            "observers" => t.say("chain.by_observers").to_owned(),
            "approvers" => t.say("chain.by_approvers").to_owned(),
            other => t.name("vouched_by", other).to_owned(),
        };
        let facts = [
            Some(Fact::new(t.say("chain.source"), source)),
            fee_text(document, transfer).map(|fee| Fact::new(t.say("chain.fee"), fee)),
            block(transfer).map(|block| Fact::new(t.say("chain.block"), block)),
            transfer.cancellation_hash().map(|hash| Fact::new(t.say("chain.cancellation"), hash)),
        ];
        Some(Self {
            steps: STEPS.into_iter().enumerate().filter_map(step).collect(),
            tone,
            meaning: t.name("transfer_meaning", state.as_str()).to_owned(),
            reason: (!closing.unknown_reason.is_empty())
                .then(|| t.name("unknown_reason", &closing.unknown_reason).to_owned()),
            key_holder: (!closing.key_holder.is_empty()).then(|| hex::encode(&closing.key_holder)),
            problem: report
                .map(|report| Fact::new(t.name("problem", &report.problem), &report.detail)),
            // The note above an ended transfer has its next step.
            next_step: if state.is_terminal() { String::new() } else { transfer.next_step.clone() },
            facts: facts.into_iter().flatten().collect(),
            retry: (!transfer.retry_id.is_empty()).then(|| hex::encode(&transfer.retry_id)),
            retry_label: t.say(if is_reported_unpaid(closing) {
                "retry.show"
            } else {
                "ending.show"
            }),
        })
    }
}
