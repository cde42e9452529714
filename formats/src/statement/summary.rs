//! A statement's balances, sums per kind and warnings.

use std::fmt;

use quorate_policy::{
    chain::{Asset, Chain},
    document::Document,
    time::format_utc,
};
use quorate_proto::books::{ChainProgress, RowKind, SignedAmount};

use super::{Period, ScopeError, StatementScope, Unit, Valuation, Zone};

/// A reason why a statement may not show every change of the balance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Warning {
    /// The books have no row of the wallet and asset at any time.
    NoRows,
    /// The period starts before the books opened.
    StartsBeforeBooks {
        /// The time of the first block in the books.
        opened_ms: u64,
    },
    /// The period ends after the last block in the books.
    Incomplete {
        /// That block's time; `None` if the books have no block of the chain.
        booked_ms: Option<u64>,
    },
    /// The period ends after the last comparison of all balances with the chain.
    NotReconciled {
        /// The time of that comparison's block; `None` before the first.
        reconciled_ms: Option<u64>,
    },
    /// The period's `unexplained` rows do not cancel out, or only across addresses.
    Unexplained,
    /// The watcher is silent, or its newest pages are withheld.
    Stale {
        /// The time of the newest page.
        issued_ms: u64,
    },
}

impl Warning {
    /// Returns its stable name.
    #[must_use]
    pub const fn code(self) -> &'static str {
        match self {
            Self::NoRows => "no_rows",
            Self::StartsBeforeBooks { .. } => "starts_before_books",
            Self::Incomplete { .. } => "incomplete",
            Self::NotReconciled { .. } => "not_reconciled",
            Self::Unexplained => "unexplained",
            Self::Stale { .. } => "stale",
        }
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (text, time_ms) = match *self {
            Self::NoRows => (
                "The books have no row of this wallet and asset. If it has funds, check that the watcher follows both",
                None,
            ),
            Self::StartsBeforeBooks { opened_ms } => (
                "Earlier funds appear only as rows of the kind opening: the period starts before the books, which opened at",
                Some(opened_ms),
            ),
            Self::Incomplete { booked_ms: None } => {
                ("The statement is incomplete: the books have no block of this chain", None)
            }
            Self::Incomplete { booked_ms } => (
                "The statement is incomplete: the period ends after the last block in the books, at",
                booked_ms,
            ),
            Self::NotReconciled { reconciled_ms: None } => (
                "Rows may still be added: not every balance has been compared with the chain",
                None,
            ),
            Self::NotReconciled { reconciled_ms } => {
                ("Rows may still be added: the books are reconciled only through", reconciled_ms)
            }
            Self::Unexplained => (
                "The period has unexplained differences from the chain. Investigate the rows of the kind unexplained",
                None,
            ),
            Self::Stale { issued_ms } => (
                "Rows may be missing: the watcher is silent or its pages are withheld, and the newest is from",
                Some(issued_ms),
            ),
        };

        match time_ms {
            Some(ms) => write!(out, "{text} {}.", format_utc(ms)),
            None => write!(out, "{text}."),
        }
    }
}

/// The sums of rows of one kind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KindSum {
    /// The kind of the rows.
    pub kind: RowKind,
    /// Their number.
    pub rows: u64,
    /// The sum of the positive amounts.
    pub gains: SignedAmount,
    /// The sum of the negative amounts.
    pub losses: SignedAmount,
}

impl KindSum {
    /// Returns the sum of all amounts.
    #[must_use]
    pub fn net(&self) -> SignedAmount {
        self.gains.saturating_add(self.losses)
    }
}

/// The sums of a statement, with the state of the books from which they were taken.
#[derive(Debug)]
pub struct StatementSums<'a> {
    /// The chain of the wallet's rows of the asset; `None` if there are none.
    pub chain: Option<&'a str>,
    /// The balance at the start of the period.
    pub opening: SignedAmount,
    /// The sums of the period's rows.
    pub kinds: Vec<KindSum>,
    /// Whether a whole wallet has an address whose `unexplained` rows do not add up to zero.
    pub has_unexplained_address: bool,
    /// The books' progress on each chain.
    pub chains: &'a [ChainProgress],
    /// The time of the newest page, if it is too old.
    pub stale_since_ms: Option<u64>,
}

/// A statement without its rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccountStatement {
    /// `ID` for all addresses of a wallet, or `ID/7` for one deposit address.
    pub wallet: String,
    /// The wallet's chain.
    pub chain: Chain,
    /// The asset.
    pub asset: Asset,
    /// The period.
    pub period: Period,
    /// The time zone in which days are shown.
    pub zone: Zone,
    /// The asset's unit.
    pub unit: Unit,
    /// The sum of all rows before the period.
    pub opening: SignedAmount,
    /// Its worth at the period's first instant, if there is a price.
    pub opening_valuation: Option<Valuation>,
    /// The sums of the kinds that have rows in the period.
    pub kinds: Vec<KindSum>,
    /// The opening balance plus the period's rows.
    pub closing: SignedAmount,
    /// Its worth at [`Self::closing_ms`], if there is a price.
    pub closing_valuation: Option<Valuation>,
    /// The extent of the books on the chain; `None` if they have no block of it.
    pub progress: Option<ChainProgress>,
    /// Empty if the period is complete and reconciled.
    pub warnings: Vec<Warning>,
}

impl AccountStatement {
    /// Makes the statement of a scope from its sums.
    ///
    /// # Errors
    /// The policy does not know the wallet or the asset.
    pub fn new(
        policy: &Document,
        scope: &StatementScope,
        sums: StatementSums<'_>,
    ) -> Result<Self, ScopeError> {
        let chain = sums.chain.and_then(|chain| Chain::parse(chain).ok()).or(scope.chain);
        let chain = chain.ok_or(ScopeError::UnknownWallet)?;
        let progress = sums.chains.iter().find(|progress| progress.chain == chain.to_string());

        Ok(Self {
            wallet: scope.wallet.clone(),
            chain,
            asset: scope.asset,
            period: scope.period,
            zone: scope.zone.clone(),
            unit: Unit::of(policy, chain, scope.asset),
            opening: sums.opening,
            opening_valuation: None,
            closing: sums.opening.saturating_add(sums.kinds.iter().map(KindSum::net).sum()),
            closing_valuation: None,
            progress: progress.cloned(),
            warnings: warnings(&sums, scope.period, progress),
            kinds: sums.kinds,
        })
    }

    /// Returns the period's last instant. For an open end, that is the last block in the books.
    #[must_use]
    pub fn closing_ms(&self) -> Option<u64> {
        self.period.last_ms().or_else(|| self.progress.as_ref().map(|progress| progress.block_ms))
    }

    /// Returns the number of rows in the period.
    #[must_use]
    pub fn row_count(&self) -> u64 {
        self.kinds.iter().fold(0, |count, kind| count.saturating_add(kind.rows))
    }
}

fn warnings(
    sums: &StatementSums<'_>,
    period: Period,
    progress: Option<&ChainProgress>,
) -> Vec<Warning> {
    let mut warnings = Vec::new();
    if sums.chain.is_none() {
        warnings.push(Warning::NoRows);
    }
    if let Some(&ChainProgress { opened_ms, .. }) = progress
        && period.from_ms < opened_ms
    {
        warnings.push(Warning::StartsBeforeBooks { opened_ms });
    }

    let booked_ms = progress.map(|progress| progress.block_ms);
    if booked_ms.is_none_or(|ms| period.until_ms > ms) {
        warnings.push(Warning::Incomplete { booked_ms });
    }
    let reconciled_ms = progress.and_then(|progress| progress.reconciled_ms);
    if reconciled_ms.is_none_or(|ms| period.until_ms > ms) {
        warnings.push(Warning::NotReconciled { reconciled_ms });
    }

    let mut unexplained = sums.kinds.iter().filter(|sum| sum.kind == RowKind::Unexplained);
    if unexplained.any(|sum| sums.has_unexplained_address || !sum.net().is_zero()) {
        warnings.push(Warning::Unexplained);
    }
    if let Some(issued_ms) = sums.stale_since_ms {
        warnings.push(Warning::Stale { issued_ms });
    }
    warnings
}
