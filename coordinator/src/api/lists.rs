//! Which requests a caller wants to see, and the page that it gets.

use quorate_proto::v1::{self, Failure, FailureCode};

use super::LIST_BYTES;
use crate::{
    state::State,
    store::lists::{Page, Place, Query},
};

/// Requests on one page at most.
pub(crate) const MOST: u32 = 500;

/// Requests on a page that does not say how many.
pub(crate) const USUAL: u32 = 100;

fn malformed(message: &str, hint: &str) -> Failure {
    Failure::new(FailureCode::Malformed, message).hint(hint)
}

/// Reads what a caller asks for.
///
/// # Errors
/// `MALFORMED` for a word that is no state, for times of which the end comes first, and for a page that was never handed out.
pub(super) fn read(query: v1::ListRequestsQuery) -> Result<Query, Failure> {
    let state = (!query.state.is_empty()).then(|| {
        State::parse(&query.state)
            .ok_or_else(|| malformed("no such state", "use a state's name in lower case"))
    });
    let until_ms = match query.created_until_ms {
        0 => u64::MAX,
        until_ms => until_ms,
    };
    if query.created_from_ms > until_ms {
        let message = "created_until_ms is before created_from_ms";
        return Err(malformed(message, "name the earlier time first"));
    }
    let after = (!query.page.is_empty()).then(|| {
        Place::from_bytes(&query.page).ok_or_else(|| {
            malformed("page is not one that a list has named", "send `next_page` as it came")
        })
    });
    Ok(Query {
        state: state.transpose()?,
        wallet: (!query.wallet.is_empty()).then_some(query.wallet),
        from_ms: query.created_from_ms,
        until_ms,
        after: after.transpose()?,
        limit: match query.limit {
            0 => USUAL,
            limit => limit.min(MOST),
        },
        bytes: LIST_BYTES,
    })
}

/// The page as it is sent.
pub(super) fn show(page: Page) -> v1::RequestList {
    let next = page.next.map(|place| place.to_bytes().to_vec());
    v1::RequestList { requests: page.requests, next_page: next.unwrap_or_default().into() }
}
