//! What this node has with every peer, and which peers it never works with again.
//!
//! A setup is prepared with the share of the session that made it, active with the certificate, retired by the next one. A failed
//! check poisons the pair: in memory before anything else happens, on disk before any answer. A poisoned pair stays poisoned: nothing
//! retries it, no key generation and no refresh that the policy asks for replaces it. Only a reshare that people ordered after the failure
//! makes a setup of a higher generation that works again; the failures stay counted. A store that came out of a backup has forgotten
//! which pairs had failed, so there people have to order the first setup with every peer of old.
//!
//! Everything that depends on a setup leaves under a read guard that has looked at the state again; poisoning takes the
//! write guard. So no message leaves after a failure was seen.

pub(crate) mod checks;
pub(crate) mod failure_file;
pub(crate) mod load;
pub(crate) mod record;
pub(crate) mod table;

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use quorate_core::dkg::PairStatus;
use quorate_core::id::{NodeId, PairId};
use quorate_core::pair::PairRecord;
use quorate_core::roster::Roster;
use quorate_core::{Abort, Error, Fault};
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
use crate::failure::Refusal;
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

    /// Says to a peer which start of this node it is, and which setup it uses with it.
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

    /// Takes a peer's greeting. One that has started anew and has never heard of the setup that this node uses has lost it. A later
    /// greeting of the same start may only be late: the setup was made, and certified, while it was under way.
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

    /// The state of the pairs, to be looked at while something that depends on them is sent.
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, PairTable> {
        self.table.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, PairTable> {
        self.table.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// What a key generation of a committee with pair setups starts from.
    pub(crate) fn pair_statuses(
        &self,
        committee: &Roster,
    ) -> Result<BTreeMap<NodeId, PairStatus>, Refusal> {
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

    fn unknown_after_restore(&self, peer: &NodeId) -> Refusal {
        let peer = self.local.indices(&[*peer]);
        Refusal::new(
            FailureCode::Denied,
            format!(
                "this node came out of a backup, which does not say whether its pair with node {} had failed",
                peer.first().copied().unwrap_or_default()
            ),
            "have people order a reshare with fresh pairs of a key that both hold",
        )
    }

    pub(crate) fn refusal_for(&self, poison: &PairFailure) -> Refusal {
        if !poison.stored {
            return not_stored();
        }
        Refusal::new(
            FailureCode::SecurityAbort,
            format!(
                "this node does not work with node {} any more: {}",
                self.local.indices(&[poison.peer])
                    .first()
                    .copied()
                    .unwrap_or_default(),
                poison.why
            ),
            "find out which of the two lies; people may then order another setup (quorate pair renew), and what they ordered before does not count",
        )
        .with_culprits(self.local.indices(&[poison.peer]))
    }

    /// The changes that make setups active. Those that are outdated or whose pair is poisoned are left out.
    pub(crate) fn activate_pairs(
        &self,
        records: Vec<PairRecord>,
    ) -> Result<(Vec<Change>, Vec<PairRecord>), Refusal> {
        let pairs = self.read();
        let (mut changes, mut wanted) = (Vec::new(), Vec::new());
        for record in records {
            let (peer, generation) = (record.peer(), record.generation());
            if !pairs.wants(&peer, generation) {
                continue;
            }
            let place = pair_label(&peer, generation);
            let sealed = self.vault.seal_pair(&place, &record).map_err(StoreError::from)?;
            changes.push(append_pair_record(&PairLogRecord::Active {
                peer,
                generation,
                name: *record.name().as_bytes(),
                sealed: sealed_digest(&sealed),
            }));
            changes.push(Change::Seal { label: place, record: sealed });
            if let Some(old) = pairs.live(&peer) {
                changes.push(Change::Erase { label: pair_label(&peer, old.generation()) });
            }
            wanted.push(record);
        }
        Ok((changes, wanted))
    }

    /// Never uses the setups with a peer again. Everything that depends on them is dead at once; this says so only after the disk has
    /// it. While the disk refuses, whoever asks is told no more than that. `also` is written with it.
    async fn poison(
        &self,
        peer: NodeId,
        why: &Fault,
        session: [u8; 32],
        also: Vec<Change>,
    ) -> Refusal {
        let (poison, pending, changes) = {
            let state = self.state.lock();
            let mut pairs = self.write();
            let generation = pairs.last_generation(&peer);
            let poison = PairFailure {
                peer,
                generation,
                why: why.to_string(),
                session,
                at_ms: state.mark().wall_ms,
                stored: false,
            };
            let changes = poison_in_memory(&mut pairs, &poison, also);
            self.pools.lock().forget_peer(&peer);
            let pending = self.state.commit(&state, changes.clone());
            (poison, pending, changes)
        };
        match pending.durable().await {
            Ok(_) => {}
            // This very failure is on disk already.
            Err(StoreError::Conflict { .. }) => {}
            Err(error) => {
                tracing::error!(%error, %peer, why = %poison.why, "alert: a check failed, and that is not on disk yet");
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

    /// A failure that the store does not take, where the next start finds it all the same.
    fn record_in_failure_file(&self, poison: &PairFailure) {
        let Some(number) = self.local.roster.index(&poison.peer) else {
            return;
        };
        if let Err(error) = self.failure_file.note(number, poison) {
            tracing::error!(%error, peer = %poison.peer, "alert: if this node stops before its disk has room, it forgets a failed check");
        }
    }

    /// Tells of a failed check that is on disk.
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
            at_ms: poison.at_ms,
        }
    }

    /// The peer holds another setup: a new one is needed, and nobody is to blame. A peer that knows of this one has not lost it: one of
    /// the two is merely behind, and a certificate will bring them together. `used` is the setup that this was found with: nothing follows
    /// for one that has taken its place since.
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
            tracing::error!(%error, "that a pair needs another setup could not be stored");
        }
        tracing::warn!(%peer, "the peer holds another setup; the next key generation makes a new one");
        self.pools.announce();
    }

    /// Whether the peer has said that it uses this setup. What it sent of another one is then left over from a run that it began before.
    fn is_used_by(&self, peer: &NodeId, setup: &PairId) -> bool {
        let pools = self.pools.lock();
        let theirs = pools.greeting(peer);
        theirs.is_some_and(|theirs| theirs.name == *setup.as_bytes())
    }

    /// What follows from a failed session for the pairs, before anything else happens. The refusal says it to the caller.
    pub(crate) async fn handle_failure(
        &self,
        error: &Error,
        session: [u8; 32],
        setups: &BTreeMap<NodeId, PairId>,
        also: Vec<Change>,
    ) -> Refusal {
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

    /// Writes what nobody waits for; a disk that fails gets it again with a later tick.
    pub(crate) async fn write_later(&self, changes: Vec<Change>) {
        self.is_written(changes).await;
    }

    /// True if it is on disk now; otherwise it is tried again with a later tick.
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

    /// Tries again what the disk has not taken.
    pub(crate) async fn write_unwritten(&self) {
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

    fn aborted(&self, error: &Error) -> Refusal {
        let culprits = self.local.indices(&error.culprits());
        match error {
            Error::Aborted(Abort { .. }) => Refusal::new(
                FailureCode::Aborted,
                error.to_string(),
                "take another entry, and look at the accused nodes",
            )
            .with_culprits(culprits),
            Error::TimedOut { .. } => {
                Refusal::new(FailureCode::TimedOut, error.to_string(), "take another entry")
            }
            Error::Rejected(_) | Error::Misuse(_) => Refusal::malformed(error),
            Error::RandomnessUnavailable | Error::Unreachable(_) => Refusal::internal(error),
        }
    }
}

/// The failed checks that changes record.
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

/// What is said while the outcome of a check is not on disk: nothing about the outcome.
fn not_stored() -> Refusal {
    Refusal::internal("the disk refuses what must be written first; this pair is stopped meanwhile")
}
