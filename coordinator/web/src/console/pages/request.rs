//! The page of one request: its content, its status, and the buttons to approve or reject it.

use std::{
    collections::{BTreeMap, BTreeSet},
    slice,
    sync::Arc,
};

use askama::Template;
use quorate_coordinator_engine::{api::Usage, clock};
use quorate_coordinator_store::{
    state::State,
    store::{Record, RequestId, search::Payment},
};
use quorate_policy::{
    chain::{Asset, Chain},
    document::{Document, Scope, units::format::format_amount},
    evaluate::Code,
    ledger::ScopeKey,
    limit_counter::{CountedQuantity, LimitDemand},
    payload::{Payload, RoundKey},
};
use quorate_proto::{
    states::{Stateful as _, TransferState},
    v1::{self, BudgetStatus, TransferClosing},
};

use super::{
    budgets::BudgetRow,
    funds::Funds,
    inbox::deadline_ms,
    recipient_history::RecipientHistory,
    recipient_warnings,
    review::Review,
    versions::{self, VersionRow},
};
use crate::console::{
    display::{self, Fact, Mark, Time, Tone},
    rejection::{self, MAX_REASON},
    retries::{KeyLookup, RetryOffer, is_reported_unpaid},
    rounded::Rounded,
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
    why: Vec<Fact>,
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
    limits: Vec<Limit>,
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

struct Vote<'a> {
    person: &'a str,
    decision: Mark,
    time: Time,
    reason: Option<String>,
}

struct Limit {
    name: String,
    percent_before: usize,
    percent_after: usize,
    amounts: [(&'static str, Rounded); 3],
}

fn groups(record: &Record) -> impl Iterator<Item = &v1::GroupNeed> {
    let needs = record.status.needs.iter().filter(|_| record.state == State::Announced);
    needs.flat_map(|needs| &needs.groups)
}

/// Explains why a request is waiting, or how it ended.
fn why(t: Text, record: &Record, is_raw: bool, budgets: &[BudgetStatus]) -> Vec<Fact> {
    let status = &record.status;
    if record.state == State::Released && is_raw {
        return vec![Fact::new(
            t.one("request.signed_by", t.list(&status.signers)),
            t.say("request.broadcast"),
        )];
    }

    // These lines replace the budgets' own reasons, unless those say why nobody can approve.
    let is_approvable = groups(record).next().is_some();
    let exceeded = budgets.iter().filter(|it| it.is_exceeded && !it.is_hard_cap && is_approvable);
    let exceeded = BTreeSet::from_iter(exceeded.map(|it| it.budget.as_str()));
    let over_budget = exceeded
        .iter()
        .map(|id| Fact::new(t.one("budget.exceeds", id), t.say("budget.exceeds_lead")));

    let missing = groups(record).map(|need| {
        Fact::new(
            t.fill("request.progress", &[&need.have, &need.min, &need.group]),
            display::candidates(t, &need.candidates),
        )
    });

    let reasons = status.reasons.iter().filter_map(|reason| {
        let is = |code: Code| reason.code == code.as_str();
        if is(Code::Limit) && exceeded.contains(reason.rule.as_str()) {
            return None;
        }
        // For these codes the page already shows the details in the reader's language.
        let detail = if is(Code::Delay) || is(Code::Rejected) || is(Code::Frozen) {
            ""
        } else {
            &reason.message
        };
        if super::review::is_from_gate(reason) {
            return Some(Fact::new(t.say("request.gate"), detail));
        }
        let outdated = is(Code::ApprovalIgnored)
            && !status.approvals.iter().any(|vote| is_missing(record, &vote.person));
        (!is(Code::ApprovalsMissing) && !outdated)
            .then(|| Fact::new(t.name("reason", &reason.code), detail))
    });

    // The request of a transfer fails while the transfer may be paid.
    let failure = status.failure.iter().filter(|_| is_raw);
    let failure = failure.map(|failure| Fact::new(t.say("request.failure"), &failure.message));
    over_budget.chain(missing).chain(reasons).chain(failure).collect()
}

/// Returns whether a group still lacks this person's approval.
fn is_missing(record: &Record, person: &String) -> bool {
    groups(record).any(|need| need.candidates.contains(person))
}

/// Returns each person's latest vote.
fn votes(t: Text, record: &Record) -> Vec<Vote<'_>> {
    let mut reasons =
        BTreeMap::from_iter(record.approvals.iter().filter_map(|it| rejection::reason_of(it)));
    let votes = record.status.approvals.iter().filter_map(|vote| {
        let (tone, key) = match vote.decision.as_str() {
            "approve" if is_missing(record, &vote.person) => (Tone::Calm, "request.void"),
            "approve" => (Tone::Good, "request.approved"),
            "reject" => (Tone::Bad, "request.rejected"),
            _ => return None,
        };
        Some((
            &vote.person,
            Vote {
                person: &vote.person,
                decision: tone.says(t.say(key)),
                time: Time::at(vote.issued_ms),
                reason: if vote.decision == "reject" { reasons.remove(&vote.person) } else { None },
            },
        ))
    });
    BTreeMap::from_iter(votes).into_values().collect()
}

fn times(t: Text, record: &Record) -> Vec<(&'static str, Time)> {
    let (status, now_ms) = (&record.status, clock::now_ms());
    let mut times = Vec::new();
    if record.state.is_final() {
        times.push((t.say("request.ended"), Time::at(status.updated_ms)));
    } else {
        let from_ms = status.needs.as_ref().map_or(0, |needs| needs.not_before_ms);
        times.extend(
            (from_ms > now_ms).then(|| (t.say("request.not_before"), Time::until(from_ms))),
        );
        times.push((t.say("inbox.expires"), Time::until(deadline_ms(record))));
    }
    times.extend(
        (status.booked_until_ms > now_ms)
            .then(|| (t.say("request.booked"), Time::at(status.booked_until_ms))),
    );
    times
}

/// Maps the scope text of each limit counter that a payment can affect to its scope and asset.
fn scopes(payment: &Payment, chain: Chain) -> BTreeMap<String, (Scope, Option<Asset>)> {
    let mut all = BTreeMap::new();
    let fee = (Asset::Native, None);
    for (asset, to) in payment.transfers.iter().map(|one| (one.asset, Some(one.to))).chain([fee]) {
        all.insert(ScopeKey::Asset { chain, asset }.to_string(), (Scope::Asset, Some(asset)));
        for asset in [Some(asset), None] {
            all.extend(to.map(|to| {
                (
                    ScopeKey::Destination { chain, to, asset }.to_string(),
                    (Scope::Destination, asset),
                )
            }));
            all.extend(payment.wallet.parse().map(|wallet| {
                (ScopeKey::Wallet { wallet, asset }.to_string(), (Scope::Wallet, asset))
            }));
        }
    }
    all
}

fn limits(
    t: Text,
    document: &Document,
    payment: &Payment,
    used: &[(LimitDemand, Usage)],
) -> Vec<Limit> {
    let Some(chain) = payment.chain else {
        return Vec::new();
    };

    let scopes = scopes(payment, chain);
    let limit = |(metered, usage): &(LimitDemand, Usage)| {
        let LimitDemand { meter, asked, limit, .. } = metered;
        let (scope, asset) = scopes.get(meter.scope())?;
        let said = |amount| match (meter.counted(), asset) {
            (CountedQuantity::Amounts, Some(asset)) => {
                format_amount(document, chain, *asset, amount)
            }
            _ => t.count("value.payments", amount),
        };

        let percent =
            |left| (0..100).filter(|part| limit.scaled_floor(*part, 100) >= Some(left)).count();
        let left = usage.left(*limit);
        let after = usage.left_after(*asked, *limit);
        Some(Limit {
            name: t.fill(
                "value.limit_in",
                &[
                    &said(*limit),
                    &t.name("scope", scope.as_str()),
                    &display::period(t, meter.window()),
                ],
            ),
            percent_before: percent(left),
            percent_after: percent(after),
            amounts: [("request.left", left), ("request.uses", *asked), ("request.remains", after)]
                .map(|(key, amount)| (t.say(key), Rounded::new(&said(amount)))),
        })
    };

    used.iter().filter_map(limit).collect()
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

/// Returns the reason and the conflict key of a transfer whose outcome is unknown; else nothing.
async fn closing_of(
    visit: &Visit,
    transfer: Option<&v1::TransferStatus>,
) -> Result<TransferClosing, v1::Failure> {
    let Some(transfer) = transfer.filter(|it| it.is(TransferState::Unknown)) else {
        return Ok(TransferClosing::default());
    };
    let transfer_id = transfer.transfer_id.clone();
    visit.calls.transfer_closing(v1::TransferQuery { transfer_id, ..Default::default() }).await
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let (t, calls, document) = (visit.guest.t, &visit.calls, visit.document());
    let id = RequestId::from_bytes(visit.id()?);
    let record = calls.record(id).await?;
    let mut review = Review::load(&visit, &record).await?;
    let transfer = match review.payload {
        Some(Payload::Transfer(_)) => calls.transfers_by_id(vec![id]).await?.remove(&id),
        _ => None,
    };
    let mut received = calls.received_amounts(transfer.iter().map(|_| id).collect()).await?;
    let transfer = transfer.as_ref();

    let waiting = calls.waiting_requests();
    let is_open = record.state == State::Announced;
    // The request of a transfer or retry stays open while the relayer pays it.
    let is_approved_retry =
        is_open && review.retry().is_some() && waiting.iter().all(|other| other.id != id);
    let is_asked = is_open && visit.is_asked(&record.status);
    let waits = is_open && !is_approved_retry && transfer.is_none_or(transfer_status::is_unsigned);

    if waits || is_asked {
        recipient_warnings::add_to(&visit, slice::from_mut(&mut review)).await;
    }
    let payment = review.payment.as_ref();

    let used = if waits { calls.limits_used(&record).await? } else { Vec::new() };
    let budgets = if waits { calls.budgets(Some(id)).await?.budgets } else { Vec::new() };
    // Beside a retry, "no payment found" would read as evidence that its transfer is unpaid.
    let (funds, history) = match payment.filter(|_| waits && review.retry().is_none()) {
        Some(payment) => (
            Funds::load(&visit, &review.selector, payment).await?,
            RecipientHistory::load(&visit, payment).await?,
        ),
        None => (None, None),
    };

    let mut why = why(t, &record, transfer.is_none() && review.retry().is_none(), &budgets);
    if !is_asked && is_missing(&record, &visit.me.person) {
        why.push(Fact::new(t.say("request.no_passkey"), "quorate approve"));
    }

    let is_done =
        is_approved_retry || (review.retry().is_some() && record.state == State::Released);
    let state = if is_done { State::Approved } else { record.state };
    let others = waiting.iter().filter(|other| other.id != id && visit.is_asked(&other.status));
    let next = others.min_by_key(|other| (deadline_ms(other), other.id)).map(|other| other.id);
    let version = payment.and_then(Payment::own_version);

    let closing = closing_of(&visit, transfer).await?;
    let key = RoundKey::parse(&closing.conflict_key).ok().filter(|_| is_reported_unpaid(&closing));
    let reject = if waits || is_asked {
        Some(t.say("request.reject"))
    } else {
        (is_open && transfer.is_some()).then(|| t.say("request.stop"))
    };

    let page = Page {
        t,
        review: &review,
        state: transfer_status::mark(t, state, transfer),
        why,
        votes: votes(t, &record),
        inherited_approvers: version
            .filter(|it| it.approvals_from.is_some())
            .and_then(|it| versions::approvers(t, it)),
        progress: transfer.and_then(|it| Progress::new(t, document, it, &closing)),
        lookup: review.chain.zip(key).map(|(chain, key)| KeyLookup::new(t, chain, &key)),
        retry_offer: transfer.and_then(|it| RetryOffer::new(&visit, it, &closing)),
        received: received.remove(&id).map(|it| it.amount_text),
        transaction: payment.and_then(|it| transfer_status::transaction(&visit, it, transfer)),
        other_transactions: other_transactions(&visit, &review, transfer),
        transfers: transfers_of(review.payload.as_ref()),
        versions: payment.map(|it| versions::rows(t, document, it)).unwrap_or_default(),
        conflicts: payment.map(|it| it.conflicts_with.as_slice()).unwrap_or_default(),
        // A signed transaction can be paid after its transfer has expired.
        times: if is_open && !waits { Vec::new() } else { times(t, &record) },
        budgets: budgets.iter().map(|it| BudgetRow::new(t, it)).collect(),
        expiry: Time::at(deadline_ms(&record)),
        limits: payment.map(|it| limits(t, document, it, &used)).unwrap_or_default(),
        funds,
        history,
        may_approve: review.reading.allows_approval && is_asked,
        reject,
        next: next.filter(|_| !is_asked),
    };
    visit.show("payments", &review.summary.sentence(t), &page).await
}
