//! Calls that read transfers and balances.

use std::time::Duration;

use quorate_proto::v1;
use tokio::time::{sleep, timeout_at};
use tonic::Streaming;

use super::{TransferState, TransferStatus, closing::distrust_denial};
use crate::{
    connect::{BoxedCall, Client},
    error::Error,
    requests::{PAUSES, deadline_after, unknown_request},
    status::RequestId,
};

/// A filter for listing transfers. The default matches all transfers, newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransferQuery {
    /// The name of a state, or `open` for all that have not ended; empty for any.
    pub state: String,
    /// A wallet id; empty for any.
    pub wallet: String,
    /// The hash of one of the transfer's transactions; empty for any.
    pub transaction_hash: String,
    /// The page size, at most 500; zero for the coordinator's default.
    pub limit: u32,
    /// The page token from [`TransferPage::next`]; empty for the first page.
    pub page: Vec<u8>,
    /// If there are any, the coordinator may omit the transfers that match none.
    #[doc(hidden)]
    pub wanted: Vec<v1::TransferMatch>,
}

/// One page of a list of transfers.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransferPage {
    /// The transfers, newest first.
    pub transfers: Vec<TransferStatus>,
    /// The token for [`TransferQuery::page`] of the next page. Empty on the last page.
    pub next: Vec<u8>,
}

/// A balance as a relayer reported it. Nobody has verified it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Balance {
    /// The wallet id or selector.
    pub wallet: String,
    /// `native`, or a token such as `erc20:0x…`.
    pub asset: String,
    /// The amount in base units, as a decimal integer.
    pub amount: String,
    /// The amount with its unit.
    pub amount_text: String,
    /// The block at which it was read.
    pub block: u64,
    /// The relayer's id.
    pub reported_by: String,
    /// The time of the report, in Unix milliseconds.
    pub reported_ms: u64,
}

impl Client {
    /// Returns the status of a transfer.
    ///
    /// # Errors
    /// [`Fix::Unknown`](crate::Fix::Unknown) if the coordinator has no such transfer, which does
    /// not prove that it is unpaid. [`Error::Stop`] if its transaction does not pay it.
    pub async fn transfer(&self, id: RequestId) -> Result<TransferStatus, Error> {
        let status = self.checked_transfer(id, self.get_transfer(by_id(id)).await?).await?;
        self.with_verified_transaction(status).await
    }

    /// Returns the status of the transfer that has an initiator's idempotency key.
    ///
    /// # Errors
    /// As [`transfer`](Self::transfer).
    pub async fn transfer_by_key(
        &self,
        initiator: &str,
        idempotency_key: &str,
    ) -> Result<TransferStatus, Error> {
        let query = v1::TransferQuery {
            initiator: initiator.to_owned(),
            idempotency_key: idempotency_key.to_owned(),
            ..v1::TransferQuery::default()
        };
        let status = self.get_transfer(query).await?;
        if status.initiator != initiator || status.idempotency_key != idempotency_key {
            return Err(Error::wrong_answer("the transfer has another idempotency key"));
        }
        self.with_verified_transaction(status).await
    }

    fn get_transfer(&self, query: v1::TransferQuery) -> BoxedCall<'_, TransferStatus> {
        Box::pin(async move {
            let answer =
                self.call_transfers(|mut api| async move { api.get_transfer(query).await });
            let answer = answer.await.map_err(|error| distrust_denial(unknown_request(error)))?;
            self.read_transfer(answer).await
        })
    }

    /// Returns one page of transfers. Each void, failed or unknown one takes another call.
    ///
    /// # Errors
    /// [`Error::Retry`] if the coordinator is unavailable.
    pub async fn list_transfers(&self, query: &TransferQuery) -> Result<TransferPage, Error> {
        let query = v1::ListTransfersQuery {
            state: query.state.clone(),
            wallet: query.wallet.clone(),
            transaction_hash: query.transaction_hash.clone(),
            limit: query.limit,
            page: query.page.clone().into(),
            wanted: query.wanted.clone(),
        };
        let list =
            self.call_transfers(|mut api| async move { api.list_transfers(query).await }).await?;
        if list.transfers.is_empty() && !list.next_page.is_empty() {
            return Err(Error::wrong_answer("an empty page that is not the last"));
        }
        let mut transfers = Vec::new();
        for wire in list.transfers {
            transfers.push(self.read_transfer(wire).await?);
        }
        Ok(TransferPage { transfers, next: list.next_page.to_vec() })
    }

    /// Waits until a transfer [has ended](TransferState::has_ended) or is
    /// [`Unknown`](TransferState::Unknown). A timeout is not an error: the result is the last
    /// status, and the transfer continues.
    ///
    /// # Errors
    /// As [`watch_transfer`](Self::watch_transfer).
    pub async fn wait_for_transfer(
        &self,
        id: RequestId,
        patience: Duration,
    ) -> Result<TransferStatus, Error> {
        self.watch_transfer(id, patience, |status| status.state == TransferState::Unknown).await
    }

    /// Passes each status of a transfer to `stop`, and reconnects on temporary errors. Returns the
    /// last status once `stop` returns true, the transfer has ended, or the time is up.
    ///
    /// # Errors
    /// As [`transfer`](Self::transfer), and [`Error::Retry`] if no status arrived at all.
    pub async fn watch_transfer(
        &self,
        id: RequestId,
        patience: Duration,
        mut stop: impl FnMut(&TransferStatus) -> bool,
    ) -> Result<TransferStatus, Error> {
        let (deadline, mut last) = (deadline_after(patience)?, None);
        let watching = async {
            let mut pause = PAUSES.first();
            loop {
                match self.follow_transfer(id, &mut last, &mut stop).await {
                    Err(Error::Retry(_)) => sleep(pause).await,
                    end => return end.map_err(unknown_request),
                }
                pause = PAUSES.after(pause);
            }
        };
        match (timeout_at(deadline, watching).await, last) {
            (Ok(end), _) => end.map_err(distrust_denial),
            (Err(_passed), Some(status)) => Ok(status),
            (Err(_passed), None) => self.transfer(id).await,
        }
    }

    /// Reads one status stream.
    async fn follow_transfer(
        &self,
        id: RequestId,
        last: &mut Option<TransferStatus>,
        stop: &mut impl FnMut(&TransferStatus) -> bool,
    ) -> Result<TransferStatus, Error> {
        let mut stream = self.open_transfer_stream(id).await?;
        while let Some(status) = self.next_transfer_status(id, &mut stream, last.as_ref()).await? {
            if stop(&status) || status.state.has_ended() {
                return Ok(status);
            }
            *last = Some(status);
        }
        Err(Error::unreachable(self.address(), "the status stream closed early"))
    }

    fn open_transfer_stream(&self, id: RequestId) -> BoxedCall<'_, Streaming<v1::TransferStatus>> {
        Box::pin(
            self.call_transfers(move |mut api| async move { api.watch_transfer(by_id(id)).await }),
        )
    }

    /// Reads and verifies the status that follows `last`. Returns `None` at the end of the stream.
    fn next_transfer_status<'a>(
        &'a self,
        id: RequestId,
        stream: &'a mut Streaming<v1::TransferStatus>,
        last: Option<&'a TransferStatus>,
    ) -> BoxedCall<'a, Option<TransferStatus>> {
        Box::pin(async move {
            let Some(wire) = stream.message().await.map_err(|s| self.status_error(&s))? else {
                return Ok(None);
            };
            let status = self.read_transfer(wire).await?;
            let mut status = self.checked_transfer(id, status).await?;
            status.is_transaction_verified = last.is_some_and(|last| {
                last.is_transaction_verified && last.transaction_hash == status.transaction_hash
            });
            if status.is_transaction_verified {
                self.add_received_amount(&mut status).await?;
            } else {
                status = self.with_verified_transaction(status).await?;
            }
            Ok(Some(status))
        })
    }

    /// Returns the balances that relayers last reported: of a wallet and its deposit addresses, or
    /// of every wallet's main address if `wallet` is empty.
    ///
    /// # Errors
    /// [`Error::Retry`] if the coordinator is unavailable.
    pub async fn balances(&self, wallet: &str) -> Result<Vec<Balance>, Error> {
        let query = v1::BalancesQuery { wallet: wallet.to_owned() };
        let list =
            self.call_transfers(|mut api| async move { api.list_balances(query).await }).await?;
        let balance = |wire: v1::Balance| Balance {
            wallet: wire.wallet,
            asset: wire.asset,
            amount: wire.amount,
            amount_text: wire.amount_text,
            block: wire.block,
            reported_by: wire.reported_by,
            reported_ms: wire.reported_ms,
        };
        Ok(list.balances.into_iter().map(balance).collect())
    }
}

pub(super) fn by_id(id: RequestId) -> v1::TransferQuery {
    v1::TransferQuery { transfer_id: id.as_bytes().to_vec().into(), ..v1::TransferQuery::default() }
}
