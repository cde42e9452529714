//! The moves of a coordinator that tries to close transfers, whether or not they can still pay.

use quorate_node_state::id::TransferId;
use quorate_policy::transfers::closing::ClosingCommitment;
use quorate_proto::cause::Cause;

use super::{OpenTransfer, World};
use crate::simulator::transfers::requests::Transfer;

impl World {
    /// Asks some nodes for closing commitments, with true, false or no evidence.
    pub(super) fn close(&mut self, index: usize) -> Result<(), String> {
        match self.dice.below(8) {
            0..3 => self.observe(index),
            3 => self.end_round_unsigned(index),
            4 => self.retry(index),
            _ => {}
        }
        let OpenTransfer { transfer, coin, .. } = &self.transfers[index];
        let mut transfer = transfer.clone();
        if self.dice.chance(300) {
            transfer.ended.push(transfer.forged_observation(transfer.ended.len() as u8, *coin));
        }
        for node in self.everybody() {
            match self.dice.below(10) {
                0 => {}
                1 => self.fail_closing_write(node, &transfer),
                _ => self.ask_to_close(node, index, &transfer),
            }
        }
        self.verify_closing(index)
    }

    /// Loses the rows of a closing, through a disk error or a crash.
    fn fail_closing_write(&mut self, node: usize, transfer: &Transfer) {
        if self.cluster.begin_closing(node, transfer).is_err() {
            return;
        }
        self.counters.failed_writes += 1;
        self.say(&format!("{node} fails to store the closing of payout {}", transfer.key));
        if self.dice.chance(500) {
            self.cluster.restart(node);
            self.say(&format!("{node} restarts"));
        }
    }

    fn ask_to_close(&mut self, node: usize, index: usize, transfer: &Transfer) {
        match self.cluster.close(node, transfer) {
            Ok(commitment) => {
                self.transfers[index].commitments.insert(node, commitment);
                self.say(&format!("{node} commits to close payout {}", transfer.key));
            }
            Err(refusal) => {
                let is_open = matches!(refusal.cause(), Cause::RoundOpen { .. });
                self.counters.open_rounds += u64::from(is_open);
                self.say(&format!("{node} refuses to close payout {}: {refusal:?}", transfer.key));
            }
        }
    }

    /// Shows a client all commitments so far. If it accepts them, the chain must agree.
    fn verify_closing(&mut self, index: usize) -> Result<(), String> {
        let OpenTransfer { transfer, commitments, first_holders, .. } = &self.transfers[index];
        let commitments: Vec<Vec<u8>> = commitments.values().cloned().collect();
        if !self.cluster.is_closed(transfer, &commitments) {
            return Ok(());
        }
        let is_late = transfer.signed.intent().expires_ms <= self.cluster.now_ms;
        self.counters.late_closings += u64::from(is_late);
        self.counters.closings_across_holders +=
            u64::from(*first_holders != self.cluster.holders());
        let key = transfer.key;
        let id = TransferId::of(&transfer.signed);
        self.say(&format!("payout {key} is closed"));
        self.chain.declare_closed(key)?;
        if commitments.iter().any(|it| ClosingCommitment::verify(it).unwrap().is_observed) {
            self.counters.failed_closings += 1;
            return Ok(());
        }
        self.counters.void_closings += 1;
        self.chain.declare_void(id)
    }

    /// Asserts that a new transfer which the policy denies closes without one quota holder.
    pub(super) fn assert_denied_transfer_closes(&mut self) {
        let (transfer, holders) =
            (Transfer::denied(0, self.cluster.now_ms), self.cluster.holders());
        let asked = self.dice.some(&holders, holders.len() - 1).into_iter();
        let answers: Vec<_> = asked.map(|node| self.cluster.close(node, &transfer)).collect();
        let commitments: Vec<Vec<u8>> = answers.iter().flatten().cloned().collect();
        let is_closed = self.cluster.is_closed(&transfer, &commitments);
        assert!(is_closed, "a denied transfer does not close: {answers:?}: {:#?}", self.trace);
    }
}
