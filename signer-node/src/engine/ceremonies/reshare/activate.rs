//! Activation: a valid certificate from any source moves this node to a higher sharing. Only an
//! operator can move it back, with [`crate::engine::retained`].
//!
//! A *sharing* is one set of shares of a key, and its *position* is its epoch and attempt number.
//! Its *certificate* holds the signatures of the reshare's participants, and until that arrives the
//! new share is stored as *prepared*. A key's *lineage* is this node's record of its sharings and
//! of the certificates that link them. An old share is *retained* instead of erased if the new
//! sharing does not descend from it, because the certificate may be forged.

use quorate_audit::Kind;
use quorate_core::id::KeyId;
use quorate_core::keys::{KeyShare, PublicKeyPackage};
use quorate_core::known::Known;
use quorate_core::lineage::{Activation, Learned, Lineage, Sharing};
use quorate_core::pair::PairRecord;
use quorate_core::reshare::{Certificate, Prepared};
use quorate_node_state::id::read_key_id;
use quorate_node_state::keyring::known_key::{
    DisableReason, FORK_HINT, KnownKey, position_of, sharing_of, sharing_position,
};
use quorate_node_state::keyring::record::{SharingPosition, SharingRecord, append_sharing_record};
use quorate_node_state::refusal::NodeRefusal;
use quorate_node_state::time::{NowExt as _, WallTime};
use quorate_proto::v1::{Activate, FailureCode, ReshareProgress, node_frame};

use super::{ApprovedReshare, Resharer};
use crate::engine::active_share::ActiveShare;
use crate::engine::ceremony_table::lockstep::Gate;
use crate::engine::key_store::{
    erasures, prepared_label, seal_lineage, sealed_digest, share_label,
};
use crate::engine::metrics::calls::CertificateRefusal;
use crate::engine::pools::signers::is_ecdsa;
use crate::store::{Change, StoreError};

/// The changes that a certificate causes at this node.
struct SharingChange {
    lineage: Lineage,
    /// The sharing that becomes active.
    now: Sharing,
    erase: Vec<Sharing>,
    /// Set if this node is a member of the new sharing but has no share of it.
    lost: bool,
    /// The new share and the pair setups created with it.
    gained: Option<(KeyShare, Vec<PairRecord>)>,
}

/// The result of evaluating a certificate.
enum CertificateOutcome {
    /// The certificate is known or outdated.
    Nothing,
    /// The certificate is of a lower sharing on another branch (a *side branch*), and is only
    /// recorded.
    Noted(Box<Lineage>),
    /// The certificate activates a higher sharing.
    Move(Box<SharingChange>),
    /// Another sharing is certified here for the same position. Holds its certificate and the
    /// refusal to return.
    Conflict(Vec<u8>, NodeRefusal),
}

impl Resharer {
    pub(crate) async fn activate_sharing(
        &self,
        call: Activate,
    ) -> Result<ReshareProgress, NodeRefusal> {
        let key = read_key_id(&call.key_id)?;
        let certificate = if call.certificate.is_empty() {
            match self.complete(&key, (call.epoch, call.attempt), &call.parts)? {
                Some(certificate) => certificate,
                None => return self.answer_active(&key),
            }
        } else if self.is_active(&key, &call.certificate) {
            return self.answer_active(&key);
        } else {
            let read = self.read_certificate(&key, &call.certificate);
            read.map_err(NodeRefusal::malformed)?
        };

        if certificate.request().key_id() != key {
            return Err(NodeRefusal::malformed("the certificate is for another key"));
        }
        self.accept_certificate(&key, certificate, None).await
    }

    /// Returns whether these bytes are the certificate of the active sharing.
    fn is_active(&self, key: &KeyId, bytes: &[u8]) -> bool {
        let state = self.state.lock();
        let known_key = state.keyring.get(key);
        let last = known_key.and_then(|known_key| known_key.lineage.chain().last());
        last.is_some_and(|last| last.encode() == bytes)
    }

    /// Decodes a certificate and verifies its signatures, without revalidating what this node
    /// already knows about the key.
    pub(super) fn read_certificate(
        &self,
        key: &KeyId,
        bytes: &[u8],
    ) -> Result<Certificate, quorate_core::Rejection> {
        let packages: Vec<PublicKeyPackage> = {
            let state = self.state.lock();
            let known_key = state.keyring.get(key).into_iter();
            let of_key = |known_key: &KnownKey| -> Vec<PublicKeyPackage> {
                let prepared = known_key.prepared.values();
                let prepared = prepared.filter_map(|stored| stored.package.clone());
                prepared.chain([known_key.lineage.active().clone()]).collect()
            };
            known_key.flat_map(of_key).collect()
        };

        let known = Known::NOTHING.roster(&self.local.roster);
        let known = packages.iter().fold(known, Known::package);
        Certificate::decode_known(bytes, &known)
    }

    fn answer_active(&self, key: &KeyId) -> Result<ReshareProgress, NodeRefusal> {
        let state = self.state.lock();
        let known_key = state.keyring.get(key);
        let known_key = known_key.ok_or_else(|| NodeRefusal::unknown("the key"))?;
        Ok(self.active_reshare(known_key))
    }

    /// Assembles the certificate of a prepared sharing from its parts. Returns `None` if an equal
    /// or higher sharing is already active.
    fn complete(
        &self,
        key: &KeyId,
        position: SharingPosition,
        parts: &[tonic::codegen::Bytes],
    ) -> Result<Option<Certificate>, NodeRefusal> {
        let (sealed, own) = {
            let state = self.state.lock();
            let known_key = state.keyring.get(key);
            let known_key = known_key.ok_or_else(|| NodeRefusal::unknown("the key"))?;
            if position_of(known_key.lineage.active()) >= position {
                return Ok(None);
            }
            let stored = known_key.prepared.get(&position);
            let stored =
                stored.ok_or_else(|| NodeRefusal::unknown("a prepared sharing of that number"))?;
            (stored.sealed.clone(), self.local.signed_vote(stored))
        };

        let known = Known::NOTHING.roster(&self.local.roster);
        let prepared = self.open_prepared(key, position, &sealed, &known)?;
        let parts = core::iter::once(&own[..]).chain(parts.iter().map(AsRef::as_ref));
        let output = prepared.finish(parts).map_err(NodeRefusal::malformed)?;
        Ok(Some(output.certificate))
    }

    fn open_prepared(
        &self,
        key: &KeyId,
        position: SharingPosition,
        sealed: &[u8],
        known: &Known<'_>,
    ) -> Result<Prepared, NodeRefusal> {
        let label = prepared_label(*key, position);
        let opened = self.vault.open_prepared(&label, sealed, known);
        opened.map_err(NodeRefusal::internal)
    }

    /// Verifies a certificate, stores it, and only then applies it. Idempotent. `made_by` is the
    /// local session that produced it, if any.
    pub(super) async fn accept_certificate(
        &self,
        key: &KeyId,
        certificate: Certificate,
        made_by: Option<&ApprovedReshare>,
    ) -> Result<ReshareProgress, NodeRefusal> {
        let key_lock = self.state.key_lock(key);
        let _guard = key_lock.lock().await;
        let change = match self.evaluate_certificate(key, &certificate)? {
            CertificateOutcome::Nothing => return self.answer_active(key),
            CertificateOutcome::Noted(lineage) => {
                return self.store_side_certificate(key, &certificate, *lineage).await;
            }
            CertificateOutcome::Conflict(existing, refusal) => {
                return Err(self
                    .disable_for_conflict(key, existing, &certificate, refusal)
                    .await?);
            }
            CertificateOutcome::Move(change) => *change,
        };

        let makes_pairs = change.gained.as_ref().is_some_and(|(_, pairs)| !pairs.is_empty());
        // Setups of one pair must be activated sequentially, and only the first activation after a
        // restore may clear the node to sign. Until then the node is unsettled.
        let goes_alone = makes_pairs || self.state.lock().keyring.is_unsettled();
        if !goes_alone {
            return self.store_activation(key, change, made_by).await;
        }

        if let Some(approved) = made_by {
            self.pass_gate(approved, Gate::Commit, Vec::new()).await;
        }
        let _alone = self.sessions.lock_activation().await;
        self.store_activation(key, change, None).await
    }

    fn evaluate_certificate(
        &self,
        key: &KeyId,
        certificate: &Certificate,
    ) -> Result<CertificateOutcome, NodeRefusal> {
        let (mut lineage, sealed, active) = {
            let state = self.state.lock();
            let known_key = state.keyring.get(key);
            let known_key = known_key.ok_or_else(|| NodeRefusal::unknown("the key"))?;
            let position = sharing_position(&certificate.sharing());
            let stored = known_key.prepared.get(&position);
            (
                known_key.lineage.clone(),
                stored.map(|stored| stored.sealed.clone()),
                sharing_of(known_key.lineage.active()),
            )
        };

        let learned = lineage.learn(certificate.clone(), &self.local.node);
        let learned = match learned {
            Ok(learned) => learned,
            Err(refusal) => {
                let answer = refused(&refusal).with_sharing(active);
                self.alert_refused(key, &certificate.sharing(), &refusal);
                let quorate_core::lineage::LineageRefusal::Conflict { one: existing, .. } = refusal
                else {
                    return Err(answer);
                };
                let existing = lineage.certificate_of(&existing).map(Certificate::encode);
                return Ok(CertificateOutcome::Conflict(existing.unwrap_or_default(), answer));
            }
        };

        let activation = match learned {
            Learned::Activated(activation) => activation,
            Learned::Noted => return Ok(CertificateOutcome::Noted(Box::new(lineage))),
            Learned::Known | Learned::Behind => return Ok(CertificateOutcome::Nothing),
        };

        let Activation { now, erase, member, share_lost } = activation;
        let gained = if member && !share_lost {
            let sealed = sealed.ok_or_else(|| {
                NodeRefusal::internal("the prepared share of that sharing is missing")
            })?;
            let known = Known::NOTHING
                .roster(&self.local.roster)
                .package(certificate.request().active())
                .package(lineage.active());
            let prepared = self.open_prepared(key, sharing_position(&now), &sealed, &known)?;
            let output = prepared.activate(certificate).map_err(NodeRefusal::internal)?;
            let share = output.share.ok_or_else(|| {
                NodeRefusal::internal("the prepared record of that sharing has no share")
            })?;
            Some((share, output.pairs))
        } else {
            None
        };

        Ok(CertificateOutcome::Move(Box::new(SharingChange {
            lineage,
            now,
            erase,
            lost: share_lost,
            gained,
        })))
    }

    /// Raises an alert if the refused certificate continues the key's history and so was signed by
    /// holders of the key, present or former.
    fn alert_refused(
        &self,
        key: &KeyId,
        shown: &Sharing,
        refusal: &quorate_core::lineage::LineageRefusal,
    ) {
        let reason = match refusal {
            quorate_core::lineage::LineageRefusal::Fork { .. } => CertificateRefusal::Fork,
            quorate_core::lineage::LineageRefusal::Unproven { .. } => CertificateRefusal::Unproven,
            _ => return,
        };
        tracing::error!(%key, sharing = %shown, %refusal, "alert: reshare certificate refused; follow docs/runbooks/key-fork.md");
        self.metrics.count_refused_certificate(reason);
        self.audit.note_certificate_refused(key, sharing_position(shown), reason.label());
    }

    /// Handles two sharings certified for the same position: one certificate is forged, or its
    /// signers broke the protocol. Stores both certificates and disables the key at this node until
    /// an operator resumes it.
    async fn disable_for_conflict(
        &self,
        key: &KeyId,
        existing: Vec<u8>,
        other: &Certificate,
        refusal: NodeRefusal,
    ) -> Result<NodeRefusal, NodeRefusal> {
        // Disabled in memory first, so that signing stops even if the write fails.
        {
            let mut state = self.state.lock();
            state.keyring.disable(key, DisableReason::Conflict);
            state.ceremonies.stop_reshares_through(key, (u32::MAX, u32::MAX));
        }
        self.pools.lock().forget_key(key);

        let record = SharingRecord::Conflict {
            key: *key,
            at_ms: self.state.lock().last_wall_time().as_ms(),
            one: existing,
            other: other.encode(),
        };
        let row = self.recurring_row(key, &record)?;
        match self.state.commit_now(vec![row]).await {
            Ok(()) => {
                tracing::error!(%key, %refusal, "alert: two sharings of a key are certified for the same epoch and attempt; this node no longer signs with it and keeps both certificates; follow docs/runbooks/key-fork.md");
                self.audit.note_key(Kind::EVIDENCE, "sharing-conflict", key, None);
                self.status.broadcast();
            }
            // The conflict was stored earlier.
            Err(error) if error.code() == FailureCode::Replayed => {}
            Err(error) => return Err(error),
        }
        Ok(refusal)
    }

    fn recurring_row(&self, key: &KeyId, record: &SharingRecord) -> Result<Change, NodeRefusal> {
        let state = self.state.lock();
        let known_key = state.keyring.get(key);
        let known_key = known_key.ok_or_else(|| NodeRefusal::unknown("the key"))?;
        Ok(known_key.append_recurring(record))
    }

    /// Stores a side-branch certificate. It changes nothing here, but a later one may descend from
    /// it.
    async fn store_side_certificate(
        &self,
        key: &KeyId,
        certificate: &Certificate,
        lineage: Lineage,
    ) -> Result<ReshareProgress, NodeRefusal> {
        let is_stored = self
            .state
            .lock()
            .keyring
            .get(key)
            .is_some_and(|known_key| known_key.lineage == lineage);
        if is_stored {
            return self.answer_active(key);
        }

        let (seal, digest) = seal_lineage(&self.vault, &lineage).map_err(StoreError::from)?;
        let row = SharingRecord::Noted {
            key: *key,
            position: sharing_position(&certificate.sharing()),
            lineage: digest,
        };
        self.state.commit_now(vec![seal, append_sharing_record(&row)]).await?;
        self.state.lock().keyring.set_lineage(key, lineage);
        self.answer_active(key)
    }

    /// Atomically stores the certificate, the new active share and the pair setups, and erases
    /// every share that the lineage has released.
    async fn store_activation(
        &self,
        key: &KeyId,
        change: SharingChange,
        made_by: Option<&ApprovedReshare>,
    ) -> Result<ReshareProgress, NodeRefusal> {
        let SharingChange { lineage, now, erase, lost, gained } = change;
        let position = sharing_position(&now);
        let vault = &self.vault;

        let mut changes = Vec::new();
        // The digest of the sealed share; zeros if this node gets none.
        let mut sealed = [0; 32];
        let mut share = None;
        let mut setups = Vec::new();
        if let Some((gained, pairs)) = gained {
            let label = share_label(*key, position);
            let record = vault.seal_share(&label, &gained).map_err(StoreError::from)?;
            sealed = sealed_digest(&record);
            changes.push(Change::Seal { label, record });
            let (rows, wanted) = self.pairs.activate_pairs(pairs)?;
            changes.extend(rows);
            setups = wanted;
            share = Some(gained);
        }

        let retained = lineage.retained();
        changes.extend(self.obsolete_prepared(key, position, &retained));
        for old in erase.iter().filter(|old| sharing_position(old) != position) {
            changes.extend(erasures(*key, sharing_position(old)));
        }

        let (seal, digest) = seal_lineage(vault, &lineage).map_err(StoreError::from)?;
        let activated_at = self.state.lock().last_wall_time();
        changes.push(seal);
        let active = SharingRecord::Active {
            key: *key,
            position,
            at_ms: activated_at.as_ms(),
            sealed,
            lineage: digest,
        };
        changes.push(self.recurring_row(key, &active)?);

        // A restored node does not know what it has spent. Its first activation fixes the time from
        // which its ledger is complete again.
        let unknown_before = {
            let mut state = self.state.lock();
            if state.keyring.is_unsettled() { Some(state.now()?.witnessed_time()) } else { None }
        };
        if let Some(time) = unknown_before {
            changes.push(append_sharing_record(&SharingRecord::Blind { before_ms: time.as_ms() }));
        }

        if let Some(approved) = made_by {
            self.pass_gate(approved, Gate::Commit, Vec::new()).await;
        }
        self.state.commit_now(changes).await?;
        if let Some(time) = unknown_before {
            self.state.lock().settle(time);
        }

        let peers: Vec<_> = setups.iter().map(PairRecord::peer).collect();
        let answer = self.apply_activation(key, lineage, position, activated_at, share, setups);
        peers.iter().for_each(|peer| self.pairs.greet(peer));

        for old in &erase {
            tracing::info!(%key, epoch = old.epoch.0, attempt = old.attempt.0, "old share erased");
            let position = Some((old.epoch.0, old.attempt.0));
            self.audit.note_key(Kind::CEREMONY, "share-erased", key, position);
        }
        for kept in &retained {
            tracing::error!(%key, sharing = %kept, active = %now, "alert: share retained, because the active sharing does not descend from it; follow docs/runbooks/key-fork.md");
            self.audit.note_key(
                Kind::EVIDENCE,
                "share-retained",
                key,
                Some(sharing_position(kept)),
            );
        }
        if lost {
            tracing::error!(%key, "alert: the share of the active sharing is lost; this node cannot sign with that key until it is refreshed");
            self.audit.note_key(Kind::EVIDENCE, "share-lost", key, Some(position));
        }

        self.pools.announce();
        self.peers.broadcast(&node_frame::Body::ReshareProgress(answer.clone()));
        Ok(answer)
    }

    /// Erases the prepared records of this sharing and lower ones, except retained shares.
    fn obsolete_prepared(
        &self,
        key: &KeyId,
        position: SharingPosition,
        retained: &[Sharing],
    ) -> Vec<Change> {
        let state = self.state.lock();
        let known_key = state.keyring.get(key).into_iter();
        let places = known_key.flat_map(|known_key| known_key.prepared.keys()).copied();
        places
            .filter(|prepared| {
                *prepared <= position
                    && retained.iter().all(|kept| sharing_position(kept) != *prepared)
            })
            .map(|position| Change::Erase { label: prepared_label(*key, position) })
            .collect()
    }

    /// Applies a durable activation in memory. This drops the nonces, sessions and openings of
    /// lower sharings, and for an ECDSA key all pool entries.
    fn apply_activation(
        &self,
        key: &KeyId,
        lineage: Lineage,
        position: SharingPosition,
        activated_at: WallTime,
        share: Option<KeyShare>,
        setups: Vec<PairRecord>,
    ) -> ReshareProgress {
        let uses_pools = is_ecdsa(lineage.active().purpose());
        let mut state = self.state.lock();
        state.ceremonies.stop_reshares_through(key, position);
        state.keyring.activate(key, lineage, position, activated_at, share.map(ActiveShare::new));
        let answer = state
            .keyring
            .get(key)
            .map(|known_key| self.active_reshare(known_key))
            .unwrap_or_default();

        let mut pairs = self.pairs.write();
        let mut pools = self.pools.lock();
        pools.forget_key(key);
        if uses_pools {
            pools.forget_entries();
            // With new setups, no run starts before both nodes have activated them.
            if setups.is_empty() {
                pools.pause_refills();
            }
        }
        for setup in setups {
            let peer = setup.peer();
            pairs.install(setup);
            pools.forget_peer(&peer);
        }

        tracing::info!(%key, epoch = position.0, attempt = position.1, holds = answer.holds, "sharing active");
        self.audit.note_key(Kind::CEREMONY, "sharing-active", key, Some(position));
        answer
    }
}

/// Converts the lineage's refusal of a certificate into one with a hint for the caller.
fn refused(refusal: &quorate_core::lineage::LineageRefusal) -> NodeRefusal {
    use quorate_core::lineage::LineageRefusal;
    let message = refusal.to_string();
    match refusal {
        LineageRefusal::Gap { .. } => NodeRefusal::new(
            FailureCode::NeedCertificate,
            message,
            "send the certificates above this node's own sharing, lowest first",
        ),
        LineageRefusal::Conflict { .. }
        | LineageRefusal::Fork { .. }
        | LineageRefusal::Unproven { .. } => {
            NodeRefusal::new(FailureCode::SecurityAbort, message, FORK_HINT)
        }
        _ => NodeRefusal::malformed(message),
    }
}
