//! Proposing policy versions and address-book additions. A proposal has no effect by itself.

use std::sync::Arc;

use axum::response::Response;
use quorate_coordinator_engine::{
    api::Api,
    clock,
    collection::Subject,
    ending::{Cause, Ended, ProposalState, Topic},
};
use quorate_coordinator_store::failure::unknown;
use quorate_formats::address_book::import::write_entries;
use quorate_policy::{
    document::{
        Document, PolicyHash,
        address_book::record::{Addition, RecordKind},
    },
    draft,
    records::{Moment, RecordId, addresses::AddressRecord},
};
use quorate_proto::v1::{self, FailureCode};
use serde::Deserialize;
use serde_json::json;

pub(super) use self::ended::{EndedList, EndedView};
use super::{
    forbid, internal, quorum, refuse, run_blocking,
    visit::{EmptyBody, Outcome, Visit, json},
};
use crate::{
    export::{CSV, file},
    http::{Problem, hexadecimal},
};

mod ended;

pub(super) fn title(visit: &Visit, topic: &Topic) -> String {
    let t = visit.guest.t;
    match topic {
        Topic::Addition { list, entries: 1, label } => t.fill("inbox.addition", &[label, list]),
        Topic::Addition { list, entries, label } => {
            let recipients = t.fill("proposal.recipients", &[entries, label]);
            t.fill("inbox.addition", &[&recipients, list])
        }
        Topic::Invitation(person) if visit.document().voter(person).is_some() => {
            t.one("inbox.passkey", person)
        }
        Topic::Invitation(person) => t.one("proposal.new_person", person),
        Topic::Loosening => t.say("inbox.loosening").to_owned(),
        Topic::Tightening => t.say("inbox.tightening").to_owned(),
        Topic::Version(version) => t.one("proposal.title", version),
        Topic::Withdrawal(version) => t.one("proposal.withdrawal", version),
    }
}

/// Returns the title of an addition that waits for its delay.
pub(super) fn signed_addition_title(visit: &Visit, change: &v1::WaitingItem) -> String {
    let id = change.id.as_ref().try_into().map(RecordId::from_bytes);
    match id.ok().and_then(|id| visit.calls.governance_records().accepted_addition(&id)) {
        Some(accepted) => title(visit, &Topic::of_addition(&accepted.addition)),
        None => change.summary.clone(),
    }
}

/// Returns the page that shows the state which a change is about.
pub(super) const fn home(subject: &Subject) -> &'static str {
    match subject {
        Subject::Addition { .. } => "/console/addresses",
        Subject::Policy { .. } => "/console/policy",
        Subject::Unfreeze(_) => "/console/freeze",
    }
}

pub(super) fn pending_hash(visit: &Visit) -> Option<String> {
    let records = visit.calls.governance_records();
    records.pending(&Moment::of_wall(clock::now_ms())).map(|pending| pending.hash().to_string())
}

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

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Withdrawal {
    /// The hash of the pending version that the page shows.
    pending: String,
}

/// Proposes a version without changes. That counts as a tightening, so it replaces a pending
/// loosening.
pub(super) async fn withdraw(visit: Visit, withdrawal: Withdrawal) -> Outcome {
    // Drafted before the check, so that it cannot follow a version that takes effect in between.
    let document = successor(visit.api())?;
    let id = hexadecimal::array("pending", &withdrawal.pending)?;
    if pending_hash(&visit) == Some(hex::encode(id)) {
        return propose(visit, Upload { document }).await;
    }

    // The field selects the sentence that the page shows.
    let field = match visit.api().proposal_state(id).await? {
        ProposalState::Ended(Ended { cause: Cause::TookEffect, .. }) => "took_effect",
        _ => "pending",
    };
    let message = "this version is no longer pending";
    Err(refuse(FailureCode::Conflict, message, "check the policy in force").field(field))
}

pub(super) async fn discard(visit: Visit, _: EmptyBody) -> Outcome {
    let change = quorum::find(&visit, visit.id()?).await?.ok_or_else(quorum::gone)?.collection;
    let discarded = visit.calls.discard_proposal(&change.id, &visit.me.person).await;
    discarded.map_err(|failure| match failure.code() {
        FailureCode::Unknown => quorum::gone(),
        _ => failure.into(),
    })?;
    let message = visit.guest.t.say("done.discarded");
    Ok(json(&json!({"message": message, "location": home(&change.subject)})))
}

/// Writes the entries of an addition as a file that can be imported again.
fn as_csv(addition: &Addition) -> Response {
    let entries = addition.entries.iter().map(|entry| v1::ListedAddress {
        list: addition.header.list.to_string(),
        chain: entry.recipient.chain.to_string(),
        address: entry.recipient.address.to_string(),
        tag: entry.recipient.tag.clone().unwrap_or_default(),
        assets: entry.assets.iter().map(ToString::to_string).collect(),
        label: entry.label.clone(),
        ..Default::default()
    });
    file("addresses.csv", CSV, write_entries(&Vec::from_iter(entries)))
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
    let id = visit.id()?;
    if quorum::find(&visit, id).await?.is_some() {
        return Ok(as_file(visit.calls.proposal_text(id).await?));
    }
    // A suspended passkey may read only the proposals in whose quorum it counts.
    if visit.me.suspended {
        return Err(unknown().into());
    }

    let text = visit.calls.ended_proposal_text(id).await?;
    run_blocking(move || match AddressRecord::parse(text.as_bytes()) {
        // The document is bound to one policy version, so only its entries are of further use.
        Ok(AddressRecord::Addition(addition)) => as_csv(&addition),
        _ => as_file(text),
    })
    .await
}
