//! A node of the idempotency model: it records, acknowledges and copies idempotency keys, and
//! signs. The steps follow the engine's `state/requests/`.

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::keepers::Keepers;

use super::RETENTION_MS;
use super::rule::Rule;

/// A request of one initiator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Request {
    /// Its idempotency key.
    pub(super) name: u64,
    /// Distinguishes requests with the same idempotency key.
    pub(super) number: u64,
    pub(super) made_ms: u64,
    pub(super) expires_ms: u64,
}

/// The binding of an idempotency key to a request.
#[derive(Clone, Copy, Debug)]
struct KeyBinding {
    /// The request; `None` blocks the key for all requests.
    request: Option<u64>,
    expires_ms: u64,
    noted_ms: u64,
}

/// A node's answer to a peer that copies earlier idempotency keys.
#[derive(Clone, Debug)]
pub(super) struct KeyListing {
    names: BTreeMap<u64, KeyBinding>,
    /// The sender's set of keys is complete.
    knows: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Node {
    number: u16,
    keepers: Keepers,
    names: BTreeMap<u64, KeyBinding>,
    /// The creation time of its store; zero if that is as old as the cluster.
    history_start_ms: u64,
    /// The time up to which it has copied earlier keys.
    copied_ms: Option<u64>,
    /// For each peer that has sent all its keys, whether its set was complete. `asked_ms` is the
    /// time up to which keys were requested.
    told: BTreeMap<u16, bool>,
    asked_ms: u64,
    broken: Option<Rule>,
}

impl Node {
    pub(super) fn new(number: u16, keepers: &BTreeSet<u16>, broken: Option<Rule>) -> Self {
        let mut node = Self {
            number,
            keepers: Keepers::default(),
            names: BTreeMap::new(),
            history_start_ms: 0,
            copied_ms: None,
            told: BTreeMap::new(),
            asked_ms: 0,
            broken,
        };
        node.keepers.change(0, keepers.clone());
        node
    }

    fn keeps(&self, rule: Rule) -> bool {
        self.broken != Some(rule)
    }

    /// Applies the next policy, which names these quota holders.
    pub(super) fn follow(&mut self, keepers: &BTreeSet<u16>, now_ms: u64) {
        self.keepers.change(now_ms, keepers.clone());
    }

    /// Simulates the loss of its store. Governance records are recovered from peers.
    pub(super) fn restore(&mut self, now_ms: u64) {
        self.names.clear();
        self.told.clear();
        (self.history_start_ms, self.copied_ms) = (now_ms, None);
    }

    fn forget(&mut self, now_ms: u64) {
        let outlives = self.keeps(Rule::OutlivesRequest);
        self.names.retain(|_, note| {
            let is_live = now_ms < note.expires_ms;
            now_ms < note.noted_ms + RETENTION_MS && (outlives || is_live)
        });
    }

    /// Binds a request's idempotency key, unless it is bound to another request.
    pub(super) fn note(&mut self, request: &Request, now_ms: u64) -> bool {
        self.forget(now_ms);
        if now_ms >= request.expires_ms {
            return false;
        }
        let note = KeyBinding {
            request: Some(request.number),
            expires_ms: request.expires_ms,
            noted_ms: now_ms,
        };
        let note = self.names.entry(request.name).or_insert(note);
        note.request == Some(request.number)
    }

    /// Returns the time since which every request was announced to this node directly.
    fn told_since(&self, now_ms: u64) -> u64 {
        let kept = self.keepers.since(self.number, now_ms);
        kept.unwrap_or_default().max(self.history_start_ms)
    }

    /// Returns whether it knows all retained idempotency keys.
    pub(super) fn knows_names(&self, now_ms: u64) -> bool {
        let since_ms = self.told_since(now_ms);
        since_ms == 0
            || now_ms - since_ms >= RETENTION_MS
            || self.copied_ms.is_some_and(|copied_ms| copied_ms >= since_ms)
            || !self.keeps(Rule::CopiedFirst)
    }

    /// Returns whether it releases a signature share, given the signers and the nodes that have
    /// acknowledged the key.
    pub(super) fn sign(
        &mut self,
        request: &Request,
        noted: &BTreeSet<u16>,
        signers: &BTreeSet<u16>,
        now_ms: u64,
    ) -> bool {
        let mut known: BTreeSet<u16> = noted.union(signers).copied().collect();
        if !self.knows_names(now_ms) {
            known.remove(&self.number);
        }
        let keepers = self.keepers.at(now_ms).expect("there are always quota holders");
        let count = known.intersection(keepers).count();
        let is_enough = if self.keeps(Rule::MoreThanHalf) {
            count * 2 > keepers.len()
        } else {
            count * 2 >= keepers.len()
        };
        is_enough && self.note(request, now_ms)
    }

    /// Returns the peers from which it copies earlier keys.
    pub(super) fn asks(&self, now_ms: u64) -> BTreeSet<u16> {
        if self.knows_names(now_ms) {
            return BTreeSet::new();
        }
        let before_ms = self.told_since(now_ms);
        let keepers = self.keepers.at(before_ms - 1);
        let mut others = keepers.cloned().unwrap_or_default();
        others.remove(&self.number);
        others
    }

    /// Answers a peer that copies earlier keys.
    pub(super) fn tell(&mut self, now_ms: u64) -> KeyListing {
        self.forget(now_ms);
        KeyListing { names: self.names.clone(), knows: self.knows_names(now_ms) }
    }

    /// Merges the keys received from a peer.
    pub(super) fn hear(&mut self, from: u16, told: KeyListing, now_ms: u64) {
        let asked = self.asks(now_ms);
        if !asked.contains(&from) {
            return;
        }
        for (name, note) in told.names {
            let differs = self.keeps(Rule::ConflictsBlockKey);
            let known = self.names.entry(name).or_insert(KeyBinding { noted_ms: now_ms, ..note });
            if known.request != note.request && differs {
                known.request = None;
            }
        }
        let before_ms = self.told_since(now_ms);
        if self.asked_ms != before_ms {
            self.told.clear();
            self.asked_ms = before_ms;
        }
        self.told.insert(from, told.knows);
        let sure = self.told.values().filter(|knows| **knows).count();
        let enough = sure * 2 > asked.len() || !self.keeps(Rule::FromMoreThanHalf);
        if enough || self.told.len() == asked.len() {
            self.copied_ms = Some(before_ms);
        }
    }
}
