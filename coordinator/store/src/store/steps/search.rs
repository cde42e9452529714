//! Computes one page of a search, with bounded work for any query and any number of payments.
//!
//! A search has several *ways* to match, each a set of conditions. A *place* is a position in the
//! list of all requests.
//!
//! Each condition has an index. The one whose next entries reach furthest back, the *leader*, is
//! scanned in order, and the other conditions are looked up for each entry. One rare condition is
//! therefore enough to search all payments at once. If all conditions are common but rarely hold
//! together, the page is partial and returns a cursor.

use std::{collections::BTreeSet, rc::Rc};

use quorate_policy::chain::Asset;

use super::{Database, Kind, StoreError};
use crate::store::{
    lists::ListCursor,
    search::{Found, Search},
};

mod condition;
mod entry;
mod groups;
pub(in crate::store) mod index;
mod member;
pub(in crate::store) mod paid;
mod shown;
mod ways;

use condition::{Condition, CursorRange};
use groups::Groups;
use member::Member;

/// Approximate maximum number of index entries read per page.
const MAX_ENTRIES: usize = 16_000;

/// Forces index scans. With stale statistics, PostgreSQL would scan whole tables instead.
fn insist_on_indexes(db: &dyn Database) -> Result<(), StoreError> {
    match db.kind() {
        Kind::Sqlite => Ok(()),
        Kind::Postgres => db.run(
            "SET LOCAL enable_seqscan TO off; SET LOCAL enable_bitmapscan TO off; SET LOCAL enable_sort TO off; SET LOCAL jit TO off",
        ),
    }
}

/// Returns the cursor before every request with this time; rows are numbered from 1.
const fn start_of(created_ms: u64) -> ListCursor {
    ListCursor { created_ms, number: 0 }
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
    let from = oldest.max(index::progress(db)?.back_to).min(before);
    let mut range = CursorRange { from, before };

    let ways = ways::of(db, search, known)?;
    let conditions = ways.iter().map(Vec::len).sum();
    let max_rows = MAX_ENTRIES.checked_div(conditions).unwrap_or(MAX_ENTRIES);
    let limit = search.page_size();
    let mut places = BTreeSet::new();
    for way in &ways {
        if let Some((from, leader)) = choose_leader(db, way, range, max_rows)? {
            // The page covers only the part of the range that every way has scanned.
            range.from = from;
            places.extend(leader.places(db, way, range, limit.saturating_add(1))?);
        }
    }

    let places: Vec<ListCursor> = places.range(range.from..).rev().copied().collect();
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    let (requests, last_read) = shown::payments(db, places.get(..limit).unwrap_or(&places))?;
    let next = if last_read != places.last().copied() {
        last_read
    } else if range.from > oldest {
        // All matches are shown, but the scan has not reached the start of the period.
        Some(range.from)
    } else {
        None
    };
    let partial = next.is_some() && requests.len() < limit;

    let mut groups = Groups::new(db);
    let mut payments = Vec::new();
    let mut places = Vec::new();
    for member in groups.load(requests)? {
        let place = member.place;
        if let Some(listed) = listed_as(db, search, &ways, &mut groups, member)? {
            payments.push(groups.describe(&listed)?);
            places.push(place);
        }
    }
    Ok(Found { payments, next, partial, places })
}

/// Returns the request to list for one that matches a search: itself, its primary version, or none.
///
/// State, status and time filters apply to the primary version, so a payment is in one export only.
/// A text that matches only other versions finds the payment once, at the position of the oldest of
/// them.
fn listed_as(
    db: &dyn Database,
    search: &Search,
    ways: &[Vec<Condition>],
    groups: &mut Groups<'_>,
    member: Rc<Member>,
) -> Result<Option<Rc<Member>>, StoreError> {
    if !search.group_versions {
        return Ok(Some(member));
    }
    let primary = groups.primary(&member)?;
    if primary.is_attempt && member.is_attempt {
        return Ok(None);
    }

    // A replacement that waits for approval must be found among the waiting requests.
    let state = search.state.or_else(|| search.status?.raw);
    if primary.place == member.place || state.is_some_and(|state| !state.is_final()) {
        return Ok(Some(member));
    }

    let period = search.from_ms.unwrap_or(0)..search.until_ms.unwrap_or(u64::MAX);
    if search.text.is_none()
        || state.is_some_and(|state| state != primary.payment.state)
        || !period.contains(&primary.place.created_ms)
    {
        return Ok(None);
    }

    for version in groups.versions(&member)? {
        let is_preferred = version.place == primary.place || version.place < member.place;
        if is_preferred
            && period.contains(&version.place.created_ms)
            && matches_at(db, ways, version.place)?
        {
            return Ok(None);
        }
    }
    Ok(Some(primary))
}

/// Returns whether the request at a position meets all conditions of any of the `ways`.
fn matches_at(
    db: &dyn Database,
    ways: &[Vec<Condition>],
    place: ListCursor,
) -> Result<bool, StoreError> {
    let before = ListCursor { number: place.number.saturating_add(1), ..place };
    let range = CursorRange { from: place, before };
    for way in ways {
        if let Some(leader) = way.iter().find(|condition| condition.is_ordered)
            && !leader.places(db, way, range, 1)?.is_empty()
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the position that the next entries of the leader reach, and the leader.
fn choose_leader<'w>(
    db: &dyn Database,
    way: &'w [Condition],
    range: CursorRange,
    max_rows: usize,
) -> Result<Option<(ListCursor, &'w Condition)>, StoreError> {
    let mut best: Option<(ListCursor, &Condition)> = None;
    for condition in way {
        match condition.scan_bound(db, range, max_rows)? {
            Some(from) if from == range.from => return Ok(Some((from, condition))),
            Some(from) if best.is_none_or(|(known, _)| from < known) => {
                best = Some((from, condition));
            }
            _ => {}
        }
    }
    Ok(best)
}
