//! The tables `[audit]` and `[sink.NAME]` of a node's or a coordinator's configuration.

use std::path::{Path, PathBuf};

use quorate_file_guard::disk::with_suffix;
use quorate_host::settings::Tables;
use serde::Deserialize;

use crate::sinks;

/// The default file names of stores.
const USUAL_STORES: [&str; 2] = ["node.db", "coordinator.db"];

/// The audit log settings of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    /// Whether the log is enabled. Disable it only to measure its cost.
    pub enabled: bool,
    /// The folder, if the operator has named one.
    pub folder: Option<PathBuf>,
    /// The sinks that receive the entries.
    pub sinks: sinks::Settings,
}

#[derive(Deserialize)]
struct AuditTable {
    enabled: Option<bool>,
    folder: Option<PathBuf>,
}

impl Settings {
    /// Reads the tables.
    pub fn read(tables: &mut Tables<'_>) -> Option<Self> {
        let sinks = sinks::Settings::read(tables);
        let AuditTable { enabled, folder } = tables.read("audit")?;
        let enabled = enabled.unwrap_or(true);
        if !enabled && sinks != Some(sinks::Settings::default()) {
            let message = "with audit.enabled = false a sink would get nothing";
            tables.complain("audit", "enabled", message);
        }
        Some(Self { enabled, folder: tables.optional_path(folder), sinks: sinks? })
    }

    /// Returns the log's folder for a store: `audit` next to it, or `STORE.audit` if several
    /// services may share the folder.
    #[must_use]
    pub fn folder(&self, store: &Path) -> PathBuf {
        let own = own_folder(store);
        let is_usual = USUAL_STORES.iter().any(|name| store.ends_with(name));
        match &self.folder {
            Some(named) => named.clone(),
            None if is_usual && !own.exists() => store.with_file_name("audit"),
            None => own,
        }
    }
}

/// Returns a folder name that is unique to this store.
pub(super) fn own_folder(store: &Path) -> PathBuf {
    with_suffix(store, ".audit")
}
