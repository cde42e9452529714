//! The coin of each chain, as people count it.

use super::{Chain, Family};

/// Which coin the chains have that copy Ethereum is not known here; all count it like ether.
const UNNAMED: &str = "coins";

/// How a chain's coin is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Coin {
    pub(crate) decimals: u8,
    pub(crate) name: &'static str,
    pub(crate) base_unit: &'static str,
}

impl Coin {
    pub(crate) fn is_named(self) -> bool {
        self.name != UNNAMED
    }
}

impl Chain {
    pub(crate) const fn coin(self) -> Coin {
        let (decimals, name, base_unit) = match (self.family(), self) {
            (Family::Bitcoin, _) => (8, "BTC", "satoshi"),
            (Family::Ethereum, Self::Ethereum(1)) => (18, "ETH", "wei"),
            (Family::Ethereum, _) => (18, UNNAMED, "wei"),
            (Family::Solana, _) => (9, "SOL", "lamports"),
        };
        Coin { decimals, name, base_unit }
    }
}
