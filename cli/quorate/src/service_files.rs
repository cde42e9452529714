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
        let wrong = |problems| Fail::invalid(ConfigError::new(path, problems));
        let text = read_text(path).map_err(|problem| wrong(vec![problem]))?;
        let base = path.parent().unwrap_or_else(|| Path::new(""));
        let node = quorate_signer_node::Config::parse(&text, base);
        let (store, cluster, audit) = match (node, quorate_coordinator::Config::parse(&text, base))
        {
            ((Some(config), _), _) => (config.store, config.cluster, config.audit),
            (_, (Some(config), _)) => (config.store, config.cluster, config.audit),
            ((_, as_node), (_, as_coordinator)) => {
                let watcher = quorate_chain_common::settings::Config::examine_text(path, &text).0;
                let files = watcher.and_then(|it| Some((it.journal, it.cluster, it.watch?.audit)));
                files
                    .ok_or_else(|| wrong(std::cmp::min_by_key(as_node, as_coordinator, Vec::len)))?
            }
        };
        Ok(Self { store, cluster: public_file(path, cluster), audit })
    }

    /// The directory of the audit log.
    pub(crate) fn log(&self) -> PathBuf {
        self.audit.folder(&self.store)
    }
}
