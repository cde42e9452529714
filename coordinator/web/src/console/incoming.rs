//! Finds the rows of the books that are incoming payments, under the filters of a payment search.

use quorate_coordinator_engine::api::books::{ListedRow, MAX_ROWS, RowFilter};
use quorate_coordinator_store::store::search::Search;
use quorate_policy::chain::{Address, SpellingError};
use quorate_proto::books::{Row, RowKind};

use super::{
    timeline::{ListPage, ListPosition},
    visit::Visit,
};
use crate::http::Problem;

/// The lengths of transaction hashes: from 64 hexadecimal digits to a Solana signature.
const HASH_LENGTHS: std::ops::RangeInclusive<usize> = 64..=88;

/// Returns whether a row has the chain, asset and amount of a search.
fn has_amount(row: &Row, search: &Search) -> bool {
    let amount = row.amount.magnitude();
    search.chain.is_none_or(|chain| chain.to_string() == row.chain)
        && search.asset.is_none_or(|asset| asset.to_string() == row.asset)
        && search.min_amount.is_none_or(|least| amount >= least)
        && search.max_amount.is_none_or(|most| amount <= most)
}

/// Returns the indexed conditions of a search, and the assets and amounts of which its text demands
/// one. Returns `None` if no row can match: rows have no request state, reference or note.
fn conditions(search: &Search) -> Option<(RowFilter, Vec<&Search>)> {
    let mut filter = RowFilter {
        wallet: search.wallet.clone(),
        asset: search.asset.map(|asset| asset.to_string()),
        kinds: vec![RowKind::Deposit, RowKind::Held],
        from_ms: search.from_ms,
        to_ms: search.until_ms,
        transaction_hash: None,
        address: search.recipient.map(|address| address.to_string()),
    };

    let mut amounts = Vec::new();
    if let Some(text) = &search.text {
        if let Ok(address) | Err(SpellingError::Case(address)) = Address::read(text) {
            if search.recipient.is_some_and(|recipient| recipient != address) {
                return None;
            }
            filter.address = Some(address.to_string());
        } else if HASH_LENGTHS.contains(&text.len())
            && text.bytes().all(|it| it.is_ascii_alphanumeric())
        {
            filter.transaction_hash = Some(text.clone());
        } else {
            amounts.extend(search.alternatives.iter().filter(|it| it.asset.is_some()));
            amounts.first()?;
        }
    }

    search.state.is_none().then_some((filter, amounts))
}

/// Returns the matching rows below a position. It reads at most [`MAX_ROWS`] rows.
pub(super) async fn search<T>(
    visit: &Visit,
    search: &Search,
    after: Option<ListPosition>,
    present: impl Fn(Row) -> T,
) -> Result<ListPage<T>, Problem> {
    let Some((filter, amounts)) = conditions(search) else {
        return Ok(ListPage::empty());
    };
    // Chains and amounts have no index, so their rows are picked from a longer list.
    let is_scan = search.chain.is_some() || !amounts.is_empty();
    let limit = if is_scan { MAX_ROWS } else { search.limit };
    let cursor = after.map(|position| position.among_rows().to_string());
    let found = visit.calls.book_rows(filter, cursor, limit).await?;
    let next = found.rows.last().filter(|_| found.next.is_some()).map(|last| last.position.into());
    let matches = |ListedRow { row, .. }: &ListedRow| {
        has_amount(row, search)
            && (amounts.is_empty() || amounts.iter().any(|it| has_amount(row, it)))
    };
    let entries =
        found.rows.into_iter().filter(matches).map(|it| (it.position.into(), present(it.row)));
    Ok(ListPage { entries: entries.collect(), next, is_partial: is_scan && next.is_some() })
}
