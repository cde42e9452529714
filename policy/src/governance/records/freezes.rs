//! Freezes and unfreezes, kept as sets so that the state does not depend on their order of arrival.
//!
//! Signing is frozen while any freeze is *active*: no unfreeze that covers it has finished its
//! delay. An unfreeze covers either the freezes that it names, or all those dated before it was
//! signed.

use crate::base::moment::Moment;
use crate::base::record_id::RecordId;
use crate::governance::freeze::Phase;
use crate::rules::statement::Statement;

/// An active freeze.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActiveFreeze {
    /// The record's id, which an unfreeze names.
    pub record: RecordId,
    /// The signer of the freeze.
    pub by: String,
    /// Whether they signed it with a passkey.
    pub by_passkey: bool,
    /// The time from which it applies at this party, in Unix milliseconds.
    pub since_ms: u64,
}

/// An accepted freeze.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Freeze {
    pub(super) record: RecordId,
    pub(super) by: String,
    pub(super) by_passkey: bool,
    /// The freeze's date, in Unix milliseconds. An unfreeze that names no freezes lifts it if
    /// signed later.
    pub(super) dated_ms: u64,
    pub(super) at: Moment,
}

/// The freezes that an unfreeze covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Lifted {
    /// The freezes with these ids.
    Named(Vec<RecordId>),
    /// All freezes accepted or attested before the quorum signed, in Unix milliseconds.
    Before(u64),
}

/// An accepted unfreeze.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AcceptedUnfreeze {
    pub(super) record: RecordId,
    pub(super) lifted: Lifted,
    pub(super) at: Moment,
    /// The end of its delay, in Unix milliseconds.
    pub(super) resumes_ms: u64,
}

impl Lifted {
    /// Returns the freezes that an unfreeze with this first statement covers.
    pub(super) fn of(statement: Option<&Statement>, before_ms: u64) -> Self {
        match statement {
            Some(Statement::Lift(lift)) => Self::Named(lift.freezes.clone()),
            _ => Self::Before(before_ms),
        }
    }

    /// The freezes that it names.
    pub(super) fn named(&self) -> &[RecordId] {
        match self {
            Self::Named(records) => records,
            Self::Before(_) => &[],
        }
    }

    pub(super) fn covers(&self, freeze: &Freeze) -> bool {
        match self {
            Self::Named(records) => records.contains(&freeze.record),
            Self::Before(before_ms) => freeze.dated_ms < *before_ms,
        }
    }
}

impl AcceptedUnfreeze {
    fn covers(&self, freeze: &Freeze) -> bool {
        self.lifted.covers(freeze)
    }

    fn has_taken_effect(&self, now: &Moment) -> bool {
        self.at.reached(now) >= self.resumes_ms
    }
}

/// All freezes and unfreezes that a node or the coordinator has accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Freezes {
    freezes: Vec<Freeze>,
    unfreezes: Vec<AcceptedUnfreeze>,
}

impl Freezes {
    /// Adds a freeze, or replaces it after a change of its date.
    pub(super) fn freeze(&mut self, freeze: Freeze) {
        self.freezes.retain(|known| known.record != freeze.record);
        self.freezes.push(freeze);
    }

    /// Adds an unfreeze, or replaces it after a change of its date.
    pub(super) fn lift(&mut self, unfreeze: AcceptedUnfreeze) {
        self.unfreezes.retain(|known| known.record != unfreeze.record);
        self.unfreezes.push(unfreeze);
    }

    /// The unfreezes whose delay is still running.
    pub(super) fn waiting<'a>(&'a self, now: &'a Moment) -> impl Iterator<Item = RecordId> {
        let waiting = self.unfreezes.iter().filter(|unfreeze| !unfreeze.has_taken_effect(now));
        waiting.map(|unfreeze| unfreeze.record)
    }

    /// Returns whether an unfreeze names this freeze.
    pub(super) fn is_named(&self, freeze: &RecordId) -> bool {
        self.unfreezes.iter().any(|unfreeze| unfreeze.lifted.named().contains(freeze))
    }

    /// Returns whether an unfreeze that names this freeze has finished its delay.
    pub(super) fn is_lifted_by_name(&self, freeze: &RecordId, now: &Moment) -> bool {
        let mut applied = self.unfreezes.iter().filter(|unfreeze| unfreeze.has_taken_effect(now));
        applied.any(|unfreeze| unfreeze.lifted.named().contains(freeze))
    }

    /// Returns whether an unfreeze that names no freezes lifts one of this date.
    pub(super) fn lifts_date(&self, dated_ms: u64) -> bool {
        self.unfreezes.iter().any(|unfreeze| match unfreeze.lifted {
            Lifted::Before(before_ms) => dated_ms < before_ms,
            Lifted::Named(_) => false,
        })
    }

    /// Returns whether a known unfreeze lifts the freeze, now or after its delay.
    fn is_lifted(&self, freeze: &Freeze) -> bool {
        self.unfreezes.iter().any(|unfreeze| unfreeze.covers(freeze))
    }

    /// Returns whether a known unfreeze lifts the freeze with this id, which need not be known.
    pub(super) fn has_ended(&self, id: &RecordId) -> bool {
        self.is_named(id)
            || self.freezes.iter().any(|freeze| freeze.record == *id && self.is_lifted(freeze))
    }

    /// The freezes that no unfreeze covers, not even a pending one.
    pub(super) fn unlifted(&self) -> impl Iterator<Item = &Freeze> {
        self.freezes.iter().filter(|freeze| !self.is_lifted(freeze))
    }

    /// Counts one signer's freezes that no unfreeze covers.
    pub(super) fn count_unlifted_by(&self, by: &str) -> usize {
        self.unlifted().filter(|freeze| freeze.by == by).count()
    }

    /// The freezes that are active now.
    pub(super) fn standing<'a>(&'a self, now: &'a Moment) -> impl Iterator<Item = &'a Freeze> {
        let lifted = |freeze: &Freeze| {
            let mut unfreezes = self.unfreezes.iter();
            unfreezes.any(|unfreeze| unfreeze.has_taken_effect(now) && unfreeze.covers(freeze))
        };
        self.freezes.iter().filter(move |freeze| !lifted(freeze))
    }

    /// Returns the freeze status. Each freeze ends with its earliest unfreeze, and signing resumes
    /// when the last freeze has ended.
    pub(super) fn phase(&self, now: &Moment) -> Phase {
        let mut since_ms = None;
        let mut resumes_ms = Some(0);
        for freeze in self.standing(now) {
            since_ms = since_ms.max(Some(freeze.at.wall_ms));
            let unfreezes = self.unfreezes.iter().filter(|unfreeze| unfreeze.covers(freeze));
            let ends = unfreezes.map(|unfreeze| unfreeze.resumes_ms).min();
            // A freeze without an unfreeze keeps signing frozen.
            resumes_ms = resumes_ms.zip(ends).map(|(latest, other)| latest.max(other));
        }

        match (since_ms, resumes_ms) {
            (None, _) => Phase::Running,
            (Some(since_ms), None) => Phase::Frozen { since_ms },
            (Some(since_ms), Some(resumes_ms)) => Phase::Thawing { since_ms, resumes_ms },
        }
    }
}
