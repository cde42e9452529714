//! A node's audit log: its entries, the operations that wait for it, and tamper detection by
//! witnesses.

use parking_lot::Mutex;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use futures_util::FutureExt as _;
use quorate_audit::{AuditEntry, Kind, Party};
use quorate_policy::document::PolicyHash;
use quorate_proto::v1::{
    self, FailureCode, WitnessAnswer, WitnessCall, WitnessRefusal, coordinator_frame::Body as Call,
};
use quorate_testkit::edit::EditText as _;
use quorate_testkit::skip;
use serde_json::json;

use crate::engine::cluster::*;

impl Cluster {
    fn log_folder(&self, node: usize) -> PathBuf {
        self.home(node).join("audit")
    }

    /// Returns all entries that a node has appended.
    pub(crate) async fn recorded(&self, node: usize) -> Vec<AuditEntry> {
        self.engine(node).recorder().flush().await.unwrap();
        let reader = quorate_audit::Reader::open(&self.log_folder(node)).unwrap();
        let records = reader.entries(0).map(|record| record.unwrap().entry);
        records.collect()
    }

    async fn events(&self, node: usize, kind: Kind) -> Vec<String> {
        let entries = self.recorded(node).await;
        let of_kind = entries.iter().filter(|entry| entry.kind == kind);
        let events = of_kind.map(|entry| entry.text("event").unwrap_or_default().to_owned());
        events.collect()
    }

    async fn ask(&self, node: usize, call: WitnessCall) -> WitnessAnswer {
        self.engine(node).recorder().answer(call).await.unwrap()
    }

    /// Has the second node cosign the first node's log, as a stateless coordinator would.
    pub(crate) async fn cosign(&self) -> WitnessRefusal {
        let mut held = String::new();
        for _ in 0..2 {
            let call = WitnessCall { publish: true, held: vec![held], ..WitnessCall::default() };
            let call =
                WitnessCall { offers: self.ask(0, call).await.offers, ..WitnessCall::default() };
            let verdict = self.ask(1, call).await.verdicts.remove(0);
            if verdict.refusal() != WitnessRefusal::Stale {
                return verdict.refusal();
            }
            held = verdict.held;
        }
        WitnessRefusal::Stale
    }

    /// Appends entries that no other history has.
    fn grow(&self, count: usize, word: &str) {
        let engine = self.engine(0);
        let recorder = engine.recorder();
        (0..count).for_each(|_| recorder.note(recorder.entry(Kind::INCIDENT, word)));
    }
}

pub(crate) fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").arg(from).arg(to).status();
    assert!(copied.unwrap().success());
}

#[tokio::test]
async fn a_share_is_attested_and_refusals_are_aggregated() {
    let mut cluster = Cluster::ready().await;
    let policy = cluster.document(&[WALLET_RULES]);
    let signed = cluster.pay(SOL / 10, 1);
    let request = cluster.request(&[0, 1], &signed, &[]).await;
    for _ in 0..20 {
        assert_eq!(code(cluster.share(0, &request).await), FailureCode::NotYet);
    }
    let approval = [cluster.approve(&signed, &policy, "alice")];
    cluster.sign(&[0, 1], &signed, &approval).await.unwrap();
    let config = cluster.config(0);
    signer_node::backup::export(&config).unwrap();
    let forged = AuditEntry::new(Kind::SHARE, NOW).request(signed.digest());
    signer_node::host::leave_entry(&config.store, &forged).unwrap();
    let log = cluster.engine(0).recorder().log().unwrap().clone();
    let before = log.statistics().entries;
    cluster.engine(0).tick().await.unwrap();
    assert!(log.statistics().durable > before, "before their files go");
    drop(log);
    cluster.engine(0).close().await;
    cluster.restart(0).await;

    let entries = cluster.recorded(0).await;
    let of = |kind: Kind| Vec::from_iter(entries.iter().filter(move |entry| entry.kind == kind));
    let [share] = of(Kind::SHARE)[..] else { panic!("{entries:?}") };
    assert_eq!(share.request, Some(signed.digest()));
    assert_eq!(share.actor.as_deref(), Some("svc:payout"));
    let hash = PolicyHash::of(policy.as_bytes()).to_string();
    for (key, value) in [
        ("key", json!(hex::encode(cluster.key_id("hot")))),
        ("policy", json!(hash)),
        ("policy_version", json!(1)),
        ("rules", json!(["pay"])),
        ("approvers", json!(["alice"])),
        ("signers", json!([1, 2])),
    ] {
        assert_eq!(share.details[key], value, "{key}");
    }
    let paid = json!({"asset": "native", "amount": "100000000", "to": place(9).to_string()});
    assert_eq!(share.details["debits"][0], paid);

    let is_waiting = |entry: &&AuditEntry| {
        entry.text("call") == Some("sign") && entry.details.contains_key("reasons")
    };
    let refusals = Vec::from_iter(of(Kind::VERDICT).into_iter().filter(is_waiting));
    let [first, rest @ ..] = &refusals[..] else { panic!("{entries:?}") };
    assert_eq!(first.request, Some(signed.digest()));
    assert!(first.details["reasons"].to_string().contains("treasury"));
    let times =
        |entry: &&AuditEntry| entry.details.get("repeats").map_or(1, |n| n.as_u64().unwrap());
    assert_eq!(rest.iter().map(times).sum::<u64>(), 19);
    assert!(rest.len() <= 3, "a minute may end in between: {rest:?}");

    assert_eq!(of(Kind::POLICY)[0].details["people"], json!(["erin", "frank"]));
    assert_eq!(of(Kind::BACKUP)[0].details["keys"], json!(["hot"]));
    assert_eq!(of(Kind::STOP).len(), 1);
    let [before, after] = of(Kind::START)[..] else { panic!("{entries:?}") };
    assert_eq!(before.details["configuration"], after.details["configuration"]);
    assert_eq!([&before.details["new_log"], &after.details["new_log"]], [true, false]);
    assert_eq!(cluster.events(0, Kind::CEREMONY).await, ["key-start", "key-active"]);
}

#[tokio::test]
async fn no_share_leaves_without_its_entry() {
    let mut cluster = Cluster::new().await;
    cluster.generate("hot", "ed25519").await;
    cluster.generate("eth", "ecdsa").await;
    let rules = crate::engine::ecdsa::RULES.edit("\"pay\"", "\"withdraw\"");
    let policy = cluster.document(&[WALLET_RULES, &rules]);
    cluster.install(&policy, &["erin", "frank"]).await;
    cluster.engine(0).recorder().close().await;

    let signed = cluster.pay(SOL / 10, 1);
    let approval = [cluster.approve(&signed, &policy, "alice")];
    let request = cluster.request(&[0, 1], &signed, &approval).await;
    let frost = cluster.share(0, &request).await.unwrap_err();
    let entry = cluster.filled(&[0, 1], 1).await.remove(0);
    let signed = cluster.withdrawal(1, FINNEY);
    let approval = cluster.approve_ecdsa(&signed, &policy);
    let call = cluster.open_call(&[0, 1], &signed, &approval, &entry);
    let ecdsa = cluster.open_entry(0, &call).await.unwrap_err();
    for refusal in [frost, ecdsa] {
        assert_eq!(refusal.code(), FailureCode::Unavailable);
        assert!(refusal.message.contains("audit log"), "{refusal:?}");
    }
    cluster.open_entry(1, &call).await.unwrap();
    assert_eq!(cluster.events(1, Kind::SHARE).await, ["ecdsa"]);
}

/// A small file system, mounted until this is dropped.
struct Mounted(tempfile::TempDir);

impl Drop for Mounted {
    fn drop(&mut self) {
        let _gone = Command::new("umount").arg("-l").arg(self.0.path()).status();
    }
}

#[tokio::test]
async fn a_full_disk_under_the_log_stops_shares_and_no_freeze() {
    let place = tempfile::tempdir().unwrap();
    let mount = ["-t", "tmpfs", "-o", "size=2m", "tmpfs"];
    let mounted = Command::new("mount").args(mount).arg(place.path()).output();
    if !mounted.is_ok_and(|output| output.status.success()) {
        skip::report("root", "run the tests with the right to mount a tmpfs");
        return;
    }
    let place = Mounted(place);
    let mut cluster = Cluster::ready().await;
    cluster.keep_apart();
    let folder = place.0.path().join("audit");
    let line = format!("audit = {{ folder = {folder:?} }}\n");
    fs::write(cluster.home(0).join("more.toml"), line).unwrap();
    cluster.restart(0).await;
    let ballast = place.0.path().join("ballast");
    let mut file = fs::File::create(&ballast).unwrap();
    while std::io::Write::write_all(&mut file, &[0; 4_096]).is_ok() {}
    drop(file);
    // More than fits in the last block of any file.
    cluster.grow(1_000, "ballast");
    let engine = cluster.engine(0);
    let failing = wait_for(|| engine.recorder().is_failing().then_some(())).await;
    assert!(failing.is_some());
    assert!(!engine.status().can_sign());

    let policy = cluster.document(&[WALLET_RULES]);
    let signed = cluster.pay(SOL / 10, 1);
    let approval = [cluster.approve(&signed, &policy, "alice")];
    let refused = cluster.sign(&[0, 1], &signed, &approval).await;
    assert_eq!(code(refused), FailureCode::Unavailable);
    assert_eq!(engine.status().ledger_entries, 0, "nothing is booked");
    let order = |order: v1::GovernanceAction| cluster.call(0, Call::Action(order));
    order(cluster.freeze("alice", 1)).await.unwrap();
    assert!(engine.status().freeze.unwrap().frozen);

    fs::remove_file(&ballast).unwrap();
    let writable = wait_for(|| (!engine.recorder().is_failing()).then_some(())).await;
    assert!(writable.is_some());
    assert!(engine.status().can_sign());
    cluster.advance(1_000);
    order(cluster.unfreeze(&["erin", "frank"], 2)).await.unwrap();
    cluster.sign(&[0, 1], &signed, &approval).await.unwrap();
    engine.recorder().flush().await.unwrap();
    let reader = quorate_audit::Reader::open(&folder).unwrap();
    let mut entries = reader.entries(0).map(|record| record.unwrap().entry);
    let freeze = entries.find(|entry| entry.kind == Kind::FREEZE).unwrap();
    assert_eq!(freeze.text("event"), Some("freeze"), "it waited in memory");
    assert_eq!(freeze.actor.as_deref(), Some("alice"));
}

#[tokio::test]
async fn witnesses_detect_a_rolled_back_rewritten_or_restarted_log() {
    let mut cluster = Cluster::new().await;
    // Without peer sessions, only the cosigning rounds reveal the rollback.
    cluster.keep_apart();
    let (folder, aside) = (cluster.log_folder(0), cluster.home(0).join("aside"));
    cluster.stop(0).await;
    copy(&folder, &aside);
    cluster.start(0).await.unwrap();
    cluster.grow(10, "true");
    assert_eq!(cluster.cosign().await, WitnessRefusal::Unspecified);
    cluster.grow(1, "true");
    assert_eq!(cluster.cosign().await, WitnessRefusal::Unspecified);
    let health = |cluster: &Cluster, node| cluster.engine(node).recorder().health();
    assert!(!health(&cluster, 0).behind && health(&cluster, 1).forks.is_empty());

    for (more, refusal) in [(0, WitnessRefusal::Shrunk), (30, WitnessRefusal::Fork)] {
        cluster.stop(0).await;
        fs::remove_dir_all(&folder).unwrap();
        copy(&aside, &folder);
        cluster.start(0).await.unwrap();
        cluster.grow(more, "false");
        assert_eq!(cluster.cosign().await, refusal);
        assert!(health(&cluster, 0).behind);
        assert_eq!(cluster.events(0, Kind::EVIDENCE).await, ["own-log-behind"]);
        assert_eq!(health(&cluster, 1).forks, [Party::Node(1)]);
        assert!(!cluster.events(1, Kind::EVIDENCE).await.is_empty());
    }

    cluster.stop(0).await;
    fs::rename(&folder, cluster.home(0).join("forked")).unwrap();
    cluster.start(0).await.unwrap();
    assert_eq!(cluster.cosign().await, WitnessRefusal::Unspecified);
    let seen = health(&cluster, 1);
    assert_eq!((seen.new_logs, seen.forks), (1, vec![Party::Node(1)]));
    let new = quorate_audit::Reader::open(&folder).unwrap();
    assert_eq!((seen.held.len(), seen.held[new.origin()]), (2, new.size()));
    cluster.restart(1).await;
    assert_eq!(health(&cluster, 1).forks, [Party::Node(1)]);

    // As the runbook says.
    cluster.stop(1).await;
    let held = quorate_audit::WitnessedLog::read_all(&cluster.log_folder(1)).unwrap();
    let forked = held.iter().find(|held| held.forked).unwrap();
    for name in ["fork-held", "fork-offer"] {
        fs::rename(forked.dir.join(name), cluster.home(1).join(name)).unwrap();
    }
    cluster.start(1).await.unwrap();
    let after = health(&cluster, 1);
    assert_eq!((after.forks, after.held), (Vec::new(), seen.held));
}

#[test]
fn commands_follow_no_link_beside_the_store() {
    let (home, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let store = home.path().join("node.db");
    let folder = home.path().join("node-db.entries");
    fs::write(&store, "").unwrap();
    symlink(elsewhere.path(), &folder).unwrap();
    let leave = || signer_node::host::leave_entry(&store, &AuditEntry::new(Kind::SEAL, NOW));
    let error = leave().unwrap_err().to_string();
    assert!(error.contains("node-db.entries is a link"), "{error}");
    assert_eq!(fs::read_dir(elsewhere.path()).unwrap().count(), 0);
    fs::remove_file(&folder).unwrap();
    leave().unwrap();
    leave().unwrap();
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 2);

    let other = elsewhere.path().join("other");
    let list = home.path().join("node.db.backups");
    let line = format!("{} 1 1 1\n", "ab".repeat(32));
    fs::write(&other, &line).unwrap();
    symlink(&other, &list).unwrap();
    signer_node::backup::note(&store, &[], NOW).unwrap();
    let texts = [list, other].map(|path| fs::read_to_string(path).unwrap());
    assert_eq!(texts, [String::new(), line]);
}

#[test]
fn searches_that_were_given_up_do_not_pile_up() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let cluster = runtime.block_on(Cluster::new());
    let start = quorate_service::record::Start {
        settings: &cluster.config(0).audit,
        store: &cluster.home(0).join("other.db"),
        key: quorate_audit::LogKey::coordinator(&[1; 32], "c").unwrap(),
        trust: quorate_audit::Trust::new("c", []),
        cluster_file: "",
        configuration: "",
        secret: &[1; 32],
    };
    // Each call below reads the time once, to log its invalid offer, and can be blocked there.
    let asked = Arc::new(Mutex::new(0));
    let count = Arc::clone(&asked);
    let now = move || {
        *count.lock() += 1;
        NOW
    };
    let inside = runtime.enter();
    let recorder = quorate_service::record::Recorder::open(&start, Box::new(now)).unwrap();
    let call = WitnessCall {
        request_id: vec![7; 32].into(),
        offers: vec!["none".to_owned()],
        ..WitnessCall::default()
    };
    let mut held = asked.lock();
    *held = 0;
    for _ in 0..20 {
        assert!(recorder.answer(call.clone()).now_or_never().is_none());
    }
    drop((held, inside));
    let last = runtime.block_on(recorder.answer(call)).unwrap();
    assert!(last.proofs.is_some());
    // Waits for the searches that have begun.
    drop(runtime);
    let begun = *asked.lock();
    assert!((2..=3).contains(&begun), "{begun}");
}

#[tokio::test]
async fn an_edited_or_cut_log_stops_the_start() {
    let mut cluster = Cluster::new().await;
    cluster.grow(3, "genuine");
    cluster.engine(0).close().await;
    cluster.stop(0).await;
    let folder = cluster.log_folder(0);
    let size = quorate_audit::Reader::open(&folder).unwrap().size();
    let bundle = folder.join(format!("tile/entries/000.p/{size}"));
    let bytes = fs::read(&bundle).unwrap();
    let at = bytes.windows(7).position(|word| word == b"genuine").unwrap();
    let mut edited = bytes.clone();
    edited[at] = b'G';
    for spoilt in [&edited[..], &bytes[..at]] {
        fs::write(&bundle, spoilt).unwrap();
        let error = cluster.start(0).await.unwrap_err().to_string();
        let hint = format!("keep {} as evidence: rename it", folder.display());
        assert!(error.contains(&hint), "{error}");
    }
    fs::rename(&folder, cluster.home(0).join("evidence-1")).unwrap();
    cluster.start(0).await.unwrap();
    assert_eq!(cluster.recorded(0).await[0].details["new_log"], true);
}

#[tokio::test]
async fn the_lock_of_the_store_is_not_made_through_a_link() {
    let mut cluster = Cluster::new().await;
    cluster.stop(0).await;
    let [lock, target] = ["node.db.lock", "target"].map(|name| cluster.home(0).join(name));
    fs::remove_file(&lock).unwrap();
    symlink(&target, &lock).unwrap();
    assert!(cluster.start(0).await.is_err());
    assert!(!target.exists());
}
