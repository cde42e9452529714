//! Items for the `quorate` CLI. They may change in any release.

pub use crate::{
    check::{Check, check},
    journal::JournalError,
    observer::observe,
    relayer::run,
    rpc_endpoint::{RpcServer, RpcServerError, RpcServerSettings},
    service::RunError,
    settings::Config,
};
