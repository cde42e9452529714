//! The gRPC metadata that marks version 2 of transaction summaries. Release 0.1.7 takes a call or a
//! response without it for version 1.
//!
//! A transaction summary is the text that a node derives from a transaction and signs, for
//! approvers to read.

use quorate_policy::context::SummaryVersion;
use tonic::metadata::{MetadataMap, MetadataValue};

const KEY: &str = "quorate-summary-version";
const V2: &str = "2";

/// Marks a call or a response with a version. Version 1 has no mark.
pub fn set(metadata: &mut MetadataMap, version: SummaryVersion) {
    if version == SummaryVersion::V2 {
        metadata.insert(KEY, MetadataValue::from_static(V2));
    }
}

/// Returns the version that a call or a response is marked with.
#[must_use]
pub fn get(metadata: &MetadataMap) -> SummaryVersion {
    if metadata.get(KEY).is_some_and(|value| value == V2) {
        SummaryVersion::V2
    } else {
        SummaryVersion::V1
    }
}
