//! Fetches the pages that the journal has lost from the coordinator, and verifies them.
//!
//! The *journal* is the watcher's database. A *page* is a signed, numbered batch of the books'
//! rows, and names the hash of the page before it.

use quorate_chain_common::{
    cluster::{Cluster, RETRY_PAUSE},
    database::Database,
    service::RunError,
};
use quorate_client::Error;
use quorate_proto::{
    books::{BooksPage, PageHash},
    v1::SignedPage,
};

use super::courier::pages_after;
use crate::watcher::store::{
    pages::{self, SealedPage},
    recovery::{self, RecoveredPage},
};

/// The failed calls after which a watcher that has pages starts without the coordinator's.
const MAX_START_FAILURES: u32 = 10;
/// The limit that asks for as many pages as fit into an answer.
const NO_LIMIT: u32 = 0;

/// Takes back the pages that the coordinator has beyond the journal's.
///
/// A watcher without pages waits for the coordinator and refuses invalid pages, because new books
/// would leave a gap. With its own pages it only risks a fork, which matters less than the outflows
/// that go unseen meanwhile, so it starts without the coordinator's.
pub(crate) async fn recover(
    cluster: &Cluster,
    database: &Database,
    earlier_keys: &[[u8; 32]],
) -> Result<(), RunError> {
    let keys = [&[cluster.key.public_key()], earlier_keys].concat();
    let mut newest = database.transact(pages::newest).await?;
    let has_own_pages = newest.is_some();
    let mut failures = 0_u32;

    loop {
        let newest_hash = newest.as_ref().map(|sealed| sealed.hash);
        let batch = match pages_after(cluster, newest_hash, NO_LIMIT).await {
            Ok(answer) => answer.pages,
            Err(error @ Error::Retry(_)) if !has_own_pages || failures < MAX_START_FAILURES => {
                if failures == 0 {
                    tracing::warn!(%error, "failed to fetch the books; waiting");
                }
                failures = failures.saturating_add(1);
                tokio::time::sleep(RETRY_PAUSE).await;
                continue;
            }
            // The coordinator is older, or lacks the journal's newest page.
            Err(_) => return Ok(()),
        };

        let Some(first) = batch.first() else { return Ok(()) };
        // The coordinator keeps the books of one watcher only. Any other starts its own.
        if is_of_other_watcher(cluster, first) {
            return Ok(());
        }

        let verified = match verify_batch(cluster, &keys, &mut newest, &batch) {
            Ok(verified) => verified,
            Err(cause) if has_own_pages => {
                tracing::error!(cause, "ignoring the coordinator's newer pages");
                return Ok(());
            }
            Err(cause) => {
                return Err(RunError::Config(format!("cannot recover the books: {cause}")));
            }
        };

        database.transact(move |tx| recovery::import(tx, &verified)).await?;
        let page = newest.as_ref().map(|sealed| sealed.page.number);
        tracing::info!(page, "recovered pages from the coordinator");
    }
}

fn is_of_other_watcher(cluster: &Cluster, signed: &SignedPage) -> bool {
    BooksPage::decode(&signed.page).is_ok_and(|page| page.watcher != cluster.id)
}

/// Verifies pages that must follow `newest`, and makes the last of them the newest.
fn verify_batch(
    cluster: &Cluster,
    keys: &[[u8; 32]],
    newest: &mut Option<SealedPage>,
    batch: &[SignedPage],
) -> Result<Vec<RecoveredPage>, String> {
    let mut verified = Vec::new();
    for signed in batch {
        let sealed = verify(cluster, keys, newest.as_ref(), signed)?;
        verified.push(RecoveredPage { page: sealed.page.clone(), content: signed.page.to_vec() });
        *newest = Some(sealed);
    }
    Ok(verified)
}

/// Checks that a page follows `newest`, and that one of `keys` signed it.
fn verify(
    cluster: &Cluster,
    keys: &[[u8; 32]],
    newest: Option<&SealedPage>,
    signed: &SignedPage,
) -> Result<SealedPage, String> {
    let hash = PageHash::of(&signed.page);
    let page = BooksPage::decode(&signed.page).map_err(|error| error.to_string())?;

    let number = newest.map_or(0, |sealed| sealed.page.number.saturating_add(1));
    let previous = newest.map(|sealed| sealed.hash);
    if page.number != number
        || page.previous != previous
        || page.cluster_id != cluster.client.cluster_id()
    {
        return Err(format!("page {number} is missing or altered; check the coordinator"));
    }

    if !keys.iter().any(|key| hash.is_signed_by(&signed.signature, key)) {
        return Err(format!(
            "page {number} is not signed by this watcher's key; if the key has changed, list the \
            earlier public key in books.earlier_keys, and otherwise check the coordinator"
        ));
    }
    Ok(SealedPage { page, hash })
}
