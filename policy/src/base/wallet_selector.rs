//! The `wallet` field of a request: a wallet id, optionally followed by child indices.
//!
//! A *child* is one of the wallet's deposit addresses, identified by its derivation index.

use core::fmt;

use crate::base::codec::is_identifier;
use crate::base::path::parse_index;

/// A wallet with the children that a request names: `ID`, `ID/7`, `ID/to/9` or `ID/7/to/9`.
///
/// No identifier contains a slash, so a selector has one meaning under every policy, and builds
/// without deposit addresses reject it instead of signing with the wallet's main key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WalletSelector<'a> {
    /// The wallet's id in the policy.
    pub wallet: &'a str,
    /// The child that sends; `None` for the wallet's main address.
    pub child: Option<u32>,
    /// The child that receives. An address does not reveal its index, so nodes need it to recognise
    /// the recipient as the wallet's own.
    pub to_child: Option<u32>,
}

/// Error for a text that is not a [`WalletSelector`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SelectorError {
    /// The part before the first slash is not an identifier.
    #[error("invalid wallet id: use 1 to 64 characters of a-z 0-9 . _ : -")]
    WalletId,
    /// A child index is not a canonical number below 2^31.
    #[error("invalid child index: use a number from 0 to 2147483647 without leading zeros")]
    Index,
    /// The parts after the wallet id have no valid form.
    #[error("invalid wallet selector: write WALLET, WALLET/7, WALLET/to/9 or WALLET/7/to/9")]
    Syntax,
}

impl<'a> WalletSelector<'a> {
    /// Parses a selector. Each selector has exactly one spelling.
    ///
    /// # Errors
    /// [`SelectorError`].
    pub fn parse(text: &'a str) -> Result<Self, SelectorError> {
        let parts: Vec<&str> = text.splitn(5, '/').collect();
        let (wallet, child, to_child) = match *parts.as_slice() {
            [wallet] => (wallet, None, None),
            [wallet, child] => (wallet, Some(child), None),
            [wallet, "to", to_child] => (wallet, None, Some(to_child)),
            [wallet, child, "to", to_child] => (wallet, Some(child), Some(to_child)),
            _ => return Err(SelectorError::Syntax),
        };
        if !is_identifier(wallet) {
            return Err(SelectorError::WalletId);
        }

        let index = |text: Option<&str>| {
            text.map(|text| parse_index(text).ok_or(SelectorError::Index)).transpose()
        };
        Ok(Self { wallet, child: index(child)?, to_child: index(to_child)? })
    }
}

impl fmt::Display for WalletSelector<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.wallet)?;
        if let Some(child) = self.child {
            write!(f, "/{child}")?;
        }
        self.to_child.map_or(Ok(()), |child| write!(f, "/to/{child}"))
    }
}

/// Returns the wallet id of a selector.
#[must_use]
pub fn wallet_id(selector: &str) -> &str {
    selector.split_once('/').map_or(selector, |(id, _)| id)
}
