//! Limit counters for windowed limits, and a request's demand on them.
//!
//! A *counter* identifies one running total, such as a wallet's outflow of ETH in the last 24
//! hours. Its *scope* selects the spending that counts: that of an asset, a wallet or a
//! destination, or the payments that are charged to a budget.

pub mod budget;
pub mod standing;

use core::fmt;

pub use self::standing::standing;
use crate::base::amount::Amount;
use crate::base::digest::{Hasher, Tag};
use crate::base::time::Period;
use crate::rules::scope_key::ScopeKey;

/// The longest text of a [`ScopeKey`], in bytes.
pub const MAX_SCOPE: usize = 512;

/// The quantity that a counter sums.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CountedQuantity {
    /// The amounts of an asset.
    Amounts,
    /// The number of requests.
    Requests,
}

/// A limit counter: a scope, a window and the quantity summed. Limits with the same counter share
/// their reservations.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LimitCounter {
    scope: String,
    window: Period,
    counted: CountedQuantity,
}

impl LimitCounter {
    /// Creates the counter for a scope.
    #[must_use]
    pub fn new(scope: &ScopeKey, window: Period, counted: CountedQuantity) -> Self {
        Self { scope: scope.to_string(), window, counted }
    }

    /// Returns a scope's first counter in sort order, for range queries.
    pub(crate) fn first_of(scope: &str) -> Self {
        Self { scope: scope.to_owned(), window: Period::ZERO, counted: CountedQuantity::Amounts }
    }

    /// Creates a counter from untrusted input. Returns `None` if the scope is empty, longer than
    /// [`MAX_SCOPE`] bytes or not printable ASCII, or if no policy can have the window. Does not
    /// check that any limit uses the counter.
    #[must_use]
    pub fn named(scope: &str, window: Period, counted: CountedQuantity) -> Option<Self> {
        let is_printable = scope.bytes().all(|byte| byte.is_ascii_graphic());
        let is_valid_scope = !scope.is_empty() && scope.len() <= MAX_SCOPE && is_printable;
        let is_valid_window =
            window > Period::ZERO && window.as_ms() <= crate::base::time::MAX_PERIOD_MS;
        (is_valid_scope && is_valid_window).then(|| Self {
            scope: scope.to_owned(),
            window,
            counted,
        })
    }

    /// The counter's 32-byte id in statements signed by nodes.
    #[must_use]
    pub fn digest(&self) -> [u8; 32] {
        Hasher::new(Tag::METER)
            .field(self.scope.as_bytes())
            .number(self.window.as_ms())
            .number(u64::from(self.counted == CountedQuantity::Requests))
            .finish()
    }

    /// The text of its [`ScopeKey`].
    #[must_use]
    pub fn scope(&self) -> &str {
        &self.scope
    }

    /// Returns the wallet whose spending the counter sums, if it is that of one wallet.
    #[cfg(not(quorate_node_only))]
    #[must_use]
    pub fn wallet(&self) -> Option<&str> {
        match self.scope.split('/').collect::<Vec<_>>().as_slice() {
            ["wallet", wallet, ..] | ["budget", _, _, "wallet", wallet] => Some(wallet),
            _ => None,
        }
    }

    /// The length of the window.
    #[must_use]
    pub const fn window(&self) -> Period {
        self.window
    }

    /// The quantity summed.
    #[must_use]
    pub const fn counted(&self) -> CountedQuantity {
        self.counted
    }
}

impl fmt::Display for LimitCounter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self.counted {
            CountedQuantity::Amounts => "",
            CountedQuantity::Requests => " (transactions)",
        };
        write!(f, "{} in {}{what}", self.scope, self.window)
    }
}

/// A request's demand on the counter of one limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitDemand {
    /// The counter.
    pub meter: LimitCounter,
    /// A description of the limit.
    pub name: String,
    /// The demand: an amount, or a number of requests or payments.
    pub asked: Amount,
    /// The limit.
    pub limit: Amount,
}

/// The result of checking a request against a limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LimitOutcome {
    /// The request is within the limit.
    Fits,
    /// The request exceeds the limit.
    Exceeds {
        /// A description of the violation.
        message: String,
        /// The smallest change that would pass, if there is one.
        remedy: Option<String>,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_field_of_a_counter_affects_its_digest() {
        let counter =
            |scope: &str, ms, counted| LimitCounter::named(scope, Period::from_ms(ms), counted);
        let all = [
            counter("wallet/hot/native", 60_000, CountedQuantity::Amounts),
            counter("wallet/hot/native", 60_000, CountedQuantity::Requests),
            counter("wallet/hot/native", 61_000, CountedQuantity::Amounts),
            counter("wallet/hot/*", 60_000, CountedQuantity::Amounts),
        ];
        let names: std::collections::BTreeSet<_> =
            all.iter().flatten().map(LimitCounter::digest).collect();
        assert_eq!(names.len(), all.len());
        assert_eq!(counter("", 1, CountedQuantity::Amounts), None);
        assert_eq!(counter("a b", 1, CountedQuantity::Amounts), None);
        assert_eq!(counter("a", 0, CountedQuantity::Amounts), None);
        assert_eq!(counter("a", u64::MAX, CountedQuantity::Amounts), None);
        assert_eq!(counter(&"a".repeat(MAX_SCOPE + 1), 1, CountedQuantity::Amounts), None);
    }
}
