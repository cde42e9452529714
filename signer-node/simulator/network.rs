//! The simulated network. Channels are authenticated, so senders cannot be impersonated; any other
//! fault can occur.

use std::collections::BTreeSet;

use crate::simulator::seeded_rng::SeededRng;
use crate::simulator::wire::Address;

/// The network fault rates of a schedule, per thousand messages.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct NetworkFaults {
    pub(crate) drop: u64,
    pub(crate) duplicate: u64,
    /// Messages delayed by seconds, and so reordered.
    pub(crate) delay: u64,
    /// Link changes, per thousand fault ticks.
    pub(crate) partition: u64,
}

/// The current state of the links.
#[derive(Debug, Default)]
pub(crate) struct Network {
    pub(crate) faults: NetworkFaults,
    /// Parties that can reach only each other.
    island: BTreeSet<Address>,
    /// Individual links that are down, in one direction.
    cut: BTreeSet<(Address, Address)>,
}

impl Network {
    pub(crate) fn new(faults: NetworkFaults) -> Self {
        Self { faults, ..Self::default() }
    }

    /// Returns the delay in milliseconds of each delivered copy of a message: usually one, possibly
    /// none or two.
    pub(crate) fn arrivals(&self, from: Address, to: Address, dice: &mut SeededRng) -> Vec<u64> {
        let is_apart = self.island.contains(&from) != self.island.contains(&to);
        if is_apart || self.cut.contains(&(from, to)) || dice.chance(self.faults.drop) {
            return Vec::new();
        }
        let mut arrivals = vec![self.delay(dice)];
        if dice.chance(self.faults.duplicate) {
            arrivals.push(self.delay(dice));
        }
        arrivals
    }

    fn delay(&self, dice: &mut SeededRng) -> u64 {
        if dice.chance(self.faults.delay) { dice.between(300, 6_000) } else { dice.between(1, 30) }
    }

    /// Changes the links at random. Returns whether a partition was created.
    pub(crate) fn change(&mut self, nodes: usize, dice: &mut SeededRng) -> bool {
        if !dice.chance(self.faults.partition) {
            return false;
        }
        let all: Vec<Address> =
            (0..nodes).map(Address::Node).chain([Address::Coordinator]).collect();
        match dice.below(4) {
            0 => {
                let count = dice.place(all.len());
                self.island = dice.some(&all, count).into_iter().collect();
                !self.island.is_empty()
            }
            1 => {
                self.cut.insert((*dice.pick(&all), *dice.pick(&all)));
                true
            }
            _ => {
                self.heal();
                false
            }
        }
    }

    pub(crate) fn heal(&mut self) {
        self.island.clear();
        self.cut.clear();
    }
}
