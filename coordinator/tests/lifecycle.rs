//! Tests the key lifecycle with a coordinator and real signer nodes. They run in one process, each
//! in its own runtime, over real TLS with real stores.
#![expect(clippy::expect_used, clippy::panic, clippy::arithmetic_side_effects, reason = "tests")]

mod closing;
mod limits;
mod pairs;
mod reshare;
mod retired_nodes;
mod summaries;
mod world;
