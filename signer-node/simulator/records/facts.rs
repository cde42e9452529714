//! Ground truth for the checks: the signed records, and when honest nodes first evaluated them.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::id::KeyId;
use quorate_policy::records::{GovernanceRecord, RecordId};

use super::governors::Draft;

/// The content of a record.
#[derive(Clone, Debug)]
pub(super) enum RecordContent {
    /// A policy, and whether it loosens its predecessor.
    Policy(Draft, bool),
    Freeze,
    /// The holder of the suspended credential.
    Suspend(&'static str),
    /// The freezes that it lifts; `None` lifts all earlier ones.
    Resume(Option<BTreeSet<RecordId>>),
    /// The id of the retired key.
    Retire(KeyId),
}

#[derive(Clone, Debug)]
pub(super) struct Fact {
    pub(super) record: GovernanceRecord,
    pub(super) what: RecordContent,
    pub(super) by: Vec<&'static str>,
    pub(super) signed_ms: u64,
    /// The earliest time at which an honest node evaluated it: by that node's clock, or the true
    /// time if the clock was ahead.
    pub(super) evaluated_ms: Option<u64>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Facts(pub(super) BTreeMap<RecordId, Fact>);

impl Facts {
    pub(super) fn add(
        &mut self,
        what: RecordContent,
        by: &[&'static str],
        record: &GovernanceRecord,
        now_ms: u64,
    ) {
        let fact = Fact {
            record: record.clone(),
            what,
            by: by.to_vec(),
            signed_ms: now_ms,
            evaluated_ms: None,
        };
        self.0.insert(record.id(), fact);
    }

    /// Records that an honest node has evaluated a directly submitted record.
    pub(super) fn note_evaluated(&mut self, id: &RecordId, at_ms: u64) {
        let fact = self.0.get_mut(id).expect("the record was published");
        fact.evaluated_ms = Some(fact.evaluated_ms.map_or(at_ms, |first| first.min(at_ms)));
    }

    /// Returns a policy and its predecessors, newest first.
    pub(super) fn chain(&self, newest: RecordId) -> impl Iterator<Item = (&Draft, bool, &Fact)> {
        let mut next = Some(newest);
        core::iter::from_fn(move || {
            let fact = self.0.get(&next?)?;
            let RecordContent::Policy(draft, loosens) = &fact.what else {
                return None;
            };
            next = draft.before;
            Some((draft, *loosens, fact))
        })
    }

    /// Returns the governance actions that may lift a freeze.
    pub(super) fn lifts(&self, freeze: RecordId, skew_ms: u64) -> impl Iterator<Item = &Fact> {
        let signed_ms = self.0[&freeze].signed_ms;
        self.0.values().filter(move |fact| match &fact.what {
            RecordContent::Resume(Some(named)) => named.contains(&freeze),
            RecordContent::Resume(None) => signed_ms <= fact.signed_ms + skew_ms,
            _ => false,
        })
    }

    /// Returns every holder whose credential was ever suspended.
    pub(super) fn suspended(&self) -> BTreeSet<&'static str> {
        let suspended = self.0.values().filter_map(|fact| match fact.what {
            RecordContent::Suspend(holder) => Some(holder),
            _ => None,
        });
        suspended.collect()
    }
}
