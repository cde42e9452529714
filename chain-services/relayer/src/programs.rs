//! The programs that use [chain access](crate::chains). Keys, journals and listeners are all here.

pub(crate) mod check;
pub(crate) mod observer;
pub(crate) mod relayer;
pub(crate) mod reserves;
pub(crate) mod risk;
pub(crate) mod rpc_endpoint;
pub(crate) mod watcher;

// Shared by the programs.
mod cluster;
mod feed;
pub(crate) mod initiator;
pub(crate) mod journal;
mod loopback;
mod metrics;
mod revocation;
pub(crate) mod service;
pub(crate) mod settings;
