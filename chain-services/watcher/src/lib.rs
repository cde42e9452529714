//! The watcher, which reports deposits and unsigned outflows and keeps the books. Allowances and
//! proofs of reserves are here too. Run them with `quorate`; this crate has no public API.
//!
//! # Where to find a rule
//!
//! | rule | file |
//! |---|---|
//! | watched addresses; blocks and reorgs | `watcher/directory.rs`; `watcher/follower.rs` |
//! | the quorum for deposits | `watcher/store/deposits.rs` |
//! | the quorum for rows; their kinds; their ids | `watcher/store/votes.rs`; `watcher/store/postings.rs`; `watcher/store/row_ids.rs` |
//! | deposits through contracts | `watcher/books/investigation.rs`, `watcher/books/explanation.rs` |
//! | recovering pages | `watcher/books/recovery.rs`, `watcher/store/recovery.rs` |
//! | matching an outflow to a request | `watcher/requests.rs` |
//! | checking the nodes' logs; freezing | `watcher/verification.rs`; `watcher/response.rs` |
//! | revoking allowances | `revocation.rs`, `watcher/allowances.rs` |
//! | proof of reserves | `reserves.rs` |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![forbid(unsafe_code)]

mod reserves;
mod revocation;
mod watcher;

pub use crate::{
    reserves::*,
    revocation::Revoke,
    watcher::{OpenIncident, watch},
};
