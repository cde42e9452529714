//! The native coin of a chain.

/// The name and precision with which amounts of a native coin are shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Coin {
    pub(crate) decimals: u8,
    pub(crate) name: &'static str,
    pub(crate) base_unit: &'static str,
}

impl Coin {
    /// The name of a coin that this crate does not know. A policy may give it one.
    pub(crate) const UNNAMED: &str = "coins";

    pub(crate) fn is_named(self) -> bool {
        self.name != Self::UNNAMED
    }
}
