//! The file locations that the configurations of nodes, coordinators and watchers have in common.

use std::path::{Path, PathBuf};

use quorate_host::settings::{ConfigError, public_file, read_text};
use quorate_service::record;

use crate::fail::Fail;

pub(crate) struct ServiceFiles {
    pub(crate) store: PathBuf,
    pub(crate) cluster: PathBuf,
    pub(crate) audit: record::Settings,
}

impl ServiceFiles {
    /// Reads a configuration without opening the files that it names, because an auditor may have
    /// no access to the service's keys.
    pub(crate) fn read(path: &Path) -> Result<Self, Fail> {
        let invalid = |problems| Fail::invalid(ConfigError::new(path, problems));
        let text = read_text(path).map_err(|problem| invalid(vec![problem]))?;
        let base = path.parent().unwrap_or_else(|| Path::new(""));
        let files =
            |store, cluster, audit| Self { store, cluster: public_file(path, cluster), audit };

        let (node, node_problems) = quorate_signer_node::Config::parse(&text, base);
        if let Some(node) = node {
            return Ok(files(node.store, node.cluster, node.audit));
        }
        let (coordinator, coordinator_problems) = quorate_coordinator::Config::parse(&text, base);
        if let Some(coordinator) = coordinator {
            return Ok(files(coordinator.store, coordinator.cluster, coordinator.audit));
        }
        if let (Some(watcher), _) =
            quorate_chain_common::settings::Config::examine_text(path, &text)
            && let Some(watch) = watcher.watch
        {
            return Ok(files(watcher.journal, watcher.cluster, watch.audit));
        }

        // The kind with fewer problems is probably the one that was meant.
        Err(invalid(std::cmp::min_by_key(node_problems, coordinator_problems, Vec::len)))
    }

    /// The directory of the audit log.
    pub(crate) fn log(&self) -> PathBuf {
        self.audit.folder(&self.store)
    }
}
