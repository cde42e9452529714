//! The books: the watcher's signed pages, and each wallet's totals.

use quorate_coordinator_engine::api::books::{self, BooksStatus};
use quorate_formats::statement::Unit;
use quorate_policy::{document::Document, id::WalletId};
use quorate_proto::{
    books::{ChainProgress, MAX_BATCH_PAGES, PageHash},
    v1::{Failure, FailureCode},
};
use serde::Serialize;
use serde_with::skip_serializing_none;
use utoipa::ToSchema;

use super::{Call, Form, Hex, ID, Parameter, Problem, Route, each, requests::WALLET};

const AFTER: Parameter = Parameter {
    name: "after",
    about: "Only the pages after the one with this hash. If the book lacks it, the answer is 404.",
    form: ID.form,
};
const PAGE_LIMIT: Parameter = Parameter {
    name: "limit",
    about: "Maximum pages in the answer; default 1,000. An answer has at most 2 MiB of pages.",
    form: Form::Number(1, MAX_BATCH_PAGES as u64),
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/books", pages)
            .named("listBookPages", "List the watcher's signed pages, oldest first")
            .with(&[AFTER, PAGE_LIMIT]),
        Route::get("/v1/books/totals", totals)
            .named("listWalletTotals", "List each wallet's balances, with its deposit addresses")
            .with(&[WALLET]),
    ]
}

/// A page of the books. docs/reference/books.md has its format and the checks that a reader makes.
#[derive(Serialize, ToSchema)]
struct SignedPage {
    /// JSON, as the exact text that the hash covers.
    page: String,
    /// Ed25519, by the watcher's guardian key over the page's hash.
    signature: Hex,
}

#[derive(Serialize, ToSchema)]
struct SignedPages {
    pages: Vec<SignedPage>,
    /// Whether the coordinator has later pages.
    has_more: bool,
}

/// The extent of the books on one chain.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
pub(super) struct BookProgress {
    chain: String,
    /// The last block before the books.
    opened_block: u64,
    /// The time of the first block in the books.
    opened_ms: u64,
    /// The last block whose transactions are booked.
    block: u64,
    block_hash: String,
    block_ms: u64,
    /// Every balance was compared with the chain at this block or later. Left out until then.
    reconciled_block: Option<u64>,
    reconciled_ms: Option<u64>,
}

impl From<ChainProgress> for BookProgress {
    fn from(progress: ChainProgress) -> Self {
        Self {
            chain: progress.chain,
            opened_block: progress.opened_block,
            opened_ms: progress.opened_ms,
            block: progress.block,
            block_hash: progress.block_hash,
            block_ms: progress.block_ms,
            reconciled_block: progress.reconciled_block,
            reconciled_ms: progress.reconciled_ms,
        }
    }
}

/// The newest page of the books.
#[derive(Serialize, ToSchema)]
struct NewestPage {
    watcher: String,
    /// The book's id. A new id means a gap in the books.
    book: String,
    number: u64,
    hash: Hex,
    /// The watcher's time. If it is over five minutes ago, the watcher is silent.
    issued_ms: u64,
    chains: Vec<BookProgress>,
}

impl From<BooksStatus> for NewestPage {
    fn from(status: BooksStatus) -> Self {
        Self {
            watcher: status.watcher,
            book: status.book,
            number: status.number,
            hash: Hex::of(&status.hash.to_bytes()),
            issued_ms: status.issued_ms,
            chains: each(status.chains),
        }
    }
}

/// The sum of a wallet's rows of one asset. Amounts are in base units, and can be negative.
#[derive(Serialize, ToSchema)]
struct WalletTotal {
    wallet: String,
    chain: String,
    asset: String,
    /// The balance of all its addresses.
    amount: String,
    /// The amount with its unit.
    amount_text: String,
    /// The part of `amount` at deposit addresses.
    at_deposit_addresses: String,
    /// The part of `amount` that cannot be spent.
    held: String,
    /// The part of `amount` whose cause was not found.
    unexplained: String,
    /// The number of addresses with an unexplained difference. Their differences can cancel out.
    unexplained_addresses: u64,
}

impl WalletTotal {
    fn new(policy: &Document, total: books::WalletTotal) -> Self {
        let unit = Unit::of_row(policy, &total.chain, &total.asset);
        Self {
            wallet: total.wallet,
            chain: total.chain,
            asset: total.asset,
            amount: total.amount.to_string(),
            amount_text: unit.text(total.amount),
            at_deposit_addresses: total.at_deposit_addresses.to_string(),
            held: total.held.to_string(),
            unexplained: total.unexplained.to_string(),
            unexplained_addresses: total.unexplained_addresses,
        }
    }
}

/// Totals from the coordinator's index of the books. They are not verified.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct WalletTotalList {
    items: Vec<WalletTotal>,
    /// The totals include at least this page. Left out if there are no books.
    newest_page: Option<NewestPage>,
}

async fn pages(call: Call) -> Result<SignedPages, Problem> {
    let after = call.bytes::<32>(&AFTER)?;
    let limit = call.number(&PAGE_LIMIT)?.unwrap_or(0);
    let found = call.calls.book_pages(after.map(PageHash::from), limit).await?;
    let pages = found.pages.into_iter().map(|signed| {
        let page = String::from_utf8(signed.page.into())
            .map_err(|_| Failure::new(FailureCode::Internal, "a stored page is not UTF-8"))?;
        Ok(SignedPage { page, signature: Hex(signed.signature) })
    });
    Ok(SignedPages { pages: pages.collect::<Result<_, Problem>>()?, has_more: found.has_more })
}

async fn totals(call: Call) -> Result<WalletTotalList, Problem> {
    let wallet = call.parsed(&WALLET, WalletId::parse)?.map(|id| id.to_string());
    let newest_page = call.calls.books_status().await?.map(NewestPage::from);
    let totals = call.calls.wallet_totals(wallet).await?;
    let policy = call.calls.active_policy()?;
    let items = totals.into_iter().map(|total| WalletTotal::new(policy.document(), total));
    Ok(WalletTotalList { items: items.collect(), newest_page })
}
