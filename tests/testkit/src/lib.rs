//! Helpers that the tests of several Quorate crates share.
//!
//! The crate is not published. Name it by path only, under `[dev-dependencies]`, so that cargo
//! leaves it out of a package. A helper that cannot do its job panics, which fails the test.

#![expect(
    clippy::arithmetic_side_effects,
    clippy::missing_panics_doc,
    clippy::must_use_candidate,
    reason = "test code: a panic fails the test"
)]

pub mod disk;
pub mod edit;
#[cfg(unix)]
pub mod files;
pub mod help;
pub mod postgres;
pub mod process;
pub mod serving;
pub mod size;
pub mod skip;
pub mod sources;

#[cfg(feature = "archives")]
pub mod archives;
#[cfg(feature = "async")]
pub mod http;
#[cfg(feature = "async")]
pub mod wait;
