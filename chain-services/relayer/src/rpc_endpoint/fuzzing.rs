//! Runs a request body up to the bytes that the cluster would sign, for the fuzz target.
#![expect(clippy::expect_used, reason = "a panic is a finding")]

use alloy_consensus::{
    Transaction, TxEip1559, TxEip2930, TxLegacy, private::alloy_rlp::Decodable as _,
};
use alloy_primitives::{Address, Bytes, utils::eip191_message};
use alloy_rpc_types_eth::TransactionRequest;
use hyper::body::Buf as _;
use quorate_chain_access::rpc::scripted;
use quorate_client::admin::Wallet;
use quorate_policy::{chain::Family, message::is_message};
use serde_json::json;

use super::{
    message::MessageCall,
    protocol::{Answer, Call, CallError, respond},
    transaction::TransactionCall,
    upstream::Upstream,
};

const CHAIN_ID: u64 = 1;

/// Returns the response to a body. Every call is answered with its unsigned message or transaction.
///
/// # Panics
/// If a text or a transaction differs from its call, or a message becomes a transaction.
#[must_use]
pub fn fuzz_calls(body: &[u8], wallet: &Wallet) -> Option<Vec<u8>> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().start_paused(true).build().expect("a runtime");
    runtime.block_on(async {
        let (_, endpoints) = scripted::chain("ethereum:1", &[1_000], |_, method, _| {
            let is_block = method == "eth_getBlockByNumber";
            let result = if is_block { json!({"baseFeePerGas": "0x7"}) } else { json!("0x5208") };
            scripted::reply(200, json!({"jsonrpc": "2.0", "id": 1, "result": result}).to_string())
        });
        let upstream = Upstream::with_endpoints(endpoints);
        let response = respond(body, |call| build(call, wallet, &upstream)).await;
        response.map(|response| response.chunk().to_vec())
    })
}

async fn build(call: Call, wallet: &Wallet, upstream: &Upstream) -> Result<Answer, CallError> {
    let Some(message) = MessageCall::new(&call)? else {
        return build_transaction(call, upstream).await;
    };
    let from: Address = call.param((call.method == "personal_sign").into(), "address")?;
    assert_eq!(message.from, from);
    let bytes = message.unsigned(wallet)?;
    assert!(is_message(Family::Ethereum, &bytes), "a message became a transaction");
    if call.method != "eth_signTypedData_v4" {
        let data: String = call.param((call.method == "eth_sign").into(), "data")?;
        let given =
            if data.starts_with("0x") { data.parse() } else { Ok(Bytes::from(data.into_bytes())) };
        assert_eq!(bytes, eip191_message(given.expect("hexadecimal")));
    }
    Answer::of(&Bytes::from(bytes))
}

async fn build_transaction(call: Call, upstream: &Upstream) -> Result<Answer, CallError> {
    let request: TransactionRequest = call.param(0, "transaction")?;
    let checked = TransactionCall::new(request.clone(), CHAIN_ID)?;
    let bytes = checked.unsigned(upstream, checked.nonce.unwrap_or_default()).await?;
    match bytes.split_first() {
        Some((1, mut rlp)) => compare(&request, &TxEip2930::decode(&mut rlp).expect("RLP")),
        Some((2, mut rlp)) => compare(&request, &TxEip1559::decode(&mut rlp).expect("RLP")),
        _ => compare(&request, &TxLegacy::decode(&mut bytes.as_slice()).expect("RLP")),
    }
    Answer::of(&Bytes::from(bytes))
}

fn compare(given: &TransactionRequest, built: &dyn Transaction) {
    assert_eq!(built.chain_id(), given.chain_id.or(Some(CHAIN_ID)));
    assert_eq!((Some(built.kind()), built.value()), (given.to, given.value.unwrap_or_default()));
    assert_eq!(*built.input(), given.input.input().cloned().unwrap_or_default());
    let access_list = built.access_list().cloned().unwrap_or_default();
    assert_eq!(access_list, given.access_list.clone().unwrap_or_default());
    for (name, given, built) in [
        ("nonce", given.nonce.map(u128::from), Some(built.nonce().into())),
        ("gas", given.gas.map(u128::from), Some(built.gas_limit().into())),
        ("gasPrice", given.gas_price, built.gas_price()),
        ("maxFeePerGas", given.max_fee_per_gas, Some(built.max_fee_per_gas())),
        ("maxPriorityFeePerGas", given.max_priority_fee_per_gas, built.max_priority_fee_per_gas()),
    ] {
        assert!(given.is_none() || given == built, "{name} changed from {given:?} to {built:?}");
    }
}
