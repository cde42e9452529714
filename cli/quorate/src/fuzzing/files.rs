//! State files for offline signing, and incident bundles.

use std::path::Path;

use quorate_audit::{AuditEntry, Origin, Trust};
use quorate_client::connect::ClusterState;
use serde::Serialize;

use crate::{
    fail::Fail,
    incident::{bundle::About, entries, manifest::Manifest},
    offline,
};

pub fn read_state(path: &Path, cluster_id: &str) -> Result<ClusterState, Fail> {
    offline::read_state(path, cluster_id)
}

#[must_use]
pub fn decode_state(bytes: &[u8]) -> Option<ClusterState> {
    offline::decode_state(bytes)
}

/// An audit log entry in an incident bundle.
#[derive(Debug)]
pub struct BundleEntry {
    pub origin: Origin,
    pub index: u64,
    pub entry: AuditEntry,
    pub is_proven: bool,
}

pub fn read_bundle_entries(
    bundle: &Path,
    trust: &Trust,
    mut take: impl FnMut(BundleEntry),
) -> Result<(), Fail> {
    entries::read(bundle, trust, |entries::Found { origin, index, entry, is_proven }| {
        take(BundleEntry { origin, index, entry, is_proven });
        Ok(())
    })
}

pub fn read_bundle_metadata(bundle: &Path) -> Result<impl Serialize + use<>, Fail> {
    About::read(bundle)
}

pub fn check_bundle_manifest(bundle: &Path) -> Result<(), Fail> {
    Manifest::check(bundle).map(drop)
}
