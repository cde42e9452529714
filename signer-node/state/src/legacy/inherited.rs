//! Limit data that earlier builds stored when a key changed its committee.
//!
//! In those builds each member had its own share of every limit, and inherited a share of the
//! previous members' spending. A reshare no longer affects limits, but inherited spending in older
//! stores counts until it is outside every window.
//!
//! A `Joined` row says that a reshare changed the committee. The `Inherited` row for the same key
//! and position has the spending, if the previous members reported it. Each amount becomes a
//! reservation of `1/threshold` of it, as if this node had been one of its signers.

use std::collections::BTreeMap;

use quorate_core::id::KeyId;
use quorate_policy::amount::Amount;
use quorate_policy::chain::{Address, Asset, Chain};
use quorate_policy::id::WalletId;
use quorate_policy::ledger::ScopeKey;
use quorate_policy::quota_share::QuotaShare;
use quorate_policy::reservations::{QuotaReservation, Share};

use super::ledger::lowest_threshold;
use crate::codec::{Malformed, Reader};
use crate::keyring::Keyring;
use crate::keyring::record::{SharingPosition, SharingRecord};
use crate::limits::ledger::Ledger;
use crate::rows::{RowError, StoredRows, Table, damaged_row};
use crate::time::WitnessedTime;

const BAD: Malformed = Malformed("totals");

/// The inheritance of one sharing: the time up to which it was spent, and the spending if it was
/// reported.
type Inheritance = (WitnessedTime, Option<Vec<QuotaReservation>>);

/// Adds the inherited spending to the ledger. Where it was not reported, or not by destination, the
/// ledger counts it as unknown.
pub(crate) fn load_inherited_spending<S>(
    ledger: &mut Ledger,
    contents: &dyn StoredRows,
    keyring: &Keyring<S>,
) -> Result<(), RowError> {
    let mut joined: BTreeMap<(KeyId, SharingPosition), Inheritance> = BTreeMap::new();
    for row in contents.rows(Table::Sharings) {
        let damaged = damaged_row(Table::Sharings, row);
        match SharingRecord::decode(&row.body).map_err(&damaged)? {
            SharingRecord::Joined { key, position, before_ms } => {
                joined.insert((key, position), (WitnessedTime::from_ms(before_ms), None));
            }
            SharingRecord::Inherited { key, position, totals } => {
                let threshold = lowest_threshold(keyring, &key);
                let reported = decode(&totals, threshold).map_err(&damaged)?;
                if let Some((_, reservations)) = joined.get_mut(&(key, position)) {
                    *reservations = reported;
                }
            }
            _ => {}
        }
    }

    let mut inherited = Vec::new();
    // A key's last inheritance covers all earlier spending.
    let latest: BTreeMap<KeyId, _> =
        joined.into_iter().map(|((key, _), inheritance)| (key, inheritance)).collect();
    for (joined_at, reservations) in latest.into_values() {
        match reservations {
            Some(reservations) => inherited.extend(reservations),
            None => ledger.mark_unknown_before(joined_at),
        }
    }
    ledger.inherit(inherited);
    Ok(())
}

/// Decodes the totals of each scope: a list of times with amounts and request counts. Returns
/// `None` if there was spending but none is listed by destination.
fn decode(bytes: &[u8], threshold: u16) -> Result<Option<Vec<QuotaReservation>>, Malformed> {
    let mut reader = Reader::new("totals", bytes);
    let mut reservations: BTreeMap<u64, QuotaReservation> = BTreeMap::new();
    let mut has_spending = false;
    let mut has_destinations = false;
    for bytes in reader.list()? {
        let mut reader = Reader::new("totals", bytes);
        let scope = decode_scope(&mut reader)?;
        has_destinations |= matches!(scope, ScopeKey::Destination { .. });
        for bytes in reader.list()? {
            let mut reader = Reader::new("totals", bytes);
            let at_ms = reader.u64()?;
            let amount = Amount::from_be_bytes(reader.array()?);
            let count = Amount::from_u64(reader.u64()?);
            reader.finish()?;

            let reservation = reservations.entry(at_ms).or_default();
            reservation.at_ms = at_ms;
            let share = Share {
                amounts: QuotaShare::of(amount, threshold),
                requests: QuotaShare::of(count, threshold),
            };
            reservation.shares.insert(scope.to_string(), share);
            has_spending = true;
        }
        reader.finish()?;
    }
    reader.finish()?;

    if has_spending && !has_destinations {
        return Ok(None);
    }
    Ok(Some(reservations.into_values().collect()))
}

/// `u8 kind | wallet or chain | destination | asset`, empty where there is none.
fn decode_scope(reader: &mut Reader<'_>) -> Result<ScopeKey, Malformed> {
    let kind = reader.u8()?;
    let wallet_or_chain = reader.text()?;
    let to = reader.text()?;
    let asset = reader.text()?;

    let optional_asset = |text: &str| match text {
        "" => Ok(None),
        text => Asset::parse(text).map(Some).map_err(|_| BAD),
    };
    let chain = || Chain::parse(&wallet_or_chain).map_err(|_| BAD);
    Ok(match (kind, to.as_str()) {
        (1, "") => ScopeKey::Asset { chain: chain()?, asset: optional_asset(&asset)?.ok_or(BAD)? },
        (2, to) => ScopeKey::Destination {
            chain: chain()?,
            to: Address::parse(to).map_err(|_| BAD)?,
            asset: optional_asset(&asset)?,
        },
        (3, "") => ScopeKey::Wallet {
            wallet: WalletId::parse(&wallet_or_chain).map_err(|_| BAD)?,
            asset: optional_asset(&asset)?,
        },
        _ => return Err(BAD),
    })
}
