//! The plan of one schedule, drawn from its seed: nodes, operations and fault rates.

use std::collections::BTreeSet;

use quorate_core::id::Purpose;

use crate::simulator::network::NetworkFaults;
use crate::simulator::seeded_rng::SeededRng;
use crate::simulator::treasury::RequestKind;

/// One operation of a schedule.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Operation {
    /// A signature.
    Sign(RequestKind),
    /// Several small payments at the same time.
    Burst(u64),
    /// New shares for the same committee.
    Refresh,
    /// New shares for another committee: its size and threshold.
    Reshare(usize, u16),
    /// A disk is lost.
    LoseDisk,
    /// A node is backed up.
    BackUp,
    /// A disk is lost and restored from the last backup.
    Restore,
    /// Idle for this many milliseconds.
    Wait(u64),
}

/// One schedule.
#[derive(Clone, Debug)]
pub(crate) struct Schedule {
    pub(crate) purpose: Purpose,
    pub(crate) nodes: usize,
    pub(crate) threshold: u16,
    pub(crate) members: Vec<usize>,
    /// The key exists from the start.
    pub(crate) has_key: bool,
    pub(crate) faults: NetworkFaults,
    /// Crashes per thousand writes.
    pub(crate) crashes: u64,
    /// Crashes at any other moment, per ten thousand events.
    pub(crate) random_crashes: u64,
    /// Disks that fill up or are freed, per thousand fault ticks.
    pub(crate) full_disks: u64,
    /// Malicious nodes.
    pub(crate) malicious: BTreeSet<usize>,
    pub(crate) malicious_coordinator: bool,
    pub(crate) operations: Vec<Operation>,
}

impl Schedule {
    pub(crate) fn draw(dice: &mut SeededRng) -> Self {
        let purpose = *dice.pick(&[Purpose::Ed25519, Purpose::Ed25519, Purpose::Bip340]);
        let shapes: [(u16, usize); 7] = [(2, 3), (2, 3), (2, 3), (2, 2), (2, 4), (3, 4), (3, 5)];
        let (threshold, parties) = *dice.pick(&shapes);
        let nodes = parties + 2;
        let all: Vec<usize> = (0..nodes).collect();
        let has_key = dice.chance(700);
        let members = if has_key { (0..parties).collect() } else { dice.some(&all, parties) };
        let calm = dice.chance(100);
        let level = |dice: &mut SeededRng, most: u64| if calm { 0 } else { dice.below(most + 1) };
        let faults = NetworkFaults {
            drop: level(dice, 120),
            duplicate: level(dice, 150),
            delay: level(dice, 80),
            partition: level(dice, 300),
        };
        let mut malicious = BTreeSet::new();
        if dice.chance(200) && parties > usize::from(threshold) {
            let most = usize::from(threshold - 1).min(parties - usize::from(threshold));
            let count = 1 + dice.place(most);
            malicious.extend(dice.some(&members, count));
        }
        // Most schedules are short; some are long.
        let length = if dice.chance(850) { dice.between(1, 3) } else { dice.between(4, 8) };
        let operations = (0..length).map(|_| Operation::draw(dice)).collect();
        Self {
            purpose,
            nodes,
            threshold,
            members,
            has_key,
            faults,
            crashes: level(dice, 80),
            random_crashes: level(dice, 20),
            full_disks: if dice.chance(100) { 100 } else { 0 },
            malicious,
            malicious_coordinator: dice.chance(200),
            operations,
        }
    }

    /// Reduces the schedule to three honest nodes that hold a 2-of-3 key, without random faults.
    /// Any one of them can then lose its disk.
    pub(crate) fn simplify(&mut self) {
        (self.nodes, self.threshold, self.members, self.has_key) = (3, 2, vec![0, 1, 2], true);
        (self.crashes, self.random_crashes, self.full_disks) = (0, 0, 0);
        self.faults = NetworkFaults::default();
        self.malicious.clear();
    }
}

impl Operation {
    fn draw(dice: &mut SeededRng) -> Self {
        let kinds = [
            RequestKind::Small,
            RequestKind::Small,
            RequestKind::Approved,
            RequestKind::Unapproved,
            RequestKind::TooLarge,
            RequestKind::UnlistedAddress,
            RequestKind::Forged,
            RequestKind::Expired,
        ];
        let shapes: [(usize, u16); 7] = [(2, 2), (3, 2), (3, 2), (3, 3), (4, 2), (4, 3), (5, 3)];
        match dice.below(20) {
            0 => Self::Wait(dice.between(1_000, 70 * 60_000)),
            1 | 2 => Self::Burst(dice.between(2, 5)),
            3..=7 => Self::Refresh,
            8..=12 => {
                let (members, threshold) = *dice.pick(&shapes);
                Self::Reshare(members, threshold)
            }
            13 => Self::LoseDisk,
            14 => Self::BackUp,
            15 | 16 => Self::Restore,
            _ => Self::Sign(*dice.pick(&kinds)),
        }
    }
}
