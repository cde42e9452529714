//! Signed calls to the operator's event receiver and review hook.

use std::time::Duration;

use jiff::Timestamp;
use quorate_http::{Answer, Caller, Target};
use quorate_service::sinks::webhook::{Key, signatures as webhook_signatures};
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::failure::{Failure, Result};
use crate::keys::{KeyFolder, random};

/// Each call has its own socket.
const MAX_CONCURRENT_CALLS: usize = 128;

pub(crate) struct WebhookSettings {
    pub(crate) target: Target,
    pub(crate) endpoint_id: Option<String>,
    pub(crate) timeout: Duration,
}

/// A message whose ID and body stay the same in every attempt.
pub(crate) struct Message {
    id: String,
    body: String,
}

impl Message {
    pub(crate) fn new(kind: &str, data: &Value) -> Result<Self, String> {
        let id = random::<16>().map_err(|error| error.to_string())?;
        let body = json!({"type": kind, "timestamp": Timestamp::now().to_string(), "data": data});
        Ok(Self { id: format!("msg_{}", hex::encode(id)), body: body.to_string() })
    }
}

pub(crate) struct Webhook {
    caller: Caller,
    /// The origin of the receiver's URL, for the log.
    host: String,
    keys: [Key; 1],
    endpoint_id: Option<String>,
    timeout: Duration,
    calls: Semaphore,
}

impl Webhook {
    pub(crate) fn new(settings: &WebhookSettings, keys: &KeyFolder) -> Result<Self> {
        let caller = Caller::new(settings.target.clone(), settings.timeout);
        Ok(Self {
            caller: caller.map_err(|error| Failure::Invalid(error.to_string()))?,
            host: settings.target.to_string(),
            keys: [keys.webhook_key()?],
            endpoint_id: settings.endpoint_id.clone(),
            timeout: settings.timeout,
            calls: Semaphore::new(MAX_CONCURRENT_CALLS),
        })
    }

    /// Makes one attempt, and returns a response with a 2xx status.
    pub(crate) async fn post(&self, message: &Message) -> Result<Answer, String> {
        let Message { id, body } = message;
        let call = async {
            let _permit = self.calls.acquire().await;
            let now = Timestamp::now().as_second().to_string();
            let content = format!("{id}.{now}.{body}");
            let signatures = webhook_signatures(&self.keys, self.endpoint_id.as_deref(), &content);
            let headers = [
                ("webhook-id", id.as_str()),
                ("webhook-timestamp", &now),
                ("webhook-signature", &signatures),
            ];
            self.caller.post(&headers, body.clone().into_bytes()).await
        };

        match timeout(self.timeout, call).await {
            Ok(Ok(answer)) if (200..300).contains(&answer.status) => Ok(answer),
            Ok(Ok(answer)) => Err(format!("the receiver answers with status {}", answer.status)),
            Ok(Err(error)) => Err(format!("{}: {error}", self.host)),
            Err(_) => Err(format!("{}: no answer within {:?}", self.host, self.timeout)),
        }
    }
}
