//! Reading the sharings back at a start; whatever does not fit stops the start.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_core::lineage::Lineage;

use super::{
    Held, Origin, Place, Record, Sharings, Stop, Stored, lineage_label, place_in_order, place_of,
    prepared_label, share_label,
};
use crate::codec::Malformed;
use crate::engine::dkg::sealed_digest;
use crate::engine::keys::Key;
use crate::seal::{Label, Vault};
use crate::store::{Contents, Row, StoreError, Table};

/// The active shares.
type Keys = BTreeMap<[u8; 32], Arc<Key>>;

/// What the rows of one key say, one after the other.
struct Told {
    name: String,
    request: [u8; 32],
    part: Vec<u8>,
    parts: Vec<Vec<u8>>,
    since_ms: u64,
    /// The digest that the last row names.
    lineage: [u8; 32],
    prepared: BTreeMap<Place, (Stored, [u8; 32])>,
    /// The place and the sealed share of the last activation.
    active: Option<(Place, [u8; 32])>,
    /// The activation time of each sharing whose share was stored here.
    activated_ms: BTreeMap<Place, u64>,
    /// Retired or exported. A conflict is kept apart, because it can be lifted.
    stopped: Option<Stop>,
    has_conflict: bool,
    /// The sharing whose share came out of a backup and was never confirmed.
    unconfirmed: Option<Place>,
    resumptions: u32,
    row: u64,
}

impl Told {
    /// Follows a row that makes a sharing active; `sealed` is all zeros if this node has no share of it.
    fn activate(&mut self, place: Place, sealed: [u8; 32], at_ms: u64) {
        // A prepared share at or below the place may be retained. The lineage decides that in `settle`.
        self.prepared.retain(|other, (stored, _)| *other > place || stored.holds);
        self.since_ms = at_ms;
        if sealed != [0; 32] {
            self.prepared.remove(&place);
            self.since_ms = *self.activated_ms.entry(place).or_insert(at_ms);
        }
        self.active = Some((place, sealed));
    }
}

fn damaged(row: u64, what: impl Into<String>) -> StoreError {
    StoreError::Damaged { table: Table::Sharings.name(), row, what: what.into() }
}

/// The keys as the log and the sealed records have them.
///
/// # Errors
/// [`StoreError`] naming what is missing or does not fit.
pub(crate) fn load(contents: &Contents, vault: &Vault) -> Result<(Sharings, Keys), StoreError> {
    let mut told: BTreeMap<[u8; 32], Told> = BTreeMap::new();
    for row in contents.rows(Table::Sharings) {
        let record = Record::decode(&row.body)
            .map_err(|error: Malformed| damaged(row.number, error.to_string()))?;
        follow(&mut told, record, row)?;
    }
    let (mut sharings, mut keys) = (Sharings::new(), Keys::new());
    for (key, told) in told {
        let (held, share) = settle(&key, told, contents, vault)?;
        if let Some(share) = share {
            keys.insert(key, share);
        }
        sharings.insert(key, held);
    }
    Ok((sharings, keys))
}

/// When the store was put together from a backup, if it was, and up to when it does not know what was spent.
pub(crate) fn origin(contents: &Contents) -> Result<Option<Origin>, StoreError> {
    let mut origin: Option<Origin> = None;
    for row in contents.rows(Table::Sharings) {
        let record = Record::decode(&row.body)
            .map_err(|error: Malformed| damaged(row.number, error.to_string()))?;
        match record {
            Record::Restored { at_ms, .. } => {
                let known = origin.get_or_insert(Origin { restored_ms: at_ms, settled: None });
                known.restored_ms = known.restored_ms.max(at_ms);
            }
            Record::Blind { before_ms } => {
                if let Some(known) = &mut origin {
                    known.settled = Some(before_ms);
                }
            }
            _ => {}
        }
    }
    Ok(origin)
}

/// The nodes that are lost for good, by the word of whoever restored this store.
pub(crate) fn lost(contents: &Contents) -> Result<BTreeSet<u16>, StoreError> {
    let mut lost = BTreeSet::new();
    for row in contents.rows(Table::Sharings) {
        let record = Record::decode(&row.body)
            .map_err(|error: Malformed| damaged(row.number, error.to_string()))?;
        if let Record::Lost { nodes } = record {
            lost.extend(nodes);
        }
    }
    Ok(lost)
}

fn follow(
    told: &mut BTreeMap<[u8; 32], Told>,
    record: Record,
    row: &Row,
) -> Result<(), StoreError> {
    let unknown = || damaged(row.number, "a row about a key that no row makes known");
    match record {
        Record::Known { key, name, request, part, parts, at_ms, lineage } => {
            let fresh = Told {
                name,
                request,
                part,
                parts,
                since_ms: at_ms,
                lineage,
                prepared: BTreeMap::new(),
                active: None,
                activated_ms: BTreeMap::new(),
                stopped: None,
                has_conflict: false,
                unconfirmed: None,
                resumptions: 0,
                row: row.number,
            };
            told.insert(key, fresh);
        }
        Record::Prepared { key, place, sharing, request, holds, part, sealed, lineage } => {
            let told = told.get_mut(&key).ok_or_else(unknown)?;
            let stored =
                Stored { sharing, request, holds, part, package: None, sealed: Vec::new() };
            told.prepared.insert(place, (stored, sealed));
            (told.lineage, told.row) = (lineage, row.number);
        }
        Record::Active { key, place, at_ms, sealed, lineage } => {
            let told = told.get_mut(&key).ok_or_else(unknown)?;
            told.activate(place, sealed, at_ms);
            (told.lineage, told.row) = (lineage, row.number);
        }
        Record::Resumed { key, place, at_ms, sealed, lineage } => {
            let told = told.get_mut(&key).ok_or_else(unknown)?;
            told.activate(place, sealed, at_ms);
            told.has_conflict = false;
            told.resumptions = told.resumptions.saturating_add(1);
            (told.lineage, told.row) = (lineage, row.number);
        }
        Record::Noted { key, lineage, .. } => {
            let told = told.get_mut(&key).ok_or_else(unknown)?;
            (told.lineage, told.row) = (lineage, row.number);
        }
        // What they say about limits is read by [`crate::engine::inherit`].
        Record::Blind { .. } | Record::Joined { .. } | Record::Inherited { .. } => {}
        Record::Nodes { .. } | Record::Late { .. } | Record::Lost { .. } => {}
        Record::Retired { key, .. } => {
            let told = told.get_mut(&key).ok_or_else(unknown)?;
            told.stopped = told.stopped.max(Some(Stop::Retired));
        }
        Record::Exported { key, .. } => {
            let told = told.get_mut(&key).ok_or_else(unknown)?;
            told.stopped = told.stopped.max(Some(Stop::Exported));
        }
        Record::Conflict { key, .. } => told.get_mut(&key).ok_or_else(unknown)?.has_conflict = true,
        Record::Restored { key, place, .. } => {
            told.get_mut(&key).ok_or_else(unknown)?.unconfirmed = Some(place);
        }
        Record::Confirmed { key, .. } => told.get_mut(&key).ok_or_else(unknown)?.unconfirmed = None,
    }
    Ok(())
}

fn settle(
    key: &[u8; 32],
    told: Told,
    contents: &Contents,
    vault: &Vault,
) -> Result<(Held, Option<Arc<Key>>), StoreError> {
    let row = told.row;
    let label = lineage_label(*key);
    let bytes = vault.open(&label, sealed_as(contents, &label, &told.lineage, row)?)?;
    let mut lineage = Lineage::decode(&bytes)
        .map_err(|error| damaged(row, format!("the {label} does not decode: {error}")))?;
    // Earlier builds erased a share that was prepared for the active place under another id, and left it in the lineage.
    for sharing in lineage.retained() {
        let place = place_in_order(&sharing);
        let labels = [share_label(*key, place), prepared_label(*key, place)];
        if labels.iter().all(|label| contents.sealed(label).is_none()) {
            lineage.lose(&sharing);
        }
    }
    let public = lineage.active();
    if public.key_id().as_bytes() != key {
        return Err(damaged(row, format!("the {label} is another key's")));
    }
    let share = match told.active {
        Some((place, sealed)) if lineage.holds_active() && place == place_of(public) => {
            let label = share_label(*key, place);
            let share = vault.open_share(&label, sealed_as(contents, &label, &sealed, row)?)?;
            if share.public() != public {
                return Err(damaged(row, format!("the {label} is of another sharing")));
            }
            Some(Arc::new(Key::new(share)))
        }
        _ if lineage.holds_active() => {
            return Err(damaged(row, "the active share has no row"));
        }
        _ => None,
    };
    let mut prepared = BTreeMap::new();
    for (place, (mut stored, digest)) in told.prepared {
        let is_erased =
            stored.holds && !lineage.held().iter().any(|held| place_in_order(held) == place);
        if place <= place_of(public) || is_erased {
            continue;
        }
        let label = prepared_label(*key, place);
        stored.sealed = sealed_as(contents, &label, &digest, row)?.to_vec();
        prepared.insert(place, stored);
    }
    let held = Held {
        stopped: told.stopped.max(told.has_conflict.then_some(Stop::Conflict)),
        unconfirmed: told.unconfirmed == Some(place_of(public)),
        prepared,
        resumptions: told.resumptions,
        ..Held::new(told.name, told.request, (told.part, told.parts), lineage, told.since_ms)
    };
    Ok((held, share))
}

/// The sealed record of a label, if it is the one that a row was written with.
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
