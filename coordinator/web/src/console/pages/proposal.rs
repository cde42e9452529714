//! The page of a proposal: a policy version or an address-book addition.
//!
//! It stays when the proposal ends and then shows the outcome. A redirect could overtake the answer
//! to the last signature.

use std::sync::Arc;

use askama::Template;
use axum::response::{IntoResponse as _, Redirect};
use quorate_coordinator_engine::{collection::Subject, ending::ProposalState};
use quorate_coordinator_store::store::proposals::Proposal;
use quorate_policy::{
    document::{
        Document,
        address_book::{entry::AddressListEntry, record::Addition},
    },
    records::{
        RecordId,
        addresses::{AddressRecord, WarningKind},
    },
};
use quorate_proto::v1::FailureCode;

use super::policy::{self, Pending};
use crate::{
    console::{
        changes::Changes,
        display::{self, Time},
        internal,
        proposals::EndedView,
        quorum::{self, Cancels, Quorum},
        refuse, run_blocking,
        text::Text,
        visit::{Outcome, Visit},
    },
    http::Problem,
};

#[derive(Template)]
#[template(path = "proposal.html")]
struct Page {
    t: Text,
    id: String,
    title: String,
    author: String,
    withdraws: Option<Pending>,
    cancels: Option<Cancels>,
    changes: Option<Changes>,
    addition: Option<AdditionView>,
    text: String,
    deadline: Option<Time>,
    quorum: Option<Quorum>,
    ended: Option<EndedView>,
}

impl Page {
    fn new(t: Text, id: [u8; 32], title: String, author: String, text: String) -> Self {
        Self {
            t,
            id: hex::encode(id),
            title,
            author,
            withdraws: None,
            cancels: None,
            changes: None,
            addition: None,
            text,
            deadline: None,
            quorum: None,
            ended: None,
        }
    }
}

struct AdditionView {
    warnings: Vec<String>,
    entries: Vec<EntryView>,
}

struct EntryView {
    address: String,
    label: String,
    /// The network, the assets and the tag.
    details: String,
    warnings: Vec<String>,
}

pub(super) fn author(t: Text, proposal: &Proposal) -> String {
    let key = if proposal.invitee.is_some() { "proposal.invited" } else { "proposal.by" };
    t.one(key, &proposal.author)
}

fn entry_view(visit: &Visit, entry: &AddressListEntry) -> EntryView {
    let t = visit.guest.t;
    let recipient = &entry.recipient;
    let asset = |asset: &_| display::asset(visit.document(), recipient.chain, *asset);
    let mut details =
        vec![display::network(recipient.chain), t.list(entry.assets.iter().map(asset))];
    details.extend(recipient.tag.iter().map(|tag| t.one("proposal.tag", tag)));
    EntryView {
        address: recipient.address.to_string(),
        label: entry.label.clone(),
        details: details.join(" · "),
        warnings: Vec::new(),
    }
}

async fn addition_view(visit: &Visit, addition: &Addition) -> Result<AdditionView, Problem> {
    let t = visit.guest.t;
    let records = visit.calls.governance_records();
    let mut entries = Vec::new();
    for entry in &addition.entries {
        let mut view = entry_view(visit, entry);
        if records.removal_against(addition, entry).is_some() {
            view.warnings.push(t.say("proposal.removed_since").to_owned());
        }
        entries.push(view);
    }
    for warning in visit.calls.address_warnings(addition.entries.clone()).await? {
        let key = match warning.kind {
            WarningKind::SimilarLabel => "proposal.similar_label",
            WarningKind::SimilarAddress if warning.other_label.is_empty() => {
                "proposal.similar_known"
            }
            WarningKind::SimilarAddress => "proposal.similar_address",
        };
        if let Some(entry) = entries.get_mut(warning.index) {
            entry.warnings.push(t.fill(key, &[&warning.other_address, &warning.other_label]));
        }
    }
    // Entries with warnings come first, so that a long list cannot bury them.
    entries.sort_by_key(|entry| entry.warnings.is_empty());

    let mut warnings = Vec::new();
    if !addition.restores.is_empty() {
        warnings.push(t.say("proposal.restores").to_owned());
    }
    Ok(AdditionView { warnings, entries })
}

/// Builds the page of an open proposal, without the entries of an addition.
fn open_page(
    visit: &Visit,
    mut quorum: Quorum,
    others: &[Quorum],
    text: String,
) -> Result<Page, Problem> {
    let t = visit.guest.t;
    let collection = &quorum.collection;
    let author = collection.proposal().map(|proposal| author(t, proposal)).unwrap_or_default();
    let mut page = Page::new(t, collection.id, quorum.title(), author, text);
    page.deadline = quorum.deadline_ms().map(Time::until);

    if let Subject::Policy { version, replaces, .. } = collection.subject {
        let new = Document::parse(page.text.as_bytes()).map_err(internal)?;
        let changes = Changes::new(visit, &new);
        if replaces.is_some() {
            page.withdraws = policy::pending(visit)?;
        } else {
            page.title = t.one("proposal.title", version);
        }
        if replaces.is_none() || !changes.list.is_empty() {
            page.changes = Some(changes);
        }
        page.cancels = Some(Cancels::new(visit, &new, others));
        quorum.not_before_ms = new.not_before_ms();
    }
    page.quorum = Some(quorum);
    Ok(page)
}

fn ended_page(visit: &Visit, id: [u8; 32], ended: EndedView, text: String) -> Page {
    let mut page = Page::new(visit.guest.t, id, ended.title.clone(), ended.author.clone(), text);
    page.ended = Some(ended);
    if let Ok(AddressRecord::Addition(addition)) = AddressRecord::parse(page.text.as_bytes()) {
        let entries = addition.entries.iter().map(|entry| entry_view(visit, entry)).collect();
        page.addition = Some(AdditionView { warnings: Vec::new(), entries });
    } else {
        page.changes = past_changes(visit, &page.text);
    }
    page
}

/// Compares a document with the version that it was written against.
fn past_changes(visit: &Visit, text: &str) -> Option<Changes> {
    let new = Document::parse(text.as_bytes()).ok()?;
    let records = visit.calls.governance_records();
    let (base, _) = records.accepted(&RecordId::from_bytes(*new.prev_hash()?.as_bytes()))?;
    let old = Document::parse(&base.version()?.document).ok()?;
    Some(Changes::between(visit, &old, &new))
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let id = visit.id()?;
    let mut open = quorum::open(&visit).await?;
    open.retain(|quorum| quorum.collection.proposal().is_some());
    let found = open.extract_if(.., |quorum| quorum.collection.id == id).next();

    let asking = Arc::clone(&visit);
    let page = if let Some(quorum) = found {
        let addition = match &quorum.collection.subject {
            Subject::Addition { addition, .. } => Some(addition_view(&visit, addition).await?),
            Subject::Policy { .. } | Subject::Unfreeze(_) => None,
        };
        let text = visit.calls.proposal_text(id).await?;
        Page { addition, ..run_blocking(move || open_page(&asking, quorum, &open, text)).await?? }
    } else if visit.me.suspended {
        // A suspended passkey may read only the proposals in whose quorum it counts.
        return Ok(Redirect::to("/console/policy").into_response());
    } else if let ProposalState::Ended(ended) = visit.api().proposal_state(id).await? {
        let ended = EndedView::new(&visit, &ended);
        let text = visit.calls.ended_proposal_text(id).await?;
        run_blocking(move || ended_page(&asking, id, ended, text)).await?
    } else {
        return Err(refuse(FailureCode::Unknown, visit.guest.t.say("ended.unknown"), ""));
    };

    let section = if page.addition.is_some() { "addresses" } else { "policy" };
    visit.show(section, &page.title, &page).await
}
