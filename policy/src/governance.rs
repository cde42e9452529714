//! Authorisation of policy changes, freezes, unfreezes and key operations.
//!
//! Policy versions form a hash chain: each has the next version number and the hash of its
//! predecessor. The governors in the cluster file sign the first version, and people of the active
//! version sign each later one. They sign its hash, version, policy id and cluster
//! ([`PolicyConsent`](crate::statement::PolicyConsent)).
//!
//! A change that provably permits nothing new ([`classify`]) needs the `tighten` clause; any other
//! needs the `loosen` clause and its delay. A tightening of the active version replaces, and so
//! vetoes, a pending loosening.
//!
//! *Governors* are the people who may sign a version, and the *cluster file* is the founding
//! configuration. A *clause* is a quorum with a delay, set in the policy's `[governance]` table.

pub(crate) mod classify;
mod error;
mod freeze;
mod install;
pub(crate) mod key_operation;
mod quorum;
pub mod records;
#[cfg(not(quorate_node_only))]
mod submission;

pub use self::classify::{Classification, UnsafeTightening, check_tightening, classify};
pub use self::error::{FreezeError, GovernanceError};
pub use self::freeze::{Phase, REACTION_TIME_MS};
#[cfg(not(quorate_node_only))]
pub use self::install::install;
pub use self::install::{MAX_SIGNATURES, SignedDocument, check_quota_holders};
pub use self::key_operation::{
    KeyOperation, KeyOperationError, MAX_STATEMENTS, REFRESH_SLACK_MS, SCHEDULED_ATTEMPTS,
    ScheduledRefreshError, authorise, refresh_every, scheduled_refresh,
};
#[cfg(not(quorate_node_only))]
pub use self::submission::{check_budget_ids, check_current_schema};
pub use crate::rules::installed::{Change, Installed};
