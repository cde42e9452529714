//! Paginated request lists.

use quorate_proto::v1;

use crate::{connect::Client, error::Error, status::Status};

/// A filter for listing requests. The default matches all requests, newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Query {
    /// The name of a state; empty for any.
    pub state: String,
    /// A wallet id; empty for any.
    pub wallet: String,
    /// The earliest submission time (inclusive), in Unix milliseconds; zero for no bound.
    pub from_ms: u64,
    /// The latest submission time (exclusive), in Unix milliseconds; zero for no bound.
    pub until_ms: u64,
    /// The page size, at most 500; zero for the coordinator's default.
    pub limit: u32,
    /// The page token from [`Page::next`]; empty for the first page.
    pub page: Vec<u8>,
}

/// One page of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Page {
    /// The requests, newest first.
    pub requests: Vec<Status>,
    /// The token for [`Query::page`] of the next page. Empty on the last page.
    pub next: Vec<u8>,
}

impl Client {
    /// Returns one page of requests. New submissions do not shift later pages.
    ///
    /// # Errors
    /// [`Error::Retry`] if the coordinator is unavailable.
    pub async fn list_page(&self, query: &Query) -> Result<Page, Error> {
        let wanted = v1::ListRequestsQuery {
            state: query.state.clone(),
            wallet: query.wallet.clone(),
            limit: query.limit,
            page: query.page.clone().into(),
            created_from_ms: query.from_ms,
            created_until_ms: query.until_ms,
        };
        let answer = self.call(|mut api| async move { api.list_requests(wanted).await }).await?;
        let requests: Result<Vec<Status>, Error> =
            answer.requests.into_iter().map(Status::try_from).collect();
        page_of(query, requests?, answer.next_page.to_vec())
    }
}

/// Checks that a page is within the requested time range and that pagination makes progress.
fn page_of(query: &Query, requests: Vec<Status>, next: Vec<u8>) -> Result<Page, Error> {
    let within = |status: &Status| {
        let early = status.created_ms < query.from_ms;
        let late = query.until_ms != 0 && status.created_ms >= query.until_ms;
        !early && !late
    };
    if !requests.iter().all(within) {
        return Err(Error::wrong_answer("a request outside the time range"));
    }
    if requests.is_empty() && !next.is_empty() {
        return Err(Error::wrong_answer("an empty page that is not the last"));
    }
    Ok(Page { requests, next })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn at(created_ms: u64) -> Status {
        let status = v1::RequestStatus {
            request_id: vec![1; 32].into(),
            state: v1::RequestState::Released.into(),
            created_ms,
            ..Default::default()
        };
        Status::try_from(status).unwrap()
    }

    #[test]
    fn page_must_match_the_time_range_and_make_progress() {
        let query = Query { from_ms: 5, until_ms: 9, ..Query::default() };
        let next = vec![1; 16];
        let page = page_of(&query, vec![at(8), at(5)], next.clone()).unwrap();
        assert_eq!((page.requests.len(), page.next), (2, next.clone()));
        for outside in [4, 9] {
            let refused = page_of(&query, vec![at(outside)], Vec::new());
            assert_matches!(refused, Err(Error::Stop(_)));
        }
        assert_matches!(page_of(&query, Vec::new(), next), Err(Error::Stop(_)));
        assert!(page_of(&Query::default(), vec![at(0)], Vec::new()).is_ok());
    }
}
