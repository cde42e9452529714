//! A machine of the governance model: its clocks, and the node that runs on it.

use quorate_policy::records::RecordSet;

use super::keys::ClusterKeys;
use super::rule::Rule;
use super::{DAY_MS, START_MS};
use crate::clock::{ClockSample, Now};
use crate::simulator::mutant::broken;
use crate::simulator::state_node::StateNode;
use crate::store::{Change, Table};

/// The wall clock and the boot clock of a machine.
#[derive(Clone, Copy, Debug)]
pub(super) struct HostClocks {
    /// Offset of the wall clock ahead of the true time; wrong clocks are off by hours or months.
    pub(super) ahead_ms: i64,
    /// The machine's boot time, in true time.
    started_ms: u64,
    /// Number of boots.
    starts: u8,
}

impl HostClocks {
    pub(super) const fn reading(&self, now_ms: u64) -> ClockSample {
        let wall_ms = now_ms.saturating_add_signed(self.ahead_ms);
        // The boot clock counts from the machine's start.
        let boot_ms = now_ms - self.started_ms + 1;
        ClockSample::new(wall_ms, boot_ms, [self.starts; 16])
    }
}

pub(super) struct Host {
    pub(super) clocks: HostClocks,
    pub(super) node: StateNode,
}

impl Host {
    /// Starts the node at this position of the cluster file.
    pub(super) fn new(cluster: &ClusterKeys, index: usize, ahead_ms: i64) -> Self {
        let clocks = HostClocks { ahead_ms, started_ms: START_MS - DAY_MS, starts: 1 };
        let (local, rows) = (&cluster.identities[index], cluster.stores[index].clone());
        Self { clocks, node: StateNode::start(local, rows, clocks.reading(START_MS)) }
    }

    pub(super) fn book(&self) -> &RecordSet {
        self.node.state.governance.book()
    }

    /// Returns the time if the node trusts its clock, and stores the checkpoint as a tick does.
    pub(super) fn now(&mut self, now_ms: u64) -> Option<Now> {
        let now = self.node.now(self.clocks.reading(now_ms)).ok()?;
        self.node.commit(Vec::new());
        Some(now)
    }

    /// Has the host's operator confirm that the clock is correct.
    pub(super) fn settle(&mut self, now_ms: u64) {
        let reading = self.clocks.reading(now_ms);
        // The next clock reading shows whether this succeeded.
        let _ = self.node.clock.settle(reading, reading);
        self.node.commit(Vec::new());
    }

    /// Restarts the process or the whole machine.
    pub(super) fn restart(&mut self, now_ms: u64, machine: bool) {
        if machine {
            self.clocks.started_ms = now_ms;
            self.clocks.starts += 1;
        }
        self.node.restart(self.clocks.reading(now_ms));
        if broken(Rule::SurvivesRestart) {
            // The loader has skipped these rows. They would conflict with a second acceptance.
            self.node.commit(vec![Change::Prune { table: Table::Freezes, through: u64::MAX }]);
        }
    }

    /// Replaces the store with one that has the node's shares and no governance records.
    pub(super) fn lose_store(&mut self, cluster: &ClusterKeys, now_ms: u64) {
        let rows = cluster.stores[usize::from(self.node.number()) - 1].clone();
        self.node = StateNode::start(&self.node.local, rows, self.clocks.reading(now_ms));
    }
}
