//! Submits transfers, attempts and retries, and keeps the evaluation of transfers up to date.
//!
//! A transfer's request stays open for as long as an attempt may be signed. It is evaluated,
//! approved and expired like any other, but never signed itself. It is *ready* while it meets every
//! condition of the policy.
//!
//! An *attempt* is the relayer's request to sign a transaction for transfers. A *retry* is a
//! request to pay an unpaid transfer again. *Payload* means any of the three kinds, and an
//! [`Intake`] is a submitted request that has been authenticated. To *announce* a transfer is to
//! send it to the nodes, and to *close* it is to collect their commitments never to sign it.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use quorate_coordinator_store::{
    failure::from_store,
    ids::{IdempotencyKey, request_id_of},
    state::State,
    store::{Case, Decided, Decision, Judge, Judgement, RequestId, StoreError},
    transfer_machine::{TransferRecord, TransferState, is_ready, kind_of},
};
use quorate_core::id::PartyIndex;
use quorate_policy::{
    chain::{Asset, Chain, token_at},
    document::units::format::format_amount,
    evaluate::Code,
    governance::Installed,
    intent::SignedIntent,
    payload::{PayloadKind, TransferIntent},
    transfers::initiator::embedded_intents,
};
use quorate_proto::v1::{self, Failure, FailureCode};
use tokio::sync::Semaphore;

use super::{Requests, budgets::names_budget, release::too_few_nodes};
use crate::{
    error::SubmitError,
    intake::{Intake, TOO_FEW_HOLDERS, hold::is_hold},
    tasks::join_all,
};

mod acknowledgers;
pub(super) mod announce;
mod closing;
mod feed;
mod relearning;
mod reports;
mod retries;
mod rounds;

pub(super) use self::{feed::TransferFeed, relearning::RelearningQueue};

/// The shortest pause between evaluations of all ready transfers. They occupy the store's only
/// writer, and a relayer or a node can cause them at will.
const MIN_CHECK_PAUSE: Duration = Duration::from_secs(1);
/// The length of that pause for each transfer.
const CHECK_PAUSE_PER_TRANSFER: Duration = Duration::from_millis(10);
/// The number of those evaluations that run at once.
pub(super) const CHECK_BATCH: usize = 32;
/// The interval at which the available nodes are read. A node falls silent without an event.
const AVAILABILITY_INTERVAL: Duration = Duration::from_millis(250);

/// The most transfers that are announced, and the most that are closed, in the background at once.
const BACKGROUND_CALLS: u8 = 32;
/// The most transfers that are announced or closed at once, including those with a waiting caller.
const ALL_CALLS: usize = 128;

/// Bounds the calls about transfers, so that thousands of them do not fill a node's send queue.
pub(super) struct NodeCallSlots {
    all: Semaphore,
    /// A background announcement takes one of these first.
    background: Semaphore,
}

impl NodeCallSlots {
    pub(super) fn new() -> Self {
        Self { all: Semaphore::new(ALL_CALLS), background: Semaphore::new(BACKGROUND_CALLS.into()) }
    }
}

/// Returns the end of the pause after evaluating this many transfers.
pub(super) fn next_check_at(transfers: usize) -> Instant {
    let count = u32::try_from(transfers).unwrap_or(u32::MAX);
    let pause = CHECK_PAUSE_PER_TRANSFER.saturating_mul(count).max(MIN_CHECK_PAUSE);
    let now = Instant::now();
    now.checked_add(pause).unwrap_or(now)
}

/// Returns a transfer's amount with its unit; empty for any other request.
fn amount_text(policy: &Installed, signed: &SignedIntent) -> String {
    let intent = signed.intent();
    let Ok(chain) = Chain::parse(&intent.chain) else { return String::new() };
    let Ok(payment) = TransferIntent::decode(&intent.raw_tx) else { return String::new() };
    format_amount(policy.document(), chain, payment.asset, payment.amount)
}

/// Returns whether an intent is a transfer with the idempotency key and the payment of a stored
/// one.
pub(crate) fn is_same_payment(stored: &TransferRecord, signed: &SignedIntent) -> bool {
    let intent = signed.intent();
    let stored_intent = stored.signed.intent();
    let Ok(payment) = TransferIntent::decode(&intent.raw_tx) else { return false };

    IdempotencyKey::of(intent) == IdempotencyKey::of(stored_intent)
        && intent.wallet == stored_intent.wallet
        && intent.chain == stored_intent.chain
        && intent.key_id == stored_intent.key_id
        && payment.asset == stored.payment.asset
        && payment.amount == stored.payment.amount
        && payment.recipient == stored.payment.recipient
        && payment.memo == stored.payment.memo
        && payment.fee_cap == stored.payment.fee_cap
}

/// Refuses a transfer of tokens to their own contract or to that of an `[[asset]]`, which would
/// keep them. It guards against a mistake, so the nodes need not repeat it.
pub(super) fn check_recipient(policy: &Installed, intake: &Intake) -> Result<(), Failure> {
    let intent = intake.signed.intent();
    let Ok(chain) = Chain::parse(&intent.chain) else { return Ok(()) };
    let Ok(transfer) = TransferIntent::decode(&intent.raw_tx) else { return Ok(()) };

    // Coins sent to a wrapper such as WETH are wrapped, not lost.
    if transfer.asset == Asset::Native {
        return Ok(());
    }

    let Some(token) = token_at(transfer.recipient) else { return Ok(()) };
    let assets = policy.document().assets();
    let is_in_policy = assets.iter().any(|entry| entry.chain == chain && entry.asset == token);
    if token != transfer.asset && !is_in_policy {
        return Ok(());
    }

    let message = format!(
        "the recipient {} is a token's own address, and tokens sent there are lost",
        transfer.recipient
    );
    Err(Failure::new(FailureCode::Malformed, message)
        .hint("ask the payee for their wallet address, and use it with the same idempotency key"))
}

/// Returns an evaluator that keeps a request waiting and asks for no approvals, because the policy
/// in force does not accept its initiator or wallet. A later policy may, so it is not denied.
/// `expires_ms` is the expiry that a rule has given it, if any.
pub(super) fn hold_back(failure: Failure, expires_ms: Option<u64>) -> Judge {
    let reason = if failure.code() == FailureCode::NotAuthorised {
        v1::Reason {
            code: "initiator".to_owned(),
            rule: String::new(),
            message: "it cannot be signed, because its initiator or the initiator's key is no longer in the policy"
                .to_owned(),
            remedy: "it continues if the policy enrolls that key again before it expires, so treat it as open until it has ended"
                .to_owned(),
        }
    } else {
        v1::Reason {
            code: "unavailable".to_owned(),
            message: failure.message,
            ..Default::default()
        }
    };

    let needs = v1::Needs { expires_ms: expires_ms.unwrap_or_default(), ..Default::default() };
    Arc::new(move |_: &Case<'_>| Judgement {
        decision: Decision::Wait(vec![reason.clone()], needs.clone()),
        token: None,
    })
}

/// Returns the failure of an attempt that cannot be signed now.
fn attempt_unavailable() -> Failure {
    too_few_nodes().hint("nothing was stored; submit the attempt again")
}

impl Requests {
    /// Loads the transfers and retries that an attempt embeds, because their approvals count for
    /// it.
    pub(super) async fn load_embedded(&self, intake: &mut Intake) -> Result<(), Failure> {
        if intake.kind != Some(PayloadKind::Attempt) {
            return Ok(());
        }
        for embedded in embedded_intents(intake.signed.intent()) {
            let id = request_id_of(&embedded);
            let record = match self.peek(id) {
                Some(record) => record,
                None => match self.store.request(id).await {
                    Ok(record) => Arc::new(record),
                    // The store refuses the attempt.
                    Err(StoreError::NotFound | StoreError::Archived { .. }) => continue,
                    Err(error) => return Err(from_store(error)),
                },
            };
            intake.embedded.push(record);
        }
        Ok(())
    }

    /// Stores and decides a transfer, attempt or retry.
    ///
    /// # Errors
    /// `UNAVAILABLE` for an attempt that the connected nodes cannot sign; `MALFORMED` for tokens
    /// sent to a token contract; those of the store.
    pub(super) async fn submit_payload(
        self: &Arc<Self>,
        policy: &Installed,
        intake: &Intake,
        evaluator: Judge,
        now_ms: u64,
    ) -> Result<Decided, SubmitError> {
        // A repeated submission gets its stored answer, whatever has happened since.
        if let Err(failure) = self.check_new_payload(policy, intake).await
            && self.is_new(intake).await
        {
            return Err(failure.into());
        }

        // A passkey's signature is elsewhere in the intent, and this field is zero. Its counter
        // must rise with each new request, or the request is a replay.
        let is_by_passkey = *intake.signed.signature() == [0; 64];
        if is_by_passkey && self.is_new(intake).await {
            self.governance.record_initiator_sign_count(&intake.signed).await?;
        }

        let row = intake.row(policy, self.live_bound(intake.kind));
        let amount = amount_text(policy, &intake.signed);
        let decided = self.transfers.submit(row, amount, evaluator, now_ms).await;

        // The idempotency key may belong to a transfer that a restored store has copied from the
        // nodes. That one waits until its initiator submits it again.
        if intake.kind == Some(PayloadKind::Transfer) {
            match &decided {
                Ok(Decided { changed: false, .. }) => self.on_repeated(intake.id, intake).await?,
                Err(StoreError::Conflict { existing }) => {
                    self.on_repeated(*existing, intake).await?;
                }
                _ => {}
            }
        }

        let decided = decided?;
        if intake.kind == Some(PayloadKind::Attempt) && decided.record.state == State::Denied {
            let status = &decided.record.status;
            self.on_attempt_denied(policy, intake, status).await;

            // A missing node is no denial by the policy, so the relayer must try again.
            let missing_node = status.reasons.iter().find(|reason| reason.code == TOO_FEW_HOLDERS);
            if let Some(reason) = missing_node {
                let failure = Failure { message: reason.message.clone(), ..attempt_unavailable() };
                return Err(failure.into());
            }
        }
        Ok(decided)
    }

    async fn is_new(&self, intake: &Intake) -> bool {
        self.record(intake.id).await.is_err()
    }

    /// Makes the checks that apply only to a request which is not stored yet.
    async fn check_new_payload(
        self: &Arc<Self>,
        policy: &Installed,
        intake: &Intake,
    ) -> Result<(), Failure> {
        if intake.kind == Some(PayloadKind::Attempt) && !self.can_sign_attempt(intake).await {
            return Err(attempt_unavailable());
        }

        let transfers = intake.embedded.iter();
        for transfer in transfers.filter(|record| kind_of(record) == Some(PayloadKind::Transfer)) {
            // The attempt itself would pass, because the policy knows no hold.
            if let Some(hold) = transfer.status.reasons.iter().find(|reason| is_hold(reason)) {
                let message = format!("transfer {} is held: {}", transfer.id, hold.message);
                return Err(Failure::new(FailureCode::Unavailable, message)
                    .hint("wait until it is approved"));
            }
            if let Some(reason) = self.missing_acknowledgers_now(transfer) {
                // The transfer then waits for those nodes too, so the relayer stops trying.
                if is_ready(&transfer.status) {
                    self.reevaluate(transfer.id).await;
                }
                return Err(Failure { message: reason.message, ..attempt_unavailable() });
            }
        }
        check_recipient(policy, intake)
    }

    /// Returns whether enough nodes are connected, and the store has been compared with their
    /// records. Until then, the attempt may be one that they signed before a restore.
    async fn can_sign_attempt(&self, attempt: &Intake) -> bool {
        let awaits_relearning =
            attempt.embedded.iter().any(|record| self.relearning.is_queued(record.id));
        !awaits_relearning
            && self.signing.has_quorum(&attempt.key)
            && self.await_catch_up().await.is_ok()
    }

    /// Evaluates the transfers again that the reasons for a denial may apply to.
    ///
    /// Ready transfers are not evaluated periodically, so this is how one learns that a limit is
    /// used up or needs a missing node, that signing is frozen or that an approval has expired.
    async fn on_attempt_denied(
        self: &Arc<Self>,
        policy: &Installed,
        attempt: &Intake,
        status: &v1::RequestStatus,
    ) {
        let stale = attempt.embedded.iter().filter(|record| is_ready(&record.status));
        join_all(stale.map(|record| self.reevaluate(record.id))).await;

        let wallet_codes = [Code::Limit, Code::Frozen, Code::Delay].map(Code::as_str);
        if status.reasons.iter().any(|reason| wallet_codes.contains(&reason.code.as_str())) {
            self.reevaluate_wallet(&status.wallet);
        }

        // A budget, which bounds the payments that need no approval, can cover other wallets too.
        if names_budget(policy.document(), &status.reasons) {
            self.budget_check_due.notify_one();
        }
    }

    /// Names the offline and silent nodes that an allowed, unsigned transfer may be waiting for.
    pub(crate) fn describe_missing_nodes(&self, transfer: &TransferRecord) -> Option<String> {
        let is_unsigned =
            matches!(transfer.state, TransferState::Waiting | TransferState::Approved);
        if !is_unsigned || !is_ready(&transfer.request.status) {
            return None;
        }
        let key = self.key_lifecycle.keys().of_intent(&transfer.signed)?;
        self.reachable_nodes(Some(&key)).describe_missing()
    }

    /// Evaluates the ready transfers of a wallet again, in the background. Otherwise the relayer
    /// would try each of them, and use up one of its limited rounds of attempts.
    fn reevaluate_wallet(self: &Arc<Self>, wallet: &str) {
        let mut pauses = self.next_wallet_check.lock();
        let now = Instant::now();
        pauses.retain(|_, end| *end > now);
        if pauses.contains_key(wallet) {
            return;
        }

        let ready = self.ready_transfers(|status| status.wallet == wallet);
        pauses.insert(wallet.to_owned(), next_check_at(ready.len()));
        self.spawn_until_shutdown(Arc::clone(self).reevaluate_all(ready));
    }

    /// Evaluates the ready transfers again when the available nodes have changed and one is
    /// missing. Otherwise the relayer would give a nonce to a transfer that needs this node, and
    /// all later payments of the account would wait behind it.
    pub(super) async fn follow_availability(self: Arc<Self>) {
        let mut previously_available = Vec::new();
        let mut is_due = false;
        let mut next_at = Instant::now();
        loop {
            tokio::time::sleep(AVAILABILITY_INTERVAL).await;

            let members: Vec<u16> = self.links.members().map(PartyIndex::get).collect();
            let mut available = members.clone();
            available.retain(|node| self.signing.is_available(*node));
            if available == members {
                is_due = false;
            } else if available != previously_available {
                // A node that connects counts too: while too few were available to sign, the
                // evaluations assumed all nodes.
                is_due = true;
            }
            previously_available = available;

            if is_due && Instant::now() >= next_at {
                let ready = self.ready_transfers(|_| true);
                for batch in ready.chunks(CHECK_BATCH) {
                    // After a start, the missing nodes are usually back within moments.
                    if members.iter().all(|node| self.signing.is_available(*node)) {
                        break;
                    }
                    Arc::clone(&self).reevaluate_all(batch.to_vec()).await;
                }
                next_at = next_check_at(ready.len());
                is_due = false;
            }
        }
    }

    fn ready_transfers(&self, filter: impl Fn(&v1::RequestStatus) -> bool) -> Vec<RequestId> {
        let mut ready = Vec::new();
        for (id, live) in self.live().iter() {
            if is_ready(&live.record.status) && filter(&live.record.status) {
                ready.push(*id);
            }
        }
        ready
    }
}
