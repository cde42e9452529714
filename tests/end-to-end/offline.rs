//! Signing without a coordinator, vetoes after a suspension, large imports, and signals.

use std::{
    fs,
    process::Stdio,
    time::{Duration, Instant},
};

use cli::fail::Exit;
use quorate_demo::local::free_address;
use quorate_founding::sample::SampleWallet;
use quorate_testkit::edit::EditText as _;
use rustix::{
    fs::{CWD, Mode, mkfifoat},
    process::{Pid, Signal, kill_process},
};
use serde_json::{Value, json};

use crate::{
    console::Browser,
    verbs::{expect_exit, json_of, run_ok, run_on_terminal, text_of},
    world::{ClusterBuilder, PAYEE, TestCluster, WAIT_TIMEOUT, WALLET, restore_all_nodes},
};

pub(crate) fn by(name: &str) -> String {
    format!("--person {name} --credential key --signing-key people/{name}.key")
}

#[test]
fn every_subcommand_that_signs_has_out() {
    fn walk(command: &clap::Command, path: &str, lacking: &mut Vec<String>) {
        let has = |id: &str| command.get_arguments().any(|arg| arg.get_id() == id);
        // A file from `--draft` is signed offline with `policy sign`.
        if ["credential", "initiator_key"].into_iter().any(has) && !has("out") && !has("draft") {
            lacking.push(path.trim().to_owned());
        }
        for below in command.get_subcommands().filter(|below| !below.is_hide_set()) {
            walk(below, &format!("{path} {}", below.get_name()), lacking);
        }
    }
    let mut lacking = Vec::new();
    walk(&cli::args::command(), "", &mut lacking);
    lacking.sort();
    // `incident bundle` writes a directory and `login` signs nothing. The others are useless without
    // a coordinator.
    let expected = [
        "cluster bench",
        "incident bundle",
        "login",
        "proposal discard",
        "proposal open",
        "request blockhash",
        "request explain",
        "request status",
        "transfer cancel",
        "transfer end",
        "transfer retry",
        "transfer sweep",
        "wallet allowance revoke",
        "wallet cancel-nonce",
        "wallet rpc serve",
    ];
    assert_eq!(lacking, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_signer_of_a_retirement_sees_its_wallets_and_that_it_is_final() {
    const WALLET_LINE: &str = "wallet hot on solana:localnet uses this key";
    let mut world = TestCluster::new(1_000_000_000, 1).await;
    let root = &world.cluster.layout().root().to_owned();
    let signer = |name: &str| by(name) + " --yes";
    let assert_shows = |line: &str, code: i32, words: &str| {
        let shown = text_of(root, line, code);
        assert!(shown.contains(words) && shown.contains("retirement is final"), "{line}: {shown}");
    };

    let retire = "key retire hot --reason unused";
    let first = format!("{retire} {}", signer("alice"));
    assert_shows(&format!("{retire} --dry-run"), 0, WALLET_LINE);
    assert_shows(&format!("{first} --quiet --out first"), 0, WALLET_LINE);
    assert_shows(&first, 4, "wallet hot uses this key, so it cannot be retired");

    world.cluster.create_key("spare").await.expect("a key without a wallet");
    let order = json_of(root, &first.replace("hot", "spare"), 5);
    let id = order["order"].as_str().expect("an id");
    let by_id = format!("proposal sign {id} --key-operation {} --out by-id", signer("bob"));
    assert_shows(&by_id, 0, "no wallet of policy version 1 uses this key");
    let second = format!("proposal sign --statement first {}", signer("bob"));
    assert_shows(&format!("{second} --out online"), 0, WALLET_LINE);

    // Only a terminal is asked before the body for ssh-keygen is written.
    let body = format!("{retire} --person alice --credential key --ssh-body body");
    expect_exit(&run_on_terminal(root, &body, "no\n"), Exit::Interrupted.code().into());
    assert!(!root.join("body").exists());
    assert_shows(&body, 0, WALLET_LINE);

    run_ok(root, "cluster save-state --out state");
    world.cluster.crash_coordinator().expect("the process was running");
    assert_shows(&format!("{first} --state state --out offline-first"), 0, WALLET_LINE);
    assert_shows(&format!("{second} --state state --out offline-second"), 0, WALLET_LINE);
    assert_shows(&format!("{second} --out no-policy"), 0, "cannot list the wallets");
}

#[tokio::test(flavor = "multi_thread")]
async fn files_are_signed_without_a_coordinator_and_accepted_later() {
    let mut world = TestCluster::new(1_000_000_000, 1).await;
    let root = &world.cluster.layout().root().to_owned();
    let mut ids = Vec::new();
    for name in ["approved", "rejected", "cancelled"] {
        let request = world.order(name, 1_000).await;
        ids.push(world.client.submit(&request).await.expect("it waits").id);
    }
    let (approved, rejected, cancelled) = (ids[0], ids[1], ids[2]);
    json_of(
        root,
        &format!("cluster save-state --request {approved} --request {rejected} --out state"),
        0,
    );
    let (alice, bob) = (by("alice"), by("bob"));
    run_ok(root, &format!("freeze {alice}"));
    run_ok(root, "policy export --out records");
    world.cluster.crash_coordinator().expect("the process was running");

    let refused = json_of(root, &format!("approve {approved} {alice} --yes --out a"), 6);
    assert!(refused["error"]["hint"].to_string().contains("save-state"), "{refused}");
    let refused =
        json_of(root, &format!("approve {cancelled} {alice} --yes --state state --out a"), 3);
    assert!(refused["error"]["message"].to_string().contains("has no request"), "{refused}");
    let lifted = run_ok(root, &format!("unfreeze {alice} --state records --out alice.lift"));
    let record = lifted["freezes"][0].as_str().expect("the exported freeze");
    let unnamed = run_ok(root, &format!("unfreeze {bob} --out bob.lift"));
    assert_eq!(unnamed["freezes"], json!([]));
    fs::write(root.join("list.txt"), format!("0x{}\n", "ab".repeat(20))).expect("a list");
    let order = |name: &str| by(name) + " --yes";
    let (to, blockhash) = (bs58::encode(PAYEE).into_string(), bs58::encode([5; 32]).into_string());
    for line in [
        format!("unfreeze {bob} --freeze {record} --out bob.lift"),
        format!("freeze {alice} --out freeze"),
        format!("suspend carol key {alice} --out suspension"),
        format!("approve {approved} {alice} --yes --state state --out approval"),
        format!("reject {rejected} {bob} --yes --state state --out rejection"),
        format!(
            "request cancel {cancelled} --person backend --credential key --signing-key client/initiator.key --out cancellation"
        ),
        format!(
            "request submit --wallet hot --to {to} --lamports 7 --blockhash {blockhash} --idempotency-key offline \
             --initiator backend --initiator-key client/initiator.key --state state --out intent"
        ),
        format!("tighten deny --kind stake {alice} --out deny.toml"),
        format!(
            "policy blocklist import list.txt --name l --source s --date 2026-12-01 {alice} --state records --out list.toml"
        ),
        format!("key retire hot --reason unused {} --state state --out retirement", order("alice")),
        format!("key refresh hot {} --state state --out alice.order", order("alice")),
        format!("proposal sign --statement alice.order {} --out bob.order", order("bob")),
    ] {
        run_ok(root, &line);
    }
    // These load the saved state, which rules the key operation out.
    json_of(root, &format!("node pair renew 1 2 {} --state state --out x", order("alice")), 3);
    json_of(root, &format!("node replace 3 --with 2 {} --state state --out x", order("alice")), 2);

    world.cluster.start_coordinator_at(1).expect("it starts");
    world.cluster.connected(3).await.expect("all nodes");
    let state = run_ok(root, "unfreeze --statement alice.lift --statement bob.lift");
    assert_eq!(state["frozen"], false);
    json_of(root, "approve --statement rejection", 3);
    json_of(root, "suspend bob key --statement suspension", 3);
    assert_eq!(run_ok(root, "approve --statement approval")["decisions"][0]["person"], "alice");
    assert_eq!(run_ok(root, "reject --statement rejection")["state"], "denied");
    assert_eq!(run_ok(root, "request cancel --statement cancellation")["state"], "cancelled");
    json_of(root, "request submit --intent intent", 5);
    run_ok(root, "policy activate deny.toml --statement deny.alice.statement");
    run_ok(root, "policy activate list.toml --statement list.alice.statement");
    run_ok(root, "proposal send alice.order bob.order");
    assert_eq!(run_ok(root, "suspend --statement suspension")["waiting"], json!([]));
    assert_eq!(run_ok(root, "freeze --statement freeze")["frozen"], true);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_suspension_lists_the_waiting_changes_of_the_key_and_their_vetoes_work() {
    let (address, origin) = (free_address().expect("a port"), "https://pay.example.com");
    let http = format!(
        "[http]\nlisten = '{address}'\ntls = 'proxy'\nproxies = ['127.0.0.1']\norigin = '{origin}'"
    );
    let (cluster, _dir) = ClusterBuilder::new().coordinator(&http).start().await;
    let root = cluster.layout().root();
    let mut browser = Browser::new(address, "pay.example.com", origin);
    let key = cluster.create_key(WALLET).await.expect("a key");
    let mut sample = cluster.made().sample.clone();
    sample.people[2].credentials.push(("phone".to_owned(), browser.key()));
    sample.wallets.push(SampleWallet::solana(WALLET, key.id, ("payee", PAYEE), (123_456, 1), "0s"));
    "1h".clone_into(&mut sample.unfreeze_delay);
    cluster.install(&sample).await.expect("the policy");
    run_ok(root, "policy edit next.toml --no-editor");
    let draft = fs::read_to_string(root.join("next.toml")).expect("a draft");
    fs::write(root.join("next.toml"), draft.edit("\"123456\"", "\"999999\"")).expect("a draft");
    run_ok(root, &format!("freeze {}", by("alice")));
    for name in ["alice", "bob"] {
        run_ok(root, &format!("policy sign next.toml {} --out {name}.consent", by(name)));
        run_ok(root, &format!("unfreeze {} --out {name}.lift", by(name)));
    }
    let activate = "policy activate next.toml --statement alice.consent --statement bob.consent";
    let before = run_ok(root, "policy show");
    assert_eq!(run_ok(root, &format!("{activate} --dry-run"))["change"], "loosening");
    let after = run_ok(root, "policy show");
    assert_eq!(after["version"], before["version"]);
    assert_eq!(after["waiting"], before["waiting"]);
    run_ok(root, activate);
    run_ok(root, "unfreeze --statement alice.lift --statement bob.lift");

    let bystander = run_ok(root, &format!("suspend backend key {}", by("carol")));
    assert_eq!(bystander["waiting"], json!([]));
    let reply = json_of(root, &format!("suspend bob key {}", by("carol")), 11);
    let waiting = reply["waiting"].as_array().expect("a list");
    let found = waiting.iter().map(|one| json!([one["kind"], one["version"], one["signed"]]));
    assert_eq!(Value::from_iter(found), json!([["loosening", 2, true], ["unfreeze", null, true]]));
    browser.sign_in();
    for page in ["freeze", "policy"] {
        let page = browser.send("GET", page, "");
        for text in [
            "Version 2 was signed with a suspended credential: bob/key",
            "Veto: propose",
            "Veto: freeze again",
        ] {
            assert!(page.contains(text), "{text}: {page}");
        }
    }

    for command in waiting.iter().flat_map(|one| one["veto"].as_array().expect("commands")) {
        let line = command.as_str().and_then(|line| line.strip_prefix("quorate "));
        run_ok(root, line.expect("a command"));
    }
    let info = cluster.client("client").await.expect("a client").cluster_info().await;
    let info = info.expect("the cluster");
    let (policy, freeze) = (info.policy.expect("a policy"), info.freeze.expect("a freeze"));
    assert_eq!((policy.pending_version, freeze.frozen, freeze.lifts_ms), (0, true, 0));
    assert!(!browser.send("GET", "freeze", "").contains("Veto"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: restores a large export"]
async fn an_export_larger_than_one_message_restores_a_cluster() {
    let mut world = TestCluster::new(1_000_000_000, 1_000_000).await;
    let root = &world.cluster.layout().root().to_owned();
    // Comments make versions large but cheap to verify.
    let padding = format!("# {}\n", "x".repeat(97)).repeat(4_800);
    for name in ["2", "3"] {
        run_ok(root, &format!("policy edit {name}.toml --no-editor"));
        let path = root.join(format!("{name}.toml"));
        fs::write(&path, fs::read_to_string(&path).expect("a draft") + &padding).expect("a draft");
        run_ok(root, &format!("policy sign {name}.toml {} --out consent", by("alice")));
        run_ok(root, &format!("policy activate {name}.toml --statement consent"));
    }
    run_ok(root, &format!("freeze {}", by("alice")));
    run_ok(root, "policy export --out records");
    let size = root.join("records").metadata().expect("the export").len();
    assert!(size > quorate_proto::limits::REQUEST as u64);

    let cluster = &mut world.cluster;
    restore_all_nodes(cluster);
    cluster.start_node(1).expect("it starts");
    let taken = run_ok(root, "node order records --config node-1/node.toml");
    assert_eq!(taken["records"].as_array().map(Vec::len), Some(4), "{taken}");
    cluster.crash_node(1).expect("the process was running");
    cluster.start_coordinator_at(1).expect("it starts");
    for node in [2, 3] {
        cluster.start_node(node).expect("it starts");
    }
    cluster.connected(2).await.expect("two nodes");
    assert_eq!(run_ok(root, "policy import records")["version"], 3);
    let info = cluster.client("client").await.expect("a client").cluster_info().await;
    assert!(info.expect("the cluster").freeze.is_some_and(|state| state.frozen));
}

/// Reading a named pipe stands for any long step that never awaits.
#[test]
fn a_signal_ends_a_subcommand_that_does_not_await() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    run_ok(dir.path(), "cluster init --dir c --nodes 3 --threshold 2");
    let root = dir.path().join("c");
    mkfifoat(CWD, root.join("pipe"), Mode::RUSR | Mode::WUSR).expect("a named pipe");
    for (signal, name) in
        [(Signal::INT, "SIGINT"), (Signal::TERM, "SIGTERM"), (Signal::HUP, "SIGHUP")]
    {
        let line = format!(
            "policy sign policy.toml --previous pipe {} --out signed --yes --json",
            by("alice")
        );
        // The tests themselves may run under `nohup`.
        let mut command = std::process::Command::new("env");
        command.args(["--default-signal=HUP", "QUORATE_PROFILE=none", crate::world::QUORATE]);
        command.args(line.split(' ')).current_dir(&root);
        let mut child =
            command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("it starts");
        // Returns once the subcommand has opened the other end.
        let pipe = fs::File::options().write(true).open(root.join("pipe")).expect("the pipe");
        kill_process(Pid::from_child(&child), signal).expect("it runs");
        let begun = Instant::now();
        while child.try_wait().expect("a child").is_none() && begun.elapsed() < WAIT_TIMEOUT {
            std::thread::sleep(Duration::from_millis(20));
        }
        drop(pipe);
        let output = child.wait_with_output().expect("it ends");
        assert_eq!(output.status.code(), Some(130), "{output:?}");
        let reply: Value = serde_json::from_slice(&output.stdout).expect("one object");
        assert_eq!(reply["error"]["message"], format!("stopped by {name}"));
        assert!(!root.join("signed").exists());
    }
}
