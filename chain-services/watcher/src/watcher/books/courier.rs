//! Signs the journal's pages and sends them to the coordinator, again if that has lost them.
//!
//! The *journal* is the watcher's database. A *page* is a numbered batch of the books' rows, and
//! names the hash of the page before it.

use std::time::Duration;

use quorate_chain_access::time::now_ms;
use quorate_chain_common::cluster::{Cluster, RETRY_PAUSE};
use quorate_client::{Ask, Error, Fix};
use quorate_io::backoff::Backoff;
use quorate_proto::{
    books::PageHash,
    v1::{NewestPage, PagesQuery, SignedPage, SignedPages},
};

use crate::watcher::{
    StepError, Task, Wait, Watcher,
    store::{Stored, pages},
};

/// The pauses after failures. A coordinator that keeps another watcher's books refuses every call.
const BACKOFF: Backoff = Backoff::new(RETRY_PAUSE, Duration::from_secs(30));

/// The task that sends pages.
#[derive(Default)]
pub(crate) struct Courier {
    /// The number of pages that the coordinator has; `None` if that must be found out.
    delivered: Option<u64>,
}

impl Task for Courier {
    fn name(&self) -> String {
        "delivery of the books".to_owned()
    }

    /// Sends the next batch of pages.
    async fn step(&mut self, watcher: &Watcher) -> Result<Wait, StepError> {
        // The count is taken, so that it is found out anew after any failure.
        let first = match self.delivered.take() {
            Some(count) => count,
            None => count_delivered(watcher).await?,
        };

        let unsigned = watcher.database.transact(move |tx| pages::batch(tx, first)).await?;
        let mut batch = Vec::new();
        let mut last_hash = None;
        let mut next = first;
        for page in unsigned {
            let hash = PageHash::of(&page).to_bytes();
            let signature = watcher.cluster.sign_hash(hash).await?.to_vec().into();
            batch.push(SignedPage { page: page.into(), signature });
            last_hash = Some(hash);
            next = next.saturating_add(1);
        }
        let Some(last_hash) = last_hash else {
            self.delivered = Some(first);
            return Ok(Wait::ForChange);
        };

        let answer = append(&watcher.cluster, batch).await;
        if matches!(answer, Err(Error::Ask(Ask::Approvals { .. }))) {
            // The client reports the coordinator's code `NotYet` as this error. It refuses a page
            // that is dated in the future, because it was made while the clock was ahead.
            watcher.database.transact(move |tx| pages::redate(tx, first, now_ms())).await?;
        }
        let newest = answer?;
        if *newest.hash != last_hash {
            // The coordinator has lost earlier pages, so the next step counts them anew.
            return Ok(Wait::For(RETRY_PAUSE));
        }

        self.delivered = Some(next);
        Ok(Wait::None)
    }

    fn retry_pause(&self, previous: Duration, error: &StepError) -> Duration {
        match error {
            StepError::Cluster(Error::Retry(_)) => BACKOFF.first(),
            _ => BACKOFF.after(previous),
        }
    }
}

/// Returns the number of the journal's pages that the coordinator has.
async fn count_delivered(watcher: &Watcher) -> Result<u64, StepError> {
    // Appending nothing asks for the coordinator's newest page. Without one, the hash is empty.
    let newest = append(&watcher.cluster, Vec::new()).await?;
    if newest.hash.is_empty() {
        return Ok(0);
    }

    let own_hash = own_hash_at(watcher, newest.number).await?;
    if own_hash.is_some_and(|hash| hash.to_bytes() == *newest.hash) {
        return Ok(newest.number.saturating_add(1));
    }
    count_common_pages(watcher).await
}

/// Returns the number of pages before the point at which the journal's and the coordinator's have
/// forked, by bisection.
async fn count_common_pages(watcher: &Watcher) -> Result<u64, StepError> {
    let mut low = 0;
    let mut high = watcher.database.transact(pages::count).await?;

    while low < high {
        let middle = u64::midpoint(low, high);
        let hash = own_hash_at(watcher, middle).await?;
        // The coordinator lists the pages after a hash only if it has the page with that hash.
        match pages_after(&watcher.cluster, hash, 1).await {
            Ok(_) => low = middle.saturating_add(1),
            Err(Error::Fix(Fix::Unknown { .. })) => high = middle,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(low)
}

async fn own_hash_at(watcher: &Watcher, number: u64) -> Stored<Option<PageHash>> {
    watcher.database.transact(move |tx| pages::hash_at(tx, number)).await
}

async fn append(cluster: &Cluster, pages: Vec<SignedPage>) -> Result<NewestPage, Error> {
    let mut service = cluster.client.books_api();
    let call = service.append_pages(SignedPages { pages, has_more: false });
    cluster.client.with_extended_timeout(Duration::ZERO, call).await
}

/// Returns the coordinator's pages after the one with this hash, or from the first. A limit of zero
/// stands for as many as fit.
pub(super) async fn pages_after(
    cluster: &Cluster,
    after: Option<PageHash>,
    limit: u32,
) -> Result<SignedPages, Error> {
    let after = after.map(|hash| hash.to_bytes().to_vec()).unwrap_or_default().into();
    let mut service = cluster.client.books_api();
    let call = service.list_pages(PagesQuery { after, limit });
    cluster.client.with_extended_timeout(Duration::ZERO, call).await
}
