use alloy_primitives::B256;
use serde_json::{Value, json};

use super::*;
use crate::{
    bitcoin::test_node::{TestNode, key},
    fixtures,
    rpc::scripted::{self, reply},
};

/// Returns the capabilities that are not known to be supported.
async fn gaps(endpoint: &Endpoint, settings: &ChainSettings, service: Service) -> Vec<Capability> {
    let policy = fixtures::directory_of("ethereum:1", &[], &[]).policy;
    let mut found = check(endpoint, settings, service, Some(&policy)).await.unwrap();
    found.retain(|capability| capability.supported != Some(true));
    found
}

/// Returns the output of a batch with one balance.
fn batch_output(height: u64) -> Value {
    json!(format!("0x01{height:064x}{}", "00".repeat(65)))
}

/// Answers as an idle EVM chain at height 9, of which the check samples block 5.
fn idle_chain(method: &str, params: &Value) -> Value {
    match method {
        "eth_getBlockByNumber" | "eth_getBlockByHash" => json!({
            "number": "0x5", "hash": B256::ZERO, "parentHash": B256::ZERO, "timestamp": "0x1",
            "baseFeePerGas": "0x1", "transactions": [],
        }),
        "eth_call" if params[1] == "0x4" => batch_output(4),
        "eth_call" => batch_output(5),
        "eth_getTransactionReceipt" => Value::Null,
        "eth_getLogs" | "eth_getBlockReceipts" | "debug_traceBlockByHash" | "trace_block" => {
            json!([])
        }
        _ => json!("0x9"),
    }
}

/// Returns each gap's name, support and requirement, on a chain with these deviating responses.
async fn evm_gaps(
    service: Service,
    script: fn(&str, &Value) -> Option<Value>,
) -> Vec<(&'static str, Option<bool>, bool)> {
    let (settings, endpoints) =
        scripted::chain("ethereum:999", &[1_000], move |_, method, params| {
            let usual = || json!({"result": idle_chain(method, params)});
            reply(200, script(method, params).unwrap_or_else(usual).to_string())
        });
    let found = gaps(endpoints.iter().next().unwrap(), &settings, service).await;
    found.iter().map(|gap| (gap.name, gap.supported, gap.required)).collect()
}

fn error(code: i64) -> Value {
    json!({"error": {"code": code}})
}

#[tokio::test(start_paused = true)]
async fn a_rate_limit_is_not_a_missing_capability() {
    let found = evm_gaps(Service::Relayer, |method, _| match method {
        "eth_getLogs" => Some(error(4444)),
        "eth_getBlockReceipts" => Some(error(429)),
        _ => None,
    });
    let expected = [
        ("old logs", Some(false), false),
        ("logs of 10,000 blocks", Some(false), false),
        ("block receipts", None, false),
    ];
    assert_eq!(found.await, expected);
}

#[tokio::test(start_paused = true)]
async fn one_source_of_traces_suffices_and_only_a_watcher_needs_any() {
    let only_flat = |method: &str, _: &Value| method.starts_with("debug").then(|| error(-32601));
    assert_eq!(evm_gaps(Service::Watcher, only_flat).await, []);

    let neither = |method: &str, _: &Value| method.contains("trace").then(|| error(-32601));
    assert_eq!(evm_gaps(Service::Watcher, neither).await, [(TRACES, Some(false), false)]);
    assert_eq!(evm_gaps(Service::Relayer, neither).await, []);
}

#[tokio::test(start_paused = true)]
async fn a_watcher_needs_no_batches() {
    let found = evm_gaps(Service::Watcher, |method, params| {
        let is_unknown_block = params[1]["blockHash"] == json!(B256::repeat_byte(1));
        (method == "eth_call" || is_unknown_block).then(|| error(-32602))
    });
    assert_eq!(found.await, [("batched balances", Some(false), false)]);
}

#[tokio::test(start_paused = true)]
async fn an_endpoint_that_ignores_the_block_is_unfit_for_a_watcher() {
    let found = evm_gaps(Service::Watcher, |method, _| {
        (method == "eth_call").then(|| json!({"result": batch_output(9)}))
    });
    assert_eq!(found.await, [("balances at a block", Some(false), true)]);
}

/// The EthereumJS client 0.10.5 is such an endpoint.
#[tokio::test(start_paused = true)]
async fn an_endpoint_that_takes_no_block_hash_is_unfit_for_a_watcher() {
    let found =
        evm_gaps(Service::Watcher, |_, params| params[1].get("blockHash").map(|_| error(-32602)));
    assert!(found.await.contains(&("balances at a block", None, true)));
}

/// Hardhat 3.18 refuses `input` beside `data`.
#[tokio::test(start_paused = true)]
async fn a_relayer_sends_only_the_field_data() {
    let found =
        evm_gaps(Service::Relayer, |_, params| params[0].get("input").map(|_| error(-32602)));
    assert_eq!(found.await, []);
}

#[tokio::test]
async fn a_missing_fee_estimate_is_reported() {
    let node = TestNode::with_coin(6);
    node.mine(&[(key(2).0, 50_000)], Vec::new());
    let account = node.account().await;

    let endpoint = account.endpoints.iter().next().unwrap();
    let found = gaps(endpoint, &account.settings, Service::Relayer).await;
    let found = Vec::from_iter(found.iter().map(|gap| (gap.name, gap.required)));
    assert_eq!(found, [("fee estimates", false)]);
}

#[tokio::test(start_paused = true)]
async fn a_lite_node_is_told_its_setting() {
    let (settings, endpoints) = scripted::chain("tron:nile", &[1_000], |_, path, _| {
        if path.contains("transactioninfo") {
            return reply(200, "this API is closed because this node is a lite fullnode");
        }
        let header = json!({"raw_data": {"number": 9, "timestamp": 1}});
        reply(200, json!({"blockID": "00".repeat(32), "block_header": header}).to_string())
    });

    let found = gaps(endpoints.iter().next().unwrap(), &settings, Service::Relayer).await;
    assert_eq!((found[0].supported, found[0].required), (Some(false), true));
    assert!(found[0].detail.contains("openHistoryQueryWhenLiteFN"));
}
