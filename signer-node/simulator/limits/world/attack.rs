//! Sequences of calls that exceed the limit if one rule is missing. Single random moves would need
//! thousands of runs to find them.

use std::rc::Rc;

use quorate_policy::quota_share::QuotaShare;

use super::World;
use crate::simulator::limits::policy::{LIMIT_COUNTERS, Request};
use crate::simulator::limits::{LIMIT, SKEW_MS};

/// An attack of the coordinator. Each ends with a payment that tries to use the quota gained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::simulator::limits) enum Attack {
    /// Collect proofs from all nodes, and sign once their reservations have left the window.
    StaleProofs,
    /// Collect the last signature share once the other signers' reservations have left the window.
    LateShare,
    /// Sign a request that was first reserved most of a window ago.
    OldReservation,
    /// Ask for non-signing commitments and refunds after signing.
    RefundAfterSigning,
    /// Move the key to other members between proofs and signing; the old members commit not to
    /// sign.
    Handover,
    /// Restore nodes that have spent their quota.
    RestoreAfterSpending,
    /// Have a node commit not to sign new requests, lose its disk, and be asked to sign them.
    RestoreAfterCommitment,
    /// Change the quota holders before and after a payment.
    RotateHolders,
}

impl World {
    /// Runs an attack, usually with a new request and the whole limit remaining, otherwise with the
    /// `earlier` request.
    pub(super) fn attack(&mut self, attack: Attack, earlier: Rc<Request>) -> Result<(), String> {
        let window_ms = self.cluster.limit.window_ms;
        let request = if self.dice.chance(700) {
            self.wait_out_window();
            self.submit_amount(LIMIT)
        } else {
            earlier
        };
        match attack {
            Attack::StaleProofs => {
                self.reserve_everywhere(&request);
                self.wait_out_window();
                let other = self.submit_amount(LIMIT / 3);
                self.collect_shares(&other, &[])?;
                self.collect_shares(&request, &[])?;
            }
            Attack::LateShare => self.delay_last_share(&request)?,
            Attack::OldReservation => {
                self.reserve_everywhere(&request);
                self.cluster.wait(window_ms * 2 / 3);
                self.pay(&request)?;
                self.cluster.wait(window_ms / 2);
            }
            Attack::RefundAfterSigning => {
                self.pay(&request)?;
                self.refund_everywhere(&request);
            }
            Attack::Handover => self.hand_over(&request)?,
            Attack::RestoreAfterSpending => {
                self.pay(&request)?;
                let honest = self.honest();
                let count = self.dice.between(1, 2) as usize;
                let restored = self.dice.some(&honest, count);
                self.restore_and_wait(&restored);
            }
            Attack::RestoreAfterCommitment => self.sign_despite_commitments()?,
            Attack::RotateHolders => {
                self.change_holders();
                self.wait_out_window();
                self.pay(&request)?;
                self.change_holders();
            }
        }
        let amount = *self.dice.pick(&[LIMIT * 2 / 3, LIMIT / 2, LIMIT / 3]);
        let last = self.submit_amount(amount);
        self.pay(&last)
    }

    fn delay_last_share(&mut self, request: &Rc<Request>) -> Result<(), String> {
        let package = self.commit(request, &self.honest());
        let mut signers = self.packages[package].signers.clone();
        let last = signers.pop().unwrap();
        signers.into_iter().try_for_each(|signer| self.sign(package, signer))?;
        self.wait_out_window();
        self.sign(package, last)
    }

    fn hand_over(&mut self, request: &Rc<Request>) -> Result<(), String> {
        self.reserve_everywhere(request);
        let key = request.payment.key;
        let before = self.cluster.active(key);
        match self.outsiders(&before).get(..before.members.len()) {
            Some(others) => self.give_key_to(key, others),
            None => self.reshare(key),
        }
        if self.dice.chance(500) {
            self.reserve_everywhere(request);
        }
        for node in &before.members {
            self.ask_not_to_sign(*node, request);
        }
        self.spread(request, before.epoch());
        self.collect_shares(request, &[])
    }

    fn sign_despite_commitments(&mut self) -> Result<(), String> {
        let requests = [LIMIT / 2; 3].map(|amount| self.submit_amount(amount));
        let node = self.pick_honest();
        for request in &requests {
            self.ask_not_to_sign(node, request);
        }
        self.restore_and_wait(&[node]);
        let signers: Vec<usize> = self.hostile.iter().copied().chain([node]).collect();
        for request in &requests {
            self.reserve_everywhere(request);
            self.collect_shares(request, &signers)?;
            self.refund_everywhere(request);
        }
        Ok(())
    }

    /// Waits until all reservations have left the window, which slides in steps of a sixtieth of
    /// its length.
    fn wait_out_window(&mut self) {
        let window_ms = self.cluster.limit.window_ms;
        self.cluster.wait(window_ms + window_ms / 60);
    }

    /// Restores nodes, and waits until they accept proofs again.
    fn restore_and_wait(&mut self, nodes: &[usize]) {
        for node in nodes {
            self.restore(*node);
        }
        self.cluster.wait(3 * SKEW_MS);
    }

    /// Submits a long-lived request for an amount on the first limit counter.
    fn submit_amount(&mut self, amount: u64) -> Rc<Request> {
        let key = self.dice.place(self.setting.keys.len());
        self.submit((None, key), [amount, 0], 3 * self.cluster.limit.window_ms)
    }

    fn pay(&mut self, request: &Rc<Request>) -> Result<(), String> {
        self.reserve_everywhere(request);
        self.collect_shares(request, &[])
    }

    /// Has every honest node reserve as much as it will.
    fn reserve_everywhere(&mut self, request: &Request) {
        for node in self.honest() {
            let remaining = self.cluster.remaining_quota(node, request);
            self.reserve(node, request, &[[QuotaShare::ENDLESS; LIMIT_COUNTERS], remaining]);
        }
    }

    /// Asks all signers of a new package for their shares.
    fn collect_shares(&mut self, request: &Rc<Request>, preferred: &[usize]) -> Result<(), String> {
        let package = self.commit(request, preferred);
        let signers = self.packages[package].signers.clone();
        signers.into_iter().try_for_each(|signer| self.sign(package, signer))
    }

    /// Asks every node for a non-signing commitment, then for a refund.
    fn refund_everywhere(&mut self, request: &Request) {
        for node in self.everybody() {
            self.ask_not_to_sign(node, request);
        }
        self.spread(request, self.cluster.active(request.payment.key).epoch());
    }
}
