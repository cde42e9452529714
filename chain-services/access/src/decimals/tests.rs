//! Decimals from endpoints that lie or fail, and from contracts that report none.

use std::{
    assert_matches,
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering},
    },
};

use quorate_policy::chain::Address;
use serde_json::{Value, json};

use super::*;
use crate::{
    rpc::scripted::{self, reply},
    scripted_chain::{account, job},
};

const TOKEN: Asset = Asset::Erc20([7; 20]);
const SENDER: Address = Address::Ethereum([1; 20]);
/// The selector of `decimals()`.
const SELECTOR: &str = "313ce567";

fn word(number: u16) -> String {
    format!("{number:064x}")
}

/// Reads the token from three EVM endpoints with these answers, of which two must agree.
async fn read_from(answers: [Value; 3]) -> Result<Option<u8>, RpcError> {
    let (settings, endpoints) =
        scripted::chain("ethereum:1", &[100; 3], move |endpoint, method, params| {
            if method == "eth_blockNumber" {
                return reply(200, json!({"result": "0x64"}).to_string());
            }
            assert!(params.to_string().contains(SELECTOR), "{params}");
            reply(200, answers[endpoint].to_string())
        });
    read(&endpoints, settings.chain, TOKEN).await
}

fn job_with(asset: Asset, decimals: u8) -> Job {
    Job { unit: Some(("USDC".to_owned(), decimals)), ..job(asset, SENDER, 0) }
}

#[tokio::test(start_paused = true)]
async fn only_a_quorum_decides_a_tokens_decimals() {
    let says = |number| json!({"result": format!("0x{}", word(number))});
    let reverts = || json!({"error": {"code": 3, "message": "execution reverted"}});
    let fails = || json!({"error": {"code": -32_000, "message": "header not found"}});
    let no_code = || json!({"result": "0x"});

    assert_eq!(read_from([says(8), says(6), says(6)]).await, Ok(Some(6)));
    assert_eq!(read_from([reverts(), says(6), says(6)]).await, Ok(Some(6)));
    assert_eq!(read_from([says(6), reverts(), no_code()]).await, Ok(None));
    assert_eq!(read_from([says(262), says(262), says(262)]).await, Ok(None));
    assert_matches!(read_from([says(8), says(6), reverts()]).await, Err(RpcError::Disagreement(_)));
    assert_matches!(read_from([says(8), fails(), fails()]).await, Err(_));
}

#[tokio::test]
async fn a_token_is_blocked_from_its_deployment_and_other_assets_are_not() {
    // Zero stands for an address without code.
    let on_chain = Arc::new(AtomicU8::new(0));
    let reported = Arc::clone(&on_chain);
    let script = move |method: &str, _: &Value| match (method, reported.load(Ordering::Relaxed)) {
        ("eth_blockNumber", _) => json!("0x64"),
        (_, 0) => json!("0x"),
        (_, decimals) => json!(format!("0x{}", word(decimals.into()))),
    };
    let account = account("ethereum:1", (SENDER, &[]), script).await;
    let jobs = [job_with(Asset::Native, 18), job_with(TOKEN, 8), job(TOKEN, SENDER, 0)];
    assert_eq!(blocked_jobs(&account, &jobs).await, []);

    on_chain.store(6, Ordering::Relaxed);
    let detail = "USDC has 6 decimals on the chain, but 8 in the policy".to_owned();
    let expected = Blocked { id: jobs[1].id, problem: Problem::WrongDecimals, detail };
    assert_eq!(blocked_jobs(&account, &jobs).await, [expected]);
    assert_eq!(blocked_jobs(&account, &[job_with(TOKEN, 6)]).await, []);
}

#[tokio::test]
async fn a_token_whose_decimals_cannot_be_read_is_blocked() {
    let script = |_: &str, _: &Value| json!({"code": -32_601, "message": "method not found"});
    let account = account("ethereum:1", (SENDER, &[]), script).await;
    let blocked = blocked_jobs(&account, &[job_with(Asset::Native, 18), job_with(TOKEN, 6)]).await;
    assert_matches!(blocked[..], [Blocked { problem: Problem::RpcUnavailable, .. }]);
}

#[tokio::test]
async fn a_tron_token_is_compared_too() {
    let token = Asset::parse("trc20:TR7NHqjeKQxGTCi8q8ZY4pL8otSzgjLj6t").unwrap();
    let problems = async |answer: Value, in_policy| {
        let script = move |_: &str, body: &Value| {
            assert_eq!(body["data"], SELECTOR);
            answer.clone()
        };
        let account = account("tron:nile", (SENDER, &[]), script).await;
        let blocked = blocked_jobs(&account, &[job_with(token, in_policy)]).await;
        Vec::from_iter(blocked.iter().map(|blocked| blocked.problem))
    };

    let six = json!({"result": {"result": true}, "constant_result": [word(6)]});
    assert_eq!(problems(six.clone(), 6).await, []);
    assert_eq!(problems(six, 8).await, [Problem::WrongDecimals]);

    let failure = |message: &str| json!({"result": {"code": "CONTRACT_VALIDATE_ERROR", "message": hex::encode(message)}});
    assert_eq!(problems(failure("REVERT opcode executed"), 8).await, []);
    let refusal = failure("this node does not support constant");
    assert_eq!(problems(refusal, 8).await, [Problem::RpcUnavailable]);
}
