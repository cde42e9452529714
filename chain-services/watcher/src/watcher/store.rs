//! The watcher's journal, an SQLite database. Its functions run inside the caller's transaction, so
//! an event is queued exactly if its cause is stored.
//!
//! A *follower* reads the blocks of one endpoint, and stores their *movements*: the deposits and
//! outflows of watched addresses. The *ledger* is the branch on which a quorum of followers agrees.
//! Its balance changes become the *rows* of the books, which are sealed into signed *pages*.
//! *Reconciliation* compares each *holding*, one asset at one address, with the chain.
//!
//! | module | responsibility |
//! |---|---|
//! | `addresses`, `screening` | the watched addresses; the marks of a deposit's senders |
//! | `followers`, `blocks` | each endpoint's position; its blocks and their movements |
//! | `coins`, `coin_scans` | each endpoint's Bitcoin outputs; its search for the old ones |
//! | `deposits`, `outflows` | the states of movements, and their events |
//! | `request_index`, `claims` | the requests that may explain outflows; their single use |
//! | `postings`, `votes`, `agreement` | books the balance changes that a quorum reports |
//! | `ledger`, `skip`, `breaches` | the agreed branch; gaps in it; replaced final blocks |
//! | `entries`, `row_ids`, `holdings` | the rows; their ids; the balances that they add up to |
//! | `verdicts` | the findings about a transaction, which tell payments from gas |
//! | `finality`, `pages`, `recovery` | completes rows, seals them, and takes them back |
//! | `checks`, `passes`, `coverage`, `retries` | the state of reconciliation |
//! | `outbox`, `stalls`, `approvals` | queued events; reported stalls; searches for allowances |
//! | `schedule` | corrects the times that were stored while the clock was ahead |
//! | `sql` | runs statements with named parameters |

pub(crate) mod addresses;
pub(super) mod agreement;
pub(super) mod approvals;
pub(crate) mod blocks;
pub(super) mod breaches;
pub(super) mod checks;
mod claims;
pub(super) mod coin_scans;
pub(crate) mod coins;
pub(super) mod coverage;
mod deposits;
pub(super) mod entries;
mod finality;
pub(super) mod followers;
pub(super) mod holdings;
pub(super) mod ledger;
mod movement_state;
pub(super) mod outbox;
pub(super) mod outflows;
pub(super) mod pages;
pub(super) mod passes;
pub(super) mod postings;
pub(super) mod recovery;
pub(super) mod request_index;
pub(super) mod retries;
pub(super) mod row_ids;
pub(super) mod schedule;
pub(super) mod screening;
pub(super) mod skip;
mod sql;
pub(super) mod stalls;
#[cfg(test)]
mod tests;
mod verdicts;
mod votes;

pub(crate) use self::movement_state::MovementState;
use quorate_chain_access::movement::Movement;
use quorate_chain_common::database::{JournalError, storage};

use self::sql::{
    NO_VALUES, NamedValues, execute, execute_changes, exists, named, prepare, query_all, query_one,
    query_value, query_values,
};

pub(crate) type Tx<'a> = rusqlite::Transaction<'a>;
pub(crate) type Stored<T> = Result<T, JournalError>;

pub(super) const SCHEMA: &str = include_str!("store/schema.sql");

/// Adds the tables that [`SCHEMA`] lacks, unless they exist.
pub(super) fn migrate(tx: &Tx<'_>) -> Stored<()> {
    tx.execute_batch(include_str!("store/additions.sql"))?;
    tx.execute_batch(include_str!("store/books.sql"))?;
    Ok(())
}

/// Converts a stored height, count or time, none of which is negative.
fn unsigned(value: i64) -> u64 {
    u64::try_from(value).unwrap_or_default()
}

fn decode_movement(body: &str) -> Stored<Movement> {
    serde_json::from_str(body).map_err(storage)
}
