//! The signer node's configuration file, `node.toml`.
//!
//! Unknown keys are refused, every problem of a file is reported at once with its line, and the
//! files that hold a secret must not be readable by other users. Relative paths are relative to
//! the file that names them.

pub mod backup;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use hex::FromHex as _;
use quorate_core::identity::IdentityPublic;
use quorate_host::{
    secrets::{SecretOwner, check_secret},
    settings::{
        self, Tables, check_public_file, check_readable, public_file, read_text,
        value::{DAY, MINUTE, Text, integer, millis, size},
    },
};
use serde::{Deserialize, Deserializer, de::Error as _};

use self::backup::BackupSettings;
use crate::seal::Seals;

pub use quorate_clock::ClockLimits;
pub use quorate_host::settings::{ConfigError, Problem, Tls};

/// The annotated file that is shipped: every option, its unit, its bounds and its default.
pub const FULL_EXAMPLE: &str = include_str!("../node.full.toml");

/// The secret that unlocks the store's data key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Unlock {
    /// A file of 32 random bytes in hexadecimal.
    KeyFile(PathBuf),
    /// A file that holds a passphrase, for instance a credential handed over by systemd.
    Passphrase(PathBuf),
    /// There is no `[unlock]`: only [`Config::seals`] open the store.
    Seals,
}

impl Unlock {
    /// The file that holds the secret; empty if there is none.
    #[must_use]
    pub fn path(&self) -> &Path {
        match self {
            Self::KeyFile(path) | Self::Passphrase(path) => path,
            Self::Seals => Path::new(""),
        }
    }
}

/// Limits on the load that the coordinator can cause.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[serde(default)]
#[non_exhaustive]
pub struct Limits {
    /// Intents that may be announced and not yet expired.
    #[serde(deserialize_with = "integer::<1, 10_000_000, _, _>")]
    pub live_intents: u64,
    /// Nonce pairs kept per key.
    #[serde(deserialize_with = "integer::<1, 65_536, _, _>")]
    pub nonces_per_key: u64,
    /// Keys, pending ones included.
    #[serde(deserialize_with = "integer::<1, 4_000, _, _>")]
    pub keys: u64,
    /// Concurrent key generations.
    #[serde(deserialize_with = "integer::<1, 64, _, _>")]
    pub dkg_sessions: u64,
    /// Concurrent reshares.
    #[serde(deserialize_with = "integer::<1, 256, _, _>")]
    pub reshare_sessions: u64,
    /// Whether reshares of many keys share their signatures.
    pub reshare_batches: bool,
    /// Concurrent calls; further calls fail with `unavailable`.
    #[serde(deserialize_with = "integer::<1, 65_536, _, _>")]
    pub concurrent_calls: u64,
    /// Maximum duration of a call, in milliseconds.
    #[serde(rename = "call_deadline", deserialize_with = "millis::<100, 600_000, _, _>")]
    pub call_deadline_ms: u64,
    /// Maximum duration of a key generation, in milliseconds.
    #[serde(rename = "dkg_deadline", deserialize_with = "millis::<1_000, DAY, _, _>")]
    pub dkg_deadline_ms: u64,
    /// Single-use presignatures that are kept ready for every set of ECDSA signers with this node;
    /// 0 makes them on demand only.
    #[serde(deserialize_with = "integer::<0, 1_024, _, _>")]
    pub pool_entries: u64,
    /// Minimum free bytes on the store's file system; below this, nothing new is reserved.
    #[serde(rename = "free_space", deserialize_with = "size::<0, { 1 << 50 }, _, _>")]
    pub free_bytes: u64,
}

/// Reconnect and heartbeat timing of the link to the coordinator.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(default)]
#[non_exhaustive]
pub struct LinkTimes {
    /// Initial reconnect delay, in milliseconds.
    #[serde(rename = "retry_first", deserialize_with = "millis::<10, MINUTE, _, _>")]
    pub retry_first_ms: u64,
    /// Maximum reconnect delay, in milliseconds.
    #[serde(rename = "retry_max", deserialize_with = "millis::<10, 600_000, _, _>")]
    pub retry_max_ms: u64,
    /// Interval between unsolicited status frames, in milliseconds.
    #[serde(rename = "heartbeat", deserialize_with = "millis::<100, 600_000, _, _>")]
    pub heartbeat_ms: u64,
}

/// Settings for detecting that the node was resumed from a VM snapshot.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[serde(default)]
#[non_exhaustive]
pub struct Snapshots {
    /// Number of other nodes that must confirm every use of a nonce. With 0, they are asked only
    /// after a pause and need not respond.
    #[serde(deserialize_with = "integer::<0, 31, _, _>")]
    pub confirmations: u16,
    /// Timeout for their responses, in milliseconds.
    #[serde(rename = "patience", deserialize_with = "millis::<10, 600_000, _, _>")]
    pub patience_ms: u64,
    /// The device with the hypervisor's generation counter, which must then work. With `None`, the
    /// node uses `/dev/vmclock0` if it can.
    pub vmclock: Option<PathBuf>,
    /// The kernel log device, which reports a new VM generation ID.
    pub kernel_log: Option<PathBuf>,
}

/// A validated `node.toml`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Config {
    /// Party index of this node, 1..=32.
    pub index: u16,
    /// The cluster file.
    pub cluster: PathBuf,
    /// The store.
    pub store: PathBuf,
    /// Filter for the log, `info` by default.
    pub log: String,
    /// The one key that this node agrees to import: its name, a space, and its public key in
    /// hexadecimal; empty for none. Only the node's operator can set this. Otherwise an attacker
    /// who controls the coordinator could pass off a known key as a new one.
    pub import: String,
    /// The Ed25519 keys of this node's operators, two of whom must consent before a share is
    /// exported; empty disables export. They can be set only in this file.
    pub export_operators: Vec<IdentityPublic>,
    /// The folder with their consents.
    pub export_consents: PathBuf,
    /// The `[unlock]` seal.
    pub unlock: Unlock,
    /// The store's other seals.
    pub seals: Seals,
    /// Certificates for the cluster's mutual TLS.
    pub tls: Tls,
    /// Resource limits.
    pub limits: Limits,
    /// Clock bounds.
    pub clock: ClockLimits,
    /// Connection timing.
    pub link: LinkTimes,
    /// VM snapshot detection.
    pub snapshots: Snapshots,
    /// Metrics export.
    pub metrics: quorate_service::metrics::Settings,
    /// The audit log.
    pub audit: quorate_service::record::Settings,
    /// The automatic backup. Its folder is not checked here: a failed volume must not stop a node.
    pub backup: Option<BackupSettings>,
}

impl Default for Snapshots {
    fn default() -> Self {
        Self { confirmations: 0, patience_ms: 300, vmclock: None, kernel_log: None }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            live_intents: 100_000,
            nonces_per_key: 1_024,
            keys: 2_000,
            dkg_sessions: 4,
            reshare_sessions: 32,
            reshare_batches: true,
            concurrent_calls: 256,
            call_deadline_ms: 10_000,
            dkg_deadline_ms: 600_000,
            pool_entries: 32,
            free_bytes: 64 << 20,
        }
    }
}

impl Default for LinkTimes {
    fn default() -> Self {
        Self { retry_first_ms: 200, retry_max_ms: 1_000, heartbeat_ms: 5_000 }
    }
}

/// The keys at the top of the file.
#[derive(Deserialize)]
struct TopKeys {
    #[serde(rename = "schema", deserialize_with = "integer::<1, 1, _, _>")]
    _schema: u8,
    #[serde(deserialize_with = "integer::<1, 32, _, _>")]
    index: u16,
    cluster: Text,
    store: Option<Text>,
    log: Option<Text>,
    #[serde(default)]
    import: String,
    #[serde(default, deserialize_with = "operators")]
    export_operators: Vec<IdentityPublic>,
    export_consents: Option<Text>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ClockTable {
    #[serde(deserialize_with = "millis::<0, MINUTE, _, _>")]
    backward_tolerance: Option<u64>,
    #[serde(deserialize_with = "millis::<1_000, DAY, _, _>")]
    forward_jump: Option<u64>,
}

/// Reads either no keys or at least two distinct keys.
fn operators<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<IdentityPublic>, D::Error> {
    const RULE: &str = "must be empty, or at least two different Ed25519 public keys of 64 hexadecimal digits with spaces between them";
    let read = |word: &str| IdentityPublic::from_bytes(&<[u8; 32]>::from_hex(word).ok()?).ok();
    let keys: Option<Vec<_>> = String::deserialize(input)?.split_whitespace().map(read).collect();
    keys.filter(|keys| {
        let different = BTreeSet::from_iter(keys.iter().map(IdentityPublic::as_bytes));
        different.len() == keys.len() && keys.len() != 1
    })
    .ok_or_else(|| D::Error::custom(RULE))
}

impl Config {
    /// Reads and validates a configuration file, including the permissions of the files it names.
    ///
    /// # Errors
    /// [`ConfigError`] with every problem found.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        match Self::examine(path) {
            (Some(config), problems) if problems.is_empty() => Ok(config),
            (_, problems) => Err(ConfigError::new(path, problems)),
        }
    }

    /// Like [`Self::load`], but also returns the configuration if the only problems are with the
    /// files that it names.
    #[must_use]
    pub fn examine(path: &Path) -> (Option<Self>, Vec<Problem>) {
        match read_text(path) {
            Ok(text) => Self::examine_text(path, &text),
            Err(problem) => (None, vec![problem]),
        }
    }

    /// Like [`Self::examine`], for a text that the caller has already read from `path`.
    #[must_use]
    pub fn examine_text(path: &Path, text: &str) -> (Option<Self>, Vec<Problem>) {
        let base = path.parent().unwrap_or_else(|| Path::new(""));
        let (config, mut problems) = Self::parse(text, base);
        let config = config.map(|config| config.find_files(path));
        if let Some(config) = &config {
            config.check_files(&mut problems);
        }
        (config, problems)
    }

    /// Resolves the location of each public file.
    fn find_files(mut self, settings: &Path) -> Self {
        for path in [&mut self.cluster, &mut self.tls.ca, &mut self.tls.crl] {
            *path = public_file(settings, std::mem::take(path));
        }
        self
    }

    /// Reads the text of a configuration without looking at the file system; `base` is where
    /// relative paths start.
    ///
    /// A configuration is returned only if the list of problems is empty.
    #[must_use]
    pub fn parse(text: &str, base: &Path) -> (Option<Self>, Vec<Problem>) {
        settings::parse(text, base, |tables| Self::read(tables, base))
    }

    fn read(tables: &mut Tables<'_>, base: &Path) -> Option<Self> {
        let top: Option<TopKeys> = tables.read("");
        let store =
            tables.path(Text::or(top.as_ref().and_then(|top| top.store.clone()), "node.db"));
        let seals = Seals::read(tables, base, &store);
        let tls = Tls::read(tables);
        let limits = tables.read("limits");
        let clock: Option<ClockTable> = tables.read("clock");
        let link: Option<LinkTimes> = tables.read("link");
        let snapshots: Option<Snapshots> = tables.read("snapshots");
        let metrics = quorate_service::metrics::Settings::read(tables);
        let audit = quorate_service::record::Settings::read(tables);
        let backup = BackupSettings::read(tables);
        if link.is_some_and(|link| link.retry_max_ms < link.retry_first_ms) {
            tables.refuse("link", "retry_max", "must not be below link.retry_first");
        }

        let (top, (unlock, seals), clock, snapshots) = (top?, seals?, clock?, snapshots?);
        let default_clock = ClockLimits::default();
        Some(Self {
            index: top.index,
            cluster: tables.path(top.cluster),
            store,
            log: Text::or(top.log, "info"),
            import: top.import,
            export_operators: top.export_operators,
            export_consents: tables.path(Text::or(top.export_consents, "consents")),
            unlock,
            seals,
            tls: tls?,
            limits: limits?,
            clock: ClockLimits::new(
                clock.backward_tolerance.unwrap_or(default_clock.backward_ms),
                clock.forward_jump.unwrap_or(default_clock.forward_ms),
            ),
            link: link?,
            snapshots: Snapshots {
                vmclock: tables.optional_path(snapshots.vmclock),
                kernel_log: tables.optional_path(snapshots.kernel_log),
                ..snapshots
            },
            metrics: metrics?,
            audit: audit?,
            backup,
        })
    }

    fn check_files(&self, problems: &mut Vec<Problem>) {
        problems.extend(self.audit.sinks.check_files());
        problems.extend(self.metrics.check_files());

        // With several seals, any one is enough to start, so none is required here.
        let unlock = self.seals.is_empty().then(|| self.unlock.path());
        for path in unlock.into_iter().chain([self.tls.key.as_path()]) {
            if let Err(message) = check_secret(path, SecretOwner::RootOrSelf) {
                problems.push(Problem::of_file(message));
            }
        }

        let public =
            [&self.cluster, &self.tls.ca, &self.tls.crl].map(|path| check_public_file(path));
        for checked in public.into_iter().chain([check_readable(&self.tls.cert)]) {
            if let Err(message) = checked {
                problems.push(Problem::of_file(message));
            }
        }
    }
}
