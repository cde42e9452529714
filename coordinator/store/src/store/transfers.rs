//! The store of transfers: their rounds, attempts, retries and reports, and reported balances and
//! quotes.
//!
//! Transfers, attempts and retries are also requests. The steps of [`Store`] that change such a
//! request update its transfers in the same transaction.
//!
//! An *attempt* is the relayer's request to sign a transaction. The attempts of one *round* share a
//! *conflict key*, such as a nonce, and a *retry* asks approvers for another round. A *stopped*
//! transfer accepts no more attempts; *closing* it collects the nodes' commitments never to sign
//! it. The *change counter* rises with every change of a transfer. A *quote* is a relayer's
//! statement of an address's balance and current fee.
//!
//! A store that was restored from a backup may have *lost* transfers that the nodes have. If
//! an initiator submits such a payment again, the new request is its *repetition*.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use prost::bytes::Bytes;
use quorate_policy::{chain::Address, intent::SignedIntent, payload::SignedObservation};
use quorate_proto::v1::{self, CopyCursor, Quote, QuoteQuery};

use super::{
    Answer, Decided, Judge, NewRequest, Reach, RequestId, Store,
    runner::Runner,
    steps::{
        requests,
        search::paid,
        transfers as steps,
        transfers::{
            balances, catch_up, lists, quotes, relearning,
            reports::{self, LeaseState},
        },
    },
};
use crate::{
    ids::{IdempotencyKey, TransferId},
    transfer_machine::{
        ClosingOutcome, NewReport, ObserverRules, RelearntAttempt, TransferEvent, TransferRecord,
        TransferState,
    },
};

pub(crate) mod encoding;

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
    /// Only these results of a payment search, and the transfers that the payment index could not
    /// decode, which no search by recipient finds.
    pub candidates: Option<Vec<RequestId>>,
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
    pub transfers: Vec<TransferRecord>,
    /// The cursor for the next page; `None` on the last page.
    pub next: Option<u64>,
    /// The change counter at the time of reading; above zero.
    pub as_of: u64,
}

/// A transfer or retry that has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    /// Its request id.
    pub id: RequestId,
    /// Whether its request has ended.
    pub is_request_final: bool,
    /// The terminal state of a transfer that has just reached it.
    pub ended_as: Option<TransferState>,
}

/// The changes after some value of the change counter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeList {
    pub changes: Vec<Change>,
    /// The change counter at the time of reading.
    pub as_of: u64,
}

/// The open transfers in one state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenCount {
    pub state: TransferState,
    pub count: u64,
    /// The earliest time at which one of them entered the state, Unix milliseconds.
    pub oldest_ms: u64,
}

/// The oldest transfer of a wallet that is approved and not mined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueHead {
    pub id: TransferId,
    /// The start of the wait, Unix milliseconds.
    pub since_ms: u64,
}

/// The state of one address's quote for one asset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredQuote {
    /// The latest quote, if it is recent.
    pub quote: Option<Quote>,
    /// The time since which a newer one is wanted, Unix milliseconds.
    pub wanted_ms: Option<u64>,
}

/// Access to the transfers of a store. Every method is one atomic, durable step.
#[derive(Clone, Debug)]
pub struct TransferStore(Arc<Store>);

impl TransferStore {
    #[must_use]
    pub const fn new(store: Arc<Store>) -> Self {
        Self(store)
    }

    pub(super) fn runner(&self) -> &Runner {
        &self.0.runner
    }

    /// Like [`Store::submit`], for a transfer, attempt or retry.
    /// `amount_text` is a transfer's amount with its unit.
    ///
    /// Nothing is stored for an attempt that cannot be signed now, a denied retry, or a transfer
    /// during a freeze. They are returned as denied and unchanged.
    pub fn submit(
        &self,
        new: NewRequest,
        amount_text: String,
        judge: Judge,
        now_ms: u64,
    ) -> Answer<'_, Decided> {
        self.runner()
            .write(move |db| requests::submit(db, &new, &amount_text, &judge, Reach::Sign, now_ms))
    }

    /// Returns a transfer by its id or by the id of one of its retries.
    pub fn transfer(&self, id: RequestId) -> Answer<'_, TransferRecord> {
        self.runner().read(move |db| lists::by_id(db, id))
    }

    /// Returns the transfer that has an idempotency key.
    pub fn transfer_by_key(&self, key: IdempotencyKey) -> Answer<'_, TransferRecord> {
        self.runner().read(move |db| lists::by_key(db, &key))
    }

    /// Returns a transfer; `None` for any other request and for an archived transfer.
    pub fn find(&self, id: RequestId) -> Answer<'_, Option<TransferRecord>> {
        self.runner().read(move |db| steps::find(db, id))
    }

    /// Returns the transfers among these requests.
    pub fn transfers(&self, ids: Vec<RequestId>) -> Answer<'_, Vec<TransferRecord>> {
        self.runner().read(move |db| lists::among(db, &ids))
    }

    /// Returns one page of transfers, newest first.
    pub fn list(
        &self,
        filter: TransferFilter,
        bounds: PageBounds,
        now_ms: u64,
    ) -> Answer<'_, TransferPage> {
        self.runner().read(move |db| lists::list(db, &filter, bounds, now_ms))
    }

    /// Returns one page of a wallet's final transfers that the books do not cover yet, newest first.
    /// Returns `None` if there are no books of the chain.
    pub fn unbooked(
        &self,
        wallet: String,
        chain: String,
        bounds: PageBounds,
    ) -> Answer<'_, Option<TransferPage>> {
        self.runner().read(move |db| lists::unbooked(db, &wallet, &chain, bounds))
    }

    /// Returns one page of these wallets' transfers, with the intents of their attempts: those that
    /// changed after the counter `since`, or for zero all open ones.
    pub fn poll(
        &self,
        wallets: BTreeSet<String>,
        since: u64,
        bounds: PageBounds,
        now_ms: u64,
    ) -> Answer<'_, TransferPage> {
        self.runner().read(move |db| lists::poll(db, &wallets, since, bounds, now_ms))
    }

    /// Returns the current change counter.
    pub fn change_counter(&self) -> Answer<'_, u64> {
        self.runner().read(steps::change_counter)
    }

    /// Returns the changes after the counter `since`.
    pub fn changes(&self, since: u64) -> Answer<'_, ChangeList> {
        self.runner().read(move |db| lists::changes(db, since))
    }

    /// Counts the open transfers by state.
    pub fn open_counts(&self, now_ms: u64) -> Answer<'_, Vec<OpenCount>> {
        self.runner().read(move |db| lists::open_counts(db, now_ms))
    }

    /// Returns the head of each wallet's queue, with the time at which it entered its state.
    pub fn queue_heads(&self, now_ms: u64) -> Answer<'_, BTreeMap<String, QueueHead>> {
        self.runner().read(move |db| lists::queue_heads(db, now_ms))
    }

    /// Gives one process of a relayer its lease, the right to get work, until at least `until_ms`.
    /// Returns false while another instance holds it.
    pub fn lease(
        &self,
        relayer: String,
        instance: String,
        until_ms: u64,
        now_ms: u64,
    ) -> Answer<'_, bool> {
        Box::pin(async move {
            let lease = reports::Lease { relayer, instance, until_ms, now_ms };
            let runner = self.runner();

            // Most polls change nothing, and need not wait for the only writer.
            let for_reader = lease.clone();
            match runner.read(move |db| for_reader.check(db)).await? {
                LeaseState::Held => Ok(true),
                LeaseState::HeldByOther => Ok(false),
                LeaseState::Claimable => runner.write(move |db| lease.take(db)).await,
            }
        })
    }

    /// Returns whether an instance of the relayer has a lease that lasts beyond `at_ms`.
    pub fn has_lease(&self, relayer: String, at_ms: u64) -> Answer<'_, bool> {
        // No instance has an empty name, so every holder is another one.
        let instance = String::new();
        let lease = reports::Lease { relayer, instance, until_ms: at_ms, now_ms: at_ms };
        self.runner().read(move |db| Ok(matches!(lease.check(db)?, LeaseState::HeldByOther)))
    }

    /// Stores a report. Returns the ids of the transfers whose entry was ignored.
    pub fn report(&self, report: NewReport, now_ms: u64) -> Answer<'_, Vec<Bytes>> {
        self.runner().write(move |db| reports::store(db, &report, now_ms))
    }

    /// Records that a relayer's report was refused, until one of its reports is stored.
    pub fn note_refused_report(&self, relayer: String) -> Answer<'_, ()> {
        self.runner().write(move |db| reports::note_refusal(db, &relayer))
    }

    /// Returns whether a relayer's latest report was refused.
    pub fn is_report_refused(&self, relayer: String) -> Answer<'_, bool> {
        self.runner().read(move |db| reports::is_refused(db, &relayer))
    }

    /// Returns the balances of a wallet and its funded deposit addresses, or for `None` those of
    /// every main address.
    pub fn balances(&self, wallet: Option<String>) -> Answer<'_, Vec<v1::Balance>> {
        self.runner().read(move |db| balances::list(db, wallet.as_deref()))
    }

    /// Returns a recent quote, and marks a newer one as wanted unless it has just been reported.
    pub fn quote(&self, query: QuoteQuery, now_ms: u64) -> Answer<'_, StoredQuote> {
        Box::pin(async move {
            let request = quotes::QuoteRequest { query, now_ms };
            let runner = self.runner();
            let for_reader = request.clone();
            match runner.read(move |db| for_reader.check(db)).await? {
                Some(stored) => Ok(stored),
                None => runner.write(move |db| request.store(db)).await,
            }
        })
    }

    /// Returns at most 256 quotes of these wallets that callers wait for.
    pub fn wanted_quotes(
        &self,
        wallets: BTreeSet<String>,
        now_ms: u64,
    ) -> Answer<'_, Vec<QuoteQuery>> {
        self.runner().read(move |db| quotes::wanted(db, &wallets, now_ms))
    }

    /// Returns the addresses that equal or resemble one of these, and that an indexed payment has
    /// paid.
    #[doc(hidden)]
    pub fn paid_resembling(&self, addresses: Vec<Address>) -> Answer<'_, Vec<Address>> {
        self.runner().read(move |db| paid::resembling(db, &addresses))
    }

    /// Stores an observer's verified statement that a round can never pay, and ends the round if
    /// `is_enough` says so. `is_valid` selects the earlier observations that still count. Returns
    /// false if the transfer has ended or the round does not have that conflict key.
    pub fn observe(
        &self,
        observation: SignedObservation,
        is_valid: impl Fn(&SignedObservation) -> bool + Send + 'static,
        is_enough: impl Fn(&[SignedObservation]) -> bool + Send + 'static,
        now_ms: u64,
    ) -> Answer<'_, bool> {
        let id = TransferId::from_request(RequestId::from_bytes(observation.observation.transfer));
        self.runner().write(move |db| {
            let rules = ObserverRules { is_valid: &is_valid, is_enough: &is_enough };
            steps::on_event(db, id, TransferEvent::Observed(&observation, rules), now_ms)
        })
    }

    /// Ends the current round with all members' verified commitments never to sign in it. Does
    /// nothing if `round` has already ended.
    pub fn waive_round(
        &self,
        id: TransferId,
        round: u8,
        commitments: Vec<Bytes>,
        now_ms: u64,
    ) -> Answer<'_, ()> {
        self.runner().write(move |db| {
            let event = TransferEvent::RoundUnsigned { round, commitments: &commitments };
            steps::on_event(db, id, event, now_ms).map(drop)
        })
    }

    /// Records that a majority of the nodes has bound a transfer's idempotency key to it.
    pub fn confirm_announcement(&self, id: TransferId, now_ms: u64) -> Answer<'_, ()> {
        self.runner()
            .write(move |db| steps::on_event(db, id, TransferEvent::Announced, now_ms).map(drop))
    }

    /// Adds the lost attempts that the nodes have for a transfer. `started_ms` is the
    /// coordinator's start, and `is_settled` says whether enough nodes have answered.
    pub fn adopt_attempts(
        &self,
        id: TransferId,
        attempts: Vec<RelearntAttempt>,
        started_ms: u64,
        is_settled: bool,
        now_ms: u64,
    ) -> Answer<'_, ()> {
        self.runner().write(move |db| {
            relearning::add_attempts(db, id, &attempts, started_ms, is_settled, now_ms)
        })
    }

    /// Like [`Self::submit`], for a lost transfer that the nodes have returned.
    ///
    /// The nodes sign only the original, so it takes the place of a repetition. Without one, it
    /// gets no attempt until it is repeated, because its cancellation may be lost too.
    pub fn adopt_transfer(
        &self,
        original: NewRequest,
        amount_text: String,
        repetition: Option<TransferId>,
        judge: Judge,
        now_ms: u64,
    ) -> Answer<'_, Decided> {
        self.runner().write(move |db| match repetition {
            Some(id) => {
                relearning::replace_repetition(db, id, &original, &amount_text, &judge, now_ms)
            }
            None => relearning::insert_unrepeated(db, &original, &amount_text, &judge, now_ms),
        })
    }

    /// Records that the initiator has submitted a transfer's payment again.
    pub fn confirm_repetition(&self, id: TransferId, now_ms: u64) -> Answer<'_, ()> {
        self.runner()
            .write(move |db| steps::on_event(db, id, TransferEvent::Repeated, now_ms).map(drop))
    }

    /// Returns the listed transfers that the store lacks, and those that lack a listed attempt.
    pub fn missing_transfers(&self, listed: Vec<SignedIntent>) -> Answer<'_, Vec<SignedIntent>> {
        self.runner().read(move |db| catch_up::missing_transfers(db, &listed))
    }

    /// Returns the entry of a node's list of transfers and attempts up to which this store has all.
    pub fn cursor(&self, node: u16) -> Answer<'_, CopyCursor> {
        self.runner().read(move |db| catch_up::cursor(db, node))
    }

    /// Stores the entry that [`Self::cursor`] returns.
    pub fn save_cursor(&self, node: u16, cursor: CopyCursor) -> Answer<'_, ()> {
        self.runner().write(move |db| catch_up::save_cursor(db, node, cursor))
    }

    /// Stops a transfer that the nodes refuse for good.
    pub fn stop_refused(&self, id: TransferId, now_ms: u64) -> Answer<'_, ()> {
        self.runner().write(move |db| {
            steps::on_event(db, id, TransferEvent::RefusedByNodes, now_ms).map(drop)
        })
    }

    /// Returns at most `limit` transfers whose closing is due by `until_ms`.
    pub fn due_closings(&self, until_ms: u64, limit: u32) -> Answer<'_, Vec<TransferId>> {
        self.runner().read(move |db| steps::closing::due(db, until_ms, limit))
    }

    /// Makes every scheduled closing due.
    pub fn reset_closing_back_off(&self, now_ms: u64) -> Answer<'_, ()> {
        self.runner().write(move |db| steps::closing::reset_back_off(db, now_ms))
    }

    /// Takes a stopped transfer off the schedule, unless it needs closing.
    pub fn unschedule_closing(&self, id: TransferId, now_ms: u64) -> Answer<'_, ()> {
        self.runner().write(move |db| {
            steps::on_event(db, id, TransferEvent::ClosingSkipped, now_ms).map(drop)
        })
    }

    /// Stores the result of a try to close a transfer. Does nothing unless it has stopped and no
    /// stored signature can pay it.
    pub fn record_closing(
        &self,
        id: TransferId,
        outcome: ClosingOutcome,
        now_ms: u64,
    ) -> Answer<'_, ()> {
        self.runner().write(move |db| {
            steps::on_event(db, id, TransferEvent::ClosingAnswered(outcome), now_ms).map(drop)
        })
    }
}
