//! Finds the rows of the books that are incoming payments, under the filters of a payment search.

use quorate_coordinator_engine::api::books::{ListedRow, MAX_ROWS, RowFilter, RowPosition};
use quorate_coordinator_store::store::search::{AddressPart, Search};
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

/// Returns the matching rows below a position. It reads at most [`MAX_ROWS`] rows for each of the
/// text's meanings, of which there are up to three.
pub(super) async fn search<T>(
    visit: &Visit,
    search: &Search,
    after: Option<ListPosition>,
    present: impl Fn(Row) -> T,
) -> Result<ListPage<T>, Problem> {
    // Rows have no status, reference or note.
    let mut page = ListPage::empty();
    if search.status.is_some() {
        return Ok(page);
    }

    for Meaning { filter, amounts } in meanings(search) {
        // Chains and amounts have no index, so their rows are picked from a longer list.
        let is_scan = search.chain.is_some() || !amounts.is_empty();
        let limit = if is_scan { MAX_ROWS } else { search.limit };
        let cursor = after.map(|position| position.among_rows().to_string());
        let found = visit.calls.book_rows(filter, cursor, limit).await?;

        let next = found.next.as_deref().and_then(RowPosition::parse).map(ListPosition::from);
        let mut part = ListPage { entries: Vec::new(), next, is_partial: next.is_some() };
        for ListedRow { row, position, .. } in found.rows {
            let fits_text =
                amounts.is_empty() || amounts.iter().any(|meaning| has_amount(&row, meaning));
            if fits_text && has_amount(&row, search) {
                part.entries.push((position.into(), present(row)));
            }
        }
        page = page.merge(part, search.limit as usize);
    }
    Ok(page)
}

/// One way in which a row can match the text of a search.
struct Meaning<'s> {
    filter: RowFilter,
    /// The assets and amounts that the text stands for. If there are any, a row must have one.
    amounts: Vec<&'s Search>,
}

fn meanings(search: &Search) -> Vec<Meaning<'_>> {
    let all = RowFilter {
        wallet: search.wallet.clone(),
        asset: search.asset.map(|asset| asset.to_string()),
        kinds: vec![RowKind::Deposit, RowKind::Held],
        from_ms: search.from_ms,
        to_ms: search.until_ms,
        address: search.recipient.map(|address| address.to_string()),
        ..RowFilter::default()
    };
    let plain = |filter| Meaning { filter, amounts: Vec::new() };
    let Some(text) = &search.text else { return vec![plain(all)] };

    let mut meanings = Vec::new();
    for sender in AddressPart::read(text) {
        meanings.push(plain(RowFilter { sender: Some(sender), ..all.clone() }));
    }
    if let Ok(address) | Err(SpellingError::Case(address)) = Address::read(text) {
        if search.recipient.is_none_or(|recipient| recipient == address) {
            meanings.push(plain(RowFilter { address: Some(address.to_string()), ..all }));
        }
    } else if is_transaction_hash(text) {
        meanings.push(plain(RowFilter { transaction_hash: Some(text.clone()), ..all }));
    } else {
        let amounts =
            Vec::from_iter(search.alternatives.iter().filter(|other| other.asset.is_some()));
        if !amounts.is_empty() {
            meanings.push(Meaning { filter: all, amounts });
        }
    }
    meanings
}
