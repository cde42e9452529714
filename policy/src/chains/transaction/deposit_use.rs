//! The deposit addresses that a decoded transaction involves.
//!
//! A *child* is a deposit address, identified by its index. Here a *sweep* is any transfer between
//! two addresses of one wallet, and a *top-up* is one that goes to a deposit address.

use core::fmt;
use std::collections::BTreeMap;

/// The deposit addresses that a transaction involves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DepositUse {
    /// The child that sends.
    pub(crate) child: Option<u32>,
    /// The recipient of each sweep, by index in
    /// [`Transaction::transfers`](crate::transaction::Transaction::transfers).
    pub(crate) sweeps: BTreeMap<usize, OwnAddress>,
    /// Whether sweeps to a deposit address are exempt too, as in the receipts of older builds.
    pub(crate) exempts_top_ups: bool,
}

impl DepositUse {
    /// Returns whether the transfer with this index is a sweep that limits do not count. Whatever
    /// reaches a deposit address counts, because a customer may be credited with it.
    pub(crate) fn is_exempt(&self, index: usize) -> bool {
        self.sweeps.get(&index).is_some_and(|to| *to == OwnAddress::Main || self.exempts_top_ups)
    }
}

/// An address of the sending wallet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OwnAddress {
    Main,
    Child(u32),
}

impl fmt::Display for OwnAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Main => f.write_str("the wallet's own address"),
            Self::Child(index) => write!(f, "deposit address {index}"),
        }
    }
}
