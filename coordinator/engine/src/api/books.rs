//! The calls about the watcher's books, for gRPC, HTTP and the console.

use futures_util::future::BoxFuture;
pub use quorate_coordinator_store::store::books::{
    BooksStatus, KindSum, ListedRow, PaymentReference, RowFilter, RowList, RowPosition, SILENCE_MS,
    Statement, StatementQuery, WalletTotal,
};
use quorate_coordinator_store::{
    failure::from_store,
    store::{
        RequestId,
        books::{BalanceQuery, StatementCursor},
        transfers::{PageBounds, TransferPage, TransferStore},
    },
};
use quorate_policy::{chain::Asset, id::WalletId, wallet_selector::WalletSelector};
use quorate_proto::{
    books::{MAX_BATCH_BYTES, MAX_BATCH_PAGES, PageHash},
    v1::{AddressBalances, AddressBalancesQuery, Failure, FailureCode, SignedPages},
};

use super::{Calls, malformed, non_empty};
use crate::intake;

mod grpc;
mod pages;

/// The most rows or balances in one list.
pub const MAX_ROWS: u32 = 1_000;
/// The longest call, in bytes: the pages, each with its signature and framing.
pub const MAX_CALL: usize = MAX_BATCH_BYTES + MAX_BATCH_PAGES * 128;

fn invalid_cursor() -> Failure {
    malformed("invalid cursor", "send the cursor of the previous answer unchanged, or start again")
}

fn unknown_wallet() -> Failure {
    Failure::new(FailureCode::Unknown, "the policy has no such wallet").hint("list the wallets")
}

fn no_books() -> Failure {
    Failure::new(FailureCode::Unknown, "the coordinator has no books")
        .hint("run a watcher; see docs/guides/books.md")
}

/// Applies a bound to a limit. Zero means the most.
fn bounded(limit: u32, most: u32) -> u32 {
    if limit == 0 { most } else { limit.min(most) }
}

/// Parses `ID` or `ID/7`, and returns the wallet's id.
fn read_selector(text: &str) -> Result<&str, Failure> {
    match WalletSelector::parse(text) {
        Ok(selector) if selector.to_child.is_none() => Ok(selector.wallet),
        _ => Err(malformed(
            "invalid wallet",
            "write a wallet's id, or ID/7 for its deposit address 7",
        )),
    }
}

fn check_asset(text: &str) -> Result<(), Failure> {
    Asset::parse(text).map(drop).map_err(|error| malformed("invalid asset", &error.to_string()))
}

/// Checks a statement's scope, and returns the wallet's id.
fn check_statement(query: &StatementQuery) -> Result<&str, Failure> {
    check_asset(&query.asset)?;
    if query.from_ms > query.to_ms {
        return Err(malformed("the period ends before it starts", "check its two times"));
    }
    read_selector(&query.wallet)
}

impl Calls {
    fn books(&self) -> &TransferStore {
        self.api.engine.queries.transfer_store()
    }

    /// Returns the chain that a wallet has in the policy.
    fn chain_of(&self, wallet: &str) -> Option<String> {
        Some(intake::wallet(self.active_policy().ok()?.document(), wallet)?.chain.to_string())
    }

    /// Returns the pages after one, oldest first. A limit of 0 means the most.
    pub fn book_pages(
        &self,
        after: Option<PageHash>,
        limit: u32,
    ) -> BoxFuture<'_, Result<SignedPages, Failure>> {
        Box::pin(async move {
            let limit = bounded(limit, u32::try_from(MAX_BATCH_PAGES).unwrap_or(u32::MAX));
            self.books().book_pages(after, limit).await.map_err(from_store)?.ok_or_else(|| {
                Failure::new(FailureCode::Unknown, "the current book has no page with this hash")
                    .hint("go back only as far as docs/reference/books.md allows under Cursors")
            })
        })
    }

    /// Returns the newest page; `None` while no page is stored.
    pub fn books_status(&self) -> BoxFuture<'_, Result<Option<BooksStatus>, Failure>> {
        Box::pin(async move { self.books().books_status().await.map_err(from_store) })
    }

    /// Returns a wallet's highest watched deposit address, if the newest page has it.
    pub fn last_watched_index<'a>(
        &'a self,
        wallet: &'a str,
    ) -> BoxFuture<'a, Result<Option<u32>, Failure>> {
        Box::pin(async move {
            let Some(chain) = self.chain_of(wallet) else { return Ok(None) };
            let status = self.books_status().await?;
            Ok(status.and_then(|status| status.chain(&chain)?.watched.get(wallet).copied()))
        })
    }

    /// Returns the totals of one wallet or of all, ordered by wallet and asset.
    pub fn wallet_totals(
        &self,
        wallet: Option<String>,
    ) -> BoxFuture<'_, Result<Vec<WalletTotal>, Failure>> {
        Box::pin(async move {
            if wallet.as_ref().is_some_and(|id| WalletId::parse(id).is_err()) {
                let hint = "give a wallet's id, without a deposit address";
                return Err(malformed("invalid wallet", hint));
            }
            self.books().wallet_totals(wallet).await.map_err(from_store)
        })
    }

    /// Returns the balances that a wallet of the policy can spend, ordered by address.
    pub fn address_balances(
        &self,
        query: AddressBalancesQuery,
    ) -> BoxFuture<'_, Result<AddressBalances, Failure>> {
        Box::pin(async move {
            let AddressBalancesQuery { wallet, asset, page } = query;
            let asset = non_empty(asset);
            if let Some(asset) = &asset {
                check_asset(asset)?;
            }

            let chain = self.chain_of(read_selector(&wallet)?).ok_or_else(unknown_wallet)?;
            let query = BalanceQuery { wallet, chain, asset, page };
            let balances = self.books().address_balances(query, MAX_ROWS).await;
            balances.map_err(from_store)?.ok_or_else(invalid_cursor)
        })
    }

    /// Returns one page of a wallet's final transfers that the books do not cover yet.
    pub(super) async fn unbooked_transfers(
        &self,
        wallet: &str,
        bounds: PageBounds,
    ) -> Result<TransferPage, Failure> {
        let chain = self.chain_of(wallet).ok_or_else(unknown_wallet)?;
        let page = self.books().unbooked(wallet.to_owned(), chain, bounds).await;
        page.map_err(from_store)?.ok_or_else(no_books)
    }

    /// Returns the summary of a period and its first rows. A limit of 0 means the most.
    pub fn statement(
        &self,
        query: StatementQuery,
        limit: u32,
    ) -> BoxFuture<'_, Result<Statement, Failure>> {
        Box::pin(async move {
            let chain = self.chain_of(check_statement(&query)?);
            let statement = self.books().statement(query, chain, bounded(limit, MAX_ROWS)).await;
            statement.map_err(from_store)?.ok_or_else(no_books)
        })
    }

    /// Returns further rows of a statement. Rows that came after its summary are left out.
    pub fn statement_rows(
        &self,
        query: StatementQuery,
        cursor: String,
        limit: u32,
    ) -> BoxFuture<'_, Result<RowList, Failure>> {
        Box::pin(async move {
            check_statement(&query)?;
            let cursor = StatementCursor::parse(&cursor).ok_or_else(invalid_cursor)?;
            let rows = self.books().statement_rows(query, cursor, bounded(limit, MAX_ROWS)).await;
            rows.map_err(from_store)?.ok_or_else(|| {
                let message = "the books no longer have the pages that this statement counted";
                Failure::new(FailureCode::Conflict, message).hint("start the statement again")
            })
        })
    }

    /// Returns rows, newest block time first. A limit of 0 means the most.
    pub fn book_rows(
        &self,
        filter: RowFilter,
        cursor: Option<String>,
        limit: u32,
    ) -> BoxFuture<'_, Result<RowList, Failure>> {
        Box::pin(async move {
            if let Some(wallet) = &filter.wallet {
                read_selector(wallet)?;
            }
            if let Some(asset) = &filter.asset {
                check_asset(asset)?;
            }
            let before = match cursor {
                Some(cursor) => Some(RowPosition::parse(&cursor).ok_or_else(invalid_cursor)?),
                None => None,
            };

            self.books()
                .book_rows(filter, before, bounded(limit, MAX_ROWS))
                .await
                .map_err(from_store)
        })
    }

    /// Returns the rows of the transactions that were signed for these requests, oldest first.
    pub fn rows_of_requests(
        &self,
        ids: Vec<RequestId>,
    ) -> BoxFuture<'_, Result<Vec<ListedRow>, Failure>> {
        Box::pin(async move { self.books().rows_of_requests(ids).await.map_err(from_store) })
    }
}
