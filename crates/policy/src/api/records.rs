//! The replicated set of governance records.
//!
//! A [`Record`] is a signed document (a policy version, a restriction, or an addition to or removal
//! from an address list), a freeze, an unfreeze, a suspension of a credential, or a key retirement.
//! A party evaluates a record once. If it accepts it, it stores the record with an [`Acceptance`]
//! and applies it after its wait. The [`Book`] holds the accepted records and the state that
//! follows from them.
//!
//! Signatures have expired by the time a new or returning node sees them. Such a node accepts a
//! record on the attestations ([`Testimony`]) of a threshold of nodes. docs/internals/threat-model.md states the
//! invariants, and `tests/decisions/search.rs` checks them.

pub use crate::base::moment::Moment;
pub use crate::base::record_id::RecordId;
pub use crate::governance::records::{
    Acceptance, AcceptedRestriction as Restricted, ActiveFreeze as Standing, Disagreement,
    GovernanceAttestation as Testimony, GovernanceRecord as Record, MAX_ENTRIES, Origin,
    RESTRICTION_QUOTA as ROOM, RecordError, RecordSet as Book, Replication, RestrictionError,
    RestrictionStorage as Room, Role, Suspension, Version,
};
