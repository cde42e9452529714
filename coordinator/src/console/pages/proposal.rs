//! The page of a policy proposal that is collecting signatures.

use std::sync::Arc;

use askama::Template;
use axum::response::{IntoResponse as _, Redirect};
use quorate_policy::document::Document;

use crate::{
    console::{
        changes::Changes,
        internal, proposals,
        quorum::{self, Quorum, Subject},
        run_blocking,
        text::Text,
        visit::{Outcome, Visit},
    },
    store::proposals::Proposal,
};

#[derive(Template)]
#[template(path = "proposal.html")]
struct Page<'a> {
    t: Text,
    version: u64,
    author: String,
    withdraws: bool,
    changes: Changes,
    text: String,
    quorum: &'a Quorum,
    may_discard: bool,
}

pub(super) fn author(t: Text, proposal: &Proposal) -> String {
    t.one(
        if proposal.invitee.is_some() { "proposal.invited" } else { "proposal.by" },
        &proposal.author,
    )
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let found = quorum::find(&visit, visit.id()?).await?;
    let Some(quorum @ Quorum { matter: Subject::Policy(proposal), .. }) = &found else {
        // The proposal is complete, discarded or superseded; the policy page shows the current
        // state.
        return Ok(Redirect::to("/console/policy").into_response());
    };
    let (t, asking) = (visit.guest.t, Arc::clone(&visit));
    let text = visit.calls.proposal_text(proposal.id).await?;
    let compare = move || {
        Document::parse(text.as_bytes())
            .map(|new| (new.version(), Changes::new(&asking, &new), text))
    };
    let (version, changes, text) = run_blocking(compare).await?.map_err(internal)?;
    let page = Page {
        t,
        version,
        author: author(t, proposal),
        withdraws: !changes.loosens && visit.calls.policy_state().pending_version > 0,
        changes,
        text,
        quorum,
        may_discard: proposals::may_discard(&visit, quorum),
    };
    visit.show("policy", &t.one("proposal.title", version), &page).await
}
