//! An RPC endpoint in front of anvil that misbehaves on demand.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use quorate_service::outbound::{Caller, Target};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
};

/// The secret in the path of every proxy's URL.
pub(super) const API_KEY: &str = "k3y0f7he0perat0r5ecret";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    None,
    Down,
    Slow,
    /// It also quotes the API key.
    RateLimited,
    Behind,
    WrongChain,
    /// It says that every transaction has reverted, and inflates nonces, heights and fees.
    Lying,
    HidingLogs,
    RefusingLogs,
    /// It has no nonces of numbered blocks.
    Pruned,
}

pub(crate) struct Proxy {
    pub(crate) url: String,
    fault: Arc<Mutex<Fault>>,
}

impl Proxy {
    pub(crate) async fn start(upstream: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("http://{}/v2/{API_KEY}", listener.local_addr().expect("an address"));
        let target = Target::new(upstream, None).expect("a URL");
        let caller = Caller::new(target, Duration::from_secs(30)).expect("a client");
        let fault = Arc::new(Mutex::new(Fault::None));
        let shared = Arc::clone(&fault);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, caller.clone(), Arc::clone(&shared)));
            }
        });
        Self { url, fault }
    }

    pub(crate) fn set(&self, fault: Fault) {
        *self.fault.lock().expect("the lock") = fault;
    }
}

async fn serve(stream: TcpStream, upstream: Caller, fault: Arc<Mutex<Fault>>) -> Option<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let (mut line, mut length) = (String::new(), 0);
        while line != "\r\n" {
            line.clear();
            stream.read_line(&mut line).await.ok().filter(|read| *read > 0)?;
            if let Some(value) = line.strip_prefix("content-length: ") {
                length = value.trim().parse().ok()?;
            }
        }
        let mut body = vec![0; length];
        stream.read_exact(&mut body).await.ok()?;
        let fault = *fault.lock().ok()?;
        let answer = respond(&upstream, fault, body).await?.to_string();
        let response =
            format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{answer}", answer.len());
        stream.write_all(response.as_bytes()).await.ok()?;
    }
}

async fn respond(upstream: &Caller, fault: Fault, body: Vec<u8>) -> Option<Value> {
    let request: Value = serde_json::from_slice(&body).ok()?;
    match fault {
        Fault::Down => return None,
        Fault::Slow => tokio::time::sleep(Duration::from_secs(30)).await,
        Fault::RefusingLogs if request["method"] == "eth_getLogs" => {
            return Some(json!({"error": {"code": -32005, "message": "more than 10000 results"}}));
        }
        Fault::Pruned
            if request["method"] == "eth_getTransactionCount"
                && request["params"][1].as_str()?.starts_with("0x") =>
        {
            return Some(json!({"error": {"code": -32000, "message": "missing trie node"}}));
        }
        Fault::RateLimited => {
            let message = format!("the key {API_KEY} is over its limit");
            return Some(
                json!({"id": request["id"], "error": {"code": -32005, "message": message}}),
            );
        }
        _ => {}
    }
    let mut answer: Value =
        serde_json::from_slice(&upstream.post(&[], body).await.ok()?.body).ok()?;
    let result = match (fault, request["method"].as_str()?) {
        (Fault::HidingLogs, "eth_getLogs") => json!([]),
        (Fault::WrongChain, "eth_chainId") => json!("0x1"),
        (Fault::Behind, "eth_blockNumber" | "eth_getTransactionCount") => json!("0x0"),
        (Fault::Behind, "eth_getTransactionReceipt" | "eth_getBlockByNumber") => Value::Null,
        (Fault::Lying, "eth_blockNumber" | "eth_getTransactionCount") => json!("0xffffff"),
        (Fault::Lying, "eth_maxPriorityFeePerGas") => json!("0xffffffffffff"),
        (Fault::Lying, "eth_getTransactionReceipt") if answer["result"].is_object() => {
            answer["result"]["status"] = json!("0x0");
            answer["result"].take()
        }
        _ => return Some(answer),
    };
    Some(json!({"id": request["id"], "result": result}))
}
