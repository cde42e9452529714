//! The cached signing keys of the OpenID Connect provider.
//!
//! Only [`Issuer::keep_fresh`] calls the provider, one fetch at a time and with a pause after each.
//! So no number of tokens can cause a flood of requests, and a lookup never waits.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_http::{
    Target, TargetError,
    large::{caller_with_limit, get},
    proxy::{Proxy, with_proxy},
};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use crate::metrics::Metrics;
use crate::token::SigningKey;

const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
const MIN_PAUSE: Duration = Duration::from_secs(2);
const REFRESH_INTERVAL: Duration = Duration::from_mins(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// Bounds the time for which an outage keeps a withdrawn key in use.
const MAX_KEY_AGE: Duration = Duration::from_hours(24);
const MAX_DOCUMENT: usize = 256 << 10;
const MAX_KEYS: usize = 64;

/// The provider's address.
#[derive(Clone)]
pub(crate) struct IssuerSettings {
    pub(crate) name: String,
    pub(crate) jwks_url: Option<String>,
    pub(crate) ca: Option<PathBuf>,
    pub(crate) proxy: Option<Proxy>,
}

impl IssuerSettings {
    /// The first URL of a fetch.
    pub(crate) fn first_url(&self) -> String {
        let issuer = self.name.trim_end_matches('/');
        let discovery = || format!("{issuer}/.well-known/openid-configuration");
        self.jwks_url.clone().unwrap_or_else(discovery)
    }

    pub(crate) fn target(&self, url: &str) -> Result<Target, TargetError> {
        with_proxy(Target::new(url, self.ca.as_deref())?, self.proxy.clone())
    }
}

#[derive(Default)]
struct KeyCache {
    fetched: Option<(Instant, Vec<Arc<SigningKey>>)>,
    has_failed: bool,
}

impl KeyCache {
    fn keys(&self) -> &[Arc<SigningKey>] {
        let fresh = self.fetched.as_ref().filter(|(at, _)| at.elapsed() < MAX_KEY_AGE);
        fresh.map_or(&[], |(_, keys)| keys)
    }
}

pub(crate) struct Issuer {
    settings: IssuerSettings,
    cache: watch::Sender<KeyCache>,
    demand: Notify,
}

impl Issuer {
    pub(crate) fn new(settings: IssuerSettings) -> Self {
        Self { settings, cache: watch::Sender::default(), demand: Notify::new() }
    }

    pub(crate) fn key_count(&self) -> usize {
        self.cache.borrow().keys().len()
    }

    /// Returns a cached key. OpenID Connect lets a token omit the ID if there is only one key.
    pub(crate) fn key(&self, id: Option<&str>) -> Option<Arc<SigningKey>> {
        match (id, self.cache.borrow().keys()) {
            (None, [only]) => Some(Arc::clone(only)),
            (None, _) => None,
            (id, keys) => keys.iter().find(|key| key.id.as_deref() == id).cloned(),
        }
    }

    /// Asks for a fetch, and returns whether the next one to end has succeeded.
    pub(crate) async fn refresh(&self) -> bool {
        let mut cache = self.cache.subscribe();
        self.demand.notify_one();
        cache.changed().await.is_ok() && !cache.borrow().has_failed
    }

    /// Fetches the keys regularly and on demand, until the future is dropped.
    pub(crate) async fn keep_fresh(&self, metrics: &Metrics) {
        loop {
            let keys = self.fetch().await.inspect_err(|error| {
                metrics.call_failures.count("issuer");
                tracing::warn!(%error, "cannot fetch the provider's keys; check login.issuer");
            });
            // An empty set still replaces the cache, because the provider has withdrawn its keys.
            if keys.as_ref().is_ok_and(Vec::is_empty) {
                tracing::warn!(
                    "the provider has no usable key, so nobody can log in; check its key set"
                );
            }

            let interval = if keys.is_ok() { REFRESH_INTERVAL } else { RETRY_INTERVAL };
            self.cache.send_modify(|cache| {
                cache.has_failed = keys.is_err();
                if let Ok(keys) = keys {
                    cache.fetched = Some((Instant::now(), keys));
                }
            });

            sleep(MIN_PAUSE).await;
            _ = timeout(interval, self.demand.notified()).await;
        }
    }

    async fn fetch(&self) -> Result<Vec<Arc<SigningKey>>, String> {
        #[derive(Deserialize)]
        struct KeySet {
            keys: Vec<Value>,
        }

        let url = match &self.settings.jwks_url {
            Some(url) => url.clone(),
            None => self.discover().await?,
        };
        let KeySet { keys } = self.get_json(&url).await?;
        if keys.len() > MAX_KEYS {
            return Err(format!("the key set has more than {MAX_KEYS} keys"));
        }

        // One key of an unknown type must not hide the others.
        Ok(keys.into_iter().filter_map(SigningKey::from_json).map(Arc::new).collect())
    }

    /// Returns the URL of the key set.
    async fn discover(&self) -> Result<String, String> {
        #[derive(Deserialize)]
        struct Discovery {
            issuer: String,
            jwks_uri: String,
        }

        let name = &self.settings.name;
        let Discovery { issuer, jwks_uri } = self.get_json(&self.settings.first_url()).await?;
        if issuer != *name {
            return Err(format!("the provider's issuer is {issuer:?}, not {name:?}"));
        }
        // A remote provider must not direct a request to a plain port of this machine.
        if !name.starts_with("http://") && !jwks_uri.starts_with("https://") {
            return Err("the provider's jwks_uri is not https".to_owned());
        }
        Ok(jwks_uri)
    }

    async fn get_json<T: DeserializeOwned>(&self, url: &str) -> Result<T, String> {
        let target = self.settings.target(url).map_err(|error| error.to_string())?;
        let caller = caller_with_limit(target, FETCH_TIMEOUT, MAX_DOCUMENT);
        let caller = caller.map_err(|error| error.to_string())?;

        let answer = get(&caller).await.map_err(|error| format!("{url}: {error}"))?;
        if answer.status != 200 {
            return Err(format!("{url} answers with status {}", answer.status));
        }
        serde_json::from_slice(&answer.body).map_err(|error| format!("{url}: {error}"))
    }
}
