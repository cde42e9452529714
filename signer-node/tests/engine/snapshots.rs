//! A node resumed from a VM snapshot after a clone of it has kept running.
//!
//! A test cannot copy an engine's memory. Instead the engine is disconnected with all its nonces,
//! as in a snapshot, while another one signs under its identity. The peers and the engine observe
//! the same as after a revert.

use std::assert_matches;
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quorate_proto::v1::{
    self, FailureCode, coordinator_frame::Body as Call, node_frame::Body as Answer,
};
use quorate_testkit::edit::EditText as _;
use signer_node::clock::ClockFault;
use signer_node::engine::{Engine, FRAME_VERSION, OpenError};
use tokio::sync::mpsc;

use crate::engine::cluster::*;

/// A timeout that no answer exceeds, however busy the machine is.
const LONG_TIMEOUT: &str = "patience = \"120s\"";
const CONFIRMED: &str = "patience = \"120s\", confirmations = 2";

fn frame(body: Call) -> v1::CoordinatorFrame {
    v1::CoordinatorFrame {
        version: FRAME_VERSION,
        call_id: 1,
        body: Some(body),
        ..Default::default()
    }
}

/// A cluster whose first node has the settings under test.
struct Hosted {
    cluster: Cluster,
    policy: String,
}

impl Hosted {
    async fn new(settings: &str) -> Self {
        Self::with_keys(settings, false).await
    }

    /// A key generation has three rounds, so the first markers of its sessions are answered by the
    /// time it ends.
    async fn with_keys(settings: &str, ecdsa: bool) -> Self {
        let mut hosted = Self { cluster: Cluster::new().await, policy: String::new() };
        hosted.configure(settings).await.unwrap();
        let Self { cluster, policy } = &mut hosted;
        cluster.generate("hot", "ed25519").await;
        let mut rules = WALLET_RULES.to_owned();
        if ecdsa {
            cluster.generate("eth", "ecdsa").await;
            rules += &crate::engine::ecdsa::RULES.edit("\"pay\"", "\"withdraw\"");
        }
        *policy = cluster.document(&[&rules]);
        cluster.install(policy, &["erin", "frank"]).await;
        hosted
    }

    async fn configure(&mut self, settings: &str) -> Result<(), OpenError> {
        self.cluster.stop(0).await;
        let file = self.cluster.home(0).join("more.toml");
        std::fs::write(file, format!("snapshots = {{ {settings} }}\n")).unwrap();
        self.cluster.start(0).await
    }

    /// A new payment, with commitments of the first two nodes.
    async fn request(&self) -> v1::Sign {
        let cluster = &self.cluster;
        let signed = cluster.pay(SOL / 100, cluster.salt.fetch_add(1, Ordering::SeqCst));
        let approval = cluster.approve(&signed, &self.policy, "alice");
        cluster.request(&[0, 1], &signed, &[approval]).await
    }

    async fn share(&self, request: &v1::Sign) -> Result<(), FailureCode> {
        let share = self.cluster.share(0, request).await;
        share.map(drop).map_err(|failure| failure.code())
    }

    async fn pay(&self) -> Result<(), FailureCode> {
        self.share(&self.request().await).await
    }

    /// Disconnects the first node, and lets a clone release a share whose marker reaches both
    /// peers.
    async fn run_copy(&self) {
        let (cluster, me) = (&self.cluster, self.cluster.id(0));
        let (inbox, mut incoming) = mpsc::unbounded_channel();
        *cluster.relay.lock() = Box::new(move |piece| {
            if piece.to == me.as_bytes().as_slice() {
                let _gone = inbox.send(piece);
            } else if piece.from != me.as_bytes().as_slice() {
                return vec![piece];
            }
            Vec::new()
        });
        let mut config = cluster.config(0);
        config.store = cluster.dir.path().join("copy.db");
        config.snapshots.confirmations = 2;
        config.limits.pool_entries = 0;
        cluster.backup(0, &config.store);
        let clock = Arc::clone(&cluster.clocks[0]);
        let copy = Engine::open(&config, Arc::new(move || Ok(clock.reading()))).unwrap();
        let mut outgoing = copy.attach();
        let relay = async {
            let mut ticks = tokio::time::interval(Duration::from_millis(20));
            loop {
                tokio::select! {
                    Some(piece) = incoming.recv() => drop(copy.call(frame(Call::Tunnel(piece))).await),
                    Some(said) = outgoing.recv() => if let Some(Answer::Tunnel(piece)) = said.body {
                        let to = (1..3).find(|node| piece.to == cluster.id(*node).as_bytes().as_slice());
                        cluster.engine(to.unwrap()).call(frame(Call::Tunnel(piece))).await;
                    },
                    _ = ticks.tick() => copy.fill_pools(),
                }
            }
        };
        tokio::select! {
            () = relay => {}
            () = self.pay_at(&copy) => {}
        }
    }

    /// The first answer of each peer costs a node its nonces.
    async fn pay_at(&self, engine: &Engine) {
        for _ in 0..3 {
            let mut request = self.request().await;
            let prepare = Call::Prepare(v1::Prepare {
                key_id: self.cluster.key_id("hot").to_vec().into(),
                epoch: request.epoch,
                count: 1,
                sharing: request.sharing.clone(),
            });
            let Some(Answer::Commitments(mut own)) =
                engine.call(frame(prepare)).await.unwrap().body
            else {
                panic!("no commitment")
            };
            request.commitments[0] = own.envelopes.remove(0);
            let answer = engine.call(frame(Call::Sign(request))).await.unwrap();
            if matches!(answer.body, Some(Answer::Share(_))) {
                return;
            }
        }
        panic!("no share");
    }

    /// Sends the first node a call, and only then reconnects it to its peers.
    async fn resume_with(&self, call: Call) -> FailureCode {
        let (cluster, engine) = (&self.cluster, self.cluster.engine(0));
        let reconnect = async {
            // Whatever the call has to write is on disk before this.
            cluster.announce(0, &cluster.pay(1, 1)).await.unwrap();
            *cluster.relay.lock() = Box::new(|piece| vec![piece]);
            for (from, to) in [(0, 1), (0, 2), (1, 0), (2, 0)] {
                let dial = v1::Tunnel {
                    from: cluster.id(from).as_bytes().to_vec().into(),
                    to: cluster.id(to).as_bytes().to_vec().into(),
                    connection: vec![0; 16].into(),
                    reset: true,
                    ..v1::Tunnel::default()
                };
                cluster.send(to, frame(Call::Tunnel(dial))).await;
            }
        };
        let (answer, ()) = tokio::join!(engine.call(frame(call)), reconnect);
        let Some(Answer::Failure(failure)) = answer.unwrap().body else {
            panic!("a nonce of the image was used")
        };
        failure.code()
    }
}

#[tokio::test]
async fn a79_after_a_pause_a_node_asks_its_peers_and_uses_no_nonce_of_its_snapshot() {
    let hosted = Hosted::new(LONG_TIMEOUT).await;
    assert_eq!(hosted.pay().await, Ok(()));
    let (first, second) = (hosted.request().await, hosted.request().await);
    hosted.cluster.advance(1_000);
    hosted.run_copy().await;
    assert_eq!(hosted.resume_with(Call::Sign(first)).await, FailureCode::Stale);
    assert_eq!(hosted.share(&second).await, Err(FailureCode::Stale));
    assert_eq!(hosted.pay().await, Ok(()));
}

#[tokio::test]
async fn a79_confirmations_detect_a_snapshot_though_no_time_has_passed() {
    let hosted = Hosted::new(CONFIRMED).await;
    assert_eq!(hosted.pay().await, Ok(()));
    let request = hosted.request().await;
    hosted.run_copy().await;
    assert_eq!(hosted.resume_with(Call::Sign(request)).await, FailureCode::Stale);
    assert_eq!(hosted.pay().await, Ok(()));
}

#[tokio::test]
async fn a79_an_entry_of_a_snapshot_is_neither_opened_nor_answered() {
    for (settings, is_opened) in [(LONG_TIMEOUT, false), (CONFIRMED, true)] {
        let hosted = Hosted::with_keys(settings, true).await;
        let cluster = &hosted.cluster;
        let entry = cluster.filled(&[0, 1], 2).await.remove(0);
        let signed = cluster.withdrawal(0, FINNEY);
        let approval = cluster.approve_ecdsa(&signed, &hosted.policy);
        let open = cluster.open_call(&[0, 1], &signed, &approval, &entry);
        let theirs = cluster.open_entry(1, &open).await.unwrap();
        let call = if is_opened {
            let own = cluster.open_entry(0, &open).await.unwrap();
            Call::EcdsaFinish(v1::EcdsaFinish {
                entry: entry.into(),
                round1: vec![own.into(), theirs.into()],
            })
        } else {
            Call::EcdsaOpen(open.clone())
        };
        hosted.run_copy().await;
        assert_eq!(hosted.resume_with(call).await, FailureCode::Stale);
        assert_eq!(code(cluster.open_entry(1, &open).await), FailureCode::Replayed);
        // Runs that were cut off end.
        cluster.advance(MINUTE);
        cluster.every_ecdsa_quorum_signs(&hosted.policy, &[0, 1], 2).await;
    }
}

#[tokio::test]
async fn peers_drop_their_halves_of_entries_that_a_node_has_dropped() {
    let Hosted { cluster, .. } = Hosted::with_keys(LONG_TIMEOUT, true).await;
    let dead = cluster.filled(&[0, 1], 2).await;
    cluster.clocks[1].wall.fetch_add(MINUTE, Ordering::SeqCst);
    let gone = wait_for(|| {
        let pools = cluster.pools.lock();
        let held = &pools[&(0, vec![1, 2])];
        dead.iter().all(|name| !held.contains(name)).then_some(())
    });
    gone.await.expect("they take up no room");
}

#[tokio::test]
async fn payments_that_follow_each_other_ask_nobody() {
    let hosted = Hosted::new(LONG_TIMEOUT).await;
    assert_eq!(hosted.pay().await, Ok(()));
    let (me, sent) = (hosted.cluster.id(0), Arc::new(AtomicUsize::new(0)));
    let counted = Arc::clone(&sent);
    *hosted.cluster.relay.lock() = Box::new(move |piece| {
        // A length-prefixed marker message of 42 bytes, in a TLS 1.3 record.
        if piece.from == me.as_bytes().as_slice() && piece.data.len() == 42 + 4 + 22 {
            counted.fetch_add(1, Ordering::SeqCst);
        }
        vec![piece]
    });
    for ms in [999, 999, 999, 1_000] {
        hosted.cluster.advance(ms);
        assert_eq!(hosted.pay().await, Ok(()));
    }
    assert_eq!(sent.load(Ordering::SeqCst), 2, "the last one, to each peer");
}

#[tokio::test]
async fn a_peer_that_is_down_stops_only_a_node_that_needs_it() {
    for (settings, outcome) in [
        ("", Ok(())),
        ("patience = \"120s\", confirmations = 1", Ok(())),
        ("confirmations = 2", Err(FailureCode::Unavailable)),
    ] {
        let mut hosted = Hosted::new(settings).await;
        hosted.cluster.stop(2).await;
        assert_eq!(hosted.pay().await, outcome, "{settings}");
    }
}

#[tokio::test]
async fn a_node_does_not_start_that_needs_more_peers_than_there_are() {
    let refused = Hosted::new("").await.configure("confirmations = 3").await;
    assert!(refused.unwrap_err().to_string().contains("there are 2 other nodes"));
}

#[tokio::test]
async fn a79_peers_that_have_started_again_confirm_no_older_nonce() {
    let mut hosted = Hosted::new(CONFIRMED).await;
    let request = hosted.request().await;
    hosted.run_copy().await;
    for peer in [1, 2] {
        hosted.cluster.restart(peer).await;
    }
    assert_eq!(hosted.resume_with(Call::Sign(request)).await, FailureCode::Stale);
    assert_eq!(hosted.pay().await, Ok(()));
}

/// `struct vmclock_abi` of Linux 7.0: magic, size, version, flags, generation counter.
fn vmclock(flags: u64, generation: u64) -> [u8; 4096] {
    let mut page = [0; 4096];
    page[..4].copy_from_slice(&0x4b4c_4356_u32.to_le_bytes());
    page[4..8].copy_from_slice(&4096_u32.to_le_bytes());
    page[8] = 1;
    page[24..32].copy_from_slice(&flags.to_le_bytes());
    page[104..112].copy_from_slice(&generation.to_le_bytes());
    page
}

#[tokio::test]
async fn a79_nonces_end_with_the_generation_that_the_hypervisor_counts() {
    let device = tempfile::NamedTempFile::new().unwrap();
    let show = |page: [u8; 4096]| device.as_file().write_all_at(&page, 0).unwrap();
    show(vmclock(0x100, 7));
    let settings = format!("vmclock = \"{}\"", device.path().display());
    let mut hosted = Hosted::new(&settings).await;
    let (first, second) = (hosted.request().await, hosted.request().await);
    show(vmclock(0x102, 7));
    assert_eq!(hosted.share(&first).await, Ok(()));
    show(vmclock(0x102, 8));
    assert_eq!(hosted.share(&second).await, Err(FailureCode::Stale));
    assert_eq!(hosted.pay().await, Ok(()));

    let request = hosted.request().await;
    show(vmclock(0, 8));
    assert_eq!(hosted.share(&request).await, Err(FailureCode::Unavailable));
    let refused = hosted.configure(&settings).await;
    assert_matches!(refused, Err(OpenError::Clock(ClockFault::Vmclock(ErrorKind::Unsupported))));
}

#[tokio::test]
async fn a79_nonces_end_when_the_kernel_tells_of_a_new_generation_id() {
    let mut log = tempfile::NamedTempFile::new().unwrap();
    let mut hosted = Hosted::new(&format!("kernel_log = \"{}\"", log.path().display())).await;
    let (first, second) = (hosted.request().await, hosted.request().await);
    log.write_all(b"5,338,5140800,-;random: crng init done\n").unwrap();
    assert_eq!(hosted.share(&first).await, Ok(()));
    log.write_all(b"5,339,5140900,-;random: crng reseeded due to virtual machine fork\n").unwrap();
    assert_eq!(hosted.share(&second).await, Err(FailureCode::Stale));
    assert_eq!(hosted.pay().await, Ok(()));

    let refused = hosted.configure("kernel_log = \"missing\"").await;
    assert_matches!(refused, Err(OpenError::Clock(ClockFault::KernelLog(ErrorKind::NotFound))));
}
