//! Converts queries and pages of requests from and to their wire types.

use quorate_coordinator_store::{
    state::State,
    store::lists::{ListCursor, Page, Query},
};
use quorate_proto::v1::{self, Failure};

use super::{LIST_BYTES, malformed, non_empty};

/// Maximum page size.
pub const MAX_PAGE: u32 = 500;

/// Default page size.
pub const DEFAULT_PAGE: u32 = 100;

/// Parses a list query.
///
/// # Errors
/// `MALFORMED` for an unknown state, a time range that ends before it starts, or an invalid page
/// token.
pub(super) fn read(query: v1::ListRequestsQuery) -> Result<Query, Failure> {
    let until_ms = match query.created_until_ms {
        0 => u64::MAX,
        until_ms => until_ms,
    };
    if query.created_from_ms > until_ms {
        let message = "created_until_ms is before created_from_ms";
        return Err(malformed(message, "swap the two times"));
    }

    let state = State::parse(&query.state);
    if state.is_none() && !query.state.is_empty() {
        return Err(malformed("no such state", "use a state's name in lower case"));
    }

    let after = ListCursor::from_bytes(&query.page);
    if after.is_none() && !query.page.is_empty() {
        return Err(malformed("page is not a valid page token", "send `next_page` unchanged"));
    }

    Ok(Query {
        state,
        wallet: non_empty(query.wallet),
        from_ms: query.created_from_ms,
        until_ms,
        after,
        limit: match query.limit {
            0 => DEFAULT_PAGE,
            limit => limit.min(MAX_PAGE),
        },
        bytes: LIST_BYTES,
    })
}

/// Converts a page to its wire type.
pub(super) fn show(page: Page) -> v1::RequestList {
    let next = page.next.map(|cursor| cursor.to_bytes().to_vec());
    v1::RequestList { requests: page.requests, next_page: next.unwrap_or_default().into() }
}
