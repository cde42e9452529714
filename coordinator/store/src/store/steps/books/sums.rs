//! The running sums of accounts, totals and days. An *account* is one address with one asset, a
//! *total* one wallet with one asset, and a *day* the rows of one total and kind on one UTC day.

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

use quorate_proto::books::{Row, RowKind, SignedAmount};

use super::{
    balances::{self, StoredTotal},
    batch, day_of, join_selector, lookup_key, split_selector, take_amount,
};
use crate::store::{
    StoreError,
    books::{KindSum, WalletTotal},
    sql::{self, Database, owned, params, to_sql},
};

const SELECT_ACCOUNTS: &str = "SELECT wallet, child, chain, address, asset, id, spendable, unexplained, block_listed_rows, latest \
     FROM book_account WHERE address_key IN ({keys})";

const SAVE_ACCOUNTS: &str = "INSERT INTO book_account (id, wallet, child, chain, address, asset, address_key, spendable, unexplained, \
     block_listed_rows, latest) VALUES {rows} ON CONFLICT (id) DO UPDATE SET spendable = excluded.spendable, \
     unexplained = excluded.unexplained, block_listed_rows = excluded.block_listed_rows, latest = excluded.latest";

const SAVE_TOTAL: &str = "INSERT INTO book_total (id, wallet, chain, asset, amount, at_deposit_addresses, held, unexplained, \
     unexplained_addresses) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT (id) DO UPDATE SET amount = excluded.amount, \
     at_deposit_addresses = excluded.at_deposit_addresses, held = excluded.held, unexplained = excluded.unexplained, \
     unexplained_addresses = excluded.unexplained_addresses";

const SAVE_DAY: &str = "INSERT INTO book_day (total, day_ms, kind, row_count, gains, losses) VALUES (?, ?, ?, ?, ?, ?) \
     ON CONFLICT (total, day_ms, kind) DO UPDATE SET row_count = excluded.row_count, gains = excluded.gains, losses = excluded.losses";

/// Whether a row enters the sums or leaves them.
#[derive(Clone, Copy)]
pub(super) enum Direction {
    Add,
    /// `earlier` is the number of its account's previous row.
    Remove {
        earlier: Option<i64>,
    },
}

impl Direction {
    fn apply(self, sum: &mut SignedAmount, amount: SignedAmount) {
        *sum = match self {
            Self::Add => sum.saturating_add(amount),
            Self::Remove { .. } => sum.saturating_sub(amount),
        };
    }

    const fn count(self, rows: &mut u64) {
        *rows = match self {
            Self::Add => rows.saturating_add(1),
            Self::Remove { .. } => rows.saturating_sub(1),
        };
    }

    /// Counts a row's amount as a gain or a loss.
    pub(super) fn tally(self, sum: &mut KindSum, amount: SignedAmount) {
        self.count(&mut sum.rows);
        self.apply(if amount.is_negative() { &mut sum.losses } else { &mut sum.gains }, amount);
    }
}

/// Reads the columns `kind, row_count, gains, losses` of a day.
pub(super) fn read_day(mut row: sql::Row) -> Result<KindSum, StoreError> {
    Ok(KindSum {
        kind: RowKind::from_name(&row.take::<String>(0)?),
        rows: row.take_u64(1)?,
        gains: take_amount(&mut row, 2)?,
        losses: take_amount(&mut row, 3)?,
    })
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct AccountKey {
    selector: String,
    chain: String,
    address: String,
    asset: String,
}

#[derive(Default)]
struct Account {
    id: i64,
    spendable: SignedAmount,
    unexplained: SignedAmount,
    block_listed_rows: u64,
    latest: Option<i64>,
    is_changed: bool,
}

/// The references of a row in the index.
pub(super) struct RowOwners {
    pub(super) total: i64,
    pub(super) account: i64,
    /// The account's last row before the change.
    pub(super) earlier: Option<i64>,
}

/// The sums that one page changes.
pub(super) struct RunningSums<'a> {
    db: &'a dyn Database,
    accounts: BTreeMap<AccountKey, Account>,
    /// By wallet, chain and asset.
    totals: BTreeMap<(&'a str, &'a str, &'a str), StoredTotal>,
    /// By total, day and kind.
    days: BTreeMap<(i64, i64, RowKind), KindSum>,
}

impl<'a> RunningSums<'a> {
    /// Reads the accounts of the rows that are about to be counted.
    pub(super) fn load(
        db: &'a dyn Database,
        rows: impl Iterator<Item = &'a Row>,
    ) -> Result<Self, StoreError> {
        let keys: BTreeSet<_> = rows.map(|row| lookup_key(&row.address)).collect();
        let mut accounts = BTreeMap::new();
        for mut row in batch::select(db, SELECT_ACCOUNTS, &Vec::from_iter(keys))? {
            let key = AccountKey {
                selector: join_selector(row.take(0)?, row.take(1)?),
                chain: row.take(2)?,
                address: row.take(3)?,
                asset: row.take(4)?,
            };
            let account = Account {
                id: row.take(5)?,
                spendable: take_amount(&mut row, 6)?,
                unexplained: take_amount(&mut row, 7)?,
                block_listed_rows: row.take_u64(8)?,
                latest: row.take(9)?,
                is_changed: false,
            };
            accounts.insert(key, account);
        }
        Ok(Self { db, accounts, totals: BTreeMap::new(), days: BTreeMap::new() })
    }

    /// Applies the row with this number to all its sums.
    pub(super) fn count(
        &mut self,
        row: &'a Row,
        number: i64,
        direction: Direction,
    ) -> Result<RowOwners, StoreError> {
        let StoredTotal { id: total_id, total } =
            match self.totals.entry((row.wallet_id(), &row.chain, &row.asset)) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(load_total(self.db, row, number)?),
            };

        let key = AccountKey {
            selector: row.wallet.clone(),
            chain: row.chain.clone(),
            address: row.address.clone(),
            asset: row.asset.clone(),
        };
        let account = self
            .accounts
            .entry(key)
            .or_insert_with(|| Account { id: number, ..Account::default() });
        let owners = RowOwners { total: *total_id, account: account.id, earlier: account.latest };
        account.is_changed = true;
        account.latest = match direction {
            Direction::Add => Some(number),
            Direction::Remove { earlier } => earlier,
        };
        change_balances(account, total, row, direction);

        let day_ms = to_sql(day_of(row.time_ms))?;
        let day = match self.days.entry((owners.total, day_ms, row.kind)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(load_day(self.db, owners.total, day_ms, row.kind)?),
        };
        direction.tally(day, row.amount);
        Ok(owners)
    }

    /// Writes the sums. The caller deletes the accounts and totals that have no row left.
    pub(super) fn save(self) -> Result<(), StoreError> {
        let mut accounts = Vec::new();
        for (key, account) in self.accounts {
            if !account.is_changed {
                continue;
            }
            let Some(latest) = account.latest else { continue };
            let (wallet, child) = split_selector(&key.selector);
            accounts.push(owned(params![
                account.id,
                wallet,
                child,
                key.chain,
                key.address,
                key.asset,
                lookup_key(&key.address),
                account.spendable.to_string(),
                account.unexplained.to_string(),
                to_sql(account.block_listed_rows)?,
                latest
            ]));
        }
        batch::insert(self.db, SAVE_ACCOUNTS, &accounts)?;

        for StoredTotal { id, total } in self.totals.into_values() {
            self.db.change(
                SAVE_TOTAL,
                params![
                    id,
                    total.wallet,
                    total.chain,
                    total.asset,
                    total.amount.to_string(),
                    total.at_deposit_addresses.to_string(),
                    total.held.to_string(),
                    total.unexplained.to_string(),
                    to_sql(total.unexplained_addresses)?
                ],
            )?;
        }

        for ((total, day_ms, kind), day) in self.days {
            let kind = kind.as_str();
            if day.rows == 0 {
                let sql = "DELETE FROM book_day WHERE total = ? AND day_ms = ? AND kind = ?";
                self.db.change(sql, params![total, day_ms, kind])?;
            } else {
                let gains = day.gains.to_string();
                let losses = day.losses.to_string();
                let rows = to_sql(day.rows)?;
                self.db.change(SAVE_DAY, params![total, day_ms, kind, rows, gains, losses])?;
            }
        }
        Ok(())
    }
}

fn change_balances(
    account: &mut Account,
    total: &mut WalletTotal,
    row: &Row,
    direction: Direction,
) {
    direction.apply(&mut total.amount, row.amount);
    if row.child().is_some() {
        direction.apply(&mut total.at_deposit_addresses, row.amount);
    }

    if row.kind == RowKind::Held {
        direction.apply(&mut total.held, row.amount);
    } else {
        direction.apply(&mut account.spendable, row.amount);
    }

    if row.kind == RowKind::Unexplained {
        // The total counts the accounts whose unexplained rows do not add up to zero.
        let was_counted = u64::from(!account.unexplained.is_zero());
        direction.apply(&mut account.unexplained, row.amount);
        direction.apply(&mut total.unexplained, row.amount);
        let others = total.unexplained_addresses.saturating_sub(was_counted);
        total.unexplained_addresses =
            others.saturating_add((!account.unexplained.is_zero()).into());
    }

    if row.has_mark("block_list") {
        direction.count(&mut account.block_listed_rows);
    }
}

/// Returns the total of a row, or a new one that has the row's number as its id.
fn load_total(db: &dyn Database, row: &Row, number: i64) -> Result<StoredTotal, StoreError> {
    let stored = balances::find_totals(db, Some(row.wallet_id()), Some(&row.asset))?;
    if let Some(known) = stored.into_iter().find(|known| known.total.chain == row.chain) {
        return Ok(known);
    }

    let total = WalletTotal {
        wallet: row.wallet_id().to_owned(),
        chain: row.chain.clone(),
        asset: row.asset.clone(),
        ..WalletTotal::default()
    };
    Ok(StoredTotal { id: number, total })
}

fn load_day(
    db: &dyn Database,
    total: i64,
    day_ms: i64,
    kind: RowKind,
) -> Result<KindSum, StoreError> {
    let sql = "SELECT kind, row_count, gains, losses FROM book_day WHERE total = ? AND day_ms = ? AND kind = ?";
    let stored = db.row(sql, params![total, day_ms, kind.as_str()])?;
    stored.map_or_else(|| Ok(KindSum { kind, ..KindSum::default() }), read_day)
}
