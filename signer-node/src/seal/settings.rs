//! The seals that a configuration names: `[unlock]`, and tables `[seal.NAME]`.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use quorate_host::settings::Tables;
use quorate_host::settings::value::{DAY, HOUR, Text, duration};
use quorate_keystore::{DEVICE_KINDS, Device, Places};
use serde::Deserialize;

use super::{SealError, Secret};
use crate::config::{Config, Unlock};

/// The name of the seal in `[unlock]`.
pub const UNLOCK: &str = "unlock";

pub(super) const KEY_FILE: &str = "key-file";
pub(super) const PASSPHRASE: &str = "passphrase";

const TABLE: &str = "seal";
const MAX_SEALS: usize = 8;

/// One way to unlock a store unattended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seal {
    pub(super) name: String,
    pub(super) source: Source,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Device(Box<Device>),
    File(Unlock),
}

/// Whether two seals depend on the same key or file.
pub(super) enum SecretOverlap {
    Shared,
    Separate,
    /// The configuration does not show it.
    Unknown,
}

/// The tables `[seal]` and `[seal.NAME]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seals {
    named: Vec<Seal>,
    /// The interval at which a running node tests its seal devices.
    pub(super) probe_interval: Duration,
    /// The time after which the node stops if no device opens the store; `None` for never.
    pub(super) stop_after: Option<Duration>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SealTable {
    #[serde(deserialize_with = "duration::<100, HOUR, _, _>")]
    probe_interval: Option<Duration>,
    #[serde(deserialize_with = "duration::<0, { 30 * DAY }, _, _>")]
    stop_after: Option<Duration>,
}

fn read_file(tables: &mut Tables<'_>, table: &str, kind: Option<&str>) -> Option<Unlock> {
    let path: Text = tables.read_key(table, "path")?;
    let path = tables.path(path);
    Some(match kind? {
        KEY_FILE => Unlock::KeyFile(path),
        _ => Unlock::Passphrase(path),
    })
}

/// Refuses two seals with the same credential name: systemd passes one credential per name, which
/// both would use.
fn check_credentials<'s>(tables: &mut Tables<'_>, seals: impl Iterator<Item = &'s Seal>) {
    let mut taken = BTreeMap::new();
    for seal in seals {
        if let Some(name) = seal.device().and_then(Device::credential_name)
            && let Some(first) = taken.insert(name, &seal.name)
        {
            let table = format!("{TABLE}.{}", seal.name);
            let message = format!(
                "{TABLE}.{first} and {table} both have the credential {name}; give the new one another `name`"
            );
            tables.complain(&table, "name", message);
        }
    }
}

impl Seals {
    /// Reads these tables and `[unlock]`.
    pub(crate) fn read(
        tables: &mut Tables<'_>,
        base: &Path,
        store: &Path,
    ) -> Option<(Unlock, Self)> {
        let places = Places::new(base, store.parent().unwrap_or(base));
        let names = tables.names_below(TABLE, MAX_SEALS).into_iter();
        let named: Vec<_> = names.map(|name| Seal::read(tables, name, places)).collect();
        check_credentials(tables, named.iter().flatten());

        let unlock = if named.is_empty() || tables.has(UNLOCK) {
            let kind = tables.read_choice(UNLOCK, "kind", &[KEY_FILE, PASSPHRASE]);
            read_file(tables, UNLOCK, kind)
        } else {
            Some(Unlock::Seals)
        };

        let SealTable { probe_interval, stop_after } = tables.read(TABLE)?;
        let seals = Self {
            named: named.into_iter().collect::<Option<_>>()?,
            probe_interval: probe_interval.unwrap_or(Duration::from_secs(30)),
            stop_after: stop_after.filter(|time| !time.is_zero()),
        };

        if seals.stop_after.is_some() && !seals.named.iter().any(Seal::is_watched) {
            let message = "seal.stop_after needs a seal of kind pkcs11, program or transit";
            tables.complain(TABLE, "stop_after", message);
        }
        Some((unlock?, seals))
    }

    /// Returns whether `[unlock]` is the only seal.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.named.is_empty()
    }

    /// Returns whether the node may start with this seal. With `stop_after`, only monitored devices
    /// qualify; otherwise a stopped node could restart from a file.
    pub(super) fn starts_with(&self, seal: &Seal) -> bool {
        self.stop_after.is_none() || seal.is_watched()
    }
}

impl Seal {
    fn read(tables: &mut Tables<'_>, name: String, places: Places<'_>) -> Option<Self> {
        let table = format!("{TABLE}.{name}");
        if name == UNLOCK {
            let message = "the name `unlock` is that of the seal in [unlock]; choose another";
            tables.complain(TABLE, &name, message);
        }

        let kinds = [&DEVICE_KINDS[..], &[KEY_FILE, PASSPHRASE]].concat();
        let source = match tables.read_choice(&table, "kind", &kinds)? {
            kind @ (KEY_FILE | PASSPHRASE) => Source::File(read_file(tables, &table, Some(kind))?),
            kind => Source::Device(Box::new(Device::read(tables, &table, kind, places)?)),
        };
        Some(Self { name, source })
    }

    /// Returns all configured seals in the order in which they are tried: tokens, programs and
    /// transit engines, credentials, key files, passphrases; then by name.
    #[must_use]
    pub fn all(config: &Config) -> Vec<Self> {
        let mut all = config.seals.named.clone();
        if config.unlock != Unlock::Seals {
            all.push(Self { name: UNLOCK.to_owned(), source: Source::File(config.unlock.clone()) });
        }

        let rank = |seal: &Self| {
            let is_file = seal.device().is_none();
            (!seal.is_watched(), is_file, seal.kind() == PASSPHRASE)
        };
        all.sort_by(|a, b| (rank(a), &a.name).cmp(&(rank(b), &b.name)));
        all
    }

    /// Returns the seal's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the seal's kind, as written in the configuration.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match &self.source {
            Source::Device(device) => device.kind(),
            Source::File(Unlock::KeyFile(_)) => KEY_FILE,
            Source::File(_) => PASSPHRASE,
        }
    }

    /// Returns the seal's device; `None` for a file.
    #[must_use]
    pub fn device(&self) -> Option<&Device> {
        match &self.source {
            Source::Device(device) => Some(device),
            Source::File(_) => None,
        }
    }

    /// Compares the key or file of this seal with that of another.
    pub(super) fn secret_overlap(&self, other: &Self) -> SecretOverlap {
        let is_shared = match (&self.source, &other.source) {
            (Source::Device(this), Source::Device(other)) => this.shares_secret(other),
            (Source::File(this), Source::File(other)) => {
                quorate_keystore::is_same_file(this.path(), other.path())
            }
            _ => Some(false),
        };

        match is_shared {
            Some(true) => SecretOverlap::Shared,
            Some(false) => SecretOverlap::Separate,
            None => SecretOverlap::Unknown,
        }
    }

    /// Returns whether the running node probes this seal, because its device can be withdrawn.
    pub(super) fn is_watched(&self) -> bool {
        self.device().is_some_and(Device::can_be_withdrawn)
    }

    /// Returns the files that the node must be able to read for this seal.
    #[must_use]
    pub fn files(&self) -> Vec<&Path> {
        match &self.source {
            Source::Device(device) => device.files(),
            Source::File(unlock) => vec![unlock.path()],
        }
    }

    /// Checks the seal's files without contacting a device.
    ///
    /// # Errors
    /// [`SealError::Seal`].
    pub fn check(&self) -> Result<(), SealError> {
        let checked = match &self.source {
            Source::Device(device) => device.check().map_err(SealError::Device),
            Source::File(unlock) => Secret::read(unlock).map(drop),
        };
        checked.map_err(|error| error.of_seal(&self.name))
    }
}
