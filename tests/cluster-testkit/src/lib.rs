//! Fixtures of a cluster: its file, its certificates, its approvers and its connection pooler.
//!
//! Like `quorate-testkit`, the crate is not published, and a helper that cannot do its job panics.

#![expect(
    clippy::arithmetic_side_effects,
    clippy::missing_panics_doc,
    clippy::must_use_candidate,
    reason = "test code: a panic fails the test"
)]

pub mod certificates;
pub mod cluster;
pub mod people;
#[cfg(unix)]
pub mod pooler;
