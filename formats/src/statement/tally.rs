//! Statements from the rows of pages, for a reader that verifies the books itself.

use std::collections::BTreeMap;

use quorate_policy::document::Document;
use quorate_proto::books::{ChainProgress, Row, RowKind, SignedAmount};

use super::{
    AccountStatement, KindSum, ScopeError, StatementLine, StatementScope, line::lines,
    summary::StatementSums,
};

/// A statement in the making. It keeps only the rows of its own period.
#[derive(Clone, Debug)]
pub struct StatementTally<'a> {
    scope: &'a StatementScope,
    /// The asset as rows spell it.
    asset: String,
    /// In the order of their first rows. A policy can move a wallet to another chain.
    tallies: Vec<ChainTally>,
}

/// The part of a [`StatementTally`] that is on one chain.
#[derive(Clone, Debug, Default)]
struct ChainTally {
    chain: Option<String>,
    opening: SignedAmount,
    rows: Vec<Row>,
    /// The sum of each address's `unexplained` rows.
    unexplained: BTreeMap<String, SignedAmount>,
}

impl<'a> StatementTally<'a> {
    /// Starts before the first row of a book.
    #[must_use]
    pub fn new(scope: &'a StatementScope) -> Self {
        let asset = scope.asset.to_string();
        Self { scope, asset, tallies: Vec::new() }
    }

    /// Takes the next row of the book, of whichever wallet.
    pub fn add(&mut self, row: Row) {
        let StatementScope { wallet, period, .. } = self.scope;
        if row.asset != self.asset || (row.wallet != *wallet && row.wallet_id() != wallet) {
            return;
        }
        let is_own = |tally: &ChainTally| tally.chain.as_ref() == Some(&row.chain);
        if !self.tallies.iter().any(is_own) {
            self.tallies
                .push(ChainTally { chain: Some(row.chain.clone()), ..ChainTally::default() });
        }
        let Some(tally) = self.tallies.iter_mut().find(|tally| is_own(tally)) else { return };
        if row.kind == RowKind::Unexplained && row.wallet_id() == wallet {
            let sum = tally.unexplained.entry(row.address.clone()).or_default();
            *sum = sum.saturating_add(row.amount);
        }
        if row.time_ms < period.from_ms {
            tally.opening = tally.opening.saturating_add(row.amount);
        } else if row.time_ms < period.until_ms {
            tally.rows.push(row);
        }
    }

    /// Returns the statement and its lines. `chains` is from the newest page, and `stale_since_ms`
    /// is that page's time if it is too old.
    ///
    /// # Errors
    /// [`ScopeError::UnknownWallet`].
    pub fn finish(
        self,
        policy: &Document,
        chains: &[ChainProgress],
        stale_since_ms: Option<u64>,
        now_ms: u64,
    ) -> Result<(AccountStatement, Vec<StatementLine>), ScopeError> {
        // As in the coordinator's index: the wallet's present chain, or else its latest.
        let present = self.scope.chain.map(|chain| chain.to_string());
        let tally = self.tallies.into_iter().max_by_key(|tally| tally.chain == present);
        let ChainTally { chain, opening, mut rows, unexplained } = tally.unwrap_or_default();
        // The sort is stable, so rows of equal time stay in the order of the book.
        rows.sort_by_key(|row| row.time_ms);

        let sums = StatementSums {
            chain: chain.as_deref(),
            opening,
            kinds: sums_by_kind(&rows),
            has_unexplained_address: unexplained.values().any(|sum| !sum.is_zero()),
            chains,
            stale_since_ms,
        };
        let statement = AccountStatement::new(policy, self.scope, sums)?;
        let rows = rows.into_iter().map(|row| (row, Vec::new()));
        Ok((statement, lines(policy, now_ms, opening, rows)))
    }
}

fn sums_by_kind(rows: &[Row]) -> Vec<KindSum> {
    let mut sums = BTreeMap::new();
    for &Row { kind, amount, .. } in rows {
        let sum = sums.entry(kind).or_insert_with(|| KindSum { kind, ..KindSum::default() });
        sum.rows = sum.rows.saturating_add(1);
        let side = if amount.is_negative() { &mut sum.losses } else { &mut sum.gains };
        *side = side.saturating_add(amount);
    }
    sums.into_values().collect()
}
