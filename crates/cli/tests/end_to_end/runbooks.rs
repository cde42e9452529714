//! Runs the `sh` blocks of every runbook, in order, in one shell.

use std::{
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
};

use crate::world::{DEBUG_QUORATE, QUORATE};

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The `sh` blocks of a page, one after the other.
fn commands(page: &str) -> String {
    let mut script = String::new();
    let mut inside = false;
    for line in page.lines() {
        match line {
            "```sh" => inside = true,
            "```" => inside = false,
            _ if inside => {
                script.push_str(line);
                script.push('\n');
            }
            _ => {}
        }
    }
    script
}

/// Timeout for one page in seconds, so that an endless loop fails the test.
const PAGE_TIMEOUT_SECONDS: &str = "240";

fn page(name: &str) -> String {
    let page = repository().join("docs/runbooks").join(name);
    std::fs::read_to_string(&page).expect("the runbook")
}

/// The first command of every runbook script. It sets up a cluster and signs a policy.
const PRACTICE: &str = "source docs/runbooks/practice.sh";

/// Restarts all services with the clock 30 days ahead, and checks that there are no warnings.
const A_MONTH: &str = r#"
finish
wait
export QUORATE_CLOCK_AHEAD=30d
for service in coordinator 1 2 3; do start $service; done
connected 3
quorate cluster status | tee status
[ "$(grep -ci warning status)" = 0 ]
"#;

/// Returns the setup script with its random port replaced by one reserved for this test.
fn practice() -> String {
    let script = page("practice.sh");
    let (before, rest) = script.split_once("--listen \"").expect("an address");
    let (_, after) = rest.split_once('"').expect("its end");
    let address = cli::local::free_address().expect("a port");
    format!("{before}--listen {address}{after}")
}

/// Runs the commands of a page; kills what they leave behind.
fn run(page: &str, passes: &str) -> Output {
    let script = commands(page);
    assert!(
        script.starts_with(PRACTICE) && script.contains("pay "),
        "the script must start with the practice cluster and make a payment: {script}"
    );
    let script = script.replacen(PRACTICE, "source \"$TMPDIR/practice.sh\"", 1);
    let script = script.replacen('\n', &format!("\n{passes}"), 1);
    let dir = tempfile::tempdir().expect("a temporary directory");
    std::fs::write(dir.path().join("practice.sh"), practice()).expect("written");
    let bin = dir.path().join("bin");
    std::fs::create_dir(&bin).expect("a directory");
    let binary = if script.contains("QUORATE_CLOCK_AHEAD") { DEBUG_QUORATE } else { QUORATE };
    std::os::unix::fs::symlink(binary, bin.join("quorate")).expect("a link");
    let path = std::env::var("PATH").unwrap_or_default();
    let child = Command::new("timeout")
        .args(["-k", "5", PAGE_TIMEOUT_SECONDS, "bash", "-c"])
        .arg(format!("set -euxo pipefail\n{script}"))
        .current_dir(repository())
        .env("PATH", format!("{}:{path}", bin.display()))
        .env("TMPDIR", dir.path())
        .env("XDG_CONFIG_HOME", dir.path())
        .env_remove("QUORATE_PROFILE")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .process_group(0)
        .spawn()
        .expect("bash");
    let group = format!("-{}", child.id());
    let output = child.wait_with_output().expect("it ends");
    // Kill any processes that a failed page left running.
    let _gone = Command::new("kill").args(["-9", "--", &group]).stderr(Stdio::null()).status();
    output
}

/// Runs a page, asserts that it succeeds, and returns its standard output.
fn follow(name: &str, passes: &str) -> String {
    let output = run(&page(name), passes);
    let told = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(
        output.status.success(),
        "{name}: {}\n{told}\n{}",
        output.status,
        String::from_utf8_lossy(&output.stderr)
    );
    told
}

#[test]
fn rotate_certificates() {
    follow("rotate-certificates.md", "");
}

#[test]
fn node_lost() {
    let output = follow("node-lost.md", "");
    let (_, retired) = output.split_once("QUORATE OK").expect("a healthy cluster");
    assert!(retired.contains("every host runs") && !retired.contains("node-3"), "{retired}");
}

#[test]
fn total_loss() {
    follow("total-loss.md", "");
}

#[test]
fn backup_missing() {
    follow("backup-missing.md", "");
}

#[test]
fn coordinator_lost() {
    follow("coordinator-lost.md", "");
}

#[test]
fn stop_signing_without_coordinator() {
    follow("stop-signing-without-coordinator.md", "");
}

#[test]
fn governance_disagreement() {
    follow("governance-disagreement.md", "");
}

#[test]
fn key_fork() {
    follow("key-fork.md", "");
}

#[test]
fn suspected_compromise() {
    follow("suspected-compromise.md", "");
}

/// Returns the file names of the runbooks.
fn pages() -> Vec<String> {
    let folder = repository().join("docs/runbooks");
    let entries = std::fs::read_dir(folder).expect("the folder of the runbooks");
    let names = entries.map(|entry| entry.expect("an entry").file_name().into_string());
    let mut names: Vec<String> = names.map(|name| name.expect("a plain name")).collect();
    names.retain(|name| {
        let without_exercise = ["README.md", "alerts.md", "transfer-stuck.md"];
        name.ends_with(".md") && !without_exercise.contains(&name.as_str())
    });
    names
}

/// The runbooks mostly wait, so they run in parallel.
#[test]
fn every_runbook_works_a_month_after_the_policy_was_signed() {
    let pages = pages();
    assert!(pages.len() >= 5, "{pages:?}");
    std::thread::scope(|scope| {
        for name in &pages {
            scope.spawn(move || {
                let told = follow(name, A_MONTH);
                // Even a coordinator that lost its store knows the age of the shares.
                if name == "coordinator-lost.md" {
                    assert!(told.contains("(30 d old)"), "{told}");
                }
            });
        }
    });
}

#[test]
fn a_page_with_a_wrong_step_fails() {
    let page = page("rotate-certificates.md");
    let end = page.find("## 2.").expect("the page has a second section");
    let begun = page.get(..end).expect("text");
    let wrong = format!("{begun}```sh\nquorate cert rotate node-9 --dir custody\nfinish\n```\n");
    let wrong = format!("{wrong}\nSomebody pays: `pay 2`\n```sh\npay 2\n```\n");
    let output = run(&wrong, "");
    assert_eq!(output.status.code(), Some(3), "the step's own exit code");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!said.contains("+ pay 2"), "nothing after it was run: {said}");
}
