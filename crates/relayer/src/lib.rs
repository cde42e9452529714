//! The relayer builds, broadcasts and tracks the transactions of approved transfers. It is trusted
//! for liveness only. Run it with `quorate relayer run`; this crate has no public API.
#![forbid(unsafe_code)]

mod agreement;
mod bitcoin;
mod check;
mod cluster;
mod driver;
mod evm;
mod families;
mod feed;
#[cfg(test)]
mod fixtures;
#[doc(hidden)]
pub mod internal;
mod journal;
mod metrics;
mod observer;
mod obstacle;
mod relayer;
mod reports;
mod rpc;
mod rpc_endpoint;
#[cfg(test)]
mod scripted_chain;
mod service;
mod settings;
mod solana;
mod text;
mod top_up;
mod tron;
mod worker;
