//! Sorts the files in a service's directory into configuration and state.

use std::{
    collections::BTreeMap,
    path::{Component, Path, PathBuf},
};

use quorate_chain_common::settings::Config as RelayerConfig;
use quorate_host::settings::{ConfigError, read_text};
use quorate_policy::cluster::ClusterFile;
use zeroize::Zeroizing;

use super::{SOURCE_FILE, settings};
use crate::{Error, Result};

/// The maximum number of entries at the top of a service's directory.
const MAX_ENTRIES: usize = 256;
/// The suffix of the files in which a node counts PIN attempts.
const PIN_TRIES: &str = ".tries";

/// A service that has a packaged unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A coordinator.
    Coordinator,
    /// A signer node.
    Node,
    /// An observer.
    Observer,
    /// A relayer.
    Relayer,
}

impl Role {
    pub(super) const fn word(self) -> &'static str {
        match self {
            Self::Coordinator => "coordinator",
            Self::Node => "node",
            Self::Observer => "observer",
            Self::Relayer => "relayer",
        }
    }

    /// The name of its configuration.
    #[must_use]
    pub const fn file(self) -> &'static str {
        match self {
            Self::Coordinator => "coordinator.toml",
            Self::Node => "node.toml",
            Self::Observer => "observer.toml",
            Self::Relayer => "relayer.toml",
        }
    }
}

/// A dotted configuration key and its path.
type KeyedPath = (String, PathBuf);

/// The paths in a configuration.
struct Paths {
    index: Option<u16>,
    backup_recipients: Vec<[u8; 32]>,
    store: PathBuf,
    /// The other paths that the service writes.
    written: Vec<KeyedPath>,
    /// The cluster's public files.
    public: [KeyedPath; 3],
    /// Paths in directories that the service only reads.
    read: Vec<PathBuf>,
}

fn config_error(error: ConfigError) -> Error {
    Error::from(quorate_node_cli::config::config_error(error))
}

fn load_relayer(path: &Path) -> Result<RelayerConfig, ConfigError> {
    let text = read_text(path).map_err(|problem| ConfigError::new(path, vec![problem]))?;
    match RelayerConfig::examine_text(path, &Zeroizing::new(text)) {
        (Some(config), problems) if problems.is_empty() => Ok(config),
        (_, problems) => Err(ConfigError::new(path, problems)),
    }
}

impl Paths {
    fn load(role: Role, config: &Path) -> Result<Self> {
        let public = |cluster, ca, crl| {
            [("cluster", cluster), ("tls.ca", ca), ("tls.crl", crl)]
                .map(|(key, path): (&str, PathBuf)| (key.to_owned(), path))
        };

        Ok(match role {
            Role::Node => {
                let config = quorate_signer_node::Config::load(config).map_err(config_error)?;
                let recipients = config.backup.map(|backup| backup.recipients);
                Self {
                    index: Some(config.index),
                    backup_recipients: recipients.unwrap_or_default(),
                    store: config.store,
                    written: audit_paths(&config.audit).collect(),
                    public: public(config.cluster, config.tls.ca, config.tls.crl),
                    read: vec![config.export_consents],
                }
            }
            Role::Coordinator => {
                let config = quorate_coordinator::Config::load(config).map_err(config_error)?;
                let archive = ("retention.archive".to_owned(), config.retention.archive);
                Self {
                    index: None,
                    backup_recipients: Vec::new(),
                    store: config.store,
                    written: audit_paths(&config.audit).chain([archive]).collect(),
                    public: public(config.cluster, config.tls.ca, config.tls.crl),
                    read: Vec::new(),
                }
            }
            Role::Observer | Role::Relayer => {
                let config = load_relayer(config).map_err(config_error)?;
                Self {
                    index: None,
                    backup_recipients: Vec::new(),
                    store: config.journal,
                    written: Vec::new(),
                    read: vec![config.tls.ca.clone(), config.tls.key],
                    public: public(config.cluster, config.tls.ca, config.tls.crl),
                }
            }
        })
    }

    fn all_written(&self, role: Role) -> Vec<KeyedPath> {
        let key = if matches!(role, Role::Observer | Role::Relayer) { "journal" } else { "store" };
        let store = (key.to_owned(), self.store.clone());
        [&[store], self.written.as_slice()].concat()
    }
}

/// Checks that a file is public. Root copies it to where the service's user can read it, and the
/// configuration's author could have named any file.
fn check_public(key: &str, path: &Path) -> Result<()> {
    let text = Zeroizing::new(read_text(path).unwrap_or_default());
    let is_only = |label| text.contains(label) && !text.contains("PRIVATE KEY-----");
    let is_public = match key {
        "cluster" => ClusterFile::parse(text.as_bytes()).is_ok(),
        "tls.ca" => is_only("-----BEGIN CERTIFICATE-----"),
        _ => is_only("-----BEGIN X509 CRL-----"),
    };
    if is_public {
        return Ok(());
    }
    Err(Error::invalid(format_args!("{} is not the public file that {key} should name", path.display()))
        .hint("name the cluster file, the CA certificate and the revocation list; none may contain a private key"))
}

fn audit_paths(audit: &quorate_service::record::Settings) -> impl Iterator<Item = KeyedPath> {
    let folder = audit.folder.clone();
    let folder = folder.map(|folder| ("audit.folder".to_owned(), folder));
    folder.into_iter().chain(audit.sinks.written())
}

/// The destination of each file.
#[derive(Debug)]
pub struct Plan {
    /// The kind of service.
    pub role: Role,
    /// The default instance name of the unit.
    pub(super) instance: String,
    /// The source directory.
    pub folder: PathBuf,
    pub(super) config: PathBuf,
    pub(super) store: PathBuf,
    /// The recovery keys in a node's `[backup]` table.
    pub(super) backup_recipients: Vec<[u8; 32]>,
    /// The files for the configuration directory, apart from the configuration itself, with their
    /// sources.
    pub settings: BTreeMap<String, PathBuf>,
    /// The names that move to the state directory.
    pub state: Vec<String>,
    /// The keys whose paths move to the state directory, with their relative paths.
    moved: Vec<KeyedPath>,
    /// The keys of public files, with the names of their copies.
    copied: Vec<(String, String)>,
}

impl Plan {
    pub(super) fn of(folder: &Path) -> Result<Self> {
        let folder = folder.canonicalize().map_err(|error| Error::read(folder, &error))?;
        let role = role_of(&folder)?;
        let config = folder.join(role.file());
        let paths = Paths::load(role, &config)?;

        let store = match name_of(&paths.store) {
            Some(name) if paths.store.parent() == Some(&folder) => name,
            _ => {
                let message =
                    format!("the store {} is not in {}", paths.store.display(), folder.display());
                return Err(Error::invalid(message)
                    .hint("move it there with its companion files, and update the configuration"));
            }
        };

        let mut moved = Vec::new();
        for (key, path) in paths.all_written(role) {
            if has_parent_component(&path) {
                return Err(Error::invalid(format_args!(
                    "{}: {key} points outside the directory",
                    config.display()
                ))
                .hint("use a name inside the directory, or an absolute path"));
            }
            if let Ok(inner) = path.strip_prefix(&folder) {
                moved.push((key, inner.to_owned()));
            }
        }

        let mut settings = BTreeMap::new();
        let mut state = Vec::new();
        for name in names_in(&folder)? {
            let path = folder.join(&name);
            let is_read = |read: &PathBuf| read.starts_with(&path);
            // When in doubt a directory is state: that mistake is noticed at once, whereas the
            // opposite one would lose data silently.
            if name.starts_with(&store)
                || path == quorate_service::record::coordinator_seed_file(&paths.store)
                || name.ends_with(PIN_TRIES)
                || moved.iter().any(|(_, inner)| inner.starts_with(&name))
                || (path.is_dir() && !paths.read.iter().any(is_read))
            {
                state.push(name);
            } else if path != config && name != SOURCE_FILE {
                settings.insert(name, path);
            }
        }

        let mut copied = Vec::new();
        for (key, path) in paths.public {
            // A file under `../` is shared with other services, and this one gets its own copy.
            let needs_copy = has_parent_component(&path) || path.parent() == Some(&folder);
            if needs_copy && let Some(name) = name_of(&path) {
                check_public(&key, &path)?;
                settings.insert(name.clone(), path);
                copied.push((key, name));
            }
        }

        let coordinator_number = || {
            let name = name_of(&folder)?;
            name.strip_prefix("coordinator-")?.parse::<u16>().ok()
        };
        Ok(Self {
            role,
            instance: paths.index.or_else(coordinator_number).unwrap_or(1).to_string(),
            backup_recipients: paths.backup_recipients,
            store: paths.store,
            folder,
            config,
            settings,
            state,
            moved,
            copied,
        })
    }

    /// Returns the configuration rewritten for the new locations. It may contain a password.
    pub(super) fn configuration(&self, state: &Path) -> Result<Zeroizing<String>> {
        let wrong = |why: &str| Error::invalid(format_args!("{}: {why}", self.config.display()));
        let text = read_text(&self.config).map_err(|problem| wrong(&problem.message))?;
        let mut text = Zeroizing::new(text);
        let moved = self.moved.iter().map(|(key, inner)| (key, state.join(inner)));
        let copied = self.copied.iter().map(|(key, name)| (key, PathBuf::from(name)));
        for (key, path) in moved.chain(copied) {
            let path = path.to_str().ok_or_else(|| Error::invalid("--state-dir is not UTF-8"))?;
            text = settings::set(&text, key, path).ok_or_else(|| {
                wrong(&format!("cannot add {key}")).hint("set that key explicitly to its default")
            })?;
        }
        Ok(text)
    }

    /// Checks that the new configuration finds its files and writes to the new location.
    pub(super) fn check(&self, config: &Path, state: &Path) -> Result<()> {
        let unchanged = "nothing was changed; put every file that the configuration names at the top of its directory, or use an absolute path";
        let paths = Paths::load(self.role, config).map_err(|error| error.hint(unchanged))?;
        let written = paths.all_written(self.role);
        for (key, inner) in &self.moved {
            if !written.contains(&(key.clone(), state.join(inner))) {
                return Err(Error::failed(format_args!("{key} was not set")).hint(unchanged));
            }
        }
        Ok(())
    }
}

fn role_of(folder: &Path) -> Result<Role> {
    let roles = [Role::Node, Role::Coordinator, Role::Relayer, Role::Observer];
    let mut found = roles.into_iter().filter(|role| folder.join(role.file()).exists());
    let wrong = |what: &str| Error::invalid(format_args!("{} has {what}", folder.display()));
    match (found.next(), found.next()) {
        (Some(role), None) => Ok(role),
        (Some(one), Some(other)) => {
            Err(wrong(&format!("both a {} and a {}", one.file(), other.file()))
                .hint("give each service its own directory"))
        }
        (None, _) => Err(wrong("no node.toml, coordinator.toml, relayer.toml or observer.toml")
            .hint("pass the directory of a service, after `quorate setup accept`")),
    }
}

fn names_in(folder: &Path) -> Result<Vec<String>> {
    let unreadable = |error| Error::read(folder, &error);
    let wrong = |what: String| Error::invalid(format_args!("{} has {what}", folder.display()));
    let mut names = Vec::new();
    for entry in folder.read_dir().map_err(unreadable)? {
        let name = entry.map_err(unreadable)?.file_name().into_string();
        names.push(name.map_err(|name| wrong(format!("a name that is not UTF-8: {name:?}")))?);
        if names.len() > MAX_ENTRIES {
            return Err(wrong(format!("more than {MAX_ENTRIES} files"))
                .hint("give the service its own directory"));
        }
    }
    names.sort();
    Ok(names)
}

fn name_of(path: &Path) -> Option<String> {
    Some(path.file_name()?.to_str()?.to_owned())
}

fn has_parent_component(path: &Path) -> bool {
    path.components().any(|part| part == Component::ParentDir)
}
