//! Export of a key share. It requires an export order signed as this node's policy demands, the
//! consent of two of this node's operators, and a share that is not outdated. If no operators are
//! configured, no share ever leaves.
//!
//! The order comes through the coordinator; the consents do not. Each consent is a file on this
//! host, named after the order and the operator's key, that holds the operator's hex signature over
//! the order and this node's id. Before the share leaves, the key is marked as exported, and this
//! node never signs with it again.

use std::path::PathBuf;
use std::sync::Arc;

use quorate_core::export;
use quorate_core::id::{KeyId, RequestId};
use quorate_core::identity::IdentityPublic;
use quorate_host::settings::read_text;
use quorate_node_state::keyring::known_key::{DisableReason, sharing_of};
use quorate_node_state::keyring::record::{SharingRecord, append_sharing_record};
use quorate_node_state::keyring::retirement::read_key_action;
use quorate_node_state::refusal::NodeRefusal;
use quorate_policy::governance::KeyOperation;
use quorate_policy::governance::{self};
use quorate_policy::statement::{KeyExport, SignedStatement};
use quorate_proto::convert::reshare::check_key;
use quorate_proto::v1::{Export, Exported, Failure, FailureCode};
use rand_core::UnwrapErr;

use crate::clock::Now;
use crate::engine::audit::AuditLog;
use crate::engine::identity::NodeIdentity;
use crate::engine::shared::{LockedState, SharedState};

/// Number of this node's operators who must consent.
const OPERATORS: usize = 2;

/// The operators who may consent to an export.
pub(crate) struct ExportConsents {
    pub(crate) operators: Vec<IdentityPublic>,
    /// The folder with their signatures.
    pub(crate) folder: PathBuf,
}

impl ExportConsents {
    /// Counts the distinct operators who signed this digest.
    fn given(&self, order: &RequestId, digest: &[u8; 32]) -> usize {
        let signed = |operator: &&IdentityPublic| {
            let name = consent_file(order.as_bytes(), operator.as_bytes());
            let text = read_text(&self.folder.join(name)).unwrap_or_default();
            let mut signature = [0; 64];
            hex::decode_to_slice(text.trim(), &mut signature).is_ok()
                && operator.verify(digest, &signature)
        };
        self.operators.iter().filter(signed).count()
    }
}

/// The name of the file with one operator's consent to an order.
#[must_use]
pub fn consent_file(order: &[u8; 32], operator: &[u8; 32]) -> String {
    format!("{}-{}.consent", hex::encode(order), hex::encode(operator))
}

/// Exports this node's share of a key.
pub(crate) struct ShareExporter {
    /// The consents required to export a share from this node.
    consents: ExportConsents,
    local: Arc<NodeIdentity>,
    audit: Arc<AuditLog>,
    state: Arc<SharedState>,
}

impl ShareExporter {
    pub(crate) fn new(
        consents: ExportConsents,
        local: &Arc<NodeIdentity>,
        audit: &Arc<AuditLog>,
        state: &Arc<SharedState>,
    ) -> Arc<Self> {
        Arc::new(Self {
            consents,
            local: Arc::clone(local),
            audit: Arc::clone(audit),
            state: Arc::clone(state),
        })
    }

    pub(crate) async fn export(&self, call: Export) -> Result<Exported, NodeRefusal> {
        let (statements, operation) = read_key_action(&call.statements)?;
        let Some(KeyOperation::Export(order)) = operation else {
            return Err(NodeRefusal::malformed("the order is not an export order"));
        };
        let key = KeyId::from_bytes(order.key.key);
        if !self.state.lock().keyring.contains_key(&key) {
            return Err(NodeRefusal::unknown("the key"));
        }

        self.audit.ensure_writable().await?;
        let key_lock = self.state.key_lock(&key);
        let _guard = key_lock.lock().await;
        let local = &self.local;
        let (share, pending) = {
            let mut state = self.state.lock();
            let now = state.now()?;
            self.allow_export(&state, now, &order, &statements)?;
            let share = state.keyring.share(&key).ok_or_else(|| {
                NodeRefusal::new(
                    FailureCode::ShareLost,
                    "this node has no share of the active sharing",
                    "export the shares of the other members",
                )
            })?;

            let record = SharingRecord::Exported {
                key,
                request: RequestId::from_bytes(order.request),
                at_ms: now.wall_ms,
                statements: statements.iter().map(SignedStatement::encode).collect(),
            };
            let marked = state.keyring.get(&key).and_then(|known_key| known_key.stopped);
            let pending = (marked != Some(DisableReason::Exported))
                .then(|| self.state.commit(&state, vec![append_sharing_record(&record)]));
            (Arc::clone(&share.share), pending)
        };

        let entry = self.audit.attest_export(&order, &statements);
        // The key is durably marked as exported before its share leaves (specification, 9.3).
        if let Some(pending) = pending {
            pending.durable().await?;
            self.state.lock().keyring.disable(&key, DisableReason::Exported);
        }
        AuditLog::wait_until_durable(entry).await?;

        let digest = order.digest(local.cluster.cluster_id.as_str());
        let rng = &mut UnwrapErr(getrandom::SysRng);
        let sealed = export::seal(&share, &order.recipient, &digest, rng);
        let sealed = sealed.map_err(NodeRefusal::malformed)?;

        tracing::error!(
            %key, order = %hex::encode(order.request), recipient = %hex::encode(order.recipient), reason = order.reason,
            "alert: this node exported its share of a key and no longer signs with it"
        );
        Ok(Exported {
            key_id: key.as_bytes().to_vec().into(),
            sharing: Some(sharing_of(share.public())),
            index: share.index().get().into(),
            sealed: sealed.into(),
        })
    }

    /// Checks all approvals and consents that this node requires. An exported key may be exported
    /// again.
    fn allow_export(
        &self,
        state: &LockedState,
        now: Now,
        order: &KeyExport,
        statements: &[SignedStatement],
    ) -> Result<(), NodeRefusal> {
        let local = &self.local;
        let refuse = |message: String, hint: &str| {
            Err(NodeRefusal::new(FailureCode::NotAuthorised, message, hint))
        };

        let known_key = state.keyring.get(&KeyId::from_bytes(order.key.key));
        let known_key = known_key.ok_or_else(|| NodeRefusal::unknown("the key"))?;
        // A forked key no longer signs, so exporting it may be the only way to recover it.
        if !matches!(known_key.stopped, Some(DisableReason::Exported | DisableReason::Conflict)) {
            known_key.in_use()?;
        }
        if state.governance.frozen(now) {
            let hint = "submit a signed unfreeze";
            return Err(NodeRefusal::new(FailureCode::Frozen, "this node is stopped", hint));
        }
        if known_key.unconfirmed {
            return Err(NodeRefusal::new(
                FailureCode::CatchingUp,
                "the share was restored from a backup and no peer has confirmed it",
                "have the other nodes attest their state to this one",
            ));
        }

        let document = state.governance.authority(&now)?;
        if let Err(error) = governance::authorise(document, &local.cluster, statements, now.wall_ms)
        {
            let hint = "have the order signed by the approvers that the policy names";
            return refuse(error.to_string(), hint);
        }
        check_key(&order.key, &known_key.name, known_key.lineage.active())
            .map_err(Failure::from)?;

        let consents = &self.consents;
        if consents.operators.len() < OPERATORS {
            return refuse(
                "export is disabled on this node: its configuration names no export operators"
                    .to_owned(),
                "the node's operators can set `export_operators` in node.toml and restart it",
            );
        }

        let cluster = local.cluster.cluster_id.as_str();
        let digest = order.consent_digest(cluster, local.node.as_bytes());
        let given = consents.given(&RequestId::from_bytes(order.request), &digest);
        if given < OPERATORS {
            return refuse(
                format!("{given} of this node's operators have consented, {OPERATORS} must"),
                "each writes a consent with `quorate key export-consent` on this machine",
            );
        }
        Ok(())
    }
}
