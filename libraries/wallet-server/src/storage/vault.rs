//! The state that stays outside the database's backups: high-water marks, and the keys that earlier
//! releases kept here.

use zeroize::Zeroizing;

use super::{bind, random, select_names};
use crate::database::Parameter::{Bytes, Int};
use crate::database::{Database, Pool, Row, SqlConnection};
use crate::error::Result;

const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS quorate_binding (id BIGINT PRIMARY KEY, value BYTEA NOT NULL);
    CREATE TABLE IF NOT EXISTS quorate_epoch_keys (id BYTEA PRIMARY KEY, secret BYTEA NOT NULL);
    CREATE TABLE IF NOT EXISTS quorate_marks (wallet BYTEA PRIMARY KEY, sequence BIGINT NOT NULL)";
pub(super) const ID_BYTES: usize = 16;
/// More than the commits by which a log can be ahead of its mark, after crashes or with an old vault.
const LOG_MARGIN: i64 = 1 << 32;

/// A position in a wallet's history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Mark {
    pub(super) sequence: i64,
    /// The sequence number of the last write that was more than a charge, or the start or
    /// cancellation of a recovery. A row of schema version 1 stores NULL, which stands for
    /// `sequence`.
    pub(super) state_sequence: i64,
}

impl Mark {
    pub(super) fn read(row: &mut Row) -> Result<Self> {
        Ok(Self { sequence: row.int()?, state_sequence: row.int()? })
    }

    /// A wallet without a row is at the start of its history.
    pub(super) async fn select(pool: &Pool, statement: &'static str, wallet: &str) -> Result<Self> {
        let wallet = Vec::from(wallet);
        let mut rows = pool.run(move |sql| sql.query(statement, &[Bytes(&wallet)])).await?;
        rows.first_mut().map_or_else(|| Ok(Self::default()), Self::read)
    }

    /// The lowest mark that covers both positions.
    pub(super) fn max(self, other: Self) -> Self {
        Self {
            sequence: self.sequence.max(other.sequence),
            state_sequence: self.state_sequence.max(other.state_sequence),
        }
    }

    /// A later position that no replay of the database's log reaches.
    pub(super) const fn beyond_log(self, changes_state: bool) -> Self {
        Self { sequence: self.sequence.saturating_add(LOG_MARGIN), ..self }.next(changes_state)
    }

    /// The position after one more write.
    pub(super) const fn next(self, changes_state: bool) -> Self {
        let sequence = self.sequence.saturating_add(1);
        Self {
            sequence,
            state_sequence: if changes_state { sequence } else { self.state_sequence },
        }
    }
}

#[derive(Debug)]
pub(super) struct Vault(Pool);

impl Vault {
    pub(super) async fn open(database: Database) -> Result<Self> {
        Pool::open(database, SCHEMA).await.map(Self)
    }

    pub(super) async fn id(&self) -> Result<Vec<u8>> {
        Ok(bind(&self.0, random::<ID_BYTES>()?.to_vec()).await?.to_vec())
    }

    pub(super) async fn migrate(&self) -> Result<()> {
        self.0.run(|sql| sql.add_column("quorate_marks", "state_sequence")).await
    }

    pub(super) async fn is_empty(&self) -> Result<bool> {
        const SELECT: &str =
            "SELECT wallet FROM quorate_marks UNION ALL SELECT id FROM quorate_epoch_keys LIMIT 1";
        Ok(self.0.run(|sql| sql.lookup(SELECT, &[])).await?.is_none())
    }

    /// Lists the wallets that have a mark.
    pub(super) async fn wallets(&self, after: &str, limit: u16) -> Result<Vec<String>> {
        const SELECT: &str =
            "SELECT wallet FROM quorate_marks WHERE wallet > $1 ORDER BY wallet LIMIT $2";
        select_names(&self.0, SELECT, after, limit).await
    }

    /// The latest position of the wallet that a replica has acted on.
    pub(super) async fn mark(&self, wallet: &str) -> Result<Mark> {
        const SELECT: &str = "SELECT sequence, COALESCE(state_sequence, sequence)
            FROM quorate_marks WHERE wallet = $1";
        Mark::select(&self.0, SELECT, wallet).await
    }

    /// Lowers neither of the two numbers.
    pub(super) async fn raise_mark(&self, wallet: &str, mark: Mark) -> Result<()> {
        const TRY_LOCK: &str =
            "SELECT sequence FROM quorate_marks WHERE wallet = $1 FOR UPDATE SKIP LOCKED";
        const UPSERT: &str = "INSERT INTO quorate_marks AS m VALUES ($1, $2, $3)
            ON CONFLICT (wallet) DO UPDATE SET
                sequence = CASE WHEN m.sequence > $2 THEN m.sequence ELSE $2 END,
                state_sequence = CASE WHEN COALESCE(m.state_sequence, m.sequence) > $3
                    THEN COALESCE(m.state_sequence, m.sequence) ELSE $3 END";
        let raise = move |sql: &mut dyn SqlConnection, wallet: &[u8]| {
            sql.query(UPSERT, &[Bytes(wallet), Int(mark.sequence), Int(mark.state_sequence)])
        };

        let key = Vec::from(wallet);
        let grouped = self.0.run_grouped(move |sql| {
            let row = sql.query(TRY_LOCK, &[Bytes(&key)])?.pop();
            row.map(|_| raise(sql, &key)).transpose()
        });
        if grouped.await?.is_none() {
            let key = Vec::from(wallet);
            self.0.run(move |sql| raise(sql, &key)).await?;
        }
        Ok(())
    }

    /// Stores a new master key, and returns its id.
    pub(super) async fn create_key(&self) -> Result<Vec<u8>> {
        const INSERT: &str = "INSERT INTO quorate_epoch_keys VALUES ($1, $2)";
        let (id, key) = (random::<ID_BYTES>()?.to_vec(), random::<32>()?);
        self.0.run(move |sql| sql.query(INSERT, &[Bytes(&id), Bytes(&*key)]).map(|_| id)).await
    }

    pub(super) async fn key(&self, id: Vec<u8>) -> Result<Option<Zeroizing<Vec<u8>>>> {
        const SELECT: &str = "SELECT secret FROM quorate_epoch_keys WHERE id = $1";
        self.0.run(move |sql| sql.lookup(SELECT, &[Bytes(&id)])).await
    }

    pub(super) async fn destroy_keys(&self, ids: Vec<Vec<u8>>) -> Result<()> {
        let destroyed = self.0.run(move |sql| {
            sql.run_for_each("DELETE FROM quorate_epoch_keys WHERE id = $1", &ids)?;
            sql.purge()
        });
        destroyed.await
    }
}
