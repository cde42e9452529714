//! Accepts directly received restrictions and tracks which ones are active.
//!
//! A restriction blocks some payments from its acceptance until a policy version *lifts* it. The
//! [`RecordSet`] keeps lifted restrictions too, and gives each policy version
//! an index of those that apply under it.

use std::sync::Arc;

use super::RecordSet;
use super::evaluate::{Basis, Origin};
use crate::base::moment::Moment;
use crate::base::record_id::RecordId;
use crate::governance::error::GovernanceError;
use crate::governance::install::SignedDocument;
use crate::governance::records::restrictions::{check_chain, check_new};
use crate::governance::records::{
    AcceptedRestriction, GovernanceRecord, RecordError, RestrictionError, RestrictionStorage,
};
use crate::rules::document::restriction::{InForce, Restriction};

impl RecordSet {
    /// Returns a copy of this set with a directly received restriction added.
    ///
    /// # Errors
    /// [`RestrictionError`]. Resubmitting an active restriction succeeds and changes nothing.
    pub fn with_restriction(
        &self,
        signed: &SignedDocument,
        now: Moment,
    ) -> Result<Self, RestrictionError> {
        let installed = self.in_force(&now).ok_or(RecordError::NoPolicy)?;
        let id = RecordId::of_text(&signed.document);
        if installed.has_lifted(&id) {
            return Err(RestrictionError::Lifted);
        }

        let mut after = self.clone();
        if self.restricted.contains_key(&id) {
            return Ok(after);
        }
        let record = Arc::new(GovernanceRecord::Policy(signed.clone()));

        // Any other kind of document is refused with the parser's error.
        if record.restriction().is_none() {
            Restriction::parse(&signed.document).map_err(GovernanceError::from)?;
        }

        after.accept(id, &record, Basis::FirstHand(Origin::Coordinator), now)?;
        if let Some(new) = after.restricted.get(&id) {
            check_new(installed.document(), new, self.restrictions(&now))?;
        }
        after.index();
        Ok(after)
    }

    /// The restrictions that apply under the active policy, ordered by record id.
    pub fn restrictions(
        &self,
        now: &Moment,
    ) -> impl Iterator<Item = &AcceptedRestriction> + use<'_> {
        let installed = self.in_force(now);
        let all = self.restricted.iter();
        all.filter(move |(id, _)| installed.is_none_or(|installed| !installed.has_lifted(id)))
            .map(|(_, accepted)| accepted)
    }

    /// Parses and adds a restriction. Its signatures were checked first, so that no unauthenticated
    /// block list is parsed.
    pub(super) fn restrict(
        &mut self,
        record: &GovernanceRecord,
        guardian: Option<String>,
        at: Moment,
    ) -> Result<(), RecordError> {
        let (Some(signed), Some(policy)) = (record.restriction(), self.newest()) else {
            return Err(RecordError::NoPolicy);
        };
        let restriction = Restriction::parse(&signed.document).map_err(GovernanceError::from)?;
        check_chain(policy.document(), &restriction.cluster_id, &restriction.policy_id)?;

        let new = AcceptedRestriction {
            takes: RestrictionStorage::of(&restriction, signed.document.len()),
            restriction: Arc::new(restriction),
            guardian,
            since_ms: at.wall_ms,
        };
        self.restricted.insert(new.restriction.record, new);
        Ok(())
    }

    /// Attaches the applicable restrictions and the address book to the active and the pending
    /// version.
    pub(super) fn index(&mut self) {
        let before = core::mem::take(&mut self.indexed);
        for installed in self.chain.parsed_mut() {
            let all = self.restricted.values().map(|accepted| &accepted.restriction);
            let all = all.filter(|restriction| !installed.has_lifted(&restriction.record));
            let all: Vec<Arc<Restriction>> = all.cloned().collect();

            // An index is slow to build, so one with the same restrictions is reused.
            let mut known = self.indexed.iter().chain(&before);
            let same = known
                .find(|known| known.records().eq(all.iter().map(|restriction| restriction.record)));
            let index = same.map_or_else(|| Arc::new(InForce::new(all)), Arc::clone);
            self.indexed.push(Arc::clone(&index));

            installed.document.restrict(index);
            installed.document.set_address_index(Arc::clone(&self.addresses));
        }
    }
}
