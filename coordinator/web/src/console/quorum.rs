//! The changes that collect signatures, as the signed-in person sees them.

use std::sync::Arc;

use quorate_coordinator_engine::collection::{Collection, Signers, Subject};
use quorate_coordinator_store::failure::unknown;
use quorate_policy::document::Requirement;
use serde_json::json;

use super::{
    display::{self, Fact},
    visit::{Outcome, Visit, json},
};
use crate::{export::file, http::Problem};

/// A change that is collecting signatures, as one person sees it.
pub(super) struct Quorum {
    pub(super) collection: Collection,
    /// The id as text.
    pub(super) subject: String,
    pub(super) signed: Vec<String>,
    pub(super) asks_me: bool,
    pub(super) may_discard: bool,
    pub(super) groups: Vec<Fact>,
    pub(super) delay: Option<String>,
    /// Says who can give the signature that is not a passkey's, while it is missing.
    pub(super) missing_key: Option<String>,
    /// Says whose signatures spare an unfreeze the longer wait.
    pub(super) longer_wait: Option<String>,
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

        let groups = collection.progress().into_iter().map(|need| {
            let progress = t.fill("quorum.progress", &[&need.have, &need.min, &need.group]);
            Fact::new(progress, display::candidates(t, &need.candidates))
        });

        // A statement signed with a stolen, suspended passkey must not keep its owner from signing.
        let mine = collection.statement_of(&me.person);
        let has_mine = mine.is_some_and(|mine| me.suspended || !signers.is_suspended(mine));
        let takes_mine = |asked: &Requirement| {
            visit.is_in(&asked.group) && visit.passkey_counts_in(&asked.group)
        };

        let missing_key = collection.missing_key_signers().map(|holders| {
            format!("{} {}", t.say("quorum.needs_key"), display::candidates(t, &holders))
        });
        let freezers = collection.overruled_freezers();

        Some(Self {
            missing_key,
            longer_wait: (!freezers.is_empty())
                .then(|| t.one("quorum.longer_wait", t.list(&freezers))),
            subject: hex::encode(collection.id),
            signed: collection
                .statements
                .iter()
                .map(|statement| statement.person().to_owned())
                .collect(),
            asks_me: !has_mine && clause.quorum.iter().any(takes_mine),
            may_discard: !me.suspended && collection.may_discard(&me.person),
            groups: groups.collect(),
            delay: (clause.delay.as_ms() > 0).then(|| display::period(t, clause.delay)),
            collection,
        })
    }
}

/// Returns every change that is collecting signatures.
pub(super) async fn open(visit: &Visit) -> Result<Vec<Quorum>, Problem> {
    let all = visit.calls.collections().await?.into_iter();
    Ok(all.filter_map(|collection| Quorum::new(visit, collection)).collect())
}

pub(super) async fn find(visit: &Visit, id: [u8; 32]) -> Result<Option<Quorum>, Problem> {
    Ok(open(visit).await?.into_iter().find(|quorum| quorum.collection.id == id))
}

/// Lists the changes that wait for this person's signature, as JSON.
pub(super) async fn list(visit: Arc<Visit>) -> Outcome {
    let mine = open(&visit).await?.into_iter().filter(|quorum| quorum.asks_me);
    let changes = mine.map(|quorum| {
        let (action, invitee) = match quorum.collection.subject {
            Subject::Unfreeze(_) => ("lift", None),
            Subject::Policy { proposal, .. } | Subject::Addition { proposal, .. } => {
                ("policy", proposal.invitee)
            }
        };
        json!({"action": action, "subject": quorum.subject, "invitee": invitee, "signed": quorum.signed})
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
