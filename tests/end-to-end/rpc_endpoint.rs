//! `quorate rpc serve` against a real chain. `tests/interop/integrations.sh` covers the third-party
//! tools.

use std::{
    io::{BufRead as _, BufReader},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use quorate_demo::demo::chain::ChainCluster;
use quorate_http::{Caller, Target};
use serde_json::{Value, json};

use crate::{
    relayer::proxy::{Profile, Proxy},
    transfer_commands::{Backend, text},
    world::WAIT_TIMEOUT,
};

/// An amount that needs approvals: 2 ETH.
const LARGE: u64 = 2_000_000_000_000_000_000;

struct Endpoint {
    process: Child,
    url: String,
    from: String,
    upstream: Proxy,
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        let _gone = self.process.kill().and_then(|()| self.process.wait());
    }
}

impl Endpoint {
    fn command(backend: &Backend, upstream: &str, listen: &str, wait: u64) -> Command {
        let line = format!(
            "wallet rpc serve --wallet eth-hot --upstream {upstream} --token-file token --listen {listen} --wait {wait}"
        );
        backend.command(&line)
    }

    async fn start(backend: &Backend, wait: u64) -> Self {
        let from = backend.chain.client.wallet("eth-hot").await.expect("a wallet").address;
        let upstream = Proxy::start(backend.chain.anvil.url()).await;
        let process = Self::command(backend, &upstream.url, "127.0.0.1:0", wait)
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn();
        let mut endpoint =
            Self { process: process.expect("it starts"), url: String::new(), from, upstream };
        let mut log = BufReader::new(endpoint.process.stderr.as_mut().expect("a pipe")).lines();
        let address = log.find_map(|line| {
            Some(line.ok()?.strip_prefix("listening on ")?.split_once("TOKEN")?.0.to_owned())
        });
        endpoint.url = address.expect("it listens") + &backend.read("token");
        endpoint
    }

    async fn post(&self, body: &Value, timeout: Duration) -> Option<Value> {
        let caller = Caller::new(Target::new(&self.url, None).expect("a URL"), timeout);
        let answer =
            caller.expect("a caller").post(&[], body.to_string().into_bytes()).await.ok()?;
        Some(serde_json::from_slice(&answer.body).expect("JSON"))
    }

    async fn call(&self, body: &Value) -> Value {
        self.post(body, WAIT_TIMEOUT).await.expect("an answer")
    }

    /// Repeats a call while it is pending, until its answer has a value at the JSON pointer.
    async fn until(&self, body: &Value, pointer: &str) -> Value {
        let started = Instant::now();
        loop {
            let answer = self.call(body).await;
            if let Some(value) = answer.pointer(pointer).filter(|value| **value != -32002) {
                return value.clone();
            }
            let is_pending = answer["error"]["code"] == -32002;
            assert!(is_pending && started.elapsed() < WAIT_TIMEOUT, "{answer}");
        }
    }

    async fn result(&self, body: &Value) -> Value {
        self.until(body, "/result").await
    }

    /// Returns the request that a call waits for.
    async fn pending(&self, body: &Value) -> Value {
        self.until(body, "/error/data/request_id").await
    }

    fn payment(&self, customer: u8, wei: u64, nonce: Option<u64>) -> Value {
        let (to, nonce) = (ChainCluster::customer(customer), nonce.map(|it| format!("{it:#x}")));
        let fields =
            json!({"from": self.from, "to": to, "value": format!("{wei:#x}"), "nonce": nonce});
        call("eth_sendTransaction", &json!([fields]))
    }
}

fn call(method: &str, params: &Value) -> Value {
    json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
}

async fn balance(backend: &Backend, customer: u8) -> u64 {
    let anvil = &backend.chain.anvil;
    anvil.call("evm_mine", json!([])).await.expect("a block");
    let params = json!([ChainCluster::customer(customer), "latest"]);
    anvil.number("eth_getBalance", params).await.expect("a balance").to()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rpc_endpoint_pays_each_call_once_without_nonce_gaps() {
    let Some(backend) = Backend::start().await else { return };
    let rpc = Endpoint::start(&backend, 60).await;

    // The denied call leaves no gap, and only one of two equal calls succeeds.
    let batch = [(1, 1), (250, 2), (1, 4), (1, 4)].map(|(to, wei)| rpc.payment(to, wei, None));
    let answers = rpc.call(&json!(batch)).await;
    assert_eq!(answers[1]["error"]["code"], 4001, "{answers}");
    assert_eq!(text(&answers[3]["result"]), answers[2]["error"]["data"]["transaction_hash"]);
    assert_ne!(rpc.result(&batch[3]).await, answers[3]["result"]);
    // Explicit nonces may arrive in any order.
    rpc.call(&json!([rpc.payment(1, 16, Some(4)), rpc.payment(1, 16, Some(3))])).await;
    assert_eq!(balance(&backend, 1).await, 1 + 4 + 4 + 16 + 16);

    // A replacement that fails does not swallow the next equal payment.
    backend.chain.anvil.set_mining(false).await.expect("anvil");
    let first = rpc.result(&rpc.payment(4, 3, None)).await;
    let mut underpriced = rpc.payment(4, 3, Some(5));
    underpriced["params"][0]["gasPrice"] = json!("0x1");
    assert!(rpc.call(&underpriced).await["error"].is_object());
    backend.chain.anvil.set_mining(true).await.expect("anvil");
    assert_ne!(rpc.result(&rpc.payment(4, 3, None)).await, first);

    // A denial does not prove a call unpaid, so it waits until the chain shows what used its nonce.
    let denied = rpc.payment(250, 2, None);
    assert_eq!(rpc.call(&denied).await["error"]["code"], 4001);
    let other = call("eth_signTransaction", &rpc.payment(5, 1, Some(7))["params"]);
    rpc.result(&call("eth_sendRawTransaction", &json!([rpc.result(&other).await]))).await;
    rpc.upstream.set(Profile::Pruned);
    assert_eq!(rpc.call(&denied).await["error"]["code"], -32002);
    rpc.upstream.set(Profile::Honest);
    for code in [-32003, 4001] {
        assert_eq!(rpc.until(&denied, "/error/code").await, code);
    }

    let unknown_party = ChainCluster::customer(9);
    for (body, code) in [
        (rpc.payment(1, 1, Some(0)), -32003),
        (call("eth_sign", &json!([unknown_party, "0x61"])), 4100),
        (call("personal_sign", &json!(["0xff", rpc.from])), 4200),
        (call("evm_mine", &json!([])), 4200),
        (call("eth_signTypedData_v4", &json!([rpc.from, "0x02c0"])), -32602),
    ] {
        assert_eq!(rpc.call(&body).await["error"]["code"], code, "{body}");
    }

    // The caller gives up on a batch whose first call is broadcast and whose second needs approval.
    let (small, large) = (rpc.payment(2, 7, None), rpc.payment(3, LARGE, None));
    let batch = json!([small, large]);
    let started = Instant::now();
    let pending = loop {
        assert!(started.elapsed() < WAIT_TIMEOUT, "no request is pending");
        assert_eq!(rpc.post(&batch, Duration::from_secs(1)).await, None);
        if let Some(pending) = backend.run("request list --state announced", 0)["requests"].get(0) {
            break pending["request_id"].clone();
        }
    };
    // A second process gets the same port, so that it cannot keep running.
    let address = rpc.url.split('/').nth(2).expect("an address");
    let second =
        Endpoint::command(&backend, &rpc.upstream.url, address, 2).output().expect("it starts");
    let refusal = String::from_utf8([second.stdout, second.stderr].concat()).expect("text");
    assert!(refusal.contains("in use by another process"), "{refusal}");
    assert_eq!(balance(&backend, 2).await, 7);
    drop(rpc);

    // After SIGKILL, the first call finds its transaction, and the second its request and nonce.
    let mut rpc = Endpoint::start(&backend, 2).await;
    rpc.result(&small).await;
    assert_eq!(balance(&backend, 2).await, 7);
    assert_eq!(rpc.pending(&large).await, pending);
    assert_eq!(rpc.pending(&small).await, pending);
    for person in ["alice", "bob"] {
        backend.decide("approve", text(&pending), person);
    }
    rpc.result(&large).await;
    assert_eq!(balance(&backend, 3).await, LARGE);

    // A rejection is reported to the repeated call.
    let second = rpc.pending(&large).await;
    backend.decide("reject", text(&second), "alice");
    assert_eq!(rpc.until(&large, "/error/code").await, 4001);
    rpc.result(&small).await;
    assert_eq!([balance(&backend, 2).await, balance(&backend, 3).await], [14, LARGE]);

    // Somebody else broadcasts the approved transaction before the call is repeated.
    for (is_restarted, total) in [(false, 2 * LARGE), (true, 3 * LARGE)] {
        let request = rpc.pending(&large).await;
        for person in ["alice", "bob"] {
            backend.decide("approve", text(&request), person);
        }
        let released = backend.run(&format!("request status {} --wait 60", text(&request)), 0);
        let bytes = json!([format!("0x{}", text(&released["signed_tx"]))]);
        let hash = backend.chain.anvil.call("eth_sendRawTransaction", bytes).await.expect("anvil");
        if is_restarted {
            drop(rpc);
            rpc = Endpoint::start(&backend, 2).await;
        }
        assert_eq!(rpc.result(&large).await, hash);
        assert_eq!(balance(&backend, 3).await, total);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: starts a cluster and a chain node"]
async fn a_call_that_is_rejected_after_its_caller_left_is_reported_once() {
    let Some(backend) = Backend::start().await else { return };
    let rpc = Endpoint::start(&backend, 2).await;
    let large = rpc.payment(3, LARGE, None);
    let request = rpc.pending(&large).await;
    backend.decide("reject", text(&request), "alice");
    let other = call("eth_signTransaction", &rpc.payment(5, 1, Some(0))["params"]);
    rpc.result(&call("eth_sendRawTransaction", &json!([rpc.result(&other).await]))).await;
    assert_eq!(balance(&backend, 5).await, 1);
    drop(rpc);

    let rpc = Endpoint::start(&backend, 2).await;
    assert_eq!(rpc.until(&large, "/error/code").await, -32003);
    assert_ne!(rpc.pending(&large).await, request);
}
