//! The gRPC service `Books`.

use quorate_policy::{
    chain::{Asset, Chain},
    document::{Document, units::format::format_amount},
};
use quorate_proto::{
    books::{PageHash, SignedAmount},
    v1::{
        self, AddressBalances, AddressBalancesQuery, NewestPage, PagesQuery, RowPayment,
        RowPayments, RowPaymentsQuery, SignedPages, WalletTotals, WalletTotalsQuery,
        books_server::Books,
    },
};
use tonic::{Request, Response, Status};

use super::{ListedRow, RowFilter, WalletTotal};
use crate::api::{Api, malformed, non_empty};

/// The rows of one answer. At 16 payments a row and 500 bytes a payment, it stays below 4 MiB.
const PAYMENT_ROWS: u32 = 400;

fn show_payments(listed: ListedRow) -> impl Iterator<Item = RowPayment> {
    let row_id = listed.row.id;
    listed.references.into_iter().map(move |payment| RowPayment {
        row_id: row_id.clone(),
        id: payment.id.as_bytes().to_vec().into(),
        is_transfer: payment.is_transfer,
        idempotency_key: payment.reference,
        note: payment.note,
    })
}

fn show_total(document: &Document, total: WalletTotal) -> v1::WalletTotal {
    let unit = Chain::parse(&total.chain).ok().zip(Asset::parse(&total.asset).ok());
    let text = |amount: SignedAmount| {
        let Some((chain, asset)) = unit else { return amount.to_string() };
        let sign = if amount.is_negative() { "-" } else { "" };
        format!("{sign}{}", format_amount(document, chain, asset, amount.magnitude()))
    };
    let progress = total.progress.unwrap_or_default();
    v1::WalletTotal {
        wallet: total.wallet,
        chain: total.chain,
        asset: total.asset,
        amount: total.amount.to_string(),
        amount_text: text(total.amount),
        at_deposit_addresses: total.at_deposit_addresses.to_string(),
        at_deposit_addresses_text: text(total.at_deposit_addresses),
        held: total.held.to_string(),
        block: progress.block,
        reconciled_ms: progress.reconciled_ms.unwrap_or(0),
    }
}

#[tonic::async_trait]
impl Books for Api {
    async fn append_pages(
        &self,
        request: Request<SignedPages>,
    ) -> Result<Response<NewestPage>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let newest = calls.append_pages(request.into_inner().pages).await?;
        let newest = newest.map(|newest| NewestPage {
            hash: newest.hash.to_bytes().to_vec().into(),
            number: newest.number,
        });
        Ok(Response::new(newest.unwrap_or_default()))
    }

    async fn list_pages(
        &self,
        request: Request<PagesQuery>,
    ) -> Result<Response<SignedPages>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let PagesQuery { after, limit } = request.into_inner();
        let after = match <[u8; 32]>::try_from(after.as_ref()) {
            Ok(hash) => Some(PageHash::from(hash)),
            Err(_) if after.is_empty() => None,
            Err(_) => return Err(malformed("invalid page hash", "send 32 bytes, or none").into()),
        };
        Ok(Response::new(calls.book_pages(after, limit).await?))
    }

    async fn list_address_balances(
        &self,
        request: Request<AddressBalancesQuery>,
    ) -> Result<Response<AddressBalances>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        Ok(Response::new(calls.address_balances(request.into_inner()).await?))
    }

    async fn list_wallet_totals(
        &self,
        request: Request<WalletTotalsQuery>,
    ) -> Result<Response<WalletTotals>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let policy = calls.active_policy()?;
        let wallet = request.into_inner().wallet;
        let last_watched_index = calls.last_watched_index(&wallet).await?;
        let totals = calls.wallet_totals(non_empty(wallet)).await?;
        let totals = totals.into_iter().map(|total| show_total(policy.document(), total));
        Ok(Response::new(WalletTotals { totals: totals.collect(), last_watched_index }))
    }

    async fn list_row_payments(
        &self,
        request: Request<RowPaymentsQuery>,
    ) -> Result<Response<RowPayments>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let RowPaymentsQuery { wallet, asset, from_ms, until_ms, page } = request.into_inner();
        let filter = RowFilter {
            wallet: Some(wallet),
            asset: Some(asset),
            from_ms: Some(from_ms),
            to_ms: Some(until_ms),
            ..RowFilter::default()
        };

        let list = calls.book_rows(filter, non_empty(page), PAYMENT_ROWS).await?;
        let payments = list.rows.into_iter().flat_map(show_payments).collect();
        Ok(Response::new(RowPayments { payments, next_page: list.next.unwrap_or_default() }))
    }
}
