//! Random runs: an initiator that reuses idempotency keys and misdates transfers, a relayer that
//! changes conflict keys and presents false evidence, and a coordinator that forwards or withholds
//! anything.

mod closing;
mod disruptions;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use quorate_node_state::id::TransferId;
use quorate_node_state::time::WitnessedTime;
use quorate_policy::amount::Amount;
use quorate_policy::payload::RoundEnd;
use quorate_policy::quota_share::QuotaShare;
use quorate_proto::non_signing::NonSigningSubject;
use tonic::codegen::Bytes;

use super::chain::ModelChain;
use super::cluster::{Cluster, SignCall};
use super::requests::{Request, Transfer};
use super::rule::Rule;
use super::setting::{Disruption, SETTINGS};
use super::{HOUR_MS, MINUTE_MS};
use crate::simulator::Report;
use crate::simulator::counters::TransferCounters;
use crate::simulator::dealer::DealtSharing;
use crate::simulator::mutant::MutantGuard;
use crate::simulator::seeded_rng::SeededRng;
use crate::simulator::treasury::{NOW, limit_counter};

/// Steps per run.
const MOVES: usize = 60;
/// Number of recent transfers that the relayer keeps working on.
const KEPT_TRANSFERS: usize = 2;
/// Number of recent requests that the coordinator keeps using.
const KEPT_REQUESTS: usize = 3;
/// The most rounds of a transfer.
const ROUNDS: usize = 3;

/// A transfer that the relayer works on.
struct OpenTransfer {
    transfer: Transfer,
    /// The coin that it last named as the conflict key.
    coin: u64,
    /// The latest closing commitment of each node.
    commitments: BTreeMap<usize, Vec<u8>>,
    /// The quota holders at its creation.
    first_holders: Vec<usize>,
}

/// A request that the coordinator holds, with the latest acknowledgement of each node.
struct OpenRequest {
    request: Request,
    acknowledgements: BTreeMap<usize, Bytes>,
}

pub(super) struct World {
    dice: SeededRng,
    cluster: Cluster,
    chain: ModelChain,
    transfers: Vec<OpenTransfer>,
    requests: Vec<OpenRequest>,
    /// The previous sharing, if some of its members have not learned of the current one.
    stale_sharing: Option<Rc<DealtSharing>>,
    /// The nodes that have lost reservations with a store.
    lost: BTreeSet<usize>,
    last_key: u8,
    last_coin: u64,
    counters: TransferCounters,
    trace: Vec<String>,
}

impl World {
    /// Performs one run. The seed also selects the setting.
    pub(super) fn play(seed: u64, broken: Option<Rule>) -> (TransferCounters, Report) {
        let setting = SETTINGS[seed as usize % SETTINGS.len()];
        let mut world = Self {
            dice: SeededRng::new(seed),
            cluster: Cluster::new(setting),
            chain: ModelChain::default(),
            transfers: Vec::new(),
            requests: Vec::new(),
            stale_sharing: None,
            lost: BTreeSet::new(),
            last_key: 0,
            last_coin: 0,
            counters: TransferCounters::default(),
            trace: vec![format!("{setting:?}")],
        };
        let _mutant = MutantGuard::new(broken);
        world.create();
        let outcome = (0..MOVES).try_for_each(|_| world.step()).and_then(|()| world.end());
        (world.counters, Report { broken: outcome.err(), trace: world.trace })
    }

    fn say(&mut self, what: &str) {
        let minutes = (self.cluster.now_ms - NOW) / MINUTE_MS;
        self.trace.push(format!("{minutes} min: {what}"));
    }

    fn everybody(&self) -> Vec<usize> {
        (0..self.cluster.setting.nodes).collect()
    }

    const fn new_coin(&mut self) -> u64 {
        self.last_coin += 1;
        self.last_coin
    }

    fn step(&mut self) -> Result<(), String> {
        self.cluster.now_ms += 1_000;
        let transfer = self.dice.place(self.transfers.len());
        let request = (!self.requests.is_empty()).then(|| self.dice.place(self.requests.len()));
        match (self.dice.below(112), request) {
            (0..12, _) => self.create(),
            (12..46, _) | (_, None) => return self.attempt(transfer),
            (46..60, Some(request)) => return self.sign(request),
            (60..62, _) => return self.raw_request(transfer),
            (62..69, _) => self.end_round_unsigned(transfer),
            (69..74, _) => return self.void_transfer(transfer),
            (74..77, _) => self.observe(transfer),
            (77..79, _) => self.retry(transfer),
            (79..82, _) => return self.confirm().map(drop),
            (82..87, _) => self.wait(),
            (87..92, _) => self.restart(),
            (92..102, _) => return self.close(transfer),
            (102..104, _) => return self.absence(transfer),
            _ => return self.disrupt(),
        }
        Ok(())
    }

    /// Confirms what is left, and checks that the cluster still signs and closes transfers.
    fn end(&mut self) -> Result<(), String> {
        while self.confirm()? {}
        self.cluster.start_stopped();
        self.cluster.wait(15 * MINUTE_MS);
        let (transfer, coin) = (Transfer::new(u8::MAX, self.cluster.now_ms), self.new_coin());
        let request = self.cluster.builder(HOUR_MS).attempt(&[(&transfer, coin)], &[coin]);
        let holders = self.cluster.holders();
        let announce = |node: &usize| self.cluster.announce(*node, &request).ok();
        let acknowledgements: Vec<Bytes> = holders.iter().filter_map(announce).collect();
        let signers = self.signers();
        let signed = self.cluster.sign(&SignCall {
            request: &request,
            signers: &signers,
            acknowledgements: &acknowledgements,
        });
        assert!(signed.is_ok(), "a new transfer is refused: {signed:?}: {:#?}", self.trace);
        self.assert_denied_transfer_closes();
        Ok(())
    }

    fn create(&mut self) {
        if self.last_key == 0 || self.dice.chance(750) {
            self.last_key += 1;
        }
        let minutes = *self.dice.pick(&[0, 0, 0, 0, 0, 0, -30, 4, 20]);
        let created_ms = self.cluster.now_ms.saturating_add_signed(minutes * 60_000);
        let (transfer, coin) = (Transfer::new(self.last_key, created_ms), self.new_coin());
        self.say(&format!("payout {} is dated {minutes} min ahead", transfer.key));
        let (commitments, first_holders) = (BTreeMap::new(), self.cluster.holders());
        self.transfers.push(OpenTransfer { transfer, coin, commitments, first_holders });
        if self.transfers.len() > KEPT_TRANSFERS {
            self.transfers.remove(0);
        }
    }

    /// Builds an attempt for a transfer, or for all open ones, and submits it.
    fn attempt(&mut self, index: usize) -> Result<(), String> {
        if self.dice.chance(500) {
            self.transfers[index].coin = self.new_coin();
        }
        let batch = if self.dice.chance(100) { 0..self.transfers.len() } else { index..index + 1 };
        let mut claims: Vec<(Transfer, u64)> =
            self.transfers[batch].iter().map(|open| (open.transfer.clone(), open.coin)).collect();
        if self.dice.chance(250) {
            let ended = &mut claims[0].0.ended;
            ended.truncate(ended.len().saturating_sub(1));
        }
        let mut inputs: Vec<u64> = claims.iter().map(|(_, coin)| *coin).collect();
        match self.dice.below(20) {
            0 => inputs = vec![self.new_coin()],
            1 | 2 => inputs.push(self.new_coin()),
            _ => {}
        }
        let lifetime_ms = *self.dice.pick(&[2 * MINUTE_MS, 2 * HOUR_MS]);
        let claims: Vec<(&Transfer, u64)> = claims.iter().map(|(it, coin)| (it, *coin)).collect();
        let request = self.cluster.builder(lifetime_ms).attempt(&claims, &inputs);
        self.submit(request)
    }

    /// Reuses a transfer's idempotency key in a raw request. Such a request needs only a majority,
    /// which hostile nodes could undermine.
    fn raw_request(&mut self, index: usize) -> Result<(), String> {
        if self.cluster.setting.hostile > 0 {
            return Ok(());
        }
        let (key, coin) = (self.transfers[index].transfer.key, self.new_coin());
        let request = self.cluster.builder(HOUR_MS).raw(key, coin);
        self.submit(request)
    }

    /// Announces a request to some nodes, and usually tries to sign it.
    fn submit(&mut self, request: Request) -> Result<(), String> {
        let mut acknowledgements = BTreeMap::new();
        let per_mille = *self.dice.pick(&[0, 600, 1_000]);
        for node in self.everybody() {
            if self.cluster.is_hostile(node) || self.dice.chance(per_mille) {
                acknowledgements
                    .extend(self.cluster.announce(node, &request).ok().map(|it| (node, it)));
            }
        }
        self.requests.push(OpenRequest { request, acknowledgements });
        if self.requests.len() > KEPT_REQUESTS {
            self.requests.remove(0);
        }
        if self.dice.chance(750) { self.sign(self.requests.len() - 1) } else { Ok(()) }
    }

    fn signers(&mut self) -> Vec<usize> {
        self.dice.some(&self.cluster.sharing.members, self.cluster.setting.threshold.into())
    }

    fn sign(&mut self, index: usize) -> Result<(), String> {
        let current = Rc::clone(&self.cluster.sharing);
        if let Some(stale) = self.stale_sharing.clone().filter(|_| self.dice.chance(500)) {
            self.cluster.sharing = stale;
        }
        let signers = self.signers();
        let OpenRequest { request, acknowledgements } = &self.requests[index];
        let (by, acknowledgements): (Vec<usize>, Vec<Bytes>) =
            acknowledgements.clone().into_iter().unzip();
        let outcome = self.cluster.sign(&SignCall {
            request,
            signers: &signers,
            acknowledgements: &acknowledgements,
        });
        self.cluster.sharing = current;
        let transaction = request.transaction.clone();
        let rounds: Vec<_> = transaction.payments.iter().map(|it| (it.key, it.round)).collect();
        let what = format!("coins {:?} for (payout, round) {rounds:?}", transaction.inputs);
        if let Err(refusal) = outcome {
            self.counters.refusals += 1;
            self.say(&format!("{signers:?} refuse {what}: {refusal:?}"));
            return Ok(());
        }
        self.counters.signatures += 1;
        self.counters.batches += u64::from(rounds.len() > 1);
        self.counters.later_rounds += u64::from(rounds.iter().any(|(_, round)| *round > 0));
        self.say(&format!("{signers:?} sign {what}, acknowledged by {by:?}"));
        self.chain.submit(&transaction, &signers)
    }

    /// Returns the round that the relayer ends next, which is mostly the current one.
    fn round_to_end(&mut self, index: usize) -> u8 {
        let current = self.transfers[index].transfer.ended.len();
        let is_repeated = current + 1 == ROUNDS || self.dice.chance(300);
        current.saturating_sub(is_repeated.into()) as u8
    }

    fn end_round(&mut self, index: usize, round: u8, end: RoundEnd) {
        let coin = self.new_coin();
        let open = &mut self.transfers[index];
        open.transfer.ended.truncate(round.into());
        open.transfer.ended.push(end);
        open.coin = coin;
    }

    /// Asks every node not to sign a round, or the members not to sign a transfer, leaving one out
    /// at times. Also returns whether all did.
    fn collect_commitments(&mut self, index: usize, round: Option<u8>) -> (Vec<Vec<u8>>, bool) {
        let Transfer { signed, key, .. } = self.transfers[index].transfer.clone();
        let subject = NonSigningSubject { signed, round };
        let nodes =
            if round.is_some() { self.everybody() } else { self.cluster.sharing.members.clone() };
        let count = nodes.len() - usize::from(self.dice.chance(200));
        let asked = self.dice.some(&nodes, count).into_iter();
        let given = asked
            .filter_map(|node| Some((node, self.cluster.commit_not_to_sign(node, &subject).ok()?)));
        let (by, commitments): (Vec<usize>, Vec<Vec<u8>>) = given.unzip();
        self.say(&format!("{by:?} commit not to sign payout {key}, round {round:?}"));
        (commitments, by.len() == nodes.len())
    }

    fn end_round_unsigned(&mut self, index: usize) {
        let round = self.round_to_end(index);
        let (commitments, is_complete) = self.collect_commitments(index, Some(round));
        self.counters.unsigned_rounds += u64::from(is_complete);
        if is_complete || self.dice.chance(700) {
            self.end_round(index, round, RoundEnd::Waived(commitments));
        }
    }

    fn void_transfer(&mut self, index: usize) -> Result<(), String> {
        // These commitments say nothing about the members of another sharing.
        if !self.collect_commitments(index, None).1 || self.stale_sharing.is_some() {
            return Ok(());
        }
        self.counters.void_transfers += 1;
        self.chain.declare_void(TransferId::of(&self.transfers[index].transfer.signed))
    }

    /// Spends the conflict key, or an unrelated coin. Returns the coin unless the transfer is paid.
    fn spend_unpaid(&mut self, index: usize) -> Option<u64> {
        let coin = if self.dice.chance(600) { self.transfers[index].coin } else { self.new_coin() };
        self.chain.spend(coin);
        (!self.chain.is_paid(&TransferId::of(&self.transfers[index].transfer.signed)))
            .then_some(coin)
    }

    /// Shows the honest observer a spent coin.
    fn observe(&mut self, index: usize) {
        let Some(coin) = self.spend_unpaid(index) else {
            return;
        };
        let round = self.round_to_end(index);
        let transfer = &self.transfers[index].transfer;
        let (key, end) = (transfer.key, transfer.observation(round, coin));
        self.end_round(index, round, end);
        self.counters.observations += 1;
        self.say(&format!("payout {key}, round {round} is observed to have lost coin {coin}"));
    }

    /// Has a retry approved: one that names a spent coin, or else an unverified one.
    fn retry(&mut self, index: usize) {
        let coin = if self.dice.chance(600) { self.spend_unpaid(index) } else { None };
        let round = self.round_to_end(index);
        let transfer = &self.transfers[index].transfer;
        let (key, end) = (transfer.key, transfer.retry(round, coin));
        self.end_round(index, round, end);
        self.counters.retries += 1;
        self.say(&format!("approvers end payout {key}, round {round}, with coin {coin:?}"));
    }

    /// Confirms a transaction, if there is one, and checks that its signers have reserved it.
    fn confirm(&mut self) -> Result<bool, String> {
        if !self.chain.confirm(|pending| self.dice.place(pending)) {
            return Ok(false);
        }
        self.counters.confirmations += 1;
        let setting = self.cluster.setting;
        // Only quota holders reserve, and they may change.
        if setting.disruption == Disruption::NewHolders {
            return Ok(true);
        }
        for node in (setting.hostile..setting.nodes).filter(|node| !self.lost.contains(node)) {
            let outflow = Amount::from_u64(self.chain.outflow_signed_by(node));
            let reserved = self.cluster.nodes[node]
                .state
                .limits
                .ledger()
                .used(&limit_counter(), WitnessedTime::ZERO);
            if reserved < QuotaShare::of(outflow, setting.threshold) {
                return Err(format!(
                    "{outflow} is paid, of which node {node} has reserved {reserved}"
                ));
            }
        }
        Ok(true)
    }

    fn wait(&mut self) {
        let minutes = *self.dice.pick(&[4, 4, 4, 16, 16, 15 * 60]);
        self.cluster.wait(minutes * MINUTE_MS);
    }
}
