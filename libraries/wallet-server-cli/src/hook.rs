//! The questions to the operator's review hook.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_wallet_server::review::Limit;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::config::HookSettings;
use crate::failure::Result;
use crate::keys::KeyFolder;
use crate::metrics::Metrics;
use crate::output::extend;
use crate::webhook::{Message, Webhook};

/// The most bytes of a reason that a channel carries.
const MAX_REASON: usize = 256;
const UNAVAILABLE: &str = "the review is unavailable; retry later with the same idempotency key";

/// The limits that the hook asks for, in base units by counter.
pub(crate) type RaisedLimits = BTreeMap<String, u128>;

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
    pub(crate) async fn review(
        &self,
        mut data: Value,
        raisable: &[&Limit],
    ) -> Result<RaisedLimits, String> {
        #[derive(Deserialize)]
        struct Decision {
            approve: bool,
            reason: Option<String>,
            /// Has no type, because it is ignored unless a limit can be raised.
            limits: Option<Value>,
        }

        let limits: Value = raisable.iter().copied().map(describe).collect();
        extend(&mut data, json!({"limits": limits}));

        match self.ask("batch.review", &data).await.ok_or(UNAVAILABLE)? {
            Decision { approve: true, limits: Some(limits), .. } if !raisable.is_empty() => {
                read_limits(&limits).ok_or_else(|| {
                    self.metrics.call_failures.count("hook");
                    tracing::warn!(
                        "the hook's limits are invalid; map counters to decimal strings"
                    );
                    UNAVAILABLE.to_owned()
                })
            }
            Decision { approve: true, .. } => Ok(RaisedLimits::new()),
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

fn describe(limit: &Limit) -> Value {
    json!({
        "counter": limit.counter,
        "chain": limit.chain,
        "asset": limit.asset,
        "window": limit.window,
        "amount": limit.amount.to_string(),
        "ceiling": limit.ceiling.to_string(),
    })
}

fn read_limits(limits: &Value) -> Option<RaisedLimits> {
    let entries = limits.as_object()?.iter();
    entries
        .map(|(counter, amount)| Some((counter.clone(), amount.as_str()?.parse().ok()?)))
        .collect()
}
