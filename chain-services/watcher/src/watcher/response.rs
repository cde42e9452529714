//! Answers an unsigned outflow that a quorum of endpoints reports: freezes signing, if so
//! configured, and opens an incident.

use std::path::PathBuf;

use quorate_chain_access::{configured::Chains, time::now_ms};
use quorate_client::{
    Client, Error, Fix, Retry,
    stops::{self, deliver_freeze},
};
use quorate_policy::{
    chain::Chain,
    evaluate::MAX_SKEW_MS,
    statement::{Freeze, MACHINE_CREDENTIAL, SignedStatement, Statement, StatementHeader},
    time::format_utc,
};

use super::{
    OpenIncident, StepError, Task, Wait, Watcher, events,
    store::{MovementState, outbox, outflows},
};

/// The time in which a freeze can be delivered, in milliseconds.
const FREEZE_LIFETIME_MS: u64 = 86_400_000;

/// The task that answers unsigned outflows.
pub(super) struct Responder {
    /// Each chain with the number of endpoints that must agree.
    quorums: Vec<(Chain, usize)>,
    open_incident: OpenIncident,
    /// A freeze that the nodes have not confirmed, and its file. Each new one would use up the
    /// guardian's quota.
    undelivered: Option<(SignedStatement, PathBuf)>,
}

fn unavailable(error: impl std::fmt::Display) -> Error {
    Retry::Unavailable { message: error.to_string() }.into()
}

/// A new freeze is needless only if the nodes confirm one. The coordinator must report one too,
/// because it may hold an unfreeze that has not reached them.
async fn is_frozen(client: &Client) -> bool {
    let state = client.cluster_info().await.ok().and_then(|info| info.freeze);
    // `lifts_ms` is zero unless an unfreeze is pending.
    state.is_some_and(|state| state.frozen && state.lifts_ms == 0) && stops::is_frozen(client).await
}

impl Responder {
    pub(super) fn new(chains: &Chains, open_incident: OpenIncident) -> Self {
        let quorums =
            chains.endpoints().map(|(chain, endpoints)| (chain, endpoints.quorum())).collect();
        Self { quorums, open_incident, undelivered: None }
    }

    /// Returns the directory of today's incident, which it opens if there is none. A full disk
    /// must not prevent the freeze, so a failure is only logged.
    fn incident(&self, watcher: &Watcher, reason: String) -> PathBuf {
        let incidents = &watcher.settings.incidents;
        let dir = incidents.join(format!("unsigned-outflow-{:.10}", format_utc(now_ms())));
        if !dir.exists() {
            let created = std::fs::create_dir_all(incidents).map_err(|error| error.to_string());
            match created.and_then(|()| (self.open_incident)(&dir, &watcher.cluster.id, reason)) {
                Ok(()) => tracing::warn!(
                    dir = %dir.display(),
                    "incident opened"
                ),
                Err(error) => tracing::error!(error, "failed to open an incident"),
            }
        }
        dir
    }

    async fn sign_freeze(watcher: &Watcher) -> Result<SignedStatement, Error> {
        let cluster = &watcher.cluster;
        let issued_ms = now_ms();
        let mut nonce = [0; 16];
        getrandom::fill(&mut nonce).map_err(unavailable)?;

        let common = StatementHeader {
            cluster: cluster.client.cluster_id().to_owned(),
            person: cluster.id.clone(),
            credential: MACHINE_CREDENTIAL.to_owned(),
            nonce,
            issued_ms,
            expires_ms: issued_ms.saturating_add(FREEZE_LIFETIME_MS),
        };
        let statement = Statement::Freeze(Freeze { common });
        SignedStatement::sign_with(&statement, &*cluster.key).await.map_err(unavailable)
    }

    /// Freezes signing. Returns false if a freeze is already in force at enough nodes.
    async fn freeze(&mut self, watcher: &Watcher, incident: PathBuf) -> Result<bool, Error> {
        let client = &watcher.cluster.client;
        // A freeze that has expired, or was dated by a clock that was ahead, is signed again.
        self.undelivered.take_if(|(freeze, _)| {
            freeze.statement().common().check_time(now_ms(), MAX_SKEW_MS).is_err()
        });

        let (statement, file) = match &self.undelivered {
            Some(undelivered) => undelivered.clone(),
            None => {
                let statement = Self::sign_freeze(watcher).await?;
                // Operators can deliver this file to the nodes if the coordinator does not.
                let name = format!("freeze-{}.statement", statement.statement().common().issued_ms);
                let file = incident.join(name);
                if let Err(error) = std::fs::write(&file, statement.encode()) {
                    tracing::error!(
                        %error,
                        "failed to save the freeze in the incident directory"
                    );
                }

                if is_frozen(client).await {
                    return Ok(false);
                }
                self.undelivered.insert((statement, file)).clone()
            }
        };

        let delivered = deliver_freeze(client, &statement).await;
        // The next step replaces a freeze that has ended or expired.
        if let Ok(_) | Err(Error::Fix(Fix::Conflict { .. } | Fix::Malformed { .. })) = delivered {
            self.undelivered = None;
        }

        if let Err(Error::Retry(_)) = delivered {
            tracing::error!(
                file = %file.display(),
                "the freeze may be in force, but the nodes have not confirmed it; on each node's host, run `quorate node order --config node.toml --statement FILE`"
            );
        }

        let lacking = delivered?.lacking;
        if !lacking.is_empty() {
            tracing::warn!(?lacking, "some nodes lack the freeze, but too few to sign");
        }
        Ok(true)
    }
}

impl Task for Responder {
    fn name(&self) -> String {
        "freeze".to_owned()
    }

    async fn step(&mut self, watcher: &Watcher) -> Result<Wait, StepError> {
        let quorums = self.quorums.clone();
        let read = watcher.database.transact(move |tx| {
            let mut unsigned = Vec::new();
            for (chain, quorum) in quorums {
                unsigned.extend(outflows::unanswered(tx, chain, quorum)?);
            }
            Ok(unsigned)
        });
        let unsigned = read.await?;
        watcher.metrics.set_freeze_pending(watcher.settings.freeze && !unsigned.is_empty());
        let Some(reason) = unsigned.first().map(events::cause) else { return Ok(Wait::ForChange) };

        let incident = self.incident(watcher, reason.clone());
        let has_frozen = watcher.settings.freeze && self.freeze(watcher, incident).await?;

        let event = events::alert("watcher-froze", now_ms())
            .actor(watcher.cluster.id.as_str())
            .with("reason", reason)
            .with(
                "next_step",
                "move the remaining funds if the key has leaked; a quorum lifts the freeze",
            );
        let answer = watcher.write(move |tx| {
            for outflow in &unsigned {
                outflows::set_state(tx, &outflow.id, MovementState::Answered)?;
            }
            if has_frozen { outbox::queue(tx, &event) } else { Ok(()) }
        });
        answer.await?;
        Ok(Wait::None)
    }
}
