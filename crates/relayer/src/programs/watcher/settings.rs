//! The tables `[watch]` and `[revoke]`.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::Duration,
};

use quorate_policy::{chain::Address, id::WalletId};
use quorate_proto::settings::Reader;
use quorate_service::record;

const TABLE: &str = "watch";
const DAY_MS: u64 = 86_400_000;

/// The settings of a watcher.
#[derive(Clone, Debug)]
pub struct WatchSettings {
    /// The audit log and its sinks.
    pub audit: record::Settings,
    /// The initiator of revocations, and the file of its key.
    pub revoker: Option<(String, PathBuf)>,
    pub(crate) freeze: bool,
    /// The directory in which incidents are opened.
    pub(crate) incidents: PathBuf,
    /// The time for which the nodes' logs of an outflow are awaited.
    pub(crate) patience: Duration,
    /// The number of deposit addresses that are watched beyond the last one with a deposit.
    pub(crate) lookahead: u32,
    pub(crate) ignored_wallets: BTreeSet<String>,
    /// The wallets that may have another key than the one first seen.
    pub(crate) rekeyed_wallets: BTreeSet<String>,
    /// The accounts whose transactions may use a wallet's allowances.
    pub(crate) expected_spenders: BTreeSet<Address>,
    pub(crate) allowance_interval: Duration,
}

impl WatchSettings {
    pub(crate) fn read(reader: &mut Reader<'_>, base: &Path, journal: &Path) -> Option<Self> {
        let audit = record::Settings::read(reader, base);
        if audit.as_ref().is_some_and(|audit| !audit.enabled) {
            reader.complain("audit", "enabled", "a watcher needs its log; remove audit.enabled");
        }
        let revoker = reader.has_table("revoke").then(|| {
            let key = reader.text("revoke", "key", None).map(|key| base.join(key));
            crate::programs::settings::identifier(reader, "revoke", "initiator").zip(key)
        });
        let freeze = reader.flag(TABLE, "freeze", false);
        let incidents = reader.text(TABLE, "incidents", Some(""));
        let patience = reader.duration(TABLE, "patience", 120_000, 1_000, DAY_MS);
        let interval = reader.duration(TABLE, "allowance_interval", 30_000, 100, DAY_MS);
        let lookahead = reader.integer(TABLE, "lookahead", Some(100_000), 1, 2_000_000);
        let wallet = |text: &str| WalletId::parse(text).ok().map(|id| id.to_string());
        let ignored_wallets = list(reader, "ignore_wallets", "wallet ids", wallet);
        let rekeyed_wallets = list(reader, "rekeyed_wallets", "wallet ids", wallet);
        let address = |text: &str| Address::parse(text).ok();
        let spenders = list(reader, "expected_spenders", "addresses with their checksum", address);
        Some(Self {
            audit: audit?,
            revoker: revoker.flatten(),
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
        })
    }
}

fn list<T: Ord>(
    reader: &mut Reader<'_>,
    key: &str,
    expected: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Option<BTreeSet<T>> {
    let items: Option<_> = reader.texts(TABLE, key)?.iter().map(|text| parse(text)).collect();
    if items.is_none() {
        reader.complain(TABLE, key, format!("{TABLE}.{key} must list {expected}"));
    }
    items
}
