//! Solana payments that get their blockhash after approval.
//!
//! Approvers take longer than a blockhash is valid, so a message may leave it open (see
//! [`quorate_policy::solana::OPEN`]). Once all other conditions are met, the submitting backend
//! supplies one and the nodes sign immediately. A request accepts only one blockhash.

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

/// The validity of a blockhash statement in milliseconds; longer than that of the blockhash itself.
const LIFETIME_MS: u64 = 300_000;
/// The pause before retrying to fetch a blockhash.
const PAUSE: Duration = Duration::from_secs(1);

/// The initiator who supplies the blockhash, and its source.
#[derive(Clone, Copy, Debug)]
pub struct Completion<'a, F> {
    /// The initiator of the request.
    pub initiator: &'a str,
    /// The key with which the request was signed.
    pub key: &'a dyn InitiatorKey,
    /// Fetches a recent blockhash, for example with `getLatestBlockhash`. After an error it is
    /// called again.
    pub recent: F,
}

impl Status {
    /// Returns whether only a recent blockhash is missing.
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
    /// [`crate::Fix::NotAuthorised`] for another key than the initiator's, [`crate::Fix::Conflict`]
    /// if the request has another one already, [`Error::Ask`] if other things are missing still.
    pub async fn put_blockhash(
        &self,
        id: RequestId,
        blockhash: [u8; 32],
        initiator: &str,
        key: &dyn InitiatorKey,
    ) -> Result<Status, Error> {
        let mut nonce = [0; 16];
        getrandom::fill(&mut nonce).map_err(|error| Retry::Unavailable {
            message: format!("failed to get randomness from the operating system: {error}"),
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

    /// As [`wait_with`](Self::wait_with), and puts in a blockhash as soon as nothing else is
    /// missing.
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
                        let message = format!("failed to fetch a recent blockhash: {message}");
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
