//! The classes of errors, and the bounds on responses.

use std::{io::Write as _, sync::Arc};

use flate2::{Compression, write::GzEncoder};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::rpc::{
    ErrorClass::{self, *},
    scripted::{self, reply},
};

const EVM: &str = "ethereum:1";
const BITCOIN: &str = "bitcoin:regtest";
const SOLANA: &str = "solana:devnet";
const TRON: &str = "tron:nile";

fn error(code: i64, message: &str) -> String {
    json!({"error": {"code": code, "message": message}}).to_string()
}

async fn outcome(chain: &str, status: u16, body: impl Into<Vec<u8>>) -> Result<Value, ErrorClass> {
    let body = body.into();
    let (_, endpoints) = scripted::chain(chain, &[10], move |_, _, _| reply(status, body.clone()));
    let answer = match chain {
        TRON => endpoints.all[0].post("wallet/read", &json!({})).await,
        _ => endpoints.all[0].call("read", json!([])).await,
    };
    answer.map_err(|it| it.class())
}

#[tokio::test(start_paused = true)]
async fn similar_errors_get_their_own_classes() {
    for (chain, status, code, message, expected) in [
        (EVM, 200, 3, "execution reverted: rate limit, already known", Reverted),
        (EVM, 200, -32000, "header not found", Unavailable),
        (EVM, 200, -32000, "invalid block range params", Unavailable),
        (EVM, 200, -32000, "unknown transaction type", Unavailable),
        (EVM, 200, -32000, "Known transaction", Duplicate),
        (EVM, 200, -32000, "replacement transaction underpriced", ReplacementUnderpriced),
        (EVM, 200, -32000, "transaction gas price below minimum", Underpriced),
        (EVM, 200, -32000, "intrinsic gas too low", GasTooLow),
        (EVM, 200, -32000, "gapped-nonce tx from delegated accounts", PoolLimit),
        (EVM, 200, -32005, "query returned more than 10000 results", TooLarge),
        (EVM, 200, -32005, "daily request count exceeded, request rate limited", RateLimited),
        (EVM, 429, -32005, "try a smaller range", RateLimited),
        (EVM, 402, -32000, "Payment Required", RateLimited),
        (EVM, 413, -32614, "eth_getLogs is limited to a 10,000 range", TooLarge),
        (EVM, 200, -32000, "transaction type not supported", Unsupported),
        (EVM, 403, -32601, "", Unsupported),
        (EVM, 200, 4444, "pruned history unavailable", Pruned),
        (BITCOIN, 500, -26, "mempool min fee not met", Underpriced),
        (BITCOIN, 500, -26, "insufficient fee", ReplacementUnderpriced),
        (BITCOIN, 500, -26, "dust", InvalidTransaction),
        (BITCOIN, 500, -8, "Scan already in progress", Busy),
        (BITCOIN, 404, -32601, "Method not found", Unsupported),
        (SOLANA, 200, -32005, "Node is behind by 42 slots", Unavailable),
        (SOLANA, 200, -32007, "20/second request limit reached", RateLimited),
        (SOLANA, 200, -32007, "Slot 1 was skipped, or missing due to ledger jump", NotFound),
    ] {
        assert_eq!(outcome(chain, status, error(code, message)).await, Err(expected), "{message}");
    }
    let processed = r#"{"error": {"code": -32002, "data": {"err": "AlreadyProcessed"}}}"#;
    assert_eq!(outcome(SOLANA, 200, processed).await, Err(Duplicate));
    let suspended = r#"{"Error": "the query server is suspended for 5 s"}"#;
    assert_eq!(outcome(TRON, 403, suspended).await, Err(RateLimited));
    assert_eq!(outcome(TRON, 200, r#"{"Error": null}"#).await, Err(Unavailable));
    assert_eq!(outcome(TRON, 200, "[{}]").await, Ok(json!([{}])));
}

#[tokio::test(start_paused = true)]
async fn only_a_quorum_decides_the_class_of_a_rejection() {
    let (cheap, full, limit) = ("transaction underpriced", "txpool is full", "rate limit");
    for (messages, expected) in [
        ([cheap, cheap, full], Underpriced),
        ([full, full, cheap], PoolLimit),
        ([cheap, full, limit], Unavailable),
        ([cheap, limit, limit], RateLimited),
    ] {
        let script = move |index: usize, _: &str, _: &Value| reply(200, error(-1, messages[index]));
        let (_, endpoints) = scripted::chain(EVM, &[10; 3], script);
        let sent = endpoints.any(|it| async move { it.call::<Value>("send", json!([])).await });
        assert_eq!(sent.await.unwrap_err().class(), expected, "{messages:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_pruned_endpoint_gives_way_to_another() {
    let bodies = [error(4444, ""), json!({"result": 7}).to_string()];
    let (_, endpoints) = scripted::chain(EVM, &[10; 2], move |n, _, _| reply(200, &*bodies[n]));
    assert_eq!(endpoints.first(|it| async move { it.call("read", json!([])).await }).await, Ok(7));
}

/// Reads from endpoints that lack the block for these numbers of calls. Returns the result, and the
/// calls that each endpoint received.
async fn read_while_behind(failures: &'static [usize]) -> (Option<u64>, Vec<usize>) {
    let calls = Arc::new(Mutex::new(vec![0_usize; failures.len()]));
    let counted = Arc::clone(&calls);
    let script = move |index: usize, _: &str, _: &Value| {
        let mut calls = counted.lock();
        calls[index] = calls[index].saturating_add(1);
        if calls[index] <= failures[index] {
            return reply(200, error(-32000, "header not found"));
        }
        reply(200, json!({"result": 7}).to_string())
    };

    let (_, endpoints) = scripted::chain(EVM, &vec![10; failures.len()], script);
    let answer = endpoints.ranked(|it| async move { it.call("read", json!([])).await }).await;
    (answer.ok(), calls.lock().clone())
}

#[tokio::test(start_paused = true)]
async fn an_endpoint_that_is_behind_is_asked_again_only_while_answers_are_short() {
    assert_eq!(read_while_behind(&[2]).await, (Some(7), vec![3]));
    assert_eq!(read_while_behind(&[9]).await, (None, vec![3]));
    assert_eq!(read_while_behind(&[0, 9, 9]).await, (None, vec![1, 3, 3]));

    let (answer, calls) = read_while_behind(&[0, 0, 9]).await;
    assert_eq!(answer, Some(7));
    assert!(calls[2] < 3, "{calls:?}");
}

#[tokio::test(start_paused = true)]
async fn a_rejected_broadcast_is_not_repeated() {
    let messages = Mutex::new(["internal error", "already known"].into_iter());
    let script = move |_: usize, _: &str, _: &Value| {
        reply(200, error(-32000, messages.lock().next().unwrap()))
    };

    let (_, endpoints) = scripted::chain(EVM, &[10], script);
    let sent = endpoints.any(|it| async move { it.call::<Value>("send", json!([])).await });
    assert_eq!(sent.await.unwrap_err().class(), Unavailable);
}

#[tokio::test(start_paused = true)]
async fn gzip_is_inflated_within_the_bound() {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(br#"{"result": 7}"#).unwrap();
    let mut add_spaces = || {
        encoder.write_all(&vec![b' '; 64 << 10]).and_then(|()| encoder.flush()).unwrap();
        encoder.get_ref().len()
    };
    let (start, end) = (add_spaces(), add_spaces());
    let whole = encoder.finish().unwrap();
    assert_eq!(outcome(EVM, 200, whole.clone()).await, Ok(json!(7)));
    assert_eq!(outcome(EVM, 200, &whole[..end]).await, Err(Unavailable));

    // A flushed block can be repeated, here to a gibibyte.
    let bomb = [&whole[..start], &whole[start..end].repeat(1 << 14)].concat();
    assert_eq!(outcome(EVM, 200, bomb).await, Err(TooLarge));
}

#[tokio::test(start_paused = true)]
async fn a_body_that_grows_when_parsed_is_refused() {
    let objects = r#"{"":0},"#.repeat(400_000);
    assert_eq!(outcome(EVM, 200, format!(r#"{{"result": [{objects}0]}}"#)).await, Err(TooLarge));
    // A sender chooses the text of a memo, so that must not make a block unreadable.
    let memo = json!({"result": format!("\"{}", "{".repeat(500_000))});
    assert!(outcome(EVM, 200, memo.to_string()).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn the_data_of_an_error_holds_no_api_key() {
    let body = json!({"error": {"code": 1, "data": {"path": scripted::API_KEY}}}).to_string();
    let (_, endpoints) = scripted::chain(EVM, &[10], move |_, _, _| reply(200, &*body));
    let error = format!("{:?}", endpoints.all[0].call::<Value>("read", json!([])).await);
    assert!(error.contains("path") && !error.contains(scripted::API_KEY), "{error}");
}
