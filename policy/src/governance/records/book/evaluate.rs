//! The rules for accepting a governance record: a signed decision, such as a policy version or a
//! freeze, that each *party* (a node or the coordinator) evaluates for itself.
//!
//! An evaluation reads this party's set of governance records, and returns an
//! [`Acceptance`] or a refusal. It changes nothing. Its [`Basis`] says how the record reached this
//! party: first-hand, or through other nodes. A record is *attested* if a threshold of nodes state
//! that they accepted it; at least one of them is honest.
//!
//! A *version* is a policy version. An *addition* extends an address list after a wait. The list's
//! *terms* include its definition and the credentials of those who may add to it.
//!
//! # Invariants
//!
//! 1. **Only attestations backdate a record.** Its delay starts now, or at the attested time
//!    ([`basis`]).
//! 2. **Late delivery defeats no freeze, suspension or address removal.** Their signatures may have
//!    expired. Any other first-hand record needs signatures that are valid now ([`basis`]).
//! 3. **The policy in force decides who may sign a record that is not attested.** An attested
//!    record may rest on the version that its attesters applied ([`authority`]).
//! 4. **A node never replaces a version that it has activated.** A new version succeeds the one in
//!    force, and a vetoed version returns only if the cluster has put it into force ([`versions`],
//!    [`super::voting`]).
//! 5. **An unfreeze lifts only freezes that its quorum could know of, and a suspension hits the key
//!    that its signer meant** ([`actions`]).
//! 6. **An addition takes effect only if its list's terms stay the same during its wait**, whether
//!    the version that changes them arrives first ([`addresses`]) or second ([`vetoes`]).
//! 7. **Quotas on stored records never refuse an attested one.** Parties fill their quotas in
//!    different orders, and must still end with the same records ([`quotas`]).

mod actions;
mod addresses;
mod authority;
pub(super) mod basis;
mod quotas;
mod versions;
mod vetoes;

use std::sync::Arc;

pub(super) use self::actions::suspended_key;
pub(super) use self::basis::Basis;
pub use self::basis::Origin;
pub(super) use self::quotas::MAX_UNLIFTED_FREEZES;
pub(super) use self::versions::version_effect;
use super::RecordSet;
use crate::base::moment::Moment;
use crate::base::record_id::RecordId;
use crate::governance::install::SignedDocument;
use crate::governance::quorum::SignatureCheck;
use crate::governance::records::acceptance::Effect;
use crate::governance::records::addresses::AddressBookError;
use crate::governance::records::{Acceptance, GovernanceRecord, RecordError};
use crate::rules::statement::StatementKind;

impl RecordSet {
    /// Like [`Self::submit`], for a record from the coordinator.
    ///
    /// # Errors
    /// [`RecordError`].
    pub fn with(&self, record: GovernanceRecord, now: Moment) -> Result<Self, RecordError> {
        self.submit(record, Origin::Coordinator, now)
    }

    /// Returns a copy of this set with a directly received record added. The record is evaluated
    /// under the current policy and suspensions, and its delay starts now.
    ///
    /// # Errors
    /// [`RecordError`]. Resubmitting an accepted governance action succeeds and changes nothing.
    pub fn submit(
        &self,
        record: GovernanceRecord,
        origin: Origin,
        now: Moment,
    ) -> Result<Self, RecordError> {
        if let Some(signed) = record.restriction() {
            return Ok(self.with_restriction(signed, now)?);
        }
        if let (GovernanceRecord::Policy(signed), Some(_)) = (&record, record.address_kind()) {
            return Ok(self.with_address_record(signed, origin, now)?);
        }

        // A known action changes nothing. A known version is evaluated again, which refuses it.
        let id = record.id();
        let mut after = self.clone();
        if matches!(record, GovernanceRecord::Policy(_)) || !self.has_accepted(&id) {
            after.accept(id, &Arc::new(record), Basis::FirstHand(origin), now)?;
            after.index();
        }
        Ok(after)
    }

    /// Like [`Self::submit`], for an addition or a removal.
    ///
    /// # Errors
    /// [`AddressBookError`]. Resubmitting an accepted record succeeds and changes nothing, unless
    /// it was vetoed. [`Self::check_stop`] tells whether a removal is in force.
    pub fn with_address_record(
        &self,
        signed: &SignedDocument,
        origin: Origin,
        now: Moment,
    ) -> Result<Self, AddressBookError> {
        let id = RecordId::of_text(&signed.document);
        if self.addresses.vetoed().contains(&id) {
            return Err(AddressBookError::Vetoed);
        }

        let mut after = self.clone();
        if !self.has_accepted(&id) {
            let record = Arc::new(GovernanceRecord::Policy(signed.clone()));
            let basis = Basis::FirstHand(origin);
            let evaluation = Evaluation { records: self, id, record: &record, basis, now };
            let acceptance = evaluation.acceptance(evaluation.address_record(signed)?);
            after.apply(id, &record, acceptance)?;
            after.index();
        }
        Ok(after)
    }

    /// Evaluates a record and applies it. If it is refused, nothing has changed.
    pub(super) fn accept(
        &mut self,
        id: RecordId,
        record: &Arc<GovernanceRecord>,
        basis: Basis,
        now: Moment,
    ) -> Result<(), RecordError> {
        let acceptance = self.evaluate(id, record, basis, now)?;
        self.apply(id, record, acceptance)
    }

    /// Decides whether a record is accepted, and with what effect.
    pub(super) fn evaluate(
        &self,
        id: RecordId,
        record: &GovernanceRecord,
        basis: Basis,
        now: Moment,
    ) -> Result<Acceptance, RecordError> {
        let evaluation = Evaluation { records: self, id, record, basis, now };
        Ok(evaluation.acceptance(evaluation.effect()?))
    }

    /// Evaluates a policy version as the successor of `base`, whatever has followed `base` here.
    /// It serves a party that copies the nodes' history, so invariant 4 does not apply.
    pub(super) fn evaluate_after(
        &self,
        base: &RecordId,
        id: RecordId,
        record: &GovernanceRecord,
        basis: Basis,
        now: Moment,
    ) -> Result<Acceptance, RecordError> {
        let signed = record.version().ok_or(RecordError::NoPolicy)?;
        let evaluation = Evaluation { records: self, id, record, basis, now };
        Ok(evaluation.acceptance(evaluation.version_after(base, signed)?))
    }
}

/// The inputs of the decision on one record.
struct Evaluation<'a> {
    records: &'a RecordSet,
    id: RecordId,
    record: &'a GovernanceRecord,
    basis: Basis,
    now: Moment,
}

impl Evaluation<'_> {
    /// Applies the rules for the record's kind.
    fn effect(&self) -> Result<Effect, RecordError> {
        let record = self.record;
        match record {
            // `Policy` holds any signed document: a version, an address record or a restriction.
            GovernanceRecord::Policy(signed) if record.version().is_some() => self.version(signed),
            GovernanceRecord::Policy(signed) if record.address_kind().is_some() => {
                Ok(self.address_record(signed)?)
            }
            GovernanceRecord::Policy(signed) => self.restriction(signed),
            GovernanceRecord::Action(_) if record.kind() == StatementKind::Retire => {
                self.retirement()
            }
            GovernanceRecord::Action(_) => self.action(),
        }
    }

    fn acceptance(&self, effect: Effect) -> Acceptance {
        Acceptance { at: self.delay_start(), decided: self.now, effect }
    }

    fn delay_start(&self) -> Moment {
        self.basis.delay_start(self.now)
    }

    fn signature_check(&self) -> SignatureCheck {
        self.basis.signature_check(self.record, self.now)
    }
}
