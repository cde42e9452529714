//! The tables of the store.
//!
//! A *log* is read in write order, and a *keyed* table is looked up by the key of a row. The
//! store's *head record* authenticates all tables. An *intent* is a signed request, a *sharing* is
//! one split of a key into shares, and a *pool entry* is single-use ECDSA preprocessing material.

/// A table of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Table {
    /// Key generations: pending shares, certificates.
    Ceremonies,
    /// Spent pool entries, with the use of each, and copies of recent transfers and attempts.
    Entries,
    /// Governance actions, such as freezes and unfreezes.
    Freezes,
    /// Announced intents with the time they were first seen.
    Intents,
    /// Debits and released signature shares of requests that are still live.
    Ledger,
    /// Idempotency keys, bound to their requests for the policy's retention period, and the
    /// history of transfers.
    Names,
    /// States of the pair setups with other nodes: prepared, active, poisoned.
    Pairs,
    /// Installed policy documents with their signatures.
    Policies,
    /// Initial session IDs of every key generation, reshare and preprocessing run that this node
    /// has joined, and the number of invalid signatures that it has explained for each key.
    Replay,
    /// Sharings of keys: prepared, certified, retired.
    Sharings,
    /// Amounts of finished requests that still count towards limits, by scope.
    Totals,
}

impl Table {
    /// The tables whose rows are written once, by [`Append`](super::Change::Append).
    pub const ALL: [Self; 9] = [
        Self::Ceremonies,
        Self::Entries,
        Self::Freezes,
        Self::Intents,
        Self::Ledger,
        Self::Pairs,
        Self::Policies,
        Self::Replay,
        Self::Sharings,
    ];

    /// The tables that are looked up by key.
    pub const KEYED: [Self; 6] =
        [Self::Entries, Self::Intents, Self::Ledger, Self::Names, Self::Replay, Self::Totals];

    /// Every table, in the order of the head record: new ones come last.
    pub const STORED: [Self; 11] = [
        Self::Ceremonies,
        Self::Entries,
        Self::Freezes,
        Self::Intents,
        Self::Ledger,
        Self::Pairs,
        Self::Policies,
        Self::Replay,
        Self::Sharings,
        Self::Names,
        Self::Totals,
    ];

    /// Returns whether this is a keyed table rather than a log.
    #[must_use]
    pub const fn is_keyed(self) -> bool {
        matches!(
            self,
            Self::Entries
                | Self::Intents
                | Self::Ledger
                | Self::Names
                | Self::Replay
                | Self::Totals
        )
    }

    /// Returns whether startup reads every row: true for logs, and for tables that hold only live
    /// requests.
    pub const fn is_read_whole(self) -> bool {
        !self.is_keyed() || matches!(self, Self::Intents | Self::Ledger)
    }

    /// The table's name in the database.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ceremonies => "ceremonies",
            Self::Entries => "entries",
            Self::Freezes => "freezes",
            Self::Intents => "intents",
            Self::Ledger => "ledger",
            Self::Names => "names",
            Self::Pairs => "pairs",
            Self::Policies => "policies",
            Self::Replay => "replay",
            Self::Sharings => "sharings",
            Self::Totals => "totals",
        }
    }
}
