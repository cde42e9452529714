//! Applies the results of a reshare session.
//!
//! A *sharing* is one set of shares of a key, and its *position* is its epoch and attempt number. A
//! session first stores its new sharing as *prepared*, and then sends its *vote*, a signature on
//! that result. The votes form the certificate that activates the sharing. Reshares of one batch
//! wait for each other at *gates*, so that they share messages and commits. A key's *lineage* is
//! this node's record of its sharings and of the certificates that link them.

use quorate_core::keys::PublicKeyPackage;
use quorate_core::known::Known;
use quorate_core::lineage::{Lineage, Sharing};
use quorate_core::reshare::{Output, Prepared, Resharing};
use quorate_core::session::{Effects, Write, WriteKind};
use quorate_node_state::id::CeremonyId;
use quorate_node_state::keyring::known_key::PreparedSharing;
use quorate_node_state::keyring::record::{SharingRecord, append_sharing_record};
use quorate_node_state::refusal::NodeRefusal;
use quorate_proto::states::CeremonyStage;
use quorate_proto::v1::{ReshareProgress, node_frame};

use super::{ApprovedReshare, Resharer, progress};
use crate::engine::ceremonies::session::{Ceremony, CeremonyError};
use crate::engine::ceremony_table::lockstep::Gate;
use crate::engine::key_store::{prepared_label, seal_lineage, sealed_digest};
use crate::engine::pairs::table::{append_pair_record, prepared_pair_records};
use crate::store::{Change, StoreError};

impl Ceremony for ApprovedReshare {
    type Owner = Resharer;
    type Session = Resharing;
    type Output = Output;
    const NAME: &'static str = "reshare";

    fn name(&self) -> &CeremonyId {
        &self.digest
    }

    fn is_in_round_1(session: &Self::Session) -> bool {
        // A session has its id, or `name`, only once round 1 is complete.
        session.session_id().is_none()
    }

    async fn write(
        &self,
        resharer: &Resharer,
        session: &mut Resharing,
        write: &Write,
    ) -> Result<(), NodeRefusal> {
        match write.kind() {
            WriteKind::Share => {
                let candidate = session.candidate();
                resharer.store_prepared(self, candidate, write.bytes()).await
            }
            WriteKind::Certificate => {
                let certificate = resharer.read_certificate(&self.key, write.bytes());
                let certificate = certificate.map_err(NodeRefusal::internal)?;
                resharer.pass_gate(self, Gate::Activate, Vec::new()).await;
                let learnt = resharer.accept_certificate(&self.key, certificate, Some(self));
                learnt.await.map(|_| ())
            }
            _ => Err(NodeRefusal::internal("reshare requested an unknown kind of write")),
        }
    }

    /// By the time the session ends, writing the certificate has activated the sharing.
    async fn take(
        &self,
        resharer: &Resharer,
        session: &mut Resharing,
        effects: Effects<Output>,
    ) -> bool {
        let ended = effects.output.is_some();
        if effects.send.is_empty() {
            return ended;
        }

        let part = {
            let state = resharer.state.lock();
            let known_key = state.keyring.get(&self.key);
            let stored = known_key.and_then(|known_key| known_key.prepared.get(&self.position));
            let own = stored.filter(|stored| stored.request == self.digest);
            own.map(|stored| stored.part.clone())
        };

        let gate = match part {
            Some(_) => Gate::Round3,
            None if Self::is_in_round_1(session) => Gate::Round1,
            None => Gate::Round2,
        };
        let sent = resharer.pass_gate(self, gate, effects.send).await;

        let update = match part {
            Some(part) => {
                // The stored part is the vote, or the vote without its signature. Final messages
                // sent after it contain no vote.
                let Some(vote) = sent.into_iter().find(|message| message.bytes.starts_with(&part))
                else {
                    return ended;
                };
                session.note_sent(&vote.bytes);
                ReshareProgress { part: vote.bytes.into(), ..progress(self, CeremonyStage::Round3) }
            }
            // Per-round progress is not reported for a batch of keys.
            None if self.is_batched => return ended,
            None => progress(self, CeremonyStage::Round2),
        };
        resharer.peers.broadcast(&node_frame::Body::ReshareProgress(update));
        ended
    }

    fn report(&self, resharer: &Resharer, end: CeremonyError) {
        let (failure, evidence) = resharer.sessions.explain_end(end);
        tracing::error!(
            key = %self.key, epoch = self.position.0, attempt = self.position.1, reason = %failure, "reshare aborted"
        );
        resharer.audit.note_reshare_failed(&self.key, self.position, &failure);
        let update = ReshareProgress {
            evidence: evidence.into(),
            failure: Some(failure.into()),
            ..progress(self, CeremonyStage::Aborted)
        };
        resharer.peers.broadcast(&node_frame::Body::ReshareProgress(update));
    }
}

impl Resharer {
    /// Stores the result that this node is about to sign: its new share and pair setups, and its
    /// commitment to sign no other result of this attempt.
    async fn store_prepared(
        &self,
        approved: &ApprovedReshare,
        candidate: Option<&PublicKeyPackage>,
        bytes: &[u8],
    ) -> Result<(), NodeRefusal> {
        let key = approved.key;
        let position = approved.position;
        let label = prepared_label(key, position);
        // `Known` lists the public records that decoding need not validate again.
        let known = Known::NOTHING.roster(&self.local.roster).package(approved.request.active());
        let known = candidate.into_iter().fold(known, Known::package);
        let opened =
            Prepared::dangerous_from_bytes_known(bytes, &known).map_err(NodeRefusal::internal)?;
        let sharing = opened.sharing();
        let holds = opened.holds_share();

        let sealed = self.vault.seal(&label, bytes).map_err(StoreError::from)?;
        let stored = PreparedSharing {
            sharing: sharing.id,
            request: approved.digest,
            holds,
            part: opened.own_part().to_vec(),
            package: Some(opened.package().clone()),
            sealed: sealed.clone(),
        };
        let rows = prepared_pair_records(&approved.digest, position.1, opened.pairs());

        self.pass_gate(approved, Gate::Prepare, Vec::new()).await;
        let key_lock = self.state.key_lock(&key);
        let _guard = key_lock.lock().await;
        let _name_guard = match &approved.newcomer {
            Some(newcomer) => {
                // Another ceremony may have taken the name since this reshare was approved.
                let guard = self.state.lock_key_name(&newcomer.name).await;
                self.check_name(&newcomer.name, &key)?;
                Some(guard)
            }
            None => None,
        };
        let lineage = self.prepared_lineage(approved, sharing, holds)?;
        let (seal, digest) = seal_lineage(&self.vault, &lineage).map_err(StoreError::from)?;

        let mut changes = vec![seal];
        if let Some(newcomer) = &approved.newcomer
            && !self.state.lock().keyring.contains_key(&key)
        {
            changes.push(newcomer.known_row(digest));
        }
        changes.push(append_sharing_record(&SharingRecord::Prepared {
            key,
            position,
            sharing: stored.sharing,
            request: stored.request,
            holds,
            part: stored.part.clone(),
            sealed: sealed_digest(&sealed),
            lineage: digest,
        }));
        changes.push(Change::Seal { label, record: sealed });
        changes.extend(rows.iter().map(append_pair_record));

        self.pass_gate(approved, Gate::Commit, Vec::new()).await;
        self.state.commit_now(changes).await?;

        let now = self.state.lock().last_wall_time();
        let mut known = self.pairs.write();
        rows.iter().for_each(|row| known.follow(row));
        opened.pairs().iter().for_each(|pair| known.record_renewal(pair.peer(), now));
        drop(known);
        self.state.lock().keyring.add_prepared(
            key,
            approved.newcomer.as_ref(),
            lineage,
            position,
            stored,
        );
        Ok(())
    }

    /// Returns the lineage with this node's commitment added, checked against the current lineage.
    fn prepared_lineage(
        &self,
        approved: &ApprovedReshare,
        sharing: Sharing,
        holds: bool,
    ) -> Result<Lineage, NodeRefusal> {
        let denied = |refusal: quorate_core::lineage::LineageRefusal| {
            NodeRefusal::denied(refusal.to_string())
        };
        let state = self.state.lock();
        let known = state.keyring.get(&approved.key);
        let known_key = known.or(approved.newcomer.as_ref());
        let known_key = known_key.ok_or_else(|| NodeRefusal::unknown("the key"))?;
        known_key.in_use()?;

        let mut lineage = known_key.lineage.clone();
        lineage.prepare(sharing, &approved.request, &self.local.node, holds).map_err(denied)?;

        let pairs = self.pairs.read();
        let peers = approved.request.roster().nodes();
        if let Some(poison) = pairs.newly_poisoned(peers, &approved.strikes) {
            return Err(self.pairs.refusal_for(poison));
        }
        Ok(lineage)
    }
}
