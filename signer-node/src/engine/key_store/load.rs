//! Loads keys and sharings at startup. Any inconsistency prevents the start.
//!
//! A *sharing* is one set of shares of a key, and its *position* is its epoch and attempt number. A
//! sharing is *prepared* until its certificate arrives. A key's *lineage* is this node's record of
//! its sharings and of the certificates that link them. Loading first replays each key's log rows,
//! and then opens the encrypted records whose digests they name.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_core::id::KeyId;
use quorate_core::known::Known;
use quorate_core::lineage::Lineage;
use quorate_node_state::codec::Malformed;
use quorate_node_state::id::CeremonyId;
use quorate_node_state::keyring::known_key::{
    BackupOrigin, DisableReason, KnownKey, PreparedSharing, Sharings, position_of, sharing_position,
};
use quorate_node_state::keyring::record::{SharingPosition, SharingRecord};
use quorate_node_state::time::{WallTime, WitnessedTime};

use super::{lineage_label, prepared_label, sealed_digest, share_label};
use crate::engine::active_share::ActiveShare;
use crate::seal::{Label, Vault};
use crate::store::{Contents, Row, StoreError, Table};

/// The active shares.
type ActiveShares = BTreeMap<KeyId, Arc<ActiveShare>>;

/// The state accumulated from one key's rows.
struct KeyHistory {
    name: String,
    request: CeremonyId,
    /// This node's signature on the key's generation; `parts` has those of all members.
    part: Vec<u8>,
    parts: Vec<Vec<u8>>,
    active_since: WallTime,
    /// The lineage digest in the last row.
    lineage: [u8; 32],
    /// Each prepared sharing, with the digest of its sealed record.
    prepared: BTreeMap<SharingPosition, (PreparedSharing, [u8; 32])>,
    /// The position and the sealed share's digest of the last activation.
    active: Option<(SharingPosition, [u8; 32])>,
    /// The activation time of each sharing whose share was stored here.
    activated_at: BTreeMap<SharingPosition, WallTime>,
    activations: Vec<(SharingPosition, WallTime)>,
    /// Retired or exported. A conflict is tracked separately, because it can be lifted.
    stopped: Option<DisableReason>,
    has_conflict: bool,
    /// The sharing whose share was restored or reverted, and not confirmed since.
    unconfirmed: Option<SharingPosition>,
    /// The number of times that an operator has made an earlier sharing active again.
    resumptions: u32,
    /// The number of the last row that changed the lineage, for error messages.
    row: u64,
}

impl KeyHistory {
    /// Applies a row that activates a sharing; `sealed` is all zeros if this node has no share of
    /// it.
    fn activate(&mut self, position: SharingPosition, sealed: [u8; 32], at: WallTime) {
        // A prepared share at or below this position may be retained. The lineage decides that in
        // `open_key`.
        self.prepared.retain(|other, (stored, _)| *other > position || stored.holds);
        self.active_since = at;
        if sealed != [0; 32] {
            self.prepared.remove(&position);
            self.active_since = *self.activated_at.entry(position).or_insert(at);
        }
        self.active = Some((position, sealed));
        self.activations.push((position, at));
    }
}

fn damaged(row: u64, what: impl Into<String>) -> StoreError {
    StoreError::Damaged { table: Table::Sharings.name(), row, what: what.into() }
}

/// Loads the keys from the log and the sealed records.
///
/// # Errors
/// [`StoreError`] naming the missing or inconsistent record.
pub(crate) fn load_keys(
    contents: &Contents,
    vault: &Vault,
) -> Result<(Sharings, ActiveShares), StoreError> {
    let mut history: BTreeMap<KeyId, KeyHistory> = BTreeMap::new();
    for row in contents.rows(Table::Sharings) {
        let record = SharingRecord::decode(&row.body)
            .map_err(|error: Malformed| damaged(row.number, error.to_string()))?;
        apply_record(&mut history, record, row)?;
    }

    let mut sharings = Sharings::new();
    let mut keys = ActiveShares::new();
    for (key, history) in history {
        let (held, share) = open_key(&key, history, contents, vault)?;
        if let Some(share) = share {
            keys.insert(key, share);
        }
        sharings.insert(key, held);
    }
    Ok((sharings, keys))
}

/// Loads the time of the store's restore, if any, and the time before which spending is unknown.
pub(crate) fn load_backup_origin(contents: &Contents) -> Result<Option<BackupOrigin>, StoreError> {
    let mut origin: Option<BackupOrigin> = None;
    for row in contents.rows(Table::Sharings) {
        let record = SharingRecord::decode(&row.body)
            .map_err(|error: Malformed| damaged(row.number, error.to_string()))?;
        match record {
            SharingRecord::Restored { at_ms, .. } => {
                let restored_at = WallTime::from_ms(at_ms);
                let known = origin.get_or_insert(BackupOrigin { restored_at, settled: None });
                known.restored_at = known.restored_at.max(restored_at);
            }
            SharingRecord::Reverted { at_ms, .. } => {
                origin =
                    Some(BackupOrigin { restored_at: WallTime::from_ms(at_ms), settled: None });
            }
            SharingRecord::Blind { before_ms } => {
                // A backup without keys has no `Restored` row; this one is dated at the restore.
                let restored_at =
                    origin.map_or_else(|| WallTime::from_ms(before_ms), |known| known.restored_at);
                origin = Some(BackupOrigin {
                    restored_at,
                    settled: Some(WitnessedTime::from_ms(before_ms)),
                });
            }
            _ => {}
        }
    }
    Ok(origin)
}

/// Loads the nodes that the operator declared permanently lost when restoring this store.
pub(crate) fn load_lost_nodes(contents: &Contents) -> Result<BTreeSet<u16>, StoreError> {
    let mut lost = BTreeSet::new();
    for row in contents.rows(Table::Sharings) {
        let record = SharingRecord::decode(&row.body)
            .map_err(|error: Malformed| damaged(row.number, error.to_string()))?;
        if let SharingRecord::Lost { nodes } = record {
            lost.extend(nodes);
        }
    }
    Ok(lost)
}

fn apply_record(
    history: &mut BTreeMap<KeyId, KeyHistory>,
    record: SharingRecord,
    row: &Row,
) -> Result<(), StoreError> {
    let unknown = || damaged(row.number, "a row about a key that no row makes known");
    match record {
        SharingRecord::Known { key, name, request, part, parts, at_ms, lineage } => {
            let fresh = KeyHistory {
                name,
                request,
                part,
                parts,
                active_since: WallTime::from_ms(at_ms),
                lineage,
                prepared: BTreeMap::new(),
                active: None,
                activated_at: BTreeMap::new(),
                activations: Vec::new(),
                stopped: None,
                has_conflict: false,
                unconfirmed: None,
                resumptions: 0,
                row: row.number,
            };
            history.insert(key, fresh);
        }
        SharingRecord::Prepared {
            key,
            position,
            sharing,
            request,
            holds,
            part,
            sealed,
            lineage,
        } => {
            let history = history.get_mut(&key).ok_or_else(unknown)?;
            let stored = PreparedSharing {
                sharing,
                request,
                holds,
                part,
                package: None,
                sealed: Vec::new(),
            };
            history.prepared.insert(position, (stored, sealed));
            history.lineage = lineage;
            history.row = row.number;
        }
        SharingRecord::Active { key, position, at_ms, sealed, lineage } => {
            let history = history.get_mut(&key).ok_or_else(unknown)?;
            history.activate(position, sealed, WallTime::from_ms(at_ms));
            history.lineage = lineage;
            history.row = row.number;
        }
        SharingRecord::Resumed { key, position, at_ms, sealed, lineage } => {
            let history = history.get_mut(&key).ok_or_else(unknown)?;
            history.activate(position, sealed, WallTime::from_ms(at_ms));
            history.has_conflict = false;
            history.resumptions = history.resumptions.saturating_add(1);
            history.lineage = lineage;
            history.row = row.number;
        }
        SharingRecord::Noted { key, lineage, .. } => {
            let history = history.get_mut(&key).ok_or_else(unknown)?;
            history.lineage = lineage;
            history.row = row.number;
        }
        // These rows concern limits, and are read by [`quorate_node_state::limits`].
        SharingRecord::Blind { .. }
        | SharingRecord::HolderListClosed { .. }
        | SharingRecord::Joined { .. }
        | SharingRecord::Inherited { .. } => {}
        SharingRecord::Nodes { .. } | SharingRecord::Late { .. } | SharingRecord::Lost { .. } => {}
        SharingRecord::CatchingUp { .. }
        | SharingRecord::CaughtUp { .. }
        | SharingRecord::Upgraded { .. }
        | SharingRecord::Discounted { .. } => {}
        SharingRecord::Retired { key, .. } => {
            let history = history.get_mut(&key).ok_or_else(unknown)?;
            history.stopped = history.stopped.max(Some(DisableReason::Retired));
        }
        SharingRecord::Exported { key, .. } => {
            let history = history.get_mut(&key).ok_or_else(unknown)?;
            history.stopped = history.stopped.max(Some(DisableReason::Exported));
        }
        SharingRecord::Conflict { key, .. } => {
            history.get_mut(&key).ok_or_else(unknown)?.has_conflict = true;
        }
        SharingRecord::Restored { key, position, .. } => {
            history.get_mut(&key).ok_or_else(unknown)?.unconfirmed = Some(position);
        }
        SharingRecord::Reverted { .. } => {
            for history in history.values_mut() {
                let share = history.active.filter(|(_, sealed)| *sealed != [0; 32]);
                history.unconfirmed = share.map(|(position, _)| position);
            }
        }
        SharingRecord::Confirmed { key, .. } => {
            history.get_mut(&key).ok_or_else(unknown)?.unconfirmed = None;
        }
    }
    Ok(())
}

/// Opens a key's lineage and shares, and checks them against its rows.
fn open_key(
    key: &KeyId,
    history: KeyHistory,
    contents: &Contents,
    vault: &Vault,
) -> Result<(KnownKey, Option<Arc<ActiveShare>>), StoreError> {
    let row = history.row;
    let label = lineage_label(*key);
    let bytes = vault.open(&label, sealed_as(contents, &label, &history.lineage, row)?)?;
    let mut lineage = Lineage::decode(&bytes)
        .map_err(|error| damaged(row, format!("the {label} does not decode: {error}")))?;

    // Earlier builds erased a share that was prepared for the active position under another id, but
    // left it in the lineage.
    for sharing in lineage.retained() {
        let position = sharing_position(&sharing);
        let labels = [share_label(*key, position), prepared_label(*key, position)];
        if labels.iter().all(|label| contents.sealed(label).is_none()) {
            lineage.lose(&sharing);
        }
    }

    let public = lineage.active();
    if public.key_id() != *key {
        return Err(damaged(row, format!("the {label} is another key's")));
    }

    let share = match history.active {
        Some((position, sealed)) if lineage.holds_active() && position == position_of(public) => {
            let label = share_label(*key, position);
            let share = vault.open_share(&label, sealed_as(contents, &label, &sealed, row)?)?;
            if share.public() != public {
                return Err(damaged(row, format!("the {label} is of another sharing")));
            }
            Some(Arc::new(ActiveShare::new(share)))
        }
        _ if lineage.holds_active() => {
            return Err(damaged(row, "the active share has no row"));
        }
        _ => None,
    };

    let mut prepared = BTreeMap::new();
    for (position, (mut stored, digest)) in history.prepared {
        let is_erased =
            stored.holds && !lineage.held().iter().any(|held| sharing_position(held) == position);
        if position <= position_of(public) || is_erased {
            continue;
        }
        let label = prepared_label(*key, position);
        stored.sealed = sealed_as(contents, &label, &digest, row)?.to_vec();
        // A record that does not open must not stop the active share from signing.
        let opened = vault.open_prepared(&label, &stored.sealed, &Known::NOTHING.package(public));
        stored.package = opened.ok().map(|opened| opened.package().clone());
        prepared.insert(position, stored);
    }

    let mut held = KnownKey::new(
        history.name,
        history.request,
        history.part,
        history.parts,
        lineage,
        history.active_since,
    )
    .with_resumptions(history.resumptions);
    held.stopped = history.stopped.max(history.has_conflict.then_some(DisableReason::Conflict));
    held.unconfirmed = history.unconfirmed == Some(position_of(held.lineage.active()));
    held.prepared = prepared;
    held.activations = history.activations;
    Ok((held, share))
}

/// Returns the sealed record of a label, which must match the digest in a row.
fn sealed_as<'a>(
    contents: &'a Contents,
    label: &Label,
    digest: &[u8; 32],
    row: u64,
) -> Result<&'a [u8], StoreError> {
    contents
        .sealed(label)
        .filter(|sealed| sealed_digest(sealed) == *digest)
        .ok_or_else(|| damaged(row, format!("the {label} is missing or was replaced")))
}
