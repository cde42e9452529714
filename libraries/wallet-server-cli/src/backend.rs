//! The library's [`Backend`], as the configuration describes it.

use parking_lot::{Mutex, MutexGuard};
use std::io;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use hashlink::LruCache;
use hyper::HeaderMap;
use hyper::header::AUTHORIZATION;
use quorate_core::party::channel::Charge;
use quorate_core::party::wallet::PendingRecovery;
use quorate_wallet_server::review::{Limit, Refusal, Reviewer};
use quorate_wallet_server::{Backend, Login, ServerEvent, SigningBatch};
use serde_json::{Value, json};
use tokio::time::sleep;
use tokio_util::task::TaskTracker;

use crate::config::Config;
use crate::events;
use crate::failure::Result;
use crate::hook::{Hook, RaisedLimits};
use crate::login::TokenVerifier;
use crate::metrics::Metrics;
use crate::output::extend;
use crate::rate::RateLimits;
use crate::webhook::{Message, Webhook};

/// The pause before each attempt to deliver an event.
const EVENT_PAUSES: [Duration; 3] =
    [Duration::ZERO, Duration::from_secs(1), Duration::from_secs(4)];
/// Far more than the logins that can fall between a request and its events.
const MAX_SUBJECTS: usize = 65_536;
/// Each signed batch leaves a record, so this counter bounds a wallet's storage.
const BATCH_COUNTER: &str = "batches";
const DAY_MS: u64 = 86_400_000;

#[derive(Clone)]
pub(crate) struct ConfiguredBackend(Arc<BackendState>);

pub(crate) struct BackendState {
    pub(crate) tokens: TokenVerifier,
    pub(crate) reviewer: Reviewer,
    pub(crate) rates: RateLimits,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) deliveries: TaskTracker,
    hook: Option<Hook>,
    events: Webhook,
    /// The same receiver as `events`, so that their backlog cannot hold up a recovery.
    notifications: Webhook,
    /// The subject of each wallet's latest login. A name does not reveal its account.
    subjects: Mutex<LruCache<String, String>>,
    allow_copies: bool,
    batches_per_day: u32,
}

impl Deref for ConfiguredBackend {
    type Target = BackendState;

    fn deref(&self) -> &BackendState {
        &self.0
    }
}

impl ConfiguredBackend {
    pub(crate) fn new(config: &Config, reviewer: Reviewer) -> Result<Self> {
        let metrics = Arc::<Metrics>::default();
        let hook = config.hook.as_ref().map(|it| Hook::new(it, &config.keys, Arc::clone(&metrics)));

        Ok(Self(Arc::new(BackendState {
            tokens: TokenVerifier::new(config.login.clone()),
            reviewer,
            rates: RateLimits::new(config.rates),
            deliveries: TaskTracker::new(),
            hook: hook.transpose()?,
            events: Webhook::new(&config.events, &config.keys)?,
            notifications: Webhook::new(&config.events, &config.keys)?,
            subjects: Mutex::new(LruCache::new(MAX_SUBJECTS)),
            allow_copies: config.allow_copies,
            batches_per_day: config.rates.batches_per_day.get(),
            metrics,
        })))
    }

    fn subjects(&self) -> MutexGuard<'_, LruCache<String, String>> {
        self.subjects.lock()
    }

    /// Adds the fields that every call has.
    fn data(&self, wallet: &str, mut fields: Value) -> Value {
        extend(&mut fields, json!({"name": wallet, "subject": self.subjects().peek(wallet)}));
        fields
    }

    fn raisable_limits(&self, charges: &[Charge]) -> Vec<&Limit> {
        let raisable = self.reviewer.limits().iter().filter(|limit| limit.ceiling > limit.amount);
        raisable
            .filter(|limit| charges.iter().any(|charge| charge.counter() == limit.counter))
            .collect()
    }

    async fn deliver(&self, webhook: &Webhook, message: &Message) -> Result<(), String> {
        let result = webhook.post(message).await;
        result.map(drop).inspect_err(|error| {
            self.metrics.call_failures.count("events");
            tracing::warn!(%error, "an event was not delivered; check events.url");
        })
    }
}

impl Backend for ConfiguredBackend {
    async fn login(&self, wallet: &str, headers: &HeaderMap) -> Option<Login> {
        let account = self.tokens.verify(headers.get(AUTHORIZATION)).ok();
        let account = account.filter(|account| account.owns(wallet))?;
        self.subjects().insert(wallet.to_owned(), account.subject.clone());
        Some(Login::new(account))
    }

    async fn review(&self, batch: SigningBatch<'_>) -> Result<Vec<Charge>, String> {
        if self.rates.batches.check_key(&batch.wallet.to_owned()).is_err() {
            return Err("the wallet has sent too many batches; repeat this one later".to_owned());
        }

        let may_delegate = self.hook.as_ref().is_some_and(|hook| hook.approves_undecoded);
        let (mut charges, payloads, undecoded) = match self.reviewer.review(batch) {
            Ok(review) => (review.charges, review.payloads, None),
            // The reviewer reports the other unchecked parts only if `[hook]` asks for them.
            Err(Refusal::Undecoded { reason, payload, charges, unchecked, .. })
                if may_delegate || !unchecked.has_unknown_effect =>
            {
                (charges, vec![*payload], Some((reason, unchecked)))
            }
            Err(refusal) => return Err(refusal.to_string()),
        };
        charges.push(Charge::new(BATCH_COUNTER, 1, self.batches_per_day.into(), DAY_MS));

        let (undecoded, unchecked) = undecoded.unzip();
        let raised = match &self.hook {
            Some(hook) => {
                let fields = json!({
                    "batch": events::batch(batch),
                    "payloads": payloads,
                    "charges": events::charges(&charges),
                    "undecoded": undecoded,
                    "unchecked": unchecked,
                });
                hook.review(self.data(batch.wallet, fields), &self.raisable_limits(&charges))
                    .await?
            }
            None => undecoded.map_or_else(|| Ok(RaisedLimits::new()), Err)?,
        };

        let grant = |charge: Charge| {
            let raised = raised.get(charge.counter()).copied();
            self.reviewer.grant(charge, raised).map_err(|refusal| refusal.to_string())
        };
        charges.into_iter().map(grant).collect()
    }

    async fn notify(&self, wallet: &str, recovery: &PendingRecovery) -> io::Result<()> {
        self.metrics.events.count(events::RECOVERY_REQUESTED);
        let data = self.data(wallet, json!({"recovery": events::recovery(recovery)}));
        let message = Message::new(events::RECOVERY_REQUESTED, &data).map_err(io::Error::other)?;
        self.deliver(&self.notifications, &message).await.map_err(io::Error::other)
    }

    async fn exit_key(&self, wallet: &str) -> io::Result<Option<[u8; 32]>> {
        let Some(hook) = self.hook.as_ref().filter(|hook| hook.has_exit_keys) else {
            return Ok(None);
        };
        hook.exit_key(&self.data(wallet, json!({}))).await.map_err(io::Error::other)
    }

    async fn allow_connection(&self, wallet: &str) -> bool {
        self.rates.connections.check_key(&wallet.to_owned()).is_ok()
    }

    async fn allow_unknown_device(&self, wallet: &str) -> bool {
        self.rates.unknown_devices.check_key(&wallet.to_owned()).is_ok()
    }

    async fn allow_copy(&self, _wallet: &str, _login: &Login) -> bool {
        self.allow_copies
    }

    async fn on_event(&self, wallet: &str, event: ServerEvent<'_>) {
        let _running = self.deliveries.token();
        let Some((kind, fields)) = events::describe(event) else { return };
        self.metrics.events.count(kind);

        let is_declined = matches!(event, ServerEvent::Declined { .. });
        if is_declined && self.rates.decline_events.check_key(&wallet.to_owned()).is_err() {
            return;
        }
        tracing::info!(wallet, kind, "event");

        let Ok(message) = Message::new(kind, &self.data(wallet, fields)) else { return };
        for pause in EVENT_PAUSES {
            sleep(pause).await;
            if self.deliver(&self.events, &message).await.is_ok() {
                return;
            }
        }
    }
}
