//! State files for offline signing.

use std::path::Path;

use quorate_client::connect::ClusterState;

use crate::{fail::Fail, offline};

pub fn read_state(path: &Path, cluster_id: &str) -> Result<ClusterState, Fail> {
    offline::read_state(path, cluster_id)
}

#[must_use]
pub fn decode_state(bytes: &[u8]) -> Option<ClusterState> {
    offline::decode_state(bytes)
}
