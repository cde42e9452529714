//! Compares this build's answers with those that a release recorded, from 5a494c80 on.

use serde_json::Value;

use super::{ArchivedCluster, SERVICES, SOLANA_PAYMENT};

/// Asserts that every recorded field has its recorded value. A later build may add fields.
#[track_caller]
pub(super) fn assert_has_fields(actual: &Value, recorded: &Value) {
    for (field, value) in recorded.as_object().expect("an object") {
        assert_eq!(actual.get(field), Some(value), "{field} of {actual}");
    }
}

pub(super) fn list(value: &Value) -> &[Value] {
    value.as_array().expect("a list")
}

pub(super) fn assert_address_book(cluster: &ArchivedCluster) {
    let listed = cluster.run("address list --state all");

    for recorded in list(&cluster.read_json("addresses.json")) {
        let entry = list(&listed["entries"]).iter().find(|it| it["address"] == recorded["address"]);
        assert_has_fields(entry.expect("the entry"), recorded);
    }
}

pub(super) fn assert_payments(cluster: &ArchivedCluster, idempotency_keys: &[&str]) {
    assert_eq!(cluster.run("receipt verify ../receipt-p3.json")["idempotency_key"], "p3");

    // The request has expired, so only the stored signature can answer it.
    assert_eq!(cluster.run("request submit --intent ../p1.intent --wait 60")["state"], "released");

    for idempotency_key in idempotency_keys {
        cluster.assert_refused(idempotency_key, SOLANA_PAYMENT, "conflict");
    }
}

pub(super) fn assert_transfers(cluster: &ArchivedCluster) {
    // The exit codes mean paid, denied and cancelled. The last two need the nodes' stored closing
    // commitments.
    for (key, code) in [("w1", 0), ("v1", 4), ("v2", 9)] {
        let line = format!("transfer status --idempotency-key {key} --initiator backend");
        let output = cluster.try_run(&line);
        assert_eq!(output.status.code(), Some(code), "{output:?}");

        let transfer = serde_json::from_slice(&output.stdout).expect("JSON");
        assert_has_fields(&transfer, &cluster.read_json(&format!("transfer-{key}.json")));
    }
}

pub(super) fn assert_books(cluster: &ArchivedCluster) {
    // Without a watcher the books are stale. The CLI reports that after the verified rows, which
    // `--json` would withhold.
    let output = cluster.command("books rows --watcher-key ../watcher.key.pub").output();
    let output = output.expect("the CLI runs");
    assert_eq!(output.status.code(), Some(6), "{output:?}");
    let rows = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
    let rows: Vec<Value> = rows.map(|row| row.expect("JSON")).collect();

    let books = cluster.read_json("books.json");
    assert_eq!(rows.len(), list(&books["rows"]).len(), "{output:?}");
    for (row, recorded) in rows.iter().zip(list(&books["rows"])) {
        assert_has_fields(row, recorded);
    }

    // The release's cursor is still accepted, so the only complaint is again the books' age.
    let cursor = books["cursor"].as_str().expect("a cursor");
    let line = format!("books rows --json --after {cursor} --watcher-key ../watcher.key.pub");
    let output = cluster.command(&line).output().expect("the CLI runs");
    assert_eq!(output.status.code(), Some(6), "{output:?}");
}

pub(super) fn assert_backups(cluster: &ArchivedCluster) {
    let report = cluster.run("backup verify ../backups");
    assert_eq!(list(&report["backups"]).len(), 3 * cluster.release.key_count);

    cluster.run("backup join ../parts/part-2.txt ../parts/part-3.txt --out ../joined.key");
    assert_eq!(cluster.read("joined.key"), cluster.read("recovery.key"));
}

/// Asserts that each log verifies from its first entry, and that this build has continued it.
/// The sizes are in the order of [`SERVICES`].
pub(super) fn assert_audit_logs(cluster: &ArchivedCluster, archived_sizes: [u64; 4]) {
    for (service, archived_size) in SERVICES.into_iter().zip(archived_sizes) {
        let witness = if service == "coordinator" { "node-1" } else { "coordinator" };
        let mut line = format!("audit verify --log {service}/audit --against {witness}/audit");
        let oldest_entries = format!("../archive/{service}");
        if cluster.root.join(&oldest_entries).exists() {
            line += &format!(" --archive {oldest_entries}");
        }

        let report = cluster.run(&line);
        assert!(list(&report["unchecked"]).is_empty(), "{report}");
        assert!(report["size"].as_u64() > Some(archived_size), "{report}");
    }
}

pub(super) fn assert_watcher_log(cluster: &ArchivedCluster) {
    // `audit verify` does not apply to the watcher's log, but its file sink recorded every entry.
    let output = cluster.command("audit export --log ../watcher.db.audit").output();
    let exported = output.expect("the CLI runs").stdout;
    assert_eq!(String::from_utf8_lossy(&exported), cluster.read("events.jsonl"));
}
