//! Limit counters and idempotency keys.
//!
//! A key is bound exactly if its batch is charged, and is never forgotten. One swap of
//! `ledger.<name>` adds the charges and names the key as the latest. The key that it displaces is
//! copied to `ledger.<name>.<hash of the key>`, before that swap or as a part of it.
//!
//! A *credit* records how much of a counter was charged under a conflict key, and expires with that
//! charge. It is stored as a total with a reserved name. Losing a credit can only charge more.

use std::collections::BTreeMap;

use super::Decline;
use super::batch::Batch;
use super::message::read_text;
use super::registry::{MAX_SWAPS, contended};
use crate::codec::{DecodeError, Problem, Reader, Writer};
use crate::id::RequestId;
use crate::party::records::{Records, VERSION, corrupt, read_version};
use crate::party::{Party, PartyError, RecordStore};
use crate::transcript::{self, Tag};
use crate::{Misuse, Transport};

const MAX_CHARGES: usize = 64;
const MAX_COUNTER_NAME: usize = 64;
const MAX_TOTALS: usize = 1024;
/// Charges that expire in the same step of a window share a total, which bounds the record.
const STEPS_PER_WINDOW: u64 = 24;
const MAX_CREDITS: usize = 256;
/// The start of a credit's name. Its time follows, so that the oldest sorts first, and then its id.
const CREDIT_PREFIX: &str = "\0\x01";
/// The hexadecimal digits of a credit's id that fit its name.
const CREDIT_ID_LEN: usize = 46;

/// An amount that a batch adds to a limit counter of its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Charge {
    counter: String,
    amount: u128,
    limit: u128,
    window_ms: u64,
    /// The parts of the amount that have a conflict key.
    replaceable: Vec<([u8; 32], u128)>,
    description: Option<String>,
}

impl Charge {
    /// Charges `amount` to a counter that allows `limit` in any period of `window_ms`. The amount
    /// counts for up to 1/24 of the window longer.
    ///
    /// The name has 1 to 64 bytes. Use one counter for each asset and window, such as `eth/day`.
    #[must_use]
    pub fn new(counter: impl Into<String>, amount: u128, limit: u128, window_ms: u64) -> Self {
        let counter = counter.into();
        Self { counter, amount, limit, window_ms, replaceable: Vec::new(), description: None }
    }

    /// Marks `part` of the amount as spent by a transaction with this conflict key. **At most one
    /// transaction with a key must be able to execute**, as with the hash of an EVM chain, sender
    /// and nonce.
    ///
    /// Only the increase over the key's unexpired charges is added to the counter. The whole part
    /// must still fit the limit, together with all charges that do not have this key.
    #[must_use]
    pub fn with_conflict_key(mut self, key: [u8; 32], part: u128) -> Self {
        self.replaceable.push((key, part));
        self
    }

    /// Replaces the limit. If it is exceeded, [`Decline::LimitExceeded`] has `description` after the
    /// counter's name and a space.
    #[doc(hidden)]
    #[must_use]
    pub fn with_limit(self, limit: u128, description: impl Into<String>) -> Self {
        Self { limit, description: Some(description.into()), ..self }
    }

    /// The name of the counter.
    #[must_use]
    pub fn counter(&self) -> &str {
        &self.counter
    }

    /// The amount, including any part that a replaced transaction was charged for.
    #[must_use]
    pub const fn amount(&self) -> u128 {
        self.amount
    }

    /// Splits the amount into parts, each with the id of its credits if it has a conflict key.
    fn parts(&self) -> Vec<(Option<String>, u128)> {
        let mut parts = Vec::new();
        let mut rest = self.amount;
        for (key, part) in &self.replaceable {
            let hash = transcript::hash(Tag::CHANNEL_CREDIT).field(&self.counter).field(key);
            let mut id = RequestId::from_bytes(hash.digest()).to_string();
            id.truncate(CREDIT_ID_LEN);
            parts.push((Some(id), *part));
            rest = rest.saturating_sub(*part);
        }

        if rest > 0 || parts.is_empty() {
            parts.push((None, rest));
        }
        parts
    }

    fn decline(&self) -> Decline {
        Decline::LimitExceeded(match &self.description {
            Some(description) => format!("{} {description}", self.counter),
            None => self.counter.clone(),
        })
    }

    fn expiry_ms(&self, now_ms: u64) -> Result<u64, Misuse> {
        let step = self.window_ms.div_ceil(STEPS_PER_WINDOW);
        let end = now_ms.checked_add(self.window_ms);
        end.and_then(|end| end.checked_next_multiple_of(step))
            .ok_or(Misuse::InvalidRequest("a window must be positive and end before 2^64 ms"))
    }
}

/// The result of an approval.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// The batch was charged, and the server's signature shares were sent.
    Signed,
    /// The batch had been charged before under its idempotency key. New shares were sent.
    Repeated,
    /// Nothing was charged, and only the reason was sent.
    Declined(Decline),
}

/// # Channels: limits
impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// Returns how much of `limit` is left on a counter of a key, at the server. The server stores
    /// only amounts, so pass the limit of the counter's [`Charge`]s.
    ///
    /// # Errors
    /// [`PartyError::UnknownKey`], or a failure of the store.
    pub async fn remaining_limit(
        &mut self,
        name: &str,
        counter: &str,
        limit: u128,
        now_unix_ms: u64,
    ) -> Result<u128, PartyError> {
        self.read_channel_key(name).await?;
        let ledger = self.records.read(&Ledger::key(name), Ledger::decode).await?;

        let totals = ledger.into_iter().flat_map(|ledger| ledger.totals);
        let counted =
            totals.filter(|((own, expiry_ms), _)| own == counter && *expiry_ms > now_unix_ms);
        Ok(counted.fold(limit, |remaining, (_, amount)| remaining.saturating_sub(amount)))
    }
}

impl<S: RecordStore> Records<S> {
    /// Binds the batch's idempotency key and adds all charges, or does neither.
    pub(super) async fn charge(
        &mut self,
        name: &str,
        batch: &Batch,
        charges: &[Charge],
        now_ms: u64,
    ) -> Result<Outcome, PartyError> {
        let record = Ledger::key(name);
        let hash = transcript::hash(Tag::CHANNEL_KEY).field(&batch.idempotency_key);
        let key = RequestId::from_bytes(hash.digest());

        for _ in 0..MAX_SWAPS {
            let stored = self.store.get(&record).await?;
            let old = stored.as_deref().map(Vec::as_slice);
            let ledger = old.map(Ledger::decode).transpose().map_err(corrupt(&record))?;
            let (latest, totals) = ledger.map(|ledger| (ledger.latest, ledger.totals)).unzip();

            // The ledger is read first: a key that has left it has its own record by then.
            let bound = match latest {
                Some((latest, digest)) if latest == key => Some(digest),
                _ => self.read(&format!("{record}.{key}"), decode_digest).await?,
            };
            match bound {
                Some(digest) if digest == batch.digest => return Ok(Outcome::Repeated),
                Some(_) => return Ok(Outcome::Declined(Decline::IdempotencyMismatch)),
                None => {}
            }

            let mut next =
                Ledger { latest: (key, batch.digest), totals: totals.unwrap_or_default() };
            if let Some(decline) = next.add(charges, now_ms)? {
                return Ok(Outcome::Declined(decline));
            }

            let next = next.encode();
            let is_swapped = match latest {
                // If its record exists, another attempt has written the same digest.
                Some((displaced, digest)) => {
                    let displaced = format!("{record}.{displaced}");
                    self.store
                        .create_and_replace((&displaced, &digest), &record, old, &next)
                        .await?
                }
                None => self.store.replace(&record, old, &next).await?,
            };
            if is_swapped {
                return Ok(Outcome::Signed);
            }
        }
        Err(contended(&record))
    }
}

fn is_credit(name: &str) -> bool {
    name.starts_with(CREDIT_PREFIX)
}

fn decode_digest(bytes: &[u8]) -> Result<[u8; 32], DecodeError> {
    Reader::measured("digest", bytes, 32)?.array("digest")
}

#[derive(Debug)]
struct Ledger {
    /// The hash of the latest idempotency key, and the digest of its batch.
    latest: (RequestId, [u8; 32]),
    /// Charged amounts and credits, by name and expiry.
    totals: BTreeMap<(String, u64), u128>,
}

impl Ledger {
    fn key(name: &str) -> String {
        format!("ledger.{name}")
    }

    /// Adds the charges. After a decline or an error, discard the ledger.
    fn add(&mut self, charges: &[Charge], now_ms: u64) -> Result<Option<Decline>, Misuse> {
        let is_named = |charge: &Charge| (1..=MAX_COUNTER_NAME).contains(&charge.counter.len());
        if charges.len() > MAX_CHARGES || !charges.iter().all(is_named) {
            let why = "a batch takes at most 64 charges, with counter names of 1 to 64 bytes";
            return Err(Misuse::InvalidRequest(why));
        }
        if charges.iter().any(|charge| is_credit(&charge.counter)) {
            let why = "counter names that start with the bytes 0 and 1 are reserved";
            return Err(Misuse::InvalidRequest(why));
        }

        self.totals.retain(|(_, expiry_ms), _| *expiry_ms > now_ms);
        for charge in charges {
            let is_added = self.add_within_limit(charge, now_ms)?;
            self.evict_credits();
            // A full ledger declines: evicting a counter's total would refund it.
            if !is_added || self.totals.len() > MAX_TOTALS {
                return Ok(Some(charge.decline()));
            }
        }
        Ok(None)
    }

    /// Adds a charge, and returns whether all its parts fit its limit.
    fn add_within_limit(&mut self, charge: &Charge, now_ms: u64) -> Result<bool, Misuse> {
        let expiry_ms = charge.expiry_ms(now_ms)?;
        for (credit_id, amount) in charge.parts() {
            let credit = match &credit_id {
                Some(id) => self.sum(|name| is_credit(name) && name.ends_with(id.as_str())),
                None => 0,
            };

            // The whole amount is checked, because the credit may have had a higher limit.
            let others = self.sum(|name| name == charge.counter).saturating_sub(credit);
            if others.checked_add(amount).is_none_or(|sum| sum > charge.limit) {
                return Ok(false);
            }

            let increase = amount.saturating_sub(credit);
            self.increase(charge.counter.clone(), expiry_ms, increase);
            if let Some(id) = credit_id
                && increase > 0
            {
                self.increase(format!("{CREDIT_PREFIX}{now_ms:016x}{id}"), expiry_ms, increase);
            }
        }
        Ok(true)
    }

    fn sum(&self, is_counted: impl Fn(&str) -> bool) -> u128 {
        let counted = self.totals.iter().filter(|((name, _), _)| is_counted(name));
        counted.fold(0, |sum, (_, amount)| sum.saturating_add(*amount))
    }

    fn increase(&mut self, name: String, expiry_ms: u64, amount: u128) {
        let total = self.totals.entry((name, expiry_ms)).or_default();
        *total = total.saturating_add(amount);
    }

    /// Removes the oldest credits that exceed their own bound or the ledger's.
    fn evict_credits(&mut self) {
        let credits = self.totals.keys().filter(|(name, _)| is_credit(name)).count();
        let overflow = self.totals.len().saturating_sub(MAX_TOTALS);
        let excess = credits.saturating_sub(MAX_CREDITS).max(overflow);
        self.totals.extract_if(.., |(name, _), _| is_credit(name)).take(excess).for_each(drop);
    }

    fn encode(&self) -> Vec<u8> {
        let (mut out, (key, digest)) = (Writer::default(), &self.latest);
        out.u8(VERSION).bytes(key.as_bytes()).bytes(digest);
        out.u16(u16::try_from(self.totals.len()).unwrap_or(u16::MAX));
        for ((counter, expiry_ms), amount) in &self.totals {
            out.var(counter.as_bytes()).u64(*expiry_ms).bytes(&amount.to_be_bytes());
        }
        out.finish()
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let mut totals = BTreeMap::new();
        read_version(&mut reader)?;
        let latest = (RequestId::from_bytes(reader.array("key")?), reader.array("digest")?);
        for _ in 0..reader.u16("totals")? {
            let counter = read_text(&mut reader, "counter", MAX_COUNTER_NAME)?;
            let place = (counter.to_owned(), reader.u64("expiry")?);
            if totals.insert(place, u128::from_be_bytes(reader.array("amount")?)).is_some() {
                return Err(DecodeError::new("totals", Problem::NotCanonical));
            }
        }
        reader.finish("ledger")?;
        Ok(Self { latest, totals })
    }
}
