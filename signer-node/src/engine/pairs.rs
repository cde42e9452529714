//! This node's pair setup with each peer, and the pairs that are poisoned.
//!
//! A failed check can leak a bit of a pair setup's secrets, so it *poisons* the pair: that setup is
//! never used again. The *generation* numbers the successive setups of one pair.
//!
//! A setup is prepared with the share of the session that created it, activated by the certificate,
//! and retired by the next setup. A failed check poisons the pair: in memory first, and on disk
//! before any answer. Nothing retries a poisoned pair, and neither a key generation nor a
//! policy-driven refresh replaces it. Only `pair_setups: fresh`, signed after the failure,
//! creates a working setup of a higher generation; the failure count is kept. A restored store does
//! not know which pairs had failed, so approvers must order its first setup with each former peer.
//!
//! Every message that depends on a setup is sent under a read guard, after rechecking the state.
//! Poisoning takes the write guard, so no message is sent after a failure was detected.

pub(crate) mod checks;
pub(crate) mod failure_file;
pub(crate) mod load;
pub(crate) mod record;
pub(crate) mod table;

use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::dkg::PairStatus;
use quorate_core::id::{NodeId, PairId};
use quorate_core::pair::PairRecord;
use quorate_core::roster::Roster;
use quorate_core::{Abort, Error, Fault};
use quorate_node_state::refusal::NodeRefusal;
use quorate_proto::v1::{FailureCode, PairAlarm, node_frame};

use self::failure_file::FailureFile;
use self::record::{PairFailure, PairLogRecord, pair_label};
use self::table::{PairTable, append_pair_record, poison_in_memory};
use crate::engine::audit::AuditLog;
use crate::engine::evidence::EvidenceLog;
use crate::engine::identity::NodeIdentity;
use crate::engine::key_store::sealed_digest;
use crate::engine::peers::Peers;
use crate::engine::pools::Pools;
use crate::engine::pools::wire::Greeting;
use crate::engine::shared::SharedState;
use crate::seal::Vault;
use crate::store::{Change, StoreError, Table};

/// The lock around the pair setups. It stores and reports their failures.
pub(crate) struct Pairs {
    table: RwLock<PairTable>,
    /// Fallback record of failed pair checks, used if the store rejects the write.
    failure_file: FailureFile,
    local: Arc<NodeIdentity>,
    vault: Arc<Vault>,
    audit: Arc<AuditLog>,
    peers: Arc<Peers>,
    pools: Arc<Pools>,
    evidence: Arc<EvidenceLog>,
    state: Arc<SharedState>,
}

impl Pairs {
    #[expect(clippy::too_many_arguments, reason = "one argument for each dependency")]
    pub(crate) fn new(
        table: RwLock<PairTable>,
        failure_file: FailureFile,
        local: &Arc<NodeIdentity>,
        vault: &Arc<Vault>,
        audit: &Arc<AuditLog>,
        peers: &Arc<Peers>,
        pools: &Arc<Pools>,
        evidence: &Arc<EvidenceLog>,
        state: &Arc<SharedState>,
    ) -> Arc<Self> {
        Arc::new(Self {
            table,
            failure_file,
            local: Arc::clone(local),
            vault: Arc::clone(vault),
            audit: Arc::clone(audit),
            peers: Arc::clone(peers),
            pools: Arc::clone(pools),
            evidence: Arc::clone(evidence),
            state: Arc::clone(state),
        })
    }

    /// Sends a peer this node's boot id and the setup that it uses with that peer.
    pub(crate) fn greet(&self, peer: &NodeId) {
        let greeting = self.greeting_for(peer).encode();
        self.peers.send_to_peer(peer, &greeting);
    }

    pub(crate) fn greeting_for(&self, peer: &NodeId) -> Greeting {
        let pairs = self.read();
        Greeting {
            boot: self.local.boot,
            name: pairs.live(peer).map_or([0; 32], |live| *live.name().as_bytes()),
            last: pairs.last_generation(peer),
        }
    }

    /// Handles a peer's greeting. A restarted peer that does not know this node's setup has lost
    /// it. A later greeting with the same boot id may just be delayed: the setup was created and
    /// certified while it was in transit.
    pub(crate) fn on_greeting(self: &Arc<Self>, from: NodeId, greeting: Greeting) {
        let first = self.pools.lock().greet(from, greeting);
        let lost = {
            let pairs = self.read();
            let live = pairs.live(&from);
            let lost = live.filter(|live| first && greeting.last < live.generation());
            lost.map(|live| live.name())
        };
        if let Some(used) = lost {
            let this = Arc::clone(self);
            tokio::spawn(async move { this.require_new_setup(from, used).await });
        }
        self.pools.announce();
    }

    /// Locks the pairs for reading. Hold the guard while sending anything that depends on them.
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, PairTable> {
        self.table.read()
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, PairTable> {
        self.table.write()
    }

    /// Returns the pair statuses that a key generation with pair setups starts from.
    pub(crate) fn pair_statuses(
        &self,
        committee: &Roster,
    ) -> Result<BTreeMap<NodeId, PairStatus>, NodeRefusal> {
        let old = self.state.lock().keyring.peers_before_restore();
        let pairs = self.read();
        let forgotten = |peer: &NodeId| old.contains(peer) && pairs.last_generation(peer) == 0;
        if let Some(peer) = committee.nodes().find(forgotten) {
            return Err(self.unknown_after_restore(&peer));
        }

        let mut peers = committee.nodes();
        match peers.find_map(|peer| pairs.poison_of(&peer)) {
            None => {
                let mut statuses = pairs.statuses();
                statuses.retain(|peer, _| committee.get(peer).is_some());
                Ok(statuses)
            }
            Some((poison, _)) => Err(self.refusal_for(poison)),
        }
    }

    pub(crate) fn unknown_after_restore(&self, peer: &NodeId) -> NodeRefusal {
        let peer = self.local.indices(&[*peer]);
        NodeRefusal::new(
            FailureCode::Denied,
            format!(
                "this node was restored from a backup, which does not record whether its pair with node {} had failed",
                peer.first().copied().unwrap_or_default()
            ),
            "order a reshare with fresh pairs of a key that both nodes hold",
        )
    }

    pub(crate) fn refusal_for(&self, poison: &PairFailure) -> NodeRefusal {
        if !poison.stored {
            return not_stored();
        }

        NodeRefusal::new(
            FailureCode::SecurityAbort,
            format!(
                "this node does not work with node {} any more: {}",
                self.local.indices(&[poison.peer])
                    .first()
                    .copied()
                    .unwrap_or_default(),
                poison.why
            ),
            "find out which of the two nodes is faulty, then order a new setup (quorate node pair renew); earlier orders do not count",
        )
        .with_culprits(self.local.indices(&[poison.peer]))
    }

    /// Returns the changes that activate setups, except outdated ones and those of poisoned pairs.
    pub(crate) fn activate_pairs(
        &self,
        records: Vec<PairRecord>,
    ) -> Result<(Vec<Change>, Vec<PairRecord>), NodeRefusal> {
        let pairs = self.read();
        let mut changes = Vec::new();
        let mut wanted = Vec::new();
        for record in records {
            let peer = record.peer();
            let generation = record.generation();
            // A setup that is missing from the log was prepared before a revert, and may have been
            // used and have failed since.
            if !pairs.wants(&peer, generation) || generation > pairs.last_generation(&peer) {
                continue;
            }

            let label = pair_label(&peer, generation);
            let sealed = self.vault.seal_pair(&label, &record).map_err(StoreError::from)?;
            changes.push(append_pair_record(&PairLogRecord::Active {
                peer,
                generation,
                name: *record.name().as_bytes(),
                sealed: sealed_digest(&sealed),
            }));
            changes.push(Change::Seal { label, record: sealed });
            if let Some(old) = pairs.live(&peer) {
                changes.push(Change::Erase { label: pair_label(&peer, old.generation()) });
            }
            wanted.push(record);
        }
        Ok((changes, wanted))
    }

    /// Poisons the pair with a peer. Everything that depends on its setups is dropped at once, but
    /// the failure is reported only after it is durable. Until then callers learn only that a write
    /// failed. `also` is written in the same commit.
    async fn poison(
        &self,
        peer: NodeId,
        why: &Fault,
        session: [u8; 32],
        also: Vec<Change>,
    ) -> NodeRefusal {
        let (poison, pending, changes) = {
            let state = self.state.lock();
            let mut pairs = self.write();
            let generation = pairs.last_generation(&peer);
            let poison = PairFailure {
                peer,
                generation,
                why: why.to_string(),
                session,
                detected_at: state.last_wall_time(),
                stored: false,
            };
            let changes = poison_in_memory(&mut pairs, &poison, also);
            self.pools.lock().forget_peer(&peer);
            let pending = self.state.commit(&state, changes.clone());
            (poison, pending, changes)
        };

        match pending.durable().await {
            Ok(_) => {}
            // This exact failure is already on disk.
            Err(StoreError::Conflict { .. }) => {}
            Err(error) => {
                tracing::error!(%error, %peer, why = %poison.why, "alert: a pair check failed, and the failure is not on disk yet");
                self.record_in_failure_file(&poison);
                self.write().unwritten.push(changes);
                self.pools.announce();
                return not_stored();
            }
        }

        self.announce_poison(&poison);
        self.pools.announce();
        self.refusal_for(&PairFailure { stored: true, ..poison })
    }

    /// Records a failure that the store rejected in the failure file, where the next start finds
    /// it.
    fn record_in_failure_file(&self, poison: &PairFailure) {
        let Some(number) = self.local.roster.index(&poison.peer) else {
            return;
        };
        if let Err(error) = self.failure_file.note(number, poison) {
            tracing::error!(%error, peer = %poison.peer, "alert: if this node stops before its disk has free space, it forgets a failed check");
        }
    }

    /// Reports a failed check once it is durable.
    fn announce_poison(&self, poison: &PairFailure) {
        self.write().stored(&poison.peer);
        tracing::error!(peer = %poison.peer, why = %poison.why, "alert: a pair is poisoned");
        self.audit.note_evidence("pair-poisoned", Some(&poison.peer), &poison.why);
        self.peers.broadcast(&node_frame::Body::PairAlarm(self.alarm(poison)));
    }

    fn alarm(&self, poison: &PairFailure) -> PairAlarm {
        PairAlarm {
            peer: self.local.indices(&[poison.peer]).first().copied().unwrap_or_default(),
            generation: poison.generation,
            why: poison.why.clone(),
            session: poison.session.to_vec().into(),
            at_ms: poison.detected_at.as_ms(),
        }
    }

    /// Marks a pair as needing a new setup because the peer holds a different one. Nobody is
    /// blamed. A peer that knows this setup has not lost it: one node is merely behind, and a
    /// certificate will resolve that. `used` is the setup in which the mismatch was found; its
    /// replacement is not affected.
    pub(crate) async fn require_new_setup(&self, peer: NodeId, used: PairId) {
        let pending = {
            let state = self.state.lock();
            let mut pairs = self.write();
            let Some(live) = pairs.live(&peer).filter(|live| live.name() == used) else {
                return;
            };
            let generation = live.generation();
            let theirs = self.pools.lock().greeting(&peer).map(|theirs| theirs.last);
            if theirs.is_some_and(|last| last >= generation) {
                pairs.renew_next(&peer);
                return;
            }
            let record = PairLogRecord::Rekeying { peer, generation };
            pairs.follow(&record);
            self.pools.lock().forget_peer(&peer);
            let erase = Change::Erase { label: pair_label(&peer, generation) };
            self.state.commit(&state, vec![append_pair_record(&record), erase])
        };

        if let Err(error) = pending.durable().await {
            tracing::error!(%error, "failed to record that a pair needs a new setup");
        }
        tracing::warn!(%peer, "the peer holds another setup; the next key generation makes a new one");
        self.pools.announce();
    }

    /// Returns whether the peer has announced that it uses this setup. Its messages for another
    /// setup are then left over from an earlier run.
    fn is_used_by(&self, peer: &NodeId, setup: &PairId) -> bool {
        let pools = self.pools.lock();
        let theirs = pools.greeting(peer);
        theirs.is_some_and(|theirs| theirs.name == *setup.as_bytes())
    }

    /// Applies a session's failure to the pairs, and returns the refusal for the caller. Call it
    /// before anything else.
    pub(crate) async fn handle_failure(
        &self,
        error: &Error,
        session: [u8; 32],
        setups: &BTreeMap<NodeId, PairId>,
        also: Vec<Change>,
    ) -> NodeRefusal {
        if let Error::Aborted(abort) = error {
            if let Some(peer) = abort.poisons() {
                return self.poison(peer, &abort.fault, session, also).await;
            }
            abort.evidence.iter().for_each(|found| self.evidence.report(found));
            if let Fault::StalePair { peer } = abort.fault
                && let Some(used) = setups.get(&peer)
                && !self.is_used_by(&peer, used)
            {
                self.require_new_setup(peer, *used).await;
            }
        }

        self.write_later(also).await;
        self.aborted(error)
    }

    /// Writes changes that nobody waits for. A failed write is retried at a later tick.
    pub(crate) async fn write_later(&self, changes: Vec<Change>) {
        self.is_written(changes).await;
    }

    /// Writes changes and returns whether they are durable. A failed write is retried at a later
    /// tick.
    async fn is_written(&self, changes: Vec<Change>) -> bool {
        if changes.is_empty() {
            return true;
        }

        let pending = {
            let state = self.state.lock();
            self.state.commit(&state, changes.clone())
        };
        match pending.durable().await {
            Ok(_) | Err(StoreError::Conflict { .. }) => true,
            Err(_) => {
                self.write().unwritten.push(changes);
                false
            }
        }
    }

    /// Retries failed writes.
    pub(crate) async fn retry_writes(&self) {
        let unwritten = core::mem::take(&mut self.write().unwritten);
        for changes in unwritten {
            let failures = poisons_in(&changes);
            if self.is_written(changes).await {
                for poison in &failures {
                    self.announce_poison(poison);
                    if let Some(number) = self.local.roster.index(&poison.peer) {
                        self.failure_file.clear(number);
                    }
                }
            }
        }
    }

    fn aborted(&self, error: &Error) -> NodeRefusal {
        let culprits = self.local.indices(&error.culprits());
        match error {
            Error::Aborted(Abort { .. }) => NodeRefusal::new(
                FailureCode::Aborted,
                error.to_string(),
                "use another entry, and investigate the blamed nodes",
            )
            .with_culprits(culprits),
            Error::TimedOut { .. } => {
                NodeRefusal::new(FailureCode::TimedOut, error.to_string(), "use another entry")
            }
            Error::Rejected(_) | Error::Misuse(_) => NodeRefusal::malformed(error),
            Error::RandomnessUnavailable | Error::Unreachable(_) => NodeRefusal::internal(error),
        }
    }
}

/// Extracts the pair failures from a list of changes.
fn poisons_in(changes: &[Change]) -> Vec<PairFailure> {
    let poison = |change: &Change| match change {
        Change::Append { table: Table::Pairs, body, .. } => match PairLogRecord::decode(body) {
            Ok(PairLogRecord::Poisoned(poison)) => Some(poison),
            _ => None,
        },
        _ => None,
    };
    changes.iter().filter_map(poison).collect()
}

/// The refusal returned while a check's outcome is not durable. It does not reveal the outcome.
fn not_stored() -> NodeRefusal {
    NodeRefusal::internal("a required write failed; this pair is stopped until it succeeds")
}
