//! The time by which this node decides, what others say about it, and the word of the operator of its host.

use std::path::Path;
use std::sync::{MutexGuard, PoisonError};

use quorate_core::id::NodeId;
use quorate_proto::v1::{ClockState, FailureCode};

use super::{Engine, OpenError, State, backup, host};
use crate::clock::{Clock, Now, Reading, SettleFault, Settlement, Witnesses};
use crate::config::Config;
use crate::failure::Refusal;
use crate::seal::{self, Owner};

impl From<SettleFault> for Refusal {
    fn from(fault: SettleFault) -> Self {
        let hint = "look at the clock and settle it again";
        Self::new(FailureCode::Stale, fault.to_string(), hint)
    }
}

/// What the node that this configuration is for makes of a reading of its host's clocks, by what it has stored. It may be running.
///
/// # Errors
/// [`OpenError`]: the cluster file, the secret that unlocks the store, or the store is not in order.
pub fn look(config: &Config, reading: Reading) -> Result<(NodeId, Clock), OpenError> {
    let (cluster, node) = backup::place(config)?;
    let owner = Owner::new(cluster.cluster_id.as_str(), *node.as_bytes());
    let (contents, _) = seal::look(config, &owner)?;
    let mut clock = Clock::resume(config.clock, contents.mark, reading);
    // The clock keeps what is wrong.
    let _ = clock.now(reading);
    Ok((node, clock))
}

impl Engine {
    /// The time, where it is believed.
    pub(super) fn now(&self, state: &mut State) -> Result<Now, Refusal> {
        let waited = state.clock.wait().is_some();
        let now = self.read_clocks(state).and_then(|reading| {
            let enough = self.0.who.cluster.threshold;
            let others_ms = self.witnesses().time(enough, reading.boot_ms);
            state.clock.now_among(reading, others_ms)
        });
        match &now {
            Err(fault) if !waited => {
                tracing::error!(%fault, "clock alarm: everything that depends on time is refused");
                self.note_clock("fault", Some(fault.to_string()));
            }
            Ok(_) if waited => {
                tracing::warn!("the clock is believed again");
                self.note_clock("believed", None);
            }
            _ => {}
        }
        Ok(now?)
    }

    fn witnesses(&self) -> MutexGuard<'_, Witnesses> {
        let witnesses = self.0.witnesses.lock();
        witnesses.unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes note of the time that another node has signed, or said in a session with this one.
    pub(super) fn heard_time(&self, node: NodeId, said_ms: u64) {
        if node == self.0.who.node {
            return;
        }
        if let Ok(boot_ms) = self.boot_ms() {
            self.witnesses().hear(*node.as_bytes(), said_ms, boot_ms);
        }
    }

    /// Why this node waits for its clock, for its status.
    pub(super) fn clock_state(state: &State, refusal: &Refusal) -> ClockState {
        let wait = state.clock.wait();
        ClockState {
            fault: refusal.to_string(),
            since_ms: wait.map_or(0, |wait| wait.since_ms),
            until_ms: wait.map_or(0, |wait| wait.until_ms),
        }
    }

    /// Takes up what the operator of this host has said about its clock.
    pub(super) async fn settle_clock(&self) {
        for path in host::files(&self.0.orders, Settlement::ENDING) {
            let line = match self.settle_by(&path).await {
                Ok(()) => "taken: the clock of this host is right".to_owned(),
                Err(refusal) => format!("refused: {refusal}"),
            };
            tracing::warn!(file = %path.display(), line, "word of this host's operator about its clock");
            host::answer(&path, &[line]);
        }
    }

    async fn settle_by(&self, path: &Path) -> Result<(), Refusal> {
        let bad = |message| {
            let hint = "settle it with `quorate node clock` and this node's configuration";
            Refusal::new(FailureCode::Malformed, message, hint)
        };
        let bytes = host::read(path).map_err(bad)?;
        let said = Settlement::decode(&bytes).map_err(|error| bad(error.to_string()))?;
        if said.node != self.0.who.node {
            let message = format!("it is about the clock of node {}", said.node);
            return Err(bad(message));
        }
        let pending = {
            let mut state = self.state();
            let reading = (self.0.time)()?;
            state.clock.settle(said.reading, reading)?;
            self.commit(&state, Vec::new())
        };
        pending.durable().await?;
        self.note_clock("settled", None);
        Ok(())
    }
}
