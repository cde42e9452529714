//! The relayer's durable record of conflict keys and attempts.
//!
//! An *attempt* is one transaction for a transfer. A *round* is a transfer's attempts that share a
//! *conflict key*, such as a nonce. An *account* is one sending address, and a *cleanup* is work
//! that remains for it after a transfer, such as reclaiming rent.
//!
//! An attempt is written before it is submitted, and its signed bytes before they are broadcast. A
//! round keeps its first conflict key, whatever the coordinator later says.

#[cfg(test)]
mod tests;

use std::path::Path;

use prost::Message as _;
use quorate_chain_access::driver::Digest;
use quorate_chain_common::database::{Database, JournalError, integer, storage};
use quorate_policy::{intent::SignedIntent, payload::Attempt};
use quorate_proto::v1;
use rusqlite::{OptionalExtension as _, Transaction, params};

const SCHEMA: &str = "
    CREATE TABLE rounds (
        transfer BLOB NOT NULL, round INTEGER NOT NULL, conflict_key BLOB NOT NULL,
        expires_ms INTEGER NOT NULL, outcome BLOB, PRIMARY KEY (transfer, round)
    ) STRICT, WITHOUT ROWID;
    CREATE INDEX rounds_by_key ON rounds (conflict_key);
    CREATE INDEX closed_rounds ON rounds (expires_ms) WHERE outcome IS NOT NULL;
    CREATE TABLE attempts (
        id BLOB NOT NULL UNIQUE, account TEXT NOT NULL, intent BLOB NOT NULL, signed_tx BLOB
    ) STRICT;
    CREATE INDEX attempts_by_account ON attempts (account);
    CREATE TABLE cleanups (
        account TEXT NOT NULL, data BLOB NOT NULL, due_ms INTEGER NOT NULL,
        PRIMARY KEY (account, data)
    ) STRICT, WITHOUT ROWID;
    CREATE INDEX cleanups_by_time ON cleanups (account, due_ms);";
/// The most cleanups that a driver gets at once.
const MAX_DUE_CLEANUPS: u32 = 64;
/// The time for which a closed round is kept after its transfer has expired: 30 days.
const RETENTION_MS: u64 = 30 * 24 * 3_600_000;

/// An attempt with its decoded payload.
#[derive(Clone, Debug)]
pub(crate) struct SignedAttempt {
    pub(crate) intent: SignedIntent,
    pub(crate) payload: Attempt,
}

impl SignedAttempt {
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let intent = SignedIntent::decode(bytes).ok()?;
        let payload = Attempt::decode(&intent.intent().raw_tx).ok()?;
        Some(Self { intent, payload })
    }
}

/// A round in the journal.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StoredRound {
    pub(crate) transfer: Digest,
    pub(crate) round: u8,
    pub(crate) conflict_key: Digest,
    /// The column `outcome`; `None` while the round is open.
    pub(crate) closing_report: Option<v1::ChainReport>,
}

/// Returns whether a closing report is that of a round in which nothing was signed.
pub(crate) fn is_unsigned_round(report: &v1::ChainReport) -> bool {
    report.outcome.is_empty()
}

/// The journal. One process can have it open.
#[derive(Clone, Debug)]
pub(crate) struct Journal(Database);

impl Journal {
    /// Opens or creates the journal of `owner`, a relayer in a cluster.
    pub(crate) fn open(path: &Path, owner: &str) -> Result<Self, JournalError> {
        Database::open(path, owner, SCHEMA).map(Self)
    }

    /// Returns a random id that survives restarts, so that a restart needs no takeover.
    pub(crate) fn instance(&self) -> &str {
        self.0.instance()
    }

    /// Stores this relayer's new attempts, and returns those that may be submitted: the ones whose
    /// rounds are open and have no other conflict key, and whose keys are not known to be used up.
    pub(crate) async fn record(
        &self,
        account: &str,
        attempts: Vec<SignedAttempt>,
    ) -> Result<Vec<SignedAttempt>, JournalError> {
        let account = account.to_owned();
        self.0
            .transact(move |tx| {
                let mut accepted = Vec::new();
                for attempt in attempts {
                    if is_consistent(tx, &attempt.payload)? && !has_used_key(tx, &attempt.payload)?
                    {
                        insert(tx, &account, &attempt)?;
                        accepted.push(attempt);
                    }
                }
                Ok(accepted)
            })
            .await
    }

    /// Stores attempts that another instance has made. A round keeps the key that it has.
    pub(crate) async fn adopt(
        &self,
        account: &str,
        attempts: Vec<SignedAttempt>,
    ) -> Result<(), JournalError> {
        let account = account.to_owned();
        self.0
            .transact(move |tx| {
                attempts.iter().try_for_each(|attempt| insert(tx, &account, attempt))
            })
            .await
    }

    /// Stores the signed transaction of each attempt, by its id.
    pub(crate) async fn store_signed(
        &self,
        signed: Vec<(Digest, Vec<u8>)>,
    ) -> Result<(), JournalError> {
        self.0
            .transact(move |tx| {
                let mut update =
                    tx.prepare_cached("UPDATE attempts SET signed_tx = ?2 WHERE id = ?1")?;
                for (id, bytes) in signed {
                    update.execute(params![id, bytes])?;
                }
                Ok(())
            })
            .await
    }

    /// Closes rounds, and deletes the attempts that no open round needs.
    pub(crate) async fn close(
        &self,
        reports: Vec<v1::ChainReport>,
        attempts: Vec<Digest>,
    ) -> Result<(), JournalError> {
        self.0
            .transact(move |tx| {
                for report in reports {
                    let update =
                        "UPDATE rounds SET outcome = ?3 WHERE transfer = ?1 AND round = ?2";
                    let transfer: &[u8] = &report.transfer_id;
                    let values = params![transfer, report.round, report.encode_to_vec()];
                    tx.prepare_cached(update)?.execute(values)?;
                }
                for id in attempts {
                    tx.prepare_cached("DELETE FROM attempts WHERE id = ?1")?.execute([id])?;
                }
                Ok(())
            })
            .await
    }

    /// Opens a closed round again, with the conflict key that it had.
    pub(crate) async fn reopen(&self, transfer: Digest, round: u8) -> Result<(), JournalError> {
        self.0
            .transact(move |tx| {
                let update = "UPDATE rounds SET outcome = NULL WHERE transfer = ?1 AND round = ?2";
                tx.execute(update, params![transfer, round])?;
                Ok(())
            })
            .await
    }

    /// Returns the accounts that have attempts or due cleanups.
    pub(crate) async fn accounts(&self, now_ms: u64) -> Result<Vec<String>, JournalError> {
        self.0.transact(move |tx| {
            let mut select = tx.prepare(
                "SELECT account FROM attempts UNION SELECT account FROM cleanups WHERE due_ms <= ?1",
            )?;
            Ok(select.query_map([integer(now_ms)], |row| row.get(0))?.collect::<Result<_, _>>()?)
        })
        .await
    }

    /// Returns the oldest of an account's cleanups that are due.
    pub(crate) async fn due_cleanups(
        &self,
        account: &str,
        now_ms: u64,
    ) -> Result<Vec<Vec<u8>>, JournalError> {
        self.update_cleanups(account, Vec::new(), Vec::new(), now_ms).await
    }

    /// Adds and removes an account's cleanups, and returns the oldest that are due.
    pub(crate) async fn update_cleanups(
        &self,
        account: &str,
        added: Vec<(u64, Vec<u8>)>,
        finished: Vec<Vec<u8>>,
        now_ms: u64,
    ) -> Result<Vec<Vec<u8>>, JournalError> {
        let account = account.to_owned();
        self.0.transact(move |tx| {
            for (due_ms, data) in added {
                let insert = "INSERT OR IGNORE INTO cleanups VALUES (?1, ?2, ?3)";
                tx.prepare_cached(insert)?.execute(params![account, data, integer(due_ms)])?;
            }
            for data in finished {
                let delete = "DELETE FROM cleanups WHERE account = ?1 AND data = ?2";
                tx.prepare_cached(delete)?.execute(params![account, data])?;
            }
            let mut select = tx.prepare_cached(
                "SELECT data FROM cleanups WHERE account = ?1 AND due_ms <= ?2 ORDER BY due_ms LIMIT ?3",
            )?;
            let values = params![account, integer(now_ms), MAX_DUE_CLEANUPS];
            Ok(select.query_map(values, |row| row.get(0))?.collect::<Result<_, _>>()?)
        })
        .await
    }

    /// Returns an account's attempts, oldest first, each with its signed transaction.
    pub(crate) async fn attempts(
        &self,
        account: &str,
    ) -> Result<Vec<(SignedAttempt, Option<Vec<u8>>)>, JournalError> {
        let account = account.to_owned();
        self.0
            .transact(move |tx| {
                let select =
                    "SELECT intent, signed_tx FROM attempts WHERE account = ?1 ORDER BY rowid";
                let mut select = tx.prepare_cached(select)?;
                let rows = select.query_map([account], |row| row.try_into())?;
                rows.map(|row| {
                    let (intent, signed): (Vec<u8>, _) = row?;
                    let attempt = SignedAttempt::decode(&intent);
                    Ok((attempt.ok_or_else(|| storage("an attempt is damaged"))?, signed))
                })
                .collect()
            })
            .await
    }

    /// Returns all rounds of these transfers.
    pub(crate) async fn rounds(
        &self,
        transfers: Vec<Digest>,
    ) -> Result<Vec<StoredRound>, JournalError> {
        self.0
            .transact(move |tx| {
                let select = "SELECT round, conflict_key, outcome FROM rounds WHERE transfer = ?1";
                let mut select = tx.prepare_cached(select)?;
                let mut rounds = Vec::new();
                for transfer in transfers {
                    for row in select.query_map([transfer], |row| row.try_into())? {
                        let (round, conflict_key, bytes): (_, _, Option<Vec<u8>>) = row?;
                        let closing_report = bytes.as_deref().map(decode_report).transpose()?;
                        rounds.push(StoredRound { transfer, round, conflict_key, closing_report });
                    }
                }
                Ok(rounds)
            })
            .await
    }

    /// Deletes the closed rounds of transfers that expired long ago.
    pub(crate) async fn prune(&self, now_ms: u64) -> Result<(), JournalError> {
        let before = integer(now_ms.saturating_sub(RETENTION_MS));
        self.0
            .transact(move |tx| {
                let delete = "DELETE FROM rounds WHERE outcome IS NOT NULL AND expires_ms < ?1";
                tx.execute(delete, [before])?;
                Ok(())
            })
            .await
    }
}

fn decode_report(bytes: &[u8]) -> Result<v1::ChainReport, JournalError> {
    v1::ChainReport::decode(bytes).map_err(storage)
}

/// Returns whether each round of the attempt is new, or open with the same conflict key.
fn is_consistent(tx: &Transaction<'_>, attempt: &Attempt) -> Result<bool, JournalError> {
    let mut select = tx.prepare_cached(
        "SELECT conflict_key = ?3 AND outcome IS NULL FROM rounds WHERE transfer = ?1 AND round = ?2",
    )?;
    for claim in &attempt.claims {
        let values = params![claim.transfer.digest(), claim.round(), claim.conflict_key];
        if select.query_row(values, |row| row.get(0)).optional()? == Some(false) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns whether a settled round has used up a key of the attempt. Endpoints that are behind show
/// such a key as free.
fn has_used_key(tx: &Transaction<'_>, attempt: &Attempt) -> Result<bool, JournalError> {
    let mut select = tx.prepare_cached(
        "SELECT outcome FROM rounds WHERE conflict_key = ?1 AND outcome NOT NULL",
    )?;
    for claim in &attempt.claims {
        for bytes in select.query_map([claim.conflict_key], |row| row.get::<_, Vec<u8>>(0))? {
            if !is_unsigned_round(&decode_report(&bytes?)?) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

fn insert(
    tx: &Transaction<'_>,
    account: &str,
    attempt: &SignedAttempt,
) -> Result<(), JournalError> {
    let mut bind =
        tx.prepare_cached("INSERT OR IGNORE INTO rounds VALUES (?1, ?2, ?3, ?4, NULL)")?;
    for claim in &attempt.payload.claims {
        let expires_ms = integer(claim.transfer.intent().expires_ms);
        bind.execute(params![
            claim.transfer.digest(),
            claim.round(),
            claim.conflict_key,
            expires_ms
        ])?;
    }

    let mut add = tx.prepare_cached("INSERT OR IGNORE INTO attempts VALUES (?1, ?2, ?3, NULL)")?;
    add.execute(params![attempt.intent.digest(), account, attempt.intent.encode()])?;
    Ok(())
}
