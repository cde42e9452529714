//! What one windowed limit adds up, and what a request asks of it.

mod standing;

use core::fmt;

pub use self::standing::standing;
use crate::amount::Amount;
use crate::digest::{Hasher, Tag};
use crate::ledger::ScopeKey;
use crate::time::Period;

/// The longest text of a [`ScopeKey`], in bytes.
pub const MAX_SCOPE: usize = 512;

/// What is added up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Counted {
    /// The amounts of an asset.
    Amounts,
    /// The requests, each as one.
    Requests,
}

/// What one windowed limit adds up: a scope, a window, and amounts or requests. Limits of the same meter share their bookings.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Meter {
    scope: String,
    window: Period,
    counted: Counted,
}

impl Meter {
    /// The meter of a scope.
    #[must_use]
    pub fn new(scope: &ScopeKey, window: Period, counted: Counted) -> Self {
        Self { scope: scope.to_string(), window, counted }
    }

    /// Of all meters of a scope the first in their order.
    pub(crate) fn first_of(scope: &str) -> Self {
        Self { scope: scope.to_owned(), window: Period::ZERO, counted: Counted::Amounts }
    }

    /// A meter that somebody names; `None` for a scope above [`MAX_SCOPE`] bytes or with other characters than printable ASCII,
    /// and for a window that no policy can have. Whether any limit is kept by it is another matter.
    #[must_use]
    pub fn named(scope: &str, window: Period, counted: Counted) -> Option<Self> {
        let plain = scope.bytes().all(|byte| byte.is_ascii_graphic());
        let known = !scope.is_empty() && scope.len() <= MAX_SCOPE && plain;
        let possible = window > Period::ZERO && window.as_ms() <= crate::time::MAX_PERIOD_MS;
        (known && possible).then(|| Self { scope: scope.to_owned(), window, counted })
    }

    /// Its name in statements of nodes, 32 bytes.
    #[must_use]
    pub fn digest(&self) -> [u8; 32] {
        Hasher::new(Tag::METER)
            .field(self.scope.as_bytes())
            .number(self.window.as_ms())
            .number(u64::from(self.counted == Counted::Requests))
            .finish()
    }

    /// The text of its [`ScopeKey`].
    #[must_use]
    pub fn scope(&self) -> &str {
        &self.scope
    }

    /// How far it looks back.
    #[must_use]
    pub const fn window(&self) -> Period {
        self.window
    }

    /// What is added up.
    #[must_use]
    pub const fn counted(&self) -> Counted {
        self.counted
    }
}

impl fmt::Display for Meter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self.counted {
            Counted::Amounts => "",
            Counted::Requests => " (transactions)",
        };
        write!(f, "{} in {}{what}", self.scope, self.window)
    }
}

/// What a request adds to a meter that a limit is kept by.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Metered {
    /// The meter.
    pub meter: Meter,
    /// The limit in words: what it is about.
    pub name: String,
    /// What the request adds: an amount, or one request.
    pub asked: Amount,
    /// The limit.
    pub limit: Amount,
}

/// Whether what a request asks fits into a limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Weighed {
    /// It fits.
    Fits,
    /// It does not.
    Exceeds {
        /// What is the case.
        message: String,
        /// The smallest change that would pass, if there is one.
        remedy: Option<String>,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_part_of_a_meter_reaches_its_name() {
        let meter = |scope: &str, ms, counted| Meter::named(scope, Period::from_ms(ms), counted);
        let all = [
            meter("wallet/hot/native", 60_000, Counted::Amounts),
            meter("wallet/hot/native", 60_000, Counted::Requests),
            meter("wallet/hot/native", 61_000, Counted::Amounts),
            meter("wallet/hot/*", 60_000, Counted::Amounts),
        ];
        let names: std::collections::BTreeSet<_> =
            all.iter().flatten().map(Meter::digest).collect();
        assert_eq!(names.len(), all.len());
        assert_eq!(meter("", 1, Counted::Amounts), None);
        assert_eq!(meter("a b", 1, Counted::Amounts), None);
        assert_eq!(meter("a", 0, Counted::Amounts), None);
        assert_eq!(meter("a", u64::MAX, Counted::Amounts), None);
        assert_eq!(meter(&"a".repeat(MAX_SCOPE + 1), 1, Counted::Amounts), None);
    }
}
