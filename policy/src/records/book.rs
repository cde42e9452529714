//! All records of one party, and what follows from them: the policy in force, whether signing is stopped, whose word does not count.

mod guardians;
mod restricting;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::freezes::{Freeze, Freezes, Lift, Lifted};
use super::{Moment, Record, RecordId, Restricted, Standing, judged};
use crate::cluster::ClusterFile;
use crate::digest::{self, Tag};
use crate::document::restriction::InForce;
use crate::document::{Document, MAX_GUARDIANS, PolicyHash};
use crate::governance::{
    self, FreezeError, GovernanceError, Installed, OrderError, Phase, Policies, SignedDocument,
    Succession, check_freezer, check_stopper, resuming_quorum,
};
use crate::statement::{MAX_LIFTED, SignedStatement, Statement};
use crate::time::format_utc;

/// The most freezes that nothing has lifted: signing is stopped by the first.
const MAX_STANDING: usize = 256;

/// Of them so many of one guardian: one order to resume can name those of all guardians.
const MAX_OF_GUARDIAN: usize = MAX_LIFTED / MAX_GUARDIANS;

/// Why a record is not followed. What was in force stays in force.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The policy or its consents.
    #[error(transparent)]
    Policy(#[from] GovernanceError),
    /// The freeze, the order to resume, or who suspends a credential.
    #[error(transparent)]
    Freeze(#[from] FreezeError),
    /// The order about a key.
    #[error(transparent)]
    Order(#[from] OrderError),
    /// Orders are judged by a policy.
    #[error("there is no policy yet that says who may order this")]
    NoPolicy,
    /// The wall clock alone says that a policy is in force.
    #[error("a policy waits until {} that is in force by the wall clock alone", format_utc(*effective_ms))]
    WaitsHere {
        /// From when on it is in force, Unix milliseconds.
        effective_ms: u64,
    },
    /// The policy has no such credential.
    #[error("the policy has no credential {credential} of {holder} to suspend")]
    UnknownCredential {
        /// Whose it would be.
        holder: String,
        /// Its name.
        credential: String,
    },
    /// Its word does not count already.
    #[error("the credential {credential} of {holder} is suspended already")]
    Suspended {
        /// Whose it is.
        holder: String,
        /// Its name.
        credential: String,
    },
    /// A quorum resumed signing after the freeze was signed.
    #[error("a quorum has resumed signing since this freeze was signed; it stops nothing")]
    Lifted,
    /// More freezes than may be in force at a time.
    #[error("signing is stopped, by so many freezes that nothing is changed by one more")]
    Full,
}

/// A policy document that was taken in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// When it was taken in.
    pub at: Moment,
    /// From when on it is in force, Unix milliseconds.
    pub effective_ms: u64,
    /// Its number.
    pub version: u64,
    /// Its hash.
    pub hash: PolicyHash,
    /// The nodes that it names as keepers of the limits.
    pub keepers: Option<BTreeSet<u16>>,
    /// When the first of its consents was signed, Unix milliseconds.
    pub signed_ms: Option<u64>,
}

/// A credential whose word does not count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Suspension {
    /// The record, which a policy names to reinstate it.
    pub record: RecordId,
    /// Whose credential it is.
    pub holder: String,
    /// Its name when it was suspended.
    pub credential: String,
    /// Who ordered it.
    pub by: String,
    /// Since when it counts here, Unix milliseconds.
    pub since_ms: u64,
    /// What [`CredentialKey::material`](crate::credential::CredentialKey::material) says of the key: it stays suspended under any name.
    key: String,
}

#[derive(Clone, Debug)]
struct Entry {
    /// Shared, because a book is copied for every look at it and a block list is large.
    record: Arc<Record>,
    at: Moment,
    /// The how manieth that was taken in here.
    number: usize,
}

impl Entry {
    fn judged(&self) -> Moment {
        self.record.judged(self.at)
    }
}

/// What follows from the records.
#[derive(Clone, Debug, Default)]
struct Outcome {
    policies: Option<Policies>,
    versions: Vec<Version>,
    /// Name and key of the guardians of all versions.
    guardians: BTreeSet<(String, [u8; 32])>,
    freezes: Freezes,
    suspended: Vec<Suspension>,
    /// Those that are lifted too.
    restricted: BTreeMap<RecordId, Restricted>,
    /// What could not be followed, and why.
    left_out: BTreeMap<RecordId, RecordError>,
}

/// What became of records that others have found good.
#[derive(Clone, Debug, Default)]
pub struct Learnt {
    /// Those that are new and followed here, to be stored and [taken](Book::take).
    pub new: Vec<(Record, Moment)>,
    /// Those that contradict what is known here, or rest on what is not.
    pub left_out: Vec<(RecordId, RecordError)>,
}

/// The records of one party.
#[derive(Clone, Debug)]
pub struct Book {
    cluster: ClusterFile,
    entries: BTreeMap<RecordId, Entry>,
    outcome: Outcome,
    /// The restrictions under the document in force and under the one that waits; kept, because they take long to put together.
    indexed: Vec<Arc<InForce>>,
}

impl Book {
    /// No records yet.
    #[must_use]
    pub fn new(cluster: ClusterFile) -> Self {
        Self {
            cluster,
            entries: BTreeMap::new(),
            outcome: Outcome::default(),
            indexed: Vec::new(),
        }
    }

    /// Whether a record is known here.
    #[must_use]
    pub fn contains(&self, id: &RecordId) -> bool {
        self.entries.contains_key(id)
    }

    /// Whether a record is known here and followed.
    #[must_use]
    pub fn follows(&self, id: &RecordId) -> bool {
        self.contains(id) && !self.outcome.left_out.contains_key(id)
    }

    /// All records, each with the moment from which it counts here.
    pub fn records(&self) -> impl Iterator<Item = (&RecordId, &Record, &Moment)> {
        let entries = self.entries.iter();
        entries.map(|(id, entry)| (id, &*entry.record, &entry.at))
    }

    /// One hash over the names of all records: whoever has the same has the same records.
    #[must_use]
    pub fn summary(&self) -> [u8; 32] {
        let names: Vec<&[u8; 32]> = self.entries.keys().map(RecordId::as_bytes).collect();
        digest::hash_list(Tag::RECORDS, &names)
    }

    /// The book with one more record, which this party judges now: every signature must be in force, and a policy must continue the one in
    /// force.
    ///
    /// # Errors
    /// [`RecordError`]; an order that is known already is no error and changes nothing.
    pub fn with(&self, record: Record, now: Moment) -> Result<Self, RecordError> {
        if let Some(signed) = record.restriction() {
            return Ok(self.with_restriction(signed, now)?);
        }
        let id = record.id();
        let mut after = self.clone();
        if let Some(error) = self.outcome.left_out.get(&id) {
            return Err(error.clone());
        }
        if matches!(record, Record::Order(_)) && self.contains(&id) {
            return Ok(after);
        }
        after
            .outcome
            .follow(&self.cluster, id, &record, now, Way::FirstHand)?;
        after.insert(id, record, now);
        after.index();
        Ok(after)
    }

    /// Judges records that enough others have found good, without taking them: only what is followed is worth keeping.
    #[must_use]
    pub fn learn(&self, records: impl IntoIterator<Item = (Record, Moment)>) -> Learnt {
        let records = records.into_iter().map(|one| (one.0.id(), one));
        let mut new: BTreeMap<RecordId, (Record, Moment)> = records.collect();
        new.retain(|id, _| !self.contains(id));
        if new.is_empty() {
            return Learnt::default();
        }
        let mut after = self.clone();
        after.take(new.values().cloned());
        let left_out = &after.outcome.left_out;
        let left_out = left_out.iter().filter(|(id, _)| new.contains_key(id));
        let left_out = left_out.map(|(id, error)| (*id, error.clone())).collect();
        new.retain(|id, _| after.follows(id));
        Learnt {
            new: new.into_values().collect(),
            left_out,
        }
    }

    /// Takes records that were found good before: by this party, or by enough others. What follows from them is worked out anew.
    pub fn take(&mut self, records: impl IntoIterator<Item = (Record, Moment)>) {
        for (record, at) in records {
            let id = record.id();
            if !self.contains(&id) {
                self.insert(id, record, at);
            }
        }
        let mut due: Vec<(&RecordId, &Entry)> = self.entries.iter().collect();
        due.sort_unstable_by_key(|(_, entry)| (entry.judged().wall_ms, entry.number));
        // A restriction that was found good stays, whatever is learnt later: to lose one would loosen the policy.
        let restricted = core::mem::take(&mut self.outcome.restricted);
        due.retain(|(id, _)| !restricted.contains_key(id));
        let mut outcome = Outcome {
            restricted,
            ..Outcome::default()
        };
        let mut missing: BTreeSet<RecordId> = self.entries.keys().copied().collect();
        // A document waits for the one that it continues, whose time may be later: by a clock that was put back since.
        let mut in_turn = true;
        // A record may rest on one that others have judged later: what could not be followed is tried again as long as that helps.
        loop {
            let before = due.len();
            outcome.left_out.clear();
            due.retain(|(id, entry)| {
                if in_turn && continued(&entry.record).is_some_and(|one| missing.contains(&one)) {
                    return true;
                }
                let way = Way::HandedOn;
                let done = outcome.follow(&self.cluster, **id, &entry.record, entry.at, way);
                missing.remove(*id);
                done.map_err(|error| outcome.left_out.insert(**id, error))
                    .is_err()
            });
            if due.is_empty() || (due.len() == before && !in_turn) {
                break;
            }
            in_turn = due.len() != before;
        }
        self.outcome = outcome;
        self.index();
    }

    fn insert(&mut self, id: RecordId, record: Record, at: Moment) {
        let number = self.entries.len();
        let record = Arc::new(record);
        self.entries.insert(id, Entry { record, at, number });
    }

    /// The policy in force, once there is one.
    #[must_use]
    pub fn in_force(&self, now: &Moment) -> Option<&Installed> {
        self.outcome.in_force(now)
    }

    /// The time that has come for sure since the newest document was taken in, Unix milliseconds; see [`Moment::reached`].
    #[must_use]
    pub fn reached(&self, now: &Moment) -> u64 {
        self.outcome.reached(now)
    }

    /// The policy that waits to come into force.
    #[must_use]
    pub fn pending(&self, now: &Moment) -> Option<&Installed> {
        let reached = self.outcome.reached(now);
        self.outcome.policies.as_ref()?.pending(reached)
    }

    /// The newest document, in force or not.
    #[must_use]
    pub fn newest(&self) -> Option<&Installed> {
        let policies = self.outcome.policies.as_ref();
        policies.map(|policies| policies.in_force(u64::MAX))
    }

    /// All documents that were followed, in that order.
    #[must_use]
    pub fn versions(&self) -> &[Version] {
        &self.outcome.versions
    }

    /// Whether signing goes on.
    #[must_use]
    pub fn phase(&self, now: &Moment) -> Phase {
        self.outcome.freezes.phase(now)
    }

    /// The freezes that stop signing, the latest last.
    #[must_use]
    pub fn standing(&self, now: &Moment) -> Vec<Standing> {
        let standing = self.outcome.freezes.standing(now);
        let mut standing: Vec<Standing> = standing
            .map(|freeze| Standing {
                record: freeze.record,
                by: freeze.by.clone(),
                since_ms: freeze.at.wall_ms,
            })
            .collect();
        standing.sort_by_key(|one| one.since_ms);
        standing
    }

    /// The credentials whose word does not count under the policy in force.
    pub fn suspended(&self, now: &Moment) -> impl Iterator<Item = &Suspension> {
        let installed = self.in_force(now);
        let all = self.outcome.suspended.iter();
        all.filter(move |one| {
            installed.is_none_or(|installed| !installed.has_reinstated(&one.record))
        })
    }

    /// The records that are known and not followed, and why: they contradict others, or rest on what is not known here.
    pub fn left_out(&self) -> impl Iterator<Item = (&RecordId, &RecordError)> {
        self.outcome.left_out.iter()
    }
}

/// The document that a policy continues.
fn continued(record: &Record) -> Option<RecordId> {
    let (Record::Policy(signed), None) = (record, record.restriction()) else {
        return None;
    };
    let document = Document::parse(&signed.document).ok()?;
    let before = document.prev_hash()?;
    Some(RecordId::from_bytes(*before.as_bytes()))
}

/// How a record comes in.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    /// People hand it in now.
    FirstHand,
    /// It was found good before.
    HandedOn,
}

impl Outcome {
    fn reached(&self, now: &Moment) -> u64 {
        let newest = self.versions.last();
        newest.map_or(now.wall_ms, |newest| newest.at.reached(now))
    }

    fn in_force(&self, now: &Moment) -> Option<&Installed> {
        let policies = self.policies.as_ref();
        policies.map(|policies| policies.in_force(self.reached(now)))
    }

    fn document(&self, now: &Moment) -> Result<&Document, RecordError> {
        let installed = self.in_force(now).ok_or(RecordError::NoPolicy)?;
        Ok(installed.document())
    }

    fn follow(
        &mut self,
        cluster: &ClusterFile,
        id: RecordId,
        record: &Record,
        at: Moment,
        way: Way,
    ) -> Result<(), RecordError> {
        if let Some(signed) = record.restriction() {
            return self.hand_on(signed, at);
        }
        match record {
            Record::Policy(signed) => self.install(cluster, signed, at, way),
            Record::Order(statements) => self.order(cluster, id, statements, at, way),
        }
    }

    fn install(
        &mut self,
        cluster: &ClusterFile,
        signed: &SignedDocument,
        at: Moment,
        way: Way,
    ) -> Result<(), RecordError> {
        let installed = match &mut self.policies {
            None => {
                let first = Policies::start(cluster, signed, at.wall_ms)?;
                let installed = first.in_force(at.wall_ms).clone();
                self.policies = Some(first);
                installed
            }
            Some(policies) => {
                let newest = self.versions.last().map_or(at, |newest| newest.at);
                let reached = newest.reached(&at);
                policies.advance(reached);
                let waiting = policies.pending(reached);
                // A successor would bring it into force early.
                if way == Way::FirstHand
                    && let Some(waiting) = waiting
                    && policies.pending(at.wall_ms).is_none()
                {
                    return Err(RecordError::WaitsHere {
                        effective_ms: waiting.effective_ms(),
                    });
                }
                let succession = match way {
                    Way::FirstHand => Succession::Next,
                    Way::HandedOn => Succession::Any,
                };
                policies
                    .install_after(cluster, signed, succession, at.wall_ms)?
                    .clone()
            }
        };
        let guardians = installed.document().guardians();
        self.guardians
            .extend(guardians.map(|one| (one.id.to_string(), one.key)));
        let issued = signed.signatures.iter();
        let issued = issued.map(|one| one.statement().common().issued_ms);
        self.versions.push(Version {
            at,
            effective_ms: installed.effective_ms(),
            version: installed.document().version(),
            hash: *installed.hash(),
            keepers: installed.document().keepers().cloned(),
            signed_ms: issued.min(),
        });
        self.suspend();
        Ok(())
    }

    fn order(
        &mut self,
        cluster: &ClusterFile,
        id: RecordId,
        statements: &[SignedStatement],
        at: Moment,
        way: Way,
    ) -> Result<(), RecordError> {
        let Some(first) = statements.first() else {
            return Err(OrderError::Empty.into());
        };
        let judged = judged(first, at);
        match first.statement() {
            Statement::Freeze(freeze) => {
                let document = self.document(&judged)?;
                check_freezer(document, first, judged.wall_ms)?;
                let freeze = Freeze {
                    record: id,
                    by: first.person().to_owned(),
                    issued_ms: freeze.common.issued_ms,
                    at,
                };
                if way == Way::FirstHand && self.freezes.is_lifted(&freeze) {
                    return Err(RecordError::Lifted);
                }
                let own = self.freezes.lasting_of(&freeze.by);
                let is_bounded = way == Way::FirstHand && document.guardian(&freeze.by).is_some();
                if self.freezes.lasting().count() >= MAX_STANDING
                    || is_bounded && own >= MAX_OF_GUARDIAN
                {
                    return Err(RecordError::Full);
                }
                self.freezes.freeze(freeze);
                Ok(())
            }
            Statement::Suspend(suspend) => {
                let document = self.document(&judged)?;
                check_stopper(document, first, judged.wall_ms)?;
                let (holder, credential) = (suspend.holder.clone(), suspend.suspended.clone());
                let found = document.suspendable(&holder, &credential);
                let key = found.map(|key| key.material());
                let Some(key) = key else {
                    return Err(RecordError::UnknownCredential { holder, credential });
                };
                if way == Way::FirstHand && self.is_suspended(&key, &at) {
                    return Err(RecordError::Suspended { holder, credential });
                }
                self.suspended.push(Suspension {
                    record: id,
                    holder,
                    credential,
                    by: first.person().to_owned(),
                    since_ms: at.wall_ms,
                    key,
                });
                self.suspend();
                Ok(())
            }
            Statement::Unfreeze(_) | Statement::Lift(_) => {
                let lift = self.resume(first.statement(), statements, at, way)?;
                self.freezes.lift(lift);
                Ok(())
            }
            _ => {
                let document = self.in_force(&at).map(Installed::document);
                governance::authorise(document, cluster, statements, at.wall_ms)?;
                Ok(())
            }
        }
    }

    fn resume(
        &self,
        first: &Statement,
        statements: &[SignedStatement],
        at: Moment,
        way: Way,
    ) -> Result<Lift, RecordError> {
        let document = self.document(&at)?;
        let phase = self.freezes.phase(&at);
        let since_ms = match (first, way) {
            (Statement::Unfreeze(_), Way::FirstHand) => match phase {
                Phase::Running => return Err(FreezeError::NotFrozen.into()),
                Phase::Thawing { resumes_ms, .. } => {
                    return Err(FreezeError::Thawing { resumes_ms }.into());
                }
                Phase::Frozen { since_ms } => Some(since_ms),
            },
            _ => None,
        };
        let signed_ms = resuming_quorum(document, statements, since_ms, at.wall_ms)?;
        let delay_ms = document.authority().unfreeze.delay.as_ms();
        let lifted = match first {
            Statement::Lift(lift) => Lifted::Named(lift.freezes.clone()),
            _ => Lifted::Before(signed_ms),
        };
        Ok(Lift {
            lifted,
            at,
            resumes_ms: at.wall_ms.saturating_add(delay_ms),
        })
    }

    fn is_suspended(&self, key: &str, now: &Moment) -> bool {
        let installed = self.in_force(now);
        let mut suspended = self.suspended.iter().filter(|one| one.key == key);
        suspended.any(|one| installed.is_none_or(|now| !now.has_reinstated(&one.record)))
    }

    /// Has every document know whose word does not count.
    fn suspend(&mut self) {
        let all = self.suspended.iter();
        let all: Vec<_> = all.map(|one| (one.record, one.key.clone())).collect();
        if let Some(policies) = &mut self.policies {
            policies.suspend(&all);
        }
    }
}
