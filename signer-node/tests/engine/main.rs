//! Three nodes driven by frames, as a coordinator would, and as a hostile coordinator would.
#![cfg(test)]
#![expect(clippy::arithmetic_side_effects, reason = "small numbers of a test")]

mod age;
mod attacks;
mod blockhash;
mod clock;
mod cluster;
mod coordinators;
mod disk;
mod ecdsa;
mod export;
mod handing_on;
mod life;
mod limits;
mod names;
mod passkeys;
mod record;
mod reshare;
mod restore;
mod secrets;
#[path = "../../../.ci/skip.rs"]
mod skip;
mod snapshots;
mod versions;
