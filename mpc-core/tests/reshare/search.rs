//! Exhaustive search over the real `Lineage` with real certificates.
//!
//! Nodes interact only through certificates, so the search follows one honest node through every
//! role that it can have in each attempt. Everybody else is hostile: they withhold any vote,
//! deliver certificates in any order and any number of times, and forge certificates with the
//! identity keys of former holders. If that node always ends at the highest certified sharing, all
//! honest nodes agree. Two exceptions exist without proofs of possession: a node may report a
//! certificate that it has not signed instead of following it, and a forged one may stop it until
//! an operator steps in.

mod scenario;

use std::collections::{BTreeSet, HashMap};

use quorate_core::id::NodeId;
use quorate_core::lineage::{Learned, Lineage, LineageRefusal, Sharing};
use quorate_testkit::size;

use self::scenario::{Factory, Proofs, Scenario, Step};

/// The honest node, and what the search knows about it independently of its lineage.
#[derive(Clone, PartialEq)]
struct State {
    lineage: Lineage,
    /// Attempts that it has signed, by position in the scenario.
    signed: BTreeSet<usize>,
    /// Whether it has signed or activated a reshare with proofs of possession.
    has_seen_proofs: bool,
    /// Whether it has accepted a forged certificate.
    is_misled: bool,
}

struct Search<'a> {
    scenario: &'a Scenario,
    me: NodeId,
    /// Whether every state is also stored and read back.
    restarts: bool,
    violations: &'a mut BTreeSet<&'static str>,
}

impl Search<'_> {
    fn check(&mut self, holds: bool, violation: &'static str) {
        if !holds {
            self.violations.insert(violation);
        }
    }

    /// Whether the hostile parties can have this certificate by now.
    fn exists(&self, state: &State, at: usize) -> bool {
        let step = &self.scenario.steps[at];
        let needs_vote = step.request().is_member(&self.me) || step.request().is_dealer(&self.me);
        (!needs_vote || state.signed.contains(&at))
            && step.parent.is_none_or(|parent| self.exists(state, parent))
    }

    fn sign(&self, state: &State, at: usize) -> Option<State> {
        let step = &self.scenario.steps[at];
        let (request, holds) = (step.request(), step.request().is_member(&self.me));
        if !(holds || request.is_dealer(&self.me))
            || state.lineage.admit(request, &self.me).is_err()
        {
            return None;
        }
        let mut next = state.clone();
        let prepared = next.lineage.prepare(step.sharing(), request, &self.me, holds);
        prepared.unwrap();
        next.signed.insert(at);
        next.has_seen_proofs |= request.has_possession_proofs();
        Some(next)
    }

    /// Shows the node one certificate, and checks what it erases.
    fn show(&mut self, state: &mut State, at: usize) -> Result<Learned, LineageRefusal> {
        let step = &self.scenario.steps[at];
        let (before, mut held) = (state.lineage.sharing(), state.lineage.held().clone());
        let learned = state.lineage.learn(step.certificate.clone(), &self.me);
        let is_accepted = matches!(learned, Ok(Learned::Activated(_) | Learned::Noted));
        if step.is_forged {
            let stops = is_accepted || matches!(learned, Err(LineageRefusal::Conflict { .. }));
            self.check(!(stops && state.has_seen_proofs), "identity keys stop a key");
            state.is_misled |= is_accepted;
        }
        if let Ok(Learned::Activated(activation)) = &learned {
            self.check(activation.now > before, "a node moves down");
            let ancestors = self.scenario.ancestors(at);
            for erased in &activation.erase {
                let is_replaced = state.signed.contains(&at) || ancestors.contains(erased);
                self.check(is_replaced, "a share is erased for a foreign certificate");
                self.check(*erased < activation.now, "a higher share is erased");
                held.remove(erased);
            }
            let is_left_over = |share: &Sharing| {
                *share < activation.now && (state.signed.contains(&at) || ancestors.contains(share))
            };
            self.check(!held.iter().any(is_left_over), "a replaced share is kept");
            self.check(!activation.share_lost, "a member has lost its share");
            state.has_seen_proofs |= step.request().has_possession_proofs();
        }
        self.check(held == *state.lineage.held(), "a share vanishes");
        learned
    }

    /// Shows all genuine certificates, lowest first. After each, the node must be at the highest
    /// one that it has seen, which covers every choice of certificates that are withheld for ever.
    fn check_agreement(&mut self, state: &State) {
        let (mut state, scenario) = (state.clone(), self.scenario);
        for (at, step) in scenario.steps.iter().enumerate() {
            if step.is_forged || !self.exists(&state, at) {
                continue;
            }
            let highest = state.lineage.sharing().max(step.sharing());
            let learned = self.show(&mut state, at);
            // Without proofs, a node cannot tell a deep fork that it did not sign from a forgery.
            let may_alert = !step.request().has_possession_proofs() && !state.signed.contains(&at);
            let alerts = match learned {
                Err(LineageRefusal::Fork { .. }) => may_alert,
                Err(LineageRefusal::Unproven { .. }) => may_alert && state.has_seen_proofs,
                // It has reported the parent.
                Ok(Learned::Behind) | Err(LineageRefusal::Gap { .. }) => {
                    state.has_seen_proofs
                        && !state.signed.contains(&at)
                        && scenario.has_parent_without_proofs(at)
                }
                _ => false,
            };
            let agrees = state.lineage.sharing() == highest;
            self.check(agrees || alerts, "honest members disagree");
        }
    }

    /// An operator can return from any forged certificate to the highest genuine one. A member then
    /// has its share, unless the identity keys of its fellow holders have forged a successor.
    fn check_recovery(&mut self, state: &State) {
        let steps = &self.scenario.steps;
        let is_genuine = |at: &usize| !steps[*at].is_forged && self.exists(state, *at);
        let Some(at) = (0..steps.len()).rfind(is_genuine) else {
            return;
        };
        let chain = steps[at].parent.into_iter().chain([at]);
        let chain = chain.map(|at| steps[at].certificate.clone()).collect();
        let mut lineage = state.lineage.clone();
        let resumed =
            lineage.resume_chain(chain).is_ok() && lineage.sharing() == steps[at].sharing();
        self.check(resumed, "a key cannot be resumed");
        let is_replaced = |step: &Step| step.is_forged && step.parent == Some(at);
        if steps[at].request().is_member(&self.me) && !steps.iter().any(is_replaced) {
            self.check(lineage.holds_active(), "a forgery destroys a share");
        }
    }

    /// Visits every reachable state, and returns how many there are.
    fn run(&mut self) -> usize {
        let scenario = self.scenario;
        let holds = scenario.base.index_of(&self.me).is_some();
        let mut open = vec![State {
            lineage: Lineage::new(scenario.base.clone(), holds),
            signed: BTreeSet::new(),
            has_seen_proofs: false,
            is_misled: false,
        }];
        let mut seen: HashMap<_, Vec<State>> = HashMap::new();
        while let Some(state) = open.pop() {
            let is_known = |step: &Step| state.lineage.certificate_of(&step.sharing()).is_some();
            let known: Vec<bool> = scenario.steps.iter().map(is_known).collect();
            let similar = seen.entry((known, state.signed.clone())).or_default();
            if similar.contains(&state) {
                continue;
            }
            match state.is_misled {
                true => self.check_recovery(&state),
                false => self.check_agreement(&state),
            }
            if self.restarts {
                let stored = Lineage::decode(&state.lineage.encode());
                self.check(stored.as_ref() == Ok(&state.lineage), "a restart changes the lineage");
            }
            // Most certificates change nothing, so one copy serves until one does.
            let mut next = state.clone();
            for at in 0..scenario.steps.len() {
                open.extend(self.sign(&state, at));
                if self.exists(&state, at)
                    && let Ok(Learned::Activated(_) | Learned::Noted) = self.show(&mut next, at)
                {
                    open.push(std::mem::replace(&mut next, state.clone()));
                }
            }
            self.check(next == state, "a refusal changes the lineage");
            similar.push(state);
        }
        seen.values().map(Vec::len).sum()
    }
}

fn search(proofs: Proofs) {
    let mut violations = BTreeSet::new();
    let (mut scenarios, mut states) = (0, 0);
    for is_first_holder in [true, false] {
        let mut factory = Factory::new(is_first_holder, proofs);
        for scenario in size::sample(factory.scenarios(), 11) {
            let mut search = Search {
                scenario: &scenario,
                me: factory.honest_node(),
                // Decoding is slow, so only a sample of the scenarios does it.
                restarts: scenarios % 97 == 0,
                violations: &mut violations,
            };
            states += search.run();
            scenarios += 1;
        }
    }
    println!("{scenarios} scenarios, {states} states");
    assert_eq!(violations, BTreeSet::new());
}

#[test]
fn no_share_is_lost_and_members_agree_without_proofs() {
    search(Proofs::Never);
}

#[test]
fn no_share_is_lost_and_all_nodes_agree_with_proofs() {
    search(Proofs::Always);
}

#[test]
fn no_share_is_lost_and_members_agree_while_proofs_are_introduced() {
    search(Proofs::InEvenAttempts);
}
