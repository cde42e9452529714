//! The services that send transfers, none of which can authorise a payment. The relayer builds,
//! broadcasts and tracks the transactions of approved transfers. The observer, the sweeper and the
//! JSON-RPC endpoint are here too. Run them with `quorate`; this crate has no public API.
//!
//! # Where to find a rule
//!
//! | rule | file |
//! |---|---|
//! | one conflict key per round; writing before sending | `journal.rs` |
//! | checking what the coordinator returns | `feed.rs` |
//! | which round may get an attempt | `relayer/worker/transfer.rs` |
//! | taking over from another instance | `relayer/worker/updates.rs` |
//! | pacing after a denial | `relayer/worker/throttle.rs` |
//! | gas for deposit addresses | `relayer/top_up.rs` |
//! | observing that a round can no longer pay | `observer.rs` |
//! | which addresses are swept; one sweep for each deposit | `sweeper/pass.rs`; `sweeper/keys.rs` |
//! | moves to a vault | `sweeper/ceilings.rs` |
//! | JSON-RPC: access checks; nonces | `rpc_endpoint/http.rs`; `rpc_endpoint/account.rs` |
//! | JSON-RPC: repeated calls | `rpc_endpoint/calls.rs`, `rpc_endpoint/journal.rs` |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![forbid(unsafe_code)]

mod feed;
#[cfg(test)]
mod fixtures;
mod journal;
mod observer;
mod relayer;
mod rpc_endpoint;
pub mod sweeper;

#[cfg(any(test, feature = "fuzzing"))]
pub use crate::rpc_endpoint::fuzzing::fuzz_calls;
pub use crate::{
    observer::observe,
    relayer::run,
    rpc_endpoint::{RpcServer, RpcServerError, RpcServerSettings},
};
