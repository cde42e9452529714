//! Decides whether a *stop* is in force: a freeze, a suspension, a restriction, a removal from an
//! address list or a key retirement.
//!
//! A stop is in force if this party applies it and has accepted no record that ends it, not even
//! one that still waits. Acceptance is a separate question: replication accepts ended stops, so
//! that all parties keep the same records.

use super::evaluate::suspended_key;
use super::{RecordSet, Suspension};
use crate::base::moment::Moment;
use crate::base::record_id::RecordId;
use crate::governance::records::GovernanceRecord;
use crate::governance::records::addresses::AddressRecord;
use crate::rules::statement::{SignedStatement, Statement, Suspend};

/// The reason why a stop is not in force.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StopError {
    /// The party has not accepted the stop.
    #[error("the stop was not accepted")]
    NotAccepted,
    /// An unfreeze lifts the freeze.
    #[error("this freeze has ended: an unfreeze has lifted it, or will after its delay")]
    Unfrozen,
    /// A policy version reinstates the credential.
    #[error(
        "this suspension has ended: a policy version has reinstated the credential, or will after its delay"
    )]
    Reinstated,
    /// The suspended key is no longer the one that the credential's name stands for.
    #[error("this suspension has ended: the credential now has another key")]
    KeyReplaced,
    /// A policy version lifts the restriction.
    #[error("this restriction has ended: a policy version has lifted it, or will after its delay")]
    Lifted,
    /// An addition overrides the removal for at least one recipient.
    #[error("this removal has ended: another addition lists one of its recipients")]
    AddedAgain,
    /// The removal of a whole addition leaves one of its recipients listed.
    #[error("this removal covers only its addition: another one lists one of the same recipients")]
    StillListed,
    /// The removal names an addition of another list.
    #[error("this removal does not remove an addition that it names: that is in another list")]
    OtherList,
}

impl StopError {
    /// Returns whether the stop can never be in force again, so that only a new one helps.
    #[must_use]
    pub const fn has_ended(self) -> bool {
        !matches!(self, Self::NotAccepted)
    }

    /// The next step for the stop's signer.
    #[must_use]
    pub const fn hint(self) -> &'static str {
        match self {
            Self::NotAccepted | Self::Unfrozen | Self::Reinstated | Self::KeyReplaced => {
                "sign a new one"
            }
            Self::Lifted => {
                "sign a new one, with another `issued`; import a block list under a new name"
            }
            Self::AddedAgain => {
                "sign a new one with `quorate address remove` and that recipient's address; another signature on this file changes nothing"
            }
            Self::StillListed => {
                "check `quorate address list`, and remove by its address each recipient that must not be paid"
            }
            Self::OtherList => "sign a new one, with the addition's own list as `--list`",
        }
    }
}

impl RecordSet {
    /// Checks that a stop is in force. A record that is not a [stop](GovernanceRecord::is_stop)
    /// passes.
    ///
    /// # Errors
    /// [`StopError`].
    pub fn check_stop(&self, record: &GovernanceRecord, now: &Moment) -> Result<(), StopError> {
        if !record.is_stop() {
            return Ok(());
        }

        let id = record.id();
        match (record, record.statements().first().map(SignedStatement::statement)) {
            (GovernanceRecord::Action(_), Some(Statement::Suspend(suspend))) => {
                return self.check_suspension(&id, suspend, now);
            }
            (GovernanceRecord::Action(_), Some(Statement::Freeze(_))) => {
                if self.freezes.has_ended(&id) {
                    return Err(StopError::Unfrozen);
                }
            }
            // Nothing ends a key retirement.
            (GovernanceRecord::Action(_), _) => {}
            (GovernanceRecord::Policy(_), _) if record.restriction().is_some() => {
                if self.newest().is_some_and(|policy| policy.has_lifted(&id)) {
                    return Err(StopError::Lifted);
                }
            }
            (GovernanceRecord::Policy(signed), _) => {
                if self.has_accepted(&id)
                    && let Some(error) = self.removal_error(&signed.document)
                {
                    return Err(error);
                }
            }
        }

        if self.has_accepted(&id) { Ok(()) } else { Err(StopError::NotAccepted) }
    }

    /// Returns the reason why a removal is not in force. It is in force if the list has none of the
    /// recipients that it names, either directly or through a whole addition.
    fn removal_error(&self, text: &[u8]) -> Option<StopError> {
        let Ok(AddressRecord::Removal(removal)) = AddressRecord::parse(text) else { return None };
        let list = &removal.header.list;
        let is_listed = |recipient| self.addresses.has_live_entry(list, recipient);
        let additions = removal.additions.iter().filter_map(|id| self.addresses.addition(id));

        if additions.clone().any(|accepted| accepted.addition.header.list != *list) {
            return Some(StopError::OtherList);
        }
        if removal.recipients.iter().any(is_listed) {
            return Some(StopError::AddedAgain);
        }
        let mut entries = additions.flat_map(|accepted| &accepted.addition.entries);
        entries.any(|entry| is_listed(&entry.recipient)).then_some(StopError::StillListed)
    }

    /// Checks that a credential is still suspended. Any suspension of the credential's key counts,
    /// because a second one is not stored.
    fn check_suspension(
        &self,
        id: &RecordId,
        suspend: &Suspend,
        now: &Moment,
    ) -> Result<(), StopError> {
        if self.newest().is_some_and(|policy| policy.has_reinstated(id)) {
            return Err(StopError::Reinstated);
        }
        if self.lasting_suspension_of(suspend, now).is_some() {
            return Ok(());
        }

        match (self.has_accepted(id), self.key_of(suspend, now)) {
            (false, _) => Err(StopError::NotAccepted),
            (true, Some(_)) => Err(StopError::KeyReplaced),
            // The policy no longer has the credential, so there is no key left to suspend.
            (true, None) => Ok(()),
        }
    }

    /// Returns a suspension in force of the key that the statement's credential has now.
    #[must_use]
    pub fn lasting_suspension_of(&self, suspend: &Suspend, now: &Moment) -> Option<RecordId> {
        let key = self.key_of(suspend, now)?;
        self.lasting_suspensions()
            .find(|suspension| suspension.key == key)
            .map(|suspension| suspension.record)
    }

    fn key_of(&self, suspend: &Suspend, now: &Moment) -> Option<String> {
        suspended_key(self.in_force(now)?.document(), suspend).ok()
    }

    /// The suspensions that neither the active nor the pending version reinstates.
    pub(super) fn lasting_suspensions(&self) -> impl Iterator<Item = &Suspension> {
        let newest = self.newest();
        let all = self.suspended.iter();
        all.filter(move |suspension| {
            newest.is_none_or(|policy| !policy.has_reinstated(&suspension.record))
        })
    }
}
