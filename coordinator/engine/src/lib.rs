//! The coordinator's logic, between its store and its listeners.
//!
//! This crate has no stable API of its own. `quorate-coordinator` re-exports the types of
//! [`config`] and [`error::RunError`], which are released and must not change.
//!
//! Exported functions return boxed futures: the body of an `async fn`, with all that it awaits, is
//! compiled again in every crate that awaits it.
//!
//! | module | responsibility |
//! |---|---|
//! | `api` | admission of callers, and the gRPC services |
//! | `engine` | the six components: requests, keys, governance, audit, queries, supervision |
//! | `signing` | the threshold signing protocols, run with the available nodes |
//! | `links` | connections from nodes |
//! | `intake` | validation of an intent before anything is stored; limits on callers |
//! | `division` | division of a request among the quota holders |
//! | `collection`, `ending` | changes that are collecting signatures, and proposals that have ended |
//! | `keys` | the cluster's keys and their sharings |
//! | [`config`] | `coordinator.toml` |
//! | `clock`, [`error`], `tasks` | trusted time, errors, background tasks |
//!
//! # Where to find a rule
//!
//! | rule | in `src/` |
//! |---|---|
//! | authorising callers | `api.rs`, `api/` |
//! | reporting where a stop is in force | `engine/governance/stops.rs` |
//! | announcing a transfer | `engine/requests/transfers/announce.rs` |
//! | collecting closing commitments | `engine/requests/transfers/closing.rs` |
//! | accepting a key operation | `engine/key_lifecycle/operations/submission.rs` |
//! | accepting and delivering a reshare's certificate | `engine/key_lifecycle/operations/{sharings,delivery}.rs` |
//! | counting ready transfers against budgets | `division/budget_queue.rs`, `engine/requests/budgets.rs` |
//! | driving a signature | `signing/` |
//! | serving waiters for ECDSA entries in order | `signing/entries.rs` |
//! | forming batches; refusing requests when busy | `links/batches.rs`; `engine/requests/load.rs` |
//! | several coordinators on one database | `engine/supervisor/peers.rs` |
//! | collecting signatures | `collection.rs`, `engine/governance/proposals/` |
//! | listing what waits | `api/proposals.rs` |
//! | verifying pages of the books; reporting a silent watcher | `api/books/pages.rs`; `engine/queries/silence.rs` |
//! | bounding unread responses | `intake/unread.rs` |
//! | copying each event into the audit log once | `engine/audit/event_copy.rs` |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![forbid(unsafe_code)]

#[doc(hidden)]
pub mod api;
#[doc(hidden)]
pub mod clock;
#[doc(hidden)]
pub mod collection;
pub mod config;
mod division;
#[doc(hidden)]
pub mod ending;
#[doc(hidden)]
pub mod engine;
pub mod error;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
#[doc(hidden)]
pub mod intake;
mod keys;
#[doc(hidden)]
pub mod links;
mod signing;
#[doc(hidden)]
pub mod tasks;
