//! Calls and sinks against servers on loopback that fail in every way.
#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    reason = "a test stops at what is wrong"
)]

#[path = "calls/outbound.rs"]
mod outbound;
#[path = "calls/server.rs"]
mod server;
