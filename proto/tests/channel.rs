//! Channel tests with real TLS on loopback and a real tonic server: admission, reloading, failover
//! and resource limits.
#![cfg(test)]

mod admission;
mod exhaustion;
mod failover;
mod fixture;
mod raw_client;
mod reload;
