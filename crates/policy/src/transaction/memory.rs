//! What was decoded a moment ago, for whoever is asked about one transaction many times.
//!
//! A Bitcoin transaction needs a signature for each input, and a node decides about the request anew for every one of them. What the bytes
//! say cannot have changed in between, and with hundreds of inputs reading them again costs more than everything else together. Only the
//! reading is remembered: rules, limits, approvals, times and freezes are looked at each time.

use core::fmt;
use core::mem::size_of;
use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::{Refusal, Remarks, Scheme, Task, Transaction, Transfer, WalletKeys};
use crate::chain::Chain;
use crate::conflict::ConflictKey;

/// The most transactions that are remembered.
const MAX_ENTRIES: usize = 16;
/// The most bytes that they take together.
const MAX_BYTES: usize = 8 * 1024 * 1024;

/// The transactions that were last asked for, each with all that its reading depended on. Bounded in number and size.
#[derive(Default)]
pub struct Memory(Mutex<VecDeque<Entry>>);

impl fmt::Debug for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Memory").finish_non_exhaustive()
    }
}

/// Everything that a reading depends on. It is compared as a whole, so that no question ever gets the answer of another one.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Question<'a> {
    chain: Chain,
    scheme: Option<Scheme>,
    /// What tells the key and its children from all others.
    key: Cow<'a, [u8]>,
    path: Cow<'a, [u32]>,
    raw: Cow<'a, [u8]>,
}

struct Entry {
    question: Question<'static>,
    answer: (Transaction, Remarks),
    bytes: usize,
}

impl Memory {
    fn entries(&self) -> MutexGuard<'_, VecDeque<Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn recall(&self, question: &Question<'_>) -> Option<(Transaction, Remarks)> {
        let mut entries = self.entries();
        let place = entries.iter().position(|entry| entry.question == *question)?;
        let entry = entries.remove(place)?;
        let answer = entry.answer.clone();
        entries.push_front(entry);
        Some(answer)
    }

    fn keep(&self, question: Question<'_>, answer: (Transaction, Remarks)) {
        let bytes = question.raw.len().saturating_add(size(&answer.0));
        let question = Question {
            key: Cow::Owned(question.key.into_owned()),
            path: Cow::Owned(question.path.into_owned()),
            raw: Cow::Owned(question.raw.into_owned()),
            ..question
        };
        let mut entries = self.entries();
        entries.push_front(Entry { question, answer, bytes });
        let all = |entries: &VecDeque<Entry>| {
            let each = entries.iter().map(|entry| entry.bytes);
            each.fold(0, usize::saturating_add)
        };
        while entries.len() > MAX_ENTRIES || all(&entries) > MAX_BYTES {
            entries.pop_back();
        }
    }
}

/// About how many bytes a decoded transaction takes.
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

/// The keys of a wallet whose transactions are remembered.
#[derive(Clone, Debug)]
pub struct Remembering<'m, K> {
    keys: K,
    identity: Vec<u8>,
    memory: &'m Memory,
}

impl<'m, K: WalletKeys> Remembering<'m, K> {
    /// `identity` is all that the keys at every path follow from: of a key with children its public key and its chain code.
    #[must_use]
    pub const fn new(keys: K, identity: Vec<u8>, memory: &'m Memory) -> Self {
        Self { keys, identity, memory }
    }
}

impl<K: WalletKeys> WalletKeys for Remembering<'_, K> {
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

/// The answer of `decode`, or the one that it gave to the same question before, if the keys have a memory.
pub(super) fn remembered(
    chain: Chain,
    raw: &[u8],
    keys: &dyn WalletKeys,
    path: &[u32],
    decode: impl FnOnce() -> Result<(Transaction, Remarks), Refusal>,
) -> Result<(Transaction, Remarks), Refusal> {
    let Some((memory, key)) = keys.memory() else {
        return decode();
    };
    let question = Question {
        chain,
        scheme: keys.scheme(),
        key: key.into(),
        path: path.into(),
        raw: raw.into(),
    };
    if let Some(known) = memory.recall(&question) {
        return Ok(known);
    }
    let answer = decode()?;
    // What needs one signature is read once, and would only drive out what needs many.
    if answer.0.tasks.len() > 1 {
        memory.keep(question, answer.clone());
    }
    Ok(answer)
}
