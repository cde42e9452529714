//! Polls the coordinator for transfers, and checks what it returns.
//!
//! A *full poll* lists all open transfers; any other lists those that have changed. An *attempt* is
//! one transaction for a transfer, and a *round* is its attempts with one nonce or coin.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use quorate_chain_common::cluster::{Cluster, RETRY_PAUSE};
use quorate_client::Error;
use quorate_policy::{
    amount::Amount,
    document::{Document, units::format::network_unit},
    evaluate::Code,
    id::WalletId,
    intent::SignedIntent,
    payload::{MAX_ROUNDS, RoundEnd, TransferIntent},
    transfers::{
        initiator::authenticate,
        terms::{fee_cap, means_stated_amount},
    },
    wallet_selector::{WalletSelector, wallet_id},
};
use quorate_proto::{
    states::{AWAITS_REPETITION, TransferState},
    v1,
};

use crate::journal::SignedAttempt;

const WAIT_MS: u32 = 3_000;
/// The shortest time between polls. The relayer's own reports end a wait, so it would spin.
const MIN_INTERVAL: Duration = Duration::from_millis(50);
const POLICY_INTERVAL: Duration = Duration::from_secs(10);
/// The interval of full polls, which repair a missed change or a lost report.
const FULL_INTERVAL: Duration = Duration::from_secs(30);
/// The value of `changed_since_ms` that asks for a full poll.
const FULL_POLL: u64 = 0;
/// The most transfers that are held back until the last page of a poll.
const MAX_DEFERRED: usize = 100_000;
/// The reason code of a transfer that accepts no more attempts.
const TRANSFER_CLOSED: &str = "transfer_closed";
/// The reason code of a transfer with an attempt whose signature the coordinator has lost.
const SIGNATURE_LOST: &str = "signature_lost";

/// A transfer as the coordinator describes it, with the signed parts decoded.
#[derive(Debug)]
pub(crate) struct TransferUpdate {
    pub(crate) transfer: SignedIntent,
    pub(crate) payment: Arc<TransferIntent>,
    pub(crate) fee_cap: Amount,
    /// The name and the decimals of its asset.
    pub(crate) unit: Option<(String, u8)>,
    /// `None` for a state that this build does not know.
    pub(crate) state: Option<TransferState>,
    pub(crate) may_attempt: bool,
    /// Whether it accepts no more attempts for another reason than its expiry.
    pub(crate) is_stopped: bool,
    pub(crate) has_lost_signature: bool,
    /// Whether a restored coordinator holds it until its initiator submits it again.
    pub(crate) awaits_repetition: bool,
    /// The evidence that ended each earlier round.
    pub(crate) round_ends: Vec<RoundEnd>,
    /// Oldest first.
    pub(crate) attempts: Vec<ListedAttempt>,
    pub(crate) report: Option<v1::ChainReport>,
}

/// An attempt that the coordinator lists for a transfer.
#[derive(Debug)]
pub(crate) struct ListedAttempt {
    pub(crate) attempt: SignedAttempt,
    /// The hash that the coordinator states, if it says that the attempt is signed.
    pub(crate) hash: Option<String>,
}

impl TransferUpdate {
    /// Returns `None` for a status that is malformed or belongs to another cluster or key.
    fn check(status: v1::TransferStatus, policy: &Document, cluster_id: &str) -> Option<Self> {
        let transfer = SignedIntent::decode(&status.signed_intent).ok()?;
        let intent = transfer.intent();
        let payment = TransferIntent::decode(&intent.raw_tx).ok()?;
        let wallet = policy.wallets().get(&WalletId::parse(wallet_id(&intent.wallet)).ok()?)?;
        if status.transfer_id != transfer.digest().as_slice()
            || intent.cluster_id != cluster_id
            || intent.key_id != wallet.key_id
            || intent.chain != wallet.chain.to_string()
            || status.round_ends.len() >= usize::from(MAX_ROUNDS)
        {
            return None;
        }

        let attempts = status.attempts.into_iter().filter_map(|wire| {
            let attempt = SignedAttempt::decode(&wire.signed_intent)?;
            let is_own = attempt.intent.intent().wallet == intent.wallet
                && attempt.payload.claims.iter().any(|claim| claim.transfer == transfer);
            let hash =
                (wire.state() == v1::RequestState::Released).then_some(wire.transaction_hash);
            is_own.then_some(ListedAttempt { attempt, hash })
        });

        // The relayer compares the decimals of its own copy of the policy with the chain's. An older
        // copy may lack the token, so a transfer waits until that copy gives it the same amount.
        let may_attempt = status.may_attempt
            && means_stated_amount(policy.assets(), wallet.chain, &payment)
            && authenticate(policy, &transfer);

        let round_ends = status.round_ends.iter().map(|end| RoundEnd::decode(end).ok());
        let has_reason = |code: &str| status.reasons.iter().any(|reason| reason.code == code);
        Some(Self {
            is_stopped: has_reason(TRANSFER_CLOSED) && !has_reason(Code::Expired.as_str()),
            has_lost_signature: has_reason(SIGNATURE_LOST),
            awaits_repetition: has_reason(AWAITS_REPETITION),
            attempts: attempts.collect(),
            round_ends: round_ends.collect::<Option<_>>()?,
            fee_cap: fee_cap(wallet, &payment).min(wallet.max_fee),
            unit: network_unit(policy, wallet.chain, payment.asset)
                .map(|(name, decimals)| (name.to_owned(), decimals)),
            payment: Arc::new(payment),
            state: TransferState::parse(&status.state),
            may_attempt,
            report: status.report,
            transfer,
        })
    }

    /// Returns whether the coordinator says that the transfer has ended.
    pub(crate) fn is_closed(&self) -> bool {
        self.state.is_some_and(TransferState::is_terminal)
    }

    /// Returns the selector of the sending address: `ID` or `ID/7`.
    pub(crate) fn account(&self) -> String {
        let text = &self.transfer.intent().wallet;
        match WalletSelector::parse(text) {
            Ok(WalletSelector { wallet, child: Some(child), .. }) => format!("{wallet}/{child}"),
            _ => wallet_id(text).to_owned(),
        }
    }
}

/// Returns the transfers that are well-formed and match the policy.
fn check_all(transfers: Vec<v1::TransferStatus>, cluster: &Cluster) -> Vec<TransferUpdate> {
    let policy = cluster.policy();
    let listed = transfers.len();
    let check = |status| TransferUpdate::check(status, &policy, cluster.client.cluster_id());
    let updates: Vec<_> = transfers.into_iter().filter_map(check).collect();

    let count = listed.saturating_sub(updates.len());
    if count > 0 {
        tracing::warn!(count, "ignored transfers that are malformed or do not match the policy");
    }
    updates
}

/// The result of one poll.
#[derive(Debug, Default)]
pub(crate) struct PollResult {
    pub(crate) updates: Vec<TransferUpdate>,
    /// Whether another instance is active.
    pub(crate) is_standby: bool,
}

/// The position in the coordinator's sequence of changes.
#[derive(Debug)]
pub(crate) struct Feed {
    query: v1::PollTransfersQuery,
    next_since_ms: u64,
    polled: Instant,
    policy_fetched: Instant,
    full_polled: Instant,
    is_failing: bool,
    /// The transfers without attempts on the earlier pages of a full poll.
    deferred: Vec<TransferUpdate>,
}

impl Feed {
    /// Starts with a full poll. With an `instance`, polls compete for the lease of the active one.
    pub(crate) fn new(id: &str, instance: Option<&str>) -> Self {
        let query = v1::PollTransfersQuery {
            relayer: id.to_owned(),
            instance: instance.unwrap_or_default().to_owned(),
            wait_ms: WAIT_MS,
            ..Default::default()
        };
        let now = Instant::now();
        Self {
            query,
            next_since_ms: 0,
            polled: now,
            policy_fetched: now,
            full_polled: now,
            is_failing: false,
            deferred: Vec::new(),
        }
    }

    /// Waits for the next page, through outages of the coordinator.
    pub(crate) async fn next(&mut self, cluster: &Cluster) -> PollResult {
        loop {
            tokio::time::sleep(MIN_INTERVAL.saturating_sub(self.polled.elapsed())).await;
            self.polled = Instant::now();
            match self.poll(cluster).await {
                Ok(page) => {
                    self.is_failing = false;
                    cluster.metrics.polled(page.is_standby);
                    return page;
                }
                Err(error) => {
                    if !self.is_failing {
                        self.is_failing = true;
                        tracing::warn!(
                            %error,
                            "failed to poll the coordinator; retrying"
                        );
                    }
                    self.start_full_poll();
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    fn start_full_poll(&mut self) {
        self.query.changed_since_ms = FULL_POLL;
        self.query.page = Default::default();
        self.deferred.clear();
        self.full_polled = Instant::now();
    }

    async fn poll(&mut self, cluster: &Cluster) -> Result<PollResult, Error> {
        let is_first_page = self.query.page.is_empty();
        if is_first_page && self.policy_fetched.elapsed() > POLICY_INTERVAL {
            self.policy_fetched = Instant::now();
            if cluster.refresh_policy().await? {
                self.start_full_poll();
            }
        }

        let work = cluster.poll(self.query.clone()).await?;
        if work.standby {
            self.start_full_poll();
            tokio::time::sleep(RETRY_PAUSE).await;
            return Ok(PollResult { updates: Vec::new(), is_standby: true });
        }

        if is_first_page {
            self.next_since_ms = work.as_of_ms;
        }
        let was_full = self.query.changed_since_ms == FULL_POLL;
        self.query.page = work.next_page;
        if self.query.page.is_empty() {
            self.query.changed_since_ms = self.next_since_ms.max(FULL_POLL + 1);
            if was_full {
                self.full_polled = Instant::now();
            } else if self.full_polled.elapsed() > FULL_INTERVAL {
                self.start_full_poll();
            }
        }

        let updates = check_all(work.transfers, cluster);
        let updates = if was_full { self.defer_unstarted(updates) } else { updates };
        Ok(PollResult { updates, is_standby: false })
    }

    /// Moves the transfers without attempts to the end of the last page. A relayer with an empty
    /// journal thus knows every conflict key in use before it chooses one.
    fn defer_unstarted(&mut self, mut updates: Vec<TransferUpdate>) -> Vec<TransferUpdate> {
        let is_unstarted = |update: &mut TransferUpdate| update.attempts.is_empty();
        self.deferred.extend(updates.extract_if(.., is_unstarted));
        if self.query.page.is_empty() || self.deferred.len() > MAX_DEFERRED {
            updates.append(&mut self.deferred);
        }
        updates
    }
}
