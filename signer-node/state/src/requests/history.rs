//! The lasting history of transfers: bound rounds, released shares and closings.
//!
//! A *binding* is a write-once pair of a name and a value. One binds each *round* of a transfer to
//! the *conflict key*, such as an account nonce, that all attempts of the round must use. Others
//! mark that this node may have signed in a round, or that it has *closed* the transfer: promised
//! never to act on it again.
//!
//! The history is kept as long as idempotency keys are, so that a transfer can be closed long after
//! its expiry. Its rows share the table of those keys, and are never copied to peers.
//!
//! ```text
//! names        u8 1 | name of a binding 32   ->  value 32
//! ```

use quorate_clock::Now;
use quorate_policy::intent::{Intent, SignedIntent};
use sha2::{Digest as _, Sha256};

use super::Requests;
use super::attempts::share_mark;
use super::bindings::Binding;
use super::copies::transfer_copy;
use super::intents::IntentRecord;
use crate::id::TransferId;
use crate::refusal::NodeRefusal;
use crate::rows::{Change, Table};
use crate::time::{IntentExt as _, MAX_SKEW, NowExt as _, TimeSpan, WallTime};

/// The time for which a closing is also kept in memory, to cover the write of its row.
const CLOSING_WRITE_MARGIN: TimeSpan = TimeSpan::from_minutes(60);

/// A transfer that this node has closed.
#[derive(Clone, Copy, Debug)]
pub struct ClosedTransfer {
    /// Whether the closing relies on the report of chain observers that a round has not paid.
    pub(crate) is_observed: bool,
}

fn row_key(name: &[u8; 32]) -> Vec<u8> {
    [&[1], name.as_slice()].concat()
}

/// Builds the row that keeps a binding beyond its transfer's expiry.
pub(super) fn history_row(binding: &Binding) -> Change {
    Change::Put { table: Table::Names, key: row_key(&binding.name), body: binding.value.to_vec() }
}

/// Returns the name that is bound when a transfer is closed. Each byte of its value is 1 if the
/// closing relies on observers, and 0 otherwise.
fn closing_mark(transfer: TransferId) -> [u8; 32] {
    let hash = Sha256::new_with_prefix(b"quorate/closing-mark/v1");
    hash.chain_update(transfer).finalize().into()
}

impl Requests {
    /// Returns the value that a name is bound to. Memory is read first, because a row is not
    /// visible until it is durable.
    fn recorded(&self, name: &[u8; 32]) -> Result<Option<[u8; 32]>, NodeRefusal> {
        if let Some(value) = self.intents.bound(name) {
            return Ok(Some(*value));
        }
        let value = self.disk.lookup(Table::Names, &row_key(name))?.map(<[u8; 32]>::try_from);
        value.transpose().map_err(|_| NodeRefusal::internal("a stored binding is malformed"))
    }

    /// Returns the conflict key to which this node has bound a round.
    pub(crate) fn conflict_key(
        &self,
        transfer: TransferId,
        round: u8,
    ) -> Result<Option<[u8; 32]>, NodeRefusal> {
        self.recorded(transfer.round(round).as_bytes())
    }

    /// Returns whether this node may ever have released a share in a round.
    pub(crate) fn has_signed_round(
        &self,
        transfer: TransferId,
        round: u8,
    ) -> Result<bool, NodeRefusal> {
        Ok(self.recorded(&share_mark(transfer.round(round)))?.is_some())
    }

    /// Returns this node's closing of a transfer, if any.
    pub fn closed(&self, transfer: &SignedIntent) -> Result<Option<ClosedTransfer>, NodeRefusal> {
        let mark = self.recorded(&closing_mark(TransferId::of(transfer)))?;
        Ok(mark.map(|value| ClosedTransfer { is_observed: value != [0; 32] }))
    }

    /// Refuses a transfer from now on. Returns the rows that record this and bind its idempotency
    /// key.
    pub(crate) fn close(
        &mut self,
        transfer: &SignedIntent,
        closed: ClosedTransfer,
        now: Now,
    ) -> Vec<Change> {
        let mark = Binding {
            name: closing_mark(TransferId::of(transfer)),
            value: [closed.is_observed.into(); 32],
            keep_until: now.wall_time() + CLOSING_WRITE_MARGIN,
        };
        self.intents.record(IntentRecord::Bound(vec![mark]));
        vec![
            history_row(&mark),
            Self::key_row(transfer, closed.is_observed),
            transfer_copy(transfer),
        ]
    }

    /// Returns the rows that start the history with the bindings of unexpired transfers, which an
    /// earlier build kept only in the intent log.
    pub(crate) fn first_history_rows(&self, upgraded_at: WallTime) -> Vec<Change> {
        self.intents.bindings().after(upgraded_at).map(|binding| history_row(&binding)).collect()
    }

    pub(crate) const fn set_upgrade_time(&mut self, upgraded_at: Option<WallTime>) {
        self.upgraded_at = upgraded_at;
    }

    /// Returns whether a transfer had expired when the history began, so that it may be missing.
    pub(crate) fn expired_before_upgrade(&self, transfer: &Intent) -> bool {
        transfer.expires_at() <= self.upgraded_at.unwrap_or(WallTime::ZERO)
    }

    /// Returns whether an earlier build of this node may have acted on a transfer.
    pub(super) fn predates_upgrade(&self, transfer: &Intent) -> bool {
        self.upgraded_at.is_some_and(|upgraded_at| transfer.created_at() <= upgraded_at + MAX_SKEW)
    }
}
