//! What a node and a coordinator need to run for years: metrics, sinks, calls to other services, systemd.
#![forbid(unsafe_code)]

pub mod metrics;
pub mod outbound;
pub mod record;
pub mod sinks;
pub mod systemd;
