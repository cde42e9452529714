//! Clusters on one machine, and what runs on them: the demo, the benchmark and the recovery drill.
//! The end-to-end tests use the same clusters.
//!
//! | module | contents |
//! |---|---|
//! | [`local`] | a cluster of child processes, with an optional chain, relayer and database |
//! | [`demo`] | `quorate demo`; the scenarios are in `demo/story.rs`, `demo/lifecycle.rs` and `demo/chain/story.rs` |
//! | [`bench`](mod@bench) | `quorate cluster bench` |
//! | [`drill`] | `quorate cluster drill` |
//! | [`transactions`] | unsigned transactions, as a backend would build them |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![expect(clippy::missing_errors_doc, reason = "any step of a demo can fail, and that ends it")]

pub mod args;
pub mod bench;
pub mod demo;
pub mod drill;
mod error;
pub mod local;
pub mod transactions;

pub use self::error::{DemoError, Result};
