//! The moves that change the cluster: restarts, absences, lost stores, new quota holders and new
//! members.

use super::World;
use crate::simulator::transfers::setting::Disruption;
use crate::simulator::transfers::{DAY_MS, MINUTE_MS};

impl World {
    pub(super) fn restart(&mut self) {
        self.start_stopped();
        let node = self.dice.place(self.cluster.setting.nodes);
        self.cluster.restart(node);
        self.counters.restarts += 1;
        self.say(&format!("{node} restarts"));
    }

    fn start_stopped(&mut self) {
        self.cluster.start_stopped();
        self.say("all nodes are up");
    }

    fn stop_one(&mut self) {
        let node = self.dice.place(self.cluster.setting.nodes);
        self.cluster.stop(node);
        self.say(&format!("{node} is down"));
    }

    /// Stops a node for a week, or for longer than the intent log keeps rows, and then tries to
    /// close a transfer.
    pub(super) fn absence(&mut self, index: usize) -> Result<(), String> {
        self.start_stopped();
        self.stop_one();
        self.attempt(index)?;
        self.cluster.wait(self.dice.pick(&[7, 7, 33]) * DAY_MS);
        self.start_stopped();
        self.counters.absences += 1;
        self.close(index)?;
        self.create();
        Ok(())
    }

    pub(super) fn disrupt(&mut self) -> Result<(), String> {
        // Idempotency keys survive a disruption only if they were copied after the previous one.
        self.start_stopped();
        match self.cluster.setting.disruption {
            Disruption::None => self.restart(),
            Disruption::LostStores => self.lose_store(),
            Disruption::NewHolders => self.replace_holder(),
            Disruption::Reshares => return self.reshare(),
            Disruption::WithheldReshares => return self.withhold_reshare(),
        }
        Ok(())
    }

    fn lose_store(&mut self) {
        if self.dice.chance(250) {
            self.stop_one();
        }
        let everybody = self.everybody();
        let node = *self.dice.pick(&everybody[self.cluster.setting.hostile..]);
        self.cluster.lose_store(node);
        self.lost.insert(node);
        // A commitment that outlives its store before the quorum is complete does not protect the
        // idempotency key. A scenario shows this limit.
        for open in &mut self.transfers {
            open.commitments.remove(&node);
        }
        self.counters.lost_stores += 1;
        self.say(&format!("{node} has lost its store"));
    }

    fn replace_holder(&mut self) {
        if self.dice.chance(250) {
            self.stop_one();
        }
        let (mut holders, mut others) = (self.cluster.holders(), self.everybody());
        others.retain(|node| !holders.contains(node));
        let replaced = self.dice.place(holders.len());
        holders[replaced] = *self.dice.pick(&others);
        holders.sort_unstable();
        self.cluster.set_holders(&holders);
        self.counters.holder_changes += 1;
        self.say(&format!("the quota holders are now {holders:?}"));
    }

    /// Chooses members that mostly know nothing of the earlier ones' shares and non-signing
    /// commitments.
    fn next_members(&mut self) -> Vec<usize> {
        let mut candidates = self.everybody();
        if self.dice.chance(750) {
            candidates.retain(|node| !self.cluster.sharing.members.contains(node));
        }
        self.dice.some(&candidates, self.cluster.setting.members)
    }

    /// Moves the key, and asks for shares and non-signing commitments around the change.
    fn reshare(&mut self) -> Result<(), String> {
        let newest = self.transfers.len() - 1;
        self.attempt(newest)?;
        if self.dice.chance(500) {
            self.void_transfer(newest)?;
        }
        let members = self.next_members();
        self.cluster.reshare(&members, &self.everybody());
        self.counters.reshares += 1;
        self.say(&format!("the members are now {members:?}"));
        self.sign(self.requests.len() - 1)?;
        self.void_transfer(newest)?;
        self.cluster.wait(11 * MINUTE_MS);
        self.create();
        Ok(())
    }

    /// Moves the key without telling anybody else, as if no dealer remembered its vote. This covers
    /// removed members and those of a superseded reshare. Then tries two rounds of a new transfer.
    fn withhold_reshare(&mut self) -> Result<(), String> {
        let members = self.next_members();
        self.stale_sharing = Some(self.cluster.reshare(&members, &members));
        self.counters.withheld_reshares += 1;
        self.say(&format!("only {members:?} know that they are now the members"));
        self.cluster.wait(11 * MINUTE_MS);
        self.create();
        let newest = self.transfers.len() - 1;
        self.attempt(newest)?;
        self.end_round_unsigned(newest);
        self.attempt(newest)
    }
}
