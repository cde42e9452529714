//! Stores and lists the balances that relayers report.
//!
//! The column `child` is the index of a deposit address, or -1 for the wallet's main address.

use quorate_policy::wallet_selector::WalletSelector;
use quorate_proto::v1;

use super::{Database, Row, StoreError, exists, params, to_sql};
use crate::{
    store::steps::pages::bound,
    transfer_machine::{NewReport, latest_report_ms},
};

/// The value of the column `child` for a wallet's main address.
const MAIN_ADDRESS: i64 = -1;

/// The most balances stored. Beyond it, those of further deposit addresses are dropped.
const MAX_STORED: u64 = 200_000;
/// The most balances in a list.
const MAX_LISTED: u32 = 10_000;

/// Stores a balance, unless the stored one is from the same report or a later one.
const UPSERT: &str = "INSERT INTO balance (wallet, child, asset, amount, block, relayer, issued_ms) \
     VALUES (?, ?, ?, ?, ?, ?, ?) \
     ON CONFLICT (wallet, child, asset) DO UPDATE SET amount = excluded.amount, \
     block = excluded.block, relayer = excluded.relayer, issued_ms = excluded.issued_ms \
     WHERE excluded.issued_ms > balance.issued_ms OR balance.issued_ms > ?";

/// Selects the balances of one wallet's main address and of its funded deposit addresses.
const OF_WALLET: &str = "SELECT wallet, child, asset, amount, block, relayer, issued_ms FROM balance \
     WHERE wallet = ? AND (child = -1 OR amount <> '0') ORDER BY child, asset LIMIT ?";

/// Selects the balances of every wallet's main address.
const OF_MAIN_ADDRESSES: &str = "SELECT wallet, child, asset, amount, block, relayer, issued_ms \
     FROM balance WHERE child = -1 ORDER BY wallet, asset LIMIT ?";

pub(super) fn store(db: &dyn Database, report: &NewReport, now_ms: u64) -> Result<(), StoreError> {
    for balance in &report.balances {
        let Ok(WalletSelector { wallet, child, .. }) = WalletSelector::parse(&balance.wallet)
        else {
            continue;
        };

        let index = child.map_or(MAIN_ADDRESS, i64::from);
        let sql = "SELECT 1 FROM balance WHERE wallet = ? AND child = ? AND asset = ?";
        let is_new_child =
            child.is_some() && !exists(db, sql, params![wallet, index, balance.asset])?;
        if is_new_child && count_new_child(db)? > MAX_STORED {
            continue;
        }

        db.change(
            UPSERT,
            params![
                wallet,
                index,
                balance.asset,
                balance.amount,
                bound(balance.block),
                report.relayer,
                to_sql(report.issued_ms)?,
                to_sql(latest_report_ms(now_ms))?
            ],
        )?;
    }
    Ok(())
}

/// Counts a new balance of a deposit address, and returns their number. A counter is kept because
/// counting the rows would be slow.
fn count_new_child(db: &dyn Database) -> Result<u64, StoreError> {
    let row = db.row(
        "INSERT INTO meta (name, value) VALUES ('balances', 1) \
         ON CONFLICT (name) DO UPDATE SET value = meta.value + 1 RETURNING value",
        params![],
    )?;
    row.ok_or(StoreError::NotFound)?.count(0)
}

pub(in crate::store) fn list(
    db: &dyn Database,
    wallet: Option<&str>,
) -> Result<Vec<v1::Balance>, StoreError> {
    let rows = match wallet {
        Some(wallet) => db.rows(OF_WALLET, params![wallet, MAX_LISTED])?,
        None => db.rows(OF_MAIN_ADDRESSES, params![MAX_LISTED])?,
    };
    rows.into_iter().map(read).collect()
}

fn read(mut row: Row) -> Result<v1::Balance, StoreError> {
    let wallet: String = row.take(0)?;
    let child: i64 = row.take(1)?;
    Ok(v1::Balance {
        wallet: if child == MAIN_ADDRESS { wallet } else { format!("{wallet}/{child}") },
        asset: row.take(2)?,
        amount: row.take(3)?,
        block: row.count(4)?,
        amount_text: String::new(),
        reported_by: row.take(5)?,
        reported_ms: row.count(6)?,
    })
}
