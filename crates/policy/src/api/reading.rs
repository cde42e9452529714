//! Transaction summaries for approvers, and their signed form for clear signing.
//!
//! A request's [`Lines`] consist of headlines, which use the policy's names, followed by details,
//! which state its whole effect. A node signs them as a [`Reading`], a signed transaction
//! summary. [`Readings`] compares the summaries of all nodes with the locally decoded one.

pub use crate::rules::document::units::format::{amount_in_words, unit};
pub use crate::rules::reading::{Lines, Reading, SignedReading};
pub use crate::tools::labels::Labels;
pub use crate::tools::tally::{NodeReading, Readings, Verdict};
