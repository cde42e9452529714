//! Write-once values: the conflict key of each round, and marks that a share may have been released.
//!
//! They are rows of the intent log, so they are all in memory, and the copying of idempotency keys
//! neither sends nor changes them. [`super::history`] keeps some of them longer.

use std::collections::{BTreeMap, BTreeSet};

use crate::codec::{Malformed, Reader, Writer};

/// A name with the only value that this node accepts for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Binding {
    pub(super) name: [u8; 32],
    pub(super) value: [u8; 32],
    /// The time from which it may be forgotten, in Unix milliseconds.
    pub(super) until_ms: u64,
}

impl Binding {
    pub(super) fn write(writer: Writer, binding: &Self) -> Writer {
        writer.fixed(&binding.name).fixed(&binding.value).u64(binding.until_ms)
    }

    /// Reads bindings up to the end of a row.
    pub(super) fn read_all(reader: &mut Reader<'_>) -> Result<Vec<Self>, Malformed> {
        let mut all = Vec::new();
        while !reader.is_empty() {
            all.push(Self {
                name: reader.array()?,
                value: reader.array()?,
                until_ms: reader.u64()?,
            });
        }
        Ok(all)
    }
}

/// The bindings that have not expired.
#[derive(Clone, Debug, Default)]
pub(super) struct Bindings {
    values: BTreeMap<[u8; 32], [u8; 32]>,
    by_expiry: BTreeSet<(u64, [u8; 32])>,
}

impl Bindings {
    pub(super) fn get(&self, name: &[u8; 32]) -> Option<&[u8; 32]> {
        self.values.get(name)
    }

    /// Adds a binding, unless its name has one. A name covers the transfer id, and so its expiry.
    pub(super) fn insert(&mut self, binding: Binding) {
        self.values.entry(binding.name).or_insert(binding.value);
        self.by_expiry.insert((binding.until_ms, binding.name));
    }

    /// Returns the bindings that are kept beyond a time.
    pub(super) fn after(&self, wall_ms: u64) -> impl Iterator<Item = Binding> {
        self.by_expiry.range((wall_ms, [0; 32])..).filter_map(|&(until_ms, name)| {
            Some(Binding { name, value: *self.values.get(&name)?, until_ms })
        })
    }

    pub(super) fn expire(&mut self, wall_ms: u64) {
        while let Some((_, name)) = self.by_expiry.first().filter(|(at, _)| *at <= wall_ms) {
            self.values.remove(name);
            self.by_expiry.pop_first();
        }
    }
}
