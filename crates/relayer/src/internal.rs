//! Items for the `quorate` CLI. They may change in any release.

pub use crate::{
    chains::{
        access::{ChainAccess, ChainError},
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
