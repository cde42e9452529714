//! Two coordinators share a database, and one is killed at each of its commits: just before the
//! database receives the commit, and just before the coordinator receives the acknowledgement.

use parking_lot::Mutex;
use quorate_demo::DemoError;
use quorate_demo::local::{LocalCluster, free_addresses, postgres::Server};
use quorate_founding::trial::{Coordinators, TrialOptions};
use std::{
    io::{Read, Write},
    net::{Ipv4Addr, Shutdown, TcpListener, TcpStream},
    process::Command,
    sync::Arc,
    time::Duration,
};

use cli::fail::Exit;
use quorate_testkit::size::quick_or_full;
use quorate_testkit::skip;

use crate::crashes::{SeenNonces, record};
use crate::world::{QUORATE, TestCluster, WAIT_TIMEOUT};

/// More commits than a coordinator makes for one payment.
const MAX_STEPS: usize = 40;
/// Longer than the test takes on a slow machine.
const TEST_TIMEOUT: Duration = Duration::from_secs(600);
/// PostgreSQL's simple query message, the only type in which commits are sent.
const QUERY: u8 = b'Q';

#[derive(Clone, Copy, Debug, PartialEq)]
enum KillPoint {
    BeforeCommit,
    BeforeAcknowledgement,
}

/// The process to kill, and at which of its next commits.
struct KillPlan {
    process: u32,
    commits: usize,
    moment: KillPoint,
}

impl KillPlan {
    fn execute(&self) {
        let id = self.process.to_string();
        let killed = Command::new("kill").args(["-KILL", &id]).status();
        assert!(killed.is_ok_and(|end| end.success()), "it ran");
    }
}

type SharedKillPlan = Arc<Mutex<Option<KillPlan>>>;

/// A TCP proxy between a coordinator and its database.
struct DatabaseProxy {
    port: u16,
    planned: SharedKillPlan,
}

impl DatabaseProxy {
    fn before(server: &str) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        let port = listener.local_addr().expect("an address").port();
        let planned = SharedKillPlan::default();
        let (plan, server) = (Arc::clone(&planned), server.to_owned());
        std::thread::spawn(move || {
            for coordinator in listener.incoming() {
                let (Ok(coordinator), Ok(database)) = (coordinator, TcpStream::connect(&server))
                else {
                    return;
                };
                forward(&coordinator, &database, &plan);
            }
        });
        Self { port, planned }
    }

    fn plan(&self, plan: Option<KillPlan>) -> bool {
        let mut planned = self.planned.lock();
        core::mem::replace(&mut *planned, plan).is_some()
    }
}

/// Forwards traffic in both directions until the planned kill.
fn forward(coordinator: &TcpStream, database: &TcpStream, planned: &SharedKillPlan) {
    for stream in [coordinator, database] {
        stream.set_nodelay(true).expect("a socket");
    }
    let twice = |stream: &TcpStream| {
        let again = stream.try_clone().expect("a socket");
        (again, stream.try_clone().expect("a socket"))
    };
    let ((mut asks, mut hears), (mut takes, mut answers)) = (twice(coordinator), twice(database));
    // A kill that is deferred until the database's next response.
    let at_answer = SharedKillPlan::default();
    let (later, planned) = (Arc::clone(&at_answer), Arc::clone(planned));
    std::thread::spawn(move || {
        let _end = forward_queries(&mut asks, &mut takes, &planned, &later);
        let _closed = takes.shutdown(Shutdown::Both);
    });
    std::thread::spawn(move || {
        let mut part = [0; 16_384];
        while let Ok(length @ 1..) = answers.read(&mut part) {
            if let Some(plan) = at_answer.lock().take() {
                plan.execute();
                break;
            }
            if hears.write_all(&part[..length]).is_err() {
                break;
            }
        }
        let _closed = hears.shutdown(Shutdown::Both);
    });
}

/// Forwards the coordinator's messages one at a time. The startup message has only a length prefix;
/// all later ones have a type byte before it.
fn forward_queries(
    asks: &mut TcpStream,
    takes: &mut TcpStream,
    planned: &SharedKillPlan,
    at_answer: &SharedKillPlan,
) -> std::io::Result<()> {
    let mut kind = Vec::new();
    loop {
        let mut length = [0; 4];
        asks.read_exact(&mut length)?;
        let rest = u32::from_be_bytes(length).saturating_sub(4);
        let mut body = Vec::new();
        asks.take(rest.into()).read_to_end(&mut body)?;
        let is_commit = kind == [QUERY] && body.starts_with(b"COMMIT");
        if is_commit && kill_if_due(planned, at_answer) {
            return Ok(());
        }
        takes.write_all(&[&kind[..], &length, &body].concat())?;
        kind = vec![0];
        asks.read_exact(&mut kind)?;
    }
}

/// Kills now if that is planned for this commit, or defers the kill to the response. Returns
/// whether it killed.
fn kill_if_due(planned: &SharedKillPlan, at_answer: &SharedKillPlan) -> bool {
    match due(planned) {
        Some(plan) if plan.moment == KillPoint::BeforeCommit => {
            plan.execute();
            true
        }
        later => {
            *at_answer.lock() = later;
            false
        }
    }
}

/// Counts a commit, and returns the plan if it is due.
fn due(planned: &SharedKillPlan) -> Option<KillPlan> {
    let mut planned = planned.lock();
    let plan = planned.as_mut()?;
    plan.commits -= 1;
    if plan.commits == 0 { planned.take() } else { None }
}

#[tokio::test(flavor = "multi_thread")]
async fn either_coordinator_killed_at_any_commit_loses_nothing_and_pays_nothing_twice() {
    let server = match Server::start() {
        Ok(server) => server,
        Err(DemoError::Other(fail)) if fail.exit == Exit::Unavailable => {
            skip::report("postgres", &fail.message);
            return;
        }
        Err(fail) => panic!("{fail}"),
    };
    let end = tokio::time::timeout(TEST_TIMEOUT, payments(&server));
    end.await.expect("it ends");
}

/// Starts a cluster in which each coordinator reaches the database through its own proxy.
async fn shared(server: &Server) -> (TestCluster, [DatabaseProxy; 2]) {
    let (before, after) = server.url().split_once('@').expect("a URL");
    let (address, name) = after.split_once('/').expect("a URL");
    let proxies = [DatabaseProxy::before(address), DatabaseProxy::before(address)];
    let url = |proxy: &DatabaseProxy| format!("{before}@127.0.0.1:{}/{name}", proxy.port);
    let dir = tempfile::tempdir().expect("a temporary directory");
    let cluster = TrialOptions::local(dir.path().join("c"), free_addresses(2).expect("two ports"));
    let coordinators = Coordinators { count: 2, postgres: Some(url(&proxies[0])) };
    let args = TrialOptions { coordinators, ..cluster };
    let made = LocalCluster::create_as(QUORATE.as_ref(), &args, false);
    let mut cluster = made.expect("a cluster");
    let path = cluster.layout().coordinator_config_at(2);
    let config = std::fs::read_to_string(&path).expect("a configuration");
    let config = config.replace(&url(&proxies[0]), &url(&proxies[1]));
    std::fs::write(&path, config).expect("written");
    cluster.start().await.expect("all services come up");
    let limits = (1_000_000_000, 1_000_000_000);
    (TestCluster::of(cluster, dir, limits).await, proxies)
}

async fn payments(server: &Server) {
    let (mut world, proxies) = shared(server).await;
    let mut seen = SeenNonces::new();
    let (mut kills, mut payments) = (0_usize, 0_usize);
    for moment in [KillPoint::BeforeCommit, KillPoint::BeforeAcknowledgement] {
        for step in 1..=quick_or_full(2, MAX_STEPS) {
            // The coordinator that receives the request is killed.
            let (victim, other) = if step % 2 == 0 { (1, 2) } else { (2, 1) };
            let what = format!("coordinator {victim}, {moment:?}, commit {step}");
            let prepared = world.order(&what, 1000).await;
            let client = world.cluster.client_at(victim, "client").await;
            let client = client.expect("a client");
            let proxy = &proxies[usize::from(victim) - 1];
            proxy.plan(Some(KillPlan {
                process: world.cluster.coordinator_process_at(victim).expect("it runs"),
                commits: step,
                moment,
            }));
            let _answer = client.submit(&prepared).await;
            let _end = client.wait(prepared.id(), Duration::from_secs(2)).await;
            let killed = !proxy.plan(None);

            // The other coordinator already has the request or accepts it, and completes it.
            let client = world.cluster.client_at(other, "client").await;
            let client = client.expect("the other one is there");
            let welcome = client.submit(&prepared).await;
            assert!(welcome.is_ok(), "{what}: the same bytes, again: {welcome:?}");
            let end = client.wait(prepared.id(), WAIT_TIMEOUT).await;
            assert!(end.is_ok(), "{what}: {end:?}");
            let end = end.expect("checked above");
            world.assert_signed(&end);
            record(&mut seen, &end);
            payments += 1;
            if killed {
                kills += 1;
                let buried = world.cluster.crash_coordinator_at(victim);
                buried.expect("it was started");
                let started = world.cluster.start_coordinator_at(victim);
                started.expect("it starts again");
                world.cluster.connected(3).await.expect("all nodes reconnect");
            }
            let client = world.cluster.client_at(victim, "client").await;
            let again = client.expect("a client").fetch(prepared.id()).await;
            let again = again.expect("known to both");
            assert_eq!(again.signed_tx(), end.signed_tx(), "{what}: one answer");
            if !killed {
                break;
            }
        }
    }
    // A payment without approvals is committed at least twice: when accepted and when signed.
    assert!(kills >= 4, "only {kills} kills");
    assert_eq!(seen.len(), payments, "a nonce for every payment");
    eprintln!("{kills} kills in {payments} payments");
}
