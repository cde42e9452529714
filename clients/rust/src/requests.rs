//! Calls that submit, watch, explain, cancel and approve requests.

use std::time::Duration;

use ed25519_dalek::SigningKey;
use quorate_clock::wall_ms;
use quorate_io::backoff::Backoff;
use quorate_policy::{
    initiator::InitiatorKey,
    statement::{MACHINE_CREDENTIAL, SignedStatement, StatementHeader},
};
use quorate_proto::v1;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Streaming;

use crate::{
    admin::Wallet,
    connect::{BoxedCall, Client},
    error::{Error, Fix, NOT_PROOF, Retry},
    input,
    list::Query,
    order::{DEFAULT_LIFETIME, Order, Prepared},
    pay_once,
    status::{RequestId, State, Status},
    verify::{Released, check_signable, own_intent},
};

/// The number of submission attempts before a temporary error is returned.
const SUBMIT_ATTEMPTS: u32 = 4;
/// The pauses between attempts.
pub(crate) const PAUSES: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
/// The validity of an initiator's statement in milliseconds; longer than that of a blockhash.
const STATEMENT_LIFETIME_MS: u64 = 300_000;

impl Client {
    /// Builds and signs the intent of a payment request. The transaction may be in any form that
    /// [`input::read`] accepts.
    ///
    /// # Errors
    /// [`Fix::Unknown`] when there is no such wallet, [`Fix::Malformed`] when a field is out of its
    /// bounds or the transaction is not one that this wallet can sign.
    pub async fn prepare(&self, order: &Order, key: &SigningKey) -> Result<Prepared, Error> {
        let (order, wallet) = self.checked(order).await?;
        order.sign(self.cluster_id(), &wallet, key, now_ms())
    }

    /// Like [`prepare`](Self::prepare), with an external key.
    ///
    /// # Errors
    /// Also those of [`Order::sign_with`].
    pub async fn prepare_with(
        &self,
        order: &Order,
        key: &dyn InitiatorKey,
    ) -> Result<Prepared, Error> {
        let (order, wallet) = self.checked(order).await?;
        order.sign_with(self.cluster_id(), &wallet, key, now_ms()).await
    }

    /// Fetches the wallet, and normalises and validates the request's transaction.
    async fn checked(&self, order: &Order) -> Result<(Order, Wallet), Error> {
        let wallet = self.reported_wallet(&order.wallet).await?;
        let mut order = order.clone();
        order.raw_tx = input::read(&order.raw_tx, &wallet)?.raw_tx;
        if !wallet.public_key.is_empty() {
            wallet.decode(&order.raw_tx)?;
        }
        if order.lifetime == DEFAULT_LIFETIME {
            let extending =
                self.extend_default_lifetime(order.lifetime, &order.wallet, &order.initiator);
            order.lifetime = Box::pin(extending).await?;
        }
        Ok((order, wallet))
    }

    /// Submits a request, and retries with the same bytes on temporary errors.
    ///
    /// An error describes only the last attempt; an earlier one may have been accepted. Only a
    /// [`Status`] shows how a request ended.
    ///
    /// # Errors
    /// [`Fix::Conflict`] if a different request has this idempotency key, [`Error::Retry`] if there
    /// was no response.
    pub async fn submit(&self, prepared: &Prepared) -> Result<Status, Error> {
        Ok(pay_once::submit(self, prepared).await??)
    }

    /// Evaluates a request as a dry run. Nothing is reserved.
    ///
    /// # Errors
    /// As [`submit`](Self::submit).
    pub async fn explain(&self, prepared: &Prepared) -> Result<Status, Error> {
        let request = v1::SubmitRequest { signed_intent: prepared.as_bytes().to_vec().into() };
        let answer = self.call(|mut api| async move { api.explain(request).await }).await?;
        checked_status(prepared.id(), answer)
    }

    /// Returns the current status of a request.
    ///
    /// # Errors
    /// [`Fix::Unknown`] when the coordinator has no such request. It may have archived it, or lost
    /// it in a failover.
    pub async fn status(&self, id: RequestId) -> Result<Status, Error> {
        if let Some(saved) = self.saved() {
            return checked_status(id, saved.status(id)?);
        }
        let answer = self.call_status(query(id)).await.map_err(unknown_request)?;
        checked_status(id, answer)
    }

    /// Lists the newest requests; `state` and `wallet` may be empty. Use
    /// [`list_page`](Self::list_page) to get all of them.
    ///
    /// # Errors
    /// [`Error::Retry`] if the coordinator is unavailable.
    pub async fn list(&self, state: &str, wallet: &str, limit: u32) -> Result<Vec<Status>, Error> {
        let query =
            Query { state: state.to_owned(), wallet: wallet.to_owned(), limit, ..Query::default() };
        Ok(self.list_page(&query).await?.requests)
    }

    /// Fetches and verifies the signature of a released request.
    ///
    /// # Errors
    /// The request's [obstacle](Status::obstacle) when it is not released; [`Error::Stop`] when
    /// what was released does not verify.
    pub async fn fetch(&self, id: RequestId) -> Result<Released, Error> {
        let status = self.status(id).await?;
        self.released(id, status).await
    }

    /// Waits up to `patience` for a request to end, and returns its verified signature.
    ///
    /// # Errors
    /// [`Fix::Denied`] or [`Fix::Ended`] if it ended without a signature. On timeout,
    /// [`Error::Ask`] with the outstanding requirements, or [`Retry::Deadline`]. [`Fix::Conflict`]
    /// for a transfer, which has no signature of its own.
    pub async fn wait(&self, id: RequestId, patience: Duration) -> Result<Released, Error> {
        self.wait_with(id, patience, |_| ()).await
    }

    /// Like [`wait`](Self::wait), and reports every status update.
    ///
    /// # Errors
    /// As [`wait`](Self::wait).
    pub async fn wait_with(
        &self,
        id: RequestId,
        patience: Duration,
        mut on_update: impl FnMut(&Status),
    ) -> Result<Released, Error> {
        let deadline = deadline_after(patience)?;
        let ended = |status: &Status| status.state.has_ended() || check_signable(status).is_err();
        let status = self.until(id, deadline, patience, &mut on_update, ended).await?;
        self.released(id, status).await
    }

    /// Waits until a request has ended or its status satisfies `stop`.
    ///
    /// # Errors
    /// At the timeout, as [`Client::wait`].
    #[doc(hidden)]
    pub async fn wait_until(
        &self,
        id: RequestId,
        timeout: Duration,
        stop: impl Fn(&Status) -> bool,
    ) -> Result<Status, Error> {
        let stop = |status: &Status| status.state.has_ended() || stop(status);
        self.until(id, deadline_after(timeout)?, timeout, &mut |_| (), stop).await
    }

    /// Waits for a status that satisfies `stop`, reconnecting on temporary errors.
    pub(crate) async fn until(
        &self,
        id: RequestId,
        deadline: Instant,
        patience: Duration,
        on_update: &mut impl FnMut(&Status),
        stop: impl Fn(&Status) -> bool,
    ) -> Result<Status, Error> {
        let mut last: Option<Status> = None;
        let mut pause = PAUSES.first();
        loop {
            let outcome = timeout_at(deadline, self.follow(id, &mut last, on_update, &stop)).await;
            match outcome {
                Ok(Ok(status)) => return Ok(status),
                Ok(Err(Error::Retry(retry))) => {
                    let next = Instant::now().checked_add(pause);
                    if next.is_none_or(|next| next >= deadline) {
                        return Err(timeout_error(last, patience).unwrap_or(Error::Retry(retry)));
                    }
                    sleep(pause).await;
                    pause = PAUSES.after(pause);
                }
                Ok(Err(other)) => return Err(unknown_request(other)),
                Err(_passed) => {
                    return Err(timeout_error(last, patience).unwrap_or_else(|| {
                        Error::unreachable(self.address(), "no status arrived in time")
                    }));
                }
            }
        }
    }

    /// Reads one status stream until a status satisfies `stop` or the stream ends.
    async fn follow(
        &self,
        id: RequestId,
        last: &mut Option<Status>,
        on_update: &mut impl FnMut(&Status),
        stop: &impl Fn(&Status) -> bool,
    ) -> Result<Status, Error> {
        let mut stream = self.open_status_stream(id).await?;
        while let Some(status) = self.next_status(id, &mut stream).await? {
            on_update(&status);
            if stop(&status) {
                return Ok(status);
            }
            *last = Some(status);
        }
        Err(Error::unreachable(self.address(), "the status stream closed before the request ended"))
    }

    fn open_status_stream(&self, id: RequestId) -> BoxedCall<'_, Streaming<v1::RequestStatus>> {
        Box::pin(self.call(move |mut api| async move { api.watch_request(query(id)).await }))
    }

    /// Reads and checks the next status of a request. Returns `None` at the end of the stream.
    fn next_status<'a>(
        &'a self,
        id: RequestId,
        stream: &'a mut Streaming<v1::RequestStatus>,
    ) -> BoxedCall<'a, Option<Status>> {
        Box::pin(async move {
            let answer = stream.message().await.map_err(|s| self.status_error(&s))?;
            answer.map(|answer| checked_status(id, answer)).transpose()
        })
    }

    /// Verifies and returns the signature in an already fetched status.
    ///
    /// # Errors
    /// As [`fetch`](Self::fetch).
    pub async fn accept(&self, status: Status) -> Result<Released, Error> {
        self.released(status.id, status).await
    }

    async fn released(&self, id: RequestId, status: Status) -> Result<Released, Error> {
        if !status.state.has_ended() || status.state == State::Released {
            check_signable(&status)?;
        }
        if let Some(obstacle) = status.obstacle() {
            return Err(obstacle);
        }
        let wallet = self.reported_wallet(&own_intent(id, &status)?.intent().wallet).await?;
        Released::check(id, status, &wallet)
    }

    /// Cancels a request. Only its initiator may do so, and only before a node may have signed.
    ///
    /// # Errors
    /// [`Fix::NotAuthorised`] for anybody else.
    pub async fn cancel(
        &self,
        id: RequestId,
        statement: &SignedStatement,
    ) -> Result<Status, Error> {
        let request = v1::CancelRequest {
            request_id: id.as_bytes().to_vec().into(),
            signed_statement: statement.encode().into(),
        };
        let answer = self.call(|mut api| async move { api.cancel(request).await }).await?;
        checked_status(id, answer)
    }

    /// Submits an approval or a rejection.
    ///
    /// # Errors
    /// [`Fix::NotAuthorised`] if the statement is not signed by an eligible approver.
    pub async fn decide(
        &self,
        id: RequestId,
        statement: &SignedStatement,
    ) -> Result<Status, Error> {
        let request = v1::ApproveRequest {
            request_id: id.as_bytes().to_vec().into(),
            signed_statement: statement.encode().into(),
        };
        let answer = self.call(|mut api| async move { api.approve(request).await }).await?;
        checked_status(id, answer)
    }
}

/// Repeats an idempotent call on temporary errors, and returns the last result.
pub(crate) async fn with_retries<T, F>(mut call: impl FnMut() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    let mut pause = PAUSES.first();
    for _ in 1..SUBMIT_ATTEMPTS {
        match call().await {
            Err(Error::Retry(_)) => {}
            end => return end,
        }
        sleep(pause).await;
        pause = PAUSES.after(pause);
    }
    call().await
}

/// Returns the common fields of a statement that an initiator signs now.
pub(crate) fn initiator_common(
    cluster_id: &str,
    initiator: &str,
) -> Result<StatementHeader, Error> {
    let mut nonce = [0; 16];
    getrandom::fill(&mut nonce).map_err(|error| Retry::Unavailable {
        message: format!("failed to get randomness from the operating system: {error}"),
    })?;
    let issued_ms = now_ms();
    Ok(StatementHeader {
        cluster: cluster_id.to_owned(),
        person: initiator.to_owned(),
        credential: MACHINE_CREDENTIAL.to_owned(),
        nonce,
        issued_ms,
        expires_ms: issued_ms.saturating_add(STATEMENT_LIFETIME_MS),
    })
}

/// Decodes a status and checks that it has this request's id and intent.
pub(crate) fn checked_status(id: RequestId, answer: v1::RequestStatus) -> Result<Status, Error> {
    let status = Status::try_from(answer)?;
    own_intent(id, &status)?;
    Ok(status)
}

/// Adds a warning to "not found": a coordinator that lost data does not know requests that were
/// signed.
pub(crate) fn unknown_request(error: Error) -> Error {
    match error {
        Error::Fix(Fix::Unknown { message }) => {
            let message = format!("{message}; {NOT_PROOF}");
            Fix::Unknown { message }.into()
        }
        other => other,
    }
}

pub(crate) fn query(id: RequestId) -> v1::RequestQuery {
    v1::RequestQuery { request_id: id.as_bytes().to_vec().into() }
}

/// Returns the deadline for a timeout that starts now.
pub(crate) fn deadline_after(patience: Duration) -> Result<Instant, Error> {
    let deadline = Instant::now().checked_add(patience);
    deadline
        .ok_or_else(|| Fix::Malformed { message: "the timeout is out of range".to_owned() }.into())
}

/// Returns the error for an expired deadline, based on the last status seen.
fn timeout_error(last: Option<Status>, patience: Duration) -> Option<Error> {
    let status = last?;
    if status.state == State::Announced {
        return status.obstacle();
    }
    Some(
        Retry::Deadline {
            state: status.state,
            waited_ms: u64::try_from(patience.as_millis()).unwrap_or(u64::MAX),
        }
        .into(),
    )
}

/// Returns the current time in Unix milliseconds. A clock before 1970 gives zero, which every node
/// rejects.
pub(crate) fn now_ms() -> u64 {
    wall_ms().unwrap_or_default()
}
