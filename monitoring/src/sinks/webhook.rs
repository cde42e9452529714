//! Sends audit entries as Standard Webhooks, signed with Ed25519.
//!
//! Version 1.0.0 of the specification defines the scheme `v1a`. The reference libraries verify only
//! `v2a`, which also binds the receiver's endpoint ID. It is added only if one is configured, so a
//! receiver that expects nothing but `v1a` in the header keeps working.

use core::fmt;
use std::path::{Path, PathBuf};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use ed25519_dalek::{Signer as _, SigningKey};
use quorate_audit::{IndexedEntry, Origin, export::Format};
use quorate_io::bounded;
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use super::{Failure, Sink, payments::PaymentFormat, time_of};
use quorate_host::secrets::{SecretOwner, check_secret};
use quorate_http::{Caller, Target};

const SECRET_PREFIX: &str = "whsk_";
const GONE: u16 = 410;

/// A webhook signing key. It is wiped on drop.
pub struct Key(Box<SigningKey>);

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.public())
    }
}

impl Key {
    /// Creates a key from 32 random bytes.
    #[must_use]
    pub fn from_seed(seed: &[u8; 32]) -> Self {
        Self(Box::new(SigningKey::from_bytes(seed)))
    }

    /// Reads a secret file with `whsk_` and the seed in base64. The public key may follow the
    /// seed.
    ///
    /// # Errors
    /// A message with the file and the problem.
    pub fn read(path: &Path) -> Result<Self, String> {
        check_secret(path, SecretOwner::RootOrSelf)?;
        let shown = path.display();
        let text = bounded::read_text(path, bounded::KEY_FILE).map(Zeroizing::new);
        let text = text.map_err(|error| format!("{shown}: {error}"))?;

        let encoded = text.trim_start_matches('\u{feff}').trim();
        let bytes = encoded.strip_prefix(SECRET_PREFIX);
        let bytes = bytes.and_then(|text| STANDARD.decode(text).ok().map(Zeroizing::new));
        let key = bytes.and_then(|bytes| {
            let (seed, public) = bytes.split_first_chunk()?;
            let key = Self::from_seed(seed);
            (public.is_empty() || public == key.0.verifying_key().as_bytes()).then_some(key)
        });

        key.ok_or_else(|| {
            format!("{shown} holds no Ed25519 key that begins with {SECRET_PREFIX}; `quorate audit sink keygen` makes one")
        })
    }

    /// The text of the key's file.
    #[must_use]
    pub fn dangerous_to_text(&self) -> Zeroizing<String> {
        let mut text = Zeroizing::new(String::with_capacity(64));
        text.push_str(SECRET_PREFIX);
        STANDARD.encode_string(self.0.as_bytes(), &mut text);
        text.push('\n');
        text
    }

    /// Returns the verification key for receivers: `whpk_` and the public key in base64.
    #[must_use]
    pub fn public(&self) -> String {
        format!("whpk_{}", STANDARD.encode(self.0.verifying_key()))
    }

    fn sign(&self, scheme: &str, message: &[u8]) -> String {
        format!("{scheme},{}", STANDARD.encode(self.0.sign(message).to_bytes()))
    }
}

/// Returns the value of `webhook-signature` for `content`, which is `ID.TIMESTAMP.BODY`.
#[must_use]
pub fn signatures(keys: &[Key], endpoint_id: Option<&str>, content: &str) -> String {
    let mut all: Vec<_> = keys.iter().map(|key| key.sign("v1a", content.as_bytes())).collect();
    if let Some(endpoint_id) = endpoint_id {
        let digest = Sha256::digest(format!("{endpoint_id}.{content}"));
        all.extend(keys.iter().map(|key| key.sign("v2a", &digest)));
    }
    all.join(" ")
}

#[derive(Debug)]
pub(super) struct Webhook {
    caller: Caller,
    keys: Vec<Key>,
    endpoint_id: Option<String>,
    format: Format,
    payments: Option<PaymentFormat>,
}

impl Webhook {
    pub(super) fn new(
        sink: &Sink,
        target: &Target,
        keys: &[PathBuf],
        endpoint_id: Option<String>,
    ) -> Result<Self, String> {
        let keys = keys.iter().map(|path| Key::read(path));
        Ok(Self {
            keys: keys.collect::<Result<_, _>>()?,
            caller: Caller::new(target.clone(), sink.timeout).map_err(|error| error.to_string())?,
            endpoint_id,
            format: sink.format,
            payments: sink.payments.clone(),
        })
    }

    pub(super) async fn post(
        &self,
        origin: &Origin,
        records: &[IndexedEntry],
    ) -> Result<(), Failure> {
        for record in records {
            self.post_one(origin, record).await?;
        }
        Ok(())
    }

    async fn post_one(&self, origin: &Origin, record: &IndexedEntry) -> Result<(), Failure> {
        // The log's id and the entry's index are the same in every retry, so receivers can drop
        // duplicates.
        let id = format!("msg_{}_{}", hex::encode(origin.id()), record.index);
        let now = jiff::Timestamp::now().as_second().to_string();
        let Some(body) = self.payload(origin, record) else {
            return Ok(());
        };

        let content = format!("{id}.{now}.{body}");
        let signatures = signatures(&self.keys, self.endpoint_id.as_deref(), &content);
        let headers = [
            ("webhook-id", id.as_str()),
            ("webhook-timestamp", &now),
            ("webhook-signature", &signatures),
        ];
        let headers: &[_] = if self.keys.is_empty() { &[] } else { &headers };

        let answer = self.caller.post(headers, body.into_bytes()).await;
        let answer =
            answer.map_err(|error| Failure::new(format!("{}: {error}", self.caller.target())))?;
        let why = match answer.status {
            200..300 => return Ok(()),
            status @ 300..400 => {
                format!("the receiver redirects ({status}), which is never followed; correct `url`")
            }
            status => format!("the receiver answers with status {status}"),
        };
        Err(Failure { why, retry_after: answer.retry_after, gone: answer.status == GONE })
    }

    /// Returns the request body, or `None` if the format has no event for the entry.
    fn payload(&self, origin: &Origin, record: &IndexedEntry) -> Option<String> {
        if let Some(payments) = &self.payments {
            return payments.body(origin, record);
        }

        let kind = record.entry.kind.as_str().replace('-', "_");
        let kind = serde_json::Value::from(format!("quorate.{kind}"));
        let time = serde_json::Value::from(time_of(record));
        let data = self.format.line(origin, record);
        Some(format!(r#"{{"type":{kind},"timestamp":{time},"data":{data}}}"#))
    }
}
