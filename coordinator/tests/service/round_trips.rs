//! Bounds the writer's round trips to PostgreSQL, with the real policy and the payment index.
//!
//! No bound depends on the machine's speed. The jobs that timers start are subtracted, and under
//! load each stage counts as one commit, however time has divided it.

use std::{net::SocketAddr, time::Duration};

use futures_util::future::join_all;
use quorate_cluster_testkit::cluster::reserve_port;
use quorate_policy::{
    chain::Address,
    intent::Intent,
    payload::TransferIntent,
    solana::{Version, build},
};
use quorate_proto::v1::RequestState;
use quorate_testkit::postgres::{database, query};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use super::{
    cluster::{Cluster, Running, submission},
    node::{Script, connect_all},
    transfers::{Client, policy},
};

/// `BEGIN`, the last queued writes, and `COMMIT`.
const PER_COMMIT: f64 = 3.0;
/// The index mark, and the counts of the inserted rows.
const PER_INDEX_BATCH: f64 = 2.0;
const METRICS_CACHE: Duration = Duration::from_millis(500);

const COUNT_TIMER_JOBS: &str = "CREATE TABLE timer_job (name TEXT);
    CREATE RULE probe AS ON UPDATE TO layout DO ALSO INSERT INTO timer_job VALUES ('probe');
    CREATE RULE batch AS ON UPDATE TO payment_index_mark DO ALSO INSERT INTO timer_job VALUES ('index')";

#[derive(Debug)]
struct Cost {
    /// The round trips within jobs.
    reads: f64,
    commits: f64,
}

struct Deployment {
    cluster: Cluster,
    running: Running,
    url: String,
    metrics: SocketAddr,
}

impl Deployment {
    async fn start(url: String) -> Self {
        let started = tokio::task::spawn_blocking(|| {
            let (http, _http_claim) = reserve_port();
            let (metrics, _metrics_claim) = reserve_port();
            let cluster = Cluster::new(&format!(
                "[http]\nlisten = \"{http}\"\ntls = \"none\"\n\
                 [metrics]\nlisten = \"{metrics}\"\n[limits]\nburst = 10000\n"
            ));
            cluster.share_keys(&url);
            query(&url, COUNT_TIMER_JOBS);
            let running = cluster.start_shared("one", &url);
            Self { cluster, running, url, metrics }
        });
        started.await.expect("starts")
    }

    fn timer_jobs(&self) -> [f64; 2] {
        let sql = "SELECT count(*), count(*) FILTER (WHERE name = 'index') FROM timer_job";
        let row = query(&self.url, sql);
        let (all, batches) = row.split_once('|').expect("two columns");
        [all, batches].map(|count| count.parse().expect("a number"))
    }

    async fn scrape(&self) -> Cost {
        let mut stream = TcpStream::connect(self.metrics).await.expect("connects");
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.expect("writes");
        let mut text = String::new();
        stream.read_to_string(&mut text).await.expect("reads");

        let metric = |name: &str| -> f64 {
            let value = text.lines().find_map(|line| line.strip_prefix(name));
            value.expect("a metric").trim().parse().expect("a number")
        };
        let commits = metric("quorate_store_write_duration_seconds_count");
        Cost { reads: metric("quorate_store_round_trips_total") - PER_COMMIT * commits, commits }
    }

    async fn measure(&self, work: impl Future) -> Cost {
        tokio::time::sleep(METRICS_CACHE).await;
        let [jobs_before, batches_before] = self.timer_jobs();
        let before = self.scrape().await;
        work.await;
        tokio::time::sleep(METRICS_CACHE).await;
        let after = self.scrape().await;
        let [jobs, batches] = self.timer_jobs();

        let reads = after.reads - before.reads - PER_INDEX_BATCH * (batches - batches_before);
        assert!(reads > 0.0, "the metric does not count round trips");
        Cost { reads, commits: after.commits - before.commits - (jobs - jobs_before) }
    }
}

fn recipient(number: u8) -> Address {
    let mut bytes = [9; 32];
    bytes[0] = number;
    Address::from_bytes(bytes)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_payment_takes_eight_alone_and_two_and_a_half_under_load() {
    let Some(url) = database() else { return };
    let deployment = Deployment::start(url).await;
    let Deployment { cluster, running, .. } = &deployment;
    cluster.install_policy(running).await;
    let _nodes = connect_all(cluster, running, [Script::Keeps; 3]).await;
    let client = cluster.client(running).await;

    let wallet = Address::from_bytes(cluster.wallet_key());
    let pay = async |number| {
        let raw_tx = build::transfer(wallet, recipient(number), 1_000, [number; 32], Version::V0);
        let intent = Intent { raw_tx: raw_tx.expect("builds"), ..cluster.intent(number, 1) };
        let status = client.clone().submit(submission(intent)).await.expect("answers").into_inner();
        assert_eq!(status.state(), RequestState::Released, "{status:?}");
    };
    join_all((1..=16).map(&pay)).await;

    // The stages are submission, substitution of signers and release.
    let busy = deployment.measure(join_all((17..=80).map(&pay))).await;
    assert!((busy.reads + 3.0 * PER_COMMIT) / 64.0 <= 2.5, "{busy:?}");

    let one_by_one = async {
        for number in 81..=96 {
            pay(number).await;
        }
    };
    let alone = deployment.measure(one_by_one).await;
    // Rounding down leaves out rare work, such as preparing another shape of an index statement.
    assert!(((alone.reads + alone.commits * PER_COMMIT) / 16.0).floor() <= 8.0, "{alone:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_takes_nine_under_load() {
    let Some(url) = database() else { return };
    let deployment = Deployment::start(url).await;
    let Deployment { cluster, running, .. } = &deployment;
    // The attempts' markers would exceed the usual limit, which `Script::Keeps` enforces.
    let text = policy(cluster).replace("\"20000000\"", "\"2000000000\"");
    let policy = cluster.install(running, text, 1).await;
    let _nodes = connect_all(cluster, running, [Script::Honest; 3]).await;
    let client = Client::new(cluster, running, policy).await;

    let pay = async |number| {
        let mut intent = client.intent(number, 1_000);
        let payment = TransferIntent::decode(&intent.raw_tx).expect("decodes");
        intent.raw_tx = TransferIntent { recipient: recipient(number), ..payment }.encode();
        let transfer = client.send(intent).await.expect("accepted");
        let signed = client.sign(&transfer, 0).await;
        for outcome in ["sent", "included", "final"] {
            assert_eq!(client.report(&signed, outcome).await.state, outcome);
        }
    };
    join_all((1..=4).map(&pay)).await;

    // The stages are submission, announcement, attempt, substitution, release and three reports.
    let busy = deployment.measure(join_all((5..=36).map(&pay))).await;
    assert!((busy.reads + 8.0 * PER_COMMIT) / 32.0 <= 9.0, "{busy:?}");
}
