//! Tests the HTTP API and its listener with raw requests.

mod addresses;
mod calls;
mod config;
mod fairness;
mod listener;
mod nginx;
mod refusals;
mod signatures;

use std::net::SocketAddr;

use ed25519_dalek::Signer as _;
use quorate_cluster_testkit::cluster::{now_ms, reserve_port};
use quorate_cluster_testkit::people::person_key;
use quorate_policy::intent::Intent;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::{
    io::{
        AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _,
        BufReader,
    },
    net::TcpStream,
};

use super::cluster::{Cluster, Running, signed, start};

const MACHINE: &str = "svc:payout";
const JSON: &str = "Content-Type: application/json\r\n";

/// A coordinator with an HTTP listener.
struct Served {
    cluster: Cluster,
    running: Running,
    address: SocketAddr,
}

/// `options` are further lines of `[http]`.
fn serve(options: &str) -> Served {
    let (address, _claim) = reserve_port();
    let (cluster, running) = start(&format!("[http]\nlisten = \"{address}\"\n{options}\n"));
    Served { cluster, running, address }
}

impl Served {
    async fn connect(&self) -> Connection {
        Connection::over(TcpStream::connect(self.address).await.expect("connects"))
    }

    async fn send(&self, bytes: &[u8]) -> Answer {
        self.connect().await.ask(bytes).await
    }

    async fn get(&self, name: &str, target: &str) -> Answer {
        self.send(&call(name, "GET", target, "", b"")).await
    }

    async fn post(&self, name: &str, target: &str, body: &Value) -> Answer {
        self.send(&call(name, "POST", target, JSON, body.to_string().as_bytes())).await
    }
}

trait Transport: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Transport for T {}

struct Connection(BufReader<Box<dyn Transport>>);

impl Connection {
    fn over(transport: impl Transport + 'static) -> Self {
        Self(BufReader::new(Box::new(transport)))
    }

    async fn write(&mut self, bytes: &[u8]) {
        self.0.write_all(bytes).await.expect("writes");
        self.0.flush().await.expect("writes");
    }

    /// `None` if the connection ends instead.
    async fn read(&mut self) -> Option<Answer> {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            self.0.read_line(&mut head).await.ok().filter(|read| *read > 0)?;
        }
        let status = head.split(' ').nth(1)?.parse().ok()?;
        let mut answer = Answer { status, head, body: String::new() };
        let length = answer.header("content-length").unwrap_or("0").parse().ok()?;
        (&mut self.0).take(length).read_to_string(&mut answer.body).await.ok()?;
        Some(answer)
    }

    async fn ask(&mut self, bytes: &[u8]) -> Answer {
        self.write(bytes).await;
        self.read().await.expect("an answer")
    }
}

#[derive(Debug)]
struct Answer {
    status: u16,
    head: String,
    body: String,
}

impl Answer {
    fn header(&self, name: &str) -> Option<&str> {
        let mut fields = self.head.lines().filter_map(|line| line.split_once(": "));
        fields.find(|(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    #[track_caller]
    fn ok(&self) -> Value {
        assert_eq!(self.status, 200, "{self:?}");
        serde_json::from_str(&self.body).expect("json")
    }

    /// The problem document; `field` is empty for none.
    #[track_caller]
    fn refused(&self, status: u16, field: &str) -> Value {
        assert_eq!(
            (self.status, self.header("content-type")),
            (status, Some("application/problem+json")),
            "{self:?}"
        );
        let problem: Value = serde_json::from_str(&self.body).expect("json");
        assert_eq!(problem["field"].as_str().unwrap_or(""), field, "{problem}");
        assert!(problem["status"] == status && problem["hint"].is_string(), "{problem}");
        problem
    }
}

/// Builds the header as docs/reference/http-api.md specifies, without the code under test.
fn token([cluster, name, method, target]: [&str; 4], expires_ms: u64, body: &[u8]) -> String {
    let (tag, body) = (Sha256::digest("quorate/policy/v1/http-token"), Sha256::digest(body));
    let mut hash = Sha256::new().chain_update(tag).chain_update(tag);
    for field in [
        cluster.as_bytes(),
        name.as_bytes(),
        &expires_ms.to_be_bytes(),
        method.as_bytes(),
        target.as_bytes(),
        &body,
    ] {
        hash.update(u32::try_from(field.len()).expect("short").to_be_bytes());
        hash.update(field);
    }
    let signature = hex::encode(person_key(name).sign(&hash.finalize()).to_bytes());
    format!("Authorization: Quorate {name}.{expires_ms}.{}.{signature}\r\n", hex::encode(body))
}

fn anonymous(method: &str, target: &str, headers: &str, body: &[u8]) -> Vec<u8> {
    let head = format!(
        "{method} {target} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n{headers}\r\n",
        body.len()
    );
    [head.as_bytes(), body].concat()
}

fn call(name: &str, method: &str, target: &str, headers: &str, body: &[u8]) -> Vec<u8> {
    let token = token(["c-test", name, method, target], now_ms() + 100_000, body);
    anonymous(method, target, &(token + headers), body)
}

fn submission(intent: &Intent) -> Value {
    json!({
        "intent": {
            "cluster_id": intent.cluster_id, "key_id": hex::encode(intent.key_id), "wallet": intent.wallet, "chain": intent.chain,
            "raw_tx": hex::encode(&intent.raw_tx), "initiator": intent.initiator, "idempotency_key": intent.idempotency_key,
            "created_ms": intent.created_ms, "expires_ms": intent.expires_ms, "note": intent.note,
        },
        "signature": hex::encode(signed(intent.clone()).signature()),
    })
}
