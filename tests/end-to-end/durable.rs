//! SIGKILL at every durable step: a tracer kills the process on entry to its n-th file write or
//! sync, for each n until the operation completes.

use std::{
    collections::BTreeMap,
    process::{Child, Command, Stdio},
    sync::mpsc,
    time::{Duration, Instant},
};

use quorate_client::Client;
use quorate_demo::local::LocalCluster;
use quorate_testkit::skip;
use quorate_testkit::wait::Deadline;

use crate::crashes::{ALL_SERVICES, SeenNonces, Victim, active_on, record};
use crate::world::{ClusterBuilder, TestCluster, WAIT_TIMEOUT};

/// More steps than any process has in one run.
const MAX_STEPS: usize = 80;
/// The minimum number of durable steps that a payment takes at each participant.
const MIN_KILLS: usize = 3;
/// A coordinator transaction takes several writes, so every third write still hits each one.
const COORDINATOR_STRIDE: usize = 3;
/// Guards against hangs; longer than any of these tests takes on a slow machine.
const TEST_TIMEOUT: Duration = Duration::from_secs(600);

/// Returns whether processes can be traced here, and reports a skip if not.
pub(crate) fn can_trace() -> bool {
    let works = Command::new("strace")
        .args(["-qq", "-e", "trace=none", "true"])
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|status| status.success());
    if !works {
        skip::report("strace", "install it and allow ptrace");
    }
    works
}

/// Kills `process` when it enters its `step`-th positioned write or sync from now on.
struct Tracer(Child);

impl Tracer {
    fn attach(process: u32, step: usize) -> Self {
        let calls = "pwrite64,fsync,fdatasync";
        let mut child = Command::new("strace")
            .args(["-f", "-p", &process.to_string(), "-e", &format!("trace={calls}")])
            .args(["-e", &format!("inject={calls}:signal=SIGKILL:when={step}")])
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .expect("strace runs");
        // strace prints `attached` once it is tracing, so wait for the first byte. Later output is
        // drained so that strace never blocks on the pipe.
        let mut said = child.stderr.take().expect("a pipe");
        let (attached, wait) = mpsc::channel();
        std::thread::spawn(move || {
            let mut first = [0];
            let _gone = attached.send(std::io::Read::read_exact(&mut said, &mut first).is_ok());
            std::io::copy(&mut said, &mut std::io::sink())
        });
        let works = wait.recv_timeout(Duration::from_secs(30));
        assert_eq!(works, Ok(true), "strace attaches");
        std::thread::sleep(Duration::from_millis(20));
        Self(child)
    }
}

impl Drop for Tracer {
    fn drop(&mut self) {
        // strace detaches and exits on SIGTERM, or has already exited if it killed its target. It
        // can hang waiting for a thread of a dead process; SIGKILL then makes the kernel detach it.
        let _asked = Command::new("kill")
            .args(["-TERM", &self.0.id().to_string()])
            .stderr(Stdio::null())
            .status();
        let until = Instant::now() + Duration::from_secs(2);
        while matches!(self.0.try_wait(), Ok(None)) && Instant::now() < until {
            std::thread::sleep(Duration::from_millis(10));
        }
        let _killed = self.0.kill();
        let _reaped = self.0.wait();
        // Give a process that strace was about to kill time to start exiting.
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Waits until a key is active everywhere or nowhere, and stays so.
async fn settled(client: &Client, name: &str, what: &str, told_active: bool) -> usize {
    let deadline = Deadline::start();
    loop {
        // A coordinator that has just restarted does not know the nodes' keys yet.
        let info = client.cluster_info().await.expect("the cluster");
        let known = info.nodes.iter().all(|node| node.status.is_some());
        let active = active_on(client, name).await;
        if known && (active.len() == 3 || (active.is_empty() && !told_active)) {
            // Wait longer than a heartbeat, which is how stale a node's status can be.
            tokio::time::sleep(Duration::from_millis(600)).await;
            if active_on(client, name).await == active {
                return active.len();
            }
        }
        deadline.pause(&format!("{what}: active on {active:?} only")).await;
    }
}

/// Restarts the victim if it has exited, and returns whether it had.
fn revive(victim: Victim, cluster: &mut LocalCluster) -> bool {
    let dead = cluster.check().is_err();
    if dead {
        victim.reap(cluster);
        victim.start(cluster);
    }
    dead
}

/// Returns whether a process was killed, even if it cannot be reaped yet: that has to wait until
/// all its threads have been scheduled.
fn is_dying(process: u32) -> bool {
    /// `PF_EXITING` and `PF_SIGNALED`.
    const ENDING: u64 = 0x404;
    const SIGKILL: u64 = 1 << 8;
    let Ok(stat) = std::fs::read_to_string(format!("/proc/{process}/stat")) else {
        return true;
    };
    // Field numbers from proc(5): the name is 2, the flags are 9, pending signals are 31.
    let (_, fields) = stat.rsplit_once(") ").expect("a name");
    let fields: Vec<&str> = fields.split(' ').collect();
    let field = |number: usize| fields[number - 3].parse::<u64>().expect("a number");
    (field(9) & ENDING) != 0 || (field(31) & SIGKILL) != 0
}

/// Stops tracing, then acts like [`revive`], also for a victim killed at the last moment.
fn revive_after(tracer: Tracer, victim: Victim, cluster: &mut LocalCluster) -> bool {
    drop(tracer);
    if !is_dying(victim.process(cluster)) {
        return revive(victim, cluster);
    }
    victim.reap(cluster);
    victim.start(cluster);
    true
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: one crash per write; `crashes` has one per stage"]
async fn a_key_generation_killed_at_any_write_is_active_everywhere_or_nowhere() {
    if can_trace() {
        let end = tokio::time::timeout(TEST_TIMEOUT, key_generations());
        end.await.expect("it ends");
    }
}

async fn key_generations() {
    let (mut cluster, _dir) = ClusterBuilder::new()
        .coordinator("[links]\ndkg_timeout = \"5s\"\nheartbeat = \"250ms\"\n")
        .start()
        .await;
    let mut outcomes = BTreeMap::new();
    for (victim, stride) in
        [(Victim::Node(1), 1), (Victim::Node(3), 1), (Victim::Coordinator, COORDINATOR_STRIDE)]
    {
        for step in (1..=MAX_STEPS).step_by(stride) {
            let what = format!("{victim:?} at write {step}");
            let name = format!("key-{}", outcomes.len());
            let client = cluster.client("operator").await.expect("an operator");
            let tracer = Tracer::attach(victim.process(&cluster), step);
            let creation = tokio::spawn({
                let name = name.clone();
                async move { client.create_key(&name, "ed25519", 2, |_| ()).await.is_ok() }
            });
            // Restart the victim at once, while the others are still waiting for it.
            let mut killed = false;
            let until = Instant::now() + WAIT_TIMEOUT;
            while !creation.is_finished() {
                assert!(Instant::now() < until, "{what}: the caller is never answered");
                killed |= revive(victim, &mut cluster);
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            let told_active = creation.await.expect("no panic");
            killed |= revive_after(tracer, victim, &mut cluster);
            cluster.connected(3).await.expect("all nodes reconnect");
            let client = cluster.client("operator").await.expect("an operator");
            let active = settled(&client, &name, &what, told_active).await;
            assert!(
                !told_active || active == 3,
                "{what}: a key reported as active must be active on all nodes"
            );
            outcomes.insert(name, (what, killed, active));
            if !killed {
                break;
            }
        }
    }
    let count = |nodes| outcomes.values().filter(|(_, killed, n)| *killed && *n == nodes).count();
    assert!(count(0) > 0 && count(3) > 0, "both ends were seen: {outcomes:?}");
    eprintln!(
        "{} kills while keys were made: {} left no key, {} a whole one",
        count(0) + count(3),
        count(0),
        count(3)
    );
    cluster.create_key("after").await.expect("a key");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: one crash per write; `commits` and `crashes` have a sample"]
async fn a96_a_coordinator_killed_at_any_write_answers_once_and_reuses_no_nonce() {
    signatures(Victim::Coordinator).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a96_a_first_signer_killed_at_any_write_signs_once_and_reuses_no_nonce() {
    signatures(Victim::Node(1)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: repeats the first signer's test at another node"]
async fn a96_a_second_signer_killed_at_any_write_signs_once_and_reuses_no_nonce() {
    signatures(Victim::Node(2)).await;
}

async fn signatures(victim: Victim) {
    if can_trace() {
        let end = tokio::time::timeout(TEST_TIMEOUT, killed_at_every_write(victim));
        end.await.expect("it ends");
    }
}

async fn killed_at_every_write(victim: Victim) {
    let mut world = TestCluster::new(1_000_000_000, 1_000_000_000).await;
    let mut seen = SeenNonces::new();
    let (mut kills, mut payments) = (0_usize, 0_usize);
    let stride = match victim {
        Victim::Coordinator => COORDINATOR_STRIDE,
        Victim::Node(_) => 1,
    };
    let (mut step, begun) = (1, Instant::now());
    while step <= MAX_STEPS {
        let what = format!("{victim:?} at write {step}");
        let prepared = world.order(&format!("{victim:?}-{payments}"), 1000).await;
        let client = world.client.clone();
        let tracer = Tracer::attach(victim.process(&world.cluster), step);
        // Resubmitting the same bytes is idempotent, whether or not this attempt is answered.
        let _answer = client.submit(&prepared).await;
        let _end = client.wait(prepared.id(), Duration::from_secs(2)).await;
        let killed = revive_after(tracer, victim, &mut world.cluster);
        kills += usize::from(killed);
        world.cluster.connected(3).await.expect("all nodes reconnect");
        world.client = world.cluster.client("client").await.expect("a client");
        let welcome = world.client.submit(&prepared).await;
        assert!(welcome.is_ok(), "{what}: the same bytes, again: {welcome:?}");
        let end = world.client.wait(prepared.id(), WAIT_TIMEOUT).await;
        assert!(end.is_ok(), "{what}: {end:?}");
        let end = end.expect("checked above");
        world.assert_signed(&end);
        record(&mut seen, &end);
        payments += 1;
        let again = world.client.fetch(prepared.id()).await.expect("still there");
        assert_eq!(again.signed_tx(), end.signed_tx(), "{what}: the same answer for ever");
        // A node that answered a heartbeat late is not chosen as a signer for a while. Surviving
        // such a round does not show that it has no more writes.
        let signers = &end.status().signers;
        let left_out = matches!(victim, Victim::Node(node) if !signers.contains(&u32::from(node)));
        if killed {
            step += stride;
        } else if !left_out || kills >= MIN_KILLS || begun.elapsed() > WAIT_TIMEOUT {
            break;
        }
    }
    assert!(kills >= MIN_KILLS, "only {kills} kills");
    assert_eq!(seen.len(), payments, "a nonce for every payment");
    eprintln!("{kills} kills in {payments} payments");
    for victim in ALL_SERVICES {
        victim.crash(&mut world.cluster);
    }
    world.cluster.start().await.expect("everything starts again");
}
