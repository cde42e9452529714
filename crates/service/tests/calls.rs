//! Calls and sinks against servers on loopback that fail in every way.
#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic fails the test")]

#[path = "calls/outbound.rs"]
mod outbound;
#[path = "calls/payment_sinks.rs"]
mod payment_sinks;
#[path = "calls/server.rs"]
mod server;
#[path = "calls/sinks.rs"]
mod sinks;
