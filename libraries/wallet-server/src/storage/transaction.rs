//! The statements that change one wallet's records, in a transaction of their own or of a group.

use std::sync::Arc;

use super::legacy;
use super::master_key::lock_current_key;
use super::vault::Mark;
use super::wallet_store::has_epoch_key;
use crate::database::Parameter::{Bytes, Int};
use crate::database::{Pool, SqlConnection};
use crate::error::Result;

/// Returns the position, unless the wallet's row is missing or locked.
const TRY_LOCK: &str = "SELECT sequence, COALESCE(state_sequence, sequence) FROM quorate_wallets
    WHERE wallet = $1 FOR UPDATE SKIP LOCKED";
/// Returns the position before the step. Also locks the wallet's row, which serialises its
/// transactions.
const ADVANCE: &str = "INSERT INTO quorate_wallets VALUES ($1, $2, 0) ON CONFLICT (wallet)
    DO UPDATE SET sequence = quorate_wallets.sequence + $2,
        state_sequence = COALESCE(quorate_wallets.state_sequence, quorate_wallets.sequence)
    RETURNING sequence - $2, state_sequence";
const ADVANCE_STATE: &str =
    "UPDATE quorate_wallets SET state_sequence = sequence WHERE wallet = $1";
const GET_VALUE: &str = "SELECT value FROM quorate_records WHERE wallet = $1 AND name = $2";
pub(super) const PUT: &str = "INSERT INTO quorate_records VALUES ($1, $2, $3, $4)
    ON CONFLICT (wallet, name) DO UPDATE SET epoch_key = $3, value = $4";
pub(super) const ERASE: &str = "DELETE FROM quorate_records WHERE wallet = $1 AND name = $2";

pub(super) struct EncryptedRecord {
    /// The wrapped epoch key; empty if the record has none.
    pub(super) epoch_key: Vec<u8>,
    pub(super) ciphertext: Vec<u8>,
}

/// The name of a record and the ciphertext that it must have.
pub(super) type Precondition = (String, Option<Vec<u8>>);

pub(super) struct WriteTransaction {
    pub(super) wallet: Arc<str>,
    pub(super) mark: i64,
    pub(super) is_frozen: bool,
    pub(super) is_sequenced: bool,
    pub(super) changes_state: bool,
    /// The id of the key that wraps the new epoch keys. It must still be current.
    pub(super) master_key: Option<Vec<u8>>,
    pub(super) precondition: Option<Precondition>,
    pub(super) changes: Vec<(String, Option<EncryptedRecord>)>,
}

impl WriteTransaction {
    /// Returns the wallet's position, and whether the changes were committed.
    pub(super) async fn run(self, database: &Pool) -> Result<(Mark, bool)> {
        // A change of state may wait for a rotation's locks, so it joins no group.
        let may_share_commit = !self.changes_state && !self.is_frozen;
        let transaction = Arc::new(self);

        if may_share_commit {
            let member = Arc::clone(&transaction);
            if let Some(result) = database.run_grouped(move |sql| member.run_in_group(sql)).await? {
                return Ok(result);
            }
        }
        database.run(move |sql| transaction.run_alone(sql)).await
    }

    fn run_alone(&self, sql: &mut dyn SqlConnection) -> Result<(Mark, bool)> {
        sql.begin()?;
        let before = self.advance(sql)?;
        if !self.is_allowed(sql, before)? {
            return sql.batch("ROLLBACK").map(|()| (before, false));
        }

        let after = self.apply(sql, before)?;
        sql.batch("COMMIT").map(|()| (after, true))
    }

    /// A group cannot roll back one member, so this writes nothing until it is allowed.
    fn run_in_group(&self, sql: &mut dyn SqlConnection) -> Result<Option<(Mark, bool)>> {
        let Some(mut row) = sql.query(TRY_LOCK, &[Bytes(self.wallet.as_bytes())])?.pop() else {
            return Ok(None);
        };
        let before = Mark::read(&mut row)?;
        if !self.is_allowed(sql, before)? {
            return Ok(Some((before, false)));
        }

        if self.is_sequenced {
            self.advance(sql)?;
        }
        Ok(Some((self.apply(sql, before)?, true)))
    }

    fn advance(&self, sql: &mut dyn SqlConnection) -> Result<Mark> {
        let parameters = [Bytes(self.wallet.as_bytes()), Int(self.is_sequenced.into())];
        Mark::read(&mut sql.one(ADVANCE, &parameters)?)
    }

    fn is_allowed(&self, sql: &mut dyn SqlConnection, before: Mark) -> Result<bool> {
        let mut is_allowed = (before.sequence < self.mark) == self.is_frozen;
        if let Some((name, expected)) = &self.precondition {
            let parameters = [Bytes(self.wallet.as_bytes()), Bytes(name.as_bytes())];
            is_allowed &= sql.lookup(GET_VALUE, &parameters)?.as_deref() == expected.as_ref();
        }
        Ok(is_allowed)
    }

    /// Writes the records, and returns the position after them.
    fn apply(&self, sql: &mut dyn SqlConnection, before: Mark) -> Result<Mark> {
        let wallet = Bytes(self.wallet.as_bytes());
        if let Some(id) = &self.master_key {
            lock_current_key(sql, id)?;
        }
        if self.changes_state {
            sql.query(ADVANCE_STATE, &[wallet])?;
        }

        for (name, record) in &self.changes {
            let key = Bytes(name.as_bytes());
            if has_epoch_key(name) {
                legacy::retire_unwrapped_key(sql, &self.wallet, name)?;
            }
            match record {
                Some(EncryptedRecord { epoch_key, ciphertext }) => {
                    sql.query(PUT, &[wallet, key, Bytes(epoch_key), Bytes(ciphertext)])?
                }
                None => sql.query(ERASE, &[wallet, key])?,
            };
        }
        Ok(if self.is_sequenced { before.next(self.changes_state) } else { before })
    }
}
