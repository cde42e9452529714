//! Proposing policy versions and address-book additions. A proposal has no effect by itself.

use std::sync::Arc;

use axum::response::Response;
use quorate_coordinator_engine::api::Api;
use quorate_coordinator_store::failure::unknown;
use quorate_policy::{
    document::{Document, PolicyHash, address_book::record::RecordKind},
    draft,
    records::addresses::AddressRecord,
};
use quorate_proto::v1::FailureCode;
use serde::Deserialize;
use serde_json::json;

use super::{
    forbid, internal, quorum, refuse, run_blocking,
    visit::{EmptyBody, Outcome, Visit, json},
};
use crate::{export::file, http::Problem};

/// Returns whether a person belongs to a group that signs policies.
pub(super) fn governs(document: &Document, person: &str) -> bool {
    let authority = document.authority();
    let mut required = authority.tighten.quorum.iter().chain(&authority.loosen.quorum);
    document
        .voter(person)
        .is_some_and(|voter| required.any(|asked| voter.groups().contains(&asked.group)))
}

/// Returns a draft of the next version, with the same content as the policy in force.
pub(super) fn successor(api: &Api) -> Result<String, Problem> {
    draft::successor(&api.active_policy_info()?.document).map_err(internal)
}

/// Checks that the signed-in person can sign an addition. Its list says who can.
async fn check_adds(visit: &Visit, text: String) -> Result<(), Problem> {
    visit.check_not_suspended()?;
    let record = run_blocking(move || AddressRecord::parse(text.as_bytes())).await?;
    let record = record.map_err(Problem::invalid("document"))?;
    let list = visit.document().address_lists().get(&record.header().list);
    if list.is_some_and(|list| visit.is_in(&list.add.group)) {
        return Ok(());
    }
    Err(forbid(
        "you are not in the group that adds to this address list",
        "ask somebody who maintains the list",
    ))
}

/// Validates and stores a policy version or an addition in the name of the signed-in person.
pub(super) async fn open(visit: &Visit, text: String) -> Result<PolicyHash, Problem> {
    match RecordKind::of(text.as_bytes()) {
        Some(_) => check_adds(visit, text.clone()).await?,
        None if visit.may_propose() => {}
        None => {
            let message = "you are in no group that signs policies, or your passkey is suspended";
            return Err(forbid(message, "ask somebody who signs policies"));
        }
    }
    let me = &visit.me;
    // Whoever stole a suspended passkey must not propose in the owner's name or use up the owner's
    // proposal slots.
    let author =
        if me.suspended { format!("{}/{}", me.person, me.credential) } else { me.person.clone() };
    visit.api().open_unsigned_proposal(text, author, None).await.map_err(Problem::about("document"))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Upload {
    document: String,
}

pub(super) async fn propose(visit: Visit, upload: Upload) -> Outcome {
    let hash = open(&visit, upload.document).await?;
    Ok(json(&json!({"location": format!("/console/proposals/{hash}")})))
}

/// Proposes a version without changes. That counts as a tightening, so it replaces a pending
/// loosening.
pub(super) async fn withdraw(visit: Visit, _: EmptyBody) -> Outcome {
    if visit.calls.policy_state().pending_version == 0 {
        let message = "no policy version is pending";
        return Err(refuse(FailureCode::Conflict, message, "check the policy in force"));
    }
    let document = successor(visit.api())?;
    propose(visit, Upload { document }).await
}

pub(super) async fn discard(visit: Visit, _: EmptyBody) -> Outcome {
    visit.calls.discard_proposal(&visit.id()?, &visit.me.person).await?;
    Ok(json(&json!({"location": "/console/policy"})))
}

fn as_file(text: String) -> Response {
    if RecordKind::of(text.as_bytes()).is_some() {
        return file("addition.txt", "text/plain; charset=utf-8", text);
    }
    file("policy.toml", "application/toml", text)
}

pub(super) async fn draft(visit: Arc<Visit>) -> Outcome {
    successor(visit.api()).map(as_file)
}

pub(super) async fn download(visit: Arc<Visit>) -> Outcome {
    // A suspended passkey may read only the proposals in whose quorum it counts.
    if visit.me.suspended {
        quorum::find(&visit, visit.id()?).await?.ok_or_else(unknown)?;
    }
    Ok(as_file(visit.calls.proposal_text(visit.id()?).await?))
}
