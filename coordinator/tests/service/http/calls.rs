//! The API's operations, for admitted callers.

use ed25519_dalek::{Signature, VerifyingKey};
use quorate_cluster_testkit::people::common;
use quorate_policy::{
    approval::Decision,
    document::PolicyHash,
    intent::Intent,
    statement::{KeyRef, PolicyConsent, Retire, Retirement, Statement, Suspend, Unfreeze},
};
use quorate_proto::v1::{self, operator_client::OperatorClient};
use quorate_testkit::edit::EditText as _;
use quorate_tls::identity::Role;
use serde_json::{Value, json};

use super::{MACHINE, Served, anonymous, call, serve, submission};
use crate::service::{
    cluster::{LOOKS, cancellation, freeze, sign, vote},
    node::{Node, Script, connect_all, wait_connected},
};

const OPERATOR: &str = "erin";

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

fn path(intent: &Intent) -> String {
    format!("/v1/requests/{}", hex::encode(intent.digest()))
}

/// Collects one member of every item of a list, over all of its pages.
async fn all(served: &Served, target: &str, member: &str) -> Vec<Value> {
    let (mut found, mut next) = (Vec::new(), target.to_owned());
    loop {
        let page = served.get(OPERATOR, &next).await.ok();
        let items = page["items"].as_array().expect("a list");
        found.extend(items.iter().map(|item| item[member].clone()));
        match page.get("next_cursor") {
            Some(cursor) => next = format!("{target}&cursor={}", text(cursor)),
            None => return found,
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backend_and_its_approvers_need_only_http() {
    let served = serve("tls = \"none\"\noperators = [\"erin\"]");
    let policy = served.cluster.install_policy(&served.running).await;
    let _nodes = connect_all(&served.cluster, &served.running, [Script::Honest; 3]).await;
    pay(&served).await;
    approve_and_cancel(&served, &policy).await;
    list(&served).await;
    operate(&served).await;
    retire(&served).await;
    order(&served).await;
}

async fn pay(served: &Served) {
    let intent = served.cluster.intent(1, 1_000);
    let body = submission(&intent);
    let explained = served.post(MACHINE, "/v1/requests/explain", &body).await;
    assert_eq!(explained.ok()["state"], "approved");
    served.get(MACHINE, &path(&intent)).await.refused(404, "");

    let paid = served.post(MACHINE, "/v1/requests", &body).await.ok();
    let signature = hex::decode(text(&paid["signatures"][0])).expect("hex");
    let signature = Signature::from_slice(&signature).expect("64 bytes");
    let key = VerifyingKey::from_bytes(&served.cluster.wallet_key()).expect("a key");
    key.verify_strict(&intent.raw_tx, &signature).expect("verifies");
    let wallet = served.get(MACHINE, "/v1/wallets/h%6Ft").await.ok();
    assert_eq!(wallet["key"]["public_key"], hex::encode(key));
    assert_eq!(wallet.get("children"), None);

    let again = served.post(MACHINE, "/v1/requests", &body).await.ok();
    assert_eq!(again["signed_tx"], paid["signed_tx"]);
    let query = v1::RequestQuery { request_id: intent.digest().to_vec().into() };
    let mut grpc = served.cluster.client(&served.running).await;
    let same = grpc.get_request(query).await.expect("known").into_inner();
    assert_eq!(paid["signed_tx"], hex::encode(same.signed_tx));

    let other = submission(&served.cluster.intent(1, 2_000));
    let conflict = served.post(MACHINE, "/v1/requests", &other).await;
    assert_eq!(conflict.refused(409, "intent.idempotency_key")["request"], paid["id"]);

    // A valid token alone moves no money.
    let mut unsigned = submission(&served.cluster.intent(9, 1_000));
    unsigned["signature"] = body["signature"].clone();
    served.post(MACHINE, "/v1/requests", &unsigned).await.refused(403, "");
}

async fn approve_and_cancel(served: &Served, policy: &PolicyHash) {
    let intent = served.cluster.intent(2, 5_000_000);
    let at = path(&intent);
    let waits = served.post(MACHINE, "/v1/requests", &submission(&intent)).await.ok();
    assert_eq!(waits["needs"]["groups"][0]["candidates"], json!(["alice"]));
    let unchanged = served.get(MACHINE, &format!("{at}?wait_ms=1")).await.ok();
    assert_eq!(unchanged["state"], "announced");

    let (mut for_end, mut for_change) = (served.connect().await, served.connect().await);
    let target = format!("{at}?wait_ms=25000");
    for_end.write(&call(MACHINE, "GET", &target, "", b"")).await;
    let target = format!("{target}&revision={}", text(&unchanged["revision"]));
    for_change.write(&call(MACHINE, "GET", &target, "", b"")).await;

    let lines: Vec<String> = serde_json::from_value(waits["lines"].clone()).expect("lines");
    let over = |lines| json!({ "statement": hex::encode(vote("alice", &intent, policy, Decision::Approve, lines)) });
    let target = format!("{at}/approve");
    let stale = served.post("alice", &target, &over(&lines[1..])).await;
    assert_eq!(stale.refused(409, "")["action"], "fix");
    served.post("alice", &target, &over(&lines)).await.ok();
    let changed = for_change.read().await.expect("an answer").ok();
    assert_ne!(changed["revision"], unchanged["revision"]);
    assert_eq!(for_end.read().await.expect("an answer").ok()["state"], "released");

    let intent = served.cluster.intent(3, 6_000_000);
    served.post(MACHINE, "/v1/requests", &submission(&intent)).await.ok();
    let body = json!({ "statement": hex::encode(cancellation(MACHINE, intent.digest())) });
    let cancelled = served.post(MACHINE, &format!("{}/cancel", path(&intent)), &body).await;
    assert_eq!(cancelled.ok()["state"], "cancelled");
}

async fn list(served: &Served) {
    let names = |target| all(served, target, "idempotency_key");
    assert_eq!(names("/v1/requests?limit=1").await, ["pay-3", "pay-2", "pay-1"]);
    assert_eq!(names("/v1/requests?state=cancelled&wallet=hot").await, ["pay-3"]);
    assert_eq!(
        names("/v1/payments?limit=1&asset=native&min_amount=1001").await,
        ["pay-3", "pay-2"]
    );
    let found = all(served, "/v1/payments?max_amount=1000", "transfers").await;
    assert_eq!(found[0][0]["amount"], "1000");
    assert_eq!(all(served, "/v1/nodes?limit=2", "index").await, [1, 2, 3]);
    assert_eq!(all(served, "/v1/wallets?limit=1", "id").await, ["hot"]);
    let numbers = all(served, "/v1/audit?limit=3&after_seq=2", "seq").await;
    assert!(
        numbers.len() > 6 && numbers.iter().zip(3..).all(|(found, due)| *found == due),
        "{numbers:?}"
    );
}

async fn operate(served: &Served) {
    let drained = served.post(OPERATOR, "/v1/nodes/3/drain", &json!({ "drained": true })).await;
    assert_eq!(drained.ok()["drained"], true);

    let active = served.get(MACHINE, "/v1/policies/active").await.ok();
    let version = format!("version = 2\nprev_hash = {}", active["hash"]);
    let document = text(&active["document"]).edit("version = 1", &version);
    // With this quorum, one signature leaves a key operation waiting.
    let loosen = "loosen = { quorum = [";
    let document = document.edit(loosen, &format!("{loosen}{{ group = \"treasury\", min = 1 }}, "));
    // A key that a wallet uses cannot be retired.
    let key_id = hex::encode(served.cluster.shares[0].public().key_id().as_bytes());
    let document = document.edit(&key_id, &"77".repeat(32));
    let consent = sign(&Statement::Policy(PolicyConsent {
        common: common(OPERATOR),
        policy_id: "main".into(),
        version: 2,
        policy: *PolicyHash::of(document.as_bytes()).as_bytes(),
    }));
    let body = json!({ "document": document, "signatures": [hex::encode(&consent)] });
    served.post(MACHINE, "/v1/policies", &body).await.refused(403, "");
    assert_eq!(served.post(OPERATOR, "/v1/policies/explain", &body).await.ok()["version"], 2);
    served.get(MACHINE, "/v1/policies/2").await.refused(404, "");
    let install =
        v1::InstallPolicy { document: document.clone().into(), signatures: vec![consent] };
    served.cluster.certify(&served.running, install).await;
    served.post(OPERATOR, "/v1/policies", &body).await.ok();
    assert_eq!(served.get(MACHINE, "/v1/policies/2").await.ok()["document"], document);
}

/// Checks a wallet with the range `m/1/5-7` and a delay of two hours.
async fn read_range_and_delay(served: &Served) {
    let wallet = served.get(MACHINE, "/v1/wallets/hot").await.ok();
    let children = json!({ "parent_path": [1], "first": 5, "last": 7 });
    assert_eq!(wallet["children"], children);
    assert_eq!(all(served, "/v1/wallets?limit=1", "children").await, [children]);
    assert_eq!(wallet["delays"], json!([{ "delay_ms": 7_200_000, "initiators": [MACHINE] }]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_ignores_the_suffix_gets_no_range() {
    let served = serve("tls = \"none\"");
    let policy = served.cluster.policy().edit("max_fee =", "children = \"m/1/5-7/0/2\"\nmax_fee =");
    served.cluster.install(&served.running, policy, 1).await;

    let wallet = served.get(MACHINE, "/v1/wallets/hot").await.ok();
    let range = json!({ "parent_path": [1], "first": 5, "last": 7, "suffix": [0, 2] });
    assert_eq!((wallet.get("children"), &wallet["suffixed_children"]), (None, &range));
}

async fn retire(served: &Served) {
    let mut grpc =
        OperatorClient::new(served.cluster.channel(Role::Operator, &served.running).await);
    let keys = grpc.list_keys(v1::ListKeysQuery {}).await.expect("keys");
    let info = keys.into_inner().keys.remove(0);
    let sharing = info.sharing.expect("active");
    let key = KeyRef {
        key: info.key_id[..].try_into().expect("32 bytes"),
        name: info.name,
        scheme: info.scheme,
        epoch: sharing.epoch,
        attempt: sharing.attempt,
        sharing: sharing.id[..].try_into().expect("32 bytes"),
    };
    for (number, target) in [(1, "/v1/orders"), (2, "/v1/orders"), (3, "/v1/orders/explain")] {
        let matter = Retirement { request: [number; 32], key: key.clone(), reason: "old".into() };
        let statement = sign(&Statement::Retire(Retire { common: common(OPERATOR), matter }));
        let body = json!({ "statements": [hex::encode(statement)] });
        assert_eq!(served.post(OPERATOR, target, &body).await.ok()["state"], "waiting");
    }
    let at = format!("/v1/orders/{}", hex::encode([1; 32]));
    let mut poll = served.connect().await;
    poll.write(&call(OPERATOR, "GET", &format!("{at}?wait_ms=25000"), "", b"")).await;
    served.post(OPERATOR, &format!("{at}/cancel"), &json!({})).await.ok();
    assert_eq!(poll.read().await.expect("an answer").ok()["state"], "cancelled");
    assert_eq!(all(served, "/v1/orders?limit=1", "state").await, ["waiting", "cancelled"]);
}

async fn order(served: &Served) {
    let of = |statement| json!({ "statements": [hex::encode(statement)] });
    let unfreeze = of(sign(&Statement::Unfreeze(Unfreeze { common: common(OPERATOR) })));
    served.post(MACHINE, "/v1/unfreeze", &unfreeze).await.refused(409, "");
    let body = of(freeze(OPERATOR));
    for _ in 0..2 {
        assert_eq!(served.post(MACHINE, "/v1/freeze", &body).await.ok()["frozen"], true);
    }

    let suspend = of(sign(&Statement::Suspend(Suspend {
        common: common(OPERATOR),
        holder: MACHINE.into(),
        suspended: "key".into(),
    })));
    served.post(MACHINE, "/v1/suspend", &suspend).await.ok();
    served.get(MACHINE, "/v1/cluster").await.refused(401, "Authorization");
    assert_eq!(served.get("alice", "/v1/cluster").await.ok()["suspended"][0]["person"], MACHINE);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn budgets_are_listed_for_the_cluster_and_for_a_waiting_request() {
    let served = serve("tls = \"none\"");
    let policy = served.cluster.policy();
    let budget = r#"
[[budget]]
id = "daily"
each = "0.0000015 SOL"
max = "1.5 SOL"
window = "24h"
above = { require = [{ group = "treasury", min = 1 }] }
"#;
    served.cluster.install(&served.running, policy + budget, 1).await;

    let mut nodes = Vec::new();
    for (index, left) in [(1, "0"), (2, "0.75"), (3, "1.5")] {
        nodes.push(Node::connect(&served.cluster, &served.running, index, Script::Keeps).await);
        wait_connected(&served.cluster, &served.running, nodes.len()).await;
        let mut counter = json!({
            "budget": "daily", "bound": "max", "unit": "SOL", "window_ms": 86_400_000, "max": "1.5",
            "used": "0", "left": left, "hard_cap": false, "exceeded": false,
        });
        if index < 3 {
            counter["reduced"] = json!(true);
        }
        let all = served.get(MACHINE, "/v1/budgets").await.ok();
        assert_eq!(all, json!({ "items": [counter], "omitted": 0 }));
    }

    let intent = served.cluster.intent(1, 2_000);
    let target = format!("/v1/budgets?request={}", hex::encode(intent.digest()));
    served.get(MACHINE, &target).await.refused(404, "");
    served.post(MACHINE, "/v1/requests", &submission(&intent)).await.ok();
    let single_payment = json!({
        "budget": "daily", "bound": "each", "unit": "SOL", "max": "0.0000015", "asked": "0.000002",
        "hard_cap": false, "exceeded": true,
    });
    assert_eq!(served.get(MACHINE, &target).await.ok()["items"], json!([single_payment]));
    served.get(MACHINE, "/v1/budgets?request=7").await.refused(400, "request");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_polls_are_bounded_and_answered_at_shutdown() {
    let served = serve("tls = \"none\"\n[limits]\nwatchers = 1");
    served.cluster.install_policy(&served.running).await;
    let intent = served.cluster.intent(1, 5_000_000);
    served.post(MACHINE, "/v1/requests", &submission(&intent)).await.ok();
    let poll = call(MACHINE, "GET", &format!("{}?wait_ms=25000", path(&intent)), "", b"");
    let (mut one, mut other) = (served.connect().await, served.connect().await);
    one.write(&poll).await;
    other.write(&poll).await;
    let (refused, mut waiting) = tokio::select! {
        answer = one.read() => (answer, other),
        answer = other.read() => (answer, one),
    };
    refused.expect("an answer").refused(429, "");
    served.running.stop().await;
    assert_eq!(waiting.read().await.expect("an answer").ok()["state"], "announced");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_are_counted_for_each_key() {
    let served = serve("tls = \"none\"\n[limits]\nrequests_per_second = 1\nburst = 3");
    served.cluster.install_policy(&served.running).await;
    for _ in 0..LOOKS {
        let answer = served.get(MACHINE, "/v1/cluster").await;
        if answer.status != 200 {
            assert_eq!(answer.refused(429, "")["action"], "retry");
            assert_eq!(answer.header("retry-after"), Some("1"));
            served.get("alice", "/v1/cluster").await.ok();
            return;
        }
    }
    panic!("no limit");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_openapi_document_matches_the_docs_and_the_access_rules() {
    let served = serve("tls = \"none\"");
    let policy = served.cluster.policy().edit("max_fee =", "children = \"m/1/5-7\"\nmax_fee =");
    let policy = format!(
        "{policy}\n[[rule]]\nid = \"delayed\"\neffect = \"allow\"\ndelay = \"2h\"\n\
         match = {{ wallet = \"hot\", initiator = \"{MACHINE}\" }}\n\
         require = [{{ group = \"treasury\", min = 1 }}]\n"
    );
    served.cluster.install(&served.running, policy, 1).await;
    read_range_and_delay(&served).await;

    let answer = served.send(&anonymous("GET", "/v1/openapi.json", "", b"")).await;
    let document = answer.ok();
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/openapi.json");
    if std::env::var_os("QUORATE_GENERATE").is_some() {
        std::fs::write(file, &answer.body).expect("writes");
    }
    assert!(
        std::fs::read_to_string(file).expect("reads") == answer.body,
        "run this test with QUORATE_GENERATE=1"
    );
    let required = document["components"]["schemas"]["Intent"]["required"].as_array();
    assert!(required.expect("a list").contains(&json!("idempotency_key")));

    for (path, methods) in document["paths"].as_object().expect("paths") {
        for (method, operation) in methods.as_object().expect("methods") {
            let (method, target) = (method.to_uppercase(), path.replace(['{', '}'], ""));
            let unknown_party = served.send(&anonymous(&method, &target, "", b"")).await;
            let client = served.send(&call(MACHINE, &method, &target, "", b"")).await;
            let tag = text(&operation["tags"][0]);
            assert_eq!(unknown_party.status == 401, tag != "anybody", "{method} {path}");
            assert_eq!(client.status == 403, tag == "operators", "{method} {path}");
        }
    }
}
