//! Merges requests and rows of the books into one list, newest first.
//!
//! Every entry has one position, and a page holds all entries between two positions. Paging
//! therefore neither skips nor repeats an entry, however unevenly the two sources advance.

use std::{cmp::Reverse, fmt};

use quorate_coordinator_engine::api::books::RowPosition;
use quorate_coordinator_store::store::lists::ListCursor;

/// Follows the cursor of a row, to tell it from that of a request.
const ROW_SUFFIX: &str = "r";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Row,
    Request,
}

/// A position in the list. As a cursor, it selects the entries below it. Within a millisecond,
/// requests are above rows, and the number 0 is below all entries of its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ListPosition {
    pub(super) time_ms: u64,
    source: Source,
    number: u64,
}

impl From<ListCursor> for ListPosition {
    fn from(ListCursor { created_ms, number }: ListCursor) -> Self {
        Self { time_ms: created_ms, source: Source::Request, number }
    }
}

impl From<RowPosition> for ListPosition {
    fn from(RowPosition { time_ms, number }: RowPosition) -> Self {
        Self { time_ms, source: Source::Row, number }
    }
}

impl ListPosition {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let row = text.strip_suffix(ROW_SUFFIX);
        let position = Self::from(ListCursor::from_bytes(&hex::decode(row.unwrap_or(text)).ok()?)?);
        Some(if row.is_some() { Self { source: Source::Row, ..position } } else { position })
    }

    /// Returns the cursor of the requests below this position.
    pub(super) const fn among_requests(self) -> ListCursor {
        match self.source {
            Source::Request => ListCursor { created_ms: self.time_ms, number: self.number },
            Source::Row => ListCursor { created_ms: self.time_ms, number: 0 },
        }
    }

    /// Returns the cursor of the rows below this position.
    pub(super) const fn among_rows(self) -> RowPosition {
        match self.source {
            Source::Request => RowPosition { time_ms: self.time_ms.saturating_add(1), number: 0 },
            Source::Row => RowPosition { time_ms: self.time_ms, number: self.number },
        }
    }
}

impl fmt::Display for ListPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = ListCursor { created_ms: self.time_ms, number: self.number }.to_bytes();
        let suffix = if self.source == Source::Row { ROW_SUFFIX } else { "" };
        write!(f, "{}{suffix}", hex::encode(bytes))
    }
}

/// All entries from a cursor down to `next`.
pub(super) struct ListPage<T> {
    pub(super) entries: Vec<(ListPosition, T)>,
    /// `None` at the end of the list.
    pub(super) next: Option<ListPosition>,
    /// Whether a search ended at its work limit before the page was full.
    pub(super) is_partial: bool,
}

impl<T> ListPage<T> {
    pub(super) const fn empty() -> Self {
        Self { entries: Vec::new(), next: None, is_partial: false }
    }

    /// Merges two pages that start at the same cursor. The result ends where the first of them
    /// does, because entries of that source may be missing below.
    pub(super) fn merge(self, other: Self, limit: usize) -> Self {
        let (mut page, longer) =
            if self.next >= other.next { (self, other) } else { (other, self) };
        let end = page.next;
        page.entries.extend(longer.entries.into_iter().filter(|(at, _)| Some(*at) >= end));
        page.entries.sort_by_key(|(at, _)| Reverse(*at));
        page.entries.dedup_by_key(|(at, _)| *at);
        page.is_partial &= page.entries.len() < limit;
        if page.entries.len() > limit {
            page.entries.truncate(limit);
            page.next = page.entries.last().map(|(at, _)| *at);
        }
        page
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads `scanned` entries of a source, of which those with an odd number match.
    fn read(below: impl Iterator<Item = ListPosition>, scanned: usize) -> ListPage<()> {
        let mut below = Vec::from_iter(below);
        below.sort_by_key(|at| Reverse(*at));
        let next = below.get(scanned.saturating_sub(1)).copied().filter(|_| below.len() > scanned);
        let matching = below.into_iter().take(scanned).filter(|at| at.number % 2 == 1);
        ListPage { entries: matching.map(|at| (at, ())).collect(), next, is_partial: false }
    }

    #[test]
    fn pages_list_every_entry_once_and_in_order() {
        let requests = Vec::from_iter((1..40).map(|n| ListCursor { created_ms: n / 3, number: n }));
        let rows = Vec::from_iter((0..60).map(|n| RowPosition { time_ms: n * n % 17, number: n }));
        let all = requests.iter().copied().map(ListPosition::from);
        let all = read(all.chain(rows.iter().copied().map(ListPosition::from)), 1_000).entries;
        for (limit, of_requests, of_rows) in [(1, 1, 1), (5, 5, 50), (5, 50, 2), (25, 3, 7)] {
            let (mut listed, mut after) = (Vec::new(), None::<ListPosition>);
            loop {
                let requests = requests.iter().copied();
                let requests =
                    requests.filter(|it| after.is_none_or(|at| *it < at.among_requests()));
                let rows = rows.iter().filter(|it| after.is_none_or(|at| **it < at.among_rows()));
                let page = read(requests.map(ListPosition::from), of_requests)
                    .merge(read(rows.copied().map(ListPosition::from), of_rows), limit);
                assert!(page.entries.len() <= limit);
                listed.extend(page.entries);
                let Some(next) = page.next else { break };
                after = ListPosition::parse(&next.to_string());
                assert_eq!(after, Some(next));
            }
            assert_eq!(listed, all);
        }
    }
}
