//! Submit, follow, explain, cancel, decide.

use std::time::Duration;

use ed25519_dalek::SigningKey;
use quorate_policy::{initiator::InitiatorKey, statement::SignedStatement};
use quorate_proto::{clock::wall_ms, v1};
use tokio::time::{Instant, sleep, timeout_at};

use crate::{
    admin::Wallet,
    connect::Client,
    error::{Error, Fix, NOT_PROOF, Retry},
    input,
    list::Query,
    order::{Order, Prepared},
    status::{RequestId, State, Status},
    verify::{Released, own_intent},
};

/// How often a submission that was not answered is sent again before the caller hears of it.
const SUBMIT_ATTEMPTS: u32 = 4;
/// The first pause between two attempts; doubles up to [`MAX_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(2);

impl Client {
    /// Makes and signs the intent of an order. The transaction may be in any form that [`input::read`] takes.
    ///
    /// # Errors
    /// [`Fix::Unknown`] when there is no such wallet, [`Fix::Malformed`] when a field is out of its bounds or the
    /// transaction is not one that this wallet can sign.
    pub async fn prepare(&self, order: &Order, key: &SigningKey) -> Result<Prepared, Error> {
        let (order, wallet) = self.checked(order).await?;
        order.sign(self.cluster_id(), &wallet, key, now_ms())
    }

    /// As [`prepare`](Self::prepare), with a key that is kept elsewhere.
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

    /// The order with its transaction in the form that is signed, and its wallet.
    async fn checked(&self, order: &Order) -> Result<(Order, Wallet), Error> {
        let wallet = self.wallet(&order.wallet).await?;
        let mut order = order.clone();
        order.raw_tx = input::read(&order.raw_tx, &wallet)?.raw_tx;
        if !wallet.public_key.is_empty() {
            wallet.decode(&order.raw_tx)?;
        }
        Ok((order, wallet))
    }

    /// Submits, and submits exactly the same bytes again while the service does not answer.
    ///
    /// An error is about the last attempt: an earlier one may have been taken. Only a [`Status`] tells how a request ended.
    ///
    /// # Errors
    /// [`Fix::Conflict`] when the idempotency key is taken by another body, [`Error::Retry`] when there was no answer.
    pub async fn submit(&self, prepared: &Prepared) -> Result<Status, Error> {
        let mut pause = FIRST_PAUSE;
        let mut attempt = 1;
        loop {
            match self.submit_once(prepared).await {
                Err(Error::Retry(_)) if attempt < SUBMIT_ATTEMPTS => {
                    sleep(pause).await;
                    pause = longer(pause);
                    attempt = attempt.saturating_add(1);
                }
                end => return end,
            }
        }
    }

    async fn submit_once(&self, prepared: &Prepared) -> Result<Status, Error> {
        let request = v1::SubmitRequest { signed_intent: prepared.as_bytes().to_vec().into() };
        let answer = self.call(|mut api| async move { api.submit(request).await }).await?;
        about(prepared.id(), answer)
    }

    /// Says what would happen to these bytes now; reserves nothing.
    ///
    /// # Errors
    /// As [`submit`](Self::submit).
    pub async fn explain(&self, prepared: &Prepared) -> Result<Status, Error> {
        let request = v1::SubmitRequest { signed_intent: prepared.as_bytes().to_vec().into() };
        let answer = self.call(|mut api| async move { api.explain(request).await }).await?;
        about(prepared.id(), answer)
    }

    /// A request as it is now.
    ///
    /// # Errors
    /// [`Fix::Unknown`] when the coordinator has no such request. It may have archived it, or lost it in a failover.
    pub async fn status(&self, id: RequestId) -> Result<Status, Error> {
        if let Some(saved) = self.saved() {
            return about(id, saved.status(id)?);
        }
        let answer = self
            .call(|mut api| async move { api.get_request(query(id)).await })
            .await
            .map_err(unknown_request)?;
        about(id, answer)
    }

    /// The newest requests; `state` and `wallet` may be empty. [`list_page`](Self::list_page) shows all of them.
    ///
    /// # Errors
    /// [`Error::Retry`] when the service is not there.
    pub async fn list(&self, state: &str, wallet: &str, limit: u32) -> Result<Vec<Status>, Error> {
        let query =
            Query { state: state.to_owned(), wallet: wallet.to_owned(), limit, ..Query::default() };
        Ok(self.list_page(&query).await?.requests)
    }

    /// The signature of a request that has been released, verified here.
    ///
    /// # Errors
    /// The request's [obstacle](Status::obstacle) when it is not released; [`Error::Stop`] when what was released does
    /// not verify.
    pub async fn fetch(&self, id: RequestId) -> Result<Released, Error> {
        let status = self.status(id).await?;
        self.released(id, status).await
    }

    /// Waits until the request has ended, and gives its signature, verified here.
    ///
    /// # Errors
    /// [`Fix::Denied`] or [`Fix::Ended`] when it ended otherwise; when the deadline passes first, [`Error::Ask`] with what
    /// is missing, or [`Retry::Deadline`].
    pub async fn wait(&self, id: RequestId, patience: Duration) -> Result<Released, Error> {
        self.wait_with(id, patience, |_| ()).await
    }

    /// As [`wait`](Self::wait), and tells every status on the way.
    ///
    /// # Errors
    /// As [`wait`](Self::wait).
    pub async fn wait_with(
        &self,
        id: RequestId,
        patience: Duration,
        mut told: impl FnMut(&Status),
    ) -> Result<Released, Error> {
        let deadline = deadline_after(patience)?;
        let ended = |status: &Status| status.state.has_ended();
        let status = self.until(id, deadline, patience, &mut told, ended).await?;
        self.released(id, status).await
    }

    /// Waits for a status at which to stop.
    pub(crate) async fn until(
        &self,
        id: RequestId,
        deadline: Instant,
        patience: Duration,
        told: &mut impl FnMut(&Status),
        stop: impl Fn(&Status) -> bool,
    ) -> Result<Status, Error> {
        let mut last: Option<Status> = None;
        let mut pause = FIRST_PAUSE;
        loop {
            let heard = timeout_at(deadline, self.follow(id, &mut last, told, &stop)).await;
            match heard {
                Ok(Ok(status)) => return Ok(status),
                Ok(Err(Error::Retry(retry))) => {
                    let next = Instant::now().checked_add(pause);
                    if next.is_none_or(|next| next >= deadline) {
                        return Err(given_up(last, patience).unwrap_or(Error::Retry(retry)));
                    }
                    sleep(pause).await;
                    pause = longer(pause);
                }
                Ok(Err(other)) => return Err(unknown_request(other)),
                Err(_passed) => {
                    return Err(given_up(last, patience).unwrap_or_else(|| {
                        Error::unreachable(self.address(), "no status arrived in time")
                    }));
                }
            }
        }
    }

    /// Follows one stream of statuses until one at which to stop, or its end.
    async fn follow(
        &self,
        id: RequestId,
        last: &mut Option<Status>,
        told: &mut impl FnMut(&Status),
        stop: &impl Fn(&Status) -> bool,
    ) -> Result<Status, Error> {
        let mut stream =
            self.api().watch_request(query(id)).await.map_err(|s| self.refused(&s))?.into_inner();
        while let Some(answer) = stream.message().await.map_err(|s| self.refused(&s))? {
            let status = about(id, answer)?;
            told(&status);
            if stop(&status) {
                return Ok(status);
            }
            *last = Some(status);
        }
        Err(Error::unreachable(
            self.address(),
            "the stream of statuses ended before the request did",
        ))
    }

    /// The signature in a status at hand, verified here.
    ///
    /// # Errors
    /// As [`fetch`](Self::fetch).
    pub async fn accept(&self, status: Status) -> Result<Released, Error> {
        self.released(status.id, status).await
    }

    async fn released(&self, id: RequestId, status: Status) -> Result<Released, Error> {
        if let Some(obstacle) = status.obstacle() {
            return Err(obstacle);
        }
        let wallet = self.wallet(&status.wallet).await?;
        Released::check(id, status, &wallet)
    }

    /// Takes a request back; only its initiator may, and only before a node may have signed.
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
        about(id, answer)
    }

    /// Hands in a person's approval or rejection.
    ///
    /// # Errors
    /// [`Fix::NotAuthorised`] when the statement is not by somebody whose word counts here.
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
        about(id, answer)
    }
}

/// A status that is about this request, with this request's intent in it.
fn about(id: RequestId, answer: v1::RequestStatus) -> Result<Status, Error> {
    let status = Status::try_from(answer)?;
    own_intent(id, &status)?;
    Ok(status)
}

/// Adds a warning to "not found": a coordinator that lost data does not know requests that were signed.
fn unknown_request(error: Error) -> Error {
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

/// The moment until which to wait.
pub(crate) fn deadline_after(patience: Duration) -> Result<Instant, Error> {
    let deadline = Instant::now().checked_add(patience);
    deadline.ok_or_else(|| {
        Fix::Malformed { message: "the time to wait is out of range".to_owned() }.into()
    })
}

/// What a passed deadline means, given the last status that was seen.
fn given_up(last: Option<Status>, patience: Duration) -> Option<Error> {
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

fn longer(pause: Duration) -> Duration {
    pause.saturating_mul(2).min(MAX_PAUSE)
}

/// Now, in Unix milliseconds; zero on a machine whose clock stands before 1970, which every node refuses.
pub(crate) fn now_ms() -> u64 {
    wall_ms().unwrap_or_default()
}
