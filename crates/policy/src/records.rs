//! The replicated set of governance records.
//!
//! A [`Record`] is a signed document (a policy version, a restriction, or an addition to or removal
//! from an address list), a freeze, an unfreeze, a suspension of a credential, or a key retirement.
//! A party evaluates a record once. If it accepts it, it stores the record with an [`Acceptance`]
//! and applies it after its wait. The [`Book`] holds the accepted records and the state that
//! follows from them.
//!
//! Signatures have expired by the time a new or returning node sees them. Such a node accepts a
//! record on the attestations ([`Testimony`]) of a threshold of nodes. SECURITY.md states the
//! invariants, and `tests/decisions/search.rs` checks them.

mod acceptance;
pub(crate) mod addresses;
mod attestation;
pub(crate) mod book;
mod chain;
mod error;
mod freezes;
mod pages;
mod restrictions;

use core::fmt;

pub use self::acceptance::Acceptance;
#[expect(deprecated, reason = "re-exported for compatibility with released programs")]
pub use self::attestation::moment_of;
pub use self::attestation::{MAX_ENTRIES, Testimony};
pub use self::book::{Book, Disagreement, Learnt, Origin, Replication, Role, Suspension};
pub use self::chain::Version;
pub use self::error::RecordError;
pub use self::freezes::Standing;
pub use self::restrictions::{ROOM, Restricted, RestrictionError, Room};

use self::addresses::RecordKind;
use crate::digest::{self, Tag};
use crate::document::PolicyHash;
use crate::document::restriction::Restriction;
use crate::governance::{MAX_SIGNATURES, Matter, SignedDocument};
use crate::statement::{SignedStatement, Statement, StatementKind, signed_hash};

/// The 32-byte id of a governance record: the hash of a policy document, or of the statements of a
/// governance action.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RecordId([u8; 32]);

impl RecordId {
    /// Creates an id from its 32 bytes.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// Returns the id of the policy document or restriction with these bytes.
    #[must_use]
    pub fn of_text(text: &[u8]) -> Self {
        Self(*PolicyHash::of(text).as_bytes())
    }

    /// The 32 bytes.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl fmt::Display for RecordId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for RecordId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RecordId({self})")
    }
}

/// A point in time on both the wall clock and the witnessed clock, which never runs faster than
/// real time. A party with only a wall clock uses it for both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment {
    /// Unix milliseconds.
    pub wall_ms: u64,
    /// Witnessed milliseconds.
    pub witnessed_ms: u64,
}

impl Moment {
    /// Creates a moment from the wall clock alone.
    #[must_use]
    pub const fn of_wall(wall_ms: u64) -> Self {
        Self { wall_ms, witnessed_ms: wall_ms }
    }

    /// Returns the wall time that has certainly been reached at `now`, for a delay that started at
    /// `self`. Neither a wall clock set forward nor unwitnessed time shortens a delay. Times up to
    /// `self` stay reached even if the wall clock has since been set back.
    #[must_use]
    pub fn reached(&self, now: &Self) -> u64 {
        let Some(passed) = now.witnessed_ms.checked_sub(self.witnessed_ms) else {
            return now.wall_ms.min(self.wall_ms);
        };
        let reached = now.wall_ms.min(self.wall_ms.saturating_add(passed));
        reached.max(self.wall_ms)
    }

    /// Returns the moment of a past wall time on both clocks, or this one for a later time.
    fn earlier(&self, wall_ms: u64) -> Self {
        let ago_ms = self.wall_ms.saturating_sub(wall_ms);
        Self {
            wall_ms: self.wall_ms.saturating_sub(ago_ms),
            witnessed_ms: self.witnessed_ms.saturating_sub(ago_ms),
        }
    }
}

/// A governance record. It is well-formed; a [`Book`] checks its signatures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// A policy document, a [restriction](crate::document::restriction) of the policy, or an
    /// addition to or removal from an address list.
    Policy(SignedDocument),
    /// The statements of one governance action; see [`Record::order`].
    Order(Vec<SignedStatement>),
}

impl Record {
    /// Creates a governance action: one freeze, one suspension, or a quorum's statements that all
    /// unfreeze or all retire the same key. Returns `None` for anything else.
    #[must_use]
    pub fn order(statements: Vec<SignedStatement>) -> Option<Self> {
        let first = statements.first()?.statement().clone();
        let alone = statements.len() == 1;
        let same = |one: &SignedStatement| match (&first, one.statement()) {
            (Statement::Freeze(_), _) | (Statement::Suspend(_), _) => alone,
            (Statement::Unfreeze(_), Statement::Unfreeze(_)) => true,
            (Statement::Lift(first), Statement::Lift(one)) => first.freezes == one.freezes,
            (Statement::Retire(_), other) => Matter::of(&first) == Matter::of(other),
            _ => false,
        };
        let fits = statements.len() <= MAX_SIGNATURES && statements.iter().all(same);
        fits.then_some(Self::Order(statements))
    }

    /// Splits a stored row into governance actions. Earlier builds stored several freezes in one
    /// row, along with statements of other kinds, which had no effect.
    #[must_use]
    pub fn stored(mut statements: Vec<SignedStatement>) -> Vec<Self> {
        let kind = statements.first().map(|first| first.statement().kind());
        statements.retain(|one| Some(one.statement().kind()) == kind);
        match Self::order(statements.clone()) {
            Some(order) => vec![order],
            None => statements.into_iter().filter_map(|one| Self::order(vec![one])).collect(),
        }
    }

    /// The record's id.
    #[must_use]
    pub fn id(&self) -> RecordId {
        match self {
            Self::Policy(signed) => RecordId::of_text(&signed.document),
            Self::Order(statements) => {
                let bodies = statements.iter().map(|one| signed_hash(one.body()));
                let mut bodies: Vec<[u8; 32]> = bodies.collect();
                bodies.sort_unstable();
                RecordId(digest::hash_list(Tag::RECORD, &bodies))
            }
        }
    }

    /// The kind of its statements.
    #[must_use]
    pub fn kind(&self) -> StatementKind {
        match self {
            Self::Policy(_) => StatementKind::Policy,
            Self::Order(statements) => {
                statements.first().map_or(StatementKind::Unfreeze, |first| first.statement().kind())
            }
        }
    }

    /// The text and its consents, if it is a restriction.
    #[must_use]
    pub fn restriction(&self) -> Option<&SignedDocument> {
        match self {
            Self::Policy(signed) if Restriction::is_one(&signed.document) => Some(signed),
            Self::Policy(_) | Self::Order(_) => None,
        }
    }

    /// The kind of address book record, if it is one.
    #[doc(hidden)]
    #[must_use]
    pub fn address_kind(&self) -> Option<RecordKind> {
        match self {
            Self::Policy(signed) => RecordKind::of(&signed.document),
            Self::Order(_) => None,
        }
    }

    /// The document and its consents, if it is a policy version.
    #[doc(hidden)]
    #[must_use]
    pub fn version(&self) -> Option<&SignedDocument> {
        match self {
            Self::Policy(signed)
                if self.restriction().is_none() && self.address_kind().is_none() =>
            {
                Some(signed)
            }
            Self::Policy(_) | Self::Order(_) => None,
        }
    }

    /// Its signed statements.
    #[must_use]
    pub fn statements(&self) -> &[SignedStatement] {
        let (Self::Policy(SignedDocument { signatures, .. }) | Self::Order(signatures)) = self;
        signatures
    }

    /// The time of the latest signature, in Unix milliseconds.
    #[must_use]
    pub fn signed_ms(&self) -> u64 {
        let issued = self.statements().iter();
        let issued = issued.map(|one| one.statement().common().issued_ms);
        issued.max().unwrap_or_default()
    }

    /// The last time at which all its signatures are valid, in Unix milliseconds.
    fn last_ms(&self) -> u64 {
        let expires = self.statements().iter();
        let expires = expires.map(|one| one.statement().common().expires_ms);
        expires.min().unwrap_or_default().saturating_sub(1)
    }

    /// Returns whether the record is a stop: a freeze, a suspension, a restriction, a removal from an
    /// address list or a key retirement.
    #[doc(hidden)]
    #[must_use]
    pub fn is_stop(&self) -> bool {
        self.only_stops() || self.restriction().is_some() || self.kind() == StatementKind::Retire
    }

    /// Returns whether the record is a freeze, a suspension or a removal from an address list.
    /// These can only block, so one node's attestation suffices.
    #[must_use]
    pub fn only_stops(&self) -> bool {
        matches!(self.kind(), StatementKind::Freeze | StatementKind::Suspend)
            || self.address_kind() == Some(RecordKind::Removal)
    }
}
