//! Tests of paginated request lists.

use std::sync::Arc;

use coordinator::{
    state::State,
    store::{
        NewRequest, Reach, RequestId, Store,
        lists::{Page, Query},
    },
};

use super::{Backend, approve, id, new, wait};

const COUNT: u32 = 12;

/// Submits three requests per millisecond. Every second is for wallet `cold`, and every third
/// waits.
async fn fill(store: &Arc<Store>) {
    for number in 0..COUNT {
        let wallet = wallet_of(number).into();
        let request = NewRequest { wallet, ..new(number) };
        let judge = if waits(number) { wait() } else { approve(1) };
        let stored = store.submit(request, judge, Reach::Sign, at_ms(number));
        stored.await.expect("stored");
    }
}

fn at_ms(number: u32) -> u64 {
    100 + u64::from(number / 3)
}

fn wallet_of(number: u32) -> &'static str {
    if number.is_multiple_of(2) { "cold" } else { "hot" }
}

fn waits(number: u32) -> bool {
    number.is_multiple_of(3)
}

fn ids(page: &Page) -> Vec<RequestId> {
    let ids = page.requests.iter().map(|status| {
        let id = <[u8; 32]>::try_from(status.request_id.as_ref());
        RequestId::from_bytes(id.expect("32 bytes"))
    });
    ids.collect()
}

pub(super) async fn pages_list_every_request_once_for_any_filter(backend: &impl Backend) {
    let store = backend.open();
    fill(&store).await;
    for wallet in [None, Some("cold"), Some("hot"), Some("none")] {
        for state in [None, Some(State::Announced), Some(State::Signing)] {
            for (from_ms, until_ms) in [(0, u64::MAX), (101, 103), (103, 101)] {
                let wanted = |number: &u32| {
                    wallet.is_none_or(|wallet| wallet == wallet_of(*number))
                        && state.is_none_or(|state| (state == State::Announced) == waits(*number))
                        && (from_ms..until_ms).contains(&at_ms(*number))
                };
                let expected: Vec<_> = (0..COUNT).rev().filter(wanted).map(id).collect();
                let mut query = Query {
                    state,
                    wallet: wallet.map(str::to_owned),
                    from_ms,
                    until_ms,
                    limit: 2,
                    ..Query::default()
                };
                let mut found = Vec::new();
                loop {
                    let page = store.page(query.clone()).await.expect("read");
                    assert!(page.requests.len() <= 2);
                    found.extend(ids(&page));
                    query.after = page.next;
                    if page.next.is_none() {
                        break;
                    }
                }
                assert_eq!(found, expected, "{query:?}");
            }
        }
    }
}

pub(super) async fn a_page_holds_at_least_one_request_and_its_cursor_is_stable(
    backend: &impl Backend,
) {
    let store = backend.open();
    fill(&store).await;
    let first = Query { bytes: 0, ..Query::default() };
    let page = store.page(first.clone()).await.expect("read");
    assert_eq!(ids(&page), [id(11)]);
    assert_eq!(page.requests[0].wallet, "hot");
    store.submit(new(20), approve(1), Reach::Sign, 900).await.expect("stored");
    let next = Query { after: page.next, ..first };
    let page = store.page(next).await.expect("read");
    assert_eq!(ids(&page), [id(10)], "a newer request does not shift the page");
    let all = store.page(Query::default()).await.expect("read");
    assert_eq!((all.requests.len(), all.next), (13, None));
}
