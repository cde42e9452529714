//! The page of one request: its content, its status, and the buttons to approve or reject it.

mod notes;

use std::{slice, sync::Arc};

use askama::Template;
use quorate_coordinator_engine::clock;
use quorate_coordinator_store::{
    state::State,
    store::{Record, RequestId, search::Payment},
};
use quorate_policy::payload::{Payload, RoundKey};
use quorate_proto::{
    states::{Stateful as _, TransferState},
    v1::{self, TransferClosing},
};

use self::notes::Note;
use super::{
    budgets::BudgetRow,
    funds::Funds,
    inbox::deadline_ms,
    limit_usage::{self, LimitUsage},
    recipient_history::RecipientHistory,
    recipient_warnings,
    review::Review,
    versions::{self, VersionRow},
    votes::{self, Vote},
};
use crate::console::{
    display::{Fact, Mark, Time},
    rejection::MAX_REASON,
    retries::{KeyLookup, RetryOffer, is_reported_unpaid},
    text::Text,
    transfer_status::{self, Progress, TransactionLink},
    visit::{Outcome, Visit},
};

#[derive(Template)]
#[template(path = "request.html")]
struct Page<'a> {
    t: Text,
    review: &'a Review,
    state: Mark,
    notes: Vec<Note>,
    why: Vec<Fact>,
    /// Whether `why` says what it waits for.
    is_waiting: bool,
    votes: Vec<Vote<'a>>,
    inherited_approvers: Option<String>,
    progress: Option<Progress>,
    /// The conflict key of a transfer that is reported as unpaid.
    lookup: Option<KeyLookup>,
    retry_offer: Option<RetryOffer>,
    /// The amount that arrived, if the token took a fee.
    received: Option<String>,
    transaction: Option<TransactionLink>,
    /// The other signed transactions of a transfer, or those that a retry lists.
    other_transactions: Vec<TransactionLink>,
    /// The transfers that an attempt or a retry belongs to.
    transfers: Vec<String>,
    versions: Vec<VersionRow>,
    conflicts: &'a [RequestId],
    times: Vec<(&'static str, Time)>,
    budgets: Vec<BudgetRow>,
    expiry: Time,
    limits: Vec<LimitUsage>,
    funds: Option<Funds>,
    history: Option<RecipientHistory>,
    may_approve: bool,
    /// The label of the button that rejects, if there is one.
    reject: Option<&'static str>,
    /// The most urgent other request that waits for this approver.
    next: Option<RequestId>,
}

impl Page<'_> {
    const fn is_transfer(&self) -> bool {
        matches!(self.review.payload, Some(Payload::Transfer(_)))
    }

    /// Returns whether this is a transfer that the policy has allowed.
    fn is_allowed_transfer(&self) -> bool {
        self.progress.as_ref().is_some_and(|progress| !progress.steps.is_empty())
    }
}

fn times(t: Text, record: &Record) -> Vec<(&'static str, Time)> {
    let status = &record.status;
    let now_ms = clock::now_ms();
    let mut times = Vec::new();
    if record.state.is_final() {
        times.push((t.say("request.ended"), Time::at(status.updated_ms)));
    } else {
        if let Some(needs) = &status.needs
            && needs.not_before_ms > now_ms
        {
            times.push((t.say("request.not_before"), Time::until(needs.not_before_ms)));
        }
        times.push((t.say("inbox.expires"), Time::until(deadline_ms(record))));
    }
    if status.booked_until_ms > now_ms {
        times.push((t.say("request.booked"), Time::at(status.booked_until_ms)));
    }
    times
}

fn other_transactions(
    visit: &Visit,
    review: &Review,
    transfer: Option<&v1::TransferStatus>,
) -> Vec<TransactionLink> {
    let listed = review.retry().into_iter().flat_map(|retry| &retry.earlier_hashes);
    let signed = transfer.into_iter().flat_map(|transfer| {
        let hashes = transfer.attempts.iter().map(|attempt| &attempt.transaction_hash);
        hashes.filter(|hash| !hash.is_empty() && **hash != transfer.transaction_hash)
    });
    listed.chain(signed).map(|hash| TransactionLink::new(visit, review.chain, hash)).collect()
}

fn transfers_of(payload: Option<&Payload>) -> Vec<String> {
    match payload {
        Some(Payload::Attempt(attempt)) => {
            attempt.claims.iter().map(|claim| hex::encode(claim.transfer.digest())).collect()
        }
        Some(Payload::Retry(retry)) => vec![hex::encode(retry.transfer.digest())],
        Some(Payload::Transfer(_)) | None => Vec::new(),
    }
}

/// Returns the reason and the conflict key of a transfer whose outcome is unknown, and the nodes'
/// commitments for one that has failed; else nothing.
async fn closing_of(
    visit: &Visit,
    transfer: Option<&v1::TransferStatus>,
) -> Result<TransferClosing, v1::Failure> {
    let has_closing = |transfer: &&v1::TransferStatus| {
        transfer.is(TransferState::Unknown) || transfer.is(TransferState::Failed)
    };
    let Some(transfer) = transfer.filter(has_closing) else {
        return Ok(TransferClosing::default());
    };
    let transfer_id = transfer.transfer_id.clone();
    visit.calls.transfer_closing(v1::TransferQuery { transfer_id, ..Default::default() }).await
}

/// Returns the conflict key of a transfer that is reported as unpaid.
fn key_lookup(t: Text, review: &Review, closing: &TransferClosing) -> Option<KeyLookup> {
    if !is_reported_unpaid(closing) {
        return None;
    }
    Some(KeyLookup::new(t, review.chain?, &RoundKey::parse(&closing.conflict_key).ok()?))
}

fn inherited_approvers(t: Text, payment: &Payment) -> Option<String> {
    let version = payment.own_version()?;
    if version.approvals_from.is_some() { versions::approvers(t, version) } else { None }
}

/// Returns the most urgent other request that waits for this approver.
fn next_request(visit: &Visit, waiting: &[Arc<Record>], shown: RequestId) -> Option<RequestId> {
    let others = waiting.iter().filter(|other| other.id != shown && visit.is_asked(&other.status));
    others.min_by_key(|other| (deadline_ms(other), other.id)).map(|other| other.id)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The request is open, and nothing is signed in its current round.
    Waiting,
    /// The request of a transfer or retry stays open while the relayer pays it.
    Paying,
    Closed,
}

impl Stage {
    fn of(
        record: &Record,
        is_retry: bool,
        transfer: Option<&v1::TransferStatus>,
        waiting: &[Arc<Record>],
    ) -> Self {
        match transfer {
            _ if record.state != State::Announced => Self::Closed,
            Some(transfer) if !transfer_status::is_unsigned(transfer) => Self::Paying,
            _ if is_retry && waiting.iter().all(|other| other.id != record.id) => Self::Paying,
            _ => Self::Waiting,
        }
    }
}

/// The limits, budgets, funds and earlier payments that help to judge a waiting request.
#[derive(Default)]
pub(super) struct Context {
    pub(super) notes: Vec<Note>,
    limits: Vec<LimitUsage>,
    budgets: Vec<v1::BudgetStatus>,
    pub(super) funds: Option<Funds>,
    pub(super) history: Option<RecipientHistory>,
}

impl Context {
    /// The review must have its recipient warnings.
    pub(super) async fn load(
        visit: &Visit,
        record: &Record,
        review: &Review,
    ) -> Result<Self, v1::Failure> {
        let used = visit.calls.limits_used(record).await?;
        let budgets = visit.calls.budgets(Some(record.id)).await?.budgets;
        let t = visit.guest.t;
        let notes = Vec::from_iter(Note::budget(visit, record, review, &budgets));
        let mut context = Self { notes, budgets, ..Self::default() };
        let Some(payment) = &review.payment else { return Ok(context) };

        context.limits = limit_usage::rows(t, visit.document(), payment, &used);
        // Beside a retry, "no payment found" would read as evidence that its transfer is unpaid.
        if review.retry().is_none() {
            context.funds = Funds::load(visit, &review.selector, payment).await?;
            context.history = RecipientHistory::load(visit, payment).await?;
        }
        if context.funds.as_ref().is_some_and(|funds| funds.has_shortfall) {
            context.notes.push(Note::shortfall(t));
        }
        Ok(context)
    }
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let t = visit.guest.t;
    let calls = &visit.calls;
    let id = RequestId::from_bytes(visit.id()?);
    let record = calls.record(id).await?;
    let mut review = Review::load(&visit, &record).await?;
    let transfer = match review.payload {
        Some(Payload::Transfer(_)) => calls.transfers_by_id(vec![id]).await?.remove(&id),
        _ => None,
    };
    let transfer = transfer.as_ref();
    let transfer_ids = if transfer.is_some() { vec![id] } else { Vec::new() };
    let received = calls.received_amounts(transfer_ids).await?.remove(&id);

    let waiting = calls.waiting_requests();
    let is_retry = review.retry().is_some();
    let stage = Stage::of(&record, is_retry, transfer, &waiting);
    let is_asked = stage != Stage::Closed && visit.is_asked(&record.status);
    let may_reject = stage == Stage::Waiting || is_asked;
    if may_reject {
        recipient_warnings::add_to(&visit, slice::from_mut(&mut review)).await;
    }
    let Context { mut notes, limits, budgets, funds, history } = match stage {
        Stage::Waiting => Context::load(&visit, &record, &review).await?,
        Stage::Paying | Stage::Closed => Context::default(),
    };
    let closing = closing_of(&visit, transfer).await?;
    notes.extend(Note::ending(t, visit.document(), &record, transfer, &closing));
    let may_be_paid = transfer.is_some_and(|transfer| {
        !transfer.is(TransferState::Void) && !transfer.is(TransferState::Failed)
    });
    let has_ended =
        transfer.is_none_or(|transfer| transfer.state().is_some_and(TransferState::is_terminal));

    let mut why = votes::explain(t, &record, transfer.is_none() && !is_retry, &budgets);
    if !is_asked && votes::is_missing(&record, &visit.me.person) {
        why.push(Fact::new(t.say("request.no_passkey"), "quorate approve"));
    }
    // A retry ends with its approval. The payment's progress is on the transfer's page.
    let is_approved_retry = is_retry && (stage == Stage::Paying || record.state == State::Released);
    let state = if is_approved_retry { State::Approved } else { record.state };

    let payment = review.payment.as_ref();
    let page = Page {
        t,
        review: &review,
        state: transfer_status::mark(t, state, transfer),
        notes,
        why,
        is_waiting: stage == Stage::Waiting,
        votes: votes::latest(t, &record, may_be_paid),
        inherited_approvers: payment.and_then(|payment| inherited_approvers(t, payment)),
        progress: transfer
            .and_then(|transfer| Progress::new(t, visit.document(), transfer, &closing)),
        lookup: key_lookup(t, &review, &closing),
        retry_offer: transfer.and_then(|transfer| RetryOffer::new(&visit, transfer, &closing)),
        received: received.map(|received| received.amount_text),
        transaction: payment
            .and_then(|payment| transfer_status::transaction(&visit, payment, transfer)),
        other_transactions: other_transactions(&visit, &review, transfer),
        transfers: transfers_of(review.payload.as_ref()),
        versions: payment.map(|payment| versions::rows(&visit, payment)).unwrap_or_default(),
        conflicts: payment.map(|payment| payment.conflicts_with.as_slice()).unwrap_or_default(),
        // A signed transaction can be paid after its transfer has expired or stopped.
        times: match stage {
            Stage::Waiting => times(t, &record),
            Stage::Closed if has_ended => times(t, &record),
            Stage::Paying | Stage::Closed => Vec::new(),
        },
        budgets: budgets.iter().map(|budget| BudgetRow::new(t, budget)).collect(),
        expiry: Time::at(deadline_ms(&record)),
        limits,
        funds,
        history,
        may_approve: review.signed_summary.allows_approval && is_asked,
        reject: match stage {
            _ if may_reject => Some(t.say("request.reject")),
            Stage::Paying if transfer.is_some() => Some(t.say("request.stop")),
            _ => None,
        },
        next: if is_asked { None } else { next_request(&visit, &waiting, id) },
    };
    visit.show("payments", &review.summary.sentence(t), &page).await
}
