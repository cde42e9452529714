//! Runs every runbook with `docs/runbooks/practice.sh`: on a cluster founded by separate parties,
//! each step as the user of the machine that performs it.

use std::{
    fs,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use quorate_demo::local::{anvil::find_anvil, free_address};
use quorate_testkit::skip;

use crate::world::QUORATE;

/// Timeout for one page in seconds, so that an endless loop fails the test.
const PAGE_TIMEOUT_SECONDS: &str = "600";

/// Founds a cluster, and restarts it with the clock 30 days ahead. By then every signature in its
/// history has expired, as in a real incident.
const A_MONTH_AFTER_FOUNDING: &str = r#"
use_program "$PROGRAM"
found
for name in node1 node2 node3 coordinator; do stop $name; done
QUORATE_CLOCK_AHEAD=30d
for name in coordinator node1 node2 node3; do start $name; done
connected 3
if grep -i warning "$output"; then fail "a healthy cluster has warnings"; fi
"#;

fn runbooks() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/runbooks")
}

/// Returns whether machines get their own users.
fn isolates_machines() -> bool {
    let is_root = rustix::process::geteuid().is_root();
    if !is_root {
        skip::report("root", "run the tests as root, to give each machine its own user");
    }
    is_root
}

/// Runs a script with the functions of practice.sh. Returns whether it succeeded, and its output.
fn practise(script: &str) -> (bool, String) {
    let address = || free_address().expect("a port").to_string();
    let child = Command::new("timeout")
        .args(["-k", "5", PAGE_TIMEOUT_SECONDS, "bash", "-c"])
        .arg(format!("exec 2>&1\nsource ./practice.sh\n{script}"))
        .current_dir(runbooks())
        .env("PROGRAM", QUORATE)
        .envs([("PRACTICE_ADDRESS", address()), ("PRACTICE_CHAIN_ADDRESS", address())])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .process_group(0)
        .spawn()
        .expect("bash");
    let output = child.wait_with_output().expect("it ends");
    (output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Follows a page, asserts that it succeeds, and returns its output.
fn follow(page: &str) -> String {
    isolates_machines();
    let text = fs::read_to_string(runbooks().join(page)).expect("the runbook");
    if text.contains("practice: add_chain") && find_anvil().is_none() {
        skip::report("anvil", "install Foundry, or set QUORATE_ANVIL");
        return String::new();
    }
    let (succeeded, output) = practise(&format!("{A_MONTH_AFTER_FOUNDING}follow {page}"));
    assert!(succeeded, "{page}:\n{output}");
    output
}

/// Defines a test for each page, and the list of these pages.
macro_rules! runbook_tests {
    ($($test:ident: $page:literal,)*) => {
        const PAGES: &[&str] = &["coordinator-lost.md", $($page),*];
        $(
            #[test]
            #[ignore = "slow: founds a cluster and rehearses a whole page"]
            fn $test() {
                follow($page);
            }
        )*
    };
}

runbook_tests! {
    alerts: "alerts.md",
    backup_missing: "backup-missing.md",
    backups_outdated: "backups-outdated.md",
    governance_disagreement: "governance-disagreement.md",
    incident: "incident.md",
    key_fork: "key-fork.md",
    leave_quorate: "leave-quorate.md",
    node_lost: "node-lost.md",
    node_reverted: "node-reverted.md",
    records_lost: "records-lost.md",
    rotate_certificates: "rotate-certificates.md",
    stop_signing_without_coordinator: "stop-signing-without-coordinator.md",
    suspected_compromise: "suspected-compromise.md",
    total_loss: "total-loss.md",
    transfer_stuck: "transfer-stuck.md",
    unsigned_outflow: "unsigned-outflow.md",
}

/// The one rehearsal of the default run.
#[test]
fn coordinator_lost() {
    let output = follow("coordinator-lost.md");
    assert!(output.contains("(30 d old)"), "a new coordinator knows the shares' age: {output}");
}

#[test]
fn every_runbook_has_a_test_and_commands() {
    for entry in fs::read_dir(runbooks()).expect("the folder of the runbooks") {
        let path = entry.expect("an entry").path();
        let name = path.file_name().and_then(|name| name.to_str()).expect("a plain name");
        if path.extension().is_some_and(|end| end == "md") && name != "README.md" {
            assert!(PAGES.contains(&name), "{name} has no test");
            let text = fs::read_to_string(&path).expect("a page");
            let fences = text.lines().filter(|line| line.trim_start().starts_with("```"));
            let opened: Vec<&str> = fences.step_by(2).filter(|it| *it != "```sql").collect();
            assert!(!opened.is_empty(), "{name} has no commands");
            assert!(opened.iter().all(|it| *it == "```sh"), "{name} has a block that is not run");
        }
    }
}

#[test]
fn a_wrong_step_or_another_partys_secret_fails_a_page() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let page = dir.path().join("page.md");
    let mut steps = vec![
        ("quorate cert status --dir authority", "exit code 3"),
        ("quorate setup ca --dir second  # exits with 5", "exit code 0"),
        ("scp ca:authority/ca/ca.key .", "a secret must not leave"),
        ("scp ca:authority .", "a secret must not leave"),
    ];
    if isolates_machines() {
        steps.push(("cat ../../ca/home/authority/ca/ca.key", "Permission denied"));
    }
    for (step, reason) in steps {
        let blocks = ["# on ca\nquorate setup ca --dir authority", &format!("# on bob\n{step}")];
        let text = blocks.map(|block| format!("```sh\n{block}\n```\n")).concat();
        fs::write(&page, text + "<!-- practice: echo reached the end -->\n").expect("written");
        let (succeeded, output) =
            practise(&format!("use_program \"$PROGRAM\"\nfollow '{}'", page.display()));
        assert!(!succeeded && output.contains(reason), "{step}: {output}");
        assert!(!output.contains("reached the end"), "{step}: {output}");
    }
}
