//! The node's real decision state and clock, on an in-memory store and without a runtime.

use parking_lot::Mutex;
use std::assert_matches;
use std::sync::{Arc, LazyLock};

use quorate_clock::ClockLimits;
use quorate_core::id::{KeyId, NodeId, PartyIndex};
use quorate_core::identity::{ExchangeKey, IdentityKey};
use quorate_core::keys::KeyShare;
use quorate_core::lineage::Lineage;
use quorate_core::roster::{Member, Roster};
use quorate_core::testing::rng;
use quorate_node_state::State;
use quorate_node_state::effects::{Capacity, Effects};
use quorate_node_state::governance::decision::Decision;
use quorate_node_state::governance::policies::with_document;
use quorate_node_state::id::{CeremonyId, SubjectId};
use quorate_node_state::identity::LocalNode;
use quorate_node_state::keyring::known_key::{KnownKey, position_of};
use quorate_node_state::keyring::record::{SharingPosition, SharingRecord, append_sharing_record};
use quorate_node_state::load::load_state;
use quorate_node_state::refusal::NodeRefusal;
use quorate_node_state::requests::idempotency::sign_acknowledgement;
use quorate_node_state::time::{WallTime, WitnessedTime};
use quorate_policy::cluster::{ClusterFile, NodeEntry};
use quorate_policy::document::PolicyHash;
use quorate_policy::governance::SignedDocument;
use quorate_policy::intent::SignedIntent;
use quorate_policy::records::{GovernanceAttestation, GovernanceRecord, Origin, RecordId, Role};
use quorate_proto::link::NonSigningCommitment;
use quorate_proto::non_signing::NonSigningSubject;
use quorate_proto::v1;
use tonic::codegen::Bytes;

use super::row_store::{RowStore, Rows};
use super::treasury::CLUSTER;
use crate::clock::{Clock, ClockFault, ClockSample, Now};
use crate::engine::active_share::ActiveShare;
use crate::engine::identity::NodeIdentity;
use crate::engine::key_store::{seal_lineage, sealed_digest, share_label};
use crate::engine::startup::load_keyring;
use crate::engine::time::HostTime;
use crate::seal::{Owner, Vault};
use crate::store::{Change, StoreError};

/// Bounds on new work that no run reaches.
pub(crate) const UNLIMITED: Capacity<'static> =
    Capacity { live_intents: u64::MAX, check_space: &|| Ok(()) };

/// The vault of all simulated nodes, so that sealed rows can be cached across runs.
pub(crate) static VAULT: LazyLock<Vault> =
    LazyLock::new(|| Vault::fresh(Owner::new("simulator", [0; 32])).unwrap());

/// Returns the reading of a host that has a correct clock and never reboots. Its wall, witnessed and
/// certain times are all `now_ms`.
pub(crate) const fn correct_reading(now_ms: u64) -> ClockSample {
    ClockSample::new(now_ms, now_ms, [1; 16])
}

/// Returns the identities of a cluster whose nodes have these keys, from index 1 on. The rest of the
/// cluster file is that of `template`.
pub(crate) fn identities(
    template: &ClusterFile,
    keys: &[Arc<IdentityKey>],
) -> Vec<Arc<NodeIdentity>> {
    let exchange = ExchangeKey::generate(&mut rng(0)).public();
    let member = |(index, key): (u16, &Arc<IdentityKey>)| Member {
        index: PartyIndex::new(index).unwrap(),
        identity: key.public(),
        exchange,
    };
    let members: Vec<Member> = (1..).zip(keys).map(member).collect();
    let entry = |member: &Member| NodeEntry {
        index: member.index.get(),
        identity: *member.identity.as_bytes(),
        exchange,
    };
    let cluster = ClusterFile { nodes: members.iter().map(entry).collect(), ..template.clone() };
    let roster = Roster::new(members.iter().copied()).unwrap();
    let identity = |(member, key): (&Member, &Arc<IdentityKey>)| {
        let public = Arc::new(LocalNode {
            cluster: cluster.clone(),
            roster: roster.clone(),
            node: member.identity.node_id(),
            index: member.index,
        });
        Arc::new(NodeIdentity { public, identity: Arc::clone(key), boot: [0; 16] })
    };
    members.iter().zip(keys).map(identity).collect()
}

/// Returns the rows that a key generation leaves for a share.
pub(crate) fn key_rows(name: &str, share: &KeyShare, at_ms: u64) -> Vec<Change> {
    let key = share.public().key_id();
    let position = position_of(share.public());
    let label = share_label(key, position);
    let record = VAULT.seal_share(&label, share).unwrap();
    let lineage = Lineage::new(share.public().clone(), true);
    let (sealed_lineage, digest) = seal_lineage(&VAULT, &lineage).unwrap();
    let known = KnownKey::new(
        name.to_owned(),
        CeremonyId::from_bytes(*key.as_bytes()),
        Vec::new(),
        Vec::new(),
        lineage,
        WallTime::from_ms(at_ms),
    );
    let sealed = sealed_digest(&record);
    let active = SharingRecord::Active { key, position, at_ms, sealed, lineage: digest };
    vec![
        Change::Seal { label, record },
        sealed_lineage,
        known.known_row(digest),
        append_sharing_record(&active),
    ]
}

/// A running node, reduced to its state, clock and store.
pub(crate) struct StateNode {
    pub(crate) local: Arc<NodeIdentity>,
    pub(crate) state: State<ActiveShare>,
    pub(crate) store: Arc<RowStore>,
    pub(crate) clock: Clock,
    time: Arc<HostTime>,
    /// The current reading of the host's clocks, which `time` reads.
    reading: Arc<Mutex<ClockSample>>,
}

impl StateNode {
    /// Starts a node on a store, through the engine's loaders.
    pub(crate) fn start(local: &Arc<NodeIdentity>, rows: Rows, reading: ClockSample) -> Self {
        let contents = rows.contents();
        let store = Arc::new(RowStore::new(rows));
        let clock = Clock::resume(ClockLimits::default(), contents.mark, reading);
        let mut challenge = [0; 32];
        challenge[..8].copy_from_slice(&reading.wall_ms.to_be_bytes());
        let keyring = load_keyring(local, &contents, &VAULT, challenge).expect("the keys load");
        let disk = Arc::clone(&store);
        let created = WitnessedTime::from_ms(clock.mark().witnessed_ms);
        let (state, first_rows) =
            load_state(&local.public, &contents, keyring, disk, created).expect("the state loads");
        let reading = Arc::new(Mutex::new(reading));
        let source = Arc::clone(&reading);
        let time = HostTime::new(Arc::new(move || Ok(*source.lock())), local);
        let node = Self { local: Arc::clone(local), state, store, clock, time, reading };
        if !first_rows.is_empty() {
            node.commit(first_rows);
        }
        node
    }

    /// Starts a node with a correct clock on an empty store.
    pub(crate) fn empty(local: &Arc<NodeIdentity>, now_ms: u64) -> Self {
        Self::start(local, Rows::default(), correct_reading(now_ms))
    }

    /// Drops everything in memory and starts again on the same store.
    pub(crate) fn restart(&mut self, reading: ClockSample) {
        let rows = core::mem::take(&mut *self.store.lock());
        *self = Self::start(&self.local, rows, reading);
    }

    /// Returns the node's index in the cluster file.
    pub(crate) fn number(&self) -> u16 {
        self.local.index.get()
    }

    /// Returns the time at this reading of the host's clocks, if the node trusts it.
    pub(crate) fn now(&mut self, reading: ClockSample) -> Result<Now, ClockFault> {
        *self.reading.lock() = reading;
        self.time.validate(&mut self.clock, reading)
    }

    /// Returns the time of a node whose clock is correct.
    pub(crate) fn trusted_now(&mut self, now_ms: u64) -> Now {
        self.now(correct_reading(now_ms)).expect("a correct clock is trusted")
    }

    /// Records the wall time that a peer reports.
    pub(crate) fn observe_peer_time(&self, peer: NodeId, peer_ms: u64, reading: ClockSample) {
        *self.reading.lock() = reading;
        self.time.observe_peer_time(peer, WallTime::from_ms(peer_ms));
    }

    /// Makes rows durable, together with the clock checkpoint.
    pub(crate) fn commit(&self, effects: impl Into<Effects>) {
        let (changes, mark) = (effects.into().into_rows(), self.clock.mark());
        self.store.lock().commit(changes, Some(mark)).expect("the store accepts the rows");
    }

    /// Removes expired requests and rows, as the engine's tick does.
    pub(crate) fn expire(&mut self, now: Now) {
        let effects = self.state.expire(now);
        self.commit(effects);
    }

    /// Handles the announcement of a request, and returns the first-seen acknowledgement.
    pub(crate) fn announce(
        &mut self,
        signed: &SignedIntent,
        now: Now,
    ) -> Result<Bytes, NodeRefusal> {
        let (seen, effects) = self.state.admit(signed, now, &UNLIMITED)?;
        self.commit(effects);
        Ok(sign_acknowledgement(&*self.local, &seen, self.state.is_key_unique(signed, &seen, now)))
    }

    /// Handles the request for a non-signing commitment, up to its signature.
    pub(crate) fn commit_not_to_sign(
        &mut self,
        subject: &NonSigningSubject,
        sharing: &v1::Sharing,
        now: Now,
    ) -> Result<(), NodeRefusal> {
        if let Some((row, effects)) =
            self.state.begin_non_signing(subject, sharing, now, &UNLIMITED)?
        {
            // The engine accepts an existing row too. That of an expired transfer's round stays in
            // the store after it has left memory.
            let written = self.store.lock().commit(effects.into_rows(), Some(self.clock.mark()));
            assert_matches!(written, Ok(()) | Err(StoreError::Conflict { .. }));
            self.state.limits.record(&row);
        }
        Ok(())
    }

    /// Signs a non-signing commitment without any check.
    pub(crate) fn sign_non_signing_commitment(
        &self,
        subject: SubjectId,
        key_id: KeyId,
        sharing: SharingPosition,
    ) -> Vec<u8> {
        let mut commitment = NonSigningCommitment {
            intent: *subject.as_bytes(),
            node_id: *self.local.node.as_bytes(),
            key_id: *key_id.as_bytes(),
            sharing,
            signature: [0; 64],
        };
        commitment.signature = self.local.identity.sign(&commitment.digest(CLUSTER));
        commitment.encode()
    }

    /// Returns the version and the hash of the newest policy.
    pub(crate) fn newest_policy(&self) -> (u64, PolicyHash) {
        let newest = self.state.governance.book().newest().expect("a policy");
        (newest.document().version(), *newest.hash())
    }

    /// Stores a governance decision and puts it into force. Nodes with the same records can share
    /// one decision, which saves evaluating it again.
    pub(crate) fn apply_decision(&mut self, decision: &Decision) {
        let rows = decision.rows(self.state.governance.book());
        if !rows.is_empty() {
            self.commit(rows);
            self.state.apply_decision(decision);
        }
    }

    /// Returns the node's attestation, without the signature that the engine verifies.
    pub(crate) fn attestation(&self, now: Now) -> GovernanceAttestation {
        let entries = self.state.governance.book().attestation(&now.into());
        GovernanceAttestation {
            node: self.number(),
            said_ms: now.wall_ms,
            entries,
            signature: [0; 64],
        }
    }

    /// Receives attestations without their records, and closes the lists that they allow it to.
    pub(crate) fn receive_attestations(
        &mut self,
        attestations: &[GovernanceAttestation],
        now: Now,
    ) {
        let attestations = attestations.iter().cloned().collect();
        self.state.governance.merge_attestations(attestations, Role::Node, now);
        let closings = self.state.close_holder_lists(now);
        self.commit(closings);
    }

    /// Evaluates a signed policy and applies the decision, which it returns.
    pub(crate) fn install_policy(
        &mut self,
        signed: &SignedDocument,
        origin: Origin,
        now: Now,
    ) -> Result<Decision, NodeRefusal> {
        let book = self.state.governance.book();
        let after =
            with_document(book, &self.local.cluster, &|_, _| None, signed, origin, now.into())?;
        let decision = Decision::of(book, after, RecordId::of_text(&signed.document));
        self.apply_decision(&decision);
        Ok(decision)
    }

    /// Puts a version without a delay into force as the node's operator can, for models that do not
    /// examine voting. Returns the decision.
    pub(crate) fn accept_policy(&mut self, signed: &SignedDocument, now: Now) -> Decision {
        let (book, record) =
            (self.state.governance.book(), GovernanceRecord::Policy(signed.clone()));
        let result = book.replicate([record], [], Role::Operator, now.into());
        assert!(result.refused.is_empty(), "{:?}", result.refused);
        let decision = Decision { book: result.book, accepted: result.accepted };
        self.apply_decision(&decision);
        decision
    }
}
