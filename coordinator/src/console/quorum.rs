//! Collects several approvers' signatures for a policy or an unfreeze. Only the governance rules
//! decide when there are enough.

use std::sync::Arc;

use quorate_policy::{
    document::{Clause, Requirement},
    records::RecordId,
    statement::SignedStatement,
};
use quorate_proto::v1::{self, Failure, FailureCode};
use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::{
    display::{self, Fact},
    layout::file,
    refuse,
    visit::{Outcome, Visit, json},
};
use crate::{
    api::Caller,
    clock,
    error::unknown,
    http::Problem,
    intake::limit::Account,
    store::proposals::{Consent, Proposal, Step},
};

pub(super) enum Subject {
    Policy(Proposal),
    /// The active freezes to lift, sorted.
    Lift(Vec<RecordId>),
}

/// A change that is collecting signatures, as one person sees it.
pub(super) struct Quorum {
    pub(super) matter: Subject,
    id: [u8; 32],
    /// The id as text.
    pub(super) subject: String,
    statements: Vec<SignedStatement>,
    pub(super) signed: Vec<String>,
    /// Whether anyone else has signed, even if that signature no longer counts.
    pub(super) others_signed: bool,
    pub(super) asks_me: bool,
    pub(super) groups: Vec<Fact>,
    pub(super) delay: Option<String>,
}

impl Quorum {
    /// Builds the view. Returns `None` for a suspended passkey that would not count in this quorum.
    fn new(
        visit: &Visit,
        matter: Subject,
        id: [u8; 32],
        clause: &Clause,
        consents: &[Consent],
    ) -> Option<Self> {
        let (t, document) = (visit.guest.t, visit.document());
        let me = &visit.me;
        if !me.is_admitted(document, clause) {
            return None;
        }
        let key =
            |one: &SignedStatement| Some(document.enrolled(one.person(), one.credential())?.1);
        let in_force =
            |one: &SignedStatement| document.credential(one.person(), one.credential()).is_some();
        let counts_in = |one: &SignedStatement, asked: &Requirement| {
            key(one).is_some_and(|key| {
                in_force(one) && document.group_options(&asked.group).may_count(&key)
                    || document.counts_despite_suspension(one.person(), &key, asked)
            })
        };
        let counts = |one: &SignedStatement| {
            clause.quorum.iter().any(|asked| counts_in(one, asked))
                && key(one).is_some_and(|key| one.verify(&key).is_ok())
        };
        let own = consents.iter().filter(|consent| consent.subject == id);
        let others_signed = own.clone().any(|consent| consent.person != me.person);
        let statements: Vec<_> = own
            .filter_map(|consent| SignedStatement::decode(&consent.statement).ok())
            .filter(counts)
            .collect();
        let signed: Vec<String> = statements.iter().map(|one| one.person().to_owned()).collect();
        let groups = clause.quorum.iter().map(|asked| {
            let people =
                document.people_of(&asked.group).into_iter().map(|person| person.to_string());
            let (have, others): (Vec<_>, Vec<_>) = people.partition(|person| {
                statements.iter().any(|one| one.person() == person && counts_in(one, asked))
            });
            let progress = t.fill("quorum.progress", &[&have.len(), &asked.min, &asked.group]);
            Fact::new(progress, display::candidates(t, &others))
        });
        // A statement signed with a stolen, suspended passkey must not keep its owner from signing.
        let has_mine = statements
            .iter()
            .any(|one| one.person() == me.person && (me.suspended || in_force(one)));
        let takes_mine = |asked: &Requirement| {
            visit.is_in(&asked.group) && visit.passkey_counts_in(&asked.group)
        };
        Some(Self {
            matter,
            id,
            subject: hex::encode(id),
            others_signed,
            asks_me: !has_mine && clause.quorum.iter().any(takes_mine),
            groups: groups.collect(),
            delay: (clause.delay.as_ms() > 0).then(|| display::period(t, clause.delay)),
            statements,
            signed,
        })
    }

    /// Adds a verified statement. Returns true if it completes the quorum.
    pub(super) async fn add(
        mut self,
        visit: &Visit,
        statement: SignedStatement,
    ) -> Result<bool, Problem> {
        if !self.asks_me {
            let message =
                "you have signed this already, or your passkey counts in no group that signs it";
            return Err(refuse(FailureCode::Conflict, message, "leave it to the others"));
        }
        let consent = Consent {
            subject: self.id,
            person: statement.person().to_owned(),
            statement: statement.encode(),
            expires_ms: statement.statement().common().expires_ms,
        };
        self.statements.retain(|one| one.person() != statement.person());
        self.statements.push(statement);
        // Submit first, so that a statement that does not count is never stored.
        if self.submit(visit).await? {
            return Ok(true);
        }
        visit.calls.update_proposals(Step::Consent(consent)).await?;
        // Somebody else may have signed at the same time.
        match find(visit, self.id).await? {
            Some(now) if now.statements.len() > self.statements.len() => {
                Ok(now.submit(visit).await?)
            }
            _ => Ok(false),
        }
    }

    async fn submit(&self, visit: &Visit) -> Result<bool, Failure> {
        let signatures = self.statements.iter().map(|one| one.encode().into()).collect();
        let outcome = match self.matter {
            Subject::Lift(_) => visit.calls.unfreeze(signatures).await.map(drop),
            Subject::Policy(_) => {
                let document = visit.calls.proposal_text(self.id).await?.into();
                let calls = visit.guest.console.site.api.admit_operator(
                    &Caller::client(Account::Session(visit.session), &visit.me.person)
                        .into_operator(),
                )?;
                calls.install_policy(v1::InstallPolicy { document, signatures }).await.map(drop)
            }
        };
        match outcome {
            Ok(()) => visit.calls.update_proposals(Step::Drop(self.id)).await.map(|()| true),
            Err(failure) if failure.code() == FailureCode::NotYet => Ok(false),
            Err(failure) => Err(failure),
        }
    }
}

/// Returns every change that is collecting signatures.
pub(super) async fn open(visit: &Visit) -> Result<Vec<Quorum>, Problem> {
    let (calls, authority) = (&visit.calls, visit.document().authority());
    let (proposals, consents) = calls.proposals(visit.policy.hash(), clock::now_ms()).await?;
    let mut all = Vec::new();
    let freeze = calls.freeze_state();
    if freeze.frozen && freeze.lifts_ms == 0 {
        let names = freeze.standing.iter().filter_map(|one| one.record.as_ref().try_into().ok());
        let mut names: Vec<[u8; 32]> = names.collect();
        names.sort_unstable();
        let id = Sha256::digest(names.concat()).into();
        let matter = Subject::Lift(names.into_iter().map(RecordId::from_bytes).collect());
        all.extend(Quorum::new(visit, matter, id, &authority.unfreeze, &consents));
    }
    for proposal in proposals {
        let (id, clause) =
            (proposal.id, if proposal.loosens { &authority.loosen } else { &authority.tighten });
        all.extend(Quorum::new(visit, Subject::Policy(proposal), id, clause, &consents));
    }
    Ok(all)
}

pub(super) async fn find(visit: &Visit, id: [u8; 32]) -> Result<Option<Quorum>, Problem> {
    Ok(open(visit).await?.into_iter().find(|quorum| quorum.id == id))
}

pub(super) async fn lifting(visit: &Visit) -> Result<Option<Quorum>, Problem> {
    Ok(open(visit).await?.into_iter().find(|quorum| matches!(quorum.matter, Subject::Lift(_))))
}

/// Lists the changes that wait for this person's signature, as JSON.
pub(super) async fn list(visit: Arc<Visit>) -> Outcome {
    let mine = open(&visit).await?.into_iter().filter(|quorum| quorum.asks_me);
    let told = mine.map(|quorum| {
        let (action, invitee) = match quorum.matter {
            Subject::Lift(_) => ("lift", None),
            Subject::Policy(proposal) => ("policy", proposal.invitee),
        };
        json!({"action": action, "subject": quorum.subject, "invitee": invitee, "signed": quorum.signed})
    });
    Ok(json(&told.collect()))
}

/// Downloads one statement in the CLI's format, for a quorum whose other members sign in a
/// terminal.
pub(super) async fn download(visit: Arc<Visit>) -> Outcome {
    let quorum = find(&visit, visit.id()?).await?.ok_or_else(unknown)?;
    let person = visit.guest.uri.path().rsplit('/').next();
    let signed =
        quorum.statements.iter().find(|one| Some(one.person()) == person).ok_or_else(unknown)?;
    Ok(file(&format!("{}.statement", signed.person()), "application/octet-stream", signed.encode()))
}
