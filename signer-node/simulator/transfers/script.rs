//! Scripted runs for one payout, which the model chain checks as it does the random ones.

use quorate_node_state::refusal::NodeRefusal;
use quorate_policy::payload::RoundEnd;
use quorate_proto::non_signing::NonSigningSubject;
use tonic::codegen::Bytes;

use super::chain::ModelChain;
use super::cluster::{Cluster, SignCall};
use super::requests::{Request, Transfer};
use super::rule::Rule;
use super::setting::Setting;
use super::{HOUR_MS, MINUTE_MS};
use crate::simulator::mutant::{IS_WOVEN, Mutant, MutantGuard};
use crate::simulator::treasury::NOW;

/// A scripted run. Its steps fail only if they violate an invariant, not if a node refuses.
pub(super) struct ScriptedRun {
    pub(super) cluster: Cluster,
    pub(super) chain: ModelChain,
    /// The transfer that the steps are about.
    pub(super) transfer: Transfer,
    pub(super) refusals: Vec<NodeRefusal>,
    /// All closing commitments so far, for any transfer.
    commitments: Vec<Vec<u8>>,
}

impl ScriptedRun {
    pub(super) fn new(setting: Setting) -> Self {
        Self {
            cluster: Cluster::new(setting),
            chain: ModelChain::default(),
            transfer: Transfer::new(1, NOW),
            refusals: Vec::new(),
            commitments: Vec::new(),
        }
    }

    /// Continues with a new transfer under the same idempotency key, which is made late enough to
    /// be unaffected by earlier changes. Returns the previous one.
    pub(super) fn renew_transfer(&mut self) -> Transfer {
        self.cluster.wait(11 * MINUTE_MS);
        core::mem::replace(&mut self.transfer, Transfer::new(1, self.cluster.now_ms))
    }

    /// Makes a call to each node, and returns the answers of those that agree.
    fn ask<T>(
        &mut self,
        nodes: &[usize],
        call: impl Fn(&mut Cluster, usize) -> Result<T, NodeRefusal>,
    ) -> Vec<T> {
        let answers = nodes.iter().map(|node| call(&mut self.cluster, *node));
        answers.filter_map(|it| it.map_err(|refusal| self.refusals.push(refusal)).ok()).collect()
    }

    /// Announces an attempt that spends a coin, and returns it with its acknowledgements.
    pub(super) fn announce(&mut self, coin: u64, nodes: &[usize]) -> (Request, Vec<Bytes>) {
        let request = self.cluster.builder(HOUR_MS).attempt(&[(&self.transfer, coin)], &[coin]);
        let acknowledgements = self.ask(nodes, |cluster, node| cluster.announce(node, &request));
        (request, acknowledgements)
    }

    /// Asks the first nodes to sign an attempt, and those beyond the threshold to acknowledge it.
    pub(super) fn pay(&mut self, coin: u64, nodes: &[usize]) -> Result<(), String> {
        let (signers, others) = nodes.split_at(self.cluster.setting.threshold.into());
        let (request, acknowledgements) = &self.announce(coin, others);
        if let Err(refusal) = self.cluster.sign(&SignCall { request, signers, acknowledgements }) {
            self.refusals.push(refusal);
            return Ok(());
        }
        self.chain.submit(&request.transaction, signers)
    }

    /// Ends the current round with the non-signing commitments that these nodes give.
    pub(super) fn end_round_unsigned(&mut self, nodes: &[usize]) {
        let round = Some(self.transfer.ended.len() as u8);
        let subject = NonSigningSubject { signed: self.transfer.signed.clone(), round };
        let commitments =
            self.ask(nodes, |cluster, node| cluster.commit_not_to_sign(node, &subject));
        self.transfer.ended.push(RoundEnd::Waived(commitments));
    }

    /// Spends a coin elsewhere, and ends the current round with the observation of that.
    pub(super) fn observe(&mut self, coin: u64) {
        self.chain.spend(coin);
        let end = self.transfer.observation(self.transfer.ended.len() as u8, coin);
        self.transfer.ended.push(end);
    }

    /// Asks nodes for closing commitments, and shows a client all that there are.
    pub(super) fn close(&mut self, nodes: &[usize]) -> Result<(), String> {
        let transfer = self.transfer.clone();
        let commitments = self.ask(nodes, |cluster, node| cluster.close(node, &transfer));
        self.commitments.extend(commitments);
        if self.is_closed() { self.chain.declare_closed(transfer.key) } else { Ok(()) }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.cluster.is_closed(&self.transfer, &self.commitments)
    }
}

/// Asserts that a script violates no invariant and, in the woven copy, that it violates one if the
/// rule is broken.
#[track_caller]
pub(super) fn assert_needed(
    rule: Rule,
    setting: Setting,
    script: impl Fn(&mut ScriptedRun) -> Result<(), String>,
) {
    assert_eq!(script(&mut ScriptedRun::new(setting)), Ok(()), "with {rule:?} intact");
    if IS_WOVEN {
        let _mutant = MutantGuard::new(Some(rule));
        Mutant::from(rule).report_detection("a scenario", &assert_violates(setting, script));
    }
}

/// Asserts that a script violates an invariant, and returns the violation. With no rule broken, it
/// shows a documented limit.
#[track_caller]
pub(super) fn assert_violates(
    setting: Setting,
    script: impl Fn(&mut ScriptedRun) -> Result<(), String>,
) -> String {
    let mut run = ScriptedRun::new(setting);
    let Err(violation) = script(&mut run) else {
        panic!("no invariant is violated: {:#?}", run.refusals)
    };
    violation
}
