//! Copies of signed transfers and attempts, from which a restored coordinator relearns them.
//!
//! No decision of this node depends on them, and they contain no signature share. They share the
//! table of spent pool entries, whose retention outlasts every transfer.
//!
//! ```text
//! entries      u8 1 | idempotency key, hashed 32   ->  the signed transfer
//!              u8 2 | name of a slot 32            ->  the id of the attempt in it
//!              u8 3 | id of an attempt 32          ->  the signed attempt
//! ```
//!
//! An *attempt* is a request whose transaction pays a transfer. Each transfer has numbered *slots*
//! that list its attempts, so that lookups by key find them all. An answer is *complete* if this
//! node cannot have missed anything in it by joining late or by losing its store.

use quorate_clock::Now;
use quorate_policy::intent::SignedIntent;
use quorate_policy::payload::MAX_ROUNDS;
use quorate_proto::cause::Cause;
use quorate_proto::limits::COPY_PAGE_ENTRIES;
use quorate_proto::v1::{CopyCursor, CopyPage, HistoryQuery, TransferHistory};
use sha2::{Digest as _, Sha256};

use super::Requests;
use super::bindings::Binding;
use crate::codec::Writer;
use crate::id::{IdempotencyKey, RequestDigest, TransferId};
use crate::limits::LimitState;
use crate::refusal::NodeRefusal;
use crate::retention::INTENT_RETENTION;
use crate::rows::{Change, Table};
use crate::time::{IntentExt as _, NowExt as _};

/// The most attempts that are kept for one transfer.
const SLOTS: u8 = 128;

/// The most bytes of attempts in one answer. A coordinator admits 1.5 MiB for a transfer.
const MAX_ANSWER_BYTES: usize = 2_560 << 10;

/// A page of the index ends with the copy at which it reaches this size.
const PAGE_BYTES: usize = 256 << 10;

/// The address of a row.
#[derive(Clone, Copy)]
enum CopyRow {
    Transfer(IdempotencyKey),
    Slot([u8; 32]),
    Attempt(RequestDigest),
}

impl CopyRow {
    fn key(self) -> Vec<u8> {
        let key = match self {
            Self::Transfer(key) => Writer::new().u8(1).fixed(key.as_bytes()),
            Self::Slot(name) => Writer::new().u8(2).fixed(&name),
            Self::Attempt(id) => Writer::new().u8(3).fixed(id.as_bytes()),
        };
        key.finish()
    }

    fn put(self, body: Vec<u8>) -> Change {
        Change::Put { table: Table::Entries, key: self.key(), body }
    }
}

/// Returns the names of a transfer's slots, in the order in which they are filled.
fn slots(transfer: TransferId) -> impl Iterator<Item = [u8; 32]> {
    let hash = Sha256::new_with_prefix(b"quorate/attempt-slot/v1").chain_update(transfer);
    (0..SLOTS).map(move |slot| hash.clone().chain_update([slot]).finalize().into())
}

pub(super) fn transfer_copy(transfer: &SignedIntent) -> Change {
    CopyRow::Transfer(IdempotencyKey::of(transfer)).put(transfer.encode())
}

/// Returns the rows that keep an attempt in these slots.
pub(super) fn attempt_copy(attempt: &SignedIntent, slots: &[Binding]) -> Vec<Change> {
    let slot_row = |slot: &Binding| CopyRow::Slot(slot.name).put(slot.value.to_vec());
    let copy =
        slots.first().map(|_| CopyRow::Attempt(RequestDigest::of(attempt)).put(attempt.encode()));
    slots.iter().map(slot_row).chain(copy).collect()
}

impl Requests {
    /// Returns the slot for a transfer's attempt, unless all are taken. Taken slots are also kept
    /// in memory, as write-once bindings, because a row is not visible until it is durable.
    pub(super) fn slot_for(
        &self,
        transfer: &SignedIntent,
        attempt: RequestDigest,
    ) -> Option<Binding> {
        let value = *attempt.as_bytes();
        let is_free =
            |name: &[u8; 32]| self.intents.bound(name).is_none_or(|occupant| *occupant == value);
        let keep_until = transfer.intent().expires_at();
        let name = slots(TransferId::of(transfer)).find(is_free)?;
        Some(Binding { name, value, keep_until })
    }

    fn copy(&self, row: CopyRow) -> Result<Option<Vec<u8>>, NodeRefusal> {
        Ok(self.disk.lookup(Table::Entries, &row.key())?)
    }

    /// Returns the copies that follow a cursor in the [index](super::copy_index).
    pub(crate) fn copies_after(
        &self,
        limits: &LimitState,
        cursor: CopyCursor,
        now: Now,
    ) -> Result<CopyPage, NodeRefusal> {
        let index = &self.intents.copy_index;
        // A gap in this node's knowledge does not matter once its copies would have expired anyway.
        let kept_from = now.wall_time() - INTENT_RETENTION;
        let is_complete = index.contains(cursor)
            || limits.unknown_until(now).is_none_or(|until| until <= kept_from);
        let mut page = CopyPage { is_complete, ..CopyPage::default() };

        let mut bytes = 0_usize;
        for (count, entry) in index.after(cursor).enumerate() {
            if count == COPY_PAGE_ENTRIES || bytes >= PAGE_BYTES {
                page.has_more = true;
                break;
            }
            page.last = Some(entry.cursor());

            // Retries and cancellations have no copy.
            let copy = match self.copy(CopyRow::Attempt(entry.id))? {
                None => self.copy(CopyRow::Transfer(entry.key))?,
                attempt => attempt,
            };
            if let Some(copy) = copy {
                bytes = bytes.saturating_add(copy.len());
                page.signed_intents.push(copy.into());
            }
        }
        Ok(page)
    }

    /// Returns the transfer that has the idempotency key in a query, with its attempts.
    pub(crate) fn history(
        &self,
        limits: &LimitState,
        query: &HistoryQuery,
        now: Now,
    ) -> Result<TransferHistory, NodeRefusal> {
        if !query.signed_transfer.is_empty() {
            let queried =
                SignedIntent::decode(&query.signed_transfer).map_err(NodeRefusal::malformed)?;
            return self.history_under_key(limits, &queried, now);
        }

        let key = IdempotencyKey::new(&query.initiator, &query.idempotency_key);
        let copy = self.copy(CopyRow::Transfer(key))?.unwrap_or_default();
        let Ok(transfer) = SignedIntent::decode(&copy) else {
            let is_complete = limits.unknown_until(now).is_none();
            return Ok(TransferHistory { is_complete, ..TransferHistory::default() });
        };
        Ok(TransferHistory {
            signed_transfer: copy.into(),
            ..self.history_of(limits, &transfer, now)?
        })
    }

    /// Returns the history of whichever request holds the idempotency key of `queried`.
    fn history_under_key(
        &self,
        limits: &LimitState,
        queried: &SignedIntent,
        now: Now,
    ) -> Result<TransferHistory, NodeRefusal> {
        let holder = match self.unused_key(limits, queried) {
            Ok(_) if self.has_key(queried) => return self.history_of(limits, queried, now),
            Ok(_) => {
                let is_complete = !limits.may_have_missed(queried.intent().created_at(), now);
                return Ok(TransferHistory { is_complete, ..TransferHistory::default() });
            }
            Err(refusal) => match refusal.cause() {
                Cause::KeyTaken { holder } => holder.unwrap_or_default(),
                _ => return Err(refusal),
            },
        };

        let copy = self.copy(CopyRow::Transfer(IdempotencyKey::of(queried)))?.unwrap_or_default();
        let Some(other) = SignedIntent::decode(&copy).ok().filter(|other| other.digest() == holder)
        else {
            return Ok(TransferHistory {
                key_holder: holder.to_vec().into(),
                ..Default::default()
            });
        };
        Ok(TransferHistory {
            signed_transfer: copy.into(),
            ..self.history_of(limits, &other, now)?
        })
    }

    /// Returns a transfer's attempts, and the rounds in which this node may have signed one.
    fn history_of(
        &self,
        limits: &LimitState,
        transfer: &SignedIntent,
        now: Now,
    ) -> Result<TransferHistory, NodeRefusal> {
        let transfer_id = TransferId::of(transfer);
        let mut attempts = Vec::new();
        let mut bytes = 0_usize;
        for slot in slots(transfer_id) {
            let id = self.copy(CopyRow::Slot(slot))?.and_then(|id| id.try_into().ok());
            let Some(id) = id.map(RequestDigest::from_bytes) else { break };
            let attempt = self.copy(CopyRow::Attempt(id))?.unwrap_or_default();
            bytes = bytes.saturating_add(attempt.len());
            if bytes > MAX_ANSWER_BYTES {
                break;
            }
            attempts.push(attempt.into());
        }

        let mut signed_rounds = Vec::new();
        // This node closes a transfer only on proof that none of its rounds has paid.
        let is_open = self.closed(transfer)?.is_none();
        if is_open && !attempts.is_empty() {
            for round in 0..MAX_ROUNDS {
                if self.has_signed_round(transfer_id, round)? {
                    signed_rounds.push(u32::from(round));
                }
            }
        }
        Ok(TransferHistory {
            key_holder: transfer.digest().to_vec().into(),
            attempts,
            signed_rounds,
            is_complete: !limits.may_have_missed(transfer.intent().created_at(), now),
            ..TransferHistory::default()
        })
    }
}
