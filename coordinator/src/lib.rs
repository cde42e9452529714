//! The coordinator accepts requests, collects approvals, keeps the ledger and relays protocol
//! rounds. It is trusted for liveness only.
//!
//! A coordinator holds no key material. An attacker who controls its database, certificate and host
//! can deny service, but cannot obtain a signature that the nodes' own policies do not allow.
//!
//! This crate starts and stops the server, and has the public API. The rest is in three crates,
//! each of which uses only those below it and documents where to find its rules.
//!
//! | crate | responsibility |
//! |---|---|
//! | `quorate-coordinator-web` | the HTTP API and the console |
//! | `quorate-coordinator-engine` | [`config`], admission, requests, keys, governance, node links |
//! | `quorate-coordinator-store` | [`state`] machines and the [`store`] |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![forbid(unsafe_code)]

pub mod config;
mod health;
mod server;

pub use config::{Config, ConfigError};
#[doc(inline)]
pub use quorate_coordinator_engine::error::RunError;
#[doc(inline)]
pub use quorate_coordinator_store::{ids, state, store, transfer_machine};
pub use server::{run, run_with_ready};
