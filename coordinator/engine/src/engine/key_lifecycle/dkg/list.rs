//! Describes keys for `ListKeys`.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use prost::bytes::Bytes;
use quorate_coordinator_store::store::{KeyRow, KeyStage};
use quorate_core::id::RequestId;
use quorate_proto::{
    convert::reshare::{sharing_of, sharing_to_wire},
    states::{KeyStatus, ShareState, Stateful as _},
    v1,
};

use super::request_id_of;
use crate::{clock, engine::key_lifecycle::KeyLifecycle, keys::Key};

impl KeyLifecycle {
    /// Describes every key and key generation, with the nodes that report it as active.
    pub(crate) fn key_infos(&self) -> Vec<v1::KeyInfo> {
        let mut rows: Vec<KeyRow> = self.ceremonies.rows().values().cloned().collect();
        rows.sort_by(|left, right| {
            left.created_ms.cmp(&right.created_ms).then_with(|| left.name.cmp(&right.name))
        });

        let keys: BTreeMap<RequestId, Arc<Key>> =
            self.keys.all().into_iter().map(|key| (request_id_of(&key.row), key)).collect();
        rows.iter().map(|row| self.key_info(row, keys.get(&request_id_of(row)))).collect()
    }

    fn key_info(&self, row: &KeyRow, key: Option<&Arc<Key>>) -> v1::KeyInfo {
        let mut info = v1::KeyInfo {
            name: row.name.clone(),
            scheme: row.scheme.clone(),
            threshold: u32::from(row.threshold),
            created_ms: row.created_ms,
            imported: row.imported,
            ..Default::default()
        };
        info.set_state(match row.stage {
            KeyStage::Running => KeyStatus::Running,
            KeyStage::Certified => KeyStatus::Pending,
            KeyStage::Active => KeyStatus::Active,
            KeyStage::Aborted => KeyStatus::Aborted,
        });
        if let Some(key) = key {
            self.describe(key, &mut info);
        }
        info
    }

    /// Adds what is known only about an active key.
    fn describe(&self, key: &Key, info: &mut v1::KeyInfo) {
        let key_id = key.id();
        info.key_id = Bytes::copy_from_slice(key_id.as_bytes());
        info.epoch = key.package.epoch().0;
        info.public_key = Bytes::copy_from_slice(&key.public_key);
        info.address = key.main_address();
        info.threshold = u32::from(key.package.params().threshold());
        info.public_package = key.package.encode().into();
        info.sharing = Some(sharing_to_wire(sharing_of(&key.package)));
        info.since_ms = key.since_ms;
        info.nodes = self.active_on(key);
        info.holders = self.holders_of(key);

        let states = info.holders.iter().filter_map(|holder| holder.state.as_ref());
        // A new store lacks the operation. One report is too little, because this state ends the
        // reminders to refresh.
        let retired = states.clone().filter(|state| state.is(ShareState::Retired));
        let is_retired = retired.count() >= key.threshold();
        let reported: BTreeSet<ShareState> = states.filter_map(|state| state.state()).collect();

        // Show the worst state that any node reports: a false report can only cause an alert.
        if self.operations.exported_keys().contains(&key_id)
            || reported.contains(&ShareState::Exported)
        {
            info.set_state(KeyStatus::Exported);
        } else if reported.contains(&ShareState::Conflict) {
            info.set_state(KeyStatus::Conflict);
        } else if key.ended || is_retired {
            info.set_state(KeyStatus::Retired);
        }

        if let Some(schedule) = self.refresh_schedule(key, clock::now_ms()) {
            info.refresh_every_ms = schedule.every_ms;
            info.refresh_due_ms = schedule.due_ms;
            info.refresh_overdue = schedule.overdue;
        }
        if let Some(order) = self.operations.busy().get(&key_id) {
            info.order = Bytes::copy_from_slice(order.as_bytes());
        }
        info.next_attempt = self.next_attempt(&key_id, info.epoch.saturating_add(1));
    }

    /// Returns the members of a key, and any other node that reports a state for it.
    fn holders_of(&self, key: &Key) -> Vec<v1::KeyHolder> {
        let mut holders = Vec::new();
        for (number, node) in self.links.roster().by_index() {
            let link = self.links.get(number.get());
            let index = key.package.index_of(&node);
            // Certificate parts would make a list of many keys too large.
            let without_part = |state: &v1::KeyState| {
                Some(v1::KeyState { certificate_part: Bytes::new(), ..state.clone() })
            };
            let state = link.as_ref().and_then(|link| link.of_key(&key.id(), without_part));

            if index.is_some() || state.is_some() {
                holders.push(v1::KeyHolder {
                    node: u32::from(number.get()),
                    index: index.map_or(0, |index| u32::from(index.get())),
                    connected: link.is_some(),
                    member: index.is_some(),
                    state,
                });
            }
        }
        holders
    }

    /// Returns the connected nodes' signatures that bind a key to its name.
    pub(crate) fn confirmations_of(&self, key: &Key) -> Vec<v1::Confirmation> {
        let key_id = key.id();
        let links = self.links.all();
        let confirmations = links.iter().filter_map(|link| {
            let signature = link.of_key(&key_id, |state| Some(state.confirmation.clone()))?;
            Some(v1::Confirmation { node: link.index().into(), signature })
        });
        confirmations.collect()
    }

    /// Returns the connected nodes that report a share of the active sharing.
    pub(crate) fn active_on(&self, key: &Key) -> Vec<u32> {
        let sharing = sharing_to_wire(sharing_of(&key.package));
        let is_active = |state: &v1::KeyState| {
            let is_same = state.sharing.as_ref().is_none_or(|own| *own == sharing);
            Some(state.is(ShareState::Active) && is_same)
        };
        let links = self.links.all();
        let active = links.iter().filter(|link| link.of_key(&key.id(), is_active) == Some(true));
        active.map(|link| u32::from(link.index())).collect()
    }
}
