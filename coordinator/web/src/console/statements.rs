//! The two steps of every action: drafting the text to sign, and accepting that text with the
//! passkey's assertion. These signed statements are unrelated to the books' account statements.

use quorate_coordinator_engine::collection::{Collection, Subject, unfreeze_statement};
use quorate_coordinator_store::store::RequestId;
use quorate_policy::{
    approval::Decision,
    records::addresses::AddressRecord,
    statement::{
        Freeze, PolicyConsent, SignedStatement, Statement, StatementHeader, Suspend, signed_hash,
    },
};
use quorate_proto::v1::FailureCode;
use serde::Deserialize;
use serde_json::json;

use super::{
    display, internal, quorum, refuse, rejection, run_blocking,
    sign_in::Answer,
    visit::{Outcome, Visit, json},
};
use crate::http::{Problem, hexadecimal, input};

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Action {
    Approve,
    Freeze,
    Lift,
    Policy,
    Reject,
    Suspend,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DraftRequest {
    action: Action,
    /// The id of the request or the quorum, or `person/credential`; empty for a freeze.
    subject: String,
    /// The reason for a rejection; may be empty.
    #[serde(default)]
    reason: String,
}

fn gone() -> Problem {
    refuse(FailureCode::Conflict, "this is no longer waiting for signatures", "reload the page")
}

pub(super) async fn draft_text(visit: Visit, draft: DraftRequest) -> Outcome {
    if !matches!(draft.action, Action::Lift | Action::Policy) {
        visit.check_not_suspended()?;
    }

    let calls = &visit.calls;
    let me = &visit.me;
    let subject = || hexadecimal::array("subject", &draft.subject);
    let vote = |id, decision| {
        calls.vote_text(RequestId::from_bytes(id), &me.person, &me.credential, decision)
    };
    let common = calls.statement_header(&me.person, &me.credential)?;
    let rendered = |statement: Statement| String::from_utf8_lossy(&statement.render()).into_owned();

    let text = match draft.action {
        Action::Approve => vote(subject()?, Decision::Approve).await?,
        Action::Reject => {
            rejection::with_reason(vote(subject()?, Decision::Reject).await?, &draft.reason)?
        }
        Action::Freeze => rendered(Statement::Freeze(Freeze { common })),
        Action::Suspend => match draft.subject.split_once('/') {
            Some((holder, id)) if visit.document().suspendable(holder, id).is_some() => {
                let suspend = Suspend { common, holder: holder.into(), suspended: id.into() };
                rendered(Statement::Suspend(suspend))
            }
            _ => return Err(Problem::malformed("subject", "the policy has no such credential")),
        },
        Action::Lift | Action::Policy => {
            let quorum = quorum::find(&visit, subject()?).await?.ok_or_else(gone)?;
            rendered(consent(&visit, &quorum.collection, common).await?)
        }
    };

    Ok(json(&json!({"text": text, "credential_id": me.credential_id()})))
}

/// Builds the statement with which a person consents to a change.
async fn consent(
    visit: &Visit,
    change: &Collection,
    common: StatementHeader,
) -> Result<Statement, Problem> {
    Ok(match &change.subject {
        Subject::Unfreeze(freezes) => unfreeze_statement(freezes, common),
        Subject::Policy { version, .. } => Statement::Policy(PolicyConsent {
            common,
            policy_id: visit.document().policy_id().to_string(),
            version: *version,
            policy: change.id,
        }),
        Subject::Addition { .. } => {
            let text = visit.calls.proposal_text(change.id).await?;
            let record = run_blocking(move || AddressRecord::parse(text.as_bytes())).await?;
            Statement::Policy(record.map_err(internal)?.consent(common))
        }
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Signed {
    text: String,
    #[serde(deserialize_with = "input::object")]
    answer: Answer,
}

pub(super) async fn submit_signed(visit: Visit, given: Signed) -> Outcome {
    let me = &visit.me;
    let assertion = given.answer.assertion()?;
    let signed = SignedStatement::with_assertion(given.text.into_bytes(), &assertion);
    let signed = signed.map_err(Problem::invalid("text"))?;

    if signed.person() != me.person || signed.credential() != me.credential {
        return Err(Problem::malformed("text", "the statement's signer is not the signed-in user"));
    }
    me.verify(&signed_hash(signed.body()), &assertion)?;
    if !matches!(
        signed.statement(),
        Statement::Lift(_) | Statement::Policy(_) | Statement::Unfreeze(_)
    ) {
        visit.check_not_suspended()?;
    }

    let mut lacking = Vec::new();
    let message_key = match signed.statement() {
        Statement::Approval(vote) => {
            let id = RequestId::from_bytes(vote.request);
            let status = visit.calls.approve(id, signed.encode().into()).await?;
            match vote.decision {
                Decision::Reject => "done.rejected",
                Decision::Approve if visit.groups_missing_me(&status).next().is_some() => {
                    "done.not_counted"
                }
                Decision::Approve => "done.approved",
            }
        }
        Statement::Freeze(_) => {
            (_, lacking) = visit.calls.freeze(vec![signed.encode().into()]).await?;
            "done.frozen"
        }
        Statement::Suspend(_) => {
            (_, lacking) = visit.calls.suspend(vec![signed.encode().into()]).await?;
            "done.suspended"
        }
        statement => {
            let mut open = quorum::open(&visit).await?.into_iter();
            let quorum =
                open.find(|quorum| quorum.collection.is_subject_of(statement)).ok_or_else(gone)?;
            if !quorum.asks_me {
                let message = "you have signed this already, or your passkey counts in no group that signs it";
                return Err(refuse(FailureCode::Conflict, message, "leave it to the others"));
            }
            let outcome = visit.calls.sign_proposal(signed.encode().into()).await?;
            let is_complete = outcome.change.is_some_and(|change| change.effective_ms > 0);
            if is_complete { "done.complete" } else { "done.signed" }
        }
    };

    let t = visit.guest.t;
    let mut message = t.say(message_key).to_owned();
    if !lacking.is_empty() {
        message = t.fill("done.lacking", &[&message, &display::nodes(t, lacking)]);
    }
    Ok(json(&json!({"message": message})))
}
