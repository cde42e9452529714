//! The driver against endpoints that are behind or lack history.

use std::assert_matches;
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use ed25519_dalek::{Signer as _, SigningKey};
use quorate_policy::solana::{
    attempt::{SolanaOptions, solana_attempt},
    marker::MARKER_LAMPORTS,
};
use serde_json::{Value, json};

use super::*;
use crate::{
    driver::{AttemptState, Draft, Inclusion, Problem},
    fixtures::directory,
    scripted_chain::{DAY_MS, MINUTE_MS, abandoned, account, job, workload},
    time::now_ms,
};

const PAYEE: Address = Address::from_bytes([9; 32]);

/// A successful transaction: its fee payer, and the marker's balance before and after it.
type Event = (Address, u64, u64);

/// An endpoint's view of the chain. It rejects every blockhash but the latest.
#[derive(Clone, Default)]
struct Node {
    behind_ms: u64,
    sender_lamports: u64,
    marker_lamports: u64,
    /// The marker's history, newest first.
    history: Vec<(String, Event)>,
    rejects_transactions: bool,
    has_malformed_history: bool,
    /// The entry that replaces the fee payer in every transaction.
    garbled_payer: Option<Value>,
    calls: Arc<AtomicUsize>,
}

fn key() -> SigningKey {
    SigningKey::from_bytes(&[5; 32])
}

fn sender() -> Address {
    Address::from_bytes(key().verifying_key().to_bytes())
}

/// Returns a job whose attempt was reported refused, and the signature of that attempt.
fn expired_job(age_ms: u64) -> (Job, String) {
    let job = job(Asset::Native, PAYEE, age_ms);
    attempted(&job, &Marker::of(&job.transfer))
}

fn attempted(job: &Job, marker: &Marker) -> (Job, String) {
    let options = SolanaOptions { blockhash: [7; 32], unit_limit: 60_000, unit_price: 0 };
    let transaction = solana_attempt(sender(), marker, &job.payment, None, options);
    let draft =
        Draft { transaction: transaction.unwrap(), number: 0, claims: vec![(job.id, [0; 32])] };
    let signature = bs58::encode(key().sign(&draft.transaction).to_bytes()).into_string();
    (abandoned(job, &draft, AttemptState::Refused { is_conflict: false }), signature)
}

impl Node {
    fn with_history(oldest_first: &[Event]) -> Self {
        let named = oldest_first.iter().enumerate().map(|(index, it)| (format!("tx{index}"), *it));
        Self { marker_lamports: MARKER_LAMPORTS, history: named.rev().collect(), ..Self::default() }
    }

    fn account(&self, address: &str, marker: &str) -> Value {
        let seconds = now_ms().saturating_sub(self.behind_ms) / 1_000;
        let clock = [&[0; 32][..], &seconds.to_le_bytes()].concat();
        let (lamports, data) = match address {
            "SysvarC1ock11111111111111111111111111111111" => (1, BASE64.encode(clock)),
            _ if address == marker => (self.marker_lamports, String::new()),
            _ if address == sender().to_string() => (self.sender_lamports, String::new()),
            _ => (0, String::new()),
        };
        json!(
            (lamports > 0)
                .then(|| json!({"lamports": lamports, "owner": "", "data": [data, "base64"]}))
        )
    }

    fn answer(&self, method: &str, params: &Value, marker: &str) -> Value {
        self.calls.fetch_add(1, Ordering::Relaxed);
        let latest = Address::from_bytes([8; 32]).to_string();
        let at_slot = |value: Value| json!({"context": {"slot": 500}, "value": value});
        match method {
            "getMultipleAccounts" => {
                let addresses = params[0].as_array().unwrap().iter();
                at_slot(addresses.map(|it| self.account(it.as_str().unwrap(), marker)).collect())
            }
            "simulateTransaction" => at_slot(json!({"err": null})),
            "getSlot" => json!(500),
            "getLatestBlockhash" => at_slot(json!({"blockhash": latest})),
            "isBlockhashValid" => at_slot(json!(params[0] == latest)),
            "getRecentPrioritizationFees" => json!([]),
            "getSignaturesForAddress" if self.has_malformed_history => json!([{"slot": null}]),
            "getSignaturesForAddress" => self
                .history
                .iter()
                .map(|(it, _)| json!({"signature": it, "slot": 400, "err": null}))
                .collect(),
            "getTransaction" if self.rejects_transactions => json!({"code": -32015}),
            "getTransaction" => {
                let event = self.history.iter().find(|(it, _)| params[0] == *it);
                let (payer, before, after) = event.unwrap().1;
                let [payer, marker] =
                    [payer.to_string(), marker.to_owned()].map(|it| json!({"pubkey": it}));
                let keys = [self.garbled_payer.clone().unwrap_or(payer), marker];
                json!({
                    "transaction": {"message": {"accountKeys": keys}},
                    "meta": {"preBalances": [1, before], "postBalances": [1, after]},
                })
            }
            _ => panic!("unexpected call of {method}"),
        }
    }

    async fn driver(self, job: &Job) -> SolanaDriver {
        let marker = marker_of(job).address(sender()).unwrap().to_string();
        let script = move |method: &str, params: &Value| self.answer(method, params, &marker);
        let public_key = key().verifying_key().to_bytes();
        SolanaDriver::new(account("solana:localnet", (sender(), &public_key), script).await)
            .unwrap()
    }

    async fn progress(self, job: &Job) -> Progress {
        self.driver(job).await.inspect(std::slice::from_ref(job)).await.unwrap().remove(0)
    }
}

#[tokio::test]
async fn a_node_that_is_behind_does_not_prove_an_expiry() {
    let (job, _) = expired_job(90 * MINUTE_MS);
    assert_matches!(Node::default().progress(&job).await, Progress::Unpaid(Problem::Expired, _));
    let behind = Node { behind_ms: 100 * MINUTE_MS, ..Node::default() };
    assert_eq!(behind.progress(&job).await, Progress::Pending);
}

#[tokio::test]
async fn only_funding_by_a_third_party_proves_a_marked_round_unpaid() {
    let (job, _) = expired_job(MINUTE_MS);
    let (mention, later) = ((PAYEE, 0, 0), (PAYEE, MARKER_LAMPORTS, MARKER_LAMPORTS));
    let unknown_attempt = (sender(), 0, MARKER_LAMPORTS);
    for history in [&[][..], &[mention], &[later], &[mention, unknown_attempt, later]] {
        assert_eq!(Node::with_history(history).progress(&job).await, Progress::Used, "{history:?}");
    }
    let funding = (PAYEE, 0, MARKER_LAMPORTS);
    let node = Node::with_history(&[vec![mention; 300], vec![funding], vec![later; 600]].concat());
    let progress = node.clone().progress(&job).await;
    assert_matches!(&progress, Progress::Unpaid(_, it) if it.hash == "tx300");
    assert!(node.calls.load(Ordering::Relaxed) < 15);
    let malformed = Node { has_malformed_history: true, ..node.clone() };
    assert_eq!(malformed.progress(&job).await, Progress::Used);
    assert_eq!(Node { rejects_transactions: true, ..node }.progress(&job).await, Progress::Used);
}

#[tokio::test]
async fn a_marker_that_may_have_been_reclaimed_proves_nothing() {
    let (job, signature) = expired_job(9 * DAY_MS);
    assert_eq!(Node::default().progress(&job).await, Progress::Used);
    let funded_again = Node::with_history(&[(PAYEE, 0, MARKER_LAMPORTS)]);
    assert_eq!(funded_again.progress(&job).await, Progress::Used);
    let history = vec![(signature.clone(), (sender(), 0, MARKER_LAMPORTS))];
    let progress = Node { history, ..Node::default() }.progress(&job).await;
    assert_matches!(&progress, Progress::Final(it) if it.hash == signature);
}

#[tokio::test]
async fn a_reclaim_is_signed_only_if_the_sender_can_pay_its_fee() {
    let (job, _) = expired_job(9 * DAY_MS);
    let due_cleanups = vec![marker_of(&job).seed().into()];
    let work = Workload { due_cleanups, ..workload(Vec::new()) };
    for (spare, is_deposit, expected) in
        [(5_000, true, (1, 0)), (4_999, false, (0, 0)), (4_999, true, (0, 1))]
    {
        let sender_lamports = MARKER_LAMPORTS.saturating_add(spare);
        let mut driver = Node { sender_lamports, ..Node::with_history(&[]) }.driver(&job).await;
        if is_deposit {
            driver.account.main.address = PAYEE.to_string();
        }
        let plan = driver.plan(&work).await.unwrap();
        assert_eq!((plan.drafts.len(), plan.finished_cleanups.len()), expected);
    }
}

#[tokio::test]
async fn unfunded_transfers_cost_no_calls() {
    let (job, node) = (job(Asset::Native, PAYEE, 0), Node::default());
    let plan = node.clone().driver(&job).await.plan(&workload(vec![job; 100])).await.unwrap();
    assert_eq!(plan.blocked.iter().filter(|it| it.problem == Problem::NoFunds).count(), 100);
    assert_eq!(node.calls.load(Ordering::Relaxed), 2);
}

#[tokio::test]
async fn an_incomplete_transaction_does_not_show_a_third_party() {
    let (job, _) = expired_job(MINUTE_MS);
    let paid = Node::with_history(&[(sender(), 0, MARKER_LAMPORTS)]);
    for payer in [json!({}), Value::Null, json!({"pubkey": null}), json!({"pubkey": ""})] {
        let node = Node { garbled_payer: Some(payer), ..paid.clone() };
        assert_eq!(node.progress(&job).await, Progress::Used);
    }
}

#[tokio::test]
async fn a_later_round_recognises_the_payment_of_an_earlier_one() {
    let (first, signature) = expired_job(MINUTE_MS);
    let earlier_attempts = first.attempts.clone();
    let second = Job { round: 1, attempts: Vec::new(), earlier_attempts, ..first.clone() };
    let history = vec![(signature.clone(), (sender(), 0, MARKER_LAMPORTS))];
    let mut driver = Node { history, ..Node::with_history(&[]) }.driver(&first).await;
    let progress = driver.inspect(&[second]).await.unwrap();
    assert_matches!(&progress[0], Progress::Final(it) if it.hash == signature, "{progress:?}");
}

#[tokio::test]
async fn a_round_with_the_marker_of_an_older_build_is_tracked_but_not_extended() {
    let job = Job { round: 1, ..job(Asset::Native, PAYEE, 0) };
    let marker = Marker::legacy(&job.transfer, 1);
    let (job, signature) = attempted(&job, &marker);
    assert_eq!((marker_of(&job), progress::next_number(&job)), (marker, None));
    let history = vec![(signature.clone(), (sender(), 0, MARKER_LAMPORTS))];
    let progress = Node { history, ..Node::with_history(&[]) }.progress(&job).await;
    assert_matches!(&progress, Progress::Final(it) if it.hash == signature);
}

#[tokio::test]
async fn an_included_transfer_is_read_again_only_when_its_slot_is_finalized() {
    let (job, node) = (expired_job(MINUTE_MS).0, Node::default());
    let [waiting, removed] = [501, 500].map(|block| {
        let inclusion = Inclusion { hash: String::new(), block, fee: Amount::ZERO };
        Job { progress: Progress::Included(inclusion), ..job.clone() }
    });
    assert_eq!(node.clone().progress(&waiting).await, waiting.progress);
    assert_eq!(node.calls.load(Ordering::Relaxed), 1, "only the finalized slot is read");
    let progress = node.driver(&job).await.inspect(&[waiting.clone(), removed]).await;
    assert_eq!(progress.unwrap(), [waiting.progress, Progress::Pending]);
}

#[tokio::test]
async fn a_transaction_without_all_balances_is_unreadable() {
    for (field, value, is_read) in [
        ("postTokenBalances", json!([]), true),
        ("postTokenBalances", Value::Null, false),
        ("preTokenBalances", Value::Null, false),
        ("postBalances", json!([]), false),
    ] {
        let mut meta = json!({"fee": 0, "preBalances": [1], "postBalances": [1], "preTokenBalances": [], "postTokenBalances": []});
        meta[field] = value;
        let keys = json!([{"pubkey": node::TOKEN_PROGRAMS[0].0, "signer": false}]);
        let block = json!({
            "blockhash": PAYEE.to_string(),
            "previousBlockhash": PAYEE.to_string(),
            "parentSlot": 1,
            "blockTime": 1,
            "transactions": [{"transaction": {"signatures": [], "accountKeys": keys}, "meta": meta}],
        });
        let account = account("solana:localnet", (PAYEE, &[]), move |_, _| block.clone()).await;
        let blocks = SolanaBlocks::new(account.endpoints.iter().next().unwrap().clone());
        let block = blocks.block(2, &directory(&account, &[])).await.unwrap();
        assert_eq!(block.unreadable.is_empty(), is_read, "{field}");
    }
}

#[tokio::test]
async fn a_transfer_beyond_max_in_flight_is_reported_as_queued() {
    let job = job(Asset::Native, PAYEE, 0);
    let mut driver = Node { sender_lamports: u64::MAX, ..Node::default() }.driver(&job).await;
    Arc::get_mut(&mut driver.account.settings).unwrap().max_in_flight = 1;
    let plan = driver.plan(&workload(vec![job; 2])).await.unwrap();
    assert_eq!((plan.drafts.len(), plan.blocked[0].problem), (1, Problem::Queued));
}
