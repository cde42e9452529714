//! A seeded generator whose sequence no dependency update can change.

use std::cell::Cell;
use std::collections::BTreeSet;

/// The SplitMix64 generator.
pub(in crate::decisions) struct Random(Cell<u64>);

impl Random {
    pub(in crate::decisions) const fn new(seed: u64) -> Self {
        Self(Cell::new(seed))
    }

    pub(in crate::decisions) fn below(&self, bound: u64) -> u64 {
        let state = self.0.get().wrapping_add(0x9e37_79b9_7f4a_7c15);
        self.0.set(state);
        let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }

    pub(in crate::decisions) fn percent(&self, probability: u64) -> bool {
        self.below(100) < probability
    }

    pub(in crate::decisions) fn index<T>(&self, items: &[T]) -> usize {
        self.below(items.len() as u64) as usize
    }

    pub(in crate::decisions) fn pick<T: Clone>(&self, items: &[T]) -> T {
        items[self.index(items)].clone()
    }

    /// Returns one or two of the items.
    pub(in crate::decisions) fn few<T: Clone + Ord>(&self, items: &[T]) -> BTreeSet<T> {
        (0..=self.below(2)).map(|_| self.pick(items)).collect()
    }

    /// Keeps each item with a probability in percent.
    pub(in crate::decisions) fn subset<T: Clone + Ord>(
        &self,
        items: &[T],
        probability: u64,
    ) -> BTreeSet<T> {
        items.iter().filter(|_| self.percent(probability)).cloned().collect()
    }
}
