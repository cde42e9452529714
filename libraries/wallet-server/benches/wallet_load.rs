//! Signatures per processor second, commits per signature and memory per channel, with many wallets
//! and open channels. `--json` prints one JSON object for each scheme.
//!
//! The server is a child process, so the figures exclude the devices. They include SQLite, but not
//! a PostgreSQL server or TLS. `docs/reference/benchmarks.md` lists the settings. Linux only.
#![expect(
    clippy::arithmetic_side_effects,
    clippy::print_stderr,
    clippy::print_stdout,
    clippy::unwrap_used,
    reason = "a benchmark prints its results, and a panic fails it"
)]

#[path = "wallet_load/commits.rs"]
mod commits;
#[path = "../tests/memory_store.rs"]
mod memory_store;

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs};

use futures_util::{StreamExt as _, stream};
use quorate_core::hd::DerivationPath;
use quorate_core::id::Purpose;
use quorate_core::identity::IdentityKey;
use quorate_core::party::channel::{Charge, Item, Scheme};
use quorate_core::party::remote::RemoteTransport;
use quorate_core::party::shared::SharedStore as _;
use quorate_core::party::wallet::{GuardianKey, Guardians, PendingRecovery, RecoverySetup};
use quorate_core::party::{Party, RecordStore as _};
use quorate_wallet_server::http::HeaderMap;
use quorate_wallet_server::{
    Backend, Database, HttpClient, MasterKey, ServerConfig, ServerSecret, SigningBatch, Storage,
    WalletServer,
};
use rustix::time::{ClockId, clock_gettime};
use serde_json::{Value, json};

use self::commits::CommitCounter;
use self::memory_store::MemoryStore;

/// Requests in flight.
const CONCURRENCY: usize = 16;
const STORES: [&str; 2] = ["DATABASE", "VAULT"];

type Device = Party<MemoryStore, RemoteTransport<HttpClient>>;

struct FlatCharge;

impl Backend for FlatCharge {
    async fn authenticate(&self, _: &str, _: &HeaderMap) -> bool {
        true
    }

    async fn review(&self, _: SigningBatch<'_>) -> Result<Vec<Charge>, String> {
        Ok(vec![Charge::new("daily", 1, 1_000_000, 86_400_000)])
    }

    async fn notify(&self, _: &str, _: &PendingRecovery) -> io::Result<()> {
        Ok(())
    }
}

/// Reads a size. Under `cargo test` the default is that of a smoke test.
fn size(name: &str, smoke: usize, full: usize) -> usize {
    let default = if env::args().any(|argument| argument == "--bench") { full } else { smoke };
    env::var(format!("QUORATE_BENCH_{name}")).map_or(default, |value| value.parse().unwrap()).max(1)
}

fn postgres_url(store: &str) -> Option<String> {
    env::var(format!("QUORATE_BENCH_{store}")).ok()
}

async fn open_storage(folder: &Path) -> Storage {
    let [database, vault] = STORES.map(|name| {
        postgres_url(name).map_or_else(|| Database::sqlite(folder.join(name)), Database::postgres)
    });
    let database = database.allow_single_disk();
    let secret = ServerSecret::from_bytes([1; 32].into());
    let master_keys = vec![MasterKey::from_bytes(1, [2; 32].into())];
    Storage::open_with_master_keys(database, vault, secret, master_keys).await.unwrap()
}

/// Prints the URL, then the processor time for each line of input. Ends with its input.
async fn run_server(folder: &Path) {
    let mut config = ServerConfig::default();
    (config.max_connections, config.max_memory) = (usize::MAX, usize::MAX);
    let server = WalletServer::new(open_storage(folder).await, FlatCharge, config).await.unwrap();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    println!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(server.serve(listener));
    for _ in io::stdin().lines() {
        let used = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap();
        println!("{}", used.as_secs_f64());
    }
}

struct ServerProcess {
    child: Child,
    output: io::Lines<BufReader<ChildStdout>>,
    client: HttpClient,
}

impl ServerProcess {
    fn start(folder: &Path) -> Self {
        let mut command = Command::new(env::current_exe().unwrap());
        command.arg("--serve").arg(folder).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut output = BufReader::new(child.stdout.take().unwrap()).lines();
        let client = HttpClient::new(&output.next().unwrap().unwrap()).unwrap();
        Self { child, output, client }
    }

    fn processor_seconds(&mut self) -> f64 {
        writeln!(self.child.stdin.as_ref().unwrap()).unwrap();
        self.output.next().unwrap().unwrap().parse().unwrap()
    }

    fn resident_kib(&self) -> usize {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.id())).unwrap();
        let mut words = status.split_whitespace().skip_while(|word| *word != "RssAnon:");
        words.nth(1).unwrap().parse().unwrap()
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        // Waiting closes the child's input first.
        self.child.wait().unwrap();
    }
}

async fn concurrently<F: Future>(calls: impl Iterator<Item = F>) -> Vec<F::Output> {
    stream::iter(calls).buffered(CONCURRENCY).collect().await
}

async fn create_wallet(
    storage: &Storage,
    client: HttpClient,
    name: String,
    purpose: Purpose,
) -> (String, Device) {
    let (identity, server) =
        (IdentityKey::generate(&mut quorate_core::os_rng()), storage.identity());
    let transport = RemoteTransport::new(client, &identity, server, &name).unwrap();
    let party = Party::open(identity, MemoryStore::default(), transport).await.unwrap();
    let mut party = party.with_timeout_ms(120_000);
    let setup = RecoverySetup::new(Guardians::single(GuardianKey::generate().guardian()));
    party.generate_wallet(&name, purpose, &server, &setup).await.unwrap();
    (name, party)
}

/// Stores the records of a real wallet under further names, each with its own epoch keys.
async fn copy_wallet(storage: &Storage, original: &str, numbers: std::ops::Range<usize>) {
    let (mut store, mut records) = (storage.store(original).await.unwrap(), Vec::new());
    for key in store.list("").await.unwrap() {
        records.push((store.get(&key).await.unwrap().unwrap(), key));
    }
    let changes =
        Vec::from_iter(records.iter().map(|(value, key)| (key.as_str(), Some(value.as_slice()))));
    concurrently(numbers.map(async |number| {
        let mut copy = storage.store(&wallet_name(number)).await.unwrap();
        assert!(copy.compare_and_swap("revision", None, &changes).await.unwrap());
    }))
    .await;
}

/// Reverses the digits, which spreads the signing wallets over the whole index.
fn wallet_name(number: usize) -> String {
    format!("{number:012}").chars().rev().collect()
}

async fn measure(
    folder: &Path,
    storage: &Storage,
    counter: &CommitCounter,
    scheme: Scheme,
    devices: &mut [(String, Device)],
) -> Value {
    let (count, batch, rounds) = (devices.len(), size("BATCH", 1, 1), size("ROUNDS", 1, 5));
    // A new process, whose heap has no free space left over from key generation.
    let mut server = ServerProcess::start(folder);
    let (empty_kib, before) = (server.resident_kib(), server.processor_seconds());
    let mut channels = concurrently(devices.iter_mut().map(|(name, device)| {
        *device.transport_mut().http_mut() = server.client.clone();
        async { device.connect(name, storage.identity().node_id()).await.unwrap() }
    }))
    .await;

    let items = vec![Item::new(scheme, DerivationPath::new([0, 1]).unwrap(), [0; 175]); batch];
    let mut sign_on_all = async |round: usize| {
        let key = round.to_string();
        for result in concurrently(channels.iter_mut().map(|it| it.sign(&key, &items))).await {
            result.unwrap();
        }
    };
    // The first ECDSA batch also completes the base OTs.
    sign_on_all(0).await;
    let position = counter.position();
    let (opened, started) = (server.processor_seconds(), Instant::now());
    for round in 1..=rounds {
        sign_on_all(round).await;
    }
    let (elapsed, signed) = (started.elapsed(), server.processor_seconds());

    let float = |value: usize| f64::from(u32::try_from(value).unwrap());
    let signatures = float(count * batch * rounds);
    json!({
        "scheme": format!("{scheme:?}"),
        "in_flight": CONCURRENCY.min(count),
        "signatures_per_processor_second": signatures / (signed - opened),
        "signatures_per_second": signatures / elapsed.as_secs_f64(),
        "commits_per_signature": f64::from(counter.commits_since(&position)) / signatures,
        "processor_ms_to_connect_and_sign": (opened - before) * 1000.0 / float(count),
        "kib_per_channel": server.resident_kib().saturating_sub(empty_kib) / count,
    })
}

#[tokio::main]
async fn main() {
    if let Some(folder) = env::args().skip_while(|argument| argument != "--serve").nth(1) {
        return run_server(Path::new(&folder)).await;
    }
    let kinds = [(Purpose::Ed25519, Scheme::Ed25519), (Purpose::Ecdsa, Scheme::EcdsaKeccak256)];
    let channels = size("CHANNELS", 1, 1_000);
    let wallets = size("WALLETS", 10, 100_000).max(kinds.len() * channels);
    let folder = tempfile::tempdir().unwrap();
    let storage = open_storage(folder.path()).await;
    let counter = CommitCounter::open(folder.path());
    eprintln!("storing {wallets} wallets, of which {channels} sign with each scheme");

    let (server, mut names) = (ServerProcess::start(folder.path()), (0..).map(wallet_name));
    let mut groups = Vec::new();
    for (purpose, scheme) in kinds {
        let create = |name| create_wallet(&storage, server.client.clone(), name, purpose);
        groups.push((scheme, concurrently(names.by_ref().take(channels).map(create)).await));
    }
    drop(server);
    copy_wallet(&storage, &wallet_name(0), groups.len() * channels..wallets).await;

    let is_json = env::args().any(|argument| argument == "--json");
    for (scheme, mut devices) in groups {
        let result = measure(folder.path(), &storage, &counter, scheme, &mut devices).await;
        if is_json { println!("{result}") } else { println!("{result:#}") }
    }
}
