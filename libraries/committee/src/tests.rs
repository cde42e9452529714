//! Real hosts and stores on a simulated network. The clock is paused, so it advances only while no
//! host computes, and no result depends on the machine's speed.
#![expect(clippy::arithmetic_side_effects, reason = "an overflow should fail the test")]

mod approval;
mod batches;
mod ceremonies;
mod channels;
mod cluster;
mod connections;
mod crashes;
mod files;
mod imports;
mod liveness;
mod log;
mod many_keys;
mod payments;
mod replacement;
mod turns;

pub(crate) use self::crashes::FaultyStore;
