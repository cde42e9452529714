//! `[audit]` and `[sink.NAME]`, the same in both configurations.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};

use quorate_proto::settings::Reader;

use crate::sinks;

/// What stores are called unless their operator says otherwise.
const USUAL_STORES: [&str; 2] = ["node.db", "coordinator.db"];

/// Whether and where a service keeps its log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    /// False only to measure what the log costs.
    pub enabled: bool,
    /// The folder, if the operator has named one.
    pub folder: Option<PathBuf>,
    /// Who is handed the entries.
    pub sinks: sinks::Settings,
}

impl Settings {
    /// Reads the tables; `base` is where a relative path starts.
    pub fn read(reader: &mut Reader<'_>, base: &Path) -> Option<Self> {
        let enabled = reader.flag("audit", "enabled", true);
        let sinks = sinks::Settings::read(reader, base);
        if enabled == Some(false) && sinks != Some(sinks::Settings::default()) {
            let message = "with audit.enabled = false a sink would get nothing";
            reader.complain("audit", "enabled", message);
        }
        let folder = reader.text("audit", "folder", Some(""))?;
        Some(Self {
            enabled: enabled?,
            folder: (!folder.is_empty()).then(|| base.join(folder)),
            sinks: sinks?,
        })
    }

    /// Where the log of the service with this store is: `audit` beside it, or `STORE.audit` where several services may share a folder.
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

/// A folder that no other service's store leads to.
pub(super) fn own_folder(store: &Path) -> PathBuf {
    with_ending(store, ".audit")
}

pub(super) fn with_ending(path: &Path, ending: &str) -> PathBuf {
    let mut name = OsString::from(path);
    name.push(ending);
    name.into()
}
