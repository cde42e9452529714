//! Lists, tests, adds and removes the seals of a store.
//!
//! A seal counts as working only if the whole store passes its checks with the key that the seal
//! returned.
//!
//! The store holds one *wrap* for each seal: its data key, encrypted under the seal's secret.
//! *Parts* are the printed M-of-N shares of a seal that is kept on paper.

use std::sync::Arc;

use quorate_audit::{AuditEntry, Kind};
use quorate_core::identity::ExchangeKey;
use quorate_keystore::write_private;
use zeroize::Zeroizing;

use super::settings::{KEY_FILE, PASSPHRASE, SecretOverlap, Source};
use super::stored::{self, PARTS, StoredSeal};
use super::{Owner, Seal, SealError, UNLOCK, Vault, random, unlock};
use crate::config::{Config, Unlock};
use crate::engine::{OpenError, backup::configured_node, host::leave_entry};
use crate::store::{Editor, MAX_WRAPS, Store, StoreError, Wraps};

/// The kind of a wrap that this build cannot read.
const UNKNOWN: &str = "unknown";

/// Error of a seal operation. The seals are unchanged.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// The store has a seal of this name.
    #[error("the store has a seal {0} already")]
    Exists(String),
    /// The store has the maximum number of seals.
    #[error("a store has {MAX_WRAPS} seals at most")]
    Full,
    /// No other seal would start the node. Holds the error of each seal that was tried.
    #[error("without seal {0} the node would not start{others}", others = .1.iter().map(|error| format!("\n  {error}")).collect::<String>())]
    Needed(String, Vec<SealError>),
    /// The name is not valid for a printed seal.
    #[error(
        "{0:?} cannot be the name of printed parts: use 1 to 32 lower-case letters, digits, - and _, and not the name of a configured seal"
    )]
    Name(String),
    /// The configuration has no such seal.
    #[error("the configuration has no seal {0}")]
    NotConfigured(String),
    /// The store has no such seal.
    #[error("the store has no seal {0}")]
    NotKept(String),
    /// The store does not open, or a device fails.
    #[error(transparent)]
    Open(#[from] OpenError),
}

impl From<StoreError> for ChangeError {
    fn from(error: StoreError) -> Self {
        Self::Open(error.into())
    }
}

impl From<SealError> for ChangeError {
    fn from(error: SealError) -> Self {
        Self::Open(error.into())
    }
}

/// A seal in the store, the configuration, or both.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Listed {
    /// The seal's name. The stored name is unauthenticated until the seal is tested.
    pub name: String,
    /// The seal's kind: a configurable kind, `parts`, or `unknown`.
    pub kind: &'static str,
    /// Whether the configuration names it.
    pub is_configured: bool,
    /// Whether the store has its wrap.
    pub is_kept: bool,
    /// Whether the node would try it at startup.
    pub starts: bool,
}

/// The outcome of adding or removing a seal.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Changed {
    /// The kind of the seal.
    pub kind: &'static str,
    /// The seal that opened the store for this change.
    pub opened_by: String,
    /// Whether bytes of a removed wrap stay in the store's files until the node's next start.
    pub has_remains: bool,
    /// Remaining seals that depend on the removed seal's secret.
    pub shared_with: Vec<String>,
    /// Remaining seals for which the configuration does not show whether they depend on it.
    pub maybe_shared_with: Vec<String>,
    /// The error, if the change could not be queued for the node's audit log.
    pub unrecorded: Option<String>,
}

impl Changed {
    /// Queues an entry for the node's audit log. If a crash prevents that, the log still shows the
    /// change as a difference between two starts. Returns the outcome, without the details of a
    /// removal.
    fn record(
        config: &Config,
        event: &str,
        name: &str,
        kind: &'static str,
        opened_by: String,
    ) -> Self {
        let entry = AuditEntry::new(Kind::SEAL, quorate_clock::wall_ms().unwrap_or_default())
            .with("event", event)
            .with("seal", name)
            .with("seal_kind", kind)
            .with("opened_by", opened_by.as_str());
        let queued = leave_entry(&config.store, &entry);

        Self {
            kind,
            opened_by,
            has_remains: false,
            shared_with: Vec::new(),
            maybe_shared_with: Vec::new(),
            unrecorded: queued.err().map(|error| error.to_string()),
        }
    }
}

fn owner(config: &Config) -> Result<Owner, OpenError> {
    let (cluster, node) = configured_node(config)?;
    Ok(Owner::new(cluster.cluster_id.as_str(), *node.as_bytes()))
}

fn kind(name: &str, wrap: &[u8]) -> &'static str {
    StoredSeal::decode(name, wrap).map_or(UNKNOWN, |stored| stored.kind)
}

/// Returns the vault after verifying the whole store with it, without locking or changing the
/// store.
fn verify_store(config: &Config, vault: Vault) -> Result<Arc<Vault>, StoreError> {
    Store::look_by(&config.store, |_| Ok(vault)).map(|(_, vault)| vault)
}

/// Returns the configured seal with this name.
///
/// # Errors
/// [`ChangeError::NotConfigured`].
pub fn configured(config: &Config, name: &str) -> Result<Seal, ChangeError> {
    let found = Seal::all(config).into_iter().find(|seal| seal.name == name);
    found.ok_or_else(|| ChangeError::NotConfigured(name.to_owned()))
}

/// Lists the configured seals in the order in which they are tried, then those that only the store
/// has. Contacts no device; the node may be running.
///
/// # Errors
/// The store cannot be read.
pub fn list(config: &Config) -> Result<Vec<Listed>, ChangeError> {
    let mut wraps = Store::wraps(&config.store)?;
    let mut listed = Vec::new();
    for seal in Seal::all(config) {
        // `starts_with` tells whether the configuration lets the node start with this seal.
        let is_kept = wraps.remove(&seal.name).is_some();
        listed.push(Listed {
            kind: seal.kind(),
            is_configured: true,
            is_kept,
            starts: is_kept && config.seals.starts_with(&seal),
            name: seal.name,
        });
    }

    listed.extend(wraps.into_iter().map(|(name, wrap)| Listed {
        kind: kind(&name, &wrap),
        name,
        is_configured: false,
        is_kept: true,
        starts: false,
    }));
    Ok(listed)
}

/// Opens the store with one seal; the inner result is the seal's own error. The node may be
/// running.
///
/// # Errors
/// The store cannot be read, or is damaged.
pub fn test(config: &Config, seal: &Seal) -> Result<Result<(), SealError>, ChangeError> {
    match seal.open(&Store::wraps(&config.store)?, &owner(config)?) {
        Ok(vault) => {
            verify_store(config, vault)?;
            Ok(Ok(()))
        }
        Err(error) => Ok(Err(error)),
    }
}

/// Opens the store with the key recovered from printed parts and returns the name of their seal.
/// The node may be running.
///
/// # Errors
/// The parts belong to no seal of this store, or the store fails its checks.
pub fn test_parts(config: &Config, parts: &ExchangeKey) -> Result<String, ChangeError> {
    let (name, _) = open(config, &Store::wraps(&config.store)?, Some(parts))?;
    Ok(name)
}

fn open(
    config: &Config,
    wraps: &Wraps,
    parts: Option<&ExchangeKey>,
) -> Result<(String, Arc<Vault>), ChangeError> {
    let owner = owner(config)?;
    let (name, vault) = match parts {
        Some(parts) => stored::open_with_parts(parts, wraps, &owner)?,
        None => {
            let seals = Seal::all(config);
            let (seal, vault) = unlock::first(&seals, wraps, &owner, |_, _| ())?;
            (seal.name.clone(), vault)
        }
    };
    Ok((name, verify_store(config, vault)?))
}

/// Wraps the data key under a configured seal, and creates its key file if that is missing. The
/// store is opened with `parts`, or else with another seal. The node must be stopped.
///
/// # Errors
/// [`ChangeError`].
pub fn add(
    config: &Config,
    name: &str,
    parts: Option<&ExchangeKey>,
) -> Result<Changed, ChangeError> {
    let seal = configured(config, name)?;
    add_wrap(config, name, seal.kind(), parts, |vault| {
        let wrapped = make_key_file(&seal).and_then(|()| seal.wrap(vault));
        wrapped.map_err(|error| error.of_seal(name))
    })
}

/// As [`add`], under the key `new`, whose parts have been printed.
///
/// # Errors
/// [`ChangeError`].
pub fn add_parts(
    config: &Config,
    name: &str,
    new: &ExchangeKey,
    parts: Option<&ExchangeKey>,
) -> Result<Changed, ChangeError> {
    let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_');
    let is_name = (1..=32).contains(&name.len()) && name.bytes().all(is_allowed);
    if !is_name || name == UNLOCK || configured(config, name).is_ok() {
        return Err(ChangeError::Name(name.to_owned()));
    }
    add_wrap(config, name, PARTS, parts, |vault| stored::wrap_for_parts(new, vault))
}

fn add_wrap(
    config: &Config,
    name: &str,
    kind: &'static str,
    parts: Option<&ExchangeKey>,
    wrap: impl FnOnce(&Vault) -> Result<Vec<u8>, SealError>,
) -> Result<Changed, ChangeError> {
    let editor = Editor::take(&config.store)?;
    let wraps = Store::wraps(&config.store)?;
    if wraps.contains_key(name) {
        return Err(ChangeError::Exists(name.to_owned()));
    }
    if wraps.len() >= MAX_WRAPS {
        return Err(ChangeError::Full);
    }

    let (opened_by, vault) = open(config, &wraps, parts)?;
    editor.add(name, &wrap(&vault)?)?;
    Ok(Changed::record(config, "added", name, kind, opened_by))
}

fn make_key_file(seal: &Seal) -> Result<(), SealError> {
    if let Source::File(Unlock::KeyFile(path)) = &seal.source
        && matches!(path.try_exists(), Ok(false))
    {
        let mut key = Zeroizing::new([0; 32]);
        let mut digits = Zeroizing::new([0; 64]);
        random(key.as_mut_slice())?;
        hex::encode_to_slice(key.as_slice(), digits.as_mut_slice())
            .map_err(|_| SealError::Malformed("key file".to_owned()))?;
        write_private(path, digits.as_slice()).map_err(SealError::Device)?;
    }
    Ok(())
}

/// Tells from their kinds alone whether two seals depend on the same secret.
fn compare_kinds(first: &str, second: &str) -> SecretOverlap {
    match (first, second) {
        (PARTS, _) | (_, PARTS) => SecretOverlap::Separate,
        (UNKNOWN, _) | (_, UNKNOWN) | (KEY_FILE, PASSPHRASE) | (PASSPHRASE, KEY_FILE) => {
            SecretOverlap::Unknown
        }
        _ if first == second => SecretOverlap::Unknown,
        _ => SecretOverlap::Separate,
    }
}

/// Erases a seal's wrap, after another seal that the node can start with has opened the store. The
/// node must be stopped.
///
/// The data key does not change: an earlier copy of the store still opens with the removed seal,
/// and its data key opens later copies.
///
/// # Errors
/// [`ChangeError`].
pub fn remove(config: &Config, name: &str) -> Result<Changed, ChangeError> {
    let editor = Editor::take(&config.store)?;
    let wraps = Store::wraps(&config.store)?;
    let wrap = wraps.get(name);
    let wrap = wrap.ok_or_else(|| ChangeError::NotKept(name.to_owned()))?;

    let mut others = Seal::all(config);
    others.retain(|seal| seal.name != name && config.seals.starts_with(seal));
    let (other, vault) =
        unlock::first(&others, &wraps, &owner(config)?, |_, _| ()).map_err(|error| {
            // The error lacks a seal's name only if the seal of `[unlock]` was the only one tried.
            let failures = match error {
                SealError::Closed(all) => all,
                only => vec![only.of_seal(UNLOCK)],
            };
            ChangeError::Needed(name.to_owned(), failures)
        })?;
    verify_store(config, vault)?;

    let has_remains = !editor.remove(name)?;
    let removed_kind = kind(name, wrap);

    // Destroying the removed seal's secret would also disable any seal that shares it.
    let mut shared_with = Vec::new();
    let mut maybe_shared_with = Vec::new();
    for (remaining_name, remaining_wrap) in &wraps {
        if remaining_name == name {
            continue;
        }
        let overlap = match (configured(config, name), configured(config, remaining_name)) {
            (Ok(removed), Ok(remaining)) => removed.secret_overlap(&remaining),
            _ => compare_kinds(removed_kind, kind(remaining_name, remaining_wrap)),
        };
        match overlap {
            SecretOverlap::Shared => shared_with.push(remaining_name.clone()),
            SecretOverlap::Unknown => maybe_shared_with.push(remaining_name.clone()),
            SecretOverlap::Separate => {}
        }
    }

    let changed = Changed::record(config, "removed", name, removed_kind, other.name.clone());
    Ok(Changed { has_remains, shared_with, maybe_shared_with, ..changed })
}
