//! Applies the results of a key generation session.
//!
//! A share becomes active only with its *certificate*, which has one signed *part* from each
//! member. Until then, it is stored as pending.

use quorate_core::dkg::{DkgCertificate, DkgOutput, KeyGeneration};
use quorate_core::lineage::Lineage;
use quorate_core::pair::PairRecord;
use quorate_core::session::{Effects, Write, WriteKind};
use quorate_node_state::id::CeremonyId;
use quorate_node_state::keyring::known_key::{KnownKey, position_of};
use quorate_node_state::keyring::record::{SharingRecord, append_sharing_record};
use quorate_node_state::refusal::NodeRefusal;
use quorate_proto::states::{CeremonyStage, Stateful as _};
use quorate_proto::v1::{DkgProgress, FailureCode, node_frame};

use super::{KeyGenerator, progress};
use crate::engine::active_share::ActiveShare;
use crate::engine::ceremonies::is_name_taken;
use crate::engine::ceremonies::session::{Ceremony, CeremonyError};
use crate::engine::ceremony_table::record::{
    CertifiedKey, DkgRecord, DkgRequest, UncertifiedShare,
};
use crate::engine::key_store::{seal_lineage, sealed_digest, share_label};
use crate::engine::pairs::table::{append_pair_record, prepared_pair_records};
use crate::store::{Change, StoreError, Table};

impl Ceremony for DkgRequest {
    type Owner = KeyGenerator;
    type Session = KeyGeneration;
    type Output = DkgOutput;
    const NAME: &'static str = "key generation";

    fn name(&self) -> &CeremonyId {
        &self.request
    }

    fn is_in_round_1(session: &Self::Session) -> bool {
        // A session has its id, or `name`, only once round 1 is complete.
        session.session_id().is_none()
    }

    async fn write(
        &self,
        generator: &KeyGenerator,
        _: &mut KeyGeneration,
        write: &Write,
    ) -> Result<(), NodeRefusal> {
        match write.kind() {
            WriteKind::Share => generator.store_pending(self, write.bytes()).await,
            WriteKind::Certificate => {
                let roster = generator.committee(&self.nodes)?;
                let certificate = DkgCertificate::decode(&roster, write.bytes())
                    .map_err(NodeRefusal::internal)?;
                let parts: Vec<Vec<u8>> = certificate.parts().values().cloned().collect();
                generator.finish(&self.request, &parts).await.map(|_| ())
            }
            _ => Err(NodeRefusal::internal("key generation requested an unknown kind of write")),
        }
    }

    /// Sends the session's messages, reports its progress, and returns whether it has ended. By the
    /// time the session ends, writing the certificate has activated the key.
    async fn take(
        &self,
        generator: &KeyGenerator,
        _: &mut KeyGeneration,
        effects: Effects<DkgOutput>,
    ) -> bool {
        if !effects.send.is_empty() {
            let mut update = progress(self, CeremonyStage::Round2);
            if let Some(pending) = generator.state.lock().ceremonies.uncertified(&self.request) {
                update.set_state(CeremonyStage::Round3);
                update.certificate_part = pending.part.clone().into();
            }
            for outbound in &effects.send {
                generator.sessions.send_messages([(&self.request, self.attempt, outbound)]);
            }
            generator.peers.broadcast(&node_frame::Body::DkgProgress(update));
        }

        if effects.output.is_none() {
            return false;
        }

        let state = generator.state.lock();
        let mut keys = state.keyring.values();
        let active = keys
            .find(|known_key| known_key.request == self.request)
            .map(KeyGenerator::active_progress);
        drop(state);
        if let Some(active) = active {
            generator.peers.broadcast(&node_frame::Body::DkgProgress(active));
        }
        true
    }

    fn report(&self, generator: &KeyGenerator, end: CeremonyError) {
        let (failure, evidence) = generator.sessions.explain_end(end);
        tracing::error!(request = %self.request, reason = %failure, "key generation aborted");
        generator.audit.note_generation_failed(&self.request, &self.name, &failure);
        let mut update = progress(self, CeremonyStage::Aborted);
        update.evidence = evidence.into();
        update.failure = Some(failure.into());
        generator.peers.broadcast(&node_frame::Body::DkgProgress(update));
    }
}

impl KeyGenerator {
    /// Stores the new sealed share and its pair setups as pending until the certificate arrives.
    async fn store_pending(&self, order: &DkgRequest, bytes: &[u8]) -> Result<(), NodeRefusal> {
        let label = order.pending_label();
        let sealed = self.vault.seal(&label, bytes).map_err(StoreError::from)?;
        let pending = self.vault.open_pending(&label, &sealed).map_err(StoreError::from)?;
        let part = pending.own_part().to_vec();
        let uncertified = UncertifiedShare { order: order.clone(), part, sealed: sealed.clone() };

        let pairs = prepared_pair_records(&order.request, order.attempt, pending.pairs());
        let row = DkgRecord::Stored(uncertified.clone());
        let append =
            Change::Append { table: Table::Ceremonies, key: row.key(), body: row.encode() };
        let seal = Change::Seal { label, record: sealed };
        let mut changes = vec![seal, append];
        changes.extend(pairs.iter().map(append_pair_record));
        self.state.commit_now(changes).await?;

        let mut pair_table = self.pairs.write();
        pairs.iter().for_each(|row| pair_table.follow(row));
        drop(pair_table);
        self.state.lock().ceremonies.restore(uncertified);
        Ok(())
    }

    /// Completes a pending share with the parts of its certificate, from any source.
    pub(super) async fn finish(
        &self,
        request: &CeremonyId,
        parts: &[Vec<u8>],
    ) -> Result<DkgProgress, NodeRefusal> {
        let (order, record) = {
            let state = self.state.lock();
            let mut keys = state.keyring.values();
            if let Some(known_key) = keys.find(|known_key| known_key.request == *request) {
                return Ok(Self::active_progress(known_key));
            }
            let pending = state.ceremonies.uncertified(request);
            let pending =
                pending.ok_or_else(|| NodeRefusal::unknown("a pending share of this request"))?;
            (pending.order.clone(), pending.sealed.clone())
        };

        let pending = self
            .vault
            .open_pending(&order.pending_label(), &record)
            .map_err(NodeRefusal::internal)?;
        let output = pending.finish(parts).map_err(NodeRefusal::malformed)?;
        self.activate(&order, output).await
    }

    /// Stores a certified share and activates it.
    async fn activate(
        &self,
        order: &DkgRequest,
        output: DkgOutput,
    ) -> Result<DkgProgress, NodeRefusal> {
        let DkgOutput { share, certificate, pairs } = output;
        let key_id = share.public().key_id();
        let _name_guard = self.state.lock_key_name(&order.name).await;
        let _one_at_a_time = self.sessions.lock_activation().await;

        // A name identifies one key, but a pending share does not reserve its name.
        if is_name_taken(&self.state, &order.name, &key_id) {
            return Err(NodeRefusal::new(
                FailureCode::Conflict,
                "another key on this node has this name, so the share stays pending",
                "create a key with another name",
            ));
        }

        let position = position_of(share.public());
        let vault = &self.vault;
        let label = share_label(key_id, position);
        let sealed = vault.seal_share(&label, &share).map_err(StoreError::from)?;

        let parts: Vec<Vec<u8>> = certificate.parts().values().cloned().collect();
        let part = certificate.parts().get(&self.local.node).cloned().unwrap_or_default();
        let now = self.state.lock().last_wall_time();
        let lineage = Lineage::new(share.public().clone(), true);
        let (lineage_seal, lineage_digest) =
            seal_lineage(vault, &lineage).map_err(StoreError::from)?;
        let known_key = KnownKey::new(order.name.clone(), order.request, part, parts, lineage, now);
        let answer = Self::active_progress(&known_key);

        let certified = CertifiedKey { order: order.clone(), key_id };
        let row = DkgRecord::Active(certified, sealed_digest(&sealed));
        let active = SharingRecord::Active {
            key: key_id,
            position,
            at_ms: now.as_ms(),
            sealed: sealed_digest(&sealed),
            lineage: lineage_digest,
        };

        let (mut changes, pairs) = self.pairs.activate_pairs(pairs)?;
        changes.extend([
            Change::Seal { label, record: sealed },
            Change::Append { table: Table::Ceremonies, key: row.key(), body: row.encode() },
            lineage_seal,
            known_key.known_row(lineage_digest),
            append_sharing_record(&active),
            Change::Erase { label: order.pending_label() },
        ]);

        match self.state.commit_now(changes).await {
            Ok(()) => {
                let mut state = self.state.lock();
                state.keyring.insert(key_id, known_key, ActiveShare::new(share));
                state.ceremonies.certified(order);
                drop(state);

                let peers: Vec<_> = pairs.iter().map(PairRecord::peer).collect();
                let mut pair_table = self.pairs.write();
                pairs.into_iter().for_each(|pair| pair_table.install(pair));
                drop(pair_table);
                peers.iter().for_each(|peer| self.pairs.greet(peer));

                tracing::info!(key = %key_id, name = %order.name, "key active");
                self.audit.note_generation(&order.request, &order.name, Some(&key_id));
                Ok(answer)
            }
            // The session and the coordinator's certificate may finish the same key at the same
            // time.
            Err(refusal) if refusal.code() == FailureCode::Replayed => Ok(answer),
            Err(refusal) => Err(refusal),
        }
    }

    pub(super) fn active_progress(known_key: &KnownKey) -> DkgProgress {
        let public = known_key.lineage.active();
        DkgProgress {
            request_id: known_key.request.as_bytes().to_vec().into(),
            stage: CeremonyStage::Active.to_string(),
            key_id: public.key_id().as_bytes().to_vec().into(),
            certificate_part: known_key.part.clone().into(),
            public_key: public.public_key().into(),
            public_package: public.encode().into(),
            ..DkgProgress::default()
        }
    }
}
