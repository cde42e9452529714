//! Rebuilds the pair setups and their failures at a start.
//!
//! A failed check can leak a bit of a pair setup's secrets, so it *poisons* the pair: that setup is
//! never used again. A restart must therefore find every failure, whether in the log, in the
//! fallback file or in a check that was interrupted. The *generation* numbers the successive setups
//! of one pair.

use std::collections::BTreeMap;
use std::path::Path;

use quorate_core::id::NodeId;
use quorate_node_state::rows::damaged_row;

use super::checks::repeat_pending_checks;
use super::failure_file::FailureFile;
use super::record::{PairLogRecord, pair_label};
use super::table::PairTable;
use crate::engine::identity::NodeIdentity;
use crate::engine::key_store::sealed_as;
use crate::seal::{Kind, Vault};
use crate::store::{Change, Contents, Row, StoreError, Table};

/// Returns the changes that remove all setups and their log. A reverted store, like a restored
/// one, does not know which pairs have failed.
pub(crate) fn forget_pairs(contents: &Contents) -> Vec<Change> {
    let setups = contents.sealed_of(Kind::Pair).map(|(label, _)| Change::Erase { label });
    setups.chain([Change::Prune { table: Table::Pairs, through: u64::MAX }]).collect()
}

/// Loads the pairs, including failures that a full disk or a crash kept out of the store.
pub(crate) fn restore_pairs(
    local: &NodeIdentity,
    contents: &Contents,
    vault: &Vault,
    store: &Path,
    is_reverted: bool,
) -> Result<(PairTable, FailureFile), StoreError> {
    let mut pairs = if is_reverted { PairTable::default() } else { load_pairs(contents, vault)? };
    let failure_file = FailureFile::beside(store);
    failure_file.restore(&local.roster, &mut pairs);
    repeat_pending_checks(local, contents, vault, &mut pairs)?;
    Ok((pairs, failure_file))
}

/// Loads the pairs from the log, and unseals the newest active setup of each.
fn load_pairs(contents: &Contents, vault: &Vault) -> Result<PairTable, StoreError> {
    let mut pairs = PairTable::default();
    let rows = contents.rows(Table::Pairs);
    let mut newest: BTreeMap<NodeId, (u32, [u8; 32], &Row)> = BTreeMap::new();
    for row in rows {
        let record = PairLogRecord::decode(&row.body).map_err(damaged_row(Table::Pairs, row))?;
        pairs.follow(&record);
        if let PairLogRecord::Active { peer, generation, sealed, .. } = record {
            let held = newest.entry(peer).or_insert((generation, sealed, row));
            if held.0 <= generation {
                *held = (generation, sealed, row);
            }
        }
    }

    for (peer, (generation, digest, row)) in newest {
        if !pairs.wants(&peer, generation) {
            continue;
        }
        let label = pair_label(&peer, generation);
        let sealed = sealed_as(contents, &label, &digest);
        let sealed = sealed.ok_or_else(|| StoreError::Damaged {
            table: "sealed",
            row: row.number,
            what: format!("the setup {label} is missing or was replaced"),
        })?;
        pairs.install(vault.open_pair(&label, sealed)?);
    }
    Ok(pairs)
}
