//! Bad input: each is refused with a problem document that names the field.

use quorate_cluster_testkit::cluster::now_ms;
use serde_json::json;

use super::{JSON, MACHINE, Served, anonymous, call, serve, submission, token};

const SUBMIT: &str = "/v1/requests";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_input_is_refused_with_the_name_of_its_field() {
    let served = serve("tls = \"none\"\ncors_origins = [\"https://app.test\"]");
    served.cluster.install_policy(&served.running).await;
    tokens(&served).await;
    members(&served).await;
    bodies(&served).await;
    targets(&served).await;
    origins(&served).await;
    assert_eq!(served.get(MACHINE, SUBMIT).await.ok()["items"], json!([]));
}

async fn tokens(served: &Served) {
    let (good, soon) = (["c-test", MACHINE, "GET", SUBMIT], now_ms() + 100_000);
    let valid = token(good, soon, b"");
    served.send(&anonymous("GET", SUBMIT, &valid, b"")).await.ok();
    for header in [
        token(["c-other", MACHINE, "GET", SUBMIT], soon, b""),
        token(["c-test", "mallory", "GET", SUBMIT], soon, b""),
        token(["c-test", MACHINE, "POST", SUBMIT], soon, b""),
        token(["c-test", MACHINE, "GET", "/v1/requests?limit=1"], soon, b""),
        token(good, soon, b"{}"),
        token(good, now_ms() - 5_000, b""),
        token(good, soon + 600_000, b""),
        valid.replace(MACHINE, "alice"),
        valid.replace(&soon.to_string(), &(soon + 1).to_string()),
        valid.replace("Quorate", "Bearer"),
        "Authorization: Quorate ...\r\n".to_owned(),
    ] {
        let answer = served.send(&anonymous("GET", SUBMIT, &header, b"")).await;
        answer.refused(401, "Authorization");
        assert_eq!(answer.header("www-authenticate"), Some("Quorate"));
    }
}

async fn members(served: &Served) {
    let good = submission(&served.cluster.intent(1, 1));
    for (member, value) in [
        ("amount", json!(1)),
        ("created_ms", json!("1")),
        ("created_ms", json!(-1)),
        ("created_ms", json!(1.5)),
        ("expires_ms", json!(1)),
        ("idempotency_key", json!("")),
        ("key_id", json!("00")),
        ("note", json!(null)),
        ("note", json!("to \u{202e}ecila")),
        ("note", json!("x".repeat(257))),
        ("raw_tx", json!("0x00")),
        ("raw_tx", json!("")),
        ("wallet", json!("<b>hot</b>")),
    ] {
        let mut body = good.clone();
        body["intent"][member] = value;
        served.post(MACHINE, SUBMIT, &body).await.refused(400, &format!("intent.{member}"));
    }
    let mut body = good;
    body["intent"].as_object_mut().expect("an object").remove("idempotency_key");
    served.post(MACHINE, SUBMIT, &body).await.refused(400, "intent.idempotency_key");
}

async fn bodies(served: &Served) {
    let large = vec![b' '; 2560 * 1024 + 1];
    let cases: [(&str, &[u8], u16, &str); 14] = [
        (JSON, b"", 400, "body"),
        (JSON, b"{", 400, "body"),
        (JSON, b"[[]]", 400, "body"),
        (JSON, br#"{"statements":[]} x"#, 400, "body"),
        (JSON, b"\xff\xfe{\0}\0", 400, "body"),
        (JSON, b"\xef\xbb\xbf{}\r\n", 400, "statements"),
        (JSON, br#"{"statements":[],"statements":[]}"#, 400, "statements"),
        (JSON, br#"{"statements":["00"]}"#, 400, "statements"),
        (JSON, br#"{"statements":["00",7]}"#, 400, "statements[1]"),
        (JSON, br#"{"\u202e\u001b":1}"#, 400, r"\u{202e}\u{1b}"),
        (JSON, &large, 413, "body"),
        ("Content-Type: text/plain\r\n", b"{}", 415, "Content-Type"),
        ("Content-Type: application/json; charset=utf-16\r\n", b"{}", 415, "Content-Type"),
        ("Content-Encoding: gzip\r\n", b"{}", 415, "Content-Encoding"),
    ];
    for (headers, body, status, field) in cases {
        served
            .send(&call(MACHINE, "POST", "/v1/freeze", headers, body))
            .await
            .refused(status, field);
    }
    let head = String::from_utf8(call(MACHINE, "POST", SUBMIT, JSON, b"")).expect("text");
    let head = head.replace("Content-Length: 0", "Transfer-Encoding: chunked");
    let head = format!("{head}{:x}\r\n", large.len());
    served.send(&[head.as_bytes(), &large].concat()).await.refused(413, "body");
}

async fn targets(served: &Served) {
    let long = "x".repeat(17_000);
    for (target, status, field) in [
        ("/v1/requests?colour=red", 400, "colour"),
        ("/v1/requests?limit=1&limit=2", 400, "limit"),
        ("/v1/requests?limit=501", 400, "limit"),
        ("/v1/requests?state=paid", 400, "state"),
        ("/v1/requests?wallet=%ff", 400, "wallet"),
        ("/v1/requests?cursor=00", 400, "cursor"),
        ("/v1/requests?from_ms=2&until_ms=1", 400, "until_ms"),
        ("/v1/payments?min_amount=1.5", 400, "min_amount"),
        ("/v1/payments?min_amount=2&max_amount=1", 400, "max_amount"),
        ("/v1/requests/00", 400, "id"),
        ("/v1/requests/%ff", 400, "target"),
        ("/v1/wallets/cold", 404, "id"),
        ("/v1/wallets/hot/addresses", 404, ""),
        ("/v1/wallets/hot/deposit-addresses", 404, ""),
        ("/v1/nothing", 404, ""),
        (&format!("/v1/{long}"), 414, "target"),
    ] {
        served.get(MACHINE, target).await.refused(status, field);
    }
    let answer = served.get(MACHINE, "/v1/freeze").await;
    answer.refused(405, "");
    assert_eq!(answer.header("allow"), Some("POST"));
    assert_eq!(answer.header("x-content-type-options"), Some("nosniff"));
    served
        .send(&anonymous("GET", SUBMIT, &format!("X: {long}\r\n"), b""))
        .await
        .refused(431, "headers");
}

async fn origins(served: &Served) {
    served.send(b"GET / HTTP/1.1\r\nHost: clone.test\r\n\r\n").await.refused(421, "Host");
    served.send(b"GET / HTTP/1.1\r\n\r\n").await.refused(400, "Host");
    let (listed, allows) = ("Origin: https://app.test\r\n", "access-control-allow-origin");
    for (method, status) in [("OPTIONS", 204), ("GET", 401)] {
        let answer = served.send(&anonymous(method, SUBMIT, listed, b"")).await;
        assert_eq!((answer.status, answer.header(allows)), (status, Some("https://app.test")));
        let answer = served
            .send(&call(MACHINE, method, SUBMIT, "Origin: https://clone.test\r\n", b""))
            .await;
        answer.refused(403, "Origin");
        assert_eq!(answer.header(allows), None);
    }
    let page = served.send(&anonymous("GET", "/", listed, b"")).await;
    assert_eq!(page.header(allows), None, "the console is for no other origin");
}
