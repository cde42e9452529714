//! The results of the modelled ceremonies, as rows and changes of the real keyring.

use quorate_core::id::KeyId;
use quorate_core::keys::KeyShare;
use quorate_core::lineage::Lineage;
use quorate_node_state::State;
use quorate_node_state::effects::Effects;
use quorate_node_state::id::CeremonyId;
use quorate_node_state::keyring::Keyring;
use quorate_node_state::keyring::known_key::{KnownKey, position_of};
use quorate_node_state::keyring::record::{SharingPosition, SharingRecord, append_sharing_record};
use quorate_node_state::keyring::restore::RestoreAttestation;
use quorate_node_state::time::NowExt as _;

use super::calls::KEY_NAME;
use super::state_node::VAULT;
use crate::clock::Now;
use crate::engine::active_share::ActiveShare;
use crate::engine::key_store::{erasures, seal_lineage, sealed_digest, share_label};
use crate::store::Change;

/// A change of the keyring, to be applied once its rows are durable.
pub(crate) struct KeyChange {
    kind: KeyChangeKind,
    now: Now,
}

enum KeyChangeKind {
    /// A certified sharing becomes active.
    Activation { lineage: Box<Lineage>, share: Option<Box<KeyShare>> },
    /// Peers have confirmed these restored keys.
    Confirmation(Vec<KeyId>),
}

impl KeyChange {
    /// Activates the highest sharing of a lineage. `is_new` is set if no earlier row adds the key;
    /// the node must then have a share.
    pub(crate) fn activation(
        keyring: &Keyring<ActiveShare>,
        (lineage, share): (Lineage, Option<KeyShare>),
        is_new: bool,
        now: Now,
    ) -> (Self, Effects) {
        let key = lineage.key_id();
        let position = position_of(lineage.active());
        let (sealed_lineage, digest) = seal_lineage(&VAULT, &lineage).unwrap();
        let mut rows = vec![sealed_lineage];
        if is_new {
            rows.push(known_key(lineage.clone(), now).known_row(digest));
        }
        if let Some(old) = keyring.share(&key) {
            rows.extend(erasures(key, position_of(old.share.public())));
        }
        let mut sealed = [0; 32];
        if let Some(share) = &share {
            let label = share_label(key, position);
            let record = VAULT.seal_share(&label, share).unwrap();
            sealed = sealed_digest(&record);
            rows.push(Change::Seal { label, record });
        }
        let at_ms = now.wall_ms;
        let active = SharingRecord::Active { key, position, at_ms, sealed, lineage: digest };
        rows.push(append_sharing_record(&active));
        if keyring.is_unsettled() {
            rows.push(append_sharing_record(&SharingRecord::Blind { before_ms: now.witnessed_ms }));
        }
        let (lineage, share) = (Box::new(lineage), share.map(Box::new));
        (Self { kind: KeyChangeKind::Activation { lineage, share }, now }, rows.into())
    }

    /// Confirms the restored keys that these attestations suffice for; `None` if there are none.
    pub(crate) fn confirmation(
        keyring: &Keyring<ActiveShare>,
        attestations: &[RestoreAttestation],
        now: Now,
    ) -> Option<(Self, Effects)> {
        let (outcome, effects) = keyring.evaluate_attestations(attestations, &[], now);
        let kind = KeyChangeKind::Confirmation(outcome.confirmed);
        (!effects.is_empty()).then_some((Self { kind, now }, effects))
    }

    /// Returns the position of the sharing that this activates for a key, if any.
    pub(crate) fn activates(&self, key: &KeyId) -> Option<SharingPosition> {
        let KeyChangeKind::Activation { lineage, .. } = &self.kind else {
            return None;
        };
        (lineage.key_id() == *key).then(|| position_of(lineage.active()))
    }

    pub(crate) fn apply(self, state: &mut State<ActiveShare>) {
        state.settle(self.now.witnessed_time());
        match self.kind {
            KeyChangeKind::Activation { lineage, share } => {
                let key = lineage.key_id();
                let position = position_of(lineage.active());
                let share = share.map(|share| ActiveShare::new(*share));
                if state.keyring.contains_key(&key) {
                    state.keyring.activate(&key, *lineage, position, self.now.wall_time(), share);
                } else if let Some(share) = share {
                    state.keyring.insert(key, known_key(*lineage, self.now), share);
                }
            }
            KeyChangeKind::Confirmation(keys) => {
                keys.iter().for_each(|key| state.keyring.confirm(key));
            }
        }
    }
}

fn known_key(lineage: Lineage, now: Now) -> KnownKey {
    let request = CeremonyId::from_bytes(*lineage.key_id().as_bytes());
    KnownKey::new(KEY_NAME.to_owned(), request, Vec::new(), Vec::new(), lineage, now.wall_time())
}
