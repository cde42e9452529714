//! One node of the model: what it notes of names, says about them, copies and signs. The steps are those of the engine's `state/requests/`.

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::keepers::Keepers;

use super::NAMES_MS;
use super::rule::Rule;

/// A request of one initiator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Request {
    /// Its idempotency key.
    pub(super) name: u64,
    /// What tells it from others under that key.
    pub(super) number: u64,
    pub(super) made_ms: u64,
    pub(super) expires_ms: u64,
}

/// What a name stands for.
#[derive(Clone, Copy, Debug)]
struct Note {
    /// The request; `None` for nobody.
    request: Option<u64>,
    expires_ms: u64,
    noted_ms: u64,
}

/// What one node has said to another that copies the names of before.
#[derive(Clone, Debug)]
pub(super) struct Told {
    names: BTreeMap<u64, Note>,
    /// Whether the teller knows all names.
    knows: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Node {
    number: u16,
    keepers: Keepers,
    names: BTreeMap<u64, Note>,
    /// When its store was new; zero if it is as old as the cluster.
    blind_ms: u64,
    /// Up to when it has copied the names of before.
    copied_ms: Option<u64>,
    /// Of each that has told all it has, whether it knows all names; and up to when names were asked for.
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
            blind_ms: 0,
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

    /// It takes in the next policy, which names these keepers.
    pub(super) fn follow(&mut self, keepers: &BTreeSet<u16>, now_ms: u64) {
        self.keepers.change(now_ms, keepers.clone());
    }

    /// Its store was lost. What people have decided came back from the others.
    pub(super) fn restore(&mut self, now_ms: u64) {
        self.names.clear();
        self.told.clear();
        (self.blind_ms, self.copied_ms) = (now_ms, None);
    }

    fn forget(&mut self, now_ms: u64) {
        let outlives = self.keeps(Rule::Outlives);
        self.names.retain(|_, note| {
            let is_live = now_ms < note.expires_ms;
            now_ms < note.noted_ms + NAMES_MS && (outlives || is_live)
        });
    }

    /// Notes the name of a request, unless another one has it.
    pub(super) fn note(&mut self, request: &Request, now_ms: u64) -> bool {
        self.forget(now_ms);
        if now_ms >= request.expires_ms {
            return false;
        }
        let note = Note {
            request: Some(request.number),
            expires_ms: request.expires_ms,
            noted_ms: now_ms,
        };
        let note = self.names.entry(request.name).or_insert(note);
        note.request == Some(request.number)
    }

    /// From when on it was told of every request itself.
    fn told_since(&self, now_ms: u64) -> u64 {
        let kept = self.keepers.since(self.number, now_ms);
        kept.unwrap_or_default().max(self.blind_ms)
    }

    /// Whether it knows all names that are remembered.
    pub(super) fn knows_names(&self, now_ms: u64) -> bool {
        let since_ms = self.told_since(now_ms);
        since_ms == 0
            || now_ms - since_ms >= NAMES_MS
            || self.copied_ms.is_some_and(|copied_ms| copied_ms >= since_ms)
            || !self.keeps(Rule::CopiedFirst)
    }

    /// Whether it gives its share of a signature, when it is shown who else signs and who has said to have noted the name.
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
        let keepers = self.keepers.at(now_ms).expect("there always are some");
        let count = known.intersection(keepers).count();
        let is_enough = if self.keeps(Rule::MoreThanHalf) {
            count * 2 > keepers.len()
        } else {
            count * 2 >= keepers.len()
        };
        is_enough && self.note(request, now_ms)
    }

    /// Those that it asks for the names of before.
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

    /// What it tells another one that asks.
    pub(super) fn tell(&mut self, now_ms: u64) -> Told {
        self.forget(now_ms);
        Told { names: self.names.clone(), knows: self.knows_names(now_ms) }
    }

    /// Copies what another one has told.
    pub(super) fn hear(&mut self, from: u16, told: Told, now_ms: u64) {
        let asked = self.asks(now_ms);
        if !asked.contains(&from) {
            return;
        }
        for (name, note) in told.names {
            let differs = self.keeps(Rule::DifferingNames);
            let known = self.names.entry(name).or_insert(Note { noted_ms: now_ms, ..note });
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
