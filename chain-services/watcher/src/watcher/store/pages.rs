//! The *pages* of the books: numbered lists of final rows, each with the hash of the page before
//! it.
//!
//! To *seal* a page is to fill and store it. A page also has the wallet keys that were *pinned*
//! (first seen) since the last one, and each chain's *progress*: the blocks through which it is
//! booked, and through which it is *reconciled* with the chain's balances. A watcher that loses its
//! journal recovers all this from the pages.

use quorate_chain_access::driver::Digest;
use quorate_chain_common::database::storage;
use quorate_policy::chain::Chain;
use quorate_proto::books::{
    BooksPage, ChainProgress, KeyPin, MAX_BATCH_BYTES, MAX_BATCH_PAGES, MAX_PAGE_BYTES, PageHash,
};

use super::{
    NO_VALUES, Stored, Tx, addresses, entries, execute, exists, finality,
    ledger::{self, LedgerExtent, UNKNOWN_HASH},
    named, passes, prepare, query_all, query_one, query_value, query_values, unsigned,
};

/// The most bytes of rows in a page. The rest is for keys and progress.
const MAX_ROW_BYTES: usize = MAX_PAGE_BYTES / 2;
/// The coordinator stores a page in one write, for which payments wait.
const MAX_ROWS: u32 = 250;
const MAX_KEYS: u32 = 500;
/// Selects up to `:limit` pinned keys that no page has yet.
const NEW_KEYS: &str =
    "SELECT wallet, key FROM wallet_key EXCEPT SELECT wallet, key FROM paged_key LIMIT :limit";

/// A page with its encoding's hash.
#[derive(Clone, Debug)]
pub(crate) struct SealedPage {
    pub(crate) page: BooksPage,
    pub(crate) hash: PageHash,
}

pub(crate) fn newest(tx: &Tx<'_>) -> Stored<Option<SealedPage>> {
    let select = "SELECT hash, content FROM page ORDER BY number DESC LIMIT 1";
    let stored: Option<(Digest, Vec<u8>)> = query_one(tx, select, NO_VALUES)?;
    let Some((hash, content)) = stored else { return Ok(None) };

    let page = BooksPage::decode(&content).map_err(storage)?;
    Ok(Some(SealedPage { page, hash: hash.into() }))
}

pub(crate) fn count(tx: &Tx<'_>) -> Stored<u64> {
    let select = "SELECT coalesce(max(number) + 1, 0) FROM page";
    Ok(query_value(tx, select, NO_VALUES)?.map_or(0, unsigned))
}

pub(crate) fn hash_at(tx: &Tx<'_>, number: u64) -> Stored<Option<PageHash>> {
    let select = "SELECT hash FROM page WHERE number = :number";
    Ok(query_value::<Digest>(tx, select, named![number])?.map(PageHash::from))
}

/// Returns the encoded pages from this number on that fit into one call.
pub(crate) fn batch(tx: &Tx<'_>, first: u64) -> Stored<Vec<Vec<u8>>> {
    let select = "SELECT content FROM page WHERE number >= :first ORDER BY number";
    let values = named![first];
    let mut statement = prepare(tx, select, values)?;
    let stored = statement.query_map(values.pairs, |columns| columns.get(0))?;

    let mut pages = Vec::new();
    let mut bytes = 0_usize;
    for page in stored.take(MAX_BATCH_PAGES) {
        let page: Vec<u8> = page?;
        bytes = bytes.saturating_add(page.len());
        if bytes > MAX_BATCH_BYTES {
            break;
        }
        pages.push(page);
    }
    Ok(pages)
}

/// Stores a page whose encoding is `content`, and that its keys are in a page.
pub(super) fn insert(tx: &Tx<'_>, page: &BooksPage, content: &[u8]) -> Stored<()> {
    let values = named![number = page.number, hash = PageHash::of(content).to_bytes(), content];
    execute(tx, "INSERT INTO page VALUES (:number, :hash, :content)", values)?;

    for KeyPin { wallet, key, .. } in &page.keys {
        let values = named![wallet, key = hex::decode(key).map_err(storage)?];
        execute(tx, "INSERT OR REPLACE INTO paged_key VALUES (:wallet, :key)", values)?;
    }
    Ok(())
}

/// Records that a page has the row with this number.
///
/// Its body is deleted, unless it is needed later: to release a coinbase output when it `matures`,
/// to search again for the cause of an unexplained row at `retry_ms`, or to notice by its block's
/// hash that the chain has replaced a deposit from contracts.
pub(super) fn mark_paged(tx: &Tx<'_>, number: i64) -> Stored<()> {
    let update = "UPDATE entry SET state = 'paged', announcement = NULL, \
            body = CASE \
                WHEN matures NOT NULL OR retry_ms NOT NULL OR body ->> 'block_hash' NOT NULL \
                THEN body ELSE NULL END \
        WHERE number = :number";
    execute(tx, update, named![number])
}

/// Returns whether a final row or a key is not yet in a page.
pub(crate) fn has_news(tx: &Tx<'_>) -> Stored<bool> {
    Ok(has_final_row(tx)? || exists(tx, NEW_KEYS, named![limit = 1_u32])?)
}

fn has_final_row(tx: &Tx<'_>) -> Stored<bool> {
    exists(tx, "SELECT 1 FROM entry WHERE state = 'final' LIMIT 1", NO_VALUES)
}

/// Fills an empty page with the new keys and the oldest final rows, and stores it.
pub(crate) fn seal(tx: &Tx<'_>, mut page: BooksPage) -> Stored<BooksPage> {
    add_new_keys(tx, &mut page)?;
    add_final_rows(tx, &mut page)?;
    update_progress(tx, &mut page)?;

    insert(tx, &page, &page.encode())?;
    Ok(page)
}

fn add_new_keys(tx: &Tx<'_>, page: &mut BooksPage) -> Stored<()> {
    let keys: Vec<(String, Vec<u8>)> = query_all(tx, NEW_KEYS, named![limit = MAX_KEYS])?;
    for (wallet, key) in keys {
        let mut pin = KeyPin::default();
        pin.wallet = wallet;
        pin.key = hex::encode(key);
        page.keys.push(pin);
    }
    Ok(())
}

fn add_final_rows(tx: &Tx<'_>, page: &mut BooksPage) -> Stored<()> {
    let select = "SELECT number, body FROM entry WHERE state = 'final' \
        ORDER BY number LIMIT :limit";
    let oldest: Vec<(i64, String)> = query_all(tx, select, named![limit = MAX_ROWS])?;

    let mut bytes = 0_usize;
    for (number, body) in oldest {
        bytes = bytes.saturating_add(body.len());
        if bytes > MAX_ROW_BYTES {
            break;
        }
        page.push_row(entries::decode_row(&body)?);
        mark_paged(tx, number)?;
    }
    Ok(())
}

/// Updates the progress of each chain whose first block is final. The page arrives with the
/// progress of the page before it.
///
/// A recovery resumes after the stated blocks, so no chain advances while final rows are left for
/// later pages. A chain that no page has stated yet then starts at the block before its books.
fn update_progress(tx: &Tx<'_>, page: &mut BooksPage) -> Stored<()> {
    let has_all_rows = !has_final_row(tx)?;

    let started = "SELECT chain FROM ledger WHERE final > opened";
    for chain_name in query_values::<String>(tx, started, NO_VALUES)? {
        let chain = Chain::parse(&chain_name).map_err(storage)?;
        let Some(extent) = ledger::extent(tx, chain)? else { continue };

        let stated_at = page.chains.iter().position(|stated| stated.chain == chain_name);
        if stated_at.is_some() && !has_all_rows {
            continue;
        }

        let mut progress = match stated_at {
            Some(position) => page.chains.remove(position),
            None => ChainProgress::default(),
        };
        progress.chain = chain_name;
        progress.opened_block = extent.opened;
        progress.opened_ms = extent.opened_ms;

        if has_all_rows {
            let complete = last_complete_block(tx, chain, extent)?;
            if stated_at.is_none() || complete > progress.block {
                set_booked_block(tx, chain, &mut progress, complete)?;
            }
            raise_reconciled_block(tx, chain, &mut progress)?;
        } else {
            set_booked_block(tx, chain, &mut progress, extent.opened)?;
        }
        progress.watched = addresses::highest_children(tx, chain)?;
        page.chains.push(progress);
    }

    page.chains.sort_by(|left, right| left.chain.cmp(&right.chain));
    Ok(())
}

/// Returns the last final block up to which no row is held back. A recovery must read the block of
/// such a row again; the later rows that pages have keep their ids, and are not booked twice.
fn last_complete_block(tx: &Tx<'_>, chain: Chain, extent: LedgerExtent) -> Stored<u64> {
    let Some(waiting) = finality::lowest_waiting_block(tx, chain, extent.final_height)? else {
        return Ok(extent.final_height);
    };
    Ok(ledger::height_before(tx, chain, waiting)?.unwrap_or(extent.opened))
}

/// States the block through which the pages have all rows. A skipped one has no hash or time.
fn set_booked_block(
    tx: &Tx<'_>,
    chain: Chain,
    progress: &mut ChainProgress,
    height: u64,
) -> Stored<()> {
    let hash = ledger::hash_at(tx, chain, height)?;
    let last_known_ms = progress.block_ms.max(progress.opened_ms);

    progress.block = height;
    progress.block_hash = hash.unwrap_or_else(|| UNKNOWN_HASH.to_owned());
    progress.block_ms = ledger::time_from(tx, chain, height)?.unwrap_or(last_known_ms);
    Ok(())
}

/// States the block through which the books are reconciled, unless an earlier page stated more.
fn raise_reconciled_block(tx: &Tx<'_>, chain: Chain, progress: &mut ChainProgress) -> Stored<()> {
    if let Some(height) = passes::advance_reconciled(tx, chain, progress.block)?
        && progress.reconciled_block.is_none_or(|stated| height > stated)
    {
        progress.reconciled_block = Some(height);
        progress.reconciled_ms = ledger::time_from(tx, chain, height)?;
    }
    Ok(())
}

/// Moves the pages from number `first` on back to the present if they are dated in the future,
/// because the coordinator refuses such pages. Nobody else may have them yet.
///
/// The pages after a changed one get its new hash, and each page stays later than the one before
/// it.
pub(crate) fn redate(tx: &Tx<'_>, first: u64, now_ms: u64) -> Stored<()> {
    let mut previous_hash = None;
    let mut earliest_ms = 0;

    // The page before `first` is read only for its hash and its time.
    for number in first.saturating_sub(1)..count(tx)? {
        let select = "SELECT content FROM page WHERE number = :number";
        let Some(mut content) = query_value::<Vec<u8>>(tx, select, named![number])? else {
            return Err(storage("a page is missing"));
        };
        let mut page = BooksPage::decode(&content).map_err(storage)?;

        if number >= first && (page.issued_ms > now_ms || page.previous != previous_hash) {
            page.previous = previous_hash;
            page.issued_ms = page.issued_ms.min(now_ms).max(earliest_ms);
            content = page.encode();

            let values = named![number, hash = PageHash::of(&content).to_bytes(), content];
            let update = "UPDATE page SET hash = :hash, content = :content WHERE number = :number";
            execute(tx, update, values)?;
        }

        previous_hash = Some(PageHash::of(&content));
        earliest_ms = page.issued_ms.saturating_add(1);
    }
    Ok(())
}
