//! Access checks and the JSON-RPC envelope. The end-to-end tests cover signing and sending.

mod journal;

use hyper::{Request, body::Buf as _};
use serde_json::{Value, json};

use super::{
    http::{admit, check_settings},
    protocol::{Answer, Call, respond},
    transaction::TransactionCall,
};

const TOKEN: &str = "0123456789abcdef0123456789abcdef";

#[test]
fn only_local_programs_with_the_token_are_admitted() {
    let status = |path: &str, headers: &[(&str, &str)]| {
        let request =
            headers.iter().fold(Request::post(path), |it, (name, value)| it.header(*name, *value));
        admit(&request.body(()).unwrap(), TOKEN)
            .map_or_else(|(status, _)| status.as_u16(), |()| 200)
    };
    let (path, bearer) = (format!("/{TOKEN}"), format!("Bearer {TOKEN}"));
    for host in ["127.0.0.1:8545", "LOCALHOST", "[::1]:8545"] {
        assert_eq!(status(&path, &[("host", host)]), 200, "{host}");
    }
    for host in ["wallet.test", "localhost.wallet.test", "127.0.0.1.test", "a@localhost", ""] {
        assert_eq!(status(&path, &[("host", host)]), 403, "{host}");
    }
    let host = ("host", "localhost");
    assert_eq!(status(&path, &[]), 403);
    assert_eq!(status(&path, &[host, ("origin", "null")]), 403);
    assert_eq!(status("/", &[host, ("authorization", &bearer)]), 200);
    for path in ["/", "/0123", &format!("{path}0")] {
        assert_eq!(status(path, &[host]), 401, "{path}");
    }
}

#[test]
fn exposed_addresses_and_short_tokens_are_refused() {
    assert!(check_settings("127.0.0.1:0".parse().unwrap(), TOKEN).is_ok());
    assert!(check_settings("0.0.0.0:0".parse().unwrap(), TOKEN).is_err());
    assert!(check_settings("127.0.0.1:0".parse().unwrap(), "").is_err());
}

#[tokio::test]
async fn batches_and_malformed_calls_follow_json_rpc() {
    let answer = async |body: &str| {
        let text = respond(body.as_bytes(), |call: Call| async move { Answer::of(&call.method) });
        text.await.map_or(Value::Null, |text| serde_json::from_slice(text.chunk()).unwrap())
    };
    assert_eq!(answer("{").await["error"]["code"], -32700);
    for body in ["[]", "1", r#"{"id":1,"method":"m"}"#, r#"{"jsonrpc":"2.0","id":[],"method":"m"}"#]
    {
        assert_eq!(answer(body).await["error"]["code"], -32600, "{body}");
    }
    let notification = r#"{"jsonrpc":"2.0","method":"n"}"#;
    assert_eq!(answer(notification).await, Value::Null);
    let call = r#"{"jsonrpc":"2.0","id":"a","method":"m"}"#;
    let batch = answer(&format!("[{call},{notification},7]")).await;
    assert_eq!(batch[0], json!({"jsonrpc": "2.0", "id": "a", "result": "m"}));
    assert_eq!((&batch[1]["error"]["code"], &batch[2]), (&json!(-32600), &Value::Null));
    assert_eq!(answer(&format!("[{}]", [call; 101].join(","))).await["error"]["code"], -32600);
}

#[test]
fn unsupported_and_contradictory_transactions_are_refused() {
    let code = |extra: Value| {
        let address = format!("0x{}", "11".repeat(20));
        let mut fields = json!({"from": address, "to": address});
        fields.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
        TransactionCall::new(serde_json::from_value(fields).unwrap(), 1).err().map(|it| it.code)
    };
    assert_eq!(code(json!({"input": "0x01", "data": "0x01", "chainId": "0x1"})), None);
    for unsupported in
        [json!({"to": null}), json!({"type": "0x3"}), json!({"authorizationList": []})]
    {
        assert_eq!(code(unsupported), Some(4200));
    }
    for invalid in [
        json!({"chainId": "0x2"}),
        json!({"input": "0x01", "data": "0x02"}),
        json!({"gasPrice": "0x1", "maxFeePerGas": "0x1"}),
    ] {
        assert_eq!(code(invalid), Some(-32602));
    }
}
