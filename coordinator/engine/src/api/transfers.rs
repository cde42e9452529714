//! The calls about transfers for gRPC, HTTP and the console.
//!
//! An *attempt* is the relayer's request to sign a transaction for a transfer. A *retry* is a
//! request to pay again a transfer that is reported as unpaid. A *draft* is a transfer as a person
//! has typed it.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::{
    Stream, StreamExt as _,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use prost::bytes::Bytes;
use quorate_coordinator_store::{
    ids::{IdempotencyKey, request_id_of},
    store::{
        RequestId,
        transfers::{PageBounds, TransferFilter},
    },
    transfer_machine::{
        TransferRecord, TransferState, UnknownReason, is_transaction_hash, payload_of,
    },
};
use quorate_policy::{
    amount::Amount,
    chain::Asset,
    document::units::format::format_amount,
    evaluate::Code,
    id::WalletId,
    intent::{Intent, MAX_IDEMPOTENCY_KEY, SignedIntent},
    payload::Payload,
    prepare::{PrepareError, prepare},
    wallet_selector::wallet_id,
};
use quorate_proto::{
    convert::protocol,
    v1::{self, Failure, FailureCode, ReceivedAmount, TransferClosing},
};
use tokio::sync::{OwnedSemaphorePermit, watch};

use self::status::Audience;
pub use self::status::ShownTransfer;
use super::{
    Calls, LIST_BYTES,
    lists::{DEFAULT_PAGE, MAX_PAGE},
    malformed,
};
use crate::{engine::is_same_payment, error::SubmitError, intake};

mod grpc;
mod quotes;
mod relayers;
mod status;

/// The longest field of a draft, in bytes.
const MAX_DRAFT_FIELD: usize = 256;

const CHECK_ENCODING: &str =
    "check how the client encodes the transfer; the same bytes will fail again";

fn is_printable(text: &str, max: usize) -> bool {
    text.len() <= max && text.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic())
}

/// Parses a page token; `None` for the first page.
fn read_cursor(page: &[u8]) -> Result<Option<u64>, Failure> {
    if page.is_empty() {
        return Ok(None);
    }
    match page.try_into() {
        Ok(bytes) => Ok(Some(u64::from_be_bytes(bytes))),
        Err(_) => Err(malformed("page is not a valid page token", "send `next_page` unchanged")),
    }
}

fn write_cursor(next: Option<u64>) -> Bytes {
    next.map(|cursor| Bytes::copy_from_slice(&cursor.to_be_bytes())).unwrap_or_default()
}

/// Parses a wallet filter; `None` for all wallets.
fn read_wallet(wallet: &str) -> Result<Option<String>, Failure> {
    if wallet.is_empty() {
        return Ok(None);
    }
    match WalletId::parse(wallet) {
        Ok(id) => Ok(Some(id.to_string())),
        Err(_) => Err(malformed("invalid wallet", "give a wallet's id, without a deposit address")),
    }
}

/// Parses the filter of a list. An empty field selects all transfers.
fn read_filter(query: &v1::ListTransfersQuery) -> Result<TransferFilter, Failure> {
    let is_open = query.state == "open";
    let state = TransferState::parse(&query.state);
    if state.is_none() && !is_open && !query.state.is_empty() {
        let names = TransferState::ALL.map(TransferState::as_str).join(", ");
        return Err(malformed("no such state", &format!("use open, or one of {names}")));
    }

    let transaction_hash = match query.transaction_hash.as_str() {
        "" => None,
        hash if is_transaction_hash(hash) => Some(hash.to_owned()),
        _ => return Err(malformed("invalid transaction_hash", "copy it from the explorer")),
    };
    let wallet = read_wallet(&query.wallet)?;
    Ok(TransferFilter { state, is_open, wallet, transaction_hash, candidates: None })
}

/// Returns true for a retry and false for a transfer. Fails for any other intent.
fn check_is_retry(signed: &SignedIntent) -> Result<bool, Failure> {
    match Payload::decode(&signed.intent().raw_tx) {
        Ok(Some(Payload::Transfer(_))) => Ok(false),
        Ok(Some(Payload::Retry(_))) => Ok(true),
        Ok(_) => {
            let message = "the intent is neither a transfer nor a retry";
            Err(malformed(message, "submit transactions as requests"))
        }
        Err(error) => Err(malformed(error.to_string(), CHECK_ENCODING)),
    }
}

/// Converts the reasons for a request's denial to a failure; `None` unless it is denied.
fn refusal(status: &v1::RequestStatus) -> Option<Failure> {
    if status.state() != v1::RequestState::Denied {
        return None;
    }

    let first = status.reasons.first()?;
    let is_frozen = status.reasons.iter().all(|reason| reason.code == Code::Frozen.as_str());
    let code = match first.code.as_str() {
        _ if is_frozen => FailureCode::Frozen,
        "transfer_closed" | "wrong_round" | "attempts_exhausted" | "conflict_key_fixed" => {
            FailureCode::Conflict
        }
        _ => FailureCode::Denied,
    };
    let messages = status.reasons.iter().skip(1).map(|reason| reason.message.clone());
    Some(Failure::new(code, first.message.clone()).hint(first.remedy.clone()).reasons(messages))
}

/// A caller's subscription to the status of one transfer.
struct StatusSubscription {
    calls: Calls,
    id: RequestId,
    changes: watch::Receiver<()>,
    last_sent: ShownTransfer,
    /// Bounds the number of subscriptions.
    _slot: OwnedSemaphorePermit,
}

impl StatusSubscription {
    /// Waits for a status that differs from the last one sent; `None` if the feed has ended.
    async fn next_status(&mut self) -> Option<Result<ShownTransfer, Failure>> {
        loop {
            self.changes.changed().await.ok()?;
            match self.calls.transfer_status(self.id).await {
                Ok(shown) if shown == self.last_sent => {}
                Ok(shown) => {
                    self.last_sent = shown.clone();
                    return Some(Ok(shown));
                }
                Err(failure) => return Some(Err(failure)),
            }
        }
    }

    /// Streams the statuses. The slot is freed with the first terminal state or failure.
    fn into_stream(self) -> impl Stream<Item = Result<ShownTransfer, Failure>> {
        stream::unfold(Some(self), |subscription| async move {
            let mut subscription = subscription?;
            let status = subscription.next_status().await?;
            let is_last = match &status {
                Ok(shown) => TransferState::parse(&shown.status.state)
                    .is_some_and(TransferState::is_terminal),
                Err(_) => true,
            };

            let rest = if is_last { None } else { Some(subscription) };
            Some((status, rest))
        })
    }
}

impl Calls {
    /// Converts a draft into the fields of the transfer that its initiator must sign.
    pub fn prepare_transfer(
        &self,
        draft: &v1::TransferDraft,
    ) -> Result<v1::PreparedTransfer, Failure> {
        let v1::TransferDraft { wallet, amount, recipient, fee_cap } = draft;
        if [wallet, amount, recipient, fee_cap].iter().any(|field| field.len() > MAX_DRAFT_FIELD) {
            let message = format!("a field of the draft is longer than {MAX_DRAFT_FIELD} bytes");
            return Err(malformed(message, "check the wallet, amount, recipient and fee cap"));
        }

        let policy = self.active_policy()?;
        let prepared = prepare(policy.document(), wallet, amount, recipient, fee_cap);
        let prepared = prepared.map_err(|error| {
            let code = match error {
                PrepareError::Wallet(_) => FailureCode::Unknown,
                PrepareError::NoRelayer(_) => FailureCode::Denied,
                _ => FailureCode::Malformed,
            };
            Failure::new(code, error.to_string()).hint("nothing was submitted")
        })?;

        let transfer = prepared.transfer;
        Ok(v1::PreparedTransfer {
            chain: prepared.chain.to_string(),
            key_id: Bytes::copy_from_slice(&prepared.key_id),
            asset: transfer.asset.to_string(),
            amount: transfer.amount.to_string(),
            recipient: transfer.recipient.to_string(),
            fee_cap: transfer.fee_cap.map(|cap| cap.to_string()).unwrap_or_default(),
        })
    }

    /// Evaluates a transfer that its initiator has yet to authorise, and stores nothing. The caller
    /// must have authenticated that initiator.
    pub fn explain_draft<'a>(
        &'a self,
        draft: &'a Intent,
    ) -> BoxFuture<'a, Result<v1::RequestStatus, Failure>> {
        Box::pin(self.api.engine.requests.explain_draft(draft))
    }

    /// Submits a transfer or a retry. An equal payment under the same idempotency key returns the
    /// existing transfer.
    pub fn submit_transfer(
        &self,
        bytes: Bytes,
    ) -> BoxFuture<'_, Result<ShownTransfer, SubmitError>> {
        Box::pin(async move {
            let signed = SignedIntent::decode(&bytes)
                .map_err(|error| malformed(error.to_string(), CHECK_ENCODING))?;
            let is_retry = check_is_retry(&signed)?;

            let requests = Arc::clone(&self.api.engine.requests);
            let queries = Arc::clone(&self.api.engine.queries);
            let call = async move {
                let status = match requests.submit(bytes).await {
                    Ok(status) => status,
                    Err(failure) => {
                        // Another request may have the idempotency key, and be the same payment.
                        let Some(holder) = failure.key_holder else { return Err(failure) };
                        return match queries.transfers_among(vec![holder]).await?.pop() {
                            Some(stored) if is_same_payment(&stored, &signed) => Ok(stored),
                            _ => Err(failure),
                        };
                    }
                };

                // A denied retry is not stored, nor is a transfer that a freeze has denied. Any
                // other denied transfer has a status, which the caller gets.
                if let Some(failure) = refusal(&status)
                    && (is_retry || failure.code() == FailureCode::Frozen)
                {
                    return Err(failure.into());
                }
                Ok(queries.transfer(request_id_of(&signed)).await?)
            };

            let transfer = self.api.run_recorded(Box::pin(call)).await?;
            Ok(self.show_to_client(&transfer))
        })
    }

    /// Logs a refused attempt, of which the store keeps nothing.
    pub(super) fn log_refused_attempt(&self, status: &v1::RequestStatus) {
        if let Some(failure) = refusal(status)
            && let Some(Payload::Attempt(_)) = payload_of(&status.signed_intent)
        {
            let recorder = self.api.recorder();
            recorder.note_folded(recorder.refusal(&failure));
        }
    }

    async fn find_transfer(&self, query: v1::TransferQuery) -> Result<TransferRecord, Failure> {
        let v1::TransferQuery { transfer_id, initiator, idempotency_key: key } = query;
        let queries = &self.api.engine.queries;
        if !transfer_id.is_empty() {
            return queries.transfer(protocol::request_id("transfer_id", &transfer_id)?).await;
        }

        let is_valid = |text: &str| !text.is_empty() && is_printable(text, MAX_IDEMPOTENCY_KEY);
        if !is_valid(&initiator) || !is_valid(&key) {
            let hint = "give transfer_id, or both initiator and idempotency_key";
            return Err(malformed("the query names no transfer", hint));
        }

        // The lookup may store a transfer that only the nodes remember, so it is not cancelled.
        let key = IdempotencyKey { initiator, key };
        let queries = Arc::clone(queries);
        self.api.run_to_completion(async move { queries.transfer_by_key(key).await }).await
    }

    async fn transfer_status(&self, id: RequestId) -> Result<ShownTransfer, Failure> {
        self.check_access()?;
        let transfer = self.api.engine.queries.transfer(id).await?;
        Ok(self.show_to_client(&transfer))
    }

    /// Returns a transfer. The id of a retry also finds it.
    pub fn transfer(
        &self,
        query: v1::TransferQuery,
    ) -> BoxFuture<'_, Result<ShownTransfer, Failure>> {
        Box::pin(async move { Ok(self.show_to_client(&self.find_transfer(query).await?)) })
    }

    /// Returns the nodes' commitments never to sign a transfer, or the reason why there are none.
    /// Until the transfer has ended, it adds the nonce or coin that a retry must name.
    pub fn transfer_closing(
        &self,
        query: v1::TransferQuery,
    ) -> BoxFuture<'_, Result<TransferClosing, Failure>> {
        Box::pin(async move {
            let transfer = self.find_transfer(query).await?;
            let conflict_key = if transfer.state.is_terminal() {
                None
            } else {
                self.api.engine.requests.round_key(&transfer).await?
            };
            let commitments =
                Box::pin(self.api.engine.requests.closing_commitments(&transfer)).await;
            let unknown_reason = transfer.unknown_reason().map_or("", UnknownReason::as_str);
            let key_holder = transfer.closing.key_holder();

            Ok(TransferClosing {
                unknown_reason: unknown_reason.to_owned(),
                conflict_key: conflict_key.map(|key| key.to_string()).unwrap_or_default(),
                round: transfer.round_in_question().into(),
                transfer_id: transfer.request.status.request_id,
                commitments,
                key_holder: key_holder.map(|id| id.as_bytes().to_vec().into()).unwrap_or_default(),
                waivers: transfer.closing.non_signing_commitments,
            })
        })
    }

    /// Returns the transfers among these requests.
    pub fn transfers_by_id(
        &self,
        ids: Vec<RequestId>,
    ) -> BoxFuture<'_, Result<BTreeMap<RequestId, v1::TransferStatus>, Failure>> {
        Box::pin(async move {
            let transfers = self.api.engine.queries.transfers_among(ids).await?;
            let mut statuses = BTreeMap::new();
            for transfer in &transfers {
                let status = self.show_transfer(transfer, Audience::Client);
                statuses.insert(transfer.request.id, status);
            }
            Ok(statuses)
        })
    }

    /// Returns the amounts that the recipients of these transfers got, where they differ from the
    /// amounts sent.
    pub fn received_amounts(
        &self,
        ids: Vec<RequestId>,
    ) -> BoxFuture<'_, Result<BTreeMap<RequestId, ReceivedAmount>, Failure>> {
        Box::pin(async move {
            let mut amounts = BTreeMap::new();
            for transfer in self.api.engine.queries.transfers_among(ids).await? {
                if let Some(received) = transfer.progress.received {
                    amounts.insert(transfer.request.id, received);
                }
            }
            Ok(amounts)
        })
    }

    /// Streams a transfer's status at once and at every change, until it has ended.
    pub fn follow_transfer(
        &self,
        query: v1::TransferQuery,
    ) -> BoxFuture<'_, Result<BoxStream<'static, Result<ShownTransfer, Failure>>, Failure>> {
        Box::pin(async move {
            let slot = self.api.watcher()?;
            let id = self.find_transfer(query).await?.request.id;
            let mut changes = self.api.engine.requests.watch_transfer(id);

            // The current status counts as a change, so that it is sent at once.
            changes.mark_changed();
            let last_sent = ShownTransfer::default();
            let subscription =
                StatusSubscription { calls: self.clone(), id, changes, last_sent, _slot: slot };
            let statuses = subscription.into_stream();
            Ok(statuses.take_until(self.api.stopping.clone().cancelled_owned()).boxed())
        })
    }

    /// Returns one page of transfers, newest first, and the token of the next page.
    pub fn list_transfers(
        &self,
        query: v1::ListTransfersQuery,
    ) -> BoxFuture<'_, Result<(Vec<ShownTransfer>, Bytes), Failure>> {
        Box::pin(async move {
            let limit = if query.limit == 0 { DEFAULT_PAGE } else { query.limit.min(MAX_PAGE) };
            let bounds = PageBounds { after: read_cursor(&query.page)?, limit, bytes: LIST_BYTES };

            let page = if query.state == "unbooked" {
                if !query.transaction_hash.is_empty() {
                    let message = "the state `unbooked` cannot be combined with a transaction hash";
                    return Err(malformed(message, "give only the wallet"));
                }
                self.unbooked_transfers(&query.wallet, bounds).await?
            } else {
                let queries = &self.api.engine.queries;
                let mut filter = read_filter(&query)?;
                // A second page mostly means that the search was of no use.
                if bounds.after.is_none() {
                    filter.candidates = queries.find_candidates(&query.wanted).await;
                }
                queries.list_transfers(filter, bounds).await?
            };
            let transfers = page.transfers.iter().map(|transfer| self.show_to_client(transfer));
            Ok((transfers.collect(), write_cursor(page.next)))
        })
    }

    /// Returns the reported balances of a wallet and its deposit addresses, or for an empty name
    /// those of every wallet's main address.
    pub fn balances<'a>(
        &'a self,
        wallet: &'a str,
    ) -> BoxFuture<'a, Result<v1::BalanceList, Failure>> {
        Box::pin(async move {
            let policy = self.active_policy()?;
            let filter = read_wallet(wallet)?;
            let document = policy.document();
            if filter.is_some() && intake::wallet(document, wallet).is_none() {
                let failure = Failure::new(FailureCode::Unknown, "the policy has no such wallet");
                return Err(failure.hint("list the wallets"));
            }

            // A balance is left out if its wallet is no longer in the policy.
            let with_text = |balance: v1::Balance| {
                let chain = intake::wallet(document, wallet_id(&balance.wallet))?.chain;
                let asset = Asset::parse(&balance.asset).ok()?;
                let amount = Amount::parse(&balance.amount).ok()?;
                let amount_text = format_amount(document, chain, asset, amount);
                Some(v1::Balance { amount_text, ..balance })
            };
            let balances = self.api.engine.queries.balances(filter).await?;
            Ok(v1::BalanceList { balances: balances.into_iter().filter_map(with_text).collect() })
        })
    }
}
