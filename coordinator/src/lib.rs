//! The coordinator accepts requests, collects approvals, keeps the ledger and relays protocol
//! rounds. It is trusted for liveness only.
//!
//! A coordinator holds no key material. An attacker who controls its database, certificate and host
//! can deny service, but cannot obtain a signature that the nodes' own policies do not allow.
//!
//! | module | responsibility |
//! |---|---|
//! | [`config`] | `coordinator.toml` |
//! | [`state`] | the request state machine |
//! | [`store`] | durable state: requests, ledger, keys, policies, event table |
//! | `intake` | validation of an intent before anything is stored |
//! | `address_book` | address book entries from commands, forms and CSV files |
//! | `division` | division of a request among the quota holders |
//! | `engine` | the six components: requests, keys, governance, audit, queries, supervision |
//! | `signing` | the threshold signing protocols, run with the available nodes |
//! | `links` | connections from nodes |
//! | `api` | admission of callers, and the gRPC services |
//! | `http` | the JSON API, and the listener that it shares with the console |
//! | `console` | the web pages on which approvers sign with passkeys |
#![forbid(unsafe_code)]

mod address_book;
mod api;
mod clock;
mod collection;
pub mod config;
mod console;
mod division;
mod engine;
mod error;
mod failure;
mod health;
mod http;
mod intake;
#[doc(hidden)]
pub mod internal;
mod keys;
mod links;
#[doc(hidden)]
pub mod log;
mod server;
mod signing;
#[cfg(test)]
#[path = "../../.ci/skip.rs"]
mod skip;
pub mod state;
pub mod store;
mod tasks;
mod transfer_machine;

pub use config::{Config, ConfigError};
pub use error::RunError;
pub use server::{run, run_with_ready};
