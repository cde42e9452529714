//! Payment requests. A request is signed once, and every retry sends the same bytes.

use std::{fmt, time::Duration};

use ed25519_dalek::SigningKey;
use quorate_policy::initiator::{InitiatorKey, KeyError, SignError};
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::text;

use crate::{
    admin::Wallet,
    error::{Error, Fix, Retry},
    status::RequestId,
};

/// The default time that a request may wait for approvals.
pub const DEFAULT_LIFETIME: Duration = Duration::from_secs(3600);

/// A payment request before the initiator signs it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Order {
    /// The wallet's id in the policy.
    pub wallet: String,
    /// The unsigned transaction as its chain signs it (Solana: the serialised message).
    /// [`Client::prepare`](crate::Client::prepare) also takes every other form that
    /// [`crate::input`] reads.
    pub raw_tx: Vec<u8>,
    /// The idempotency key. It identifies one payment permanently; never reuse it for another.
    pub idempotency_key: String,
    /// The initiator's id in the policy.
    pub initiator: String,
    /// An optional one-line note for the approvers, in any script that [`quorate_policy::text`]
    /// accepts.
    pub note: String,
    /// The time until the request expires. If it is the [`DEFAULT_LIFETIME`],
    /// [`Client::prepare`](crate::Client::prepare) adds the policy's delay. Any other value must
    /// include that delay.
    pub lifetime: Duration,
}

impl Order {
    /// An order with no note and the [`DEFAULT_LIFETIME`].
    pub fn new(
        wallet: impl Into<String>,
        raw_tx: Vec<u8>,
        idempotency_key: impl Into<String>,
        initiator: impl Into<String>,
    ) -> Self {
        Self {
            wallet: wallet.into(),
            raw_tx,
            idempotency_key: idempotency_key.into(),
            initiator: initiator.into(),
            note: String::new(),
            lifetime: DEFAULT_LIFETIME,
        }
    }

    /// Builds and signs the intent, with `now_ms` (Unix milliseconds) as its creation time.
    ///
    /// # Errors
    /// [`Fix::Malformed`] when a field is out of its bounds.
    pub fn sign(
        &self,
        cluster_id: &str,
        wallet: &Wallet,
        key: &SigningKey,
        now_ms: u64,
    ) -> Result<Prepared, Error> {
        let signed = SignedIntent::sign(self.intent(cluster_id, wallet, now_ms)?, key);
        Ok(Prepared::new(&signed.map_err(malformed)?))
    }

    /// Like [`Self::sign`], with an external key.
    ///
    /// # Errors
    /// Also [`Retry::Unavailable`] and [`Fix::NotAuthorised`] for a key that cannot or will not
    /// sign.
    pub async fn sign_with(
        &self,
        cluster_id: &str,
        wallet: &Wallet,
        key: &dyn InitiatorKey,
        now_ms: u64,
    ) -> Result<Prepared, Error> {
        let signed = SignedIntent::sign_with(self.intent(cluster_id, wallet, now_ms)?, key).await;
        Ok(Prepared::new(&signed.map_err(|error| unsigned(&error))?))
    }

    fn intent(&self, cluster_id: &str, wallet: &Wallet, now_ms: u64) -> Result<Intent, Error> {
        let note = text::composed(&self.note);
        text::check_line(&note).map_err(|e| malformed(format_args!("the note: {e}")))?;
        let lifetime_ms = u64::try_from(self.lifetime.as_millis()).unwrap_or(u64::MAX);
        Ok(Intent {
            cluster_id: cluster_id.to_owned(),
            key_id: wallet.key_id,
            wallet: self.wallet.clone(),
            chain: wallet.chain.clone(),
            raw_tx: self.raw_tx.clone(),
            initiator: self.initiator.clone(),
            idempotency_key: self.idempotency_key.clone(),
            created_ms: now_ms,
            expires_ms: now_ms.saturating_add(lifetime_ms),
            note,
        })
    }
}

/// A signed intent that can be submitted any number of times.
///
/// Store [`as_bytes`](Self::as_bytes) durably before the first submission, so that after a restart
/// the backend resubmits the same payment instead of creating a second one.
#[derive(Clone, PartialEq, Eq)]
pub struct Prepared {
    id: RequestId,
    bytes: Vec<u8>,
}

impl Prepared {
    fn new(signed: &SignedIntent) -> Self {
        Self { id: RequestId::from_bytes(signed.digest()), bytes: signed.encode() }
    }

    /// Decodes the output of [`as_bytes`](Self::as_bytes).
    ///
    /// # Errors
    /// [`Fix::Malformed`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, Error> {
        SignedIntent::decode(bytes).map(|signed| Self::new(&signed)).map_err(malformed)
    }

    /// The request's id, the same everywhere.
    #[must_use]
    pub const fn id(&self) -> RequestId {
        self.id
    }

    /// The signed bytes.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }
}

impl fmt::Debug for Prepared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Prepared({}, {} bytes)", self.id, self.bytes.len())
    }
}

/// Converts an error of the initiator's key into a client error.
pub(crate) fn unsigned<E: std::error::Error>(error: &SignError<E>) -> Error {
    let message = error.to_string();
    match error {
        SignError::Key(KeyError::Unavailable(_)) => Retry::Unavailable { message }.into(),
        SignError::Key(KeyError::Refused(_)) => Fix::NotAuthorised { message }.into(),
        _ => Fix::Malformed { message }.into(),
    }
}

pub(crate) fn malformed(error: impl fmt::Display) -> Error {
    Fix::Malformed { message: error.to_string() }.into()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use quorate_proto::keys::DerivationPath;

    use super::*;

    fn wallet() -> Wallet {
        Wallet {
            id: "hot".to_owned(),
            chain: "solana:localnet".to_owned(),
            key_id: [7; 32],
            scheme: "ed25519".to_owned(),
            path: DerivationPath::default(),
            key: None,
            public_key: vec![1; 32],
            address: String::new(),
            ready: true,
        }
    }

    #[test]
    fn prepared_bytes_round_trip_and_are_deterministic() {
        let key = SigningKey::from_bytes(&[3; 32]);
        let order = Order::new("hot", vec![1, 2, 3], "payout-7", "svc");
        let prepared = order.sign("c-01", &wallet(), &key, 1_000).expect("a good order");
        let again = Prepared::from_bytes(prepared.as_bytes()).expect("its own bytes");
        assert_eq!(again, prepared);
        let twin = order.sign("c-01", &wallet(), &key, 1_000).expect("a good order");
        assert_eq!(twin, prepared, "the same order at the same time is the same bytes");
    }

    #[test]
    fn note_is_normalised_and_forbidden_characters_are_reported() {
        let key = SigningKey::from_bytes(&[3; 32]);
        let mut order = Order::new("hot", vec![1, 2, 3], "payout-7", "svc");
        let mut sign = |note: &str| {
            order.note = note.to_owned();
            order.sign("c-01", &wallet(), &key, 1_000)
        };
        let prepared = sign("Pru\u{308}fung").expect("a good note");
        let signed = SignedIntent::decode(prepared.as_bytes()).expect("its own bytes");
        assert_eq!(signed.intent().note, "Prüfung");
        let refused = sign("rent\u{202e}").expect_err("a direction").to_string();
        assert!(refused.contains("the note: character 5 is U+202E"), "{refused}");
    }

    #[test]
    fn out_of_bounds_order_is_malformed() {
        let key = SigningKey::from_bytes(&[3; 32]);
        let order = Order::new("hot", vec![], "payout-7", "svc");
        let refused = order.sign("c-01", &wallet(), &key, 1_000);
        assert_matches!(refused, Err(Error::Fix(Fix::Malformed { .. })));
    }
}
