//! Monitors whether a running node's devices could still unlock its store.
//!
//! The node needs no device after startup. They are probed anyway, so that a loss is detected
//! before the next start, and so that an operator can stop a node by withdrawing its devices.

use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_audit::{AuditEntry, Kind};
use quorate_keystore::end_login;
use quorate_policy::time::Period;
use quorate_service::record::Recorder;
use tokio::task::JoinSet;

use super::{Owner, Seal, SealError};
use crate::config::Config;
use crate::store::Wraps;

/// The number of probes that share a token's login. Only a new login notices a changed PIN, but it
/// reinitialises the module and writes to the token.
const PROBES_PER_LOGIN: u64 = 10;

/// The health of one configured seal.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// The seal's name.
    pub name: String,
    /// The seal's kind.
    pub kind: &'static str,
    /// Whether it is probed periodically. Other seals are tried at most once, at startup.
    pub is_watched: bool,
    /// Whether the last attempt returned the data key; `None` if it was never tried.
    pub is_up: Option<bool>,
    /// Time of the last success, in Unix milliseconds.
    pub answered_ms: Option<u64>,
    /// The cause of the current failure, as given by [`quorate_keystore::Cause::word`].
    pub cause: Option<&'static str>,
    /// Failures since the start, by cause.
    pub failures: BTreeMap<&'static str, u64>,
    /// Whether the node started with it.
    pub opened: bool,
}

impl Health {
    /// An entry of the audit log about this seal.
    fn entry(&self, recorder: &Recorder, event: &str) -> AuditEntry {
        recorder
            .entry(Kind::SEAL, event)
            .with("seal", self.name.as_str())
            .with("seal_kind", self.kind)
            .with("outcome", self.cause.map(|_| "failed"))
            .with("reason", self.cause)
    }

    /// Returns the audit entry for a change to the current state.
    fn change(&self, recorder: &Recorder) -> AuditEntry {
        self.entry(recorder, if self.cause.is_some() { "lost" } else { "back" })
    }
}

/// No device has responded within `seal.stop_after`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "no device has opened the store for {0}, so the node has stopped as seal.stop_after says; bring one back, then start it"
)]
pub struct Withdrawn(String);

/// Monitors the seals of a running node. It holds no secret.
#[derive(Debug)]
pub struct Watch {
    owner: Owner,
    watched: Vec<Seal>,
    wraps: Arc<Wraps>,
    interval: Duration,
    stop_after: Option<Duration>,
    health: Mutex<Vec<Health>>,
}

impl Watch {
    pub(super) fn new(config: &Config, owner: Owner) -> Self {
        let all = Seal::all(config);
        let health = all.iter().map(|seal| Health {
            name: seal.name.clone(),
            kind: seal.kind(),
            is_watched: seal.is_watched(),
            is_up: None,
            answered_ms: None,
            cause: None,
            failures: BTreeMap::new(),
            opened: false,
        });

        Self {
            owner,
            health: Mutex::new(health.collect()),
            watched: all.into_iter().filter(Seal::is_watched).collect(),
            wraps: Arc::default(),
            interval: config.seals.probe_interval,
            stop_after: config.seals.stop_after,
        }
    }

    /// Records the seal that opened the store. The wraps cannot change while the node holds the
    /// store.
    pub(super) fn begin(&mut self, opener: &Seal, wraps: &Wraps) {
        self.wraps = Arc::new(wraps.clone());
        for health in self.lock().iter_mut() {
            health.opened = health.name == opener.name;
        }
        tracing::info!(seal = opener.name, kind = opener.kind(), "store unlocked");
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Health>> {
        self.health.lock()
    }

    /// Returns the health of every configured seal, without accessing disk or devices.
    #[must_use]
    pub fn health(&self) -> Vec<Health> {
        self.lock().clone()
    }

    /// Logs how the store was unlocked, which happened before the audit log was open, and which
    /// seals it has.
    pub(crate) fn record_start(&self, recorder: &Recorder) {
        for health in self.health() {
            if health.opened {
                let stored: Vec<&str> = self.wraps.keys().map(String::as_str).collect();
                recorder.note(health.entry(recorder, "unlocked").with("stored", stored));
            } else if health.cause.is_some() {
                recorder.note(health.change(recorder));
            }
        }
    }

    /// Records the outcome of an attempt. Logs and returns the health only if it changed.
    pub(super) fn note(&self, seal: &Seal, result: Result<(), &SealError>) -> Option<Health> {
        let mut all = self.lock();
        let health = all.iter_mut().find(|health| health.name == seal.name)?;
        let cause = result.err().map(|error| error.cause().word());
        let is_news = core::mem::replace(&mut health.cause, cause) != cause;

        health.is_up = Some(result.is_ok());
        match cause {
            None => health.answered_ms = quorate_clock::wall_ms().ok(),
            Some(cause) => {
                let count = health.failures.entry(cause).or_default();
                *count = count.saturating_add(1);
            }
        }
        if !is_news {
            return None;
        }

        let changed = health.clone();
        drop(all);
        match result {
            Ok(()) => tracing::info!(seal = seal.name, "seal is back"),
            Err(error) => tracing::warn!(seal = seal.name, cause, %error, "seal is lost"),
        }
        Some(changed)
    }

    /// Probes the devices until the node has to stop. It stops only right after all have failed, so
    /// a node that was itself paused probes first.
    pub(crate) async fn keep(&self, recorder: &Recorder) -> Withdrawn {
        if self.watched.is_empty() {
            return core::future::pending().await;
        }

        let mut answered = Instant::now();
        let mut probes = 0_u64;
        loop {
            probes = probes.wrapping_add(1);
            if self.probe(recorder, probes.is_multiple_of(PROBES_PER_LOGIN)).await {
                answered = Instant::now();
            } else if let Some(limit) = self.stop_after.filter(|limit| answered.elapsed() >= *limit)
            {
                let limit = Period::from_ms(u64::try_from(limit.as_millis()).unwrap_or(u64::MAX));
                let entry = recorder.entry(Kind::SEAL, "withdrawn").with("outcome", "failed");
                recorder.note(entry.with("stop_after", limit.to_string()));
                return Withdrawn(limit.to_string());
            }
            tokio::time::sleep(self.interval).await;
        }
    }

    /// Returns whether any device unwraps the data key. A device that hangs delays only the tokens
    /// of the same PKCS#11 module.
    async fn probe(&self, recorder: &Recorder, checks_pin: bool) -> bool {
        let mut probes = JoinSet::new();
        for seal in self.watched.iter().cloned() {
            let wraps = Arc::clone(&self.wraps);
            let owner = self.owner.clone();
            probes.spawn_blocking(move || {
                if let Some(device) = seal.device()
                    && checks_pin
                {
                    end_login(device);
                }
                (seal.open(&wraps, &owner).map(drop), seal)
            });
        }

        let mut has_answer = false;
        while let Some(probe) = probes.join_next().await {
            if let Ok((result, seal)) = probe {
                has_answer |= result.is_ok();
                if let Some(changed) = self.note(&seal, result.as_ref().copied()) {
                    recorder.note(changed.change(recorder));
                }
            }
        }
        has_answer
    }
}
