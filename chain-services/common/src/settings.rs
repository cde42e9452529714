//! The configuration file of a relayer, observer or watcher.

#[cfg(test)]
mod tests;
mod watch;

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use quorate_host::settings::{
    self, Problem, Tables, Tls,
    value::{Text, converted, integer},
};
use quorate_policy::id::MachineId;
use quorate_service::metrics;
use quorate_tls::config::Files;
use serde::{Deserialize, Deserializer};

pub use self::watch::{BookSettings, WatchSettings};
use quorate_chain_access::{
    access::ChainAccess,
    settings::{ChainSettings, read_chains},
};

/// The configuration of a relayer, observer or watcher.
#[derive(Debug)]
pub struct Config {
    /// Its id in the policy.
    pub id: String,
    /// The file of its signing key.
    pub key: PathBuf,
    /// The cluster file.
    pub cluster: PathBuf,
    /// The journal. An observer has none.
    pub journal: PathBuf,
    /// The log filter.
    pub log: String,
    /// The client certificate.
    pub tls: Files,
    /// The machine that pays gas to deposit addresses, and the file of its key.
    pub top_up: Option<(String, PathBuf)>,
    /// The settings that make it a watcher.
    pub watch: Option<WatchSettings>,
    pub(crate) max_concurrent_attempts: usize,
    pub(crate) metrics: metrics::Settings,
    pub(crate) chains: Vec<Arc<ChainSettings>>,
}

impl Config {
    /// Parses a configuration and reads its endpoints' secret files. Returns all problems.
    pub fn examine_text(path: &Path, text: &str) -> (Option<Self>, Vec<Problem>) {
        let (config, mut problems) = settings::parse(text, folder_of(path), Self::read);
        if let Some(config) = &config {
            problems.extend(config.metrics.check_files());
            if let Some(watch) = &config.watch {
                problems.extend(watch.audit.sinks.check_files());
            }
        }
        (config, problems)
    }

    fn read(tables: &mut Tables<'_>) -> Option<Self> {
        let top: Option<TopKeys> = tables.read("");
        let journal =
            tables.path(Text::or(top.as_ref().and_then(|top| top.journal.clone()), "journal.db"));
        let tls = Tls::read(tables);
        let top_up = read_initiator(tables, "top_up");
        let watch = if tables.has("watch") { WatchSettings::read(tables, &journal) } else { None };
        let metrics = metrics::Settings::read(tables);
        let chains = read_chains(tables);

        let (top, Tls { ca, crl, cert, key, .. }) = (top?, tls?);
        Some(Self {
            id: top.id,
            key: tables.path(top.key),
            cluster: tables.path(top.cluster),
            journal,
            log: Text::or(top.log, "info"),
            tls: Files { ca, crl, cert, key },
            top_up,
            watch,
            max_concurrent_attempts: top.max_concurrent_attempts,
            metrics: metrics?,
            chains,
        })
    }
}

/// The keys at the top of the file.
#[derive(Deserialize)]
struct TopKeys {
    #[serde(deserialize_with = "machine_id")]
    id: String,
    key: Text,
    cluster: Text,
    journal: Option<Text>,
    log: Option<Text>,
    #[serde(default = "default_attempts", deserialize_with = "integer::<1, 256, _, _>")]
    max_concurrent_attempts: usize,
}

const fn default_attempts() -> usize {
    8
}

/// Reads the endpoints of a relayer's or watcher's configuration, or of a file with only its
/// `chain` and `endpoint` tables. Returns all problems.
pub fn examine_endpoints(path: &Path, text: &str) -> (Option<ChainAccess>, Vec<Problem>) {
    let mut is_service = false;
    let endpoints = settings::parse(text, folder_of(path), |tables| {
        is_service = tables.has("tls");
        (!is_service).then(|| ChainAccess::new(read_chains(tables)))
    });
    if !is_service {
        return endpoints;
    }

    let (config, problems) = Config::examine_text(path, text);
    (config.map(|config| ChainAccess::new(config.chains)), problems)
}

fn folder_of(path: &Path) -> &Path {
    path.parent().unwrap_or_else(|| Path::new("."))
}

#[derive(Deserialize)]
struct InitiatorTable {
    #[serde(deserialize_with = "machine_id")]
    initiator: String,
    key: Text,
}

/// Reads an optional table that names an initiator and the file of its key.
fn read_initiator(tables: &mut Tables<'_>, table: &str) -> Option<(String, PathBuf)> {
    if !tables.has(table) {
        return None;
    }
    let InitiatorTable { initiator, key } = tables.read(table)?;
    Some((initiator, tables.path(key)))
}

fn machine_id<'de, D: Deserializer<'de>>(input: D) -> Result<String, D::Error> {
    converted(input, |text| match MachineId::parse(text) {
        Ok(_) => Ok(text.to_owned()),
        Err(_) => Err("must be 1 to 64 characters of a-z 0-9 . _ : -"),
    })
}
