//! The coordinator's durable state, on SQLite or PostgreSQL.
//!
//! This crate is a part of the coordinator. Any item may change in any release.
//!
//! | module | responsibility |
//! |---|---|
//! | [`state`] | the request state machine |
//! | `transfer_machine` | the transfer state machine |
//! | [`store`] | requests, ledger, keys, policies, transfers and the event table |
//! | `ids` | transfer ids and idempotency keys |
//! | `failure` | store errors as callers see them |
//! | `log` | the logging macros of the store, engine and web crates |
//!
//! # Where to find a rule
//!
//! | rule | in `src/` |
//! |---|---|
//! | request states; reserving once | `state.rs`; `store/steps/requests.rs` |
//! | invariants and transitions of a transfer | `transfer_machine.rs`, `transfer_machine/transition.rs` |
//! | its state; admitting attempts and retries | `transfer_machine/{state,admission}.rs` |
//! | announcing it; ending rounds; reports | `transfer_machine/{announcement,rounds,reports}.rs` |
//! | never denying, cancelling or expiring it before it is closed | `transfer_machine/stopping.rs` |
//! | when it may be closed | `transfer_machine/closing.rs` |
//! | counting the nodes' answers | `transfer_machine/{closing_run,node_refusals,closing_answers}.rs` |
//! | the stored form of a transfer | `store/transfers/encoding.rs` |
//! | answering only after a durable commit | `store/runner.rs`, `store/writer.rs` |
//! | quota reservations; refunds | `store/steps/reservations.rs`; `store/steps/refunds.rs` |
//! | lists and search | `store/steps/pages.rs`, `store/steps/search/` |
//! | which pages join the books; forks; running sums | `store/steps/books/{append,sums}.rs` |
//! | rows that only earlier releases wrote | `store/steps/legacy.rs` |
//! | several coordinators on one database | `store/postgres/`, `store/steps/ownership.rs` |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![forbid(unsafe_code)]

#[doc(hidden)]
pub mod failure;
#[doc(hidden)]
pub mod ids;
pub mod state;
pub mod store;
#[doc(hidden)]
pub mod transfer_machine;
