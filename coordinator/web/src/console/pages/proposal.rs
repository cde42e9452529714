//! The page of a policy version or an address-book addition that is collecting signatures.

use std::sync::Arc;

use askama::Template;
use axum::response::{IntoResponse as _, Redirect};
use quorate_coordinator_engine::{clock, collection::Subject};
use quorate_coordinator_store::store::proposals::Proposal;
use quorate_policy::{
    document::{Document, address_book::entry::AddressListEntry},
    records::{
        Moment, RecordId,
        addresses::{AddressRecord, WarningKind},
    },
};

use super::inbox::addition_title;
use crate::{
    console::{
        changes::Changes,
        display, internal,
        quorum::{self, Quorum},
        run_blocking,
        text::Text,
        visit::{Outcome, Visit},
    },
    http::Problem,
};

#[derive(Template)]
#[template(path = "proposal.html")]
struct Page {
    t: Text,
    title: String,
    author: String,
    withdraws: bool,
    cancels: Vec<String>,
    changes: Option<Changes>,
    addition: Option<AdditionView>,
    text: String,
    quorum: Quorum,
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

/// Lists what a policy version cancels, apart from a pending version.
fn cancels(visit: &Visit, new: &Document, other_proposals: usize) -> Vec<String> {
    let now = Moment::of_wall(clock::now_ms());
    let additions = visit.calls.governance_records().additions_vetoed_by(new, &now).len();
    let counts = [
        ("proposal.cancels_proposals", other_proposals),
        ("proposal.cancels_additions", additions),
        ("proposal.cancels_approvals", visit.calls.approved_requests()),
    ];
    let cancelled = counts.into_iter().filter(|(_, count)| *count > 0);
    cancelled.map(|(key, count)| visit.guest.t.count(key, count)).collect()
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

async fn addition_view(visit: &Visit, text: &str) -> Result<AdditionView, Problem> {
    let AddressRecord::Addition(addition) =
        AddressRecord::parse(text.as_bytes()).map_err(internal)?
    else {
        return Err(internal("a stored proposal is a removal"));
    };
    let t = visit.guest.t;
    let mut entries: Vec<_> =
        addition.entries.iter().map(|entry| entry_view(visit, entry)).collect();
    for warning in visit.calls.address_warnings(addition.entries).await? {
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

fn page(visit: &Visit, quorum: Quorum, text: String, others: usize) -> Result<Page, Problem> {
    let t = visit.guest.t;
    let proposal = quorum.collection.proposal();
    let mut page = Page {
        t,
        title: String::new(),
        author: proposal.map(|proposal| author(t, proposal)).unwrap_or_default(),
        withdraws: false,
        cancels: Vec::new(),
        changes: None,
        addition: None,
        text,
        quorum,
    };

    match &page.quorum.collection.subject {
        Subject::Policy { version, replaces_pending, .. } => {
            let new = Document::parse(page.text.as_bytes()).map_err(internal)?;
            page.title = t.one("proposal.title", version);
            page.withdraws = *replaces_pending;
            page.cancels = cancels(visit, &new, others);
            page.changes = Some(Changes::new(visit, &new));
        }
        Subject::Addition { size, .. } => {
            page.title = addition_title(t, size.entries, &size.list);
        }
        Subject::Unfreeze(_) => {}
    }
    Ok(page)
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let id = visit.id()?;
    let mut open = quorum::open(&visit).await?;
    open.retain(|quorum| quorum.collection.proposal().is_some());
    let others = open.len().saturating_sub(1);
    let Some(quorum) = open.into_iter().find(|quorum| quorum.collection.id == id) else {
        // The proposal is complete, discarded or superseded; these pages show the current state.
        let added = visit.calls.governance_records().accepted_addition(&RecordId::from_bytes(id));
        let next = if added.is_some() { "/console/addresses" } else { "/console/policy" };
        return Ok(Redirect::to(next).into_response());
    };
    let text = visit.calls.proposal_text(id).await?;
    let asking = Arc::clone(&visit);
    let mut page = run_blocking(move || page(&asking, quorum, text, others)).await??;
    if matches!(page.quorum.collection.subject, Subject::Addition { .. }) {
        page.addition = Some(addition_view(&visit, &page.text).await?);
    }

    let section = if page.addition.is_some() { "addresses" } else { "policy" };
    visit.show(section, &page.title, &page).await
}
