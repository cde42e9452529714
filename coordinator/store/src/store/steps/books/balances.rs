//! Reads the balances of wallets (*totals*) and of addresses (*accounts*), each in one asset.

use prost::bytes::Bytes;
use quorate_proto::v1::{AddressBalance, AddressBalances};

use super::{NO_CHILD, head, join_selector, split_selector, take_amount};
use crate::store::{
    StoreError,
    books::{BalanceQuery, WalletTotal},
    sql::{AsParam as _, Database, Row, params},
};

/// Selects at most `?8` funded accounts of wallet `?1` on chain `?2`, from after the position
/// `(?3, ?4, ?5)` up to child `?6`. `?7` is an asset, or empty for all.
///
/// The last column is 1 if the address is *marked*: in any asset, it has block-listed funds or an
/// unexplained gain that no later row reverses.
pub(in crate::store) const FUNDED: &str = "SELECT id, child, address, asset, spendable, (SELECT id FROM book_row WHERE number = latest), \
     CASE WHEN EXISTS (SELECT 1 FROM book_account other WHERE other.address_key = own.address_key AND other.chain = own.chain \
         AND (other.block_listed_rows > 0 OR EXISTS (SELECT 1 FROM book_row gain INDEXED BY book_row_account \
             WHERE gain.account = other.id AND gain.kind = 'unexplained' AND gain.amount NOT LIKE '-%' AND gain.reverses IS NULL \
             AND NOT EXISTS (SELECT 1 FROM book_row later INDEXED BY book_row_account WHERE later.account = other.id \
                 AND later.kind = 'unexplained' AND later.time_ms = gain.time_ms AND later.reverses = gain.id)))) THEN 1 ELSE 0 END \
     FROM book_account own INDEXED BY book_account_funded WHERE spendable <> '0' AND wallet = ?1 AND chain = ?2 \
     AND (child, address, asset) > (?3, ?4, ?5) AND child <= ?6 AND ?7 IN ('', asset) ORDER BY child, address, asset LIMIT ?8";

/// A row of `book_total`, which lacks its chain's progress.
pub(super) struct StoredTotal {
    pub(super) id: i64,
    pub(super) total: WalletTotal,
}

pub(super) fn find_totals(
    db: &dyn Database,
    wallet: Option<&str>,
    asset: Option<&str>,
) -> Result<Vec<StoredTotal>, StoreError> {
    let mut conditions = String::new();
    let mut values = Vec::new();
    if let Some(wallet) = wallet {
        conditions.push_str(" AND wallet = ?");
        values.push(wallet.param());
    }
    if let Some(asset) = asset {
        conditions.push_str(" AND asset = ?");
        values.push(asset.param());
    }
    let sql = format!(
        "SELECT id, wallet, chain, asset, amount, at_deposit_addresses, held, unexplained, unexplained_addresses \
         FROM book_total WHERE 1 = 1{conditions}"
    );

    let read = |mut row: Row| {
        let total = WalletTotal {
            wallet: row.take(1)?,
            chain: row.take(2)?,
            asset: row.take(3)?,
            amount: take_amount(&mut row, 4)?,
            at_deposit_addresses: take_amount(&mut row, 5)?,
            held: take_amount(&mut row, 6)?,
            unexplained: take_amount(&mut row, 7)?,
            unexplained_addresses: row.take_u64(8)?,
            progress: None,
        };
        Ok(StoredTotal { id: row.take(0)?, total })
    };
    db.rows(&sql, &values)?.into_iter().map(read).collect()
}

pub(in crate::store) fn totals(
    db: &dyn Database,
    wallet: Option<&str>,
) -> Result<Vec<WalletTotal>, StoreError> {
    let Some(newest) = head::read(db)? else { return Ok(Vec::new()) };
    let mut totals = Vec::new();
    for StoredTotal { total, .. } in find_totals(db, wallet, None)? {
        totals.push(WalletTotal { progress: newest.chain(&total.chain).cloned(), ..total });
    }

    // PostgreSQL would order text by its locale.
    totals.sort_by(|a, b| (&a.wallet, &a.asset, &a.chain).cmp(&(&b.wallet, &b.asset, &b.chain)));
    Ok(totals)
}

/// The place of an account in a list of balances.
#[derive(Default)]
struct AccountPosition {
    child: i64,
    address: String,
    asset: String,
}

/// Returns the account that a page token names.
fn read_token(db: &dyn Database, token: &[u8]) -> Result<Option<AccountPosition>, StoreError> {
    let Ok(id) = token.try_into().map(i64::from_be_bytes) else { return Ok(None) };
    let sql = "SELECT child, address, asset FROM book_account WHERE id = ?";
    let Some(mut row) = db.row(sql, params![id])? else { return Ok(None) };
    Ok(Some(AccountPosition { child: row.take(0)?, address: row.take(1)?, asset: row.take(2)? }))
}

pub(in crate::store) fn of_addresses(
    db: &dyn Database,
    query: &BalanceQuery,
    limit: u32,
) -> Result<Option<AddressBalances>, StoreError> {
    let (wallet, child) = split_selector(&query.wallet);
    let last_child = if child == NO_CHILD { i64::MAX } else { child };
    let after = if query.page.is_empty() {
        AccountPosition { child, ..AccountPosition::default() }
    } else {
        match read_token(db, &query.page)? {
            Some(after) if after.child >= child => after,
            _ => return Ok(None),
        }
    };

    let newest = head::read(db)?;
    let progress = newest.as_ref().and_then(|newest| newest.chain(&query.chain));
    let block = progress.map_or(0, |progress| progress.block);

    let asset = query.asset.as_deref().unwrap_or_default();
    // One more row shows whether there is a next page.
    let max_rows = limit.saturating_add(1);
    let AccountPosition { child, address, asset: after_asset } = after;
    let rows = db.rows(
        FUNDED,
        params![wallet, query.chain, child, address, after_asset, last_child, asset, max_rows],
    )?;

    let mut list = AddressBalances::default();
    let mut last_id = 0_i64;
    for (count, mut row) in (0..).zip(rows) {
        if count == limit {
            list.next_page = Bytes::copy_from_slice(&last_id.to_be_bytes());
            break;
        }
        last_id = row.take(0)?;
        list.balances.push(AddressBalance {
            wallet: join_selector(wallet.to_owned(), row.take(1)?),
            address: row.take(2)?,
            asset: row.take(3)?,
            amount: row.take(4)?,
            block,
            latest_row: hex::encode(row.take::<[u8; 32]>(5)?),
            is_marked: row.take(6)?,
        });
    }
    Ok(Some(list))
}
