//! Statements from the rows of pages, for a reader that verifies the books itself.

use std::collections::BTreeMap;

use quorate_coordinator_engine::api::books::KindSum;
use quorate_policy::document::Document;
use quorate_proto::books::{ChainProgress, Row, SignedAmount};

use super::{
    AccountStatement, ScopeError, StatementLine, StatementScope, line::lines,
    summary::StatementSums,
};

/// A statement in the making. It keeps only the rows of its own period.
#[derive(Clone, Debug)]
pub struct StatementTally<'a> {
    scope: &'a StatementScope,
    /// The asset as rows spell it.
    asset: String,
    chain: Option<String>,
    opening: SignedAmount,
    rows: Vec<Row>,
}

impl<'a> StatementTally<'a> {
    /// Starts before the first row of a book.
    #[must_use]
    pub fn new(scope: &'a StatementScope) -> Self {
        let asset = scope.asset.to_string();
        Self { scope, asset, chain: None, opening: SignedAmount::ZERO, rows: Vec::new() }
    }

    /// Takes the next row of the book, of whichever wallet.
    pub fn add(&mut self, row: Row) {
        let StatementScope { wallet, period, .. } = self.scope;
        if row.asset != self.asset || (row.wallet != *wallet && row.wallet_id() != wallet) {
            return;
        }
        self.chain.get_or_insert_with(|| row.chain.clone());
        if row.time_ms < period.from_ms {
            self.opening = self.opening.saturating_add(row.amount);
        } else if row.time_ms < period.until_ms {
            self.rows.push(row);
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
    ) -> Result<(AccountStatement, Vec<StatementLine>), ScopeError> {
        let Self { scope, chain, opening, mut rows, .. } = self;
        // The sort is stable, so rows of equal time stay in the order of the book.
        rows.sort_by_key(|row| row.time_ms);
        let mut kinds = BTreeMap::new();
        for &Row { kind, amount, .. } in &rows {
            let (gains, losses) = (SignedAmount::ZERO, SignedAmount::ZERO);
            let sum = kinds.entry(kind).or_insert(KindSum { kind, rows: 0, gains, losses });
            sum.rows = sum.rows.saturating_add(1);
            let side = if amount.is_negative() { &mut sum.losses } else { &mut sum.gains };
            *side = side.saturating_add(amount);
        }
        let (chain, kinds) = (chain.as_deref(), kinds.into_values().collect());
        let sums = StatementSums { chain, opening, kinds, chains, stale_since_ms };
        let statement = AccountStatement::new(policy, scope, sums)?;
        Ok((statement, lines(policy, opening, rows.into_iter().map(|row| (row, Vec::new())))))
    }
}
