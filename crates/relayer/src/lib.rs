//! The services that talk to chains, none of which can authorise a payment. The relayer builds,
//! broadcasts and tracks the transactions of approved transfers; the watcher reports deposits and
//! unsigned outflows. Allowances, proofs of reserves and the anomaly rules are here too. Run them
//! with `quorate`; this crate has no public API.
#![forbid(unsafe_code)]

mod access;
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
mod initiator;
#[doc(hidden)]
pub mod internal;
mod journal;
mod loopback;
mod metrics;
mod observer;
mod obstacle;
mod relayer;
mod reports;
mod reserves;
mod risk;
mod rpc;
mod rpc_endpoint;
#[cfg(test)]
mod scripted_chain;
mod service;
mod settings;
mod solana;
mod text;
mod tokens;
mod top_up;
mod tron;
mod watcher;
mod worker;
