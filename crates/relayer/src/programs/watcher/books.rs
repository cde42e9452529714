//! The books: one final row for every change of a watched balance, in signed pages.
//!
//! | module | responsibility |
//! |---|---|
//! | `store::{postings, agreement, ledger, finality}` | books the changes that a quorum reports |
//! | `reconciler`, `witnesses` | chooses the balances to compare, and reads them by quorum |
//! | `search`, `explanation` | finds the block of a difference, and its cause |
//! | `sealer`, `courier` | makes pages; sends them, and fetches them back after a loss |

pub(super) mod courier;
mod explanation;
pub(super) mod reconciler;
pub(super) mod sealer;
mod search;
mod witnesses;
