//! Policy changes without file hand-overs: signature collection, the status of what waits, and the
//! notices of what a change cancels.

use std::{fs, path::Path, process::Output};

use quorate_founding::sample::SampleWallet;
use quorate_policy::time::format_utc;
use serde_json::{Value, json};

use crate::{
    verbs::{expect_exit, run, run_ok, run_on_terminal},
    world::{PAYEE, TestCluster, WALLET, start_cluster},
};

const DAILY: &str = "\"1000000000\"";

fn signer(name: &str) -> String {
    format!("--person {name} --credential key --signing-key people/{name}.key")
}

#[track_caller]
fn assert_says(output: &Output, code: i32, phrases: &[&str]) {
    let said = expect_exit(output, code);
    for phrase in phrases {
        assert!(said.contains(phrase), "{phrase:?} is missing from:\n{said}");
    }
}

/// Writes the next version with another daily limit.
fn draft(dir: &Path, file: &str, daily: u64) {
    run_ok(dir, &format!("policy edit {file} --no-editor"));
    let text = fs::read_to_string(dir.join(file)).expect("a draft");
    assert!(text.contains(DAILY));
    fs::write(dir.join(file), text.replace(DAILY, &format!("\"{daily}\""))).expect("written");
}

/// The command that a reply prints for the next signer.
fn next(reply: &Value) -> &str {
    reply["next"].as_str().and_then(|line| line.strip_prefix("quorate ")).expect("a command")
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_are_collected_shown_while_they_wait_and_never_cancelled_silently() {
    let (cluster, folder) = start_cluster().await;
    let (key, dir) =
        (cluster.create_key(WALLET).await.expect("a key"), cluster.layout().root().to_owned());
    let mut sample = cluster.made().sample.clone();
    let limits = (1_000_000_000, 6_000);
    sample.wallets.push(SampleWallet::solana(WALLET, key.id, ("payee", PAYEE), limits, "1s"));
    "24h".clone_into(&mut sample.loosen_delay);
    fs::write(dir.join("first.toml"), sample.render()).expect("written");
    the_first_policy_needs_no_activation(&dir);

    let mut world = TestCluster::around(cluster, folder, key).await;
    let payment = world.order("large", 50_000).await;
    world.client.submit(&payment).await.expect("it waits for approvals");
    run_ok(&dir, &format!("approve {} {} --yes", payment.id(), signer("alice")));

    let from = a_loosening_is_signed_partly_offline(&dir);
    a_second_loosening_is_refused_before_anybody_signs(&dir, &from);
    a_tightening_says_what_it_cancels(&dir, &from);
    an_unfreeze_is_collected(&dir);
}

fn the_first_policy_needs_no_activation(dir: &Path) {
    let open = format!("proposal open first.toml {}", signer("alice"));
    assert_says(&run(dir, &open), 2, &["--yes"]);
    assert_eq!(run_ok(dir, "proposal list")["waiting"], json!([]));
    let opened = run_ok(dir, &format!("{open} --yes"));
    let id = opened["proposals"][0]["id"].as_str().expect("an id");
    assert_eq!(next(&opened), format!("proposal sign {id}"));
    let status = run(dir, "cluster status");
    assert_says(&status, 0, &["the first policy", "needs 1 more of the governors (bob, carol)"]);

    let sign = format!("proposal sign {}", signer("bob"));
    assert_says(&run(dir, &format!("{sign} --yes")), 2, &["64 digits"]);
    assert_says(&run(dir, &format!("{sign} {id:.63} --yes")), 2, &["64 digits"]);
    assert_says(&run(dir, &format!("{sign} {id}")), 2, &["no terminal", "--yes"]);
    assert_says(&run_on_terminal(dir, &sign, "sign\n"), 0, &["Its full content", "is in force"]);
    assert_says(&run(dir, &sign), 3, &["no proposal waits for bob"]);
    assert_eq!(run_ok(dir, "policy show")["version"], 1);
}

/// Returns the time at which the loosening takes effect.
fn a_loosening_is_signed_partly_offline(dir: &Path) -> String {
    let unattended =
        format!("wallet limit set 9 --asset native --wallet {WALLET} {}", signer("alice"));
    let before = run_ok(dir, "policy show");
    let follows = format!("follows    {}", before["hash"].as_str().expect("a hash"));
    assert_says(&run(dir, &unattended), 2, &[&follows, "no terminal", "--yes"]);
    assert_eq!(run_ok(dir, "policy show"), before, "nothing is proposed or installed");

    draft(dir, "mistake.toml", 9_000_000_000);
    let mistake = run_ok(dir, &format!("proposal open mistake.toml {} --yes", signer("carol")));
    let mistake = &mistake["proposals"][0]["id"].as_str().expect("an id")[..16];
    draft(dir, "looser.toml", 2_000_000_000);
    let open = format!("proposal open looser.toml {} --yes", signer("alice"));
    let cancels = [&format!("cancels    proposal {mistake}"), "the approvals of 1 pending request"];
    assert_says(&run(dir, &open), 0, &cancels);
    assert_says(&run(dir, &format!("proposal sign {}", signer("bob"))), 2, &["2 proposals wait"]);
    let discard = |name| run(dir, &format!("proposal discard {mistake} {} --yes", signer(name)));
    assert_says(&discard("alice"), 7, &["only your own"]);
    assert_says(&discard("carol"), 0, &["discarded"]);

    let status = run_ok(dir, "cluster status");
    let waiting = &status["waiting"][0];
    assert_eq!(waiting["candidates"], json!(["bob", "carol"]));
    assert_eq!((&waiting["delay_ms"], &status["waiting"][1]), (&json!(86_400_000), &Value::Null));
    let id = &waiting["id"].as_str().expect("an id")[..6];
    assert_says(&run(dir, &format!("proposal show {id} --out copy.toml")), 0, &["a loosening"]);
    run_ok(dir, &format!("policy sign copy.toml {} --yes --out bob.statement", signer("bob")));
    let sent = run_ok(dir, "proposal send bob.statement");
    let from = format_utc(sent["proposals"][0]["effective_ms"].as_u64().expect("a time"));

    let shown = ["policy version 2, a loosening", &format!("takes effect at {from}")];
    for line in ["cluster status", "policy show", "proposal list"] {
        assert_says(&run(dir, line), 0, &shown);
    }
    // The warning is about the short-lived certificates of a test cluster.
    assert_says(&run(dir, "cluster status --nagios"), 1, &[shown[0], shown[1], " waiting=1\n"]);
    let document = fs::read_to_string(dir.join("first.toml")).expect("a policy");
    assert_eq!(
        String::from_utf8_lossy(&run(dir, "policy show").stdout).trim_end(),
        document.trim_end()
    );
    from
}

fn a_second_loosening_is_refused_before_anybody_signs(dir: &Path, from: &str) {
    draft(dir, "second.toml", 3_000_000_000);
    for command in ["proposal open second.toml", "policy sign second.toml --out second.statement"] {
        let refused = run(dir, &format!("{command} {} --yes", signer("alice")));
        assert_says(&refused, 8, &[&format!("pending until {from}"), "nothing was signed"]);
    }
    assert!(!dir.join("second.statement").exists());
}

fn a_tightening_says_what_it_cancels(dir: &Path, from: &str) {
    draft(dir, "tighter.toml", 500_000_000);
    let replaced =
        format!("the pending policy version 2, a loosening, which would take effect at {from}");
    let cancels = [&replaced, "the approvals of 1 pending request"];
    let sign = format!("policy sign tighter.toml {} --yes --out carol.statement", signer("carol"));
    assert_says(&run(dir, &sign), 0, &cancels);
    assert_says(&run(dir, "policy activate tighter.toml --statement carol.statement"), 0, &cancels);
    assert_eq!(run_ok(dir, "cluster status")["waiting"], json!([]));
    let stale = run(dir, &format!("proposal open second.toml {} --yes", signer("alice")));
    assert_says(&stale, 8, &["does not follow the policy in force"]);
}

fn an_unfreeze_is_collected(dir: &Path) {
    run_ok(dir, &format!("freeze {}", signer("carol")));
    let id = run_ok(dir, "proposal list")["waiting"][0]["id"].as_str().expect("an id").to_owned();
    let first = run_ok(dir, &format!("proposal sign {id} {} --yes", signer("alice")));
    let last = run(dir, &format!("{} {} --yes", next(&first), signer("carol")));
    assert_says(&last, 0, &["lift the freeze by carol", "coordinator's claims", "is in force"]);
}
