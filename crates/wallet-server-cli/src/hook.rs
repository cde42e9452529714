//! The questions to the operator's review hook.

use std::sync::Arc;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::config::HookSettings;
use crate::failure::Result;
use crate::keys::KeyFolder;
use crate::metrics::Metrics;
use crate::webhook::{Message, Webhook};

/// The most bytes of a reason that a channel carries.
const MAX_REASON: usize = 256;
const UNAVAILABLE: &str = "the review is unavailable; retry later with the same idempotency key";

pub(crate) struct Hook {
    webhook: Webhook,
    pub(crate) approves_undecoded: bool,
    pub(crate) has_exit_keys: bool,
    metrics: Arc<Metrics>,
}

impl Hook {
    pub(crate) fn new(
        settings: &HookSettings,
        keys: &KeyFolder,
        metrics: Arc<Metrics>,
    ) -> Result<Self> {
        let HookSettings { ref webhook, approves_undecoded, has_exit_keys } = *settings;
        let webhook = Webhook::new(webhook, keys)?;
        Ok(Self { webhook, approves_undecoded, has_exit_keys, metrics })
    }

    /// Succeeds only on an explicit approval. The error is the reason for the device.
    pub(crate) async fn review(&self, data: &Value) -> Result<(), String> {
        #[derive(Deserialize)]
        struct Decision {
            approve: bool,
            reason: Option<String>,
        }

        match self.ask("batch.review", data).await.ok_or(UNAVAILABLE)? {
            Decision { approve: true, .. } => Ok(()),
            Decision { reason, .. } => {
                let mut reason = reason.unwrap_or_else(|| "declined by the operator".to_owned());
                reason.truncate(reason.floor_char_boundary(MAX_REASON));
                Err(reason)
            }
        }
    }

    pub(crate) async fn exit_key(&self, data: &Value) -> Result<Option<[u8; 32]>, &'static str> {
        #[derive(Deserialize)]
        struct ExitKey {
            exit_key: Option<String>,
        }

        let answer = self.ask::<ExitKey>("wallet.exit_key", data).await;
        let text = answer.ok_or("the hook gave no valid answer")?.exit_key;
        let key = text.map(hex::FromHex::from_hex).transpose();
        key.map_err(|_| "the hook's exit_key is not 64 hexadecimal digits")
    }

    async fn ask<T: DeserializeOwned>(&self, kind: &str, data: &Value) -> Option<T> {
        let call = async {
            let answer = self.webhook.post(&Message::new(kind, data)?).await?;
            serde_json::from_slice(&answer.body).map_err(|error| format!("invalid answer: {error}"))
        };

        let result: Result<T, String> = call.await;
        if let Err(error) = &result {
            self.metrics.call_failures.count("hook");
            tracing::warn!(kind, %error, "call of the hook failed; check hook.url");
        }
        result.ok()
    }
}
