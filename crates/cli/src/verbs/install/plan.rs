//! Which files of a service's folder are settings, and which the service writes.

use std::{
    collections::BTreeMap,
    path::{Component, Path, PathBuf},
};

use quorate_policy::cluster::ClusterFile;
use quorate_proto::settings::{ConfigError, read_text};
use zeroize::Zeroizing;

use super::settings;
use crate::fail::Fail;

/// The most files and folders at the top of a service's folder.
const MAX_ENTRIES: usize = 256;
/// How the files end in which a node counts tries of a PIN.
const PIN_TRIES: &str = ".tries";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Coordinator,
    Node,
}

impl Role {
    pub(super) const fn word(self) -> &'static str {
        match self {
            Self::Coordinator => "coordinator",
            Self::Node => "node",
        }
    }

    pub(super) const fn file(self) -> &'static str {
        match self {
            Self::Coordinator => "coordinator.toml",
            Self::Node => "node.toml",
        }
    }
}

/// A key of the configuration, with dots between its parts, and the path that it stands for.
type Named = (String, PathBuf);

/// What a configuration says of files.
struct Paths {
    index: Option<u16>,
    store: PathBuf,
    /// What else the service writes.
    written: Vec<Named>,
    /// The cluster's public files.
    public: [Named; 3],
    /// A folder that the service only reads.
    read: Option<PathBuf>,
}

fn config_error(error: ConfigError) -> Fail {
    Fail::from_shared(quorate_node_cli::config::config_error(error))
}

impl Paths {
    fn load(role: Role, config: &Path) -> Result<Self, Fail> {
        let public = |cluster, ca, crl| {
            [("cluster", cluster), ("tls.ca", ca), ("tls.crl", crl)]
                .map(|(key, path): (&str, PathBuf)| (key.to_owned(), path))
        };
        Ok(match role {
            Role::Node => {
                let config = quorate_signer_node::Config::load(config).map_err(config_error)?;
                Self {
                    index: Some(config.index),
                    store: config.store,
                    written: of_log(&config.audit).collect(),
                    public: public(config.cluster, config.tls.ca, config.tls.crl),
                    read: Some(config.export_consents),
                }
            }
            Role::Coordinator => {
                let config = quorate_coordinator::Config::load(config).map_err(config_error)?;
                let archive = ("retention.archive".to_owned(), config.retention.archive);
                Self {
                    index: None,
                    store: config.store,
                    written: of_log(&config.audit).chain([archive]).collect(),
                    public: public(config.cluster, config.tls.ca, config.tls.crl),
                    read: None,
                }
            }
        })
    }

    fn all_written(&self) -> Vec<Named> {
        let store = ("store".to_owned(), self.store.clone());
        [&[store], self.written.as_slice()].concat()
    }
}

/// Root copies it to where the service's user reads, and whoever wrote the configuration may have named any file.
fn check_public(key: &str, path: &Path) -> Result<(), Fail> {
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
    Err(Fail::invalid(format_args!("{} is not the public file that {key} stands for", path.display()))
        .hint("name the cluster file, the authority's certificate and its revocation list, each without any key"))
}

fn of_log(audit: &quorate_service::record::Settings) -> impl Iterator<Item = Named> {
    let folder = audit.folder.clone();
    let folder = folder.map(|folder| ("audit.folder".to_owned(), folder));
    folder.into_iter().chain(audit.sinks.written())
}

/// What goes where.
pub(super) struct Plan {
    pub(super) role: Role,
    /// What the unit is called unless the operator says otherwise.
    pub(super) instance: String,
    pub(super) folder: PathBuf,
    pub(super) config: PathBuf,
    pub(super) store: PathBuf,
    /// A node cannot make its own.
    pub(super) lacks_store: bool,
    /// The names in the folder for settings, besides the configuration, and where each comes from.
    pub(super) settings: BTreeMap<String, PathBuf>,
    /// The names that move to the folder for the store.
    pub(super) state: Vec<String>,
    /// Keys that name something in that folder, and what.
    moved: Vec<Named>,
    /// Keys that named a neighbour's file, and the name of its copy.
    copied: Vec<(String, String)>,
}

impl Plan {
    pub(super) fn of(folder: &Path) -> Result<Self, Fail> {
        let folder = folder.canonicalize().map_err(|e| Fail::read(folder, &e))?;
        let role = role_of(&folder)?;
        let config = folder.join(role.file());
        let paths = Paths::load(role, &config)?;
        let in_folder = paths.store.parent() == Some(&folder);
        let store = name_of(&paths.store).filter(|_| in_folder).ok_or_else(|| {
            Fail::invalid(format_args!(
                "the store {} is not in {}",
                paths.store.display(),
                folder.display()
            ))
            .hint("move it there with what lies beside it, and name it so in the configuration")
        })?;
        let mut moved = Vec::new();
        for (key, path) in paths.all_written() {
            if leads_out(&path) {
                return Err(Fail::invalid(format_args!(
                    "{}: {key} leads out of the folder",
                    config.display()
                ))
                .hint("write a name in the folder, or a path that begins with /"));
            }
            if let Ok(inner) = path.strip_prefix(&folder) {
                moved.push((key, inner.to_owned()));
            }
        }
        let (mut settings, mut state) = (BTreeMap::new(), Vec::new());
        for name in names_in(&folder)? {
            let path = folder.join(&name);
            let is_read = |read: &PathBuf| read.starts_with(&path);
            // A folder that is taken for state by mistake is missed at once; the other way round a service would forget something.
            if name.starts_with(&store)
                || path == quorate_service::record::coordinator_seed_file(&paths.store)
                || name.ends_with(PIN_TRIES)
                || moved.iter().any(|(_, inner)| inner.starts_with(&name))
                || (path.is_dir() && !paths.read.as_ref().is_some_and(is_read))
            {
                state.push(name);
            } else if path != config {
                settings.insert(name, path);
            }
        }
        let mut copied = Vec::new();
        for (key, path) in paths.public {
            // Also where the name is a neighbour's and the copy stands in for it.
            let ours = leads_out(&path) || path.parent() == Some(&folder);
            if let Some(name) = name_of(&path).filter(|_| ours) {
                check_public(&key, &path)?;
                settings.insert(name.clone(), path);
                copied.push((key, name));
            }
        }
        let number = || {
            let name = name_of(&folder)?;
            name.strip_prefix("coordinator-")?.parse::<u16>().ok()
        };
        Ok(Self {
            role,
            instance: paths.index.or_else(number).unwrap_or(1).to_string(),
            lacks_store: role == Role::Node && !paths.store.exists(),
            store: paths.store,
            folder,
            config,
            settings,
            state,
            moved,
            copied,
        })
    }

    /// The configuration for the new places. It may hold a password.
    pub(super) fn configuration(&self, state: &Path) -> Result<Zeroizing<String>, Fail> {
        let wrong = |why: &str| Fail::invalid(format_args!("{}: {why}", self.config.display()));
        let text = read_text(&self.config).map_err(|problem| wrong(&problem.message))?;
        let mut text = Zeroizing::new(text);
        let moved = self.moved.iter();
        let moved = moved.map(|(key, inner)| (key, state.join(inner)));
        let copied = self.copied.iter();
        for (key, path) in moved.chain(copied.map(|(key, name)| (key, PathBuf::from(name)))) {
            let path = path.to_str();
            let path = path.ok_or_else(|| Fail::invalid("--state-dir is not UTF-8"))?;
            text = settings::set(&text, key, path).ok_or_else(|| {
                wrong(&format!("{key} cannot be added")).hint("write that key with its default")
            })?;
        }
        Ok(text)
    }

    /// Whether the new configuration finds its files, and writes to the new place.
    pub(super) fn check(&self, config: &Path, state: &Path) -> Result<(), Fail> {
        let unchanged = "nothing was changed; put every file that the configuration names at the top of its folder, or name it with a path that begins with /";
        let paths = Paths::load(self.role, config).map_err(|fail| fail.hint(unchanged))?;
        let written = paths.all_written();
        for (key, inner) in &self.moved {
            if !written.contains(&(key.clone(), state.join(inner))) {
                return Err(Fail::failed(format_args!("{key} was not set")).hint(unchanged));
            }
        }
        Ok(())
    }
}

fn role_of(folder: &Path) -> Result<Role, Fail> {
    let has = |role: Role| folder.join(role.file()).exists();
    let wrong = |what| Fail::invalid(format_args!("{} has {what}", folder.display()));
    match (has(Role::Node), has(Role::Coordinator)) {
        (true, false) => Ok(Role::Node),
        (false, true) => Ok(Role::Coordinator),
        (true, true) => Err(wrong("both a node.toml and a coordinator.toml")
            .hint("give each service a folder of its own")),
        (false, false) => Err(wrong("neither a node.toml nor a coordinator.toml")
            .hint("name the folder of one service, such as custody/node-1")),
    }
}

fn names_in(folder: &Path) -> Result<Vec<String>, Fail> {
    let unread = |error| Fail::read(folder, &error);
    let wrong = |what: String| Fail::invalid(format_args!("{} has {what}", folder.display()));
    let mut names = Vec::new();
    for entry in folder.read_dir().map_err(unread)? {
        let name = entry.map_err(unread)?.file_name().into_string();
        names.push(name.map_err(|name| wrong(format!("a name that is not UTF-8: {name:?}")))?);
        if names.len() > MAX_ENTRIES {
            return Err(wrong(format!("more than {MAX_ENTRIES} files"))
                .hint("give the service a folder of its own"));
        }
    }
    names.sort();
    Ok(names)
}

fn name_of(path: &Path) -> Option<String> {
    Some(path.file_name()?.to_str()?.to_owned())
}

fn leads_out(path: &Path) -> bool {
    path.components().any(|part| part == Component::ParentDir)
}
