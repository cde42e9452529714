//! Stores and lists the balances that relayers report.

use quorate_policy::wallet_selector::WalletSelector;
use quorate_proto::v1;

use super::{Database, Row, StoreError, exists, params, to_sql};
use crate::{
    store::steps::{increment, pages::clamped},
    transfer_machine::{NewReport, latest_report_ms},
};

/// The column `child` for a wallet's main address. For a deposit address, it is the index.
const MAIN_ADDRESS: i64 = -1;

/// The most balances stored. Beyond it, those of further deposit addresses are dropped.
const MAX_STORED: u64 = 200_000;
/// The most balances in a list.
const MAX_LISTED: u32 = 10_000;

/// Stores a balance, unless the stored one is from the same report or a later one. A stored
/// time beyond the last parameter comes from a clock that was ahead, and is replaced.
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
        // A counter is kept because counting the rows would be slow.
        if is_new_child && increment(db, "balances")? > MAX_STORED {
            continue;
        }

        db.change(
            UPSERT,
            params![
                wallet,
                index,
                balance.asset,
                balance.amount,
                clamped(balance.block),
                report.relayer,
                to_sql(report.issued_ms)?,
                to_sql(latest_report_ms(now_ms))?
            ],
        )?;
    }
    Ok(())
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
        block: row.take_u64(4)?,
        amount_text: String::new(),
        reported_by: row.take(5)?,
        reported_ms: row.take_u64(6)?,
    })
}
