//! The gRPC metadata that marks a node's stream of transaction summaries as version 2. A stream
//! without it has version 1, which nodes of 0.2.0 also offer.
//!
//! A transaction summary is the text that a node derives from a transaction and signs, for
//! approvers to read.

use tonic::metadata::{MetadataMap, MetadataValue};

const KEY: &str = "quorate-summary-version";
const V2: &str = "2";

/// Marks a stream as version 2.
pub fn mark(metadata: &mut MetadataMap) {
    metadata.insert(KEY, MetadataValue::from_static(V2));
}

/// Returns whether a stream is marked as version 2.
#[must_use]
pub fn is_marked(metadata: &MetadataMap) -> bool {
    metadata.get(KEY).is_some_and(|value| value == V2)
}
