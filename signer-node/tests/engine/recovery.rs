//! The first stage of a restored or joining node: it acts on no history that neither its peers nor
//! its operator have vouched for.

use std::os::unix::fs::PermissionsExt as _;
use std::time::{Duration, Instant};

use quorate_policy::document::PolicyHash;
use quorate_policy::records::RecordId;
use quorate_proto::v1::{
    self, FailureCode, coordinator_frame::Body as Call, node_frame::Body as Reply,
};
use quorate_testkit::edit::EditText as _;
use signer_node::engine::backup::records::{
    BackupRecords, export_with_records, restore_with_records,
};
use signer_node::engine::recovery::request::{Answer, ENDING, Outcome, Request};
use signer_node::host;
use signer_node::init::create_joining_store;

use crate::engine::cluster::*;
use crate::engine::reshare::{Wish, ready};

const DAY: u64 = 24 * HOUR;

impl Cluster {
    /// The stage that a node reports, and the nodes that it waits for.
    fn stage(&self, node: usize) -> Option<(String, Vec<u32>)> {
        self.engine(node).recovery_waits().pop().map(|wait| (wait.stage, wait.peers))
    }

    fn awaits_governance(&self, node: usize) -> bool {
        self.stage(node).is_some_and(|(stage, _)| stage == "governance")
    }

    /// Ticks every running node, because the one that must dial may do so only in its tick.
    pub(crate) async fn tick_all(&self) {
        for node in (0..self.clocks.len()).filter(|node| self.runs(*node)) {
            self.engine(node).tick().await.unwrap();
        }
    }

    /// Ticks the nodes until a condition holds for one.
    pub(crate) async fn tick_until(&self, node: usize, is_done: impl Fn() -> bool) {
        let begun = Instant::now();
        while !is_done() {
            assert!(begun.elapsed() < WAIT_TIMEOUT, "{:?}", self.engine(node).recovery_waits());
            self.tick_all().await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    pub(crate) async fn until_vouched(&self, node: usize) {
        self.tick_until(node, || !self.awaits_governance(node)).await;
    }

    async fn submit_page(&self, node: usize, request: &Request) -> Answer {
        let folder = host::folder(&self.config(node).store);
        std::fs::create_dir_all(&folder).unwrap();
        let file = folder.join("one").with_extension(ENDING);
        std::fs::write(&file, request.encode()).unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600)).unwrap();
        self.engine(node).tick().await.unwrap();
        Answer::decode(&std::fs::read_to_string(file.with_extension(host::ANSWER)).unwrap())
            .unwrap()
    }

    /// Names a policy to a node, and asks again while running peers have not reported.
    pub(crate) async fn name_policy(
        &self,
        node: usize,
        policy: &str,
        files: v1::Records,
        without: &[u16],
    ) -> Answer {
        let mut request = Request {
            id: [1; 16],
            policy: RecordId::of_text(policy.as_bytes()),
            without: without.iter().copied().collect(),
            page: 0,
            is_last: true,
            records: files,
        };
        let begun = Instant::now();
        loop {
            let answer = self.submit_page(node, &request).await;
            if answer.outcome != Outcome::Incomplete || begun.elapsed() > WAIT_TIMEOUT {
                return answer;
            }
            (request.page, request.records) = (request.page + 1, v1::Records::default());
            self.tick_all().await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    fn as_file(&self, policy: &str) -> v1::Records {
        let signed = self.signed_policy(policy, &["erin", "frank"]);
        let record = v1::Record { document: signed.document, statements: signed.signatures };
        v1::Records { records: vec![record], testimonies: Vec::new() }
    }

    /// Recovers a node with the first policy as a file.
    pub(crate) async fn recover_first(&self, node: usize, policy: &str, without: &[u16]) {
        let answer = self.name_policy(node, policy, self.as_file(policy), without).await;
        assert_eq!(answer.outcome, Outcome::Done, "{answer:?}");
    }

    /// Backs up a node with its records, and returns a function that restores it.
    fn back_up(&self, node: usize) -> impl AsyncFn(&mut Self) + use<> {
        let reading = self.clocks[node].reading();
        let (secrets, file) = export_with_records(&self.config(node), reading).unwrap();
        let (file, cluster_file) = (file.unwrap(), self.engine(node).cluster().clone());
        async move |cluster: &mut Self| {
            cluster.lose(node).await;
            let (config, now_ms) = (cluster.config(node), cluster.now());
            let records = BackupRecords::of(&file, (&cluster_file, config.index), now_ms).unwrap();
            restore_with_records(&config, (&secrets, records), &[].into(), now_ms).unwrap();
            cluster.advance(1);
            cluster.start(node).await.unwrap();
        }
    }

    fn policy_at(&self, node: usize) -> v1::PolicyState {
        self.engine(node).status().policy.unwrap()
    }

    fn is_frozen(&self, node: usize) -> bool {
        self.engine(node).status().freeze.unwrap().frozen
    }

    fn tightening(&self, first: &str) -> String {
        let tighter = WALLET_RULES.edit("\"4000000000\"", "\"1000000000\"");
        self.document_version(2, Some(first), &[&tighter])
    }
}

#[tokio::test]
async fn the_founders_keys_decide_nothing_at_a_restored_node() {
    let (mut cluster, policy) = ready(3).await;
    let secrets = cluster.secrets(0);
    let (refresh, _) = cluster.draft("hot", &Wish::refresh(&[0, 1, 2]));
    cluster.start_restored(0, &secrets).await;
    let forged = format!("# another first version\n{policy}");
    for _ in 0..2 {
        let install = Call::InstallPolicy(cluster.signed_policy(&forged, &["erin", "frank"]));
        assert_eq!(code(cluster.call(0, install).await), FailureCode::CatchingUp);
        assert_eq!(code(cluster.begin(0, &refresh).await), FailureCode::CatchingUp);
        // Peers confirm the share, but that clears nothing.
        let said = [cluster.attestation(1, 0).await, cluster.attestation(2, 0).await];
        assert!(!cluster.catch_up(0, &said).await.unwrap().catching_up.is_empty());
        cluster.restart(0).await;
    }
    cluster.until_vouched(0).await;
    cluster.restart(0).await;
    assert_eq!(cluster.policy_at(0).hash, PolicyHash::of(policy.as_bytes()).as_bytes().to_vec());
    assert_eq!(cluster.stage(0), Some(("sharing".to_owned(), vec![2, 3])));
}

#[tokio::test]
async fn two_restored_nodes_take_the_survivors_policy_and_stops_or_nothing() {
    let mut cluster = Cluster::ready().await;
    let first = cluster.document(&[WALLET_RULES]);
    let backups = [cluster.back_up(1), cluster.back_up(2)];
    let second = cluster.tightening(&first);
    cluster.install(&second, &["erin"]).await;
    cluster.call(0, Call::Action(cluster.freeze("alice", 1))).await.unwrap();
    cluster.advance(30 * DAY);
    for restore in &backups {
        restore(&mut cluster).await;
    }
    cluster.tick_until(1, || cluster.stage(1) == Some(("governance".to_owned(), vec![3]))).await;
    let query = Call::RecordsQuery(v1::RecordsQuery::default());
    assert_eq!(cluster.call(1, query).await, Ok(Reply::Records(v1::Records::default())));
    let payment = cluster.pay(1, 1);
    assert_eq!(code(cluster.announce(1, &payment).await), FailureCode::CatchingUp);

    let stale = cluster.name_policy(1, &first, v1::Records::default(), &[]).await;
    assert_eq!(stale.outcome, Outcome::Refused);
    // It names the survivor's version, or the same one from its certificate.
    assert!(stale.lines[0].contains("version 2"), "{stale:?}");
    let right = cluster.name_policy(1, &second, v1::Records::default(), &[]).await;
    assert_eq!(right.outcome, Outcome::Done, "{right:?}");
    // The other one now has two current peers.
    cluster.until_vouched(2).await;
    for node in [1, 2] {
        cluster.restart(node).await;
        let policy = cluster.policy_at(node);
        assert_eq!((policy.version, policy.active, cluster.is_frozen(node)), (2, true, true));
    }
}

#[tokio::test]
async fn a_silent_node_blocks_the_operator_until_it_is_discounted() {
    let mut cluster = Cluster::ready().await;
    let (first, restore) = (cluster.document(&[WALLET_RULES]), cluster.back_up(0));
    restore(&mut cluster).await;
    cluster.stop(2).await;
    let mut request = Request {
        id: [2; 16],
        policy: RecordId::of_text(first.as_bytes()),
        without: [].into(),
        page: 0,
        is_last: true,
        records: v1::Records::default(),
    };
    let silent = cluster.submit_page(0, &request).await;
    assert_eq!(silent.outcome, Outcome::Incomplete);
    assert!(silent.lines.iter().any(|line| line.ends_with("add --without 3")), "{silent:?}");
    // The node has forgotten the earlier pages, which may have had a stop.
    cluster.restart(0).await;
    request.page = 1;
    assert_eq!(cluster.submit_page(0, &request).await.outcome, Outcome::Refused);
    assert_eq!(
        cluster.name_policy(0, &first, cluster.as_file(&first), &[1]).await.outcome,
        Outcome::Refused
    );

    cluster.recover_first(0, &first, &[3]).await;
    cluster.restart(0).await;
    assert_eq!(cluster.stage(0), Some(("sharing".to_owned(), vec![2])));
    cluster.recover_first(0, &first, &[]).await;
    assert_eq!(cluster.stage(0), Some(("sharing".to_owned(), vec![2, 3])));
}

#[tokio::test]
async fn a_running_node_without_shares_is_not_silent() {
    // The node with the lower id dials, and ids are random.
    let (mut cluster, policy, restored) = loop {
        let (cluster, policy) = ready(4).await;
        let id = |node| cluster.engine(node).node();
        if let Some(dialled) = (0..3).find(|node| id(3) < id(*node)) {
            break (cluster, policy, dialled);
        }
    };
    // The clocks stand still, so no later tick dials for the periodic comparison of records.
    cluster.tick_all().await;
    cluster.back_up(restored)(&mut cluster).await;
    // With one member missing, peers cannot reserve_quota.
    let lost = (restored + 1) % 3;
    cluster.stop(lost).await;
    cluster.recover_first(restored, &policy, &[cluster.config(lost).index]).await;
}

#[tokio::test]
async fn a_loosening_that_waited_at_the_backup_is_not_revived() {
    let mut cluster = Cluster::ready().await;
    let first = cluster.document(&[WALLET_RULES]);
    let looser = WALLET_RULES.edit("\"4000000000\"", "\"9000000000\"");
    let looser = cluster.document_version(2, Some(&first), &[&looser]);
    assert_eq!(cluster.install(&looser, &["erin", "frank"]).await.pending_version, 2);
    let (restore, signed) = (cluster.back_up(0), cluster.as_file(&looser));
    restore(&mut cluster).await;
    let early = cluster.name_policy(0, &looser, signed, &[2, 3]).await;
    assert!(
        early.outcome == Outcome::Refused && early.lines[0].contains("waits until"),
        "{early:?}"
    );
    cluster.stop(1).await;
    cluster.stop(2).await;
    cluster.advance(30 * DAY);
    cluster.recover_first(0, &first, &[2, 3]).await;
    cluster.advance(30 * DAY);
    let policy = cluster.policy_at(0);
    assert_eq!((policy.version, policy.pending_version), (1, 0));
}

#[tokio::test]
async fn a_stop_that_arrives_while_catching_up_stays_and_an_unfreeze_is_refused() {
    let mut cluster = Cluster::ready().await;
    let (first, restore) = (cluster.document(&[WALLET_RULES]), cluster.back_up(0));
    restore(&mut cluster).await;
    cluster.keep_apart();
    cluster.call(0, Call::Action(cluster.freeze("alice", 1))).await.unwrap();
    cluster.advance(MINUTE);
    let unfreeze = Call::Action(cluster.unfreeze(&["erin", "frank"], 2));
    assert_eq!(code(cluster.call(0, unfreeze).await), FailureCode::CatchingUp);
    cluster.restart(0).await;
    cluster.recover_first(0, &first, &[2, 3]).await;
    cluster.restart(0).await;
    assert!(cluster.is_frozen(0));
}

#[tokio::test]
async fn the_named_policy_replaces_records_of_another_branch() {
    let mut cluster = Cluster::ready().await;
    let first = cluster.document(&[WALLET_RULES]);
    let second = cluster.tightening(&first);
    cluster.install(&second, &["erin"]).await;
    let restore = cluster.back_up(0);
    restore(&mut cluster).await;
    let older = cluster.name_policy(0, &first, v1::Records::default(), &[2, 3]).await;
    assert!(older.lines[0].contains("continue that policy up to version 2"), "{older:?}");
    let other = format!("# another first version\n{first}");
    cluster.recover_first(0, &other, &[2, 3]).await;
    cluster.restart(0).await;
    assert_eq!(cluster.policy_at(0).hash, PolicyHash::of(other.as_bytes()).as_bytes().to_vec());
    // The command has no effect on a node that has caught up.
    let again = cluster.name_policy(0, &second, cluster.as_file(&second), &[2, 3]).await;
    assert_eq!((again.outcome, cluster.policy_at(0).version), (Outcome::Refused, 1));
}

#[tokio::test]
async fn a_joining_node_refuses_a_history_without_its_anchor() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::with_stores(dir, 3, 2, |path, unlock, id| {
        if path.parent().is_some_and(|home| home.to_string_lossy().ends_with('3')) {
            create_joining_store(path, unlock, id, Some(PolicyHash::from_bytes([7; 32])))
        } else {
            signer_node::init::create_store(path, unlock, id)
        }
    });
    let mut cluster = cluster.await;
    cluster.stop(2).await;
    cluster.generate("hot", "ed25519").await;
    let policy = cluster.document(&[WALLET_RULES]);
    cluster.install(&policy, &["erin", "frank"]).await;
    cluster.start(2).await.unwrap();
    let cause = || cluster.engine(2).recovery_waits().pop().unwrap().cause;
    cluster.tick_until(2, || cause().contains("lacks the policy 0707")).await;
    assert!(!cluster.policy_at(2).active);
    cluster.recover_first(2, &policy, &[]).await;
    assert!(cluster.policy_at(2).active);
}

#[tokio::test]
async fn a_key_that_is_in_too_few_backups_is_not_blamed_on_lost_nodes() {
    let (mut cluster, policy) = ready(3).await;
    let (second, third) = (cluster.back_up(1), cluster.back_up(2));
    cluster.generate("late", "ed25519").await;
    for restore in [cluster.back_up(0), second, third] {
        restore(&mut cluster).await;
    }
    cluster.recover_first(0, &policy, &[]).await;
    let said = [cluster.attestation(1, 0).await, cluster.attestation(2, 0).await];
    cluster.catch_up(0, &said).await.unwrap();
    let wait = cluster.engine(0).recovery_waits().pop().unwrap();
    assert!(wait.cause.contains("key late") && wait.peers.is_empty(), "{wait:?}");
    assert!(wait.remedy.contains("restore this node again"), "{wait:?}");
}
