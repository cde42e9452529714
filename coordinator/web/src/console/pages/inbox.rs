//! The inbox: requests and proposals that wait for the signed-in approver, and all other changes
//! that wait.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use askama::Template;
use quorate_coordinator_store::{
    state::State,
    store::{
        Record,
        search::{MAX_LIMIT, Payment, Search},
    },
};
use quorate_policy::{
    intent::SignedIntent,
    payload::{Payload, RetryIntent, TransferIntent},
    recipients::Payee,
    statement::batch::MAX_BATCH,
};
use quorate_proto::v1;

use super::{
    budgets,
    funds::SenderBalances,
    proposal,
    recipient_warnings::RecipientCheck,
    unresolved::{self, Stuck},
};
use crate::console::{
    display::{self, Mark, Summary, Time, Tone},
    proposals,
    quorum::{self, Quorum},
    text::Text,
    visit::{Outcome, Visit},
};

/// Maximum payments listed as waiting for this approver, and for others. This keeps the page below
/// 100 kB.
const MINE: usize = MAX_BATCH;
const OTHERS: usize = 10;
/// Maximum payments in the total. It is one page of a search.
const SUMMED: usize = 500;
/// Maximum changes listed as waiting for their delay or for signatures in a terminal.
const CHANGES: usize = 30;

#[derive(Template)]
#[template(path = "inbox.html")]
struct Page {
    t: Text,
    /// The number of items that wait for this approver, including those that are not listed.
    count: usize,
    /// The sentence with the sums of the payments among them.
    total: Option<String>,
    may_start_transfer: bool,
    mine: Vec<Item>,
    unresolved: Vec<Item>,
    stuck: Stuck,
    others: Vec<Item>,
    has_waiting_requests: bool,
    more: bool,
    changes: Vec<Item>,
    omitted_changes: usize,
}

/// An entry in a list of things that wait: a request, a proposal or a signed change.
pub(super) struct Item {
    pub(super) id: String,
    pub(super) path: String,
    pub(super) title: String,
    pub(super) about: String,
    pub(super) state: Mark,
    /// The warnings about a payment.
    pub(super) marks: Vec<Mark>,
    pub(super) expires_ms: Option<u64>,
    /// The time at which a signed change takes effect.
    pub(super) effective: Option<Time>,
    /// Whether it can be selected for a batch approval.
    pub(super) is_selectable: bool,
}

impl Page {
    fn has_selectable(&self) -> bool {
        self.mine.iter().any(|item| item.is_selectable)
    }

    /// Returns whether nothing waits for this approver, and no payment waits for anything else.
    const fn is_all_done(&self) -> bool {
        self.mine.is_empty()
            && self.unresolved.is_empty()
            && self.stuck.items.is_empty()
            && !self.has_waiting_requests
    }

    fn add_requests(
        &mut self,
        visit: &Visit,
        mine: Vec<WaitingRequest<'_>>,
        others: Vec<WaitingRequest<'_>>,
    ) {
        let labels = visit.labels();
        let item = |WaitingRequest { record, payment, marks }: WaitingRequest<'_>| {
            let summary = Summary::of(visit.guest.t, visit.document(), &labels, payment.as_ref());
            Item { marks, ..Item::of_request(visit.guest.t, record, &summary, payment.as_ref()) }
        };

        let may_batch = mine.len() > 1;
        for request in mine {
            let is_selectable = may_batch && retry_of(request.record).is_none();
            self.mine.push(Item { is_selectable, ..item(request) });
        }
        self.others.extend(others.into_iter().map(item));

        // An unfreeze has no expiry and comes first.
        self.mine.sort_by_key(|item| item.expires_ms);
        self.others.sort_by_key(|item| item.expires_ms);
    }
}

/// Returns the time at which a waiting request expires.
pub(super) fn deadline_ms(record: &Record) -> u64 {
    let needs = record.status.needs.as_ref();
    needs.map(|needs| needs.expires_ms).filter(|ms| *ms > 0).unwrap_or(record.expires_ms)
}

/// Returns the signed intent of a request, and its payload if it is a retry.
fn retry_of(record: &Record) -> Option<(SignedIntent, RetryIntent)> {
    let signed = SignedIntent::decode(&record.status.signed_intent).ok()?;
    match Payload::decode(&signed.intent().raw_tx) {
        Ok(Some(Payload::Retry(retry))) => Some((signed, *retry)),
        _ => None,
    }
}

/// Describes the payment that a retry would repeat. The index lists only the transfer itself.
fn retried_payment(record: &Record) -> Option<Payment> {
    let (signed, retry) = retry_of(record)?;
    let TransferIntent { asset, recipient, amount, .. } =
        TransferIntent::decode(&retry.transfer.intent().raw_tx).ok()?;
    Some(Payment::of_retry(record, signed.intent(), asset, recipient, amount))
}

impl Item {
    pub(super) fn of_quorum(t: Text, quorum: &Quorum) -> Self {
        let id = quorum.subject.clone();
        let collection = &quorum.collection;
        let (path, origin) = match collection.proposal() {
            Some(proposed) => (format!("/console/proposals/{id}"), proposal::author(t, proposed)),
            None => ("/console/freeze".to_owned(), t.say("freeze.frozen").to_owned()),
        };
        let candidates = Vec::from_iter(collection.candidates());
        let about = match display::candidates(t, &candidates) {
            names if names.is_empty() => origin,
            names => format!("{origin} · {names:.120}"),
        };
        let state = Tone::Wait.says(t.count("inbox.signatures", quorum.signed.len()));

        Self {
            id,
            path,
            title: quorum.title(),
            about,
            state,
            marks: Vec::new(),
            expires_ms: quorum.deadline_ms(),
            effective: None,
            is_selectable: false,
        }
    }

    /// Builds the item of a change that waits for its delay, or of a key operation.
    fn of_change(visit: &Visit, change: &v1::WaitingItem) -> Self {
        let t = visit.guest.t;
        let id = hex::encode(&change.id);
        let (path, title) = match change.kind.as_str() {
            "policy" => ("policy", t.one("policy.pending", change.version)),
            "addition" => ("addresses", proposals::signed_addition_title(visit, change)),
            "unfreeze" => ("freeze", t.say("freeze.lift").to_owned()),
            _ => ("nodes", t.one("inbox.key_operation", format_args!("{id:.16}"))),
        };
        let (about, state) = match change.effective_ms {
            0 => (
                t.one("inbox.missing", t.list(&change.missing)),
                t.count("inbox.signatures", change.signed.len()),
            ),
            _ => (t.say("inbox.effective").to_owned(), t.say("quorum.signed").to_owned()),
        };
        Self {
            id,
            path: format!("/console/{path}"),
            title,
            about,
            state: Tone::Wait.says(state),
            marks: Vec::new(),
            expires_ms: (change.expires_ms > 0).then_some(change.expires_ms),
            effective: (change.effective_ms > 0).then(|| Time::at(change.effective_ms)),
            is_selectable: false,
        }
    }

    /// Builds a request's item. A request that is not indexed yet is listed without details.
    pub(super) fn of_request(
        t: Text,
        record: &Record,
        summary: &Summary,
        payment: Option<&Payment>,
    ) -> Self {
        let needs = record.status.needs.as_ref();
        let retry = retry_of(record).map(|(_, retry)| retry);
        let can_pay_twice = retry.as_ref().is_some_and(|retry| retry.can_pay_twice());
        let note = payment.map_or("", |payment| &payment.note);
        let about = t.fill("inbox.from", &[&record.status.wallet, &record.initiator]);
        let state = match needs.map(|needs| needs.groups.as_slice()) {
            _ if can_pay_twice => Tone::Bad.says(t.say("retry.may_be_paid")),
            Some([group]) => Tone::Wait.says(t.fill("inbox.approvals", &[&group.have, &group.min])),
            _ => display::state(t, record.state),
        };

        Self {
            id: record.id.to_string(),
            path: format!("/console/requests/{}", record.id),
            title: match &retry {
                Some(retry) if retry.is_ending => t.one("ending.title", summary.sentence(t)),
                Some(_) => t.one("retry.title", summary.sentence(t)),
                None => summary.sentence(t),
            },
            about: if note.is_empty() { about } else { format!("{about} · {note:.80}") },
            state,
            marks: Vec::new(),
            expires_ms: Some(deadline_ms(record)),
            effective: None,
            is_selectable: false,
        }
    }
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let t = visit.guest.t;
    let waiting = visit.calls.waiting_requests();
    let (mine, others): (Vec<_>, Vec<_>) =
        waiting.iter().partition(|record| visit.is_asked(&record.status));
    let mut changes = visit.calls.waiting_without_proposals();
    changes.sort_by_key(|change| change.kind == "addition");

    let mut page = Page {
        t,
        count: mine.len(),
        total: None,
        may_start_transfer: visit.may_start_transfer(),
        mine: Vec::new(),
        unresolved: unresolved::items(&visit).await?,
        stuck: Stuck::load(&visit).await?,
        others: Vec::new(),
        has_waiting_requests: !waiting.is_empty(),
        more: mine.len() > MINE || others.len() > OTHERS,
        changes: changes
            .iter()
            .take(CHANGES)
            .map(|change| Item::of_change(&visit, change))
            .collect(),
        omitted_changes: changes.len().saturating_sub(CHANGES),
    };

    for quorum in quorum::open(&visit).await? {
        let list = if quorum.asks_me { &mut page.mine } else { &mut page.others };
        list.push(Item::of_quorum(t, &quorum));
    }
    page.count = page.count.saturating_add(page.mine.len());

    let listed = most_urgent(&visit, mine.clone(), MINE).await?;
    if mine.len() > 1 {
        page.total = total(&visit, mine, &listed).await?;
    }
    let others = most_urgent(&visit, others, OTHERS).await?;
    page.add_requests(&visit, listed, others);
    visit.show("inbox", t.say("inbox.title"), &page).await
}

struct WaitingRequest<'r> {
    record: &'r Record,
    payment: Option<Payment>,
    marks: Vec<Mark>,
}

impl WaitingRequest<'_> {
    fn payees(&self) -> BTreeSet<Payee> {
        let Ok(signed) = SignedIntent::decode(&self.record.status.signed_intent) else {
            return BTreeSet::new();
        };
        let transfers = self.payment.iter().flat_map(|payment| &payment.transfers);
        Payee::of_request(signed.intent(), transfers.map(|paid| (paid.kind, paid.to)))
    }
}

/// Words the sums of all these requests, including those that are not `listed`. One search finds the
/// others, which bounds the work; if it misses any, the sums are worded as a minimum.
async fn total(
    visit: &Visit,
    mut records: Vec<&Arc<Record>>,
    listed: &[WaitingRequest<'_>],
) -> Result<Option<String>, v1::Failure> {
    let mut is_partial = records.len() > SUMMED;
    records.sort_by_key(|record| Reverse(record.status.created_ms));
    records.truncate(SUMMED);

    let mut found = Vec::new();
    if records.len() > listed.len() {
        let mut search = Search::default();
        search.state = Some(State::Announced);
        search.from_ms = records.last().map(|oldest| oldest.status.created_ms);
        search.until_ms =
            records.first().and_then(|newest| newest.status.created_ms.checked_add(1));
        search.limit = MAX_LIMIT;
        found = visit.calls.search(search).await?.payments;
    }
    let known = found.iter().chain(listed.iter().flat_map(|request| &request.payment));
    let known = BTreeMap::from_iter(known.map(|payment| (payment.id, payment)));

    let mut payments = Vec::new();
    for record in records {
        match (retry_of(record), known.get(&record.id)) {
            // An ending declares a transfer unpaid, and pays nothing.
            (Some((_, retry)), _) if retry.is_ending => {}
            (Some(_), _) => payments.extend(retried_payment(record)),
            (None, Some(payment)) => payments.push(Payment::clone(payment)),
            (None, None) => is_partial = true,
        }
    }

    let t = visit.guest.t;
    let sums = display::totals(visit.document(), &payments);
    let key = if is_partial { "inbox.total_at_least" } else { "inbox.total" };
    Ok((!sums.is_empty()).then(|| t.one(key, t.list(&sums))))
}

/// Returns the requests that expire first, with their warnings.
async fn most_urgent<'r>(
    visit: &Visit,
    mut records: Vec<&'r Arc<Record>>,
    most: usize,
) -> Result<Vec<WaitingRequest<'r>>, v1::Failure> {
    records.sort_by_key(|record| (deadline_ms(record), record.id));
    let mut requests = Vec::new();
    for record in records.into_iter().take(most) {
        let payment = visit.payment(record).await?;
        requests.push(WaitingRequest { record, payment, marks: Vec::new() });
    }
    add_marks(visit, &mut requests).await?;
    Ok(requests)
}

/// Marks the requests that have a recipient warning, exceed a budget or lack funds.
async fn add_marks(visit: &Visit, requests: &mut [WaitingRequest<'_>]) -> Result<(), v1::Failure> {
    let t = visit.guest.t;
    let payees = Vec::from_iter(requests.iter().map(WaitingRequest::payees));
    let check = RecipientCheck::load(visit, Vec::from_iter(payees.iter().flatten().copied())).await;

    let mut balances = BTreeMap::new();
    for (WaitingRequest { record, payment, marks }, payees) in requests.iter_mut().zip(&payees) {
        if !check.notes(t, payees).is_empty() {
            marks.push(Tone::Bad.says(t.say("inbox.check_recipient")));
        }
        marks.extend(budgets::mark(t, visit.document(), record));

        let Some(payment) = payment else { continue };
        let Ok(signed) = SignedIntent::decode(&record.status.signed_intent) else { continue };
        let selector = &signed.intent().wallet;
        if !balances.contains_key(selector) {
            balances.insert(selector.clone(), SenderBalances::load(visit, selector).await?);
        }
        if let Some(Some(balances)) = balances.get(selector)
            && balances.lacks(payment)
        {
            marks.push(Tone::Wait.says(t.say("inbox.low_balance")));
        }
    }
    Ok(())
}

impl Visit {
    /// Returns a request's transfers from the index, so that large transactions are not decoded on
    /// every view.
    pub(super) async fn payment(&self, record: &Record) -> Result<Option<Payment>, v1::Failure> {
        if let Some(payment) = retried_payment(record) {
            return Ok(Some(payment));
        }
        let created_ms = record.status.created_ms;
        let mut search = Search::default();
        search.from_ms = Some(created_ms);
        search.until_ms = created_ms.checked_add(1);
        search.limit = MAX_LIMIT;
        let found = self.calls.search(search).await?;
        Ok(found.payments.into_iter().find(|payment| payment.id == record.id))
    }
}
