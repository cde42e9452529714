//! Transaction summaries for approvers, and their signed form for clear signing.
//!
//! A request's [`Lines`] consist of headlines, which use the policy's names, followed by details,
//! which state its whole effect. A node signs them as a [`Reading`], a signed transaction
//! summary. [`Readings`] compares the summaries of all nodes with the locally decoded one.

pub use crate::rules::document::units::format::{amount_in_words, unit};
#[cfg(not(quorate_node_only))]
pub use crate::rules::reading::SignedNodeSummary as SignedReading;
pub use crate::rules::reading::legacy;
pub use crate::rules::reading::{NodeSummary as Reading, TransactionSummary as Lines};
#[cfg(not(quorate_node_only))]
pub use crate::tools::labels::Labels;
#[cfg(not(quorate_node_only))]
pub use crate::tools::tally::{
    CheckedNodeSummary as NodeReading, SummaryComparison as Readings, Verdict,
};
