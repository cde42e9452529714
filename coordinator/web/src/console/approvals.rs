//! Approves several requests with one passkey assertion.

use std::collections::BTreeSet;

use futures_util::future::try_join_all;
use quorate_coordinator_store::store::RequestId;
use quorate_policy::{
    approval::Decision,
    passkey::AssertionError,
    statement::{
        SignedStatement, Statement,
        batch::{MAX_BATCH, challenge_of},
        signing::sign_batch,
    },
};
use serde::Deserialize;
use serde_json::json;

use super::{
    sign_in::{self, Answer},
    visit::{Outcome, Visit, json},
};
use crate::http::{Problem, hexadecimal, input};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DraftRequest {
    requests: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Signed {
    texts: Vec<String>,
    #[serde(deserialize_with = "input::object")]
    answer: Answer,
}

/// Parses at most [`MAX_BATCH`] distinct request ids.
pub(super) fn request_ids(field: &str, texts: &[String]) -> Result<Vec<RequestId>, Problem> {
    if texts.len() > MAX_BATCH {
        return Err(Problem::malformed(field, format!("select at most {MAX_BATCH} payments")));
    }
    let ids = texts.iter().map(|text| hexadecimal::array(field, text).map(RequestId::from_bytes));
    let ids: Vec<RequestId> = ids.collect::<Result<_, _>>()?;
    if BTreeSet::from_iter(&ids).len() < ids.len() {
        return Err(Problem::malformed(field, "a payment is selected twice"));
    }
    Ok(ids)
}

pub(super) async fn draft_texts(visit: Visit, draft: DraftRequest) -> Outcome {
    let calls = &visit.calls;
    let me = &visit.me;
    let ids = request_ids("requests", &draft.requests)?.into_iter();
    let texts = ids.map(|id| calls.vote_text(id, &me.person, &me.credential, Decision::Approve));
    let texts = try_join_all(texts).await?;
    Ok(json(&json!({"texts": texts, "credential_id": me.credential_id()})))
}

/// Submits each approval on its own. One that fails does not stop the others.
pub(super) async fn submit_signed(visit: Visit, given: Signed) -> Outcome {
    let me = &visit.me;
    let t = visit.guest.t;
    let assertion = given.answer.assertion()?;
    let bodies = given.texts.into_iter().map(String::into_bytes).collect();
    let batch = sign_batch(bodies, &assertion).map_err(|error| {
        Problem::malformed("texts", format!("expected 2 to {MAX_BATCH} approvals: {error}"))
    })?;

    let is_mine = |signed: &SignedStatement| {
        signed.person() == me.person && signed.credential() == me.credential
    };
    if !batch.iter().all(is_mine) {
        return Err(Problem::malformed("texts", "a statement's signer is not the signed-in user"));
    }
    let Some(challenge) = batch.first().and_then(challenge_of) else {
        return Err(sign_in::not_verified(&AssertionError::Challenge));
    };
    me.verify(&challenge, &assertion)?;

    let mut failures = Vec::new();
    for signed in &batch {
        let Statement::Approval(vote) = signed.statement() else { continue };
        let id = RequestId::from_bytes(vote.request);
        let why = match visit.calls.approve(id, signed.encode().into()).await {
            Ok(status) if visit.groups_missing_me(&status).next().is_none() => continue,
            Ok(_) => "the approval does not count; open the request to see why".to_owned(),
            Err(failure) => failure.message,
        };
        let payment = vote.lines.first().map_or("", String::as_str);
        failures.push(format!("{payment}: {why}"));
    }

    let approved = batch.len().saturating_sub(failures.len());
    let message = t.count("done.approved_batch", approved);
    Ok(json(&json!({"message": message, "failures": failures.join("\n")})))
}
