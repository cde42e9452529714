//! `quorate-node check-config`, and the part of `quorate check-config` that needs no coordinator
//! code.

use std::{fmt::Display, net::SocketAddr, path::Path};

use quorate_host::settings::{ConfigError, Problem};
use quorate_io::text;
use quorate_policy::{cluster::ClusterFile, document::Document};
use quorate_signer_node::harden::Missing;
use serde_json::json;

use crate::{
    args::CheckConfigArgs,
    disk,
    fail::{Exit, Fail},
    output::Reply,
    service,
    user::{self, User},
};

/// Functions that list the problems in the configurations of other services than a node. Only
/// `quorate` links their code.
#[derive(Clone, Copy, Debug)]
pub struct ServiceChecks {
    /// For a coordinator.
    pub coordinator: fn(&Path, &User) -> Vec<String>,
    /// For a relayer, an observer or a watcher.
    pub relayer: fn(&Path, &User) -> Vec<String>,
    /// For a sweeper.
    pub sweeper: fn(&Path, &User) -> Vec<String>,
}

/// The kind of a configuration file, detected from the keys that only that kind has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Cluster,
    Coordinator,
    Node,
    Policy,
    Relayer,
    Sweeper,
    Watcher,
}

impl Kind {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Coordinator => "coordinator",
            Self::Node => "node",
            Self::Policy => "policy",
            Self::Relayer => "relayer",
            Self::Sweeper => "sweeper",
            Self::Watcher => "watcher",
        }
    }
}

/// Runs the subcommand.
///
/// # Errors
/// The file is unreadable or has problems; the message lists all of them.
pub fn run(args: &CheckConfigArgs, services: Option<ServiceChecks>) -> Result<Reply, Fail> {
    let path = &args.file;
    let user = match &args.user {
        Some(name) => User::named(name)?,
        None => User::current(),
    };

    let bytes = disk::read(path, disk::POLICY_FILE)?;
    let kind = kind(&String::from_utf8_lossy(&text::to_utf8(bytes.clone()))).ok_or_else(|| {
        Fail::invalid(format_args!("cannot detect what kind of configuration {} is", path.display()))
            .hint("a node has `index`, a coordinator `listen`, a relayer [chain.NAME], a cluster file [genesis], a policy `policy_id`")
    })?;

    let services = services.ok_or_else(|| {
        Fail::invalid(format_args!("{} is a {} configuration", path.display(), kind.as_str()))
            .hint("check it with `quorate check-config FILE`")
    });
    let mut problems = match kind {
        Kind::Cluster => cluster(&bytes),
        Kind::Coordinator => (services?.coordinator)(path, &user),
        Kind::Relayer | Kind::Watcher => (services?.relayer)(path, &user),
        Kind::Sweeper => (services?.sweeper)(path, &user),
        Kind::Node => node(path, &user),
        Kind::Policy => error_of(Document::parse(&bytes)),
    };
    problems.extend(user.check_access(path, user::READ).err());
    if !problems.is_empty() {
        return Err(Fail::new(Exit::CheckFailed, problems.join("\n"))
            .hint("all problems are listed above; fix them and check again"));
    }

    let mut human = format!(
        "{} is a valid {} configuration, checked as user {user}",
        path.display(),
        kind.as_str()
    );
    if user.is_root() && !matches!(kind, Kind::Cluster | Kind::Policy) {
        human.push_str(
            ", who can read everything\npass --user NAME to check it for the user that the service runs as",
        );
    }

    let mut warnings = Vec::new();
    if kind == Kind::Node && !quorate_signer_node::harden::may_lock_all() {
        warnings.push(format!(
            "a node started with this shell's limits cannot lock all of its memory: {}",
            Missing::LaterMemory
        ));
    }
    for warning in &warnings {
        human.push_str("\nwarning: ");
        human.push_str(warning);
    }

    let json = json!({
        "file": path, "kind": kind.as_str(), "user": user.to_string(), "problems": [], "warnings": warnings,
    });
    Ok(Reply::new(human, json))
}

/// The error of a result as a list of at most one problem.
pub fn error_of<T, E: Display>(read: Result<T, E>) -> Vec<String> {
    read.err().iter().map(ToString::to_string).collect()
}

fn cluster(bytes: &[u8]) -> Vec<String> {
    let cluster = match ClusterFile::parse(bytes) {
        Ok(cluster) => cluster,
        Err(error) => return vec![error.to_string()],
    };

    // The parser accepts these, because earlier builds wrote them.
    let is_wildcard = |address: &&str| {
        address.parse().is_ok_and(|socket: SocketAddr| socket.ip().to_canonical().is_unspecified())
    };
    let problem = |address| {
        format!(
            "coordinator.addr: other hosts cannot connect to {address}; use the coordinator's host name or IP address"
        )
    };
    cluster.coordinator.addresses().filter(is_wildcard).map(problem).collect()
}

fn node(path: &Path, user: &User) -> Vec<String> {
    let (config, found) = quorate_signer_node::Config::examine(path);
    let mut problems = report(path, found);
    if let Some(config) = config {
        let tls = &config.tls;
        let files = [&config.cluster, &tls.ca, &tls.crl, &tls.cert, &tls.key];
        problems.extend(check_log_filter(path, &config.log).err());
        problems.extend(check_membership(path, &config).err());

        for seal in quorate_signer_node::seal::Seal::all(&config) {
            if !config.seals.is_empty() {
                problems.extend(error_of(seal.check()));
            }
            problems.extend(user.read_problems(seal.files()));
        }

        problems.extend(user.service_problems(&files, &config.store));
        if let Some(backup) = config.backup.as_ref() {
            problems.extend(check_backup_folder(&backup.folder, user).err());
        }
    }
    problems
}

fn check_backup_folder(folder: &Path, user: &User) -> Result<(), String> {
    if !folder.is_dir() {
        let folder = folder.display();
        return Err(format!(
            "backup.folder {folder} does not exist; mount its volume, or create it"
        ));
    }
    user.check_access(folder, user::READ | user::CREATE)
}

/// The problems of a configuration file as at most one message.
#[must_use]
pub fn report(path: &Path, found: Vec<Problem>) -> Vec<String> {
    if found.is_empty() { Vec::new() } else { vec![ConfigError::new(path, found).to_string()] }
}

/// Checks the `log` filter of the configuration at `path`.
pub fn check_log_filter(path: &Path, filter: &str) -> Result<(), String> {
    let read = service::log_filter(filter).map(drop);
    read.map_err(|e| format!("{}: {e}", path.display()))
}

/// Checks that the cluster file lists the configured node.
fn check_membership(path: &Path, config: &quorate_signer_node::Config) -> Result<(), String> {
    let Ok(cluster) = disk::read(&config.cluster, disk::CONFIG_FILE) else {
        return Ok(()); // already reported
    };
    let cluster =
        ClusterFile::parse(&cluster).map_err(|e| format!("{}: {e}", config.cluster.display()))?;

    let numbers: Vec<u16> = cluster.nodes.iter().map(|node| node.index).collect();
    if numbers.contains(&config.index) {
        return Ok(());
    }
    Err(format!(
        "{}: index = {}: the cluster file has no such node, only {numbers:?}",
        path.display(),
        config.index
    ))
}

/// Detects the kind from the keys alone, so that an invalid file still gets the right report.
fn kind(text: &str) -> Option<Kind> {
    let has = |key: &str| {
        text.lines().any(|line| {
            let line = line.trim_start();
            line.starts_with(key)
                && line.strip_prefix(key).is_some_and(|rest| rest.trim_start().starts_with('='))
        })
    };
    let has_table = |start: &str| text.lines().any(|line| line.trim_start().starts_with(start));

    if text.contains("[genesis]") {
        Some(Kind::Cluster)
    } else if has("policy_id") {
        Some(Kind::Policy)
    } else if has("index") || text.contains("[unlock]") {
        // Checked before `listen`, which a node also has for its metrics.
        Some(Kind::Node)
    } else if has_table("[sweep]") {
        Some(Kind::Sweeper)
    } else if has_table("[watch]") {
        Some(Kind::Watcher)
    } else if has_table("[chain.") || has_table("[endpoint.") {
        Some(Kind::Relayer)
    } else if has("listen") {
        Some(Kind::Coordinator)
    } else {
        None
    }
}
