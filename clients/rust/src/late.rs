//! Solana payments that get their blockhash after approval.
//!
//! Approvers take longer than a blockhash is valid, so a message may leave it open (see
//! [`quorate_policy::solana::OPEN`]). Once all other conditions are met, the submitting backend
//! supplies one and the nodes sign immediately. A request accepts only one blockhash.

use std::{future::Future, time::Duration};

use quorate_policy::{
    evaluate::Code,
    initiator::InitiatorKey,
    statement::{LateBlockhash, SignedStatement, Statement},
};
use tokio::time::{Instant, sleep};

use crate::{
    connect::Client,
    error::{Error, Retry},
    order::unsigned,
    requests::{deadline_after, initiator_common},
    status::{RequestId, State, Status},
    verify::{Released, check_signable},
};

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
        let statement = Statement::LateBlockhash(LateBlockhash {
            common: initiator_common(self.cluster_id(), initiator)?,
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
        let ended = |status: &Status| status.state.has_ended() || check_signable(status).is_err();
        let stop = |status: &Status| ended(status) || status.wants_blockhash();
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

        let status = self.until(id, deadline, patience, &mut told, ended).await?;
        self.accept(status).await
    }
}
