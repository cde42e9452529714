//! Reads the indexed columns of payments.

use std::collections::BTreeMap;

use quorate_policy::chain::{Address, Asset, Chain, Kind};

use crate::{
    state::State,
    store::{
        StoreError,
        lists::ListCursor,
        search::{Payment, PaymentStatus, Transfer, terms},
        sql::{Database, Param, Row},
        steps::pages::clamped,
    },
    transfer_machine::TransferState,
};

/// Payments read by one statement.
const CHUNK: usize = 50;

/// A page takes no further payment once it has this many transfers.
const MAX_TRANSFERS: u64 = 4_000;

const UNREADABLE: StoreError = StoreError::Damaged("an indexed payment cannot be read");

const PAYMENTS: &str = "SELECT number, transfers, payment.id, state, wallet, chain, initiator, idempotency_key, note, created_ms, updated_ms, \
     expires_ms, (SELECT transfer.state FROM transfer WHERE transfer.id = payment.id) FROM payment JOIN request ON request.id = payment.id";

const SELECT_TRANSFERS: &str =
    "SELECT number, ordinal, kind, asset, recipient, amount FROM payment_transfer";

/// Returns the payments at these positions, as many as fit on a page, and the last position read.
pub(super) fn payments(
    db: &dyn Database,
    places: &[ListCursor],
) -> Result<(Vec<Payment>, Option<ListCursor>), StoreError> {
    let mut payments = BTreeMap::new();
    let mut transfer_counts = BTreeMap::new();
    for mut row in rows(db, PAYMENTS, places)? {
        let number = row.take_u64(0)?;
        transfer_counts.insert(number, row.take_u64(1)?);
        payments.insert(number, payment(row)?);
    }

    let mut taken = Vec::new();
    let mut transfers_left = MAX_TRANSFERS;
    for place in places {
        taken.push(*place);
        let count = transfer_counts.get(&place.number).copied().unwrap_or(0);
        transfers_left = transfers_left.saturating_sub(count);
        if transfers_left == 0 {
            break;
        }
    }

    // The map sorts the transfers of each payment by their ordinals.
    let mut transfers = BTreeMap::new();
    for mut row in rows(db, SELECT_TRANSFERS, &taken)? {
        transfers.insert((row.take_u64(0)?, row.take_u64(1)?), transfer(row)?);
    }
    for ((number, _), transfer) in transfers {
        payments.get_mut(&number).ok_or(UNREADABLE)?.transfers.push(transfer);
    }

    // A request that came after the search began is not indexed yet.
    let found = taken.iter().filter_map(|place| payments.remove(&place.number));
    Ok((found.collect(), taken.last().copied()))
}

fn rows(db: &dyn Database, select: &str, places: &[ListCursor]) -> Result<Vec<Row>, StoreError> {
    let numbers = places.iter().map(|place| Param::Number(clamped(place.number)));
    let mut rows = Vec::new();
    let select = format!("{select} WHERE number");
    for_each_row(db, &select, &Vec::from_iter(numbers), |row| {
        rows.push(row);
        Ok(())
    })?;
    Ok(rows)
}

/// Runs `{select} IN (values)` in chunks of one size, so that only one statement is prepared.
pub(super) fn for_each_row(
    db: &dyn Database,
    select: &str,
    values: &[Param<'_>],
    mut take: impl FnMut(Row) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let sql = format!("{select} IN ({})", ["?"; CHUNK].join(", "));
    for chunk in values.chunks(CHUNK) {
        let mut chunk = chunk.to_vec();
        chunk.resize(CHUNK, Param::Null);
        db.rows(&sql, &chunk)?.into_iter().try_for_each(&mut take)?;
    }
    Ok(())
}

fn payment(mut row: Row) -> Result<Payment, StoreError> {
    let state = State::parse(&row.take::<String>(3)?).ok_or(UNREADABLE)?;
    let transfer = row.take::<Option<String>>(12)?;
    let transfer =
        transfer.map(|name| TransferState::parse(&name).ok_or(UNREADABLE)).transpose()?;
    Ok(Payment {
        id: row.take(2)?,
        state,
        status: PaymentStatus::of(state, transfer),
        wallet: row.take(4)?,
        chain: Chain::parse(&row.take::<String>(5)?).ok(),
        initiator: row.take(6)?,
        idempotency_key: row.take(7)?,
        note: row.take(8)?,
        created_ms: row.take_u64(9)?,
        updated_ms: row.take_u64(10)?,
        expires_ms: row.take_u64(11)?,
        transfers: Vec::new(),
        approvers: Vec::new(),
        versions: Vec::new(),
        conflicts_with: Vec::new(),
    })
}

fn transfer(mut row: Row) -> Result<Transfer, StoreError> {
    Ok(Transfer {
        kind: Kind::parse(&row.take::<String>(2)?).map_err(|_| UNREADABLE)?,
        asset: Asset::parse(&row.take::<String>(3)?).map_err(|_| UNREADABLE)?,
        to: Address::parse(&row.take::<String>(4)?).map_err(|_| UNREADABLE)?,
        amount: terms::amount(&row.take::<Vec<u8>>(5)?).ok_or(UNREADABLE)?,
    })
}
