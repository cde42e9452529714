//! Announcements: the node durably records when it first saw an intent and signs an
//! acknowledgement.
//!
//! An *intent* is the signed content of a request. Its delay runs from the time at which this node
//! first saw it, so neither the initiator nor the coordinator can shorten the delay by backdating.
//! An approval is announced in the same way if a delay runs from it.

use std::sync::Arc;

use quorate_audit::Kind;
use quorate_node_state::effects::Capacity;
use quorate_node_state::governance::wallet_of;
use quorate_node_state::id::RequestDigest;
use quorate_node_state::refusal::NodeRefusal;
use quorate_node_state::requests::idempotency::{
    sign_acknowledgement, sign_approval_acknowledgement,
};
use quorate_node_state::requests::intents::SeenIntent;
use quorate_policy::intent::SignedIntent;
use quorate_policy::reading::NodeSummary;
use quorate_policy::reading::summary::Summary;
use quorate_policy::statement::SignedStatement;
use quorate_proto::convert::wallet_keys::PackageKeys;
use quorate_proto::v1::{Announce, ReadingCall, Receipt as ReceiptFrame, SignedReading, Withdraw};
use tonic::codegen::Bytes;

use crate::config::Limits;
use crate::engine::audit::AuditLog;
use crate::engine::identity::NodeIdentity;
use crate::engine::shared::SharedState;

/// Handles the announcement, withdrawal and decoding of requests.
pub(crate) struct Announcements {
    local: Arc<NodeIdentity>,
    limits: Arc<Limits>,
    audit: Arc<AuditLog>,
    state: Arc<SharedState>,
}

impl Announcements {
    pub(crate) fn new(
        local: &Arc<NodeIdentity>,
        limits: &Arc<Limits>,
        audit: &Arc<AuditLog>,
        state: &Arc<SharedState>,
    ) -> Arc<Self> {
        Arc::new(Self {
            local: Arc::clone(local),
            limits: Arc::clone(limits),
            audit: Arc::clone(audit),
            state: Arc::clone(state),
        })
    }

    /// Records a request, or an approval of it, if it is new, and acknowledges it once the record
    /// is durable.
    pub(crate) async fn announce(&self, call: &Announce) -> Result<ReceiptFrame, NodeRefusal> {
        let signed = SignedIntent::decode(&call.signed_intent).map_err(NodeRefusal::malformed)?;
        match call.approvals.as_slice() {
            [] => self.announce_request(&signed).await,
            [approval] => self.announce_approval(&signed, approval).await,
            _ => Err(NodeRefusal::malformed("an announcement has at most one approval")),
        }
    }

    async fn announce_request(&self, signed: &SignedIntent) -> Result<ReceiptFrame, NodeRefusal> {
        let (seen, is_new, pending) = {
            let mut state = self.state.lock();
            let now = state.now()?;
            let capacity = Capacity {
                live_intents: self.limits.live_intents,
                check_space: &|| self.state.check_space(),
            };
            let is_new = state.requests.intents().get(&RequestDigest::of(signed)).is_none();
            let (seen, effects) = state.admit(signed, now, &capacity)?;
            let pending = self.state.commit(&state, effects);
            if is_new {
                self.audit.note_announced(signed);
            }
            (seen, is_new, pending)
        };

        // Wait for known intents too: their row may not be durable yet.
        if let Err(error) = pending.durable().await {
            // The next announcement must repeat a failed first write. It cannot repeat one that
            // succeeded, because the row exists.
            if is_new {
                self.state.lock().requests.forget(&seen.intent);
            }
            return Err(error.into());
        }

        Ok(ReceiptFrame {
            signed_receipt: self.acknowledgement(signed, &seen),
            ..ReceiptFrame::default()
        })
    }

    async fn announce_approval(
        &self,
        signed: &SignedIntent,
        approval: &[u8],
    ) -> Result<ReceiptFrame, NodeRefusal> {
        let statement = SignedStatement::decode(approval).map_err(NodeRefusal::malformed)?;
        let (seen, pending) = {
            let mut state = self.state.lock();
            let now = state.now()?;
            let capacity = Capacity {
                live_intents: self.limits.live_intents,
                check_space: &|| self.state.check_space(),
            };
            let (seen, effects) = state.admit_approval(signed, &statement, now, &capacity)?;
            (seen, self.state.commit(&state, effects))
        };

        // After a failed write the time stays in memory: it is true, and a restart that loses it
        // only lengthens the delay.
        pending.durable().await?;
        Ok(ReceiptFrame {
            signed_receipt: sign_approval_acknowledgement(&*self.local, &seen),
            ..ReceiptFrame::default()
        })
    }

    /// Durably marks a request as withdrawn, after which this node releases no share for it.
    pub(crate) async fn withdraw(&self, call: &Withdraw) -> Result<(), NodeRefusal> {
        let digest = RequestDigest::read(&call.intent_digest)?;
        let pending = {
            let mut state = self.state.lock();
            let effects = state.withdraw(digest)?;
            if effects.is_empty() {
                return Ok(());
            }
            self.state.commit(&state, effects)
        };
        pending.durable().await?;
        self.audit.note_request(Kind::REQUEST, "withdrawn", digest);
        Ok(())
    }

    /// Signs the first-seen acknowledgement of a request. Its form also states whether this node
    /// can confirm that the idempotency key is unique.
    pub(crate) fn acknowledgement(&self, signed: &SignedIntent, seen: &SeenIntent) -> Bytes {
        let is_key_unique = {
            let mut state = self.state.lock();
            let now = state.now();
            now.is_ok_and(|now| state.is_key_unique(signed, seen, now))
        };
        sign_acknowledgement(&*self.local, seen, is_key_unique)
    }

    /// Decodes a request under this node's own policy, and signs the transaction summary. This
    /// stores nothing and authorises nothing.
    pub(crate) fn summarize(&self, call: &ReadingCall) -> Result<SignedReading, NodeRefusal> {
        let signed = SignedIntent::decode(&call.signed_intent).map_err(NodeRefusal::malformed)?;
        let intent = signed.intent();
        // Cloned, so that no signature waits for the lock while a large batch is decoded.
        let (document, policy, public, now) = {
            let mut state = self.state.lock();
            let now = state.now()?;
            state.governance.check_origin(&self.local, now, &signed)?;
            let public = state.public_key_of(now, &signed, None, call.key.as_ref())?;
            let active = state.governance.active(&now)?;
            (active.document().clone(), *active.hash(), public, now)
        };

        let wallet = wallet_of(&document, intent)?;
        let keys = PackageKeys(&public);
        let Summary { transaction, lines } =
            Summary::v2(&document, intent, &keys).map_err(NodeRefusal::malformed)?;

        let local = &self.local;
        let summary = NodeSummary::new(local.index.get(), intent, policy, lines);
        let summary = summary.with_labels(&document, (wallet.chain, &transaction), &now.into());
        Ok(SignedReading {
            text: String::from_utf8_lossy(&summary.render()).into_owned(),
            signature: local.identity.sign(&summary.digest()).to_vec().into(),
        })
    }
}
