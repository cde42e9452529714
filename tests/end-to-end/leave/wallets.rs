//! `quorate backup recover --wallet`, on the backups and records that a release wrote.

use std::{fs, path::Path};

use prost::Message as _;
use quorate_policy::records::GovernanceAttestation;
use quorate_proto::v1::Records;
use quorate_testkit::archives;
use serde_json::json;

use super::assert_refused;
use crate::verbs::{assert_output, ok, run_json, run_ok};

const SOURCE: &str = "backups --recovery-key recovery.key";

fn archive() -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a temporary directory");
    archives::unpack("store-5a494c80", dir.path());
    fs::remove_dir_all(dir.path().join("custody")).expect("the cluster");
    dir
}

fn edit_records(dir: &Path, edit: impl Fn(&mut Records)) {
    for entry in fs::read_dir(dir.join("backups")).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.extension().is_some_and(|it| it == "records") {
            let mut file = Records::decode(&*fs::read(&path).expect("a file")).expect("records");
            edit(&mut file);
            fs::write(&path, file.encode_to_vec()).expect("written");
        }
    }
}

#[test]
#[ignore = "slow: decrypts backups many times"]
fn a_wallet_is_recovered_at_the_addresses_that_received_its_funds() {
    let dir = archive();
    let dir = dir.path();
    fs::write(dir.join("backups/cut.records"), b"\x0a\xff").expect("written");

    // The archive's books have these two addresses.
    let output = run_json(dir, &format!("backup recover {SOURCE} --wallet eth --out eth"));
    assert_output(&output, 0, "skipped backups/cut.records");
    assert_output(&output, 0, "Keep the originals");
    let found = ok(&output);
    assert_eq!(found["address"], "0xcD6c1E2e6BBf12Ac7413595AEDCBB56FBAb067a2");
    assert_eq!(
        (&found["children"], &found["deposit_addresses"]),
        (&json!("m/1/0-99"), &json!(100))
    );
    let addresses = fs::read_to_string(dir.join("eth/addresses.csv")).expect("a list");
    assert!(addresses.contains("\n3,0xD30a6e4685AA9d5ce83D49F2922F8e71cC8FfbbE,m/1/3\n"));

    // Named backups find the records in their folder.
    let backups = "backups/hot-e1.1-node1-20270101T064741.117Z.backup \
                   backups/hot-e1.1-node2-20270101T064741.973Z.backup";
    let line =
        format!("backup recover {backups} --recovery-key recovery.key --wallet hot --dry-run");
    assert_eq!(run_ok(dir, &line)["address"], "9pwoEekFY8TkxnTmbWjLCJuGu9giCsRXAmqB8jJj2Eok");
}

#[test]
fn only_a_policy_that_a_node_of_the_backups_applied_names_wallets() {
    let dir = archive();
    let dir = dir.path();
    let eth = format!("{SOURCE} --wallet eth");
    assert_refused(dir, &format!("{SOURCE} --wallet cold"), 3, "only: [eth, hot, tap]");
    assert_refused(dir, &format!("{eth} --children m/0/0-9"), 2, "--children m/1/0-99");

    edit_records(dir, |file| {
        for record in &mut file.records {
            let text = String::from_utf8_lossy(&record.document).replace("m/1/0-99", "m/2/0-99");
            record.document = text.into();
        }
    });
    let output = run_json(dir, &format!("backup recover {eth} --children m/2/0-9 --dry-run"));
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).contains("skipped a policy version"));

    let dir = archive();
    edit_records(dir.path(), |file| {
        for bytes in &mut file.testimonies {
            let attestation = GovernanceAttestation::decode(bytes).expect("an attestation");
            *bytes = GovernanceAttestation { said_ms: 0, ..attestation }.encode().into();
        }
    });
    assert_refused(dir.path(), &eth, 3, "no .records file has a policy");

    // A policy export serves as well.
    let with_export = "backups kept.records --recovery-key recovery.key --wallet cold";
    assert_refused(dir.path(), with_export, 3, "only: [eth, hot, tap]");
}
