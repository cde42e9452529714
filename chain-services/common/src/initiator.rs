//! Submits requests that a later run must find again, such as one that waits for approvals.

use std::{fmt, time::Duration};

use quorate_client::{
    Client, Error, Fix, Order, RequestId, State, delays::Delays, pay_once::submit,
};
use quorate_policy::initiator::InitiatorKey;
use sha2::{Digest as _, Sha256};

/// The most requests for one purpose. Each that ends unsigned uses up an idempotency key.
const MAX_REQUESTS: u8 = 32;
/// The lifetime of a request, apart from the policy's delay.
const LIFETIME: Duration = Duration::from_secs(86_400);

/// An initiator of the policy, with its key.
pub struct Initiator {
    /// Its id.
    pub id: String,
    /// Its signing key.
    pub key: Box<dyn InitiatorKey>,
}

impl fmt::Debug for Initiator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Initiator({})", self.id)
    }
}

/// A request that moves no funds, so that repeating it is harmless.
pub struct RepeatableRequest<'a> {
    /// The selector of the signing wallet.
    pub wallet: &'a str,
    /// The bytes to sign.
    pub raw_tx: Vec<u8>,
    /// The first part of its idempotency keys.
    pub kind: &'static str,
    /// Equal for requests that can stand for each other.
    pub purpose: String,
}

impl Initiator {
    /// Submits a request, unless one for the same purpose is open or signed. Returns the one to
    /// wait for.
    pub async fn submit_or_resume(
        &self,
        client: &Client,
        request: RepeatableRequest<'_>,
    ) -> Result<RequestId, Error> {
        let RepeatableRequest { wallet, raw_tx, kind, purpose } = request;
        let name = hex::encode(Sha256::digest(format!("{wallet} {purpose}")));
        let mut order = Order::new(wallet, raw_tx, "", &self.id);
        order.lifetime = Delays::fetch(client).await?.extend(LIFETIME, wallet, &self.id);

        for number in 0..MAX_REQUESTS {
            order.idempotency_key = format!("{kind}:{name:.32}:{number}");
            let prepared = client.prepare_with(&order, &*self.key).await?;
            let id = match submit(client, &prepared).await? {
                Ok(status) => return Ok(status.id),
                Err(conflict) => conflict.holder,
            };
            match client.status(id).await {
                Ok(status) if status.state == State::Released || !status.state.has_ended() => {
                    return Ok(id);
                }
                Ok(_) | Err(Error::Fix(_)) => {}
                Err(error) => return Err(error),
            }
        }

        let message =
            format!("{MAX_REQUESTS} equal requests have ended unsigned; use another initiator");
        Err(Fix::Conflict { message }.into())
    }
}
