//! Items for the `quorate` CLI. They may change in any release.
//!
//! Asynchronous entry points return boxed futures. The body of an `async fn` is compiled in the
//! crate that awaits it, so the CLI would otherwise compile much of this crate a second time.

#[cfg(any(test, feature = "fuzzing"))]
pub use crate::{
    chains::fuzzing::fuzz_replies,
    programs::{risk::fuzzing::parse_gate_question, rpc_endpoint::fuzzing::fuzz_calls},
};
pub use crate::{
    chains::{
        access::{ChainAccess, ChainError},
        capabilities::Capability,
        evm::{Allowance, AllowanceList, Allowances, Standard},
    },
    programs::{
        check::{Check, check},
        initiator::Initiator,
        journal::JournalError,
        observer::observe,
        relayer::run,
        reserves::api::*,
        risk::api::*,
        rpc_endpoint::{RpcServer, RpcServerError, RpcServerSettings},
        service::RunError,
        settings::Config,
        watcher::{OpenIncident, settings::WatchSettings, watch},
    },
};
