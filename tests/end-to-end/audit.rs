//! `quorate audit` on logs that the tests write themselves.

use std::{
    assert_matches, fs,
    io::{BufRead as _, BufReader},
    process::{Command, Stdio},
};

use ed25519_dalek::{Signer as _, SigningKey};
use quorate_audit::{AuditEntry, Kind, Log, LogKey, Options, Trust, Witness};
use quorate_policy::cluster::ClusterFile;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::verbs::{ok, quorate, run};

/// 2026-12-01T00:00:00Z.
const FIRST_DAY: u64 = 1_796_083_200_000;

fn identity(node: u8) -> SigningKey {
    SigningKey::from_bytes(&[node; 32])
}

/// A directory with a cluster file whose node identity keys are known to the test.
struct AuditFixture {
    dir: TempDir,
    trust: Trust,
}

impl AuditFixture {
    fn new() -> Self {
        let dir = TempDir::new().expect("a folder");
        let made = quorate(dir.path(), &["cluster", "init", "--dir", "made"]);
        assert!(made.status.success(), "{made:?}");
        let file = fs::read(dir.path().join("made/cluster.toml")).expect("a file");
        let mut cluster = ClusterFile::parse(&file).expect("a cluster");
        cluster.cluster_id = "c-01".parse().expect("a name");
        for (node, seed) in cluster.nodes.iter_mut().zip(1..) {
            node.identity = identity(seed).verifying_key().to_bytes();
        }
        fs::write(dir.path().join("cluster.toml"), cluster.render()).expect("written");
        let trust =
            Trust::new("c-01", cluster.nodes.iter().map(|node| (node.index, node.identity)));
        Self { dir, trust }
    }

    /// Party 0 is the coordinator.
    fn log(&self, name: &str, party: u8) -> Log {
        let sign = |digest: &[u8; 32]| identity(party).sign(digest).to_bytes();
        let key = match party {
            0 => LogKey::coordinator(&[0; 32], "c-01"),
            _ => LogKey::node(&[party; 32], "c-01", party.into(), sign),
        };
        let mut options = Options::default();
        options.patience = std::time::Duration::from_secs(120);
        Log::open(&self.dir.path().join(name), key.expect("a key"), options).expect("a log")
    }

    fn cosign(&self, log: &Log, by: &Log) {
        let offer = log.offer(&log.checkpoint(), None).expect("an offer");
        let witness = Witness::open(by).expect("a witness");
        let cosignature = witness.cosign(&offer, &self.trust, FIRST_DAY).expect("cosigned");
        log.cosigned(&cosignature, &self.trust).expect("kept");
    }

    fn copy(&self, from: &str, to: &str) {
        let copied = Command::new("cp").args(["-r", from, to]).current_dir(&self.dir).status();
        assert!(copied.expect("it runs").success());
    }

    #[track_caller]
    fn text(&self, code: i32, line: &str) -> String {
        let output = run(self.dir.path(), &format!("audit {line}"));
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        String::from_utf8(output.stdout).expect("text")
    }

    #[track_caller]
    fn json(&self, code: i32, line: &str) -> Value {
        serde_json::from_str(&self.text(code, &format!("{line} --json"))).expect("one object")
    }

    #[track_caller]
    fn fails(&self, code: i32, line: &str, words: &str) {
        let message = self.json(code, line)["error"]["message"].to_string();
        assert!(message.contains(words), "{message}");
    }
}

/// Appends one entry per hour.
async fn fill(log: &Log, hours: std::ops::Range<u16>) {
    for hour in hours {
        let kind = if hour % 2 == 0 { Kind::REQUEST } else { Kind::SHARE };
        let entry = AuditEntry::new(kind, FIRST_DAY + u64::from(hour) * 3_600_000);
        let id = [(hour / 2).to_le_bytes()[0]; 32];
        log.append(entry.request(id).actor("payroll").with("event", "seen").with("hour", hour));
    }
    log.flush().await.expect("published");
}

fn indices(reply: &Value) -> Value {
    let entries = reply["entries"].as_array().expect("a list").iter();
    entries.map(|entry| entry["index"].clone()).collect()
}

#[tokio::test]
async fn entries_can_be_searched_followed_and_printed() {
    let place = AuditFixture::new();
    let log = place.log("log", 1);
    fill(&log, 0..300).await;
    let found = |line: &str| indices(&place.json(0, &format!("{line} --log log")));
    assert_eq!(found("tail -n 2 --kind request"), json!([296, 298]));
    assert_eq!(found(&format!("search --request {}", "07".repeat(32))), json!([14, 15]));
    assert_eq!(found("search --since 2026-12-02 --until 2026-12-02T02:00:00Z"), json!([24, 25]));
    assert_eq!(found("search --actor nobody"), json!([]));
    let page = place.json(0, "search --log log --limit 299 --text PAYROLL");
    let rest = place
        .json(0, &format!("search --log log --after {}", page["next"].as_str().expect("more")));
    assert_eq!((indices(&rest), &rest["next"]), (json!([299]), &Value::Null));
    place.fails(3, "tail --log nowhere", "no log in nowhere");
    place.fails(2, "tail --log log --follow", "never ends");

    let mut tail = crate::world::command()
        .args(["audit", "tail", "--log", "log", "-f", "-n", "1"])
        .current_dir(&place.dir)
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .expect("it runs");
    let mut lines = BufReader::new(tail.stdout.take().expect("a pipe")).lines();
    let mut next = || lines.next().expect("a line").expect("text");
    assert!(
        next()
            .starts_with("   299  2026-12-13T11:00:00.000Z  share seen actor=payroll request=9595")
    );
    let hostile = "Zoë\n\u{1b}[2K\u{9b}\u{202e} a=b";
    log.append(AuditEntry::new(Kind::SIGN_IN, FIRST_DAY).actor(hostile));
    assert_eq!(
        next(),
        r#"   300  2026-12-01T00:00:00.000Z  sign-in actor="Zoë\n\u001b[2K\u009b\u202e a=b""#
    );
    let pid = rustix::process::Pid::from_child(&tail);
    rustix::process::kill_process(pid, rustix::process::Signal::INT).expect("sent");
    assert_eq!(tail.wait().expect("it ends").code(), Some(130));
    assert_eq!(place.json(0, "tail --log log -n 1")["entries"][0]["actor"], hostile);
}

#[tokio::test]
async fn an_export_resumes_from_its_cursor() {
    let place = AuditFixture::new();
    let log = place.log("log", 1);
    fill(&log, 0..5).await;
    let export = "export --log log --format csv --kind share --cursor-file at";
    let mut table = place.text(0, export);
    assert_eq!(place.text(0, export), "");
    fill(&log, 5..8).await;
    table += &place.text(0, export);
    let column: Vec<_> =
        table.split_terminator("\r\n").filter_map(|row| row.split(',').nth(1)).collect();
    assert_eq!(column, ["index", "1", "3", "5", "7"]);

    let to_file = "export --log log --format ocsf --out events";
    assert_eq!(place.json(0, to_file)["entries"], 8);
    place.fails(3, to_file, "already exists");
    fill(&place.log("anew", 1), 0..8).await;
    place.fails(8, "export --log anew --cursor-file at --out more", "another log");
    assert!(!place.dir.path().join("more").exists());
}

#[tokio::test]
async fn verify_detects_edited_truncated_rewritten_and_replaced_logs() {
    let place = AuditFixture::new();
    let (log, node) = (place.log("log", 0), place.log("node", 2));
    fill(&log, 0..10).await;
    assert_eq!(place.json(11, "verify --log log")["verified"], false);
    place.copy("log", "old");
    fill(&log, 10..300).await;
    place.cosign(&log, &node);
    fill(&log, 300..301).await;
    log.close().expect("closed");
    let report =
        place.json(0, "verify --log log --against node --against old --against old/checkpoint");
    assert_eq!([&report["size"], &report["witnessed"]], [301, 300]);
    assert_eq!(report["cosigners"], json!([{"node": 2, "size": 300, "at_ms": FIRST_DAY}]));

    place.fails(3, "verify --log log --against log/checkpoint", "the log itself");
    place.fails(10, "verify --log node --cluster made/cluster.toml", "does not know the log key");
    place.fails(10, "verify --log old --against node", "the log was truncated");
    fill(&place.log("old", 0), 1000..1400).await;
    place.fails(10, "verify --log old --against node", "the log was rewritten");
    fill(&place.log("anew", 0), 0..301).await;
    place.fails(
        11,
        "verify --log anew --against node",
        "has a checkpoint of another log of coordinator",
    );
    place.copy("log/cosigned", "anew/cosigned");
    place.fails(10, "verify --log anew", "the log was replaced");

    let bundle = log.dir().join("tile/entries/000");
    let mut bytes = fs::read(&bundle).expect("a bundle");
    let at = bytes.windows(8).position(|part| part == b"\"hour\":7").expect("entry 7");
    bytes[at + 7] = b'8';
    fs::write(&bundle, bytes).expect("written");
    place.fails(10, "verify --log log", "entry 7 is not the one that was signed");
    place.fails(10, "search --log log", "entry 7 ");
}

#[tokio::test]
async fn a_proof_is_checked_with_the_cluster_file_alone() {
    let place = AuditFixture::new();
    let log = place.log("log", 1);
    fill(&log, 0..10).await;
    place.cosign(&log, &place.log("node", 3));
    assert_eq!(place.json(0, "prove 4 --log log --out proof")["cosignatures"], 1);
    place.fails(3, "prove 10 --log log", "only 10 entries");
    let text = place.text(0, "prove 4 --log log");
    let save = |name: &str, bytes: &[u8]| {
        fs::write(place.dir.path().join(name), bytes).expect("written");
    };
    let windows = format!("\u{feff}{}\r\n", text.replace('\n', "\r\n"));
    save("saved", &windows.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>());
    for name in ["proof", "saved"] {
        let proven = place.json(0, &format!("verify --proof {name}"));
        assert_eq!([&proven["entry"]["details"]["hour"], &proven["cosigners"][0]["node"]], [4, 3]);
        place.json(0, &format!("verify --log log --against {name}"));
    }
    save("moved", text.replace("index 4", "index 5").as_bytes());
    place.fails(10, "verify --proof moved", "not in the tree");
    place.fails(3, "verify --proof cluster.toml", "not the proof");
}

#[tokio::test]
async fn a_log_is_located_from_its_configuration() {
    let place = AuditFixture::new();
    for (folder, file, party) in
        [("node-1", "node.toml", 1), ("coordinator", "coordinator.toml", 0)]
    {
        let log = place.log(&format!("made/{folder}/audit"), party);
        let reply = place.json(0, &format!("tail --config made/{folder}/{file}"));
        assert_eq!(reply["log"], log.origin().to_string());
    }
    place.fails(3, "tail --config cluster.toml", "cluster.toml");
}

const ARCHIVE: &str = "archive --config made/node-1/node.toml --to archive";

#[tokio::test]
async fn archiving_waits_for_cosignatures_and_sinks() {
    let place = AuditFixture::new();
    let (log, home) = (place.log("made/node-1/audit", 1), place.dir.path().join("made/node-1"));
    let first = |flags: &str| place.json(0, &format!("{ARCHIVE} {flags}"))["first"].clone();
    fill(&log, 0..1100).await;
    assert!(place.text(0, &format!("{ARCHIVE} --keep 0")).contains("no node has cosigned"));
    place.cosign(&log, &place.log("node", 2));
    // The time of entry 504.
    assert_eq!(first("--before 2026-12-22"), 256);

    let config = fs::read_to_string(home.join("node.toml")).expect("a file");
    let sink = "\n[sink.siem]\nkind = 'file'\npath = 'lines'\n";
    fs::write(home.join("node.toml"), config + sink).expect("written");
    assert!(place.text(0, &format!("{ARCHIVE} --keep 0")).contains("from 256: sink siem"));
    let cursor = log.reader().and_then(|log| log.cursor(799)).expect("a cursor");
    let position = json!({"cursor": cursor.to_string(), "failure": null, "paused": false});
    fs::create_dir(home.join("node.db.sinks")).expect("a folder");
    fs::write(home.join("node.db.sinks/siem.position"), position.to_string()).expect("written");
    let resume = |from| {
        let config = "made/node-1/node.toml";
        quorate(
            place.dir.path(),
            &["audit", "sink", "resume", "siem", "--config", config, "--from", from],
        )
    };
    assert_eq!([resume("255"), resume("600")].map(|it| it.status.code()), [Some(3), Some(0)]);
    assert_eq!(first("--keep 0"), 512);
    fs::remove_file(home.join("node.db.sinks/siem.resume")).expect("removed");
    assert_eq!(first("--keep 0"), 768);
}

#[tokio::test]
async fn archived_entries_are_read_from_the_archive_and_never_pass_as_verified() {
    let place = AuditFixture::new();
    let log = place.log("made/node-1/audit", 1);
    let with_log = |line: &str| format!("{line} --log made/node-1/audit");
    fill(&log, 0..10).await;
    place.copy("made/node-1/audit/checkpoint", "early");
    place.text(0, &with_log("export --cursor-file at"));
    fill(&log, 10..600).await;
    place.cosign(&log, &place.log("node", 2));
    place.fails(3, "archive --config made/node-1/node.toml --keep 0 --to made", "neither empty");
    place.fails(3, &format!("{ARCHIVE}/unmounted --keep 0"), "No such file");
    assert_eq!(place.json(0, &format!("{ARCHIVE} --keep 0"))["archived"], 512);

    let report = place.json(11, &with_log("verify"));
    assert_eq!(report["unchecked"], json!([{"first": 0, "end": 512}]));
    place.json(11, &with_log("verify --first 511"));
    place.json(0, &with_log("verify --first 512"));
    place.fails(11, &with_log("verify --first 512 --against early"), "has been archived");
    let report = place.json(0, &with_log("verify --archive archive --against early"));
    assert_eq!(report["unchecked"], json!([]));
    place.fails(3, &with_log("verify --archive node"), "another log");
    place.json(11, "verify --log archive");
    place.json(0, "verify --log archive --last 511");

    let found = place.json(0, &with_log("search --limit 1"));
    assert_eq!((indices(&found), &found["first"]), (json!([512]), &json!(512)));
    assert_eq!(indices(&place.json(0, "tail --log archive -n 1")), json!([511]));
    place.fails(3, &with_log("prove 7"), "has been archived");
    place.json(0, "prove 7 --log archive --out proof");
    assert_eq!(place.json(0, "verify --proof proof")["cosigners"][0]["node"], 2);

    // An export that fell behind continues in the archive, and then in the log.
    place.fails(3, &with_log("export --cursor-file at --out lines"), "does not hold entry 10");
    let exports = ["export --cursor-file at --log archive", &with_log("export --cursor-file at")];
    assert_eq!(exports.map(|line| place.text(0, line).lines().count()), [502, 88]);
    place.fails(3, "export --cursor-file at --log archive --out lines", "does not hold entry 600");
    place.fails(3, "export --log archive --follow --out followed", "cannot be followed");

    fs::remove_file(place.dir.path().join("archive/tile/entries/001")).expect("removed");
    place.fails(10, &with_log("verify --archive archive"), "it is missing");
}

#[tokio::test]
async fn a_bundle_lists_the_parts_of_an_archived_log_that_it_was_not_given() {
    let place = AuditFixture::new();
    let log = place.log("made/node-1/audit", 1);
    fill(&log, 0..260).await;
    place.cosign(&log, &place.log("node", 2));
    place.json(0, &format!("{ARCHIVE} --keep 0"));
    let run = |line: &str| ok(&run(place.dir.path(), line));
    run("incident start case --by alice --reason unknown-payment --json");
    // The period covers only the last entries of the archive, because proofs are slow.
    let gaps = |logs: &str| {
        let flags = "--person alice --credential key --ssh --since 2026-12-11T00:00:00Z";
        let reply = run(&format!("incident bundle case {flags} {logs} --json"));
        let missing = reply["missing"].as_array().expect("a list").iter().map(Value::to_string);
        Vec::from_iter(missing.filter(|gap| gap.contains("pass the archive")))
    };
    assert_matches!(&gaps("--log made/node-1/audit")[..], [gap] if gap.contains("before 256"));
    assert_matches!(&gaps("--log archive")[..], [gap] if gap.contains("from 256"));
    assert!(gaps("--log archive --log made/node-1/audit").is_empty());
}
