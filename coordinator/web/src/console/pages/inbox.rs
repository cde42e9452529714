//! The inbox: requests and proposals that wait for the signed-in approver, and all other changes
//! that wait.

use std::{fmt::Display, sync::Arc};

use askama::Template;
use quorate_coordinator_engine::collection::Subject;
use quorate_coordinator_store::store::{
    Record,
    search::{MAX_LIMIT, Payment, Search},
};
use quorate_policy::{
    intent::SignedIntent,
    payload::{Payload, RetryIntent, TransferIntent},
    statement::batch::MAX_BATCH,
};
use quorate_proto::v1;

use super::{proposal, unresolved};
use crate::console::{
    display::{self, Mark, Summary, Time, Tone},
    quorum::{self, Quorum},
    text::Text,
    visit::{Outcome, Visit},
};

/// Maximum payments listed as waiting for this approver, and for others. This keeps the page below
/// 100 kB.
const MINE: usize = MAX_BATCH;
const OTHERS: usize = 10;
/// Maximum changes listed as waiting for their delay or for signatures in a terminal.
const CHANGES: usize = 30;

#[derive(Template)]
#[template(path = "inbox.html")]
struct Page {
    t: Text,
    /// The number of items that wait for this approver, including those that are not listed.
    count: usize,
    /// The sums of the listed payments that wait for this approver.
    totals: Vec<String>,
    may_start_transfer: bool,
    mine: Vec<Item>,
    unresolved: Vec<Item>,
    others: Vec<Item>,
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

    fn add_requests(
        &mut self,
        visit: &Visit,
        mine: &[WaitingRequest<'_>],
        others: &[WaitingRequest<'_>],
    ) {
        let labels = visit.labels();
        let item = |WaitingRequest { record, payment }: &WaitingRequest<'_>| {
            let summary = Summary::of(visit.guest.t, visit.document(), &labels, payment.as_ref());
            Item::of_request(visit.guest.t, record, &summary, payment.as_ref())
        };

        let may_batch = mine.len() > 1;
        if may_batch {
            let payments = mine.iter().filter_map(|request| request.payment.as_ref());
            self.totals = display::totals(visit.document(), payments);
        }
        for request in mine {
            let is_selectable = may_batch && retry_of(request.record).is_none();
            self.mine.push(Item { is_selectable, ..item(request) });
        }
        self.others.extend(others.iter().map(item));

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

pub(super) fn addition_title(t: Text, entries: impl Display, list: &str) -> String {
    t.fill("inbox.addition", &[&t.count("inbox.addresses", entries), &list])
}

impl Item {
    pub(super) fn of_quorum(t: Text, quorum: &Quorum) -> Self {
        let id = quorum.subject.clone();
        let collection = &quorum.collection;
        let title = match &collection.subject {
            Subject::Unfreeze(_) => t.say("freeze.lift").to_owned(),
            Subject::Addition { size, .. } => addition_title(t, size.entries, &size.list),
            Subject::Policy { proposal, .. } => match &proposal.invitee {
                Some(person) => t.one("inbox.passkey", person),
                None if proposal.loosens => t.say("inbox.loosening").to_owned(),
                None => t.say("inbox.tightening").to_owned(),
            },
        };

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
            title,
            about,
            state,
            expires_ms: collection.proposal().map(|proposal| proposal.expires_ms),
            effective: None,
            is_selectable: false,
        }
    }

    /// Builds the item of a change that waits for its delay, or of a key operation.
    fn of_change(t: Text, change: &v1::WaitingItem) -> Self {
        let id = hex::encode(&change.id);
        let (path, title) = match change.kind.as_str() {
            "policy" => ("policy", t.one("policy.pending", change.version)),
            "addition" => ("addresses", addition_title(t, change.entries, &change.list)),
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
        totals: Vec::new(),
        may_start_transfer: visit.may_start_transfer(),
        mine: Vec::new(),
        unresolved: unresolved::items(&visit).await?,
        others: Vec::new(),
        more: mine.len() > MINE || others.len() > OTHERS,
        changes: changes.iter().take(CHANGES).map(|change| Item::of_change(t, change)).collect(),
        omitted_changes: changes.len().saturating_sub(CHANGES),
    };

    for quorum in quorum::open(&visit).await? {
        let list = if quorum.asks_me { &mut page.mine } else { &mut page.others };
        list.push(Item::of_quorum(t, &quorum));
    }
    page.count = page.count.saturating_add(page.mine.len());

    let mine = most_urgent(&visit, mine, MINE).await?;
    let others = most_urgent(&visit, others, OTHERS).await?;
    page.add_requests(&visit, &mine, &others);
    visit.show("inbox", t.say("inbox.title"), &page).await
}

struct WaitingRequest<'r> {
    record: &'r Record,
    payment: Option<Payment>,
}

/// Returns the requests that expire first.
async fn most_urgent<'r>(
    visit: &Visit,
    mut records: Vec<&'r Arc<Record>>,
    most: usize,
) -> Result<Vec<WaitingRequest<'r>>, v1::Failure> {
    records.sort_by_key(|record| (deadline_ms(record), record.id));
    let mut requests = Vec::new();
    for record in records.into_iter().take(most) {
        requests.push(WaitingRequest { record, payment: visit.payment(record).await? });
    }
    Ok(requests)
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
