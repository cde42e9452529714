//! Solana payments that get their blockhash last.
//!
//! People take longer to approve than a blockhash lives. A message may leave it open (see [`quorate_policy::solana::OPEN`]); when nothing else is
//! missing, the backend that submitted it puts one in, and the nodes sign at once. A request takes one blockhash, ever.

use std::{future::Future, time::Duration};

use quorate_policy::{
    evaluate::Code,
    initiator::InitiatorKey,
    statement::{Common, LateBlockhash, MACHINE_CREDENTIAL, SignedStatement, Statement},
};
use tokio::time::{Instant, sleep};

use crate::{
    connect::Client,
    error::{Error, Retry},
    order::unsigned,
    requests::{deadline_after, now_ms},
    status::{RequestId, State, Status},
    verify::Released,
};

/// How long a signed blockhash may be on its way, in milliseconds: longer than the chain remembers it.
const LIFETIME_MS: u64 = 300_000;
/// The pause between two questions for a blockhash that was not to be had.
const PAUSE: Duration = Duration::from_secs(1);

/// Who puts in the blockhash, and where it comes from.
#[derive(Clone, Copy, Debug)]
pub struct Completion<'a, F> {
    /// The initiator of the request.
    pub initiator: &'a str,
    /// The key with which the request was signed.
    pub key: &'a dyn InitiatorKey,
    /// Gives a recent blockhash, for example the answer of `getLatestBlockhash`; or says in words why it cannot. It is asked again then.
    pub recent: F,
}

impl Status {
    /// Whether nothing is missing but a recent blockhash.
    #[must_use]
    pub fn wants_blockhash(&self) -> bool {
        let code = Code::BlockhashMissing.as_str();
        self.state == State::Announced && self.reasons.iter().any(|reason| reason.code == code)
    }
}

impl Client {
    /// Puts a recent blockhash into a request that [wants one](Status::wants_blockhash).
    ///
    /// # Errors
    /// [`crate::Fix::NotAuthorised`] for another key than the initiator's, [`crate::Fix::Conflict`] if the request has another one already,
    /// [`Error::Ask`] if other things are missing still.
    pub async fn put_blockhash(
        &self,
        id: RequestId,
        blockhash: [u8; 32],
        initiator: &str,
        key: &dyn InitiatorKey,
    ) -> Result<Status, Error> {
        let mut nonce = [0; 16];
        getrandom::fill(&mut nonce).map_err(|error| Retry::Unavailable {
            message: format!("no randomness from this machine: {error}"),
        })?;
        let issued_ms = now_ms();
        let statement = Statement::LateBlockhash(LateBlockhash {
            common: Common {
                cluster: self.cluster_id().to_owned(),
                person: initiator.to_owned(),
                credential: MACHINE_CREDENTIAL.to_owned(),
                nonce,
                issued_ms,
                expires_ms: issued_ms.saturating_add(LIFETIME_MS),
            },
            request: *id.as_bytes(),
            blockhash,
        });
        let signed = SignedStatement::sign_with(&statement, key).await;
        let signed = signed.map_err(|error| unsigned(&error))?;
        self.decide(id, &signed).await
    }

    /// As [`wait_with`](Self::wait_with), and puts in a blockhash as soon as nothing else is missing.
    ///
    /// # Errors
    /// As [`wait_with`](Self::wait_with) and [`put_blockhash`](Self::put_blockhash).
    pub async fn wait_completing<F, Fut>(
        &self,
        id: RequestId,
        patience: Duration,
        mut told: impl FnMut(&Status),
        completion: Completion<'_, F>,
    ) -> Result<Released, Error>
    where
        F: Fn() -> Fut,
        Fut: Future<Output = Result<[u8; 32], String>>,
    {
        let deadline = deadline_after(patience)?;
        let stop = |status: &Status| status.state.has_ended() || status.wants_blockhash();
        let status = self.until(id, deadline, patience, &mut told, stop).await?;
        if status.wants_blockhash() {
            let blockhash = loop {
                match (completion.recent)().await {
                    Ok(blockhash) => break blockhash,
                    Err(message) if Instant::now() >= deadline => {
                        let message = format!("no recent blockhash was to be had: {message}");
                        return Err(Retry::Unavailable { message }.into());
                    }
                    Err(_) => sleep(PAUSE).await,
                }
            };
            self.put_blockhash(id, blockhash, completion.initiator, completion.key).await?;
        }
        let ended = |status: &Status| status.state.has_ended();
        let status = self.until(id, deadline, patience, &mut told, ended).await?;
        self.accept(status).await
    }
}
