//! Tests a whole coordinator over real TLS, with a real store and real key shares. Only the nodes
//! are scripted, so that they can time out, refuse or cheat.
#![expect(
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    reason = "tests"
)]

mod approvals;
mod books;
mod bounds;
mod clock;
mod cluster;
mod ecdsa;
mod faults;
mod health;
mod http;
mod keys;
mod limits;
mod node;
mod passkeys;
mod peers;
mod proposals;
mod quota;
mod retention;
mod round_trips;
mod stops;
mod transfers;
mod unauthorised;
mod versions;
