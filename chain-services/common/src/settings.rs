//! The configuration file of a relayer, observer or watcher.

#[cfg(test)]
mod tests;
mod watch;

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use quorate_host::settings::{Problem, Reader};
use quorate_policy::id::MachineId;
use quorate_service::metrics;
use quorate_tls::config::Files;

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
        let mut reader = Reader::new(text);
        let config = Self::read(&mut reader, path.parent().unwrap_or_else(|| Path::new(".")));
        let mut problems = reader.finish();

        if let Some(config) = &config {
            problems.extend(config.metrics.check_files());
            if let Some(watch) = &config.watch {
                problems.extend(watch.audit.sinks.check_files());
            }
        }
        (config, problems)
    }

    fn read(reader: &mut Reader<'_>, base: &Path) -> Option<Self> {
        let mut path = |table, key, default| reader.text(table, key, default).map(|p| base.join(p));
        let key = path("", "key", None);
        let cluster = path("", "cluster", None);
        let journal = path("", "journal", Some("journal.db"));
        let [ca, crl, cert, tls_key] =
            ["ca", "crl", "cert", "key"].map(|key| path("tls", key, None));

        let id = identifier(reader, "", "id");
        let log = reader.text("", "log", Some("info"));

        let top_up = read_initiator(reader, "top_up", base);
        let mut watch = None;
        if reader.has_table("watch") {
            watch = WatchSettings::read(reader, base, journal.as_deref().unwrap_or(base));
        }

        let concurrency = reader.integer("", "max_concurrent_attempts", Some(8), 1, 256);
        let metrics = metrics::Settings::read(reader, base);
        let chains = read_chains(reader, base);

        Some(Self {
            id: id?,
            key: key?,
            cluster: cluster?,
            journal: journal?,
            log: log?,
            tls: Files { ca: ca?, crl: crl?, cert: cert?, key: tls_key? },
            top_up,
            watch,
            max_concurrent_attempts: usize::try_from(concurrency?).ok()?,
            metrics,
            chains,
        })
    }
}

/// Reads the endpoints of a relayer's or watcher's configuration, or of a file with only its
/// `chain` and `endpoint` tables. Returns all problems.
pub fn examine_endpoints(path: &Path, text: &str) -> (Option<ChainAccess>, Vec<Problem>) {
    let mut reader = Reader::new(text);
    if reader.has_table("tls") {
        let (config, problems) = Config::examine_text(path, text);
        return (config.map(|config| ChainAccess::new(config.chains)), problems);
    }

    let chains = read_chains(&mut reader, path.parent().unwrap_or_else(|| Path::new(".")));
    (Some(ChainAccess::new(chains)), reader.finish())
}

/// Reads an optional table that names an initiator and the file of its key.
fn read_initiator(reader: &mut Reader<'_>, table: &str, base: &Path) -> Option<(String, PathBuf)> {
    if !reader.has_table(table) {
        return None;
    }
    // Both keys are read before the first `?`, so that the reader collects all problems.
    let key = reader.text(table, "key", None);
    let id = identifier(reader, table, "initiator");
    Some((id?, base.join(key?)))
}

fn identifier(reader: &mut Reader<'_>, table: &str, key: &str) -> Option<String> {
    let text = reader.text(table, key, None)?;
    if MachineId::parse(&text).is_err() {
        reader.complain(table, key, format!("{key} must be 1 to 64 characters of a-z 0-9 . _ : -"));
        return None;
    }
    Some(text)
}
