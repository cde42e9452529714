//! Three nodes driven by frames, as a coordinator would, and as a hostile coordinator would.
#![cfg(test)]
#![expect(clippy::arithmetic_side_effects, reason = "small numbers of a test")]

mod address_book;
mod age;
mod approval_times;
mod attacks;
mod audit_log;
mod batches;
mod blockhash;
mod clock;
mod cluster;
mod coordinators;
mod disk;
mod ecdsa;
mod export;
mod idempotency;
mod life;
mod limits;
mod networks;
mod passkeys;
mod recovery;
mod replication;
mod reshare;
mod restore;
mod retired_nodes;
mod revert;
mod secrets;
mod snapshots;
mod stops;
mod time_locks;
mod transfers;
mod versions;
