//! The planner against a scripted node. The end-to-end tests cover the chain's rules.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use ::bitcoin::{
    Network,
    secp256k1::{PublicKey, Secp256k1, SecretKey},
};
use futures_util::future::join_all;
use serde_json::{Value, json};

use super::*;
use crate::chains::{
    driver::{AttemptState, SignedTransaction},
    scripted_chain::{MINUTE_MS, abandoned, account, job, workload},
};

const TIP: u64 = 200;

/// A node on which every script has one coin. Its value in satoshi is 50,000 plus the script's last
/// byte.
#[derive(Clone, Default)]
struct Node {
    confirmations: u64,
    is_spent_in_mempool: bool,
    scans: Arc<AtomicUsize>,
}

fn key(number: u8) -> (Address, [u8; 33]) {
    let secp = Secp256k1::new();
    let key = PublicKey::from_secret_key(&secp, &SecretKey::from_slice(&[number; 32]).unwrap());
    let address = ::bitcoin::Address::p2tr(&secp, key.into(), None, Network::Regtest);
    (Address::parse(&address.to_string()).unwrap(), key.serialize())
}

fn value_of(script: &[u8]) -> ::bitcoin::Amount {
    ::bitcoin::Amount::from_sat(50_000_u64.saturating_add((*script.last().unwrap()).into()))
}

impl Node {
    fn answer(&self, method: &str, params: &Value) -> Value {
        let hash = "11".repeat(32);
        let unspent = |descriptor: &Value| {
            let script =
                descriptor.as_str().unwrap().trim_start_matches("raw(").trim_end_matches(')');
            let amount = value_of(&hex::decode(script).unwrap()).to_btc();
            let height = (TIP + 1).saturating_sub(self.confirmations);
            json!({"txid": hash, "vout": 0, "scriptPubKey": script, "amount": amount, "height": height})
        };
        match method {
            "getblockcount" => json!(TIP),
            "getblockhash" => json!(hash),
            "getmempoolinfo" => json!({"mempoolminfee": 0.00001}),
            "getmempoolentry" => json!({"code": -5}),
            "estimatesmartfee" => json!({}),
            "gettxout" if self.is_spent_in_mempool && params[2] == true => Value::Null,
            "gettxout" => {
                let value = value_of(script_of(&key(1).0).unwrap().as_bytes()).to_btc();
                json!({"confirmations": self.confirmations, "value": value, "coinbase": false})
            }
            "scantxoutset" => {
                self.scans.fetch_add(1, Ordering::Relaxed);
                let unspents: Value = params[1].as_array().unwrap().iter().map(unspent).collect();
                json!({"success": true, "height": TIP, "bestblock": hash, "unspents": unspents})
            }
            _ => panic!("unexpected call of {method}"),
        }
    }

    async fn account(self) -> Account {
        let (address, public_key) = key(1);
        let script = move |method: &str, params: &Value| self.answer(method, params);
        account("bitcoin:regtest", (address, &public_key), script).await
    }

    async fn plan(self, job: &Job) -> Plan {
        let mut driver = BitcoinDriver::new(self.account().await).unwrap();
        let work = workload(vec![job.clone()]);
        driver.inspect(&work.jobs).await.unwrap();
        driver.plan(&work).await.unwrap()
    }
}

fn node(confirmations: u64) -> Node {
    Node { confirmations, ..Node::default() }
}

#[tokio::test]
async fn a_transfer_waits_for_a_coin_that_a_short_reorg_cannot_remove() {
    let job = job(Asset::Native, key(2).0, 0);
    for (confirmations, drafts) in [(2, 0), (3, 1)] {
        let plan = node(confirmations).plan(&job).await;
        assert_eq!((plan.drafts.len(), plan.blocked), (drafts, Vec::new()));
    }
}

#[tokio::test]
async fn an_abandoned_attempt_whose_signature_may_be_withheld_is_cancelled() {
    for (age_minutes, is_conflict, is_spent_in_mempool, cancellations) in
        [(90, false, false, 1), (1, false, false, 0), (90, true, false, 0), (90, false, true, 0)]
    {
        let job = job(Asset::Native, key(2).0, MINUTE_MS.saturating_mul(age_minutes));
        let draft = node(6).plan(&job).await.drafts.remove(0);
        let job = abandoned(&job, &draft, AttemptState::Refused { is_conflict });
        let drafts = Node { is_spent_in_mempool, ..node(6) }.plan(&job).await.drafts;
        assert_eq!(drafts.len(), cancellations);
        assert!(drafts.iter().all(|draft| draft.claims.is_empty()));
    }
}

#[tokio::test]
async fn transfers_are_batched_only_if_the_policy_allows_it() {
    let mut driver = BitcoinDriver::new(node(6).account().await).unwrap();
    for (may_batch, claims) in [(true, 2), (false, 1)] {
        let jobs = [0, MINUTE_MS].map(|age_ms| job(Asset::Native, key(2).0, age_ms));
        let plan = driver.plan(&Workload { may_batch, ..workload(jobs.into()) }).await.unwrap();
        assert_eq!(plan.drafts[0].claims.len(), claims);
    }
}

#[tokio::test]
async fn deposit_addresses_share_scans() {
    let node = node(6);
    let main = node.clone().account().await;
    let check_balance = async |number| {
        let mut account = main.clone();
        account.wallet.address = key(number).0.to_string();
        let mut driver = BitcoinDriver::new(account).unwrap();
        let expected = value_of(driver.keys.sender.script.as_bytes()).to_sat();
        assert_eq!(driver.balance(&Asset::Native).await, Ok((Amount::from_u64(expected), TIP)));
    };
    join_all((1..=20).map(check_balance)).await;
    assert!(node.scans.load(Ordering::Relaxed) <= 5);
}

#[tokio::test]
async fn a_stopped_transfer_is_cancelled_at_once() {
    let job = job(Asset::Native, key(2).0, 0);
    let draft = node(6).plan(&job).await.drafts.remove(0);
    let signed = SignedTransaction { bytes: Vec::new(), hash: String::new() };
    let job = abandoned(&job, &draft, AttemptState::Signed(signed));
    for (is_stopped, claims) in [(false, None), (true, Some(0))] {
        let plan = node(6).plan(&Job { is_stopped, ..job.clone() }).await;
        assert_eq!(plan.drafts.first().map(|draft| draft.claims.len()), claims);
    }
}
