//! One page of a search. Its work is bounded whatever is asked and however many payments there are.
//!
//! Each condition has an index. The one whose next entries reach furthest back is read in order, and the others are looked up for each of
//! its entries. So one rare condition is enough to search everything at once. Where all are common and seldom hold together, the page says
//! how far it has come.

use std::collections::BTreeSet;

use policy::chain::Asset;

use super::{Database, Kind, StoreError};
use crate::store::{
    lists::Place,
    search::{Found, Search},
};

mod condition;
mod entry;
pub(super) mod index;
mod shown;
mod ways;

use condition::{Condition, Span};

/// Entries of indexes that one page looks up, about.
const WORK: usize = 16_000;

/// The indexes are chosen here. A server whose statistics are behind would read whole tables instead.
fn insist_on_indexes(db: &dyn Database) -> Result<(), StoreError> {
    match db.kind() {
        Kind::Sqlite => Ok(()),
        Kind::Postgres => db.run(
            "SET LOCAL enable_seqscan TO off; SET LOCAL enable_bitmapscan TO off; SET LOCAL enable_sort TO off; SET LOCAL jit TO off",
        ),
    }
}

/// Before every request of a moment: they are numbered from 1.
const fn start_of(created_ms: u64) -> Place {
    Place {
        created_ms,
        number: 0,
    }
}

pub(super) fn search(
    db: &dyn Database,
    search: &Search,
    known: &BTreeSet<Asset>,
) -> Result<Found, StoreError> {
    insist_on_indexes(db)?;
    let oldest = start_of(search.from_ms.unwrap_or(0));
    let end = start_of(search.until_ms.unwrap_or(u64::MAX));
    let before = search.after.map_or(end, |after| after.min(end));
    let from = oldest.max(index::reaches_back_to(db)?).min(before);
    let mut span = Span { from, before };
    let ways = ways::of(db, search, known)?;
    let conditions = ways.iter().map(Vec::len).sum();
    let reach = WORK.checked_div(conditions).unwrap_or(WORK);
    let limit = search.page_size();
    let mut places = BTreeSet::new();
    for way in &ways {
        if let Some((from, leader)) = furthest(db, way, span, reach)? {
            span.from = from;
            places.extend(leader.places(db, way, span, limit.saturating_add(1))?);
        }
    }
    let places: Vec<Place> = places.range(span.from..).rev().copied().collect();
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    let (payments, last) = shown::payments(db, places.get(..limit).unwrap_or(&places))?;
    let next = if last == places.last().copied() {
        (span.from > oldest).then_some(span.from)
    } else {
        last
    };
    let partial = next.is_some() && payments.len() < limit;
    Ok(Found {
        payments,
        next,
        partial,
    })
}

/// The condition whose next entries reach furthest back, and where to.
fn furthest<'w>(
    db: &dyn Database,
    way: &'w [Condition],
    span: Span,
    reach: usize,
) -> Result<Option<(Place, &'w Condition)>, StoreError> {
    let mut best: Option<(Place, &Condition)> = None;
    for condition in way {
        match condition.horizon(db, span, reach)? {
            Some(from) if from == span.from => return Ok(Some((from, condition))),
            Some(from) if best.is_none_or(|(known, _)| from < known) => {
                best = Some((from, condition));
            }
            _ => {}
        }
    }
    Ok(best)
}
