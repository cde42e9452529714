//! Without the feature `bitcoin`, no text parses as a Bitcoin address and no payable address is
//! displayed.

use core::fmt;

use super::BitcoinAddress;

impl BitcoinAddress {
    pub(in crate::chains::bitcoin) fn read(_: &str) -> Option<Self> {
        None
    }
}

#[cfg(not(quorate_node_only))]
pub(super) const fn is_witness_program(_: &str) -> bool {
    false
}

impl fmt::Display for BitcoinAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "script {:02x?}", self.script)
    }
}
