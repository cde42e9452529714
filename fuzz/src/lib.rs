//! Shared code of the fuzz targets and the seed generator: a small committee whose third member is
//! the adversary.
#![forbid(unsafe_code)]

pub mod adversary;
pub mod approval;
pub mod attempts;
pub mod backups;
pub mod batch;
pub mod committee;
pub mod exports;
pub mod files;
pub mod forge;
pub mod inputs;
pub mod last_round;
#[path = "../../mpc-core/tests/party/channel/loopback.rs"]
mod loopback;
pub mod parties;
pub mod reshares;
pub mod script;
pub mod sharings;
pub mod signers;
pub mod store;
pub mod tron;
pub mod wallet;
