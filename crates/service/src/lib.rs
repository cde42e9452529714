//! Infrastructure shared by nodes and coordinators: audit recording, metrics, sinks, outbound calls
//! and systemd integration.
#![forbid(unsafe_code)]

pub mod metrics;
pub mod outbound;
pub mod record;
pub mod sinks;
pub mod systemd;
