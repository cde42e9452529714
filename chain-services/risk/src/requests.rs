//! Reads past requests from the coordinator.

use quorate_client::{Client, Error, State, Status, list::Query};

/// The maximum number of requests that are read at once or kept in memory.
pub(super) const MAX_REQUESTS: usize = 1_000_000;
const PAGE_SIZE: u32 = 500;

/// Visits the requests submitted from `from_ms` on, newest first, and reports their number after
/// each page. Returns `false` if it stopped at [`MAX_REQUESTS`].
pub(super) async fn scan(
    client: &Client,
    from_ms: u64,
    mut visit: impl FnMut(&Status),
    progress: impl Fn(usize),
) -> Result<bool, Error> {
    let mut query = Query::default();
    query.from_ms = from_ms;
    query.limit = PAGE_SIZE;

    let mut count = 0_usize;
    while count < MAX_REQUESTS {
        let page = client.list_page(&query).await?;
        page.requests.iter().for_each(&mut visit);
        count = count.saturating_add(page.requests.len());
        progress(count);
        if page.next.is_empty() {
            return Ok(true);
        }
        query.page = page.next;
    }
    Ok(false)
}

/// Returns the time of a request's release, if it is released.
pub(super) fn released_ms(status: &Status) -> Option<u64> {
    if status.state == State::Released { Some(status.updated_ms) } else { None }
}
