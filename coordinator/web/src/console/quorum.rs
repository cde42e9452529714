//! The changes that collect signatures, as the signed-in person sees them.

use std::sync::Arc;

use quorate_coordinator_engine::collection::{Collection, Signers, Subject, unfreeze_statement};
use quorate_coordinator_store::failure::unknown;
use quorate_policy::{
    document::Requirement,
    records::{RecordId, addresses::AddressRecord},
    statement::{PolicyConsent, SignedStatement, Statement},
};
use quorate_proto::v1::FailureCode;
use serde_json::json;
use sha2::{Digest as _, Sha256};

pub(super) use self::outlook::{Cancels, Outlook};
use super::{
    internal, proposals, refuse, run_blocking,
    text::Text,
    visit::{Outcome, Visit, json},
};
use crate::{export::file, http::Problem};

mod outlook;

/// A change that is collecting signatures, as one person sees it.
pub(super) struct Quorum {
    t: Text,
    pub(super) collection: Collection,
    title: String,
    /// The id as text.
    pub(super) subject: String,
    pub(super) signed: Vec<String>,
    pub(super) asks_me: bool,
    pub(super) may_discard: bool,
    /// The date of a policy version. Only its own page reads the document and sets this.
    pub(super) not_before_ms: u64,
}

impl Quorum {
    /// Builds the view. Returns `None` for a suspended passkey that would not count in this quorum.
    fn new(visit: &Visit, collection: Collection) -> Option<Self> {
        let t = visit.guest.t;
        let me = &visit.me;
        let signers = &collection.signers;
        let clause = match signers {
            Signers::Clause(_, clause) if me.is_admitted(visit.document(), clause) => clause,
            Signers::List(_, clause) if !me.suspended => clause,
            _ => return None,
        };

        // A statement signed with a stolen, suspended passkey must not keep its owner from signing.
        let mine = collection.statement_of(&me.person);
        let has_mine = mine.is_some_and(|mine| me.suspended || !signers.is_suspended(mine));
        let takes_mine = |asked: &Requirement| {
            visit.is_in(&asked.group) && visit.passkey_counts_in(&asked.group)
        };

        let title = match collection.topic() {
            Some(topic) => proposals::title(visit, &topic),
            None => t.say("freeze.lift").to_owned(),
        };

        Some(Self {
            t,
            title,
            subject: hex::encode(collection.id),
            signed: collection
                .statements
                .iter()
                .map(|statement| statement.person().to_owned())
                .collect(),
            asks_me: !has_mine && clause.quorum.iter().any(takes_mine),
            may_discard: !me.suspended
                && collection.may_discard(&me.person, &visit.calls.suspended()),
            not_before_ms: 0,
            collection,
        })
    }

    pub(super) fn title(&self) -> String {
        self.title.clone()
    }

    pub(super) fn deadline_ms(&self) -> Option<u64> {
        self.collection.deadline_ms()
    }

    pub(super) fn outlook(&self) -> Outlook {
        Outlook::new(self.t, &self.collection, self.not_before_ms)
    }

    /// Returns the name by which a page asks to sign this change. It covers the pending version
    /// that the change replaces, so that a stale page withdraws none that it does not show.
    pub(super) fn signing_subject(&self) -> String {
        match self.collection.replaces() {
            Some(pending) => hex::encode(Sha256::digest([self.collection.id, pending.id].concat())),
            None => self.subject.clone(),
        }
    }
}

/// Refuses an action of a page that is out of date.
pub(super) fn gone() -> Problem {
    refuse(FailureCode::Conflict, "this is no longer waiting for signatures", "reload the page")
        .field("proposal")
}

/// Returns every change that is collecting signatures.
pub(super) async fn open(visit: &Visit) -> Result<Vec<Quorum>, Problem> {
    let all = visit.calls.collections().await?.into_iter();
    Ok(all.filter_map(|collection| Quorum::new(visit, collection)).collect())
}

pub(super) async fn find(visit: &Visit, id: [u8; 32]) -> Result<Option<Quorum>, Problem> {
    Ok(open(visit).await?.into_iter().find(|quorum| quorum.collection.id == id))
}

/// Drafts the statement with which the signed-in person consents to a change.
pub(super) async fn draft_consent(visit: &Visit, subject: [u8; 32]) -> Outcome {
    let subject = hex::encode(subject);
    let mut all = open(visit).await?.into_iter();
    let change =
        all.find(|quorum| quorum.signing_subject() == subject).ok_or_else(gone)?.collection;

    let me = &visit.me;
    let common = visit.calls.statement_header(&me.person, &me.credential)?;
    let statement = match &change.subject {
        Subject::Unfreeze(freezes) => unfreeze_statement(freezes, common),
        Subject::Policy { version, .. } => Statement::Policy(PolicyConsent {
            common,
            policy_id: visit.document().policy_id().to_string(),
            version: *version,
            policy: change.id,
        }),
        Subject::Addition { addition, .. } => {
            let record = AddressRecord::Addition(addition.as_ref().clone());
            Statement::Policy(run_blocking(move || record.consent(common)).await?)
        }
    };
    let text = String::from_utf8(statement.render()).map_err(internal)?;
    Ok(json(&json!({"text": text, "credential_id": me.credential_id()})))
}

/// Adds a consent that the caller has verified as the signed-in person's.
pub(super) async fn submit_consent(visit: &Visit, signed: &SignedStatement) -> Outcome {
    let t = visit.guest.t;
    let mut all = open(visit).await?.into_iter();
    let quorum =
        all.find(|quorum| quorum.collection.is_subject_of(signed.statement())).ok_or_else(gone)?;
    if !quorum.asks_me {
        let message =
            "you have signed this already, or your passkey counts in no group that signs it";
        return Err(refuse(FailureCode::Conflict, message, "leave it to the others"));
    }

    let record = RecordId::from_bytes(quorum.collection.id);
    let outcome = visit.calls.sign_proposal(signed.encode().into()).await.map_err(|failure| {
        let is_stored = visit.calls.governance_records().follows(&record);
        match failure.code() {
            FailureCode::Unavailable if is_stored => Problem::from(failure).field("confirmations"),
            FailureCode::Unknown => gone(),
            _ => failure.into(),
        }
    })?;
    if outcome.change.is_none_or(|change| change.effective_ms == 0) {
        return Ok(json(&json!({"message": t.say("done.signed")})));
    }
    let location = proposals::home(&quorum.collection.subject);
    Ok(json(&json!({"message": t.say("done.complete"), "location": location})))
}

/// Lists the changes that wait for this person's signature, as JSON.
pub(super) async fn list(visit: Arc<Visit>) -> Outcome {
    let mine = open(&visit).await?.into_iter().filter(|quorum| quorum.asks_me);
    let changes = mine.map(|quorum| {
        let subject = quorum.signing_subject();
        let (action, invitee) = match quorum.collection.subject {
            Subject::Unfreeze(_) => ("lift", None),
            Subject::Policy { proposal, .. } | Subject::Addition { proposal, .. } => {
                ("policy", proposal.invitee)
            }
        };
        json!({"action": action, "subject": subject, "invitee": invitee, "signed": quorum.signed})
    });
    Ok(json(&changes.collect()))
}

/// Downloads one statement in the CLI's format, for a quorum whose other members sign in a
/// terminal.
pub(super) async fn download(visit: Arc<Visit>) -> Outcome {
    let quorum = find(&visit, visit.id()?).await?.ok_or_else(unknown)?;
    let person = visit.guest.uri.path().rsplit('/').next();
    let signed =
        person.and_then(|name| quorum.collection.statement_of(name)).ok_or_else(unknown)?;
    Ok(file(&format!("{}.statement", signed.person()), "application/octet-stream", signed.encode()))
}
