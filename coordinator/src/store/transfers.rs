//! The store of transfers: their rounds, attempts, retries and reports, and reported balances.
//!
//! Transfers, attempts and retries are also requests. The steps of [`Store`] that
//! change such a request update its transfers in the same transaction.

use std::{collections::BTreeSet, fmt, sync::Arc};

use prost::bytes::Bytes;
use quorate_policy::internal::transfers::SignedObservation;
use quorate_proto::v1;

use super::{
    Decided, Judge, NewRequest, Reach, RequestId, Store, StoreError,
    runner::{AnyDatabase, Runs},
    steps::{
        requests, transfers as steps,
        transfers::{balances, lists, reports},
    },
};

use crate::transfer_machine::{
    ClosingOutcome, NewReport, ObserverRules, TransferEvent, TransferRecord, TransferState,
};

/// The filter of a list of transfers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransferFilter {
    /// Only transfers in this state.
    pub state: Option<TransferState>,
    /// Only transfers that relayers still work on.
    pub is_open: bool,
    /// Only transfers of this wallet.
    pub wallet: Option<String>,
    /// Only transfers with an attempt that has this transaction hash.
    pub transaction_hash: Option<String>,
}

/// The position and size of a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageBounds {
    /// The [cursor](TransferPage::next) of the previous page.
    pub after: Option<u64>,
    /// The maximum number of transfers.
    pub limit: u32,
    /// The maximum size in bytes. The first transfer is included whatever its size.
    pub bytes: usize,
}

/// One page of transfers.
#[derive(Clone, Debug, Default)]
pub struct TransferPage {
    /// The transfers.
    pub transfers: Vec<TransferRecord>,
    /// The cursor for the next page; `None` on the last page.
    pub next: Option<u64>,
    /// The change counter at the time of reading; above zero.
    pub as_of: u64,
}

/// A transfer or retry that has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Change {
    /// Its request id.
    pub(crate) id: RequestId,
    /// Whether its request has ended.
    pub(crate) is_request_final: bool,
    /// The terminal state of a transfer that has just reached it.
    pub(crate) ended_as: Option<TransferState>,
}

/// The open transfers in one state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OpenCount {
    pub(crate) state: TransferState,
    pub(crate) count: u64,
    /// The earliest time at which one of them entered the state, Unix milliseconds.
    pub(crate) oldest_ms: u64,
}

/// Access to the transfers of a store. Every method is one atomic, durable step.
#[derive(Clone)]
pub struct TransferStore(Arc<dyn Runs>);

impl fmt::Debug for TransferStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TransferStore").finish_non_exhaustive()
    }
}

#[expect(clippy::missing_errors_doc, reason = "every step fails with a `StoreError`")]
impl TransferStore {
    /// Returns both views of a [`Sqlite`](super::Sqlite) or [`Postgres`](super::Postgres) store.
    #[must_use]
    pub fn with_store(store: impl Runs + fmt::Debug + 'static) -> (Arc<dyn Store>, Self) {
        Self(Arc::new(store)).into_views()
    }

    /// Not generic, so that the steps of [`Store`] are compiled once for both databases.
    fn into_views(self) -> (Arc<dyn Store>, Self) {
        (Arc::new(AnyDatabase(Arc::clone(&self.0))), self)
    }

    pub(super) fn runner(&self) -> &super::runner::Runner {
        self.0.runner()
    }

    /// Like [`Store::submit`], for a transfer, attempt or retry.
    /// `amount_text` is a transfer's amount with its unit.
    ///
    /// Nothing is stored for an attempt that cannot be signed now, a denied retry, or a transfer
    /// during a freeze. They are returned as denied and unchanged.
    pub async fn submit(
        &self,
        new: NewRequest,
        amount_text: String,
        judge: Judge,
        now_ms: u64,
    ) -> Result<Decided, StoreError> {
        let runner = self.runner();
        runner
            .write(move |db| requests::submit(db, &new, &amount_text, &judge, Reach::Sign, now_ms))
            .await
    }

    /// Returns a transfer by its id or by the id of one of its retries.
    pub async fn transfer(&self, id: RequestId) -> Result<TransferRecord, StoreError> {
        self.runner().read(move |db| lists::by_id(db, id)).await
    }

    /// Returns the transfer that has an idempotency key.
    pub async fn transfer_by_key(
        &self,
        initiator: String,
        key: String,
    ) -> Result<TransferRecord, StoreError> {
        self.runner().read(move |db| lists::by_key(db, &initiator, &key)).await
    }

    /// Returns the transfers among these requests.
    pub(crate) async fn transfers(
        &self,
        ids: Vec<RequestId>,
    ) -> Result<Vec<TransferRecord>, StoreError> {
        self.runner().read(move |db| lists::among(db, &ids)).await
    }

    /// Returns one page of transfers, newest first.
    pub async fn list(
        &self,
        filter: TransferFilter,
        bounds: PageBounds,
        now_ms: u64,
    ) -> Result<TransferPage, StoreError> {
        self.runner().read(move |db| lists::list(db, &filter, bounds, now_ms)).await
    }

    /// Returns one page of these wallets' transfers, with the intents of their attempts: those that
    /// changed after the counter `since`, or for zero all open ones.
    pub async fn poll(
        &self,
        wallets: BTreeSet<String>,
        since: u64,
        bounds: PageBounds,
        now_ms: u64,
    ) -> Result<TransferPage, StoreError> {
        self.runner().read(move |db| lists::poll(db, &wallets, since, bounds, now_ms)).await
    }

    /// Returns the current change counter.
    pub(crate) async fn change_counter(&self) -> Result<u64, StoreError> {
        self.runner().read(steps::change_counter).await
    }

    /// Returns the changes after the counter `since`, and the current counter.
    pub(crate) async fn changes(&self, since: u64) -> Result<(Vec<Change>, u64), StoreError> {
        self.runner().read(move |db| lists::changes(db, since)).await
    }

    /// Counts the open transfers by state.
    pub(crate) async fn open_counts(&self, now_ms: u64) -> Result<Vec<OpenCount>, StoreError> {
        self.runner().read(move |db| lists::open_counts(db, now_ms)).await
    }

    /// Gives an instance the relayer's lease until at least `until_ms`. Returns false while another
    /// instance holds it.
    pub async fn lease(
        &self,
        relayer: String,
        instance: String,
        until_ms: u64,
        now_ms: u64,
    ) -> Result<bool, StoreError> {
        let lease = reports::Lease { relayer, instance, until_ms, now_ms };
        let (runner, known) = (self.runner(), lease.clone());
        match runner.read(move |db| known.check(db)).await? {
            Some(is_held) => Ok(is_held),
            None => runner.write(move |db| lease.take(db)).await,
        }
    }

    /// Stores a report. Returns the ids of the transfers whose entry was ignored.
    pub async fn report(&self, report: NewReport, now_ms: u64) -> Result<Vec<Bytes>, StoreError> {
        self.runner().write(move |db| reports::store(db, &report, now_ms)).await
    }

    /// Returns the balances of a wallet and its funded deposit addresses, or for `None` those of
    /// every main address.
    pub async fn balances(&self, wallet: Option<String>) -> Result<Vec<v1::Balance>, StoreError> {
        self.runner().read(move |db| balances::list(db, wallet.as_deref())).await
    }

    /// Stores a verified observation, and ends its round if `is_enough` says so. `is_valid` selects
    /// the earlier observations that still count. Returns false if the transfer has ended or the
    /// round does not have that conflict key.
    pub async fn observe(
        &self,
        observation: SignedObservation,
        is_valid: impl Fn(&SignedObservation) -> bool + Send + 'static,
        is_enough: impl Fn(&[SignedObservation]) -> bool + Send + 'static,
        now_ms: u64,
    ) -> Result<bool, StoreError> {
        let runner = self.runner();
        runner
            .write(move |db| {
                let id = RequestId::from_bytes(observation.observation.transfer);
                let rules = ObserverRules { is_valid: &is_valid, is_enough: &is_enough };
                steps::on_event(db, id, TransferEvent::Observed(&observation, rules), now_ms)
            })
            .await
    }

    /// Ends the current round with the verified non-signing commitments of all members. Does
    /// nothing if `round` has already ended.
    pub async fn waive_round(
        &self,
        id: RequestId,
        round: u8,
        commitments: Vec<Bytes>,
        now_ms: u64,
    ) -> Result<(), StoreError> {
        self.runner()
            .write(move |db| {
                let event = TransferEvent::RoundUnsigned { round, commitments: &commitments };
                steps::on_event(db, id, event, now_ms).map(drop)
            })
            .await
    }

    /// Records that a majority of quota holders has bound a transfer's idempotency key.
    pub async fn confirm_announcement(&self, id: RequestId, now_ms: u64) -> Result<(), StoreError> {
        self.runner()
            .write(move |db| steps::on_event(db, id, TransferEvent::Announced, now_ms).map(drop))
            .await
    }

    /// Stops a transfer that the nodes refuse for good.
    pub(crate) async fn stop_refused(&self, id: RequestId, now_ms: u64) -> Result<(), StoreError> {
        self.runner()
            .write(move |db| {
                steps::on_event(db, id, TransferEvent::RefusedByNodes, now_ms).map(drop)
            })
            .await
    }

    /// Returns at most `limit` transfers whose closing is due by `until_ms`.
    pub async fn due_closings(
        &self,
        until_ms: u64,
        limit: u32,
    ) -> Result<Vec<RequestId>, StoreError> {
        self.runner().read(move |db| steps::closing::due(db, until_ms, limit)).await
    }

    /// Makes every scheduled closing due.
    pub async fn reset_closing_back_off(&self, now_ms: u64) -> Result<(), StoreError> {
        self.runner().write(move |db| steps::closing::reset_back_off(db, now_ms)).await
    }

    /// Takes a stopped transfer off the schedule, unless it needs closing.
    pub(crate) async fn unschedule_closing(
        &self,
        id: RequestId,
        now_ms: u64,
    ) -> Result<(), StoreError> {
        self.runner()
            .write(move |db| {
                steps::on_event(db, id, TransferEvent::ClosingSkipped, now_ms).map(drop)
            })
            .await
    }

    /// Stores the result of a try to close a transfer. Does nothing unless it has stopped and no
    /// stored signature can pay it.
    pub async fn record_closing(
        &self,
        id: RequestId,
        outcome: ClosingOutcome,
        now_ms: u64,
    ) -> Result<(), StoreError> {
        let runner = self.runner();
        runner
            .write(move |db| {
                steps::on_event(db, id, TransferEvent::ClosingAnswered(outcome), now_ms).map(drop)
            })
            .await
    }
}
