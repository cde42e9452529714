//! A cache of decoded transactions.
//!
//! A Bitcoin transaction needs one signature per input, and a node evaluates the request for each
//! of them. With hundreds of inputs, decoding it every time costs more than all other work. Only
//! the decoding is cached: rules, limits, approvals, times and freezes are checked every time.
//!
//! A *task* is one message to sign. `Remarks` are the facts that evaluation needs besides the
//! transaction.

use core::fmt;
use core::mem::size_of;
use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::{Remarks, Scheme, Task, Transaction, Transfer, WalletKeys};
use crate::chains::conflict::ConflictKey;
use crate::chains::context::SummaryVersion;
use crate::chains::family::WalletRef;
use crate::chains::refusal::DecodeError;
use crate::chains::types::Chain;

/// The most cached transactions.
const MAX_ENTRIES: usize = 16;
/// Their maximum total size in bytes.
const MAX_BYTES: usize = 8 * 1024 * 1024;

/// A least-recently-used cache of decoded transactions, bounded in number and size.
#[derive(Default)]
pub struct Memory(Mutex<VecDeque<CachedTransaction>>);

impl fmt::Debug for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Memory").finish_non_exhaustive()
    }
}

/// All inputs of the decoder, except for the policy, which no decoder with several signing tasks
/// reads. They are compared in full, so that no lookup returns the result for other inputs.
#[derive(Clone, Debug, PartialEq, Eq)]
struct CacheKey<'a> {
    chain: Chain,
    version: SummaryVersion,
    scheme: Option<Scheme>,
    /// The identity of the key and its children.
    key: Cow<'a, [u8]>,
    path: Cow<'a, [u32]>,
    raw: Cow<'a, [u8]>,
}

struct CachedTransaction {
    cache_key: CacheKey<'static>,
    decoded: (Transaction, Remarks),
    bytes: usize,
}

impl Memory {
    fn entries(&self) -> MutexGuard<'_, VecDeque<CachedTransaction>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn get(&self, cache_key: &CacheKey<'_>) -> Option<(Transaction, Remarks)> {
        let mut entries = self.entries();
        let place = entries.iter().position(|entry| entry.cache_key == *cache_key)?;
        let entry = entries.remove(place)?;
        let decoded = entry.decoded.clone();
        entries.push_front(entry);
        Some(decoded)
    }

    fn insert(&self, cache_key: CacheKey<'_>, decoded: (Transaction, Remarks)) {
        let bytes = cache_key.raw.len().saturating_add(size(&decoded.0));
        let cache_key = CacheKey {
            key: Cow::Owned(cache_key.key.into_owned()),
            path: Cow::Owned(cache_key.path.into_owned()),
            raw: Cow::Owned(cache_key.raw.into_owned()),
            ..cache_key
        };

        let mut entries = self.entries();
        entries.push_front(CachedTransaction { cache_key, decoded, bytes });

        let total_bytes = |entries: &VecDeque<CachedTransaction>| {
            let each = entries.iter().map(|entry| entry.bytes);
            each.fold(0, usize::saturating_add)
        };
        while entries.len() > MAX_ENTRIES || total_bytes(&entries) > MAX_BYTES {
            entries.pop_back();
        }
    }
}

/// Estimates the size of a decoded transaction in bytes.
fn size(transaction: &Transaction) -> usize {
    let tasks = transaction.tasks.iter().map(|task| {
        let path = task.path.len().saturating_mul(size_of::<u32>());
        size_of::<Task>().saturating_add(task.message.len()).saturating_add(path)
    });
    let conflicts = transaction.conflicts.iter().map(|key| match key {
        ConflictKey::Outpoint { txid, .. } => size_of::<ConflictKey>().saturating_add(txid.len()),
        ConflictKey::DurableNonce { .. } | ConflictKey::Nonce { .. } => size_of::<ConflictKey>(),
    });
    let lines = transaction.rendering.iter();
    let lines = lines.map(|line| size_of::<String>().saturating_add(line.len()));
    let transfers = transaction.transfers.iter().map(|_| size_of::<Transfer>());

    let all = tasks.chain(conflicts).chain(lines).chain(transfers);
    all.fold(0, usize::saturating_add)
}

/// Wallet keys whose decoded transactions are cached.
#[derive(Clone, Debug)]
pub struct CachingKeys<'m, K> {
    keys: K,
    identity: Vec<u8>,
    memory: &'m Memory,
}

impl<'m, K: WalletKeys> CachingKeys<'m, K> {
    /// `identity` must determine the keys at every path. For a key with children, use its public
    /// key and chain code.
    #[must_use]
    pub const fn new(keys: K, identity: Vec<u8>, memory: &'m Memory) -> Self {
        Self { keys, identity, memory }
    }
}

impl<K: WalletKeys> WalletKeys for CachingKeys<'_, K> {
    fn scheme(&self) -> Option<Scheme> {
        self.keys.scheme()
    }

    fn public_key_at(&self, path: &[u32]) -> Option<Vec<u8>> {
        self.keys.public_key_at(path)
    }

    fn memory(&self) -> Option<(&Memory, &[u8])> {
        Some((self.memory, &self.identity))
    }
}

/// Returns the cached result if the keys have a cache that holds one; otherwise calls `decode`.
pub(crate) fn cached(
    wallet: &WalletRef<'_>,
    raw: &[u8],
    decode: impl FnOnce() -> Result<(Transaction, Remarks), DecodeError>,
) -> Result<(Transaction, Remarks), DecodeError> {
    let WalletRef { chain, keys, path, context } = *wallet;
    let Some((memory, key)) = keys.memory() else {
        return decode();
    };

    let cache_key = CacheKey {
        chain,
        version: context.version,
        scheme: keys.scheme(),
        key: key.into(),
        path: path.into(),
        raw: raw.into(),
    };
    if let Some(known) = memory.get(&cache_key) {
        return Ok(known);
    }

    let decoded = decode()?;
    // A transaction with one signature is decoded once, and would only evict those with many.
    if decoded.0.tasks.len() > 1 {
        memory.insert(cache_key, decoded.clone());
    }
    Ok(decoded)
}
