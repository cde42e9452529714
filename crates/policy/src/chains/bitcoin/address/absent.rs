//! Without the feature `bitcoin` no text is a Bitcoin address, and nothing is written that could be paid to.

use core::fmt;

use super::BitcoinAddress;

impl BitcoinAddress {
    pub(in crate::chains::bitcoin) fn read(_: &str) -> Option<Self> {
        None
    }
}

impl fmt::Display for BitcoinAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "script {:02x?}", self.script)
    }
}
