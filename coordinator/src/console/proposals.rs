//! Policy documents proposed for signing. A proposal has no effect by itself.

use std::sync::Arc;

use axum::response::Response;
use quorate_policy::{
    document::{Document, PolicyHash, draft},
    governance::{Change, GovernanceError, SignedDocument, check_keepers, classify, install},
};
use quorate_proto::v1::FailureCode;
use serde::Deserialize;
use serde_json::json;

use super::{
    internal,
    layout::file,
    quorum::{self, Quorum, Subject},
    refuse, run_blocking,
    visit::{EmptyBody, Outcome, Visit, json},
};
use crate::{
    api::Api,
    clock,
    http::Problem,
    store::proposals::{Proposal, Step},
};

const LIFE_MS: u64 = 7 * 24 * 3_600_000;

/// Returns whether a person belongs to a group that signs policies.
pub(super) fn governs(document: &Document, person: &str) -> bool {
    let authority = document.authority();
    let mut asked = authority.tighten.quorum.iter().chain(&authority.loosen.quorum);
    document.voter(person).is_some_and(|voter| asked.any(|one| voter.groups().contains(&one.group)))
}

pub(super) fn may_propose(visit: &Visit) -> bool {
    let (document, me) = (visit.document(), &visit.me);
    let authority = document.authority();
    governs(document, &me.person)
        && (me.is_admitted(document, &authority.tighten)
            || me.is_admitted(document, &authority.loosen))
}

fn check_governs(visit: &Visit) -> Result<(), Problem> {
    if may_propose(visit) {
        return Ok(());
    }
    Err(refuse(
        FailureCode::NotAuthorised,
        "you are in no group that signs policies, or your passkey is suspended",
        "ask somebody who signs policies",
    ))
}

/// Returns a draft of the next version, with the same content as the policy in force.
pub(super) fn successor(api: &Api) -> Result<String, Problem> {
    draft::successor(&api.active_policy_info()?.document).map_err(internal)
}

/// Validates and stores a document that lacks only signatures.
pub(super) async fn keep(
    api: &Api,
    text: String,
    author: &str,
    invitee: Option<String>,
) -> Result<PolicyHash, Problem> {
    let (policy, cluster, now_ms) =
        (api.active_policy()?, Arc::clone(api.cluster_file()), clock::now_ms());
    let (hash, base) = (PolicyHash::of(text.as_bytes()), *policy.hash().as_bytes());
    let unsigned = SignedDocument { document: text.clone().into_bytes(), signatures: Vec::new() };
    let judge = move || match install(Some(&policy), &cluster, &unsigned, now_ms) {
        Ok(_) | Err(GovernanceError::Unsigned { .. }) => {
            let document = Document::parse(&unsigned.document)?;
            check_keepers(&document, &cluster)?;
            Ok(classify(policy.document(), &document).change)
        }
        Err(error) => Err(error),
    };
    let change = run_blocking(judge).await?.map_err(|error| {
        Problem::malformed("document", error.to_string())
            .hint("begin with the draft of the next version")
    })?;
    let proposal = Proposal {
        id: *hash.as_bytes(),
        base,
        author: author.to_owned(),
        invitee,
        loosens: change == Change::Loosen,
        expires_ms: now_ms.saturating_add(LIFE_MS),
    };
    api.add_proposal(proposal, text).await?;
    tracing::info!(policy = %hash, author, "policy proposed");
    Ok(hash)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Upload {
    document: String,
}

pub(super) async fn propose(visit: Visit, upload: Upload) -> Outcome {
    check_governs(&visit)?;
    let me = &visit.me;
    // Whoever stole a suspended passkey must not propose in the owner's name or use up the owner's
    // proposal slots.
    let author =
        if me.suspended { format!("{}/{}", me.person, me.credential) } else { me.person.clone() };
    let hash = keep(visit.api(), upload.document, &author, None).await?;
    Ok(json(&json!({"location": format!("/console/proposals/{hash}")})))
}

/// Proposes a version without changes. That counts as a tightening, so it replaces a pending
/// loosening.
pub(super) async fn withdraw(visit: Visit, _: EmptyBody) -> Outcome {
    if visit.calls.policy_state().pending_version == 0 {
        return Err(refuse(
            FailureCode::Conflict,
            "no policy version is pending",
            "check the policy in force",
        ));
    }
    let document = successor(visit.api())?;
    propose(visit, Upload { document }).await
}

/// Returns whether this person may discard a proposal. Discarding needs no signature, so it must
/// not destroy anyone else's signature or obstruct a withdrawal.
pub(super) fn may_discard(visit: &Visit, quorum: &Quorum) -> bool {
    let (Subject::Policy(proposal), me) = (&quorum.matter, &visit.me.person) else {
        return false;
    };
    let withdraws = !proposal.loosens && visit.calls.policy_state().pending_version > 0;
    proposal.author == *me && !visit.me.suspended && !quorum.others_signed && !withdraws
}

pub(super) async fn discard(visit: Visit, _: EmptyBody) -> Outcome {
    let id = visit.id()?;
    if !quorum::find(&visit, id).await?.is_some_and(|quorum| may_discard(&visit, &quorum)) {
        let message = "you can discard only your own proposal, if nobody else has signed it and it withdraws nothing";
        return Err(refuse(FailureCode::NotAuthorised, message, "let it expire"));
    }
    visit.calls.update_proposals(Step::Discard(id, visit.me.person.clone())).await?;
    if quorum::find(&visit, id).await?.is_some() {
        return Err(refuse(FailureCode::Conflict, "somebody has just signed it", "let it expire"));
    }
    tracing::info!(policy = hex::encode(id), by = visit.me.person, "proposal discarded");
    Ok(json(&json!({"location": "/console/policy"})))
}

fn as_file(text: String) -> Response {
    file("policy.toml", "application/toml", text)
}

pub(super) async fn draft(visit: Arc<Visit>) -> Outcome {
    successor(visit.api()).map(as_file)
}

pub(super) async fn download(visit: Arc<Visit>) -> Outcome {
    if visit.me.suspended {
        let found = quorum::find(&visit, visit.id()?).await?;
        found.ok_or_else(crate::error::unknown)?;
    }
    Ok(as_file(visit.calls.proposal_text(visit.id()?).await?))
}
