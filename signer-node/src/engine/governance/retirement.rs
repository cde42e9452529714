//! Retires keys, on a direct order or on one that was replicated.
//!
//! A retired key never signs again. The *order* is a key operation that approvers have signed. A
//! restored node's history is *provisional* until its peers or its operator vouch for it.

use quorate_audit::Kind;
use quorate_core::id::KeyId;
use quorate_node_state::keyring::known_key::DisableReason;
use quorate_node_state::keyring::retirement::read_key_action;
use quorate_node_state::refusal::NodeRefusal;
use quorate_policy::governance::KeyOperation;
use quorate_policy::records::GovernanceRecord;
use quorate_proto::v1::{KeyState, Retire};

use super::GovernanceService;

impl GovernanceService {
    /// Retires the keys that governance records name and that are still in use here.
    pub(crate) async fn reconcile_retirements(&self) -> Result<(), NodeRefusal> {
        let _guard = self.deciding.lock().await;
        self.apply_retirements().await
    }

    /// Disables the retired keys, unless the history is provisional: a retirement cannot be undone.
    pub(super) async fn apply_retirements(&self) -> Result<(), NodeRefusal> {
        if self.state.lock().governance.base().is_some() {
            return Ok(());
        }
        self.disable_retired_keys().await
    }

    /// Disables the keys that were retired while this node was offline, or before it held them. The
    /// caller holds the `deciding` lock.
    pub(super) async fn disable_retired_keys(&self) -> Result<(), NodeRefusal> {
        let (keys, pending) = {
            let state = self.state.lock();
            let (keys, effects) = state.keyring.pending_retirements(&state.governance);
            if keys.is_empty() {
                return Ok(());
            }
            (keys, self.state.commit(&state, effects))
        };

        pending.durable().await?;
        for key in keys {
            self.state.lock().keyring.disable(&key, DisableReason::Retired);
            tracing::warn!(%key, "a key that people had retired is retired here");
            self.audit.note_key(Kind::CEREMONY, "key-retired", &key, None);
        }
        Ok(())
    }

    pub(crate) async fn retire(&self, call: Retire) -> Result<KeyState, NodeRefusal> {
        let (statements, operation) = read_key_action(&call.statements)?;
        let Some(KeyOperation::Retire(order)) = operation else {
            return Err(NodeRefusal::malformed("the order retires no key"));
        };
        let key = KeyId::from_bytes(order.key.key);
        if !self.state.lock().keyring.contains_key(&key) {
            return Err(NodeRefusal::unknown("the key"));
        }

        let key_lock = self.state.key_lock(&key);
        let _guard = key_lock.lock().await;
        let pending = {
            let mut state = self.state.lock();
            let now = state.now()?;
            let effects =
                state.keyring.authorize_retirement(&state.governance, &order, &statements, now)?;
            (!effects.is_empty()).then(|| self.state.commit(&state, effects))
        };

        if let Some(pending) = pending {
            pending.durable().await?;
            self.state.lock().keyring.disable(&key, DisableReason::Retired);
            self.audit.note_retired(&key, &statements);

            if let Some(order) = GovernanceRecord::action(statements) {
                let _guard = self.deciding.lock().await;
                let mut state = self.state.lock();
                let now = state.now()?;
                state.governance.note_retirement(order, now);
                drop(state);
                self.announce_change();
            }
            tracing::warn!(%key, "a key is retired");
        }

        self.key_state(&key)
    }

    fn key_state(&self, key: &KeyId) -> Result<KeyState, NodeRefusal> {
        let state = self.state.lock();
        let states = self.status.key_states(&state);
        let found = states.into_iter().find(|key_state| *key_state.key_id == *key.as_bytes());
        found.ok_or_else(|| NodeRefusal::unknown("the key"))
    }
}
