//! Rebuilds the state from stored rows. Any inconsistency prevents the start.
//!
//! The *sharing log* (`Table::Sharings`) holds the history of keys and of the store itself, such as
//! a restore. A restored or joining node starts in the *governance stage*, also called catching up:
//! it acts on no policy until its peers or its operator vouch for one. Its *anchor* is a policy
//! version that the history which it is shown must contain.

use std::sync::Arc;

use quorate_policy::cluster::ClusterFile;
use quorate_policy::records::{RecordId, RecordSet};

use crate::State;
use crate::governance::Governance;
use crate::governance::load::load_book;
use crate::identity::LocalNode;
use crate::keyring::Keyring;
use crate::keyring::record::{SharingRecord, append_sharing_record};
use crate::keyring::retirement::load_retirements;
use crate::legacy;
use crate::limits::LimitState;
use crate::limits::holders::NodeHistory;
use crate::limits::ledger::Ledger;
use crate::limits::ledger::row::LedgerRow;
use crate::requests::Requests;
use crate::requests::intents::{IntentRecord, Intents};
use crate::rows::{Change, Lookup, RowError, StoredRows, Table, damaged_row};
use crate::time::{WallTime, WitnessedTime};

/// The stored anchor of a node whose history need not contain a particular policy version.
const NO_ANCHOR: [u8; 32] = [0; 32];

/// Rebuilds the decision state when the node starts. Also returns the rows that must be
/// durable before any other of this start.
pub fn load_state<S>(
    local: &Arc<LocalNode>,
    contents: &dyn StoredRows,
    keyring: Keyring<S>,
    disk: Arc<dyn Lookup>,
    started_at: WitnessedTime,
) -> Result<(State<S>, Vec<Change>), RowError> {
    let (nodes, mut first_rows) = NodeHistory::read(contents, &local.cluster, started_at)?;
    let retirements = load_retirements(contents)?;
    let governance = Governance::new(load_book(contents, &local.cluster, false, retirements)?);
    let intents = load_intents(contents)?;

    let mut ledger = load_ledger(contents, &keyring)?;
    ledger.open_archive(Arc::clone(&disk))?;
    if !first_rows.is_empty() && legacy::lacks_spending(&nodes, &governance, &keyring) {
        first_rows
            .push(append_sharing_record(&SharingRecord::Late { before_ms: started_at.as_ms() }));
        ledger.mark_unknown_before(started_at);
    }

    let limits = LimitState::new(Arc::clone(local), ledger, nodes, &governance);
    let requests = Requests::new(Arc::clone(local), intents, disk);
    Ok((State::new(Arc::clone(local), governance, keyring, limits, requests), first_rows))
}

/// A revert of the node's disk, from which its operator has not recovered it yet.
#[derive(Clone, Copy, Debug)]
pub struct Revert {
    /// The id of the audit log that the node had at that time.
    pub log: [u8; 16],
    /// The time at which the node learnt of it.
    pub detected_at: WallTime,
}

/// The rows that tell whether anybody has vouched for a store's governance.
#[derive(Default)]
pub struct CatchUpRows {
    anchor: Option<[u8; 32]>,
    is_caught_up: bool,
    is_restored: bool,
    /// Whether the node has missed a part of the cluster's history, as a joining node has.
    is_late: bool,
    /// The numbers of the nodes that the operator's last `node recover` declared lost.
    discounted: Vec<u16>,
    /// Set from a revert until the end of the governance stage that follows it.
    pub revert: Option<Revert>,
}

impl CatchUpRows {
    /// Collects the rows from the sharing log.
    pub fn read(contents: &dyn StoredRows) -> Result<Self, RowError> {
        let mut rows = Self::default();
        for row in contents.rows(Table::Sharings) {
            match SharingRecord::decode(&row.body).map_err(damaged_row(Table::Sharings, row))? {
                SharingRecord::CatchingUp { anchor } => rows.anchor = Some(anchor),
                SharingRecord::CaughtUp { .. } => {
                    rows.is_caught_up = true;
                    rows.revert = None;
                }
                SharingRecord::Reverted { log, at_ms } => {
                    rows.is_caught_up = false;
                    rows.is_restored = true;
                    rows.revert = Some(Revert { log, detected_at: WallTime::from_ms(at_ms) });
                }
                SharingRecord::Restored { .. } | SharingRecord::Blind { .. } => {
                    rows.is_restored = true;
                }
                SharingRecord::Late { .. } => rows.is_late = true,
                SharingRecord::Discounted { nodes, .. } => rows.discounted = nodes,
                _ => {}
            }
        }
        Ok(rows)
    }

    /// Returns whether the node must start in the governance stage.
    ///
    /// Only the new store of a founding node starts a history by itself. Earlier builds let a
    /// restored store accept any history, and a store that they left without a policy may belong to
    /// a cluster that has one.
    pub fn is_catching_up(&self, contents: &dyn StoredRows, book: &RecordSet) -> bool {
        let may_lack_policy =
            book.newest().is_none() && (self.is_late || contents.mark().is_some());
        !self.is_caught_up && (self.anchor.is_some() || self.is_restored || may_lack_policy)
    }
}

/// Puts the node into the governance stage if it belongs there. Returns the row that records the
/// decision, at the first start of a store with this build.
pub fn resume_catch_up<S>(
    state: &mut State<S>,
    cluster: &ClusterFile,
    contents: &dyn StoredRows,
    now: WallTime,
) -> Result<Option<Change>, RowError> {
    let rows = CatchUpRows::read(contents)?;
    state.keyring.discount(rows.discounted.iter().copied().collect());

    if rows.is_catching_up(contents, state.governance.book()) {
        let provisional = load_book(contents, cluster, true, load_retirements(contents)?)?;
        let anchor = rows.anchor.filter(|anchor| *anchor != NO_ANCHOR).map(RecordId::from_bytes);
        state.governance.begin_catch_up(provisional, anchor, rows.revert.is_some());
        if rows.anchor.is_none() {
            return Ok(Some(append_sharing_record(&SharingRecord::CatchingUp {
                anchor: NO_ANCHOR,
            })));
        }
    } else if !rows.is_caught_up {
        return Ok(Some(append_sharing_record(&SharingRecord::CaughtUp { at_ms: now.as_ms() })));
    }
    Ok(None)
}

/// Sets the time from which the store has the history of transfers. Returns the rows that start the
/// history, at the first start of a store with this build.
pub fn resume_history(
    requests: &mut Requests,
    contents: &dyn StoredRows,
) -> Result<Vec<Change>, RowError> {
    for row in contents.rows(Table::Sharings) {
        let record = SharingRecord::decode(&row.body).map_err(damaged_row(Table::Sharings, row))?;
        if let SharingRecord::Upgraded { at_ms } = record {
            requests.set_upgrade_time(WallTime::from_ms(at_ms).nonzero());
            return Ok(Vec::new());
        }
    }

    Ok(legacy::start_history(requests, contents))
}

fn load_ledger<S>(contents: &dyn StoredRows, keyring: &Keyring<S>) -> Result<Ledger, RowError> {
    let mut ledger = Ledger::default();
    let threshold = legacy::assumed_threshold(keyring);
    for row in contents.rows(Table::Ledger) {
        let converted = legacy::convert_ledger_row(&row.key, &row.body, threshold);
        let decoded = converted.unwrap_or_else(|| LedgerRow::decode(&row.body));
        ledger.load(row.key.clone(), &decoded.map_err(damaged_row(Table::Ledger, row))?);
    }
    legacy::load_inherited_spending(&mut ledger, contents, keyring)?;

    if let Some(origin) = keyring.origin() {
        // A restored node has no quota in any window until it is cleared to sign.
        ledger.mark_lost_before(origin.settled.unwrap_or(WitnessedTime::MAX));
    }
    Ok(ledger)
}

fn load_intents(contents: &dyn StoredRows) -> Result<Intents, RowError> {
    let mut intents = Intents::default();
    for row in contents.rows(Table::Intents) {
        intents.record(IntentRecord::decode(&row.body).map_err(damaged_row(Table::Intents, row))?);
    }
    Ok(intents)
}
