//! The additions to address lists that a policy version vetoes.
//!
//! A version vetoes every waiting addition whose list's terms it changes. A party that learns of
//! the version late must veto the same additions as the nodes that received it in time.
//!
//! An *addition* puts recipients on a list after a wait. A list's *terms* are its definition and
//! the credentials of those who may add to it. A version's *attested time* is the time by which a
//! threshold of nodes say that they accepted it.

use std::sync::Arc;

use crate::base::moment::Moment;
use crate::base::record_id::RecordId;
use crate::governance::records::book::RecordSet;
use crate::rules::document::Document;
use crate::rules::document::address_book::index::AcceptedAddition;

impl RecordSet {
    /// Returns the waiting additions whose list, or whose list's `add` group, differs in `next`.
    pub(in crate::governance::records) fn vetoes(
        &self,
        next: &Document,
        now: Moment,
    ) -> Vec<&Arc<AcceptedAddition>> {
        self.with_changed_list(self.addresses.waiting(now), next, now)
    }

    /// Returns the ids of the additions that a version vetoes. If it is attested, it spares those
    /// whose wait had ended by its attested time: they wait here only because this party was down.
    pub(in crate::governance::records::book) fn vetoed_ids(
        &self,
        next: &Document,
        attested: Option<Moment>,
        now: Moment,
    ) -> Vec<RecordId> {
        let all = self.vetoes(next, now).into_iter();
        let all =
            all.filter(|addition| attested.is_none_or(|at| at.wall_ms < addition.effective_ms));
        all.map(|addition| addition.record).collect()
    }

    /// Returns the additions that a version vetoed at the other nodes, even if their wait has since
    /// ended here. The nodes accepted the version at `accepted_ms` and activated it at
    /// `effective_ms`.
    pub(in crate::governance::records::book) fn missed_vetoes(
        &self,
        next: &Document,
        accepted_ms: u64,
        effective_ms: u64,
        now: Moment,
    ) -> Vec<RecordId> {
        let was_waiting = |addition: &AcceptedAddition| {
            let accepted = self.accepted(&addition.record);
            let came_after_version =
                accepted.is_some_and(|(_, acceptance)| accepted_ms < acceptance.at.wall_ms);
            // An addition that came after the version survives if it takes effect first.
            let deadline_ms = if came_after_version { effective_ms } else { accepted_ms };
            addition.effective_ms > deadline_ms
        };

        let all = self.addresses.additions().iter();
        let vetoed = self.addresses.vetoed();
        let waiting =
            all.filter(|addition| was_waiting(addition) && !vetoed.contains(&addition.record));
        self.with_changed_list(waiting, next, now).iter().map(|addition| addition.record).collect()
    }

    /// Selects the additions whose list has other terms in `next` than in the policy in force.
    fn with_changed_list<'a>(
        &self,
        additions: impl Iterator<Item = &'a Arc<AcceptedAddition>>,
        next: &Document,
        now: Moment,
    ) -> Vec<&'a Arc<AcceptedAddition>> {
        let before =
            self.in_force(&now).map(|policy| policy.document().list_terms()).unwrap_or_default();
        let after = next.list_terms();
        let is_changed = |accepted: &&Arc<AcceptedAddition>| {
            let list = &accepted.addition.header.list;
            before.get(list) != after.get(list)
        };
        additions.filter(is_changed).collect()
    }
}
