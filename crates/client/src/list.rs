//! Lists of requests, page by page.

use quorate_proto::v1;

use crate::{
    connect::Client,
    error::{Error, Retry},
    status::Status,
};

/// Which requests to list. The default is all of them, the newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Query {
    /// Only those in this state, by its word; empty for any.
    pub state: String,
    /// Only those of this wallet; empty for any.
    pub wallet: String,
    /// Only those submitted at this moment or later, Unix milliseconds; zero for no bound.
    pub from_ms: u64,
    /// Only those submitted before this moment, Unix milliseconds; zero for no bound.
    pub until_ms: u64,
    /// At most so many on the page; zero for the coordinator's usual number. It gives no more than 500.
    pub limit: u32,
    /// Where an earlier page said that the list goes on; empty for its beginning.
    pub page: Vec<u8>,
}

/// One page of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Page {
    /// The requests, newest first.
    pub requests: Vec<Status>,
    /// Where the list goes on: [`Query::page`] of the next page. Empty on the last one.
    pub next: Vec<u8>,
}

impl Client {
    /// One page of requests. What is submitted meanwhile does not move later pages.
    ///
    /// # Errors
    /// [`Error::Retry`] when the service is not there, or is of an older build that cannot list by time.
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

/// Takes a page only if it is one that was asked for and leads on.
fn page_of(query: &Query, requests: Vec<Status>, next: Vec<u8>) -> Result<Page, Error> {
    let within = |status: &Status| {
        let early = status.created_ms < query.from_ms;
        let late = query.until_ms != 0 && status.created_ms >= query.until_ms;
        !early && !late
    };
    if !requests.iter().all(within) {
        let message = "the coordinator is of an older build, which cannot list by time".to_owned();
        return Err(Retry::Unavailable { message }.into());
    }
    if requests.is_empty() && !next.is_empty() {
        return Err(Error::wrong_answer("an empty page that is not the last"));
    }
    Ok(Page { requests, next })
}

#[cfg(test)]
mod tests {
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
    fn a_page_is_within_the_times_that_were_asked_for_and_leads_on() {
        let query = Query { from_ms: 5, until_ms: 9, ..Query::default() };
        let next = vec![1; 16];
        let page = page_of(&query, vec![at(8), at(5)], next.clone()).unwrap();
        assert_eq!((page.requests.len(), page.next), (2, next.clone()));
        for outside in [4, 9] {
            let refused = page_of(&query, vec![at(outside)], Vec::new());
            assert!(matches!(refused, Err(Error::Retry(_))), "{refused:?}");
        }
        assert!(matches!(page_of(&query, Vec::new(), next), Err(Error::Stop(_))));
        assert!(page_of(&Query::default(), vec![at(0)], Vec::new()).is_ok());
    }
}
