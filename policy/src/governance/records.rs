//! Governance records: the signed decisions that every node and the coordinator store and
//! replicate.
//!
//! A record is either a signed document (a policy version, a restriction, or an addition to or
//! removal from an address list) or a *governance action* (a freeze, an unfreeze, a suspension or a
//! key retirement). This file defines the record and its id. A [`RecordSet`] decides whether a
//! party accepts it. A node *attests* the records that it has applied by signing a list of their
//! ids.

mod acceptance;
pub mod addresses;
pub(crate) mod attestation;
pub mod book;
pub mod certificate;
mod chain;
mod error;
mod freezes;
pub mod pages;
mod restrictions;

pub use self::acceptance::Acceptance;
pub use self::attestation::{GovernanceAttestation, MAX_ENTRIES};
pub use self::book::{Disagreement, Origin, RecordSet, Replication, Role, Suspension};
pub use self::chain::Version;
pub use self::error::RecordError;
pub use self::freezes::ActiveFreeze;
pub use self::restrictions::{
    AcceptedRestriction, RESTRICTION_QUOTA, RestrictionError, RestrictionStorage,
};
use super::install::{MAX_SIGNATURES, SignedDocument};
use super::key_operation::KeyOperation;
use crate::base::digest::{self, Tag};
pub use crate::base::moment::Moment;
pub use crate::base::record_id::RecordId;
use crate::rules::document::address_book::record::RecordKind;
use crate::rules::document::restriction::Restriction;
use crate::rules::statement::{SignedStatement, Statement, StatementKind, signed_hash};

/// A governance record. It is well-formed; a [`RecordSet`] checks its signatures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GovernanceRecord {
    /// A policy document, a [restriction](crate::document::restriction) of the policy, or an
    /// addition to or removal from an address list.
    Policy(SignedDocument),
    /// The statements of one governance action; see [`Self::action`].
    Action(Vec<SignedStatement>),
}

impl GovernanceRecord {
    /// Creates a governance action: one freeze, one suspension, or a quorum's statements that all
    /// unfreeze or all retire the same key. Returns `None` for anything else.
    #[must_use]
    pub fn action(statements: Vec<SignedStatement>) -> Option<Self> {
        let first = statements.first()?.statement().clone();
        let is_alone = statements.len() == 1;
        let belongs = |signed: &SignedStatement| match (&first, signed.statement()) {
            (Statement::Freeze(_), _) | (Statement::Suspend(_), _) => is_alone,
            (Statement::Unfreeze(_), Statement::Unfreeze(_)) => true,
            (Statement::Lift(first), Statement::Lift(other)) => first.freezes == other.freezes,
            (Statement::Retire(_), other) => KeyOperation::of(&first) == KeyOperation::of(other),
            _ => false,
        };
        let fits = statements.len() <= MAX_SIGNATURES && statements.iter().all(belongs);
        fits.then_some(Self::Action(statements))
    }

    /// Splits a stored row into governance actions. Earlier builds stored several freezes in one
    /// row, along with statements of other kinds, which had no effect.
    #[must_use]
    pub fn stored(mut statements: Vec<SignedStatement>) -> Vec<Self> {
        let kind = statements.first().map(|first| first.statement().kind());
        statements.retain(|signed| Some(signed.statement().kind()) == kind);
        match Self::action(statements.clone()) {
            Some(order) => vec![order],
            None => {
                statements.into_iter().filter_map(|signed| Self::action(vec![signed])).collect()
            }
        }
    }

    /// The record's id. It covers the signed texts, but not the signatures.
    #[must_use]
    pub fn id(&self) -> RecordId {
        match self {
            Self::Policy(signed) => RecordId::of_text(&signed.document),
            Self::Action(statements) => {
                let bodies = statements.iter().map(|signed| signed_hash(signed.body()));
                let mut bodies: Vec<[u8; 32]> = bodies.collect();
                bodies.sort_unstable();
                RecordId::from_bytes(digest::hash_list(Tag::RECORD, &bodies))
            }
        }
    }

    /// The kind of its statements.
    #[must_use]
    pub fn kind(&self) -> StatementKind {
        match self {
            Self::Policy(_) => StatementKind::Policy,
            Self::Action(statements) => {
                statements.first().map_or(StatementKind::Unfreeze, |first| first.statement().kind())
            }
        }
    }

    /// The text and its consents, if it is a restriction.
    #[must_use]
    pub fn restriction(&self) -> Option<&SignedDocument> {
        match self {
            Self::Policy(signed) if Restriction::is_one(&signed.document) => Some(signed),
            Self::Policy(_) | Self::Action(_) => None,
        }
    }

    /// The kind of address book record, if it is one.
    #[must_use]
    pub fn address_kind(&self) -> Option<RecordKind> {
        match self {
            Self::Policy(signed) => RecordKind::of(&signed.document),
            Self::Action(_) => None,
        }
    }

    /// The document and its consents, if it is a policy version.
    #[must_use]
    pub fn version(&self) -> Option<&SignedDocument> {
        match self {
            Self::Policy(signed)
                if self.restriction().is_none() && self.address_kind().is_none() =>
            {
                Some(signed)
            }
            Self::Policy(_) | Self::Action(_) => None,
        }
    }

    /// Its signed statements.
    #[must_use]
    pub fn statements(&self) -> &[SignedStatement] {
        let (Self::Policy(SignedDocument { signatures, .. }) | Self::Action(signatures)) = self;
        signatures
    }

    /// The time of the latest signature, in Unix milliseconds.
    #[must_use]
    pub fn signed_ms(&self) -> u64 {
        let issued = self.statements().iter();
        let issued = issued.map(|signed| signed.statement().common().issued_ms);
        issued.max().unwrap_or_default()
    }

    /// The last time at which all its signatures are valid, in Unix milliseconds.
    fn last_ms(&self) -> u64 {
        let expires = self.statements().iter();
        let expires = expires.map(|signed| signed.statement().common().expires_ms);
        expires.min().unwrap_or_default().saturating_sub(1)
    }

    /// Returns whether the record is a stop: a freeze, a suspension, a restriction, a removal from
    /// an address list or a key retirement.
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
