//! The node's governance state: the policy in force, freezes and suspended credentials.
//!
//! A *governance record* is a signed policy version or an action, such as a freeze. The `book` is
//! the set of records that this node has accepted, and everything here is derived from it. An
//! *urgent* record, such as a freeze, applies before it is durable. A *tightening* is a version
//! that only permits less. A new or restored node is *catching up*: its records are provisional
//! until its peers or its operator vouch for them.

pub mod batch;
pub(crate) mod catch_up;
pub mod decision;
pub mod freezes;
pub mod load;
pub mod policies;
mod refused;
pub mod replication;
pub mod voting;

use std::sync::Arc;

use quorate_clock::Now;
use quorate_core::id::KeyId;
use quorate_policy::deposit::resolve_sender;
use quorate_policy::document::{Document, Wallet};
use quorate_policy::governance::{Installed, Phase};
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::quota_holders::NamedHolders;
use quorate_policy::records::addresses::AddressBookError;
use quorate_policy::records::{
    GovernanceRecord, RecordError, RecordId, RecordSet, RestrictionError,
};
use quorate_policy::transfers::initiator::authenticate;
use quorate_proto::v1::{self, FailureCode, FreezeState, PolicyState};

use self::catch_up::{CatchingUp, provisional_row};
use self::decision::Decision;
use self::replication::ReplicationState;
use crate::effects::Effects;
use crate::identity::LocalNode;
use crate::refusal::NodeRefusal;
use crate::rows::Change;
use crate::time::{NowExt as _, TimeSpan, WallTime};

/// Maximum number of freezes listed in a status.
const MAX_LISTED_FREEZES: usize = 32;

/// The governance records of this node.
#[derive(Debug)]
pub struct Governance {
    book: Arc<RecordSet>,
    /// Rows of urgent records that are not durable yet. The records are already in force.
    unwritten: Vec<Change>,
    replication: ReplicationState,
    /// Set while `book` is provisional.
    catching_up: Option<CatchingUp>,
}

impl Governance {
    pub(crate) fn new(book: RecordSet) -> Self {
        Self {
            book: Arc::new(book),
            unwritten: Vec::new(),
            replication: ReplicationState::default(),
            catching_up: None,
        }
    }

    /// The accepted governance records. They are provisional while [`Self::base`] is set.
    pub fn book(&self) -> &RecordSet {
        &self.book
    }

    /// Shares the governance records for use outside the state lock.
    pub fn shared(&self) -> Arc<RecordSet> {
        Arc::clone(&self.book)
    }

    /// A digest of all records, for comparison with other parties.
    pub fn digest(&self, now: Option<Now>) -> [u8; 32] {
        now.map_or_else(|| self.book.summary(), |now| self.book.digest(&now.into()))
    }

    pub(super) fn apply(&mut self, decision: &Decision) {
        self.book = Arc::new(decision.book.clone());
        self.replication.forget_refused();
    }

    /// The policy in force.
    ///
    /// # Errors
    /// `Denied` while there is none: nothing is allowed without a policy. `CatchingUp` while nobody
    /// has vouched for it.
    pub fn active(&self, now: &Now) -> Result<&Installed, NodeRefusal> {
        self.check_caught_up()?;
        self.book.in_force(&(*now).into()).ok_or_else(|| {
            let hint = "install a signed policy first";
            NodeRefusal::new(FailureCode::Denied, "this node has no policy", hint)
        })
    }

    /// The policy that authorises key operations; `None` before the first one, when the governors
    /// of the cluster file do.
    ///
    /// # Errors
    /// `CatchingUp`: a node that merely lacks the policy must not fall back to those governors.
    /// `Unavailable` while a tightening is due.
    pub fn authority(&self, now: &Now) -> Result<Option<&Document>, NodeRefusal> {
        self.check_no_due_tightening(*now)?;
        self.authority_for_stops(now)
    }

    /// Like [`Self::authority`], for a key retirement, which no pending version may delay.
    pub(crate) fn authority_for_stops(&self, now: &Now) -> Result<Option<&Document>, NodeRefusal> {
        self.check_caught_up()?;
        Ok(self.book.in_force(&(*now).into()).map(Installed::document))
    }

    /// Returns whether signing is stopped, which includes the delay of an unfreeze.
    pub fn frozen(&self, now: Now) -> bool {
        self.book.phase(&now.into()) != Phase::Running
    }

    /// The quota holders of each policy version, with the witnessed time from which they apply, in
    /// milliseconds. Oldest first.
    pub(super) fn named_holders(&self) -> Vec<(u64, NamedHolders)> {
        let mut holders: Vec<(u64, NamedHolders)> = Vec::new();
        // A version that the nodes have not certified yet has the effective time `u64::MAX`.
        for version in self.book.versions().iter().filter(|version| version.effective_ms < u64::MAX)
        {
            let accepted = Now::new(version.at.wall_ms, version.at.witnessed_ms);
            // This version supersedes earlier ones that were still pending.
            holders.retain(|(from_ms, _)| *from_ms <= accepted.witnessed_ms);
            let from = accepted.to_witnessed(WallTime::from_ms(version.effective_ms));
            holders.push((from.as_ms(), version.quota_holders.clone()));
        }
        holders
    }

    /// The key ids of all wallets in the newest policy.
    pub(crate) fn keys(&self) -> impl Iterator<Item = KeyId> {
        let newest = self.book.newest().map(Installed::document);
        newest
            .into_iter()
            .flat_map(|document| document.wallets().values())
            .map(|wallet| KeyId::from_bytes(wallet.key_id))
    }

    /// The time at which the first policy was signed.
    pub(super) fn first_signed_at(&self) -> Option<WallTime> {
        self.book.versions().first()?.signed_ms.map(WallTime::from_ms)
    }

    /// Retention of idempotency keys, which the policy calls `names`; unlimited without a policy.
    pub(super) fn key_retention(&self, now: Now) -> TimeSpan {
        let active = self.active(&now);
        active.map_or(TimeSpan::MAX, |active| TimeSpan::from_ms(active.document().names().as_ms()))
    }

    /// Describes the policy in force and any pending one, for the status.
    pub fn policy_state(&self, now: Now) -> PolicyState {
        let Some(active) = self.book.in_force(&now.into()) else {
            return PolicyState::default();
        };
        let pending = self.book.pending(&now.into());
        PolicyState {
            version: active.document().version(),
            hash: active.hash().as_bytes().to_vec().into(),
            effective_ms: active.effective_ms(),
            active: self.catching_up.is_none(),
            pending_version: pending.map_or(0, |pending| pending.document().version()),
        }
    }

    /// Describes the freezes in force, for the status.
    pub fn freeze_state(&self, now: Now) -> FreezeState {
        let now = now.into();
        let (since_ms, lifts_ms) = match self.book.phase(&now) {
            Phase::Running => return FreezeState::default(),
            Phase::Frozen { since_ms } => (since_ms, 0),
            Phase::Thawing { since_ms, resumes_ms } => (since_ms, resumes_ms),
        };

        let freezes = self.book.standing(&now);
        FreezeState {
            frozen: true,
            by: freezes.last().map(|last| last.by.clone()).unwrap_or_default(),
            since_ms,
            lifts_ms,
            standing: freezes
                .into_iter()
                .take(MAX_LISTED_FREEZES)
                .map(|freeze| v1::Standing {
                    record: id_bytes(&freeze.record),
                    by: freeze.by,
                    since_ms: freeze.since_ms,
                })
                .collect(),
        }
    }

    /// Lists the suspended credentials, for the status.
    pub fn suspended(&self, now: Now) -> Vec<v1::Suspended> {
        let now = now.into();
        let suspended = self.book.suspended(&now).map(|suspension| v1::Suspended {
            record: id_bytes(&suspension.record),
            person: suspension.holder.clone(),
            credential: suspension.credential.clone(),
            by: suspension.by.clone(),
            since_ms: suspension.since_ms,
        });
        suspended.collect()
    }

    /// Adds a retirement that was authorised against the key's own record.
    pub fn note_retirement(&mut self, action: GovernanceRecord, now: Now) {
        let mut book = self.book().clone();
        book.note_retirement(action, now.into());
        self.book = Arc::new(book);
    }

    /// Returns `rows`, preceded by the urgent rows that earlier writes failed to store.
    pub fn with_unwritten(&self, rows: &[Change]) -> Effects {
        let rows = [self.unwritten.as_slice(), rows].concat();
        match self.catching_up {
            Some(_) => rows.into_iter().map(provisional_row).collect::<Vec<_>>().into(),
            None => rows.into(),
        }
    }

    /// Returns whether urgent records are in force but not durable.
    pub const fn has_unwritten(&self) -> bool {
        !self.unwritten.is_empty()
    }

    /// Keeps urgent rows whose write failed, for the next write.
    pub fn keep_unwritten(&mut self, rows: Vec<Change>) {
        self.unwritten.extend(rows);
    }

    /// Notes that the rows of [`Self::with_unwritten`] are durable.
    pub fn mark_written(&mut self) {
        self.unwritten.clear();
    }

    /// Checks that an intent is for this cluster and signed by an initiator of the active policy.
    pub fn check_origin(
        &self,
        local: &LocalNode,
        now: Now,
        signed: &SignedIntent,
    ) -> Result<(), NodeRefusal> {
        let intent = signed.intent();
        if intent.cluster_id != local.cluster.cluster_id.as_str() {
            return Err(NodeRefusal::denied("the intent is for another cluster"));
        }

        let active = self.active(&now)?;
        if authenticate(active.document(), signed) {
            return Ok(());
        }
        let message = "the intent is not signed by an initiator of the active policy";
        Err(NodeRefusal::new(
            FailureCode::NotAuthorised,
            message,
            "sign it with a key that the policy names",
        ))
    }
}

/// Finds the policy's wallet for an intent.
pub fn wallet_of<'d>(document: &'d Document, intent: &Intent) -> Result<&'d Wallet, NodeRefusal> {
    let named = resolve_sender(document, intent).ok().map(|sender| sender.wallet);
    let named = named.filter(|wallet| {
        wallet.key_id == intent.key_id && wallet.chain.to_string() == intent.chain
    });
    named.ok_or_else(|| NodeRefusal::unknown("a wallet of that name with that key on that chain"))
}

fn id_bytes(record: &RecordId) -> prost::bytes::Bytes {
    record.as_bytes().to_vec().into()
}

fn restriction_refused(error: &RestrictionError) -> NodeRefusal {
    let (code, hint) = match error {
        RestrictionError::Record(_) => (
            FailureCode::NotAuthorised,
            "a restriction needs one guardian's signature or the quorum for a tightening",
        ),
        _ => (FailureCode::Denied, "the current restrictions remain in force"),
    };
    NodeRefusal::new(code, error.to_string(), hint)
}

fn address_record_refused(error: &AddressBookError) -> NodeRefusal {
    let (code, hint) = match error {
        AddressBookError::Signatures { .. } => {
            (FailureCode::NotAuthorised, "have it signed by people who maintain the list")
        }
        _ => (FailureCode::Denied, "this node's address book is unchanged"),
    };
    NodeRefusal::new(code, error.to_string(), hint)
}

fn record_refused(error: &RecordError) -> NodeRefusal {
    let (code, hint) = match error {
        RecordError::Policy(_) => (
            FailureCode::NotAuthorised,
            "have it signed by the governors the active policy asks for, on top of the active version",
        ),
        RecordError::WaitsHere { .. } => (
            FailureCode::NotYet,
            "retry once this node has been running for the policy's full delay",
        ),
        RecordError::Freeze(_)
        | RecordError::KeyOperation(_)
        | RecordError::UnknownCredential { .. } => (
            FailureCode::NotAuthorised,
            "one person of a freeze group stops or suspends, a quorum of the unfreeze clause resumes",
        ),
        RecordError::NoPolicy => (FailureCode::Denied, "install a signed policy first"),
        RecordError::Lifted => (FailureCode::Conflict, "sign a new freeze if signing must stop"),
        RecordError::Suspended { .. } => (FailureCode::Conflict, "no action is needed"),
        RecordError::Full => (FailureCode::Limit, "no action is needed"),
    };
    NodeRefusal::new(code, error.to_string(), hint)
}
