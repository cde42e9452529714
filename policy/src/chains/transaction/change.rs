//! The outputs that return to a wallet's key, and the one definition of which of them stay in the
//! wallet.

use crate::base::child_range::ChildRange;
use crate::chains::types::Address;

/// The highest index of a change address, unless the wallet has a lower `max_change_index`.
pub(crate) const MAX_CHANGE_INDEX: u32 = 1_000_000;
/// The number of unused addresses that wallet software scans (BIP 44).
pub(crate) const GAP_LIMIT: u32 = 20;

/// The summary line of a transaction that has only change.
pub(crate) const PAYS_NOBODY: &str = "pays nobody but the wallet itself: only the fee is spent";
/// The addresses for which [`AddressRole::is_always_watched`] holds, for messages.
pub(crate) const ALWAYS_WATCHED: &str =
    "the main address or to 1/0 to 1/19 below it, and not to a deposit address";

/// The meaning of one of a key's addresses to a Bitcoin wallet.
///
/// Coins stay in the wallet only at its main address and its change addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AddressRole {
    Main,
    /// A change address within the gap limit.
    NearChange,
    /// Any other change address. The watcher is sure to see it only up to `max_change_index`.
    FarChange,
    /// The deposit address with this index. A customer may be credited with what it gains.
    Deposit(u32),
    /// An address that only whoever chose its path can find.
    Remote,
}

impl AddressRole {
    /// Returns the role of `path` in the wallet with this main path and these deposit addresses.
    pub(crate) fn of(path: &[u32], main: &[u32], children: Option<&ChildRange>) -> Self {
        if let Some(index) = children.and_then(|range| range.index_of(path)) {
            return Self::Deposit(index);
        }

        // Below the main path, branch 0 is for receiving and branch 1 for change (BIP 44).
        match path.strip_prefix(main) {
            Some([]) => Self::Main,
            Some([1, ..GAP_LIMIT]) => Self::NearChange,
            Some([..=MAX_CHANGE_INDEX] | [0 | 1, ..=MAX_CHANGE_INDEX]) => Self::FarChange,
            _ => Self::Remote,
        }
    }

    /// Returns whether coins here are the wallet's own and in the watcher's sight. Relayers and
    /// sweepers may send change nowhere else, so that the theft of their keys loses only fees.
    pub(crate) const fn is_always_watched(self) -> bool {
        matches!(self, Self::Main | Self::NearChange)
    }
}

/// The outputs of one transaction to one address of the wallet's key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Change {
    pub(crate) address: Address,
    /// The index of the first such output.
    pub(crate) output: usize,
    /// Their sum less the inputs from that address, in base units; zero if the address loses.
    pub(crate) gain: u64,
}
