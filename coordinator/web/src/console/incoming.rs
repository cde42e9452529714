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

fn is_transaction_hash(text: &str) -> bool {
    HASH_LENGTHS.contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphanumeric())
}

/// Returns the matching rows below a position. It reads at most [`MAX_ROWS`] rows.
pub(super) async fn search<T>(
    visit: &Visit,
    search: &Search,
    after: Option<ListPosition>,
    present: impl Fn(Row) -> T,
) -> Result<ListPage<T>, Problem> {
    // Rows have no request state, reference or note.
    let mut page = ListPage::empty();
    if search.state.is_some() {
        return Ok(page);
    }

    let mut filter = RowFilter {
        wallet: search.wallet.clone(),
        asset: search.asset.map(|asset| asset.to_string()),
        kinds: vec![RowKind::Deposit, RowKind::Held],
        from_ms: search.from_ms,
        to_ms: search.until_ms,
        transaction_hash: None,
        address: search.recipient.map(|address| address.to_string()),
    };
    // The assets and amounts that the text may stand for. A row must have one of them.
    let mut amounts = Vec::new();
    if let Some(text) = &search.text {
        if let Ok(address) | Err(SpellingError::Case(address)) = Address::read(text) {
            if search.recipient.is_some_and(|recipient| recipient != address) {
                return Ok(page);
            }
            filter.address = Some(address.to_string());
        } else if is_transaction_hash(text) {
            filter.transaction_hash = Some(text.clone());
        } else {
            amounts.extend(search.alternatives.iter().filter(|meaning| meaning.asset.is_some()));
            if amounts.is_empty() {
                return Ok(page);
            }
        }
    }

    // Chains and amounts have no index, so their rows are picked from a longer list.
    let is_scan = search.chain.is_some() || !amounts.is_empty();
    let limit = if is_scan { MAX_ROWS } else { search.limit };
    let cursor = after.map(|position| position.among_rows().to_string());
    let found = visit.calls.book_rows(filter, cursor, limit).await?;
    if found.next.is_some()
        && let Some(last) = found.rows.last()
    {
        page.next = Some(last.position.into());
        page.is_partial = is_scan;
    }

    for ListedRow { row, position, .. } in found.rows {
        let fits_text =
            amounts.is_empty() || amounts.iter().any(|meaning| has_amount(&row, meaning));
        if fits_text && has_amount(&row, search) {
            page.entries.push((position.into(), present(row)));
        }
    }
    Ok(page)
}
