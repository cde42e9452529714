//! The parts that the relayer, the observer, the watcher and the risk gate share.
//!
//! | subject | file |
//! |---|---|
//! | the configuration file; its check against the cluster and the chains | `settings.rs`; `check.rs` |
//! | the active policy, attempts and reports | `cluster.rs` |
//! | one process and one owner for each journal | `database.rs` |
//! | requests that a later run must find again | `initiator.rs` |
//! | serving programs on this machine only | `loopback.rs` |
//! | start-up, metrics and the errors that stop a service | `service.rs`, `metrics.rs` |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![forbid(unsafe_code)]
#![expect(missing_debug_implementations, reason = "handles and keys must not be printed")]
#![expect(
    clippy::missing_errors_doc,
    clippy::must_use_candidate,
    reason = "the chain services are the only callers, and an error states its own cause"
)]

pub mod check;
pub mod cluster;
pub mod database;
pub mod initiator;
pub mod loopback;
pub mod metrics;
pub mod service;
pub mod settings;
