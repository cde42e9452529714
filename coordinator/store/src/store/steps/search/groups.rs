//! Groups conflicting requests into payments.
//!
//! A payment is listed under its primary version, see [`Member::supersedes`]. A request that reuses
//! a nonce to pay another recipient is a payment of its own, so that no signed transfer is hidden.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use super::{
    member::{self, Member},
    shown,
};
use crate::store::{
    RequestId, StoreError,
    search::{Payment, Version},
    sql::Database,
    steps::conflicts,
    versions::{ConflictQuery, ConflictingRequest},
};

/// The requests read for one page, each read once.
pub(super) struct Groups<'a> {
    db: &'a dyn Database,
    members: BTreeMap<RequestId, Rc<Member>>,
    conflicts: BTreeMap<RequestId, Rc<[ConflictingRequest]>>,
    primaries: BTreeMap<RequestId, Rc<Member>>,
}

impl<'a> Groups<'a> {
    pub(super) const fn new(db: &'a dyn Database) -> Self {
        Self {
            db,
            members: BTreeMap::new(),
            conflicts: BTreeMap::new(),
            primaries: BTreeMap::new(),
        }
    }

    /// Reads requests and returns them in the same order.
    pub(super) fn load(&mut self, payments: Vec<Payment>) -> Result<Vec<Rc<Member>>, StoreError> {
        let ids: Vec<RequestId> = payments.iter().map(|payment| payment.id).collect();
        for member in member::load(self.db, payments)? {
            self.members.insert(member.payment.id, Rc::new(member));
        }
        let members = ids.iter().filter_map(|id| self.members.get(id));
        Ok(members.cloned().collect())
    }

    fn conflicts(&mut self, member: &Member) -> Result<Rc<[ConflictingRequest]>, StoreError> {
        let id = member.payment.id;
        if !member.has_conflicts {
            return Ok(Rc::default());
        }
        if let Some(known) = self.conflicts.get(&id) {
            return Ok(Rc::clone(known));
        }

        let found: Rc<[_]> = conflicts::find(self.db, &ConflictQuery::Stored(id))?.into();
        let unread = found.iter().filter(|other| !self.members.contains_key(&other.id));
        let places: Vec<_> = unread.map(|other| other.place).collect();
        let (payments, _) = shown::payments(self.db, &places)?;
        self.load(payments)?;
        self.conflicts.insert(id, Rc::clone(&found));
        Ok(found)
    }

    /// Returns the conflicting requests that are indexed. Archived ones are not.
    fn rivals(&mut self, member: &Member) -> Result<Vec<Rc<Member>>, StoreError> {
        let conflicts = self.conflicts(member)?;
        let members = conflicts.iter().filter_map(|other| self.members.get(&other.id));
        Ok(members.cloned().collect())
    }

    /// Returns the version under which the payment of a request is listed.
    pub(super) fn primary(&mut self, member: &Rc<Member>) -> Result<Rc<Member>, StoreError> {
        if let Some(known) = self.primaries.get(&member.payment.id) {
            return Ok(Rc::clone(known));
        }

        let rivals = self.rivals(member)?;
        let ids = BTreeSet::from_iter(rivals.iter().chain([member]).map(|other| other.payment.id));

        // It is the first rival that supersedes the request, and that none of its own rivals rules out.
        let mut primary = member;
        for candidate in rivals.iter().filter(|rival| rival.supersedes(member)) {
            let others = self.rivals(candidate)?;
            // Two Bitcoin transactions can each conflict with a third and still both be confirmed.
            let may_both_confirm = |other: &Member| {
                member.may_be_signed() && other.may_be_signed() && !ids.contains(&other.payment.id)
            };
            if !others.iter().any(|other| other.supersedes(candidate) || may_both_confirm(other)) {
                primary = candidate;
                break;
            }
        }

        self.primaries.insert(member.payment.id, Rc::clone(primary));
        Ok(Rc::clone(primary))
    }

    /// Returns all versions of the payment of a request, oldest first.
    pub(super) fn versions(&mut self, member: &Rc<Member>) -> Result<Vec<Rc<Member>>, StoreError> {
        let primary = self.primary(member)?;
        let mut versions = vec![Rc::clone(member), Rc::clone(&primary)];
        for rival in self.rivals(&primary)? {
            if self.primary(&rival)?.payment.id == primary.payment.id {
                versions.push(rival);
            }
        }
        versions.sort_by_key(|version| version.place);
        versions.dedup_by_key(|version| version.place);
        Ok(versions)
    }

    /// Returns a request with its versions, approvers and conflicts filled in.
    pub(super) fn describe(&mut self, member: &Rc<Member>) -> Result<Payment, StoreError> {
        let mut payment = member.payment.clone();
        let mut approvers = BTreeSet::new();
        for other in self.versions(member)? {
            let version = self.version(&other);
            if version.id == payment.id || (other.may_be_signed() && other.totals == member.totals)
            {
                approvers.extend(version.approvers.iter().cloned());
            }
            payment.versions.push(version);
        }
        payment.approvers = approvers.into_iter().collect();

        let conflicts = self.conflicts(member)?;
        let ids = conflicts.iter().map(|other| other.id);
        let is_version = |id: &RequestId| payment.versions.iter().any(|other| other.id == *id);
        payment.conflicts_with = ids.filter(|id| !is_version(id)).collect();
        Ok(payment)
    }

    fn version(&self, member: &Member) -> Version {
        let payment = &member.payment;
        let source = self.approval_source(member);
        let approvers = &source.unwrap_or(member).approvers;
        Version {
            id: payment.id,
            state: payment.state,
            idempotency_key: payment.idempotency_key.clone(),
            created_ms: payment.created_ms,
            transfers: payment.transfers.clone(),
            transaction_hash: member.transaction_hash.clone(),
            approvers: approvers.iter().cloned().collect(),
            approvals_from: source.map(|source| source.payment.id),
        }
    }

    /// For a replacement that was signed without approvals of its own, returns the approved request
    /// that it repeats or cancels.
    fn approval_source(&self, member: &Member) -> Option<&Member> {
        if !member.may_be_signed() || !member.approvers.is_empty() {
            return None;
        }
        let replaced = |other: &Member| self.members.get(&other.replaces?).map(Rc::as_ref);
        core::iter::successors(replaced(member), |other| replaced(other))
            .take(self.members.len())
            .filter(|earlier| member.totals.is_empty() || earlier.totals == member.totals)
            .find(|earlier| !earlier.approvers.is_empty())
    }
}
