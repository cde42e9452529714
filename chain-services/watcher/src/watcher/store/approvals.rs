//! The positions and findings of the searches for approval events.

use quorate_chain_access::evm::SavedScans;
use quorate_chain_common::database::storage;
use quorate_policy::chain::Chain;

use super::{Stored, Tx, execute, named, query_all};

pub(crate) fn load(tx: &Tx<'_>, chain: Chain) -> Stored<SavedScans> {
    let select = "SELECT endpoint, owner, state FROM approval_scan JOIN follower ON id = follower \
        WHERE chain = :chain";
    let stored: Vec<(String, [u8; 20], String)> = query_all(tx, select, named![chain])?;

    let mut scans = SavedScans::new();
    for (endpoint, owner, state) in stored {
        scans.insert((endpoint, owner), serde_json::from_str(&state).map_err(storage)?);
    }
    Ok(scans)
}

pub(crate) fn save(tx: &Tx<'_>, chain: Chain, scans: &SavedScans) -> Stored<()> {
    let upsert = "INSERT OR REPLACE INTO approval_scan SELECT id, :owner, :state FROM follower \
        WHERE chain = :chain AND endpoint = :endpoint";
    for ((endpoint, owner), scan) in scans {
        let state = serde_json::to_string(scan).map_err(storage)?;
        execute(tx, upsert, named![chain, endpoint, owner, state])?;
    }
    Ok(())
}
