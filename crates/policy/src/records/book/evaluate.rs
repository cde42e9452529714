//! The rules for accepting a governance record.

mod addresses;

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Book, suspended_keys};
use crate::document::{Document, MAX_GUARDIANS, Voter};
use crate::governance::{
    FreezeError, GovernanceError, Installed, OrderError, Phase, SignatureCheck, SignedDocument,
    Succession, authorise_under, check_freeze_group_member, check_freezer, check_unfreeze_quorum,
    install_after,
};
use crate::records::acceptance::Effect;
use crate::records::chain::id_of;
use crate::records::restrictions::signer;
use crate::records::{Acceptance, Moment, Record, RecordError, RecordId};
use crate::statement::{MAX_LIFTED, SignedStatement, Statement, StatementKind, Suspend};

/// The maximum number of unlifted freezes. The first one already stops signing.
pub(super) const MAX_UNLIFTED_FREEZES: usize = 256;

/// The maximum number of unlifted freezes per guardian, so that one unfreeze can name those of all
/// guardians.
const MAX_FREEZES_PER_GUARDIAN: usize = MAX_LIFTED / MAX_GUARDIANS;

/// The maximum number of suspensions of one key that are accepted without a threshold of
/// attestations. Partitioned nodes may each have accepted a different one.
const MAX_SUSPENSIONS_PER_KEY: usize = 4;

/// The source of a record that a party receives directly, not by replication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Origin {
    /// The coordinator, or a client of it.
    Coordinator,
    /// The node's own host. A higher version need not continue the node's own; it then counts as a
    /// loosening. That ends a fork.
    Host,
    /// The node's own host, with suspensions ignored for a freeze, a suspension or a policy
    /// version.
    HostDespiteSuspension,
}

/// The grounds on which a record is evaluated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Basis {
    FirstHand(Origin),
    /// Fewer attestations than the threshold, or the node operator's assurance. Treated like a
    /// record from the host, but signatures may have expired.
    Unconfirmed,
    /// A threshold of attestations, as of the attested time.
    Attested(Moment),
    /// Like `Attested`, at a coordinator. It follows the nodes, so it ignores its own suspensions.
    Mirrored(Moment),
}

impl Basis {
    const fn attested(self) -> Option<Moment> {
        match self {
            Self::Attested(at) | Self::Mirrored(at) => Some(at),
            Self::FirstHand(_) | Self::Unconfirmed => None,
        }
    }

    /// Returns the time up to which applied suspensions count against the record; `None` if none
    /// do.
    fn suspensions_until(self, record: &Record) -> Option<u64> {
        match self {
            Self::FirstHand(Origin::HostDespiteSuspension)
                if record.only_stops() && record.address_kind().is_none()
                    || record.version().is_some() =>
            {
                None
            }
            Self::FirstHand(_) | Self::Unconfirmed => Some(u64::MAX),
            // An honest node has accepted it, and dropping it would loosen the policy.
            Self::Attested(_) if only_restricts(record) => None,
            Self::Attested(at) => Some(at.wall_ms),
            Self::Mirrored(_) => None,
        }
    }

    fn signature_check(self, record: &Record, now: Moment) -> SignatureCheck {
        match self {
            // A delay must not defeat a freeze, a suspension or a removal.
            Self::FirstHand(_) if !record.only_stops() => SignatureCheck::Fresh(now.wall_ms),
            _ => SignatureCheck::AllowExpired(now.wall_ms),
        }
    }
}

fn only_restricts(record: &Record) -> bool {
    record.only_stops() || record.restriction().is_some()
}

impl Book {
    /// Like [`Self::submit`], for a record from the coordinator.
    ///
    /// # Errors
    /// [`RecordError`].
    pub fn with(&self, record: Record, now: Moment) -> Result<Self, RecordError> {
        self.submit(record, Origin::Coordinator, now)
    }

    /// Returns a copy of the book with a directly received record added. The record is evaluated
    /// under the current policy and suspensions, and its delay starts now.
    ///
    /// # Errors
    /// [`RecordError`]. Resubmitting an accepted governance action succeeds and changes nothing.
    pub fn submit(&self, record: Record, origin: Origin, now: Moment) -> Result<Self, RecordError> {
        if let Some(signed) = record.restriction() {
            return Ok(self.with_restriction(signed, now)?);
        }
        if let (Record::Policy(signed), Some(_)) = (&record, record.address_kind()) {
            return Ok(self.with_address_record(signed, origin, now)?);
        }
        let id = record.id();
        let mut after = self.clone();
        if matches!(record, Record::Policy(_)) || !self.follows(&id) {
            after.accept(id, &Arc::new(record), Basis::FirstHand(origin), now)?;
            after.index();
        }
        Ok(after)
    }

    /// Evaluates a record and applies it. If it is refused, nothing has changed.
    pub(super) fn accept(
        &mut self,
        id: RecordId,
        record: &Arc<Record>,
        basis: Basis,
        now: Moment,
    ) -> Result<(), RecordError> {
        let acceptance = self.evaluate(id, record, basis, now)?;
        self.apply(id, record, acceptance)
    }

    pub(super) fn evaluate(
        &self,
        id: RecordId,
        record: &Record,
        basis: Basis,
        now: Moment,
    ) -> Result<Acceptance, RecordError> {
        let evaluation = self.evaluation(id, record, basis, now);
        let effect = match record {
            Record::Policy(signed) if record.version().is_some() => evaluation.version(signed)?,
            Record::Policy(signed) if record.address_kind().is_some() => {
                evaluation.address_record(signed)?
            }
            _ => evaluation.under_any_policy()?,
        };
        Ok(evaluation.accepted(effect))
    }

    /// Evaluates a policy version as the successor of `base`, whatever has followed `base` here.
    pub(super) fn evaluate_after(
        &self,
        base: &RecordId,
        (id, record): (RecordId, &Record),
        basis: Basis,
        now: Moment,
    ) -> Result<Acceptance, RecordError> {
        let signed = record.version().ok_or(RecordError::NoPolicy)?;
        let evaluation = self.evaluation(id, record, basis, now);
        let next = evaluation.successor(Some(&self.chain.installed(base)?), signed)?;
        Ok(evaluation.accepted(evaluation.effect_of(Some(*base), &next)))
    }

    fn evaluation<'a>(
        &'a self,
        id: RecordId,
        record: &'a Record,
        basis: Basis,
        now: Moment,
    ) -> Evaluation<'a> {
        Evaluation {
            book: self,
            id,
            record,
            basis,
            when: basis.signature_check(record, now),
            at: basis.attested().unwrap_or(now),
            now,
        }
    }

    /// Returns a version with the suspensions applied up to `until_ms`, or with none.
    pub(super) fn with_suspensions(
        &self,
        installed: &Arc<Installed>,
        until_ms: Option<u64>,
    ) -> Arc<Installed> {
        let mut installed = Arc::clone(installed);
        if !self.suspended.is_empty() {
            let until = |until_ms| suspended_keys(&self.suspended, &installed, until_ms);
            let keys = until_ms.map_or_else(BTreeSet::new, until);
            Arc::make_mut(&mut installed).document.suspend(keys);
        }
        installed
    }
}

pub(super) const fn version_effect(
    base: Option<RecordId>,
    next: &Installed,
    vetoes: Vec<RecordId>,
) -> Effect {
    Effect::Version { base, change: next.change(), effective_ms: next.effective_ms(), vetoes }
}

/// The key that a suspension names under a policy.
pub(super) fn suspended_key(document: &Document, suspend: &Suspend) -> Result<String, RecordError> {
    let key = document.suspendable(&suspend.holder, &suspend.suspended);
    key.map(|key| key.material()).ok_or_else(|| RecordError::UnknownCredential {
        holder: suspend.holder.clone(),
        credential: suspend.suspended.clone(),
    })
}

/// The evaluation of one record.
struct Evaluation<'a> {
    book: &'a Book,
    id: RecordId,
    record: &'a Record,
    basis: Basis,
    when: SignatureCheck,
    /// The start of the record's delay.
    at: Moment,
    now: Moment,
}

impl Evaluation<'_> {
    const fn accepted(&self, effect: Effect) -> Acceptance {
        Acceptance { at: self.at, decided: self.now, effect }
    }

    const fn is_first_hand(&self) -> bool {
        matches!(self.basis, Basis::FirstHand(_))
    }

    /// A version is evaluated under the present policy, so it never replaces one that was applied.
    fn version(&self, signed: &SignedDocument) -> Result<Effect, RecordError> {
        let chain = &self.book.chain;
        let reached_ms = chain.reached(&self.now);
        let (current, waiting) = (chain.in_force(reached_ms), chain.pending(reached_ms));
        // This covers a vetoed version, which must not come back.
        if let Some(known) = chain.versions().iter().rfind(|it| id_of(&it.hash) == self.id) {
            let version = known.version;
            return Err(GovernanceError::AlreadyInstalled { version }.into());
        }
        let next = self.successor(current, signed).and_then(|next| {
            waiting.map_or(Ok(()), |waiting| waiting.check_veto(&next))?;
            Ok(next)
        });
        match (next, waiting) {
            (Ok(next), _) => Ok(self.effect_of(current.map(|it| id_of(it.hash())), &next)),
            // Other nodes have applied the pending version, so this may be its successor.
            (Err(_), Some(waiting)) if waiting.effective_ms() <= self.now.wall_ms => {
                let effective_ms = waiting.effective_ms();
                Err(RecordError::WaitsHere { effective_ms })
            }
            (Err(error), _) => Err(error.into()),
        }
    }

    fn effect_of(&self, base: Option<RecordId>, next: &Installed) -> Effect {
        let vetoes = self.book.vetoed_ids(next.document(), self.basis.attested(), self.now);
        version_effect(base, next, vetoes)
    }

    fn successor(
        &self,
        current: Option<&Arc<Installed>>,
        signed: &SignedDocument,
    ) -> Result<Installed, GovernanceError> {
        let succession = match self.basis {
            Basis::FirstHand(Origin::Coordinator) => Succession::Next,
            _ => Succession::Any,
        };
        let current = current.map(|current| self.policy(current));
        let (current, cluster) = (current.as_deref(), &self.book.cluster);
        install_after(current, cluster, signed, succession, self.when, self.at.wall_ms)
    }

    fn policy(&self, installed: &Arc<Installed>) -> Arc<Installed> {
        let until_ms = self.basis.suspensions_until(self.record);
        self.book.with_suspensions(installed, until_ms)
    }

    /// Returns the version that was active here at a past time; never a pending one.
    fn policy_at(&self, at_ms: u64) -> Option<RecordId> {
        let chain = &self.book.chain;
        chain.id_at(at_ms.min(chain.reached(&self.now)))
    }

    /// Evaluates a restriction or a governance action.
    fn under_any_policy(&self) -> Result<Effect, RecordError> {
        let present = self.book.in_force(&self.now).map(|it| id_of(it.hash()));
        let Some(present) = present else {
            return match self.record.kind() {
                StatementKind::Retire => self.retirement(None),
                _ => Err(RecordError::NoPolicy),
            };
        };
        let outcome = self.under_each_policy(present, |document| self.under(document));
        if self.record.kind() == StatementKind::Retire && self.predates_first_policy() {
            return outcome.or_else(|_| self.retirement(None));
        }
        outcome
    }

    /// Returns whether the record is attested as of a time when the first governors still decided.
    fn predates_first_policy(&self) -> bool {
        let first = self.book.chain.ids().next().and_then(|id| self.book.accepted(&id));
        self.basis.attested().zip(first).is_some_and(|(at, (_, it))| at.wall_ms < it.at.wall_ms)
    }

    /// Runs a check under the current policy. An attested record may also be valid under the policy
    /// of its attested time, because nodes activate versions at slightly different times.
    fn under_each_policy<T, E: From<RecordError>>(
        &self,
        present: RecordId,
        check: impl Fn(&Document) -> Result<T, E>,
    ) -> Result<T, E> {
        let mut candidates = Vec::new();
        if let Some(at) = self.basis.attested() {
            candidates.extend(self.policy_at(at.wall_ms));
            if only_restricts(self.record) {
                // A hostile node can attest a time after its signer was removed.
                candidates.extend(self.policy_at(self.record.signed_ms()));
                candidates.extend(self.book.chain.ids().next_back());
            }
        }
        candidates.push(present);
        candidates.dedup();
        let mut first_error = None;
        for id in candidates {
            let policy = self.policy(&self.book.chain.installed(&id)?);
            match check(policy.document()) {
                Ok(effect) => return Ok(effect),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(first_error.unwrap_or_else(|| RecordError::NoPolicy.into()))
    }

    fn under(&self, document: &Document) -> Result<Effect, RecordError> {
        if let Some(signed) = self.record.restriction() {
            let guardian = signer(document, &self.id, signed, self.when)?;
            return Ok(Effect::Restriction { guardian });
        }
        let first = self.record.statements().first().ok_or(OrderError::Empty)?;
        match first.statement() {
            Statement::Freeze(_) => self.freeze(document, first),
            Statement::Suspend(suspend) => self.suspension(document, first, suspend),
            Statement::Unfreeze(_) | Statement::Lift(_) => self.unfreeze(document),
            _ => self.retirement(Some(document)),
        }
    }

    fn freeze(&self, document: &Document, signed: &SignedStatement) -> Result<Effect, RecordError> {
        check_freezer(document, signed, self.when)?;
        let (freezes, by) = (&self.book.freezes, signed.person());
        if self.is_first_hand() && freezes.is_named(&self.id) {
            return Err(RecordError::Lifted);
        }
        let is_full = || {
            freezes.unlifted().count() >= MAX_UNLIFTED_FREEZES
                || document.guardian(by).is_some()
                    && freezes.count_unlifted_by(by) >= MAX_FREEZES_PER_GUARDIAN
        };
        if self.basis.attested().is_none() && is_full() {
            return Err(RecordError::Full);
        }
        let dated_ms = self.at.wall_ms;
        Ok(Effect::Freeze { dated_ms })
    }

    fn suspension(
        &self,
        document: &Document,
        signed: &SignedStatement,
        suspend: &Suspend,
    ) -> Result<Effect, RecordError> {
        check_freeze_group_member(document, signed, self.when)?;
        let key = self.target(document, suspend)?;
        // Earlier releases let a machine suspend others, and records that they attested stay valid.
        if self.basis.attested().is_some() {
            return Ok(Effect::Suspension { key });
        }
        let name = signed.person();
        if matches!(document.voter(name), Some(Voter::Machine(_))) && suspend.holder != name {
            let name = name.to_owned();
            return Err(FreezeError::NotEntitled { name }.into());
        }
        let most = if self.is_first_hand() { 1 } else { MAX_SUSPENSIONS_PER_KEY };
        // One that a pending version reinstates has ended, and must not keep out its successor.
        let same = self.book.lasting_suspensions().filter(|one| one.key == key);
        if same.count() >= most {
            return Err(RecordError::Suspended {
                holder: suspend.holder.clone(),
                credential: suspend.suspended.clone(),
            });
        }
        Ok(Effect::Suspension { key })
    }

    /// Returns the key to suspend. An expired statement refers to the key that had the name while
    /// the statement was valid, not to a later replacement.
    fn target(&self, document: &Document, suspend: &Suspend) -> Result<String, RecordError> {
        let last_ms = self.record.last_ms();
        let then = self.policy_at(last_ms).filter(|_| last_ms < self.at.wall_ms);
        let then = then.map(|id| self.book.chain.installed(&id)).transpose()?;
        let key = then.and_then(|then| suspended_key(then.document(), suspend).ok());
        key.map_or_else(|| suspended_key(document, suspend), Ok)
    }

    fn unfreeze(&self, document: &Document) -> Result<Effect, RecordError> {
        let names_none = self.record.kind() == StatementKind::Unfreeze;
        let since_ms = match self.book.phase(&self.now) {
            _ if !(names_none && self.is_first_hand()) => None,
            Phase::Running => return Err(FreezeError::NotFrozen.into()),
            Phase::Thawing { resumes_ms, .. } => {
                return Err(FreezeError::Thawing { resumes_ms }.into());
            }
            Phase::Frozen { since_ms } => Some(since_ms),
        };
        let signed_ms =
            check_unfreeze_quorum(document, self.record.statements(), since_ms, self.when)?;
        let delay_ms = document.authority().unfreeze.delay.as_ms();
        Ok(Effect::Unfreeze {
            before_ms: signed_ms.min(self.at.wall_ms),
            resumes_ms: self.at.wall_ms.saturating_add(delay_ms),
        })
    }

    fn retirement(&self, document: Option<&Document>) -> Result<Effect, RecordError> {
        let (cluster, statements) = (&self.book.cluster, self.record.statements());
        authorise_under(document, cluster, statements, self.when)?;
        Ok(Effect::Retirement)
    }
}
