//! A request's index entry. A reader decodes it, so that the single writer only has to insert it.

use std::{collections::BTreeMap, sync::Arc};

use prost::{Message as _, bytes::Bytes};
use quorate_policy::{
    chain::Chain,
    conflict::exclusive_keys,
    deposit::resolve_sender,
    document::Document,
    intent::{Intent, SignedIntent},
    reading::summary::decode_intent,
    transaction::{Transaction, Transfer},
};
use quorate_proto::v1;

use crate::store::{
    RequestId, StoreError,
    search::{KeyFinder, LastPolicy, terms},
    sql::{AsParam, Database, Row, Value, params},
    steps::{conflicts, hashes, legacy},
};

/// The most requests in one batch. Payments wait while a batch is written.
pub(super) const BATCH_REQUESTS: u16 = 128;
/// A batch is also full with this many bytes of intents, or this many transfers.
const BATCH_BYTES: usize = 2 << 20;
const BATCH_TRANSFERS: usize = 512;
/// The number of requests that one round trip reads. It is small because intents can be large.
const READ_AHEAD: usize = 16;

/// Reads a request and the number of its recorded conflict keys, unless it is archived, or an
/// attempt or retry of a transfer. A transfer already has the hashes of its attempts.
const REQUEST: &str = "SELECT rowid, created_ms, initiator, idempotency_key, signed_intent, detail, \
     (SELECT count(*) FROM request_conflict WHERE request_conflict.request = ?1) \
     FROM request WHERE id = ?1 AND (archived_ms IS NULL) IS TRUE \
     AND NOT EXISTS (SELECT 1 FROM transfer_link WHERE linked = ?1)";

/// The part of a request that the index lacks.
#[derive(Clone, Copy)]
pub(super) enum MissingPart {
    Entry,
    /// The transaction hash, which a request gets when it is released.
    Hash,
}

pub(super) struct Entry {
    id: RequestId,
    number: i64,
    created_ms: i64,
    chain: String,
    note: String,
    /// Rows of `payment_term`.
    terms: Vec<[Value; 3]>,
    /// Rows of `payment_transfer`.
    transfers: Vec<[Value; 7]>,
    /// Conflict keys that an earlier build did not record at submission.
    conflict_keys: Vec<[u8; 32]>,
}

/// Gathers the entries of one batch.
pub(super) struct Gatherer<'a> {
    db: &'a dyn Database,
    keys: &'a KeyFinder,
    last_policy: &'a LastPolicy,
    policies: BTreeMap<Bytes, Option<Arc<Document>>>,
    bytes: usize,
    pub(super) entries: Vec<Entry>,
    /// The transaction hashes of released requests.
    pub(super) hashes: BTreeMap<RequestId, String>,
}

impl<'a> Gatherer<'a> {
    pub(super) fn new(
        db: &'a dyn Database,
        keys: &'a KeyFinder,
        last_policy: &'a LastPolicy,
    ) -> Self {
        let last = last_policy.lock().clone();
        Self {
            db,
            keys,
            last_policy,
            policies: last.map(|(hash, policy)| (hash, Some(policy))).into_iter().collect(),
            bytes: 0,
            entries: Vec::new(),
            hashes: BTreeMap::new(),
        }
    }

    pub(super) fn is_full(&self) -> bool {
        let transfers: usize = self
            .entries
            .iter()
            .map(|entry| entry.transfers.len().max(entry.conflict_keys.len()))
            .sum();
        self.entries.len() >= usize::from(BATCH_REQUESTS)
            || self.bytes >= BATCH_BYTES
            || transfers >= BATCH_TRANSFERS
    }

    /// Adds requests in order until the batch is full. Returns how many of them it has covered.
    pub(super) fn add(
        &mut self,
        requests: &[(RequestId, MissingPart)],
    ) -> Result<usize, StoreError> {
        let db = self.db;
        let mut covered = 0_usize;
        for group in requests.chunks(READ_AHEAD) {
            let mut answers = Vec::new();
            for (id, _) in group {
                answers.push(db.ask_row(REQUEST, params![id.as_bytes()])?);
            }

            for ((id, part), answer) in group.iter().zip(answers) {
                match (answer.wait()?, part) {
                    (Some(row), MissingPart::Entry) => self.add_entry(*id, row)?,
                    (Some(row), MissingPart::Hash) => self.add_hash(*id, row)?,
                    (None, _) => {}
                }
                covered = covered.saturating_add(1);
                if self.is_full() {
                    return Ok(covered);
                }
            }
        }
        Ok(covered)
    }

    /// Adds the transaction hash from a row of [`REQUEST`].
    fn add_hash(&mut self, id: RequestId, mut row: Row) -> Result<(), StoreError> {
        if self.hashes.contains_key(&id) {
            return Ok(());
        }
        let bytes: Vec<u8> = row.take(4)?;
        self.bytes = self.bytes.saturating_add(bytes.len());
        let status = v1::RequestStatus::decode(row.take::<Bytes>(5)?).unwrap_or_default();
        if let Ok(signed) = SignedIntent::decode(&bytes)
            && let Some(hash) = hashes::of(signed.intent(), &status.signed_tx)
        {
            self.hashes.insert(id, hash);
        }
        Ok(())
    }

    /// Adds the entry for a row of [`REQUEST`]. An undecodable request is indexed by its other
    /// fields.
    fn add_entry(&mut self, id: RequestId, mut row: Row) -> Result<(), StoreError> {
        let number = row.take(0)?;
        let created_ms = row.take(1)?;
        let bytes: Vec<u8> = row.take(4)?;
        self.bytes = self.bytes.saturating_add(bytes.len());

        let mut chain = String::new();
        let mut note = String::new();
        let mut transfers = Vec::new();
        let mut conflict_keys = Vec::new();
        if let Ok(signed) = SignedIntent::decode(&bytes) {
            let intent = signed.intent();
            chain.clone_from(&intent.chain);
            note.clone_from(&intent.note);

            let status = v1::RequestStatus::decode(row.take::<Bytes>(5)?).unwrap_or_default();
            self.read_policy(&status.policy_hash)?;
            if let Some(decoded) = self.decode(intent, &status.policy_hash) {
                conflict_keys = exclusive_keys(&decoded.conflicts);
                transfers = decoded.transfers;
            }
            if let Some(hash) = hashes::of(intent, &status.signed_tx) {
                self.hashes.insert(id, hash);
            }
        }

        // The migration copies only the keys that a request still held, so compare the number.
        if usize::try_from(row.take_u64(6)?).unwrap_or(usize::MAX) >= conflict_keys.len() {
            conflict_keys.clear();
        }

        let mut words = terms::words(&[row.take(2)?, row.take(3)?, note.clone()].join(" "));
        if let Ok(chain) = Chain::parse(&chain) {
            words.insert(terms::of_chain(chain));
        }
        let term = |term| [Value::Number(number), Value::Number(created_ms), Value::Text(term)];
        let transfer = |(ordinal, transfer): (i64, Transfer)| {
            [
                Value::Number(number),
                Value::Number(created_ms),
                Value::Number(ordinal),
                Value::Text(transfer.kind.to_string()),
                Value::Text(transfer.asset.to_string()),
                Value::Text(transfer.to.to_string()),
                Value::Bytes(terms::of_amount(transfer.amount)),
            ]
        };

        self.entries.push(Entry {
            id,
            number,
            created_ms,
            chain,
            note,
            terms: words.into_iter().map(term).collect(),
            transfers: (0..).zip(transfers).map(transfer).collect(),
            conflict_keys,
        });
        Ok(())
    }

    fn read_policy(&mut self, hash: &Bytes) -> Result<(), StoreError> {
        if !self.policies.contains_key(hash) {
            let row =
                self.db.row("SELECT install FROM policy WHERE hash = ?", params![hash.as_ref()])?;
            let install = row.map(|mut row| row.take::<Bytes>(0)).transpose()?;
            let install = install.and_then(|bytes| v1::InstallPolicy::decode(bytes).ok());
            let document = install.and_then(|install| Document::parse(&install.document).ok());
            let document = document.map(Arc::new);
            if let Some(document) = &document {
                *self.last_policy.lock() = Some((hash.clone(), Arc::clone(document)));
            }
            self.policies.insert(hash.clone(), document);
        }
        Ok(())
    }

    /// Decodes a transaction under the request's own policy; the current one may no longer have the
    /// wallet.
    fn decode(&self, intent: &Intent, policy: &Bytes) -> Option<Transaction> {
        let document = self.policies.get(policy)?.as_ref()?;
        let keys = (self.keys)(&resolve_sender(document, intent).ok()?.wallet.key_id)?;
        let decoded = decode_intent(document, intent, &*keys).ok();
        decoded.or_else(|| legacy::decode_payment(document, intent, &*keys))
    }
}

/// Inserts the entries whose requests were not archived or replaced since they were read.
pub(super) fn insert(db: &dyn Database, entries: Vec<Entry>) -> Result<(), StoreError> {
    let mut inserts = Vec::new();
    for entry in entries {
        conflicts::record(db, entry.id, &entry.conflict_keys)?;
        let count = i64::try_from(entry.transfers.len()).unwrap_or(i64::MAX);
        let added = db.change_counted(
            "INSERT INTO payment (number, id, chain, note, transfers) SELECT rowid, id, ?, ?, ? FROM request \
             WHERE id = ? AND rowid = ? AND created_ms = ? AND archived_ms IS NULL ON CONFLICT DO NOTHING",
            params![entry.chain, entry.note, count, entry.id.as_bytes(), entry.number, entry.created_ms],
        )?;
        inserts.push((entry, added));
    }

    let mut terms = Vec::new();
    let mut transfers = Vec::new();
    for (entry, added) in inserts {
        if added.wait()? == 1 {
            terms.extend(entry.terms);
            transfers.extend(entry.transfers);
        }
    }
    insert_rows(db, "payment_term", &terms)?;
    insert_rows(db, "payment_transfer", &transfers)
}

/// Inserts rows in batches to save round trips. Only two batch sizes are used, because each is a
/// cached prepared statement.
fn insert_rows<const COLUMNS: usize>(
    db: &dyn Database,
    table: &str,
    mut rows: &[[Value; COLUMNS]],
) -> Result<(), StoreError> {
    let row = format!("({})", ["?"; COLUMNS].join(", "));
    for size in [16, 1] {
        let sql = format!("INSERT INTO {table} VALUES {}", vec![row.as_str(); size].join(", "));
        while let Some((now, later)) = rows.split_at_checked(size) {
            let values: Vec<_> = now.iter().flatten().map(AsParam::param).collect();
            db.change(&sql, &values)?;
            rows = later;
        }
    }
    Ok(())
}
