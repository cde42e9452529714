//! The two steps of every action: drafting the text to sign, and accepting that text with the
//! passkey's assertion. These signed statements are unrelated to the books' account statements.

use quorate_coordinator_engine::clock;
use quorate_coordinator_store::store::RequestId;
use quorate_policy::{
    approval::Decision,
    records::{GovernanceRecord, Moment},
    statement::{Freeze, SignedStatement, Statement, Suspend, signed_hash},
};
use quorate_proto::v1::{Failure, FailureCode};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    display, people, quorum, rejection,
    sign_in::Answer,
    text::Text,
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
        Action::Lift | Action::Policy => return quorum::draft_consent(&visit, subject()?).await,
    };

    Ok(json(&json!({"text": text, "credential_id": me.credential_id()})))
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

    let t = visit.guest.t;
    match signed.statement() {
        Statement::Approval(vote) => {
            let id = RequestId::from_bytes(vote.request);
            let status = visit.calls.approve(id, signed.encode().into()).await?;
            let key = match vote.decision {
                Decision::Reject => "done.rejected",
                Decision::Approve if visit.groups_missing_me(&status).next().is_some() => {
                    "done.not_counted"
                }
                Decision::Approve => "done.approved",
            };
            Ok(json(&json!({"message": t.say(key)})))
        }
        Statement::Freeze(_) => {
            let delivered = visit.calls.freeze(vec![signed.encode().into()]).await;
            let reach = Reach::of(&visit, &signed, delivered.map(|(_, lacking)| lacking))?;
            Ok(json(&reach.answer(t, t.say("done.frozen"), "script.freeze_unconfirmed")))
        }
        Statement::Suspend(suspend) => {
            let delivered = visit.calls.suspend(vec![signed.encode().into()]).await;
            let reach = Reach::of(&visit, &signed, delivered.map(|(_, lacking)| lacking))?;
            let result = people::describe_suspension(&visit, suspend)?;
            let mut answer = reach.answer(t, &result, "script.suspension_unconfirmed");
            let signed_out = suspend.holder == me.person && suspend.suspended == me.credential;
            if let Some(fields) = answer.as_object_mut() {
                fields.insert("signed_out".to_owned(), signed_out.into());
            }
            Ok(json(&answer))
        }
        _ => quorum::submit_consent(&visit, &signed).await,
    }
}

/// The nodes that a stored freeze or suspension has reached.
enum Reach {
    /// All but these nodes, which are too few to sign.
    AllBut(Vec<u32>),
    /// The nodes that lack it are enough to sign.
    TooFew,
}

impl Reach {
    /// Interprets the delivery of a stop. One that is stored need not be signed again: it holds at
    /// the coordinator, and nodes get it when they reconnect.
    fn of(
        visit: &Visit,
        signed: &SignedStatement,
        lacking: Result<Vec<u32>, Failure>,
    ) -> Result<Self, Failure> {
        let records = visit.calls.governance_records();
        let is_stored = match signed.statement() {
            // Somebody else's suspension of the same key may have been stored instead.
            Statement::Suspend(suspend) => {
                records.lasting_suspension_of(suspend, &Moment::of_wall(clock::now_ms())).is_some()
            }
            _ => records.accepted(&GovernanceRecord::Action(vec![signed.clone()]).id()).is_some(),
        };
        match lacking {
            Ok(nodes) => Ok(Self::AllBut(nodes)),
            Err(failure) if is_stored && failure.code() == FailureCode::Unavailable => {
                Ok(Self::TooFew)
            }
            Err(failure) => Err(failure),
        }
    }

    /// Returns the `message` of a stop that is in force, or else the key of the script's `error`.
    fn answer(&self, t: Text, result: &str, error: &str) -> Value {
        match self {
            Self::AllBut(nodes) if nodes.is_empty() => json!({"message": result}),
            Self::AllBut(nodes) => {
                json!({"message": t.fill("done.lacking", &[&result, &display::nodes(t, nodes)])})
            }
            Self::TooFew => json!({"error": error}),
        }
    }
}
