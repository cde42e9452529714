//! An approver joins, works from her own directory and leaves: certificate, key and policy.

use std::{fs, path::Path, process::Output};

use quorate_testkit::edit::EditText as _;
use serde_json::{Value, json};

use crate::{
    verbs::{assert_output, ok, quorate, run_json, run_ok, run_on_terminal},
    world::{TestCluster, poll},
};

const SIGN: &str =
    "policy sign policy-2.toml --person alice --credential key --signing-key people/alice.key";

fn edit(dir: &Path, editor: &str, file: &str) -> Output {
    let mut command = crate::world::command();
    command.args(["policy", "edit", "--json", file]).current_dir(dir);
    command.env("VISUAL", editor).output().expect("it runs")
}

#[tokio::test(flavor = "multi_thread")]
async fn an_approver_joins_and_leaves() {
    let world = TestCluster::new(1_000_000_000, 6_000).await;
    let dir = world.cluster.layout().root();
    let elsewhere = tempfile::tempdir().expect("a folder");
    let (laptop, tablet) = (elsewhere.path().join("laptop"), elsewhere.path().join("tablet"));
    run_ok(dir, "cert issue --client payroll");
    run_ok(dir, "cert issue --approver dora");
    fs::rename(dir.join("approvers/dora"), &laptop).expect("moved");
    assert!(!laptop.join("ca/ca.key").exists());
    assert_eq!(run_ok(&laptop, "policy show")["version"], 1);
    assert_output(&run_json(dir, "cert issue --approver dora"), 8, "cert rotate dora");
    assert_output(&run_json(dir, "cert issue --client dora"), 8, "approver dora");
    for name in ["..", "a/b", "Dora", "all", "node-7", "coordinator"] {
        assert_output(&run_json(dir, &format!("cert issue --client {name}")), 3, name);
    }

    let key = run_ok(&laptop, "approver keygen dora");
    assert_output(&run_json(&laptop, "approver keygen dora"), 3, "already exists");
    let secret = cli::people::read_key(&laptop.join("dora.key")).expect("a private file");
    assert_eq!(key["public_key"], hex::encode(secret.verifying_key()));
    let machine = run_ok(&laptop, "approver keygen payroll --machine");
    let entries = [&key, &machine].map(|made| made["policy"].as_str().expect("lines"));
    fs::write(dir.join("entries"), entries.concat()).expect("written");
    the_policy_is_edited(dir);
    for made in [&key, &machine] {
        let code = made["check_code"].as_str().expect("a code");
        let file = made["file"].as_str().expect("a name");
        assert_output(&quorate(&laptop, &["approver", "code", file]), 0, code);
        assert_output(&quorate(dir, &["policy", "edit", "--no-editor"]), 0, code);
        assert_output(&run_on_terminal(dir, SIGN, "no\n"), 130, code);
    }
    signers_are_warned(dir);
    signing_shows_and_asks(dir);

    run_ok(dir, "cert rotate dora");
    fs::rename(dir.join("approvers/dora"), &tablet).expect("moved");
    run_ok(&tablet, "policy show");
    run_ok(&laptop, "policy show");
    run_ok(dir, "cert revoke dora");
    poll(async || run_json(&tablet, "policy show"), |shown| !shown.status.success()).await;
    assert!(!run_json(&laptop, "policy show").status.success(), "the earlier one is refused too");
    let payroll = dir.join("clients/payroll");
    run_ok(&payroll, "policy show");
    let list = |dir: &Path| fs::read(dir.join("ca/crl.pem")).expect("a list");
    assert_eq!(list(&payroll), list(dir));

    assert_output(&run_json(dir, "cert rotate dora"), 8, "dora was revoked");
    let rotated = run_ok(dir, "cert rotate all")["issued"].to_string();
    assert!(rotated.contains("payroll") && !rotated.contains("dora"));
    let status = run_ok(dir, "cert status");
    let rows = status["certificates"].as_array().expect("a list").iter();
    let named: Value = rows
        .filter(|row| row["kind"].is_string())
        .map(|row| json!([row["who"], row["kind"], row["state"]]))
        .collect();
    assert_eq!(named, json!([["dora", "approver", "revoked"], ["payroll", "client", "good"]]));
    run_ok(dir, "cert issue --approver dora");
    run_ok(&dir.join("approvers/dora"), "policy show");
}

fn the_policy_is_edited(dir: &Path) {
    let draft = "policy-2.toml";
    assert_output(
        &edit(dir, "(cat entries; echo oops) >>", draft),
        11,
        "your changes are saved in",
    );
    assert_output(&edit(dir, "false", draft), 1, "your changes are saved in");
    let comparison = &ok(&edit(dir, "sed -i '/oops/d;1s/^/\u{feff}/'", draft))["comparison"];
    let differences = comparison["differences"].as_array().expect("a list").iter();
    let names: Value = differences.map(|one| one["name"].clone()).collect();
    assert_eq!(names, json!(["dora", "dora/key", "payroll"]));
    assert_eq!(comparison["change"], "loosening");
    assert_eq!(comparison["signers"][0]["people"], json!(["alice", "bob", "carol"]));
    assert_output(&run_on_terminal(dir, "policy edit", "y\n"), 0, "Edit it again?");
    let odd = ok(&edit(dir, "test -f", "a b; $(false).toml"));
    assert_eq!(odd["comparison"]["differences"], json!([]));
    assert_output(&edit(dir, "sed -i 's/^version = 2/version = 9/'", "far.toml"), 8, "version = 2");
}

fn signers_are_warned(dir: &Path) {
    let stopped = run_ok(
        dir,
        "suspend carol key --person alice --credential key --signing-key people/alice.key",
    );
    let record = &stopped["suspended"][0]["record"];
    let draft = fs::read_to_string(dir.join("policy-2.toml")).expect("a draft");
    fs::write(dir.join("back.toml"), format!("reinstate = [{record}]\n{draft}")).expect("written");
    let (sign, named) = (SIGN.replace("policy-2", "back"), "becomes valid again: carol/key");
    assert_output(&run_json(dir, "policy edit back.toml --no-editor"), 0, named);
    assert_output(&run_on_terminal(dir, &sign, "no\n"), 130, named);
    assert_output(
        &run_json(dir, &format!("{sign} --cluster nowhere.toml")),
        0,
        "key of unknown owner",
    );

    fs::write(dir.join("full.toml"), include_str!("../../policy/tests/data/full.toml"))
        .expect("written");
    let compare = "policy edit moved.toml --previous full.toml --no-editor --cluster nowhere.toml";
    assert_eq!(run_ok(dir, compare)["warnings"], json!([]));
    let draft = fs::read_to_string(dir.join("moved.toml")).expect("a draft");
    fs::write(dir.join("moved.toml"), draft.edit("[1, 2, 3]", "[1, 6, 7]")).expect("written");
    assert_output(&run_json(dir, compare), 0, "change one at a time");
    let cyrillic = draft.edit("exchange-x usdc", "exch\u{430}nge-x");
    fs::write(dir.join("moved.toml"), cyrillic).expect("written");
    assert_output(&run_json(dir, compare), 0, "labels that look alike");
    let moved = draft.edit("id      = \"cold-sol\"", "id = \"cold-sol\"\npath = \"m/7\"");
    fs::write(dir.join("moved.toml"), moved).expect("written");
    assert_output(&run_json(dir, compare), 0, "has had a relayer");
    let sign = format!("{} --previous full.toml", SIGN.replace("policy-2", "moved"));
    assert_output(&run_json(dir, &sign), 3, "has had a relayer");

    let line = draft.split('"').find(|text| text.starts_with("ssh-ed25519 ")).expect("alice's");
    fs::write(dir.join("id.pub"), format!("\u{feff}{line}\r\n")).expect("written");
    let code = &run_ok(dir, "approver code id.pub")["check_code"];
    let code = format!("alice/yubikey for its check code: {}", code.as_str().expect("a code"));
    assert_output(&run_json(dir, &SIGN.replace("policy-2", "full")), 0, &code);
    assert_output(&run_json(dir, "approver code full.toml"), 3, "the .pub file");
}

fn signing_shows_and_asks(dir: &Path) {
    let shown = "loosens: new person dora";
    let statement = dir.join("policy-2.alice.statement");
    assert_output(&run_on_terminal(dir, SIGN, "no\n"), 130, shown);
    let silenced = run_on_terminal(dir, &format!("{SIGN} >/dev/null 2>&1"), "no\n");
    assert_output(&silenced, 130, shown);
    assert_output(&silenced, 130, "why it loosens: person dora is new");
    let uncompared = run_on_terminal(dir, &format!("{SIGN} --cluster nowhere.toml"), "no\n");
    let screen = String::from_utf8_lossy(&uncompared.stdout);
    let above = screen
        .lines()
        .take_while(|line| !line.contains("Type `sign`"))
        // The terminal echoes the answer whenever it arrives, which can split a line.
        .filter(|line| !["", "no"].contains(&line.trim()))
        .last();
    assert!(above.is_some_and(|line| line.contains("cannot compare with version")), "{screen}");
    assert!(!statement.exists());
    assert_output(&run_on_terminal(dir, SIGN, "sign\n"), 0, "must sign  2 of");
    assert_output(&run_on_terminal(dir, &format!("{SIGN} --yes"), "no\n"), 0, shown);
    assert_output(&run_json(dir, &format!("{SIGN} --quiet")), 0, shown);

    let offline = format!("{SIGN} --cluster nowhere.toml");
    assert_output(&run_json(dir, &offline), 0, "Its full content");
    let active = run_ok(dir, "policy show");
    fs::write(dir.join("first.toml"), active["document"].as_str().expect("a text"))
        .expect("written");
    assert_output(&run_json(dir, &format!("{offline} --previous first.toml")), 0, shown);
    assert_output(&run_json(dir, &format!("{offline} --previous far.toml")), 3, "prev_hash");
    // The coordinator's document is not this draft's predecessor.
    fs::write(
        dir.join("other.toml"),
        format!("{}\n", active["document"].as_str().expect("a text")),
    )
    .expect("written");
    run_ok(dir, "policy edit fork.toml --previous other.toml --no-editor");
    assert_output(
        &run_json(dir, &SIGN.replace("policy-2", "fork")),
        0,
        "cannot compare with version",
    );

    run_ok(dir, &SIGN.replace("alice", "bob"));
    let activate = "policy activate policy-2.toml --statement policy-2.alice.statement --statement policy-2.bob.statement";
    assert_eq!(run_ok(dir, activate)["change"], "loosening");
}
