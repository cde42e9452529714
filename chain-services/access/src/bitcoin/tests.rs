//! The driver against a scripted node. The end-to-end tests cover the chain's rules.

use std::assert_matches;
use std::sync::Arc;

use ::bitcoin::{CompressedPublicKey, Network, Psbt};
use ed25519_dalek::SigningKey;
use futures_util::future::join_all;
use quorate_client::{admin::Wallet, transfer::sweeps::consolidation_key};
use quorate_policy::intent::{Intent, SignedIntent};
use serde_json::{Value, json};

use super::{
    test_node::{TestNode, key},
    *,
};
use crate::{
    driver::{AttemptState, DepositSources, Draft, SignedTransaction},
    rpc::{ErrorClass, scripted},
    scripted_chain::{MINUTE_MS, abandoned, job, workload},
    tracker::ChainTracker,
};

/// The size of a Taproot transaction with one input and two outputs.
const VBYTES: u64 = 154;

async fn driver(node: &TestNode) -> BitcoinDriver {
    ready(node.account().await).await
}

/// Returns a driver whose first scan has ended.
async fn ready(account: Account) -> BitcoinDriver {
    let mut driver = BitcoinDriver::new(account).unwrap();
    let tip = driver.chain.tip().await.unwrap();
    while !driver.coins.update(&driver.chain, tip).await.unwrap() {}
    driver
}

async fn step(driver: &mut BitcoinDriver, jobs: &[&Job]) -> Plan {
    let mut work = workload(jobs.iter().copied().cloned().collect());
    let progress = driver.inspect(&work.jobs).await.unwrap();
    work.jobs.iter_mut().zip(progress).for_each(|(job, progress)| job.progress = progress);
    driver.plan(&work).await.unwrap()
}

async fn advance(seconds: u64) {
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(seconds)).await;
    tokio::time::resume();
}

fn payout(age_ms: u64) -> Job {
    job(Asset::Native, key(99).0, age_ms)
}

fn sent(job: &Job, draft: &Draft) -> Job {
    let signed = AttemptState::Signed(SignedTransaction { bytes: Vec::new(), hash: String::new() });
    Job { may_attempt: true, is_abandoned: false, ..abandoned(job, draft, signed) }
}

fn problems(plan: &Plan) -> Vec<Problem> {
    plan.blocked.iter().map(|it| it.problem).collect()
}

fn attempt(plan: &Plan) -> AttemptTransaction {
    AttemptTransaction::parse(&plan.drafts[0].transaction).unwrap()
}

fn unsigned(draft: &Draft) -> Transaction {
    Psbt::deserialize(&draft.transaction).unwrap().unsigned_tx
}

#[tokio::test]
async fn a_transfer_awaits_change_that_a_short_reorg_cannot_remove() {
    let (node, first, second) = (TestNode::with_coin(3), payout(0), payout(MINUTE_MS));
    let mut driver = driver(&node).await;
    let draft = step(&mut driver, &[&first]).await.drafts.remove(0);
    let first = sent(&first, &draft);
    for block in [vec![unsigned(&draft)], Vec::new(), Vec::new()] {
        let plan = step(&mut driver, &[&first, &second]).await;
        assert_eq!(problems(&plan), [Problem::AwaitingConfirmations]);
        node.mine(&[], block);
    }
    assert_eq!(step(&mut driver, &[&first, &second]).await.drafts.len(), 1);
}

#[tokio::test]
async fn a_coin_that_is_spent_in_the_mempool_is_no_lack_of_funds() {
    let node = TestNode::with_coin(3);
    node.state().is_spent_in_mempool = true;
    let mut driver = driver(&node).await;
    assert!(step(&mut driver, &[&payout(0)]).await.next_plan_at.is_some());
    assert_eq!(problems(&step(&mut driver, &[&payout(0)]).await), [Problem::AwaitingConfirmations]);
}

#[tokio::test]
async fn an_immature_coin_is_awaited_and_not_counted() {
    for is_old in [false, true] {
        let node = TestNode::default();
        node.state().is_old = is_old;
        node.mine(&[(key(1).0, 50_000)], Vec::new());
        node.mine_empty(98);
        let mut driver = driver(&node).await;
        assert_eq!(driver.balance(&Asset::Native).await.unwrap().0, Amount::ZERO);
        let plan = step(&mut driver, &[&payout(0)]).await;
        assert_eq!(problems(&plan), [Problem::AwaitingConfirmations]);
        node.mine(&[(key(1).0, 70_000)], Vec::new());
        assert_eq!(driver.balance(&Asset::Native).await.unwrap().0, Amount::from_u64(50_000));
        assert_eq!(step(&mut driver, &[&payout(0)]).await.drafts.len(), 1);
    }
}

#[tokio::test]
async fn recent_blocks_replace_a_missing_estimate() {
    let (node, job) = (TestNode::with_coin(9), payout(0));
    node.state().block_rate = 30;
    let mut driver = driver(&node).await;
    let plan = step(&mut driver, &[&job]).await;
    assert_eq!(attempt(&plan).fee, 30 * VBYTES);
    let job = sent(&job, &plan.drafts[0]);
    assert_eq!(problems(&step(&mut driver, &[&job]).await), []);
    assert_eq!(node.calls("getblockstats"), 6);
    node.mine_empty(1);
    assert_eq!(problems(&step(&mut driver, &[&job]).await), [Problem::NoFeeEstimate]);
}

#[tokio::test]
async fn a_rejected_rate_is_doubled_at_once_within_the_cap() {
    let (node, job) = (TestNode::with_coin(3), payout(0));
    node.state().block_rate = 10;
    let mut driver = driver(&node).await;
    let first = step(&mut driver, &[&job]).await;
    let rejected = |class| {
        let mut job = sent(&job, &first.drafts[0]);
        let error = RpcError::Rejected { class, code: -26, message: String::new(), data: None };
        Arc::make_mut(&mut job.attempts[0]).rejection = Some(error);
        job
    };
    for class in [ErrorClass::PoolLimit, ErrorClass::ReplacementUnderpriced] {
        assert!(step(&mut driver, &[&rejected(class)]).await.drafts.is_empty());
    }
    let underpriced = rejected(ErrorClass::Underpriced);
    let capped = |job: &Job| Job { fee_cap: Amount::from_u64(15 * VBYTES), ..job.clone() };
    for (job, rate) in
        [(&underpriced, 20), (&capped(&underpriced), 15), (&job, 20), (&capped(&job), 10)]
    {
        let next = attempt(&step(&mut driver, &[job]).await);
        assert_eq!((next.fee / VBYTES, next.inputs), (rate, attempt(&first).inputs));
    }
}

#[tokio::test]
async fn an_abandoned_attempt_whose_signature_may_be_withheld_is_cancelled() {
    for (age_minutes, is_conflict, is_spent_in_mempool, cancellations) in
        [(90, false, false, 1), (1, false, false, 0), (90, true, false, 0), (90, false, true, 0)]
    {
        let (node, job) = (TestNode::with_coin(3), payout(MINUTE_MS.saturating_mul(age_minutes)));
        let mut driver = driver(&node).await;
        let draft = step(&mut driver, &[&job]).await.drafts.remove(0);
        let job = abandoned(&job, &draft, AttemptState::Refused { is_conflict });
        node.state().is_spent_in_mempool = is_spent_in_mempool;
        let drafts = step(&mut driver, &[&job]).await.drafts;
        assert_eq!(drafts.len(), cancellations);
        assert!(drafts.iter().all(|draft| draft.claims.is_empty()));
    }
}

#[tokio::test]
async fn a_batch_with_a_lost_signature_is_paid_whole_or_cancelled() {
    let mut driver = driver(&TestNode::with_coin(3)).await;
    let jobs = [90 * MINUTE_MS, 91 * MINUTE_MS].map(payout);
    let work = Workload { may_batch: true, ..workload(jobs.to_vec()) };
    let draft = driver.plan(&work).await.unwrap().drafts.remove(0);
    let [first, cancelled] = jobs.map(|job| Job {
        has_lost_signature: true,
        ..abandoned(&job, &draft, AttemptState::Refused { is_conflict: false })
    });
    let repeated = |job: &Job| Job { may_attempt: true, is_abandoned: false, ..job.clone() };
    let held = Job { is_on_hold: true, is_abandoned: false, ..cancelled.clone() };

    let plan = step(&mut driver, &[&repeated(&first), &held, &payout(0)]).await;
    assert_eq!((plan.drafts.len(), problems(&plan)), (0, vec![Problem::BehindRelearnt; 2]));

    for (second, claims) in [(repeated(&cancelled), 2), (cancelled, 0)] {
        let plan = step(&mut driver, &[&repeated(&first), &second]).await;
        assert_eq!(plan.drafts[0].claims.len(), claims);
    }
}

#[tokio::test]
async fn a_stopped_transfer_is_cancelled_at_once() {
    let (mut driver, job) = (driver(&TestNode::with_coin(3)).await, payout(0));
    let job = sent(&job, &step(&mut driver, &[&job]).await.drafts[0]);
    for (is_stopped, claims) in [(false, None), (true, Some(0))] {
        let job = Job { is_stopped, is_abandoned: true, may_attempt: false, ..job.clone() };
        let plan = step(&mut driver, &[&job]).await;
        assert_eq!(plan.drafts.first().map(|draft| draft.claims.len()), claims);
    }
}

#[tokio::test]
async fn transfers_are_batched_only_if_the_policy_allows_it() {
    let mut driver = driver(&TestNode::with_coin(3)).await;
    Arc::get_mut(&mut driver.account.settings).unwrap().max_in_flight = 1;
    for (may_batch, claims, waits) in [(true, 2, vec![]), (false, 1, vec![Problem::Queued])] {
        let jobs = [0, MINUTE_MS].map(payout);
        let plan = driver.plan(&Workload { may_batch, ..workload(jobs.into()) }).await.unwrap();
        assert_eq!((plan.drafts[0].claims.len(), problems(&plan)), (claims, waits));
    }
}

#[tokio::test]
async fn deposit_addresses_share_scans_blocks_and_finality() {
    const POLL_SECONDS: u64 = 600;
    let (node, job) = (TestNode::default(), payout(0));
    let coins = Vec::from_iter((1..=20).map(|number| (key(number).0, 50_000)));
    node.pay(&coins);
    node.mine_empty(2);
    let (mut main, interval) = (node.account().await, Duration::from_secs(POLL_SECONDS));
    Arc::get_mut(&mut main.settings).unwrap().poll_interval = interval;
    main.tracker = Arc::new(ChainTracker::new(main.endpoints.clone(), FACTORY.head, interval));
    let start = async |(address, _): &(Address, u64)| {
        let mut account = main.clone();
        account.wallet.address = address.to_string();
        let mut driver = ready(account).await;
        let draft = step(&mut driver, &[&job]).await.drafts.remove(0);
        ((driver, sent(&job, &draft)), unsigned(&draft))
    };
    let (mut sweeps, block): (Vec<_>, _) =
        join_all(coins.iter().map(start)).await.into_iter().unzip();
    assert!(node.calls("start") <= 5);
    assert_eq!(node.calls("estimatesmartfee"), 1);
    node.mine(&[], block);
    for confirmations in 1..=6 {
        advance(POLL_SECONDS).await;
        let before = node.calls("");
        for (driver, job) in &mut sweeps {
            step(driver, &[job]).await;
            let progress = driver.inspect(std::slice::from_ref(job)).await.unwrap();
            assert_eq!(matches!(progress[0], Progress::Final(_)), confirmations == 6);
        }
        assert!(confirmations == 1 || node.calls("").saturating_sub(before) == 3);
        node.mine_empty(1);
    }
    assert_eq!(node.calls("getblock"), 1);
}

#[tokio::test]
async fn a_payment_in_a_replaced_block_is_not_final() {
    let (node, job) = (TestNode::with_coin(3), payout(0));
    let mut driver = driver(&node).await;
    let draft = step(&mut driver, &[&job]).await.drafts.remove(0);
    let jobs = [sent(&job, &draft)];
    for block in [vec![unsigned(&draft)], Vec::new()] {
        node.mine(&[], block);
        assert_matches!(driver.inspect(&jobs).await.unwrap()[0], Progress::Included(_));
    }
    node.state().blocks.truncate(3);
    node.mine_empty(6);
    assert_eq!(driver.inspect(&jobs).await.unwrap(), [Progress::Pending]);
}

#[tokio::test]
async fn a_repeated_scan_does_not_delay_payments() {
    let node = TestNode::with_coin(3);
    let mut driver = driver(&node).await;
    advance(7 * 60 * 60).await;
    node.state().is_scanning = true;
    assert_eq!(step(&mut driver, &[&payout(0)]).await.drafts.len(), 1);
}

#[tokio::test]
async fn a_wallet_of_small_coins_pays_what_fits_and_repeats_no_downloads() {
    let public = CompressedPublicKey::from_slice(&key(1).1).unwrap();
    let address = ::bitcoin::Address::p2wpkh(&public, Network::Regtest).to_string();
    let (node, own) = (TestNode::default(), Address::parse(&address).unwrap());
    node.pay(&vec![(own, 4_000); 5_000]);
    node.mine_empty(2);
    node.pay(&[(own, 1_000)]);
    let mut account = node.account().await;
    account.wallet.address = address;
    let mut driver = ready(account).await;
    assert_eq!(attempt(&step(&mut driver, &[&payout(0)]).await).inputs.len(), 3);
    // The first needs too many copies of the large transaction, and the last too many inputs.
    for amount in [40_000, 40_000, 1_000_000] {
        let mut job = payout(0);
        Arc::make_mut(&mut job.payment).amount = Amount::from_u64(amount);
        assert_eq!(problems(&step(&mut driver, &[&job]).await), [Problem::NoFunds]);
        assert_eq!(["getrawtransaction", "gettxout"].map(|it| node.calls(it)), [2, 14]);
    }
}

#[tokio::test]
async fn a_new_branch_adds_no_confirmations_to_a_replaced_block() {
    let (node, first, second) = (TestNode::with_coin(1), payout(0), payout(MINUTE_MS));
    node.pay(&[(key(1).0, 60_000)]);
    node.mine_empty(2);
    let mut account = node.account().await;
    let settings = Arc::get_mut(&mut account.settings).unwrap();
    (settings.poll_interval, settings.confirmations) = (Duration::from_secs(600), Some(2));
    let tracker =
        ChainTracker::new(account.endpoints.clone(), FACTORY.head, settings.poll_interval);
    let mut driver = ready(Account { tracker: Arc::new(tracker), ..account }).await;
    let replaced = step(&mut driver, &[&first]).await.drafts.remove(0);
    let first = sent(&first, &replaced);
    let kept = step(&mut driver, &[&first, &second]).await.drafts.remove(0);
    let jobs = [first, sent(&second, &kept)];
    node.mine(&[], vec![unsigned(&replaced)]);
    assert_matches!(driver.inspect(&jobs).await.unwrap()[0], Progress::Included(_));

    // The search for the second payment finds the new branch within the poll interval.
    node.state().blocks.pop();
    node.mine(&[], vec![unsigned(&kept)]);
    node.mine_empty(1);
    assert!(!matches!(driver.inspect(&jobs).await.unwrap()[0], Progress::Final(_)));
    assert_matches!(
        driver.inspect(&jobs).await.unwrap()[..],
        [Progress::Pending, Progress::Final(_)]
    );
}

/// Returns a driver with three endpoints. `edit` gets an endpoint's index, the method and the result.
async fn with_three_endpoints(edit: fn(usize, &str, &mut Value)) -> BitcoinDriver {
    let node = TestNode::with_coin(20);
    let account = node.account().await;
    let (_, endpoints) =
        scripted::chain("bitcoin:regtest", &[10_000; 3], move |index, method, params| {
            let mut result = node.state().answer(method, params);
            edit(index, method, &mut result);
            scripted::reply(200, json!({"result": result}).to_string())
        });
    let tracker = Arc::new(ChainTracker::new(endpoints.clone(), FACTORY.head, Duration::ZERO));
    ready(Account { endpoints, tracker, ..account }).await
}

#[tokio::test(start_paused = true)]
async fn one_endpoint_cannot_raise_the_fee_of_a_replacement() {
    let driver = with_three_endpoints(|index, method, result| {
        if method == "getmempoolinfo" {
            let (minimum, incremental) = [(1e-5, 1e-5), (2e-5, 1.0), (3e-5, 1e-5)][index];
            *result = json!({"mempoolminfee": minimum, "incrementalrelayfee": incremental});
        }
    });
    let chain = driver.await.chain;
    let rates = chain.fee_rates(chain.tip().await.unwrap()).await.unwrap();
    assert_eq!((rates.market, rates.incremental), (2_000, 1_000));
}

#[tokio::test(start_paused = true)]
async fn another_endpoint_repeats_a_scan_that_omits_coins() {
    let driver = with_three_endpoints(|index, method, result| {
        if (index, method) == (0, "scantxoutset") {
            result["unspents"] = json!([]);
        }
    });
    let mut driver = driver.await;
    for _ in 0..2 {
        assert_eq!(problems(&step(&mut driver, &[&payout(0)]).await), [Problem::NoFunds]);
        tokio::time::sleep(Duration::from_secs(7 * 60 * 60)).await;
    }
    assert_eq!(step(&mut driver, &[&payout(0)]).await.drafts.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn another_endpoint_repeats_a_stale_scan_at_once() {
    let driver = with_three_endpoints(|index, method, result| {
        if (index, method) == (0, "scantxoutset") {
            (result["height"], result["unspents"]) = (json!(0), json!([]));
        }
    });
    assert_eq!(step(&mut driver.await, &[&payout(0)]).await.drafts.len(), 1);
}

/// Returns a consolidation, and sources with the addresses of keys 2 and 3.
fn consolidation(account: &Account) -> (Job, Arc<DepositSources>) {
    let job = job(Asset::Native, key(1).0, 2 * MINUTE_MS);
    let idempotency_key = consolidation_key(Amount::ZERO, "test");
    let intent = Intent { idempotency_key, wallet: "hot".into(), ..job.transfer.intent().clone() };
    let transfer = SignedIntent::sign(intent, &SigningKey::from_bytes(&[2; 32])).unwrap();
    let child = |(address, key): (Address, [u8; 33])| {
        let (address, public_key) = (address.to_string(), key.to_vec());
        (Wallet { address, public_key, ..account.main.clone() }, u64::MAX)
    };
    let sources =
        DepositSources { transfer: job.id, addresses: [key(2), key(3)].map(child).into() };
    (Job { transfer: Arc::new(transfer), ..job }, Arc::new(sources))
}

#[tokio::test]
async fn a_consolidation_and_a_transfer_that_share_a_coin_are_each_paid_once() {
    let node = TestNode::default();
    let first = node.pay(&[(key(2).0, 90_000), (key(3).0, 50_000)]);
    let second = OutPoint { vout: 1, ..first };
    node.mine_empty(3);
    let account = node.account().await;
    let (job, sources) = consolidation(&account);
    let mut main = ready(account.clone()).await;
    let work =
        Workload { deposit_sources: Some(Arc::clone(&sources)), ..workload(vec![job.clone()]) };
    let mut plan = main.plan(&work).await.unwrap();
    while plan.next_plan_at.is_some() {
        plan = main.plan(&work).await.unwrap();
    }
    assert_eq!(attempt(&plan).inputs, [first, second]);
    let started = plan.drafts.remove(0);
    let job = sent(&job, &started);

    // The second coin pays a transfer instead. A restarted relayer goes on with the same key.
    let (payout, mut rivals) = (payout(0), Vec::new());
    for (wallet, _) in &sources.addresses {
        let mut driver = ready(Account { wallet: wallet.clone(), ..account.clone() }).await;
        let draft = step(&mut driver, &[&payout]).await.drafts.remove(0);
        rivals.push((driver, draft));
    }
    let mut main = ready(account).await;
    step(&mut main, &[&job]).await;
    node.mine(&[], vec![unsigned(&rivals[1].1)]);
    node.mine_empty(2);
    let plan = step(&mut main, &[&job]).await;
    assert_eq!((attempt(&plan).inputs, &plan.drafts[0].claims), (vec![first], &started.claims));

    // The consolidation takes the first coin, whose transfer is therefore unpaid.
    node.mine(&[], vec![unsigned(&plan.drafts[0])]);
    node.mine_empty(5);
    let progress = main.inspect(&[sent(&job, &plan.drafts[0])]).await.unwrap();
    assert_matches!(progress[..], [Progress::Final(_)], "{progress:?}");
    let mut outcomes = Vec::new();
    for (driver, draft) in &mut rivals {
        outcomes.extend(driver.inspect(&[sent(&payout, draft)]).await.unwrap());
    }
    assert_matches!(outcomes[..], [Progress::Unpaid(..), Progress::Final(_)], "{outcomes:?}");
}
