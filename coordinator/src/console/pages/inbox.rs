//! The inbox: requests and proposals that wait for the signed-in approver.

use std::sync::Arc;

use askama::Template;
use quorate_policy::reading::Labels;
use quorate_proto::v1;

use super::proposal;
use crate::{
    console::{
        display::{self, Mark, Summary, Tone},
        quorum::{self, Quorum, Subject},
        text::Text,
        visit::{Outcome, Visit},
    },
    store::{
        Record, RequestId,
        search::{MAX_LIMIT, Payment, Search},
    },
};

/// Maximum payments listed as waiting for this approver, and for others. This keeps the page below
/// 100 kB.
const MINE: usize = 30;
const OTHERS: usize = 10;

#[derive(Template)]
#[template(path = "inbox.html")]
struct Page {
    t: Text,
    count: usize,
    mine: Vec<Item>,
    others: Vec<Item>,
    more: bool,
}

pub(super) struct Item {
    pub(super) id: String,
    pub(super) path: String,
    pub(super) title: String,
    pub(super) about: String,
    pub(super) state: Mark,
    pub(super) expires_ms: Option<u64>,
}

impl Item {
    pub(super) fn of_quorum(t: Text, quorum: &Quorum) -> Self {
        let id = quorum.subject.clone();
        let state = Tone::Wait.says(t.count("inbox.signatures", quorum.signed.len()));
        let Subject::Policy(proposed) = &quorum.matter else {
            let [title, about] = ["freeze.lift", "freeze.frozen"].map(|key| t.say(key).to_owned());
            return Self {
                id,
                path: "/console/freeze".to_owned(),
                title,
                about,
                state,
                expires_ms: None,
            };
        };
        Self {
            path: format!("/console/proposals/{id}"),
            id,
            title: match &proposed.invitee {
                Some(person) => t.one("inbox.passkey", person),
                None if proposed.loosens => t.say("inbox.loosening").to_owned(),
                None => t.say("inbox.tightening").to_owned(),
            },
            about: proposal::author(t, proposed),
            state,
            expires_ms: Some(proposed.expires_ms),
        }
    }

    /// Builds a request's item. A request that is not indexed yet is listed without details.
    fn of_request(
        visit: &Visit,
        labels: &Labels<'_>,
        record: &Record,
        payment: Option<&Payment>,
    ) -> Self {
        let (t, needs) = (visit.guest.t, record.status.needs.as_ref());
        let summary = payment
            .map_or_else(|| Summary::unknown(t), |it| Summary::of(t, visit.document(), labels, it));
        let note = payment.map_or("", |it| &it.note);
        let about = t.fill("inbox.from", &[&record.status.wallet, &record.initiator]);
        let state = match needs.map(|needs| needs.groups.as_slice()) {
            Some([group]) => Tone::Wait.says(t.fill("inbox.approvals", &[&group.have, &group.min])),
            _ => display::state(t, record.state),
        };
        Self {
            id: record.id.to_string(),
            path: format!("/console/requests/{}", record.id),
            title: summary.sentence(t),
            about: if note.is_empty() { about } else { format!("{about} · {note:.80}") },
            state,
            expires_ms: needs.map(|needs| needs.expires_ms).filter(|ms| *ms > 0),
        }
    }
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let (t, document, waiting) = (visit.guest.t, visit.document(), visit.calls.waiting_requests());
    let (mut mine, mut others): (Vec<_>, Vec<_>) =
        waiting.iter().partition(|record| visit.is_asked(&record.status));
    let more = mine.len() > MINE || others.len() > OTHERS;
    let mut page = Page { t, count: mine.len(), mine: Vec::new(), others: Vec::new(), more };
    for quorum in quorum::open(&visit).await? {
        let list = if quorum.asks_me { &mut page.mine } else { &mut page.others };
        list.push(Item::of_quorum(t, &quorum));
    }
    page.count = page.count.saturating_add(page.mine.len());
    for (records, most, list) in
        [(&mut mine, MINE, &mut page.mine), (&mut others, OTHERS, &mut page.others)]
    {
        // Oldest first, so that a new request does not shift the item that the user is about to
        // tap.
        records.sort_by_key(|record| record.status.created_ms);
        let mut found = Vec::new();
        for record in records.iter().take(most) {
            found.push((record, visit.payment(record.id, &record.status).await?));
        }
        let labels = Labels::new(document);
        list.extend(
            found.iter().map(|(record, payment)| {
                Item::of_request(&visit, &labels, record, payment.as_ref())
            }),
        );
    }
    visit.show("inbox", t.say("inbox.title"), &page).await
}

impl Visit {
    /// Returns a request's transfers from the index, so that large transactions are not decoded on
    /// every view.
    pub(super) async fn payment(
        &self,
        id: RequestId,
        status: &v1::RequestStatus,
    ) -> Result<Option<Payment>, v1::Failure> {
        let (from_ms, until_ms) = (Some(status.created_ms), status.created_ms.checked_add(1));
        let found = self
            .calls
            .search(Search { from_ms, until_ms, limit: MAX_LIMIT, ..Search::default() })
            .await?;
        Ok(found.payments.into_iter().find(|payment| payment.id == id))
    }
}
