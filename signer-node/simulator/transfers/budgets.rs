//! The invariant of budgets: within any window, the transfers that are signed without the approvals
//! of `above` total at most `max`, however they are batched and whichever nodes sign.

use quorate_node_state::id::RequestDigest;
use quorate_policy::amount::Amount;
use quorate_policy::quota_share::QuotaShare;
use quorate_policy::statement::SignedStatement;

use super::cluster::SignCall;
use super::requests::{AMOUNT, Transfer};
use super::rule::Rule;
use super::script::{ScriptedRun, assert_needed};
use super::setting::{BUDGET_TRANSFERS, BUDGET_WINDOW_MS, Setting};
use super::{HOUR_MS, MINUTE_MS};
use crate::simulator::seeded_rng::SeededRng;
use crate::simulator::seeds;
use crate::simulator::treasury::{BUDGET_UNITS, budget_counter};

const HONEST: Setting = Setting { has_budget: true, ..Setting::of(2, 3) };
const PAIRS: [[usize; 2]; 3] = [[0, 1], [1, 2], [2, 0]];

/// A coordinator that submits new transfers, and the record of those that were signed.
struct BudgetRun<'r> {
    run: &'r mut ScriptedRun,
    /// The number of transfers so far, which is the next one's idempotency key and coin.
    submitted: u8,
    /// The approvals of the previous batch, which the next one replays.
    replayed: Vec<SignedStatement>,
    /// Whether the nodes that do not sign are asked for reservation proofs.
    asks_for_proofs: bool,
    /// The time of signing of each transfer that had no approval.
    unapproved: Vec<u64>,
}

impl<'r> BudgetRun<'r> {
    const fn new(run: &'r mut ScriptedRun) -> Self {
        Self {
            run,
            submitted: 0,
            replayed: Vec::new(),
            asks_for_proofs: true,
            unapproved: Vec::new(),
        }
    }

    /// Asks for one batch, with a transfer for each entry of `approved`, and returns whether it is
    /// signed.
    fn pay(&mut self, approved: &[bool], signers: &[usize]) -> Result<bool, String> {
        let cluster = &mut self.run.cluster;
        let now_ms = cluster.now_ms;
        let keys = (self.submitted + 1..).take(approved.len());
        let transfers = Vec::from_iter(keys.map(|key| Transfer::new(key, now_ms)));
        self.submitted += approved.len() as u8;

        let coins = Vec::from_iter(transfers.iter().map(|transfer| u64::from(transfer.key)));
        let claims = Vec::from_iter(transfers.iter().zip(coins.iter().copied()));
        let builder = cluster.builder(HOUR_MS);
        let mut request = builder.attempt(&claims, &coins);
        let chosen = transfers.iter().zip(approved).filter(|(_, is_approved)| **is_approved);
        let approvals = Vec::from_iter(chosen.map(|(it, _)| builder.approve(&it.signed)));
        request.approvals.append(&mut self.replayed);
        request.approvals.extend(approvals.iter().cloned());
        self.replayed = approvals;

        let nodes = cluster.setting.nodes;
        let answers = (0..nodes).filter_map(|it| cluster.announce(it, &request).ok());
        let answers = Vec::from_iter(answers);
        let unapproved = approved.iter().filter(|is_approved| !**is_approved);
        if self.asks_for_proofs {
            let amount = unapproved.clone().count() as u64 * AMOUNT * BUDGET_UNITS;
            let share = QuotaShare::of(Amount::from_u64(amount), nodes as u16);
            let shares = [(budget_counter(BUDGET_WINDOW_MS), share)].into();
            let others = (0..nodes).filter(|node| !signers.contains(node));
            let proofs = others.filter_map(|node| cluster.reserve(node, &request, &shares).ok());
            request.proofs = proofs.collect();
        }

        let call = SignCall { request: &request, signers, acknowledgements: &answers };
        if let Err(refusal) = cluster.sign(&call) {
            self.run.refusals.push(refusal);
            return Ok(false);
        }

        self.unapproved.extend(unapproved.map(|_| now_ms));
        self.check().map(|()| true)
    }

    /// Checks the invariant.
    fn check(&self) -> Result<(), String> {
        let since_ms = self.run.cluster.now_ms - BUDGET_WINDOW_MS;
        let signed = self.unapproved.iter().filter(|at_ms| **at_ms > since_ms).count();
        if signed > BUDGET_TRANSFERS {
            return Err(format!(
                "{signed} unapproved transfers pass a budget of {BUDGET_TRANSFERS}"
            ));
        }
        Ok(())
    }

    /// Offers twice the budget in batches of one size. The signers rotate and restart.
    fn exhaust(&mut self, batch: &[bool]) -> Result<(), String> {
        let unapproved = batch.iter().filter(|is_approved| !**is_approved).count();
        for signers in PAIRS.iter().cycle().take(2 * BUDGET_TRANSFERS / unapproved) {
            self.pay(batch, signers)?;
            self.run.cluster.restart(signers[0]);
        }
        assert_eq!(self.unapproved.len(), BUDGET_TRANSFERS, "{:#?}", self.run.refusals);
        Ok(())
    }
}

#[test]
fn rotating_and_restarting_signers_stay_within_a_budget() {
    BudgetRun::new(&mut ScriptedRun::new(HONEST)).exhaust(&[false]).unwrap();
}

/// In 2 of 2, each share is the one that a ledger row implies for a limit, but not for a budget.
#[test]
fn shares_of_a_budget_are_stored_even_if_all_holders_sign() {
    let setting = Setting { has_budget: true, ..Setting::of(2, 2) };
    assert_needed(Rule::BudgetSharesStored, setting, |run| {
        let mut budget = BudgetRun::new(run);
        while budget.pay(&[false], &[0, 1])? {}
        assert_eq!(budget.unapproved.len(), BUDGET_TRANSFERS);
        Ok(())
    });
}

#[test]
fn every_unapproved_transfer_of_a_batch_is_charged() {
    assert_needed(Rule::BatchesSummed, HONEST, |run| {
        BudgetRun::new(run).exhaust(&[false, true, false])
    });
}

#[test]
fn a_spent_budget_passes_approved_transfers_and_refills() {
    let mut run = ScriptedRun::new(HONEST);
    let mut budget = BudgetRun::new(&mut run);
    budget.exhaust(&[false]).unwrap();
    assert_eq!(budget.pay(&[true, true], &[0, 1]), Ok(true));
    assert_eq!(budget.pay(&[true, false], &[0, 1]), Ok(false));

    budget.run.cluster.wait(BUDGET_WINDOW_MS + 5 * MINUTE_MS);
    assert_eq!(budget.pay(&[false], &[0, 1]), Ok(true));
}

#[test]
fn a_hostile_signer_adds_nothing_to_a_budget() {
    let mut run = ScriptedRun::new(Setting { has_budget: true, ..Setting::strict(2, 3) });
    let mut budget = BudgetRun::new(&mut run);
    budget.asks_for_proofs = false;
    for honest in [1, 2] {
        while budget.pay(&[false], &[0, honest]).unwrap() {}
    }
    assert_eq!(budget.unapproved.len(), BUDGET_TRANSFERS);
}

#[test]
fn a_released_share_stays_charged_after_a_later_approval() {
    let mut run = ScriptedRun::new(HONEST);
    let (mut request, answers) = run.announce(1, &[0, 1, 2]);
    let digest = RequestDigest::of(&request.signed);
    let approval = run.cluster.builder(HOUR_MS).approve(&run.transfer.signed);
    let two_thirds = QuotaShare::of(Amount::from_u64(AMOUNT * BUDGET_UNITS), 3).times(2);
    for approvals in [Vec::new(), vec![approval]] {
        request.approvals = approvals;
        let call = SignCall { request: &request, signers: &[0, 1], acknowledgements: &answers };
        run.cluster.share(0, &call).unwrap();
        run.cluster.restart(0);
        let ledger = run.cluster.nodes[0].state.limits.ledger();
        assert_eq!(ledger.reserved(&digest, &budget_counter(BUDGET_WINDOW_MS)), two_thirds);
    }
}

#[test]
fn no_coordinator_gets_more_than_a_budget_signed_without_approval() {
    let mut unapproved = 0;
    let mut refused = 0;
    for seed in seeds("", 4) {
        let mut dice = SeededRng::new(seed);
        let mut run = ScriptedRun::new(Setting { hostile: (seed % 2) as usize, ..HONEST });
        let mut budget = BudgetRun::new(&mut run);
        for _ in 0..24 {
            let approved = Vec::from_iter((0..dice.between(1, 3)).map(|_| dice.chance(250)));
            budget.asks_for_proofs = dice.chance(500);
            let outcome = budget.pay(&approved, dice.pick(&PAIRS).as_slice());
            assert_eq!(outcome.err(), None, "seed {seed}");

            let cluster = &mut budget.run.cluster;
            match dice.below(12) {
                0..3 => cluster.restart(dice.place(3)),
                3 => cluster.lose_store(dice.place(3)),
                4..7 => cluster.wait(dice.between(1, 40) * MINUTE_MS),
                _ => {}
            }
        }
        unapproved += budget.unapproved.len();
        refused += run.refusals.len();
    }
    assert!(unapproved > 0 && refused > 0, "{unapproved} signed unapproved, {refused} refused");
}
