//! Keeps the quota holders' answers about a request from one division to the next.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::v1::{Failure, FailureCode};

use crate::{
    division::Nodes,
    signing::{ALARM_HINT, Observations, REFUSED_HINT, is_final_refusal},
};

/// The answers of the quota holders during one try to sign a request.
pub(super) struct HolderHistory {
    /// The nodes that have certainly reserved nothing for the request.
    unreserved: BTreeSet<u16>,
    /// The nodes that have failed to reserve their share, each with its reason.
    failures: BTreeMap<u16, Failure>,
    alarmed: BTreeSet<u16>,
}

impl HolderHistory {
    /// `unasked` are the nodes that no earlier try can have asked.
    pub(super) const fn new(unasked: BTreeSet<u16>) -> Self {
        Self { unreserved: unasked, failures: BTreeMap::new(), alarmed: BTreeSet::new() }
    }

    /// Adds the observations of a signing run. Returns whether a holder has failed in it, so that
    /// another division may succeed.
    pub(super) fn add(&mut self, run: &Observations) -> bool {
        let called = run.asked.iter().chain(&run.contributed).chain(run.unproven.keys());
        for node in called.filter(|node| !run.refused.contains(node)) {
            self.unreserved.remove(node);
        }

        self.alarmed.extend(&run.alarms);
        for node in &run.out_of_quota {
            self.failures
                .insert(*node, Failure::new(FailureCode::Limit, "too little quota is left"));
        }
        self.failures.extend(run.unproven.clone());
        !run.out_of_quota.is_empty() || !run.unproven.is_empty()
    }

    pub(super) const fn unreserved(&self) -> &BTreeSet<u16> {
        &self.unreserved
    }

    pub(super) const fn alarmed(&self) -> &BTreeSet<u16> {
        &self.alarmed
    }

    /// Returns the nodes that the next division leaves out.
    pub(super) fn failed(&self) -> BTreeSet<u16> {
        self.failures.keys().chain(&self.alarmed).copied().collect()
    }

    /// Adds the holders' reasons to a failure.
    pub(super) fn explain(&self, failure: Failure) -> Failure {
        failure.reasons(self.failures.iter().flat_map(|(node, failure)| {
            let reasons = [&failure.message].into_iter().chain(&failure.reasons);
            reasons.map(move |reason| format!("node {node}: {reason}"))
        }))
    }

    /// Returns the failure of a request that must not be tried again: a node has raised an alarm, or
    /// so many of `all` holders refuse the request itself that the rest can never reserve it.
    pub(super) fn final_failure(&self, all: &Nodes) -> Option<Failure> {
        let mut codes: Vec<FailureCode> = self
            .failures
            .values()
            .filter(|failure| is_final_refusal(failure))
            .map(Failure::code)
            .collect();
        // A smaller share may fit when more holders are back.
        codes.retain(|code| *code != FailureCode::Limit);
        let are_too_few = all.up.len().saturating_sub(codes.len()) < usize::from(all.threshold);

        let (code, hint) = match codes.first() {
            _ if !self.alarmed.is_empty() => (FailureCode::SecurityAbort, ALARM_HINT),
            Some(code) if are_too_few => (*code, REFUSED_HINT),
            _ => return None,
        };
        Some(self.explain(Failure::new(code, "too few nodes accept the request").hint(hint)))
    }
}
