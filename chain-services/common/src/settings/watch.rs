//! The tables `[watch]`, `[books]` and `[revoke]`.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::Duration,
};

use quorate_host::settings::Reader;
use quorate_policy::{
    chain::{Address, Asset},
    id::WalletId,
};
use quorate_service::record;

const TABLE: &str = "watch";
const BOOKS: &str = "books";
const DAY_MS: u64 = 86_400_000;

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
#[derive(Clone, Debug)]
pub struct BookSettings {
    /// The rotation's calls to each endpoint. Zero switches all reconciliation off.
    pub calls_per_day: u32,
    /// `None` means on, but a journal from before the books needs a value.
    pub rotation: Option<bool>,
    /// The interval of scans of Bitcoin's coins.
    pub scan_interval: Duration,
    /// The tokens whose balances change without a transfer.
    pub rebasing: BTreeSet<Asset>,
    /// The watcher's former public keys, whose pages it recovers.
    pub earlier_keys: Vec<[u8; 32]>,
}

impl BookSettings {
    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let calls = reader.integer(BOOKS, "calls_per_day", Some(25_000), 0, 10_000_000);
        let rotation = optional_flag(reader, BOOKS, "rotation");
        let interval = reader.duration(BOOKS, "scan_interval", DAY_MS / 2, 1_000, 30 * DAY_MS);

        let token = |text: &str| Asset::parse(text).ok().filter(|asset| *asset != Asset::Native);
        let rebasing = list(reader, BOOKS, "rebasing", "tokens as in the policy", token);
        let key = |text: &str| hex::decode(text).ok()?.try_into().ok();
        let keys = list(reader, BOOKS, "earlier_keys", "public keys in hexadecimal", key);

        Some(Self {
            calls_per_day: u32::try_from(calls?).ok()?,
            rotation: rotation?,
            scan_interval: Duration::from_millis(interval?),
            rebasing: rebasing?,
            earlier_keys: keys?.into_iter().collect(),
        })
    }
}

impl WatchSettings {
    pub(crate) fn read(reader: &mut Reader<'_>, base: &Path, journal: &Path) -> Option<Self> {
        let audit = record::Settings::read(reader, base);
        if audit.as_ref().is_some_and(|audit| !audit.enabled) {
            reader.complain("audit", "enabled", "a watcher needs its log; remove audit.enabled");
        }

        let revoker = super::read_initiator(reader, "revoke", base);

        let freeze = reader.flag(TABLE, "freeze", false);
        let incidents = reader.text(TABLE, "incidents", Some(""));
        let patience = reader.duration(TABLE, "patience", 120_000, 1_000, DAY_MS);
        let interval = reader.duration(TABLE, "allowance_interval", 30_000, 100, DAY_MS);
        let lookahead = reader.integer(TABLE, "lookahead", Some(100_000), 1, 2_000_000);

        let wallet = |text: &str| WalletId::parse(text).ok().map(|id| id.to_string());
        let ignored_wallets = list(reader, TABLE, "ignore_wallets", "wallet ids", wallet);
        let rekeyed_wallets = list(reader, TABLE, "rekeyed_wallets", "wallet ids", wallet);
        let address = |text: &str| Address::parse(text).ok();
        let spenders =
            list(reader, TABLE, "expected_spenders", "addresses with their checksum", address);
        let books = BookSettings::read(reader);

        Some(Self {
            audit: audit?,
            revoker,
            freeze: freeze?,
            incidents: match incidents?.as_str() {
                "" => journal.with_file_name("incidents"),
                named => base.join(named),
            },
            patience: Duration::from_millis(patience?),
            lookahead: u32::try_from(lookahead?).ok()?,
            ignored_wallets: ignored_wallets?,
            rekeyed_wallets: rekeyed_wallets?,
            expected_spenders: spenders?,
            allowance_interval: Duration::from_millis(interval?),
            books: books?,
        })
    }
}

/// Reads a flag without a default. Returns `None` if it is invalid, and `Some(None)` if missing.
fn optional_flag(reader: &mut Reader<'_>, table: &str, key: &str) -> Option<Option<bool>> {
    // The two defaults give different values only if the key is missing.
    let or_off = reader.flag(table, key, false)?;
    let or_on = reader.flag(table, key, true)?;
    Some(if or_off == or_on { Some(or_on) } else { None })
}

/// Reads a list of texts, each of which `parse` must accept.
fn list<T: Ord>(
    reader: &mut Reader<'_>,
    table: &str,
    key: &str,
    expected: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Option<BTreeSet<T>> {
    let items: Option<_> = reader.texts(table, key)?.iter().map(|text| parse(text)).collect();
    if items.is_none() {
        reader.complain(table, key, format!("{table}.{key} must list {expected}"));
    }
    items
}
