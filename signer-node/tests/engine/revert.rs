//! A node whose disk was reverted stops, and comes back as a restored node.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_policy::intent::SignedIntent;
use quorate_proto::v1::{
    self, CoordinatorFrame, Failure, FailureCode, WitnessRefusal, coordinator_frame::Body as Call,
    node_frame::Body as Answer,
};
use signer_node::engine::FRAME_VERSION;
use signer_node::engine::recovery::request::Outcome;

use crate::engine::audit_log::copy;
use crate::engine::cluster::*;
use crate::engine::reshare::ready;

/// The node that these tests revert. Only node 1 cosigns its log.
const NODE: usize = 0;

impl Cluster {
    /// Copies the node's folder while the node is stopped.
    async fn copy_disk(&mut self, name: &str) -> PathBuf {
        let snapshot = self.dir.path().join(name);
        self.stop(NODE).await;
        copy(&self.home(NODE), &snapshot);
        self.start(NODE).await.unwrap();
        snapshot
    }

    /// Has the node's log cosigned, and then starts the node from an older copy of its folder.
    async fn revert_to(&mut self, snapshot: &Path) {
        assert_eq!(self.cosign().await, WitnessRefusal::Unspecified);
        self.stop(NODE).await;
        fs::remove_dir_all(self.home(NODE)).unwrap();
        copy(snapshot, &self.home(NODE));
        self.advance(1_000);
        self.start(NODE).await.unwrap();
    }

    /// Pays with the node and node 1, and returns the request.
    async fn pay_with_node(&self, policy: &str, salt: u8) -> Result<SignedIntent, Failure> {
        let signed = self.pay(SOL / 100, salt);
        let approval = [self.approve(&signed, policy, "alice")];
        self.sign(&[NODE, 1], &signed, &approval).await?;
        Ok(signed)
    }

    /// Asserts that the node refuses an announcement, and says why in the refusal and its status.
    async fn assert_stopped(&self) {
        let refusal = self.announce(NODE, &self.pay(SOL / 100, 99)).await.unwrap_err();
        assert_eq!(refusal.code(), FailureCode::CatchingUp, "{refusal:?}");
        assert!(refusal.message.contains("disk was reverted"), "{refusal:?}");
        assert!(refusal.hint.contains("quorate node recover"), "{refusal:?}");

        let engine = self.engine(NODE);
        assert!(!engine.status().catching_up.is_empty());
        let wait = engine.recovery_waits().pop().unwrap();
        assert!(wait.cause.contains("reverted") && wait.remedy.contains("node-reverted.md"));
        engine.tick().await.unwrap();
    }

    /// Follows the runbook, and relays the peers' attestations.
    async fn recover_reverted(&mut self, policy: &str) {
        self.restart(NODE).await;
        self.recover_first(NODE, policy, &[]).await;
        if !self.engine(NODE).status().catching_up.is_empty() {
            let attestations = [self.attestation(1, NODE).await, self.attestation(2, NODE).await];
            self.catch_up(NODE, &attestations).await.unwrap();
        }
        self.advance(1);
    }
}

#[tokio::test]
async fn a_reverted_node_stops_until_its_operator_recovers_it_and_then_lacks_quota() {
    let (mut cluster, policy) = ready(3).await;
    cluster.announce(NODE, &cluster.pay(SOL / 100, 6)).await.unwrap();
    let snapshot = cluster.copy_disk("snapshot").await;
    cluster.pay_with_node(&policy, 6).await.unwrap();
    let forgotten = cluster.pay_with_node(&policy, 1).await.unwrap();
    let old_checkpoint = cluster.engine(NODE).recorder().log().unwrap().flush().await.unwrap();

    // No cosigning round runs after the revert: the proof comes from the peer session.
    cluster.revert_to(&snapshot).await;
    cluster.assert_stopped().await;
    let early = cluster.name_policy(NODE, &policy, v1::Records::default(), &[]).await;
    assert_eq!(early.outcome, Outcome::Refused);
    assert!(early.lines[0].contains("restart the node"), "{early:?}");

    // Neither restarts nor peers clear it.
    for _ in 0..2 {
        cluster.restart(NODE).await;
        for _ in 0..10 {
            cluster.tick_all().await;
            tokio::time::sleep(core::time::Duration::from_millis(20)).await;
        }
        cluster.assert_stopped().await;
    }
    let evidence = cluster.home(NODE).join(format!("audit.reverted-{}", cluster.now()));
    let evidence = quorate_audit::Reader::open(&evidence).unwrap();
    let mut entries = evidence.entries(0).map(|record| record.unwrap().entry);
    assert!(entries.any(|entry| entry.text("event") == Some("own-log-behind")));

    cluster.recover_reverted(&policy).await;
    let approval = [cluster.approve(&forgotten, &policy, "alice")];
    assert_eq!(code(cluster.sign(&[NODE, 1], &forgotten, &approval).await), FailureCode::Denied);
    assert_eq!(code(cluster.pay_with_node(&policy, 2).await), FailureCode::Limit);

    // It copies the idempotency key that it had forgotten.
    cluster.tick_until(NODE, || cluster.engine(NODE).recovery_waits().is_empty()).await;
    cluster.tick_all().await;
    cluster.tick_until(NODE, || cluster.engine(NODE).recovery_waits().is_empty()).await;
    assert_eq!(
        code(cluster.announce(NODE, &cluster.pay(SOL / 50, 1)).await),
        FailureCode::Conflict
    );

    // It knows the key of this request, but has forgotten its own share.
    let refusal = cluster.announce(NODE, &cluster.pay(SOL / 50, 6)).await.unwrap_err();
    assert!(refusal.message.contains("may have left"), "{refusal:?}");

    // The old proof, which node 1 still holds, does not stop it again.
    cluster.restart(NODE).await;
    cluster.engine(NODE).recorder().compare_checkpoint(&old_checkpoint.to_string());
    for _ in 0..26 {
        cluster.advance(HOUR);
        cluster.engine(NODE).tick().await.unwrap();
    }
    cluster.pay_with_node(&policy, 3).await.unwrap();

    // A second revert stops it again, whether to a new copy or to the first one.
    let second = cluster.copy_disk("second").await;
    cluster.pay_with_node(&policy, 4).await.unwrap();
    for copy in [second, snapshot] {
        cluster.revert_to(&copy).await;
        cluster.assert_stopped().await;
        cluster.recover_reverted(&policy).await;
        assert_eq!(code(cluster.pay_with_node(&policy, 5).await), FailureCode::Limit);
    }
}

#[tokio::test]
async fn a_coordinator_gains_nothing_by_withholding_the_peers_answers() {
    let (mut cluster, policy) = ready(3).await;
    let snapshot = cluster.copy_disk("snapshot").await;
    cluster.pay_with_node(&policy, 1).await.unwrap();
    cluster.keep_apart();
    cluster.revert_to(&snapshot).await;

    let frame = |body| CoordinatorFrame {
        version: FRAME_VERSION,
        call_id: 7,
        body: Some(body),
        // A harmless second call in the frame must not hide the first.
        query: Some(v1::NodeQuery {
            kind: Some(v1::node_query::Kind::Capacity(v1::CapacityQuery::default())),
        }),
        ..CoordinatorFrame::default()
    };
    let engine = cluster.engine(NODE);
    let (announced, committed, signed, mut batch) = tokio::join!(
        engine.call(frame(Call::Announce(v1::Announce::default()))),
        engine.call(frame(Call::NonSigning(v1::NonSigningCall::default()))),
        engine.call(frame(Call::Sign(v1::Sign::default()))),
        engine.call_batch(vec![frame(Call::EcdsaOpen(v1::EcdsaOpen::default()))]),
    );
    for answer in [announced, committed, signed, batch.pop()] {
        let Some(Answer::Failure(refusal)) = answer.unwrap().body else { panic!("no refusal") };
        assert_eq!(refusal.code(), FailureCode::Unavailable, "{refusal:?}");
        assert!(refusal.message.contains("not reverted"), "{refusal:?}");
    }
    cluster.call(NODE, Call::Action(cluster.freeze("alice", 1))).await.unwrap();
}

#[tokio::test]
async fn a_threshold_of_nodes_signs_after_a_crash_also_with_a_peer_that_sends_no_checkpoints() {
    let (mut cluster, policy) = ready(3).await;
    cluster.pay_with_node(&policy, 1).await.unwrap();
    assert_eq!(cluster.cosign().await, WitnessRefusal::Unspecified);
    cluster.stop(2).await;
    cluster.restart(NODE).await;
    cluster.announce(NODE, &cluster.pay(SOL / 100, 2)).await.unwrap();
    cluster.pay_with_node(&policy, 2).await.unwrap();

    // A node without an audit log sends no query.
    fs::write(cluster.home(1).join("limits.toml"), "[audit]\nenabled = false\n").unwrap();
    cluster.restart(1).await;
    cluster.restart(NODE).await;
    cluster.pay_with_node(&policy, 3).await.unwrap();
}

#[tokio::test]
async fn only_a_checkpoint_that_the_node_signed_for_its_log_stops_it() {
    let (cluster, policy) = ready(3).await;
    let checkpoint = async |node| {
        let log = cluster.engine(node).recorder().log().unwrap().clone();
        log.flush().await.unwrap()
    };
    let own = checkpoint(NODE).await;
    let other = checkpoint(1).await;
    let longer = own.to_string().replacen(&format!("\n{}\n", own.size()), "\n9999\n", 1);
    assert_ne!(longer, own.to_string());
    let renamed = other.to_string().replace(&other.origin().to_string(), &own.origin().to_string());

    for text in [own.to_string(), other.to_string(), longer, renamed, "no checkpoint".to_owned()] {
        cluster.engine(NODE).recorder().compare_checkpoint(&text);
    }
    cluster.pay_with_node(&policy, 1).await.unwrap();
}

#[tokio::test]
async fn a_power_loss_that_undoes_the_last_checkpoint_is_no_revert() {
    let (mut cluster, policy) = ready(3).await;
    let folder = cluster.home(NODE).join("audit");
    let earlier = cluster.dir.path().join("earlier");
    cluster.engine(NODE).recorder().flush().await.unwrap();
    copy(&folder, &earlier);
    cluster.pay_with_node(&policy, 1).await.unwrap();
    assert_eq!(cluster.cosign().await, WitnessRefusal::Unspecified);

    // Only the journal has the cosigned entries, and no new checkpoint can be written.
    fs::copy(folder.join("journal"), earlier.join("journal")).unwrap();
    fs::create_dir(earlier.join("checkpoint.new")).unwrap();
    cluster.stop(NODE).await;
    cluster.remove_log(NODE);
    fs::rename(&earlier, &folder).unwrap();
    cluster.start(NODE).await.unwrap();

    cluster.announce(NODE, &cluster.pay(SOL / 100, 2)).await.unwrap();
    assert!(cluster.engine(NODE).recorder().is_failing());
}

#[tokio::test]
async fn a_reverted_node_drops_its_pair_setups() {
    let (mut cluster, policy) = ready(3).await;
    cluster.generate("eth", "ecdsa").await;
    let snapshot = cluster.copy_disk("snapshot").await;
    assert_eq!(cluster.engine(NODE).status().pairs.len(), 2);

    cluster.revert_to(&snapshot).await;
    cluster.assert_stopped().await;
    cluster.recover_reverted(&policy).await;
    cluster.restart(NODE).await;
    assert_eq!(cluster.engine(NODE).status().pairs, []);
    let order = Call::StartDkg(Cluster::order_of(cluster.now(), "next", "ecdsa"));
    let refusal = cluster.call(NODE, order).await.unwrap_err();
    assert!(refusal.hint.contains("fresh pairs"), "{refusal:?}");
}

#[tokio::test]
async fn a_reverted_node_without_shares_is_cleared_by_its_operator_alone() {
    let mut cluster = Cluster::new().await;
    let policy = cluster.document(&[]);
    cluster.install(&policy, &["erin", "frank"]).await;
    let snapshot = cluster.copy_disk("snapshot").await;
    cluster.revert_to(&snapshot).await;
    cluster.tick_until(NODE, || !cluster.engine(NODE).recovery_waits().is_empty()).await;
    cluster.engine(NODE).tick().await.unwrap();
    cluster.recover_reverted(&policy).await;

    for _ in 0..2 {
        let query = v1::node_query::Kind::Capacity(v1::CapacityQuery::default());
        let call = quorate_proto::frames::Call::Query(query);
        let answer = answer_of(&cluster.engine(NODE), call).await;
        let Some(quorate_proto::frames::Answer::Reply(v1::node_reply::Kind::Capacity(capacity))) =
            answer
        else {
            panic!("{answer:?}")
        };
        assert!((NOW..NOW + HOUR).contains(&capacity.quota_since_ms), "{capacity:?}");
        cluster.restart(NODE).await;
    }
}

#[tokio::test]
async fn an_older_store_beside_the_current_log_stops_the_node() {
    let (mut cluster, policy) = ready(3).await;
    let snapshot = cluster.copy_disk("snapshot").await;
    cluster.pay_with_node(&policy, 1).await.unwrap();

    for _ in 0..2 {
        cluster.stop(NODE).await;
        fs::copy(snapshot.join("node.db"), cluster.home(NODE).join("node.db")).unwrap();
        cluster.advance(1_000);
        // A start that ends before it has stored the revert does not erase the proof.
        cluster.start(NODE).await.unwrap();
        cluster.restart(NODE).await;
        cluster.assert_stopped().await;
        cluster.restart(NODE).await;
        cluster.assert_stopped().await;

        cluster.recover_reverted(&policy).await;
        cluster.restart(NODE).await;
        assert_eq!(code(cluster.pay_with_node(&policy, 2).await), FailureCode::Limit);
    }
}

#[tokio::test]
async fn a_crash_between_the_audit_entry_of_a_share_and_its_commit_is_no_revert() {
    let (mut cluster, policy) = ready(3).await;
    let signed = cluster.pay(SOL / 100, 1);
    let approval = [cluster.approve(&signed, &policy, "alice")];
    let request = cluster.request(&[NODE, 1], &signed, &approval).await;

    // The lock keeps the store's writer from committing, while the log takes the share's entry.
    let blocker = rusqlite::Connection::open(cluster.home(NODE).join("node.db")).unwrap();
    blocker.execute_batch("BEGIN IMMEDIATE").unwrap();
    cluster.share(NODE, &request).await.unwrap_err();
    let log = cluster.engine(NODE).recorder().log().unwrap().clone();
    log.flush().await.unwrap();
    let entries = log.reader().unwrap().request(&signed.digest()).unwrap();
    assert!(entries.iter().any(|record| record.entry.kind == quorate_audit::Kind::SHARE));
    drop(log);
    drop(blocker);

    cluster.restart(NODE).await;
    cluster.pay_with_node(&policy, 2).await.unwrap();
}

#[tokio::test]
async fn no_replay_of_its_earlier_checkpoints_stops_a_node() {
    let (mut cluster, policy) = ready(3).await;
    let mut seen = Vec::new();
    for salt in 1..4 {
        // The first checkpoint of a new log may be empty.
        cluster.restart_with_new_log(NODE).await;
        seen.push(cluster.engine(NODE).recorder().log().unwrap().checkpoint());
        cluster.pay_with_node(&policy, salt).await.unwrap();
        seen.push(cluster.engine(NODE).recorder().log().unwrap().flush().await.unwrap());
    }

    cluster.restart(NODE).await;
    for checkpoint in seen {
        cluster.engine(NODE).recorder().compare_checkpoint(&checkpoint.to_string());
    }
    cluster.pay_with_node(&policy, 4).await.unwrap();
}

/// Restarts the node while the relay loses some frames, and expects it to recover afterwards.
async fn assert_recovers_after_losing(is_lost: fn(&v1::Tunnel) -> bool) {
    let (mut cluster, policy) = ready(3).await;
    *cluster.relay.lock() =
        Box::new(move |frame| if is_lost(&frame) { Vec::new() } else { vec![frame] });
    cluster.restart(NODE).await;
    let signed = cluster.pay(SOL / 100, 1);
    for _ in 0..2 {
        cluster.tick_all().await;
        assert_eq!(code(cluster.announce(NODE, &signed).await), FailureCode::Unavailable);
    }

    *cluster.relay.lock() = Box::new(|frame| vec![frame]);
    for _ in 0..10 {
        cluster.tick_all().await;
        tokio::time::sleep(core::time::Duration::from_millis(100)).await;
    }
    cluster.pay_with_node(&policy, 1).await.unwrap();
}

#[tokio::test]
async fn a_started_node_recovers_by_itself_after_its_peers_were_unreachable() {
    assert_recovers_after_losing(|_| true).await;
}

#[tokio::test]
async fn a_started_node_recovers_by_itself_after_a_handshake_was_lost_halfway() {
    // The node with the lower id dials, so these are the answers.
    assert_recovers_after_losing(|frame| !frame.reset && frame.from > frame.to).await;
}
