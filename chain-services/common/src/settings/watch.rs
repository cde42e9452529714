//! The tables `[watch]`, `[books]` and `[revoke]`.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::Duration,
};

use quorate_host::settings::{
    Tables,
    value::{DAY, duration, integer, list},
};
use quorate_policy::{
    chain::{Address, Asset},
    id::WalletId,
};
use quorate_service::record;
use serde::{Deserialize, Deserializer};

/// The settings of a watcher.
#[derive(Clone, Debug)]
pub struct WatchSettings {
    /// The audit log and its sinks.
    pub audit: record::Settings,
    /// The initiator of revocations, and the file of its key.
    pub revoker: Option<(String, PathBuf)>,
    /// Whether an unsigned outflow causes a freeze.
    pub freeze: bool,
    /// The directory in which incidents are opened.
    pub incidents: PathBuf,
    /// The time for which the nodes' logs of an outflow are awaited.
    pub patience: Duration,
    /// The number of deposit addresses that are watched beyond the last one with a deposit.
    pub lookahead: u32,
    /// The wallets that are not watched.
    pub ignored_wallets: BTreeSet<String>,
    /// The wallets that may have another key than the one first seen.
    pub rekeyed_wallets: BTreeSet<String>,
    /// The accounts whose transactions may use a wallet's allowances.
    pub expected_spenders: BTreeSet<Address>,
    /// The time between searches for allowances.
    pub allowance_interval: Duration,
    /// The table `[books]`.
    pub books: BookSettings,
}

/// The settings of the books.
#[derive(Clone, Debug, Deserialize)]
#[serde(default)]
pub struct BookSettings {
    /// The rotation's calls to each endpoint. Zero switches all reconciliation off.
    #[serde(deserialize_with = "integer::<0, 10_000_000, _, _>")]
    pub calls_per_day: u32,
    /// `None` means on, but a journal from before the books needs a value.
    pub rotation: Option<bool>,
    /// The interval of scans of Bitcoin's coins.
    #[serde(deserialize_with = "duration::<1_000, { 30 * DAY }, _, _>")]
    pub scan_interval: Duration,
    /// The tokens whose balances change without a transfer.
    #[serde(deserialize_with = "tokens")]
    pub rebasing: BTreeSet<Asset>,
    /// The watcher's former public keys, whose pages it recovers.
    #[serde(deserialize_with = "public_keys")]
    pub earlier_keys: Vec<[u8; 32]>,
}

impl Default for BookSettings {
    fn default() -> Self {
        Self {
            calls_per_day: 25_000,
            rotation: None,
            scan_interval: Duration::from_hours(12),
            rebasing: BTreeSet::new(),
            earlier_keys: Vec::new(),
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct WatchTable {
    freeze: bool,
    incidents: Option<PathBuf>,
    #[serde(deserialize_with = "duration::<1_000, DAY, _, _>")]
    patience: Option<Duration>,
    #[serde(deserialize_with = "duration::<100, DAY, _, _>")]
    allowance_interval: Option<Duration>,
    #[serde(deserialize_with = "lookahead")]
    lookahead: Option<u32>,
    #[serde(deserialize_with = "wallets")]
    ignore_wallets: BTreeSet<String>,
    #[serde(deserialize_with = "wallets")]
    rekeyed_wallets: BTreeSet<String>,
    #[serde(deserialize_with = "addresses")]
    expected_spenders: BTreeSet<Address>,
}

impl WatchSettings {
    pub(crate) fn read(tables: &mut Tables<'_>, journal: &Path) -> Option<Self> {
        let audit = record::Settings::read(tables);
        if audit.as_ref().is_some_and(|audit| !audit.enabled) {
            tables.complain("audit", "enabled", "a watcher needs its log; remove audit.enabled");
        }
        let revoker = super::read_initiator(tables, "revoke");
        let books = tables.read("books");

        let watch: WatchTable = tables.read("watch")?;
        let incidents = tables.optional_path(watch.incidents);
        Some(Self {
            audit: audit?,
            revoker,
            freeze: watch.freeze,
            incidents: incidents.unwrap_or_else(|| journal.with_file_name("incidents")),
            patience: watch.patience.unwrap_or(Duration::from_mins(2)),
            lookahead: watch.lookahead.unwrap_or(100_000),
            ignored_wallets: watch.ignore_wallets,
            rekeyed_wallets: watch.rekeyed_wallets,
            expected_spenders: watch.expected_spenders,
            allowance_interval: watch.allowance_interval.unwrap_or(Duration::from_secs(30)),
            books: books?,
        })
    }
}

fn lookahead<'de, D: Deserializer<'de>>(input: D) -> Result<Option<u32>, D::Error> {
    integer::<1, 2_000_000, _, _>(input).map(Some)
}

fn wallets<'de, D: Deserializer<'de>>(input: D) -> Result<BTreeSet<String>, D::Error> {
    list(input, "wallet ids", |text| WalletId::parse(text).ok().map(|id| id.to_string()))
}

fn addresses<'de, D: Deserializer<'de>>(input: D) -> Result<BTreeSet<Address>, D::Error> {
    list(input, "addresses with their checksum", |text| Address::parse(text).ok())
}

fn tokens<'de, D: Deserializer<'de>>(input: D) -> Result<BTreeSet<Asset>, D::Error> {
    list(input, "tokens as in the policy", |text| {
        Asset::parse(text).ok().filter(|asset| *asset != Asset::Native)
    })
}

fn public_keys<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<[u8; 32]>, D::Error> {
    let key = |text: &str| hex::decode(text).ok()?.try_into().ok();
    let keys: BTreeSet<_> = list(input, "public keys in hexadecimal", key)?;
    Ok(keys.into_iter().collect())
}
