//! The real program against real devices, with a login provider and webhooks on loopback.
#![expect(
    clippy::arithmetic_side_effects,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "in a test, a panic is a failure with a line number"
)]

mod backups;
mod commands;
mod compat;
mod configuration;
mod deployment;
mod device;
mod durability;
mod help;
mod http;
mod keys;
mod limits;
mod login;
mod namespace;
mod outages;
mod program;
mod replicas;
mod retirement;
mod review;
mod services;
mod token_fuzzing;
