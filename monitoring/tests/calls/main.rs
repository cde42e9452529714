//! Calls and sinks against servers on loopback that fail in every way.
#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic fails the test")]

mod outbound;
mod payment_sinks;
mod proxy;
mod server;
mod sinks;
