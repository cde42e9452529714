//! One wallet's rows at one moment, still encrypted as they are in the database.
//!
//! The encoding is `u8 1 | position | mark | (<name> <epoch_key> <value>)*`. A position and a mark
//! are two `u64` each, and `<x>` is a `u64` length followed by `x`.

use std::collections::BTreeSet;

use quorate_core::party::wallet::Wallet;

use crate::database::Parameter::Bytes;
use crate::database::SqlConnection;
use crate::error::Result;
use crate::storage::Storage;
use crate::storage::retirement::{RETIRED_LEDGER_PREFIX, RETIRED_PREFIX, wallet_record};
use crate::storage::transaction::{ERASE, PUT};
use crate::storage::vault::{ID_BYTES, Mark};

const VERSION: u8 = 1;
/// The records whose names end with the id of their sharing.
const SHARING_PREFIXES: [&[u8]; 3] = [b"wallet-share.", b"wallet-backup.", b"wallet-copy."];

/// Returns the position, and keeps the wallet's writers out until the transaction ends.
const LOCK: &str = "INSERT INTO quorate_wallets VALUES ($1, 0, 0) ON CONFLICT (wallet)
    DO UPDATE SET sequence = quorate_wallets.sequence
    RETURNING sequence, COALESCE(state_sequence, sequence)";
/// As [`LOCK`], but writes nothing, and so returns nothing for an unknown wallet.
const LOCK_FOR_READING: &str = "SELECT sequence, COALESCE(state_sequence, sequence)
    FROM quorate_wallets WHERE wallet = $1 FOR SHARE";
const SELECT_RANGE: &str = "SELECT name, epoch_key, value FROM quorate_records
    WHERE wallet = $1 AND name >= $2 AND name < $3 ORDER BY name";
const ERASE_RANGE: &str =
    "DELETE FROM quorate_records WHERE wallet = $1 AND name >= $2 AND name < $3";

#[derive(Default, PartialEq, Eq)]
pub(super) struct WalletSnapshot {
    pub(super) position: Mark,
    /// Above `position` if the wallet is frozen, and otherwise equal to it.
    pub(super) mark: Mark,
    pub(super) records: Vec<RecordRow>,
}

#[derive(PartialEq, Eq)]
pub(super) struct RecordRow {
    pub(super) name: Vec<u8>,
    pub(super) epoch_key: Vec<u8>,
    pub(super) value: Vec<u8>,
}

impl WalletSnapshot {
    pub(super) async fn select(storage: &Storage, wallet: &str) -> Result<Self> {
        // In this order, a concurrent write cannot look like a loss.
        let mark = storage.0.vault.mark(wallet).await?;

        let name = wallet.to_owned();
        let selected = storage.0.database.run(move |sql| {
            let mut snapshot = Self { mark, ..Self::default() };
            sql.begin()?;
            if let Some(mut row) = sql.query(LOCK_FOR_READING, &[Bytes(name.as_bytes())])?.pop() {
                snapshot.position = Mark::read(&mut row)?;
                snapshot.mark = mark.max(snapshot.position);
                snapshot.records = select_records(sql, &name)?;
            }
            sql.batch("ROLLBACK").map(|()| snapshot)
        });

        let mut snapshot = selected.await?;
        snapshot.drop_inactive_sharings(storage, wallet).await;
        Ok(snapshot)
    }

    /// A device can leave any number of them by interrupting its ceremonies, and so could push the
    /// file over its bound. A restore needs none, because no ceremony outlasts it.
    async fn drop_inactive_sharings(&mut self, storage: &Storage, wallet: &str) {
        // A damaged wallet keeps all its records.
        let Ok(active) = self.active_wallet(storage, wallet).await else { return };
        let active = active.map(|state| state.public().sharing().to_string());

        self.records.retain(|RecordRow { name, .. }| {
            let is_active = active.as_ref().is_some_and(|id| name.ends_with(id.as_bytes()));
            is_active || !SHARING_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        });
    }

    pub(super) fn value(&self, name: &str) -> Option<&[u8]> {
        let record = self.records.iter().find(|record| record.name == name.as_bytes())?;
        Some(&record.value)
    }

    pub(super) async fn active_wallet(
        &self,
        storage: &Storage,
        wallet: &str,
    ) -> Result<Option<Wallet>> {
        let name = wallet_record(wallet);
        let Some(value) = self.value(&name) else { return Ok(None) };
        let value = storage.0.secret.decrypt(&[], wallet, &name, value)?;
        storage.decode_wallet(wallet, value).await.map(Some)
    }

    /// The key ids of the name's retired wallets, in hexadecimal.
    pub(super) fn retired_key_ids(&self) -> BTreeSet<&str> {
        let names = self.records.iter().filter_map(|record| str::from_utf8(&record.name).ok());
        names.filter_map(|name| name.strip_prefix(RETIRED_PREFIX)?.split('.').next()).collect()
    }

    /// Replaces the wallet's records, unless the database has later ones. Returns the position of
    /// the records that the database then has, which the caller must store.
    ///
    /// The database's idempotency keys stay, except those with a prefix in `vacated`.
    pub(super) async fn store_records(
        self,
        storage: &Storage,
        wallet: &str,
        vacated: Vec<String>,
    ) -> Result<Mark> {
        let wallet = wallet.to_owned();
        let stored = storage.0.database.run(move |sql| {
            let key = Bytes(wallet.as_bytes());
            sql.begin()?;
            let present = Mark::read(&mut sql.one(LOCK, &[key])?)?;
            if order(present) > order(self.position) {
                return sql.batch("ROLLBACK").map(|()| present);
            }

            for record in select_records(sql, &wallet)? {
                sql.query(ERASE, &[key, Bytes(&record.name)])?;
            }
            for prefix in vacated {
                let end = [prefix.as_bytes(), &[u8::MAX]].concat();
                sql.query(ERASE_RANGE, &[key, Bytes(prefix.as_bytes()), Bytes(&end)])?;
            }
            for RecordRow { name, epoch_key, value } in &self.records {
                sql.query(PUT, &[key, Bytes(name), Bytes(epoch_key), Bytes(value)])?;
            }
            sql.batch("COMMIT").map(|()| self.position.max(present))
        });
        stored.await
    }

    /// The marks differ after a change to a frozen wallet, which leaves its position.
    pub(super) fn is_later_than(&self, other: &Self) -> bool {
        order(self.position) > order(other.position)
            || self.mark.state_sequence > other.mark.state_sequence
    }

    /// Returns whether exactly one write lies between the two.
    pub(super) const fn is_next_after(&self, other: &Self) -> bool {
        self.position.sequence == other.position.sequence.saturating_add(1)
    }

    /// The ids of the master keys that the shares need.
    pub(super) fn key_ids(&self) -> impl Iterator<Item = &[u8]> {
        self.records.iter().filter_map(|record| record.epoch_key.get(..ID_BYTES))
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![VERSION];
        for Mark { sequence, state_sequence } in [self.position, self.mark] {
            bytes.extend(sequence.to_be_bytes());
            bytes.extend(state_sequence.to_be_bytes());
        }
        for field in self.records.iter().flat_map(|it| [&it.name, &it.epoch_key, &it.value]) {
            bytes.extend((field.len() as u64).to_be_bytes());
            bytes.extend(field);
        }
        bytes
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let rest = &mut bytes.strip_prefix(&[VERSION])?;
        let mut mark = || Some(Mark { sequence: number(rest)?, state_sequence: number(rest)? });
        let mut snapshot = Self { position: mark()?, mark: mark()?, records: Vec::new() };

        while !rest.is_empty() {
            let record =
                RecordRow { name: field(rest)?, epoch_key: field(rest)?, value: field(rest)? };
            snapshot.records.push(record);
        }
        Some(snapshot)
    }
}

/// Sorts positions. A change of state outweighs any number of charges and vetoes.
const fn order(position: Mark) -> (i64, i64) {
    (position.state_sequence, position.sequence)
}

/// Leaves out what grows without bound: the idempotency keys, which have their own files, and the
/// spent session ids.
fn select_records(sql: &mut dyn SqlConnection, wallet: &str) -> Result<Vec<RecordRow>> {
    let idempotency_prefix = format!("ledger.{wallet}.");
    // In ascending order. No name has the byte 255, so the last entry only ends the last range.
    let skipped =
        [idempotency_prefix.as_bytes(), b"replay.", RETIRED_LEDGER_PREFIX.as_bytes(), &[u8::MAX]];

    let mut records = Vec::new();
    let mut start = Vec::new();
    for prefix in skipped {
        records.extend(select_range(sql, wallet, &start, prefix)?);
        start = [prefix, &[u8::MAX]].concat();
    }
    Ok(records)
}

pub(super) fn select_range(
    sql: &mut dyn SqlConnection,
    wallet: &str,
    start: &[u8],
    end: &[u8],
) -> Result<Vec<RecordRow>> {
    let mut records = Vec::new();
    for mut row in sql.query(SELECT_RANGE, &[Bytes(wallet.as_bytes()), Bytes(start), Bytes(end)])? {
        records.push(RecordRow {
            name: row.bytes()?.to_vec(),
            epoch_key: row.bytes()?.to_vec(),
            value: row.bytes()?.to_vec(),
        });
    }
    Ok(records)
}

fn number(rest: &mut &[u8]) -> Option<i64> {
    Some(i64::from_be_bytes(rest.split_off(..8)?.try_into().ok()?))
}

fn field(rest: &mut &[u8]) -> Option<Vec<u8>> {
    let length = usize::try_from(number(rest)?).ok()?;
    Some(rest.split_off(..length)?.to_vec())
}
