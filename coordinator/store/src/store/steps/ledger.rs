//! The ledger of debits: window sums, and the only code that adds debits.
//!
//! The debits of each *scope*, such as one wallet's asset, are numbered by `seq` and carry a running
//! `total`. The sum of a window therefore takes only its first and last rows.
//!
//! A debited request also *holds* its conflict keys, such as a nonce or an outpoint, for as long as
//! it can be signed. The table `held` lists them, with the digest of the key as `name`.

use core::cell::RefCell;
use std::collections::BTreeMap;

use quorate_policy::{
    amount::Amount,
    conflict::{ConflictKey, is_held},
    ledger::{Debit, EarlierRequest, LedgerView, ScopeKey},
};

use super::{
    Database, Deferred, RequestId, Row, StoreError, duplicates, legacy, params,
    read_cache::{BoundQuery, ReadCache},
    to_sql, transfers,
};
use crate::store::bookings::Plan;

/// The ledger inside the caller's transaction, excluding one request's debits.
///
/// After a read error the limits appear exhausted, and [`View::finish`] returns the error.
pub(super) struct View<'c> {
    pub(super) db: &'c dyn Database,
    pub(super) reads: ReadCache<'c>,
    pub(super) own: RequestId,
    /// Whether the request is being submitted, so that its record names no predecessor.
    pub(super) is_new: bool,
    /// Whether it is a transfer whose own attempt already counts against the limits.
    pub(super) has_reserved_attempt: bool,
    pub(super) findings: RefCell<Findings>,
    failure: RefCell<Option<StoreError>>,
}

/// The facts that a judge leaves in a [`View`], in addition to the decision that it returns.
#[derive(Default)]
pub(super) struct Findings {
    /// The split of the request among the quota holders.
    pub(super) plan: Option<Plan>,
    /// The request that this one replaces, if the judge looked it up.
    pub(super) replaces: Option<RequestId>,
    /// The digests of the request's conflict keys.
    pub(super) conflict_keys: Vec<[u8; 32]>,
}

/// The request that holds a conflict key.
pub(super) struct Holder {
    pub(super) id: RequestId,
    version: Option<[u8; 32]>,
}

/// The debits of one scope in a window.
#[derive(Clone, Copy)]
pub(super) struct WindowTotal {
    pub(super) sum: Amount,
    pub(super) count: u64,
}

impl WindowTotal {
    const EXHAUSTED: Self = Self { sum: Amount::MAX, count: u64::MAX };
}

/// Stands for the other request after a read error, so that the judge sees a conflict.
const UNKNOWN_REQUEST: RequestId = RequestId::from_bytes([0; 32]);

impl<'c> View<'c> {
    pub(super) fn new(db: &'c dyn Database, own: RequestId) -> Self {
        Self {
            db,
            reads: ReadCache::new(db),
            own,
            is_new: false,
            has_reserved_attempt: false,
            findings: RefCell::default(),
            failure: RefCell::new(None),
        }
    }

    /// Like [`Self::new`], for a request that is being submitted.
    pub(super) fn of_new(db: &'c dyn Database, own: RequestId) -> Self {
        Self { is_new: true, ..Self::new(db, own) }
    }

    /// Takes the judge's findings, or the first error that occurred while the view was used.
    pub(super) fn finish(&self) -> Result<Findings, StoreError> {
        match self.failure.take() {
            Some(error) => Err(error),
            None => Ok(self.findings.take()),
        }
    }

    /// Returns `fallback` in place of an error, which a judge cannot handle, and keeps the error.
    pub(super) fn or_on_error<T>(&self, result: Result<T, StoreError>, fallback: T) -> T {
        result.unwrap_or_else(|error| {
            self.failure.borrow_mut().get_or_insert(error);
            fallback
        })
    }

    /// Queues the reads of [`Self::window`].
    pub(super) fn prefetch_window(&self, scope: &str, since_ms: u64) -> Result<(), StoreError> {
        self.reads.prefetch(last_debit_query(scope))?;
        self.reads.prefetch(first_debit_query(scope, to_sql(since_ms)?))
    }

    /// Adds up the debits of a scope since a time, without the request's own.
    pub(super) fn window(&self, scope: &str, since_ms: u64) -> Result<WindowTotal, StoreError> {
        let since = to_sql(since_ms)?;
        self.prefetch_window(scope, since_ms)?;
        let last = LastDebit::read(self.reads.rows(last_debit_query(scope))?)?;

        // Rows before the window may be deleted, so derive the earlier total from the window's
        // first row.
        let Some(mut first) = self.reads.row(first_debit_query(scope, since))? else {
            return Ok(WindowTotal { sum: Amount::ZERO, count: 0 });
        };

        let first_seq = first.take_u64(0)?;
        let first_amount = first.take(1)?;
        let total_before = minus(first.take(2)?, first_amount)?;
        let mut sum = minus(last.total, total_before)?;
        let mut count = last.seq.saturating_add(1).checked_sub(first_seq).ok_or(BACKWARDS)?;
        if self.is_new {
            return Ok(WindowTotal { sum, count });
        }

        let own = self.reads.rows(BoundQuery::new(
            "SELECT amount FROM debit WHERE request = ? AND scope = ? AND at_ms >= ?",
            params![self.own.as_bytes(), scope, since],
        ))?;
        for mut row in own {
            sum = minus(sum, row.take(0)?)?;
            count = count.checked_sub(1).ok_or(BACKWARDS)?;
        }
        Ok(WindowTotal { sum, count })
    }

    /// Selects the other request that holds a conflict key.
    pub(super) fn held_query(&self, name: &[u8; 32]) -> BoundQuery {
        let sql = "SELECT request, expires_ms, version FROM held WHERE name = ? AND request <> ?";
        BoundQuery::new(sql, params![name, self.own.as_bytes()])
    }

    /// Returns another request that holds a conflict key and may still be signed, with its version.
    pub(super) fn held(&self, name: &[u8; 32], now_ms: u64) -> Result<Option<Holder>, StoreError> {
        let Some(mut held) = self.reads.row(self.held_query(name))? else {
            return Ok(None);
        };
        if is_held(held.take_u64(1)?, now_ms) {
            Ok(Some(Holder { id: held.take(0)?, version: held.take(2)? }))
        } else {
            Ok(None)
        }
    }

    /// Returns whether another request with one of these conflict keys is signed. Without keys,
    /// returns whether the request is a transfer whose current round is.
    fn is_payment_signed(&self, uses: &[ConflictKey]) -> Result<bool, StoreError> {
        if uses.is_empty() && self.has_reserved_attempt {
            let transfer = transfers::find(self.db, self.own)?;
            return Ok(transfer.is_some_and(|transfer| transfer.has_signed_round()));
        }

        for (index, key) in uses.iter().enumerate() {
            let name = key.digest();
            let query = BoundQuery::new(SIGNED, params![name, self.own.as_bytes(), index == 0]);
            if self.reads.row(query)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Selects a released request other than `?2` with the conflict key `?1`. An attempt counts only if
/// `?3` says that the key is the first, which stands for its rounds. Later rounds can share others.
const SIGNED: &str = "SELECT 1 FROM request_conflict JOIN request ON request.id = request_conflict.request \
     WHERE request_conflict.name = ?1 AND request.id <> ?2 AND request.state = 'released' \
     AND (?3 = 1 OR NOT EXISTS (SELECT 1 FROM transfer_link WHERE linked = request.id)) LIMIT 1";

/// Returns the part of a debit that is added to a running total. An unlimited allowance counts as
/// 2^256 - 1, after which no other debit would fit, so at most 2^192 - 1 is recorded. The nodes
/// count the whole amount.
pub(super) fn recorded(amount: Amount) -> Amount {
    let mut cap = [0xff; 32];
    cap[..8].fill(0);
    amount.min(Amount::from_be_bytes(cap))
}

const BACKWARDS: StoreError = StoreError::Damaged("a running total of the ledger decreases");

fn minus(left: Amount, right: Amount) -> Result<Amount, StoreError> {
    left.checked_sub(right).ok_or(BACKWARDS)
}

fn first_debit_query(scope: &str, since_ms: i64) -> BoundQuery {
    BoundQuery::new(
        "SELECT seq, amount, total FROM debit WHERE scope = ? AND at_ms >= ? ORDER BY at_ms, seq LIMIT 1",
        params![scope, since_ms],
    )
}

fn last_debit_query(scope: &str) -> BoundQuery {
    let sql = "SELECT seq, at_ms, total FROM debit WHERE scope = ? ORDER BY seq DESC LIMIT 1";
    BoundQuery::new(sql, params![scope])
}

/// The newest debit of a scope; all zero if it has none.
struct LastDebit {
    seq: u64,
    at_ms: u64,
    total: Amount,
}

impl LastDebit {
    fn read(mut rows: Vec<Row>) -> Result<Self, StoreError> {
        let Some(mut row) = rows.pop() else {
            return Ok(Self { seq: 0, at_ms: 0, total: Amount::ZERO });
        };
        Ok(Self { seq: row.take_u64(0)?, at_ms: row.take_u64(1)?, total: row.take(2)? })
    }
}

/// The debits of a request, with the reads that writing them needs.
pub(super) struct NewDebits<'db> {
    db: &'db dyn Database,
    id: RequestId,
    existing: Deferred<'db, Vec<Row>>,
    scopes: Vec<ScopeDebit<'db>>,
}

struct ScopeDebit<'db> {
    scope: String,
    amount: Amount,
    last: Deferred<'db, LastDebit>,
}

impl<'db> NewDebits<'db> {
    pub(super) fn prepare(view: &View<'db>, debits: &[Debit]) -> Result<Self, StoreError> {
        let sql = "SELECT 1 FROM debit WHERE request = ?";
        let existing = view.reads.take(BoundQuery::new(sql, params![view.own.as_bytes()]))?;
        let mut scopes = Vec::new();
        for (scope, amount) in per_scope(debits) {
            let scope = scope.to_string();
            let last = view.reads.take(last_debit_query(&scope))?.and_then(LastDebit::read);
            scopes.push(ScopeDebit { scope, amount: recorded(amount), last });
        }
        Ok(Self { db: view.db, id: view.own, existing, scopes })
    }

    /// Debits the request, unless it is already in the ledger.
    ///
    /// Entries stay in time order even if the clock went back.
    pub(super) fn write(
        self,
        raw_hash: &[u8; 32],
        uses: &[ConflictKey],
        now_ms: u64,
    ) -> Result<(), StoreError> {
        let Self { db, id, existing, scopes } = self;
        if !existing.wait()?.is_empty() {
            return Ok(());
        }

        duplicates::record(db, id, raw_hash, uses)?;
        for ScopeDebit { scope, amount, last } in scopes {
            let last = last.wait()?;
            let total = match last.total.checked_add(amount) {
                Some(total) => total,
                // Earlier releases recorded whole amounts, which can have used up the range.
                None => legacy::cap_debits(db, &scope)?.saturating_add(amount),
            };

            db.change(
                "INSERT INTO debit (scope, seq, at_ms, request, amount, total) VALUES (?, ?, ?, ?, ?, ?)",
                params![
                    scope,
                    to_sql(last.seq.saturating_add(1))?,
                    to_sql(now_ms.max(last.at_ms))?,
                    id.as_bytes(),
                    amount.to_be_bytes(),
                    total.to_be_bytes()
                ],
            )?;
        }
        Ok(())
    }
}

/// Removes all debits of a request. Call it only if the request cannot have been signed.
pub(super) fn undo(db: &dyn Database, id: RequestId) -> Result<(), StoreError> {
    let own =
        db.rows("SELECT scope, seq, amount FROM debit WHERE request = ?", params![id.as_bytes()])?;
    for mut row in own {
        let scope: String = row.take(0)?;
        let seq: i64 = row.take(1)?;
        db.change("DELETE FROM debit WHERE scope = ? AND seq = ?", params![scope, seq])?;
        close_gap(db, &scope, seq, row.take(2)?)?;
    }
    release_transaction(db, id)
}

/// Lets other requests use a request's transaction and conflict keys, and deletes its version.
pub(super) fn release_transaction(db: &dyn Database, id: RequestId) -> Result<(), StoreError> {
    for sql in [
        "DELETE FROM spent WHERE request = ?",
        "DELETE FROM held WHERE request = ?",
        "DELETE FROM debit_version WHERE request = ?",
    ] {
        db.change(sql, params![id.as_bytes()])?;
    }
    Ok(())
}

/// Renumbers the later rows and corrects their running totals after a row was deleted.
fn close_gap(db: &dyn Database, scope: &str, gone: i64, amount: Amount) -> Result<(), StoreError> {
    let later = db.rows(
        "SELECT seq, total FROM debit WHERE scope = ? AND seq > ? ORDER BY seq",
        params![scope, gone],
    )?;
    for mut row in later {
        let seq: i64 = row.take(0)?;
        let total = minus(row.take(1)?, amount)?;
        let next = seq.checked_sub(1).ok_or(BACKWARDS)?;
        db.change(
            "UPDATE debit SET seq = ?, total = ? WHERE scope = ? AND seq = ?",
            params![next, total.to_be_bytes(), scope, seq],
        )?;
    }
    Ok(())
}

const HOLD: &str = "INSERT INTO held (name, request, expires_ms, version) VALUES (?1, ?2, ?3, ?4) \
     ON CONFLICT (name) DO UPDATE SET request = excluded.request, version = excluded.version, expires_ms = CASE \
     WHEN held.version = excluded.version AND held.expires_ms > excluded.expires_ms THEN held.expires_ms ELSE excluded.expires_ms END";

/// Records the conflict keys of a request that can be signed until `expires_ms`. The previous
/// holder has expired or is another version; in that case the key is held as long as any version
/// can be signed.
pub(super) fn hold(
    db: &dyn Database,
    id: RequestId,
    conflicts: &[[u8; 32]],
    version: Option<[u8; 32]>,
    expires_ms: u64,
) -> Result<(), StoreError> {
    for name in conflicts {
        db.change(HOLD, params![name, id.as_bytes(), to_sql(expires_ms)?, version])?;
    }
    Ok(())
}

/// One amount per scope, so that a scope has one row per request and its rows count requests.
fn per_scope(debits: &[Debit]) -> BTreeMap<ScopeKey, Amount> {
    let mut sums = BTreeMap::new();
    for debit in debits {
        for scope in debit.scopes() {
            let sum = sums.entry(scope).or_insert(Amount::ZERO);
            *sum = sum.saturating_add(debit.amount);
        }
    }
    sums
}

impl LedgerView for View<'_> {
    fn sum(&self, scope: &ScopeKey, since_ms: u64) -> Amount {
        self.or_on_error(self.window(&scope.to_string(), since_ms), WindowTotal::EXHAUSTED).sum
    }

    fn count(&self, scope: &ScopeKey, since_ms: u64) -> u64 {
        self.or_on_error(self.window(&scope.to_string(), since_ms), WindowTotal::EXHAUSTED).count
    }

    fn conflict(&self, raw_hash: &[u8; 32]) -> Option<[u8; 32]> {
        self.duplicate(raw_hash, &[])
    }

    fn duplicate(&self, raw_hash: &[u8; 32], uses: &[ConflictKey]) -> Option<[u8; 32]> {
        let other =
            self.or_on_error(duplicates::find(self, raw_hash, uses), Some(UNKNOWN_REQUEST))?;
        Some(*other.as_bytes())
    }

    fn holder(&self, key: &[u8; 32], now_ms: u64) -> Option<[u8; 32]> {
        let unknown = Holder { id: UNKNOWN_REQUEST, version: None };
        let holder = self.or_on_error(self.held(key, now_ms), Some(unknown))?;
        Some(*holder.id.as_bytes())
    }

    fn held_version(&self, key: &[u8; 32], now_ms: u64) -> Option<[u8; 32]> {
        self.or_on_error(self.held(key, now_ms), None)?.version
    }

    fn earlier(&self, uses: &[ConflictKey], now_ms: u64) -> Option<EarlierRequest> {
        self.replaced(uses, now_ms)
    }

    fn has_signed(&self, uses: &[ConflictKey]) -> bool {
        self.or_on_error(self.is_payment_signed(uses), false)
    }
}
