//! Keeps the real keyring in step with the modelled ceremonies.

use quorate_core::id::KeyId;
use quorate_core::keys::KeyShare;
use quorate_core::lineage::Lineage;
use quorate_node_state::effects::Effects;
use quorate_node_state::keyring::known_key::position_of;

use super::Node;
use super::reshare::active_share;
use crate::simulator::disk::{Answer, Change, Table, Ticket};
use crate::simulator::key_change::KeyChange;
use crate::simulator::memo;

impl Node {
    /// Returns the activation that these rows of a ceremony amount to, if any.
    pub(super) fn activation_in(&mut self, changes: &[Change]) -> Option<(KeyChange, Effects)> {
        changes.iter().find_map(|change| match change {
            Change::Append(Table::Certified, request, certificate) => {
                self.first_activation(request, certificate)
            }
            Change::Put(Table::Lineage, key, _) => {
                self.next_activation(KeyId::from_bytes(key.as_slice().try_into().unwrap()))
            }
            _ => None,
        })
    }

    fn first_activation(
        &mut self,
        request: &[u8],
        certificate: &[u8],
    ) -> Option<(KeyChange, Effects)> {
        let pending = self.disk.synced().get(Table::Pending, request)?;
        let share = memo::generated_share(pending, certificate);
        let lineage = Lineage::new(share.public().clone(), true);
        let (real, now) = self.real();
        Some(KeyChange::activation(&real.state.keyring, (lineage, Some(copy(&share))), true, now))
    }

    /// Activates the highest sharing of a key, unless the keyring has it or is about to. The
    /// keyring learns of a key only with a share of it.
    fn next_activation(&mut self, key: KeyId) -> Option<(KeyChange, Effects)> {
        let memory = self.memory.as_ref().expect("a running node");
        let lineage = &memory.keys.get(&key)?.lineage;
        let known = memory.real.state.keyring.get(&key);
        let queued = memory.key_changes.values().filter_map(|change| change.activates(&key));
        let highest = queued.chain(known.map(|known| position_of(known.lineage.active()))).max();
        if highest.is_some_and(|highest| highest >= position_of(lineage.active())) {
            return None;
        }
        let share = active_share(self.disk.synced(), lineage).filter(|_| lineage.holds_active());
        if highest.is_none() && share.is_none() {
            return None;
        }
        let active = (lineage.clone(), share.as_deref().map(copy));
        let (real, now) = self.real();
        Some(KeyChange::activation(&real.state.keyring, active, highest.is_none(), now))
    }

    /// Shows the real state the rows that have become durable, and applies their key changes. This
    /// comes before any share of the same group of writes is released.
    pub(super) fn update_state(&mut self, done: &[(Ticket, Answer)]) {
        let memory = self.memory.as_mut().expect("a running node");
        memory.real.store.lock().clone_from(&self.disk.synced().state);
        for (ticket, answer) in done {
            if let Some(change) = memory.key_changes.remove(ticket).filter(|_| answer.is_durable())
            {
                change.apply(&mut memory.real.state);
            }
        }
    }
}

/// Copies a share, which the keyring must own.
fn copy(share: &KeyShare) -> KeyShare {
    KeyShare::dangerous_from_bytes(&share.dangerous_to_bytes()).expect("an encoded share decodes")
}
