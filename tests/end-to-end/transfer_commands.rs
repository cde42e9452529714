//! `quorate transfer` against a real chain: single transfers, payout files, retries and receipts.

use std::{
    fs,
    process::{Command, Output},
};

use ed25519_dalek::SigningKey;
use quorate_client::TransferState;
use quorate_demo::demo::chain::ChainCluster;
use quorate_policy::{
    cluster::{ClusterFile, NodeEntry},
    intent::SignedIntent,
};
use quorate_testkit::edit::EditText as _;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    chain_services::start_chain_cluster,
    world::{QUORATE, WAIT_TIMEOUT, stopped_cluster},
};

/// A cluster on a chain, and a profile of its backend.
pub(crate) struct Backend {
    pub(crate) chain: ChainCluster,
    dir: TempDir,
}

impl Backend {
    pub(crate) async fn start() -> Option<Self> {
        Self::start_with(|policy| policy).await
    }

    pub(crate) async fn start_with(edit_policy: impl FnOnce(String) -> String) -> Option<Self> {
        let (cluster, dir) = stopped_cluster();
        let backend = Self { chain: start_chain_cluster(cluster, edit_policy).await?, dir };
        backend.run("login --initiator-key client/initiator.key", 0);
        Some(backend)
    }

    /// Builds a command from words; `_` in a word stands for a space.
    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = Command::new(QUORATE);
        command.args(line.split_whitespace().map(|word| word.replace('_', " "))).arg("--json");
        command.env_remove("QUORATE_PROFILE").env("XDG_CONFIG_HOME", self.dir.path());
        command.current_dir(self.dir.path().join("c"));
        command
    }

    #[track_caller]
    pub(crate) fn run(&self, line: &str, exit: i32) -> Value {
        serde_json::from_slice(&self.output(line, exit).stdout).expect("JSON")
    }

    #[track_caller]
    fn output(&self, line: &str, exit: i32) -> Output {
        let output = self.command(line).output().expect("the binary runs");
        let said =
            String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
        assert_eq!(output.status.code(), Some(exit), "{line}: {said}");
        output
    }

    /// Approves or rejects a request, and returns what the approver was shown.
    pub(crate) fn decide(&self, decision: &str, id: &str, person: &str) -> String {
        let signer =
            format!("--person {person} --credential key --signing-key people/{person}.key");
        let output = self.output(&format!("{decision} {id} {signer} --yes"), 0);
        String::from_utf8(output.stderr).expect("text")
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.dir.path().join("c").join(name)).expect("a file")
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.dir.path().join("c").join(name), text).expect("a file");
    }

    pub(crate) fn copy_coordinator(&self) {
        self.run("coordinator copy --config coordinator/coordinator.toml --out copy.db", 0);
    }

    /// Restores the coordinator from that copy, and waits for this many nodes.
    pub(crate) async fn restore_coordinator(&mut self, nodes: usize) {
        let cluster = &mut self.chain.cluster;
        cluster.crash_coordinator().expect("the process was running");
        cluster.lose_coordinator_store().expect("deleted");
        let store = cluster.layout().coordinator().join("coordinator.db");
        fs::copy(cluster.layout().root().join("copy.db"), &store).expect("restored");

        // A real copy is older than the relayer's lease, which a new journal would have to wait for.
        let store = rusqlite::Connection::open(store).expect("the store");
        store.execute("UPDATE relayer_lease SET until_ms = 0", []).expect("the lease ends");
        drop(store);

        cluster.start_coordinator().expect("it starts");
        cluster.connected(nodes).await.expect("the nodes reconnect");
    }

    /// Writes an edited copy of the cluster file, and returns the flag that selects it.
    fn edited_cluster(&self, edit: impl FnOnce(&mut ClusterFile)) -> &'static str {
        let mut file = ClusterFile::parse(self.read("cluster.toml").as_bytes()).expect("valid");
        edit(&mut file);
        self.write("edited.toml", &file.render());
        "--cluster edited.toml"
    }

    pub(crate) async fn tokens(&self, customer: u8) -> u64 {
        let account = ChainCluster::customer(customer);
        self.chain.anvil.tokens(&self.chain.token, &account).await.expect("a balance")
    }
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

pub(crate) fn send(amount: &str, customer: u8) -> String {
    format!("transfer --wallet eth-hot --amount {amount} --to {}", ChainCluster::customer(customer))
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_transfer_commands_pay_once() {
    let Some(backend) = Backend::start().await else { return };
    single_transfers(&backend).await;
    approvals_and_receipts(&backend).await;
    retry(&backend).await;
    cancel_signed(&backend).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn payout_files_pay_once_and_only_verified_closings_are_denials() {
    let Some(mut backend) = Backend::start().await else { return };
    payout_files(&backend).await;
    unverified_closings(&backend);
    closings(&mut backend);
    freeze(&backend);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_approval_covers_exactly_the_rows_of_a_payout_file() {
    let Some(backend) = Backend::start().await else { return };
    let row = |number: u8| format!("{},2 ETH,inv-{number},rent\n", ChainCluster::customer(number));
    let write =
        |name, rows: &str| backend.write(name, &format!("to,amount,reference,note\n{rows}"));
    let approve = |person: &str, flags: &str, exit| {
        let signer =
            format!("--person {person} --credential key --signing-key people/{person}.key");
        backend.run(&format!("approve own.csv --wallet eth-hot {signer} {flags}"), exit)
    };
    let counts = |reply: &Value| json!([reply["approved"], reply["not_needed"], reply["left_out"]]);
    let approvals = |key: &str| {
        let status = backend.run(&format!("transfer status --idempotency-key {key}"), 5);
        status["needs"]["groups"][0]["have"].clone()
    };

    // More rows than fit one batch wait for approval, and the last needs none.
    let rows = (1..=36).map(row).collect::<String>() + &row(37).replace("2 ETH", "0.1 ETH");
    write("pay.csv", &rows);
    let import = "transfer import pay.csv --wallet eth-hot --yes --wait 0";
    let sent = backend.run(import, 5);
    assert_eq!(
        sent["approve_with"],
        "quorate approve pay.csv --initiator backend --wallet eth-hot"
    );
    // This would pay the first row again.
    let decoy = format!("{} --idempotency-key inv-1#2 --note rent --wait 0", send("2_ETH", 1));
    backend.run(&decoy, 5);

    write("own.csv", &rows);
    let flags = "--initiator backend --yes";
    approve("alice", "--yes", 2);
    approve("alice", "--initiator backend", 2);
    assert_eq!(counts(&approve("alice", "--initiator carol --yes", 3)), json!([0, 0, 37]));
    let capped = approve("alice", &format!("{flags} --fee-cap 0.001_ETH"), 8);
    assert_eq!(counts(&capped), json!([0, 0, 37]));

    let edited = rows.edit("2 ETH,inv-2,", "3 ETH,inv-2,").edit("inv-3,rent", "inv-3,wages");
    write("own.csv", &(edited + &row(38)));
    let first = approve("alice", flags, 8);
    assert_eq!(counts(&first), json!([34, 1, 3]));
    assert_eq!(first["totals"][0]["amount"], "68000000000000000000");
    for (index, cause) in [(1, "amount"), (2, "note"), (37, "no transfer")] {
        assert!(text(&first["rows"][index]["reason"]["message"]).contains(cause), "{first}");
    }
    assert_eq!(["inv-1", "inv-1#2", "inv-2", "inv-3"].map(approvals), [1, 0, 0, 0]);

    write("own.csv", &rows);
    assert_eq!(counts(&approve("alice", flags, 0)), json!([2, 35, 0]));
    assert_eq!(counts(&approve("alice", flags, 0)), json!([0, 37, 0]));
    assert_eq!(approvals("inv-1#2"), 0);

    // A row's second transfer is approved once the nodes have closed its first.
    write("own.csv", &row(4));
    backend.run(&format!("transfer cancel {}", text(&first["rows"][3]["transfer_id"])), 0);
    assert_eq!(counts(&approve("alice", flags, 9)), json!([0, 0, 1]));
    backend.run(&format!("{import} --resend-unpaid"), 5);
    for person in ["alice", "bob"] {
        assert_eq!(counts(&approve(person, flags, 0)), json!([1, 0, 0]));
    }
    backend.run("transfer status --idempotency-key inv-4#2 --until included --wait 60", 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_approver_of_a_payout_file_is_warned_of_a_new_recipient() {
    let new = format!("0x{}", "11".repeat(20));
    let entry = format!(
        "[[address]]\nlabel = 'new'\nchain = 'ethereum:31337'\nto = '{new}'\nassets = 'native'\n\
         added = '2026-01-01T00:00:00Z'\nusable_after = '2099-01-01T00:00:00Z'\n"
    );
    let pay_anybody = |policy: String| {
        policy.replace(r#"to = "allowlist", initiator = ["#, r#"to = "any", initiator = ["#)
            + &entry
    };
    let Some(backend) = Backend::start_with(pay_anybody).await else { return };
    backend.write("pay.csv", &format!("to,amount,reference\n{new},2 ETH,inv-1\n"));
    backend.run("transfer import pay.csv --wallet eth-hot --yes --wait 0", 5);

    let signer = "--person alice --credential key --signing-key people/alice.key";
    let approve = format!("approve pay.csv --wallet eth-hot --initiator backend {signer} --yes");
    let shown = String::from_utf8(backend.output(&approve, 0).stderr).expect("text");
    let warning = shown.lines().find(|line| line.starts_with("Warning: line 2"));
    assert!(warning.is_some_and(|line| line.contains("in its cool-off")), "{shown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_whose_resend_was_paid_is_never_reported_void() {
    let Some(mut backend) = Backend::start().await else { return };
    a_resend_precedes_the_closing(&backend);
    a_restore_loses_the_resend(&mut backend).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn default_lifetimes_outlast_the_delay_and_stated_ones_are_kept() {
    const HOUR_MS: u64 = 3_600_000;
    let large = "id = \"eth-hot-large-eth\"\n";
    let delayed = |policy: String| policy.edit(large, &format!("{large}delay = \"48h\"\n"));
    let Some(backend) = Backend::start_with(delayed).await else { return };
    let hours = |status: &Value| {
        let time = |field: &str| status[field].as_u64().expect("a time");
        (time("expires_ms") - time("created_ms") + HOUR_MS / 2) / HOUR_MS
    };

    let sent = backend.run(&format!("{} --wait 0", send("2_ETH", 1)), 5);
    assert_eq!((text(&sent["state"]), hours(&sent)), ("waiting", 24 + 48));
    let stated = backend.run(&format!("{} --wait 0 --valid-for 180000", send("2_ETH", 2)), 5);
    assert_eq!(hours(&stated), 50);

    let customer = ChainCluster::customer(3);
    backend.write("pay.csv", &format!("to,amount,reference\n{customer},2 ETH,inv-1"));
    backend.run("transfer import pay.csv --wallet eth-hot --yes --wait 0", 5);
    assert_eq!(hours(&backend.run("transfer status --idempotency-key inv-1", 5)), 24 + 48);

    let id = text(&sent["transfer_id"]);
    let alice = "--person alice --credential key --signing-key people/alice.key";
    backend.run(&format!("approve {id} {alice} --yes --out vote"), 0);
    let vote = cli::people::read_statement(&backend.dir.path().join("c/vote")).expect("a vote");
    let header = vote.statement().common();
    // The delay starts with the last approval, so a vote lasts a day longer than the request.
    assert_eq!((header.expires_ms - header.issued_ms).div_ceil(HOUR_MS), (24 + 48) + 24);

    let lifetime_of = |wallet: &str, file: &str| {
        let request = "request submit --message hello --idempotency-key text";
        backend.run(&format!("{request} --wallet {wallet} --out {file}"), 0);
        let bytes = fs::read(backend.dir.path().join("c").join(file)).expect("a file");
        let signed = SignedIntent::decode(&bytes).expect("an intent");
        (signed.intent().expires_ms - signed.intent().created_ms) / HOUR_MS
    };
    assert_eq!(lifetime_of("eth-hot", "delayed"), 1 + 48);
    assert_eq!(lifetime_of("deposits", "immediate"), 1);

    // A restriction's delay counts too, and no lifetime exceeds 30 days.
    backend.run(&format!("tighten delay 30d --wallet deposits {alice}"), 0);
    assert_eq!(lifetime_of("deposits", "restricted"), 30 * 24);
}

fn a_resend_precedes_the_closing(backend: &Backend) {
    backend.run(&format!("{} --idempotency-key inv-1#2 --until included", send("1_USDC", 3)), 0);

    let unlisted = ChainCluster::customer(251);
    backend.write("pay.csv", &format!("to,amount,reference\n{unlisted},1 USDC,inv-1"));
    let error = backend.run("transfer import pay.csv --wallet eth-hot --yes --out results.csv", 8);
    assert!(text(&error["error"]["message"]).contains("was resent"), "{error}");
    assert!(!backend.read("results.csv").contains("\"void\""));
}

async fn a_restore_loses_the_resend(backend: &mut Backend) {
    let import = "transfer import pay.csv --wallet eth-hot --yes --until included";
    let row = |customer| {
        format!("to,amount,reference\n{},2 USDC,inv-2", ChainCluster::customer(customer))
    };
    backend.write("pay.csv", &row(251));
    backend.run(import, 9);
    backend.run(import, 9);
    backend.copy_coordinator();
    backend.write("pay.csv", &row(4));
    backend.run(&format!("{import} --resend-unpaid"), 0);

    backend.restore_coordinator(3).await;

    // Without the resend, the first file matches the void transfer exactly.
    backend.write("pay.csv", &row(251));
    backend.run(import, 8);
    backend.write("pay.csv", &row(4));
    let found = backend.run(&format!("{import} --wait 60"), 0);
    assert_eq!(found["rows"][0]["transfer"]["idempotency_key"], "inv-2#2");
    assert_eq!(backend.tokens(4).await, 2_000_000);
}

async fn single_transfers(backend: &Backend) {
    let first = backend.run(&format!("{} --until included", send("25_USDC", 1)), 0);
    assert_eq!(
        (&first["vouched_by"], &first["transaction_verified"]),
        (&json!("relayer"), &json!(true))
    );
    let again = backend.run(&format!("{} --until included", send("25.00_usdc", 1)), 0);
    assert_eq!(again["transfer_id"], first["transfer_id"]);
    assert_eq!([&first["sent_earlier"], &again["sent_earlier"]], [false, true]);
    // The coordinator refuses a repeat with a retired key, which must not read as "not paid".
    let retired = format!("{} --until included --initiator-key people/bob.key", send("25_USDC", 1));
    assert_eq!(backend.run(&retired, 0)["transfer_id"], first["transfer_id"]);
    let key = format!("--idempotency-key {}", text(&first["idempotency_key"]));
    for other in ["26_USDC", "25_DAI"] {
        backend.run(&format!("{} {key}", send(other, 1)), 8);
    }
    // A pasted recipient is the same payment, unless its text asks for another one.
    let pasted = |prefix: &str, suffix: &str| {
        let to = ChainCluster::customer(1);
        format!(
            "transfer --wallet eth-hot --amount 25_USDC --to {prefix}{to}{suffix} --until included"
        )
    };
    for same in [pasted("_", "\u{200b}"), pasted("ethereum:", "@31337")] {
        assert_eq!(backend.run(&same, 0)["transfer_id"], first["transfer_id"]);
    }
    for (other, cause) in [
        (pasted("arb1:", ""), "ethereum:42161"),
        (pasted("ethereum:", "?value=1"), "another amount"),
    ] {
        assert!(backend.run(&other, 3).to_string().contains(cause));
        backend.run(&format!("{other} {key}"), 8);
    }
    let found = backend.run(&format!("transfer status {key} --until sent"), 0);
    assert_eq!(found["transfer_id"], first["transfer_id"]);
    let hash = text(&first["transaction_hash"]);
    let listed = backend.run(&format!("transfer list --transaction-hash {hash}"), 0);
    assert_eq!(listed["transfers"][0]["transfer_id"], first["transfer_id"]);
    assert_eq!(backend.tokens(1).await, 25_000_000);

    assert_eq!(backend.run(&send("1_USDC", 250), 4)["state"], "void");
    backend.run(&send("25", 1), 3);
    let to_token =
        format!("transfer --wallet eth-hot --amount 1_USDC --to {}", backend.chain.token);
    assert!(backend.run(&to_token, 3).to_string().contains("a token's own address"));
    let waiting = backend.run(&format!("{} --wait 0", send("20000_USDC", 1)), 5);
    let cancel = format!("transfer cancel {}", text(&waiting["transfer_id"]));
    assert_eq!(backend.run(&cancel, 0)["state"], "void");

    backend.run(&format!("{} --out t.intent", send("1_USDC", 1)), 0);
    backend.write("active.toml", text(&backend.run("policy show", 0)["document"]));
    assert_eq!(backend.run("policy eval active.toml --intent t.intent", 0)["verdict"], "ready");
}

async fn approvals_and_receipts(backend: &Backend) {
    let waiting = backend.run(&format!("{} --wait 0", send("15000_USDC", 2)), 5);
    let id = text(&waiting["transfer_id"]);
    backend.run(&format!("receipt get {id} --out r.json"), 5);
    for person in ["alice", "bob"] {
        backend.decide("approve", id, person);
    }
    let request = backend.run(&format!("request status {id} --wait 60"), 0);
    assert_eq!(request["transfer"]["state"], "final");
    assert_eq!(backend.tokens(2).await, 15_000_000_000);
    backend.run(&format!("transfer cancel {id}"), 8);
    backend.run(&format!("transfer retry {id}"), 8);

    backend.run(&format!("receipt get {id} --out r.json"), 0);
    let receipt = backend.run("receipt verify r.json", 0);
    assert_eq!(receipt["transfers"][0]["transfer_id"], id);
    assert_eq!(receipt["approvals"][1]["given_to"], id);
    let mut forged: Value = serde_json::from_str(&backend.read("r.json")).expect("JSON");
    forged["statements"].as_array_mut().expect("a list").pop();
    backend.write("forged.json", &forged.to_string());
    backend.run("receipt verify forged.json", 10);
}

async fn payout_files(backend: &Backend) {
    let [a, b, unlisted] = [3, 4, 251].map(ChainCluster::customer);
    let import = |file: &str, flags: &str, exit| {
        backend.write("pay.csv", file);
        let line = "transfer import pay.csv --wallet eth-hot --asset USDC --until included";
        backend.run(&format!("{line} {flags}"), exit)
    };
    for (rows, cause) in [
        (format!("{a},1,234.50"), "one amount or two cells"),
        (format!("{a},\"1,234\""), "ambiguous"),
        (format!("{a},1\n{a},2"), "same recipient"),
        (format!("{a},1\n0x12,2"), "line 3"),
        (format!("{a},1\nTotal Energies,2"), "line 3"),
    ] {
        let error = import(&format!("to,amount,note\n{rows}"), "--batch x --yes", 3);
        assert!(text(&error["error"]["message"]).contains(cause), "{error}");
    }
    let file = format!(
        "\u{feff}Payroll\r\nName;Address;Amount\r\n=Ann;{a};1.234,50\r\nBo;{b};2\r\nTotal;;1.236,50\r\n"
    );
    let preview = import(&file, "--batch dec --dry-run", 0);
    assert_eq!(preview["totals"][0]["amount"], "1236500000");
    assert!(text(&preview["notes"][1]).starts_with("line 5: skipped"), "{preview}");
    let preview = import(&format!("to;amount\n{a};1.250\n{b};0,5"), "--batch x --dry-run", 0);
    assert!(text(&preview["notes"][0]).contains("is read as 1250"), "{preview}");
    let preview =
        import(&format!("to,amount,reference\n{a},1,x\n{b},1,y\n{a},1.0,z"), "--dry-run", 0);
    let note = "lines 2 and 4: same recipient and amount; each row is paid";
    assert_eq!(preview["notes"], json!([note]));
    let equal: String = (0..60).map(|row| format!("{b};0,5;r{row}\n")).collect();
    let preview = import(&format!("to;amount;reference\n{equal}{a};1.250;x"), "--dry-run", 0);
    assert!(text(&preview["notes"][1]).contains("is read as 1250"), "{preview}");
    import(&file, "--batch dec", 2);
    import(&file, "--batch dec --yes --out pay.csv", 3);
    assert_eq!(import(&format!("to,amount\n{b},2"), "--batch dec --yes", 0)["sent_earlier"], 0);
    assert_eq!(import(&file, "--batch dec --yes --out results.csv", 0)["sent_earlier"], 1);
    assert!(backend.read("results.csv").contains("\"'=Ann\""));
    assert_eq!(import(&backend.read("results.csv"), "", 0)["sent_earlier"], 2);
    import(&file, "--batch december --yes", 8);
    import(&format!("to,amount\n{b},3"), "--batch dec --yes", 8);
    import(&format!("to,amount,wallet\n{b},2,deposits"), "--batch dec --yes", 8);
    let redirected = file.replace(&b, &ChainCluster::customer(6));
    import(&redirected, "--batch dec --yes", 8);
    assert_eq!(import(&redirected, "--batch dec --allow-repeats --dry-run", 0)["sent_earlier"], 1);

    let denied = format!("to,amount,reference\n{unlisted},7,inv-7");
    let mixed = import(&format!("{denied}\n{b},1,inv-8"), "--dry-run", 4);
    assert_eq!(mixed["rows"][0]["policy"]["reasons"][0]["code"], "no_rule");
    assert_eq!(mixed["rows"][1]["policy"]["verdict"], "signed");
    let void = import(&denied, "--yes", 9);
    assert!(text(&void["rows"][0]["transfer"]["next_step"]).contains("only with --resend-unpaid"));
    let corrected = denied.replace(&unlisted, &b);
    import(&corrected, "--yes", 8);
    for flags in ["--yes --resend-unpaid", "--yes --resend-unpaid", ""] {
        assert_eq!(
            import(&corrected, flags, 0)["rows"][0]["transfer"]["idempotency_key"],
            "inv-7#2"
        );
    }
    assert_eq!([backend.tokens(3).await, backend.tokens(4).await], [1_234_500_000, 9_000_000]);
}

/// The wallet's tokens are gone when a transaction that was sent is mined, so it reverts.
async fn retry(backend: &Backend) {
    let hot = backend.chain.client.wallet("eth-hot").await.expect("a wallet").address;
    let (anvil, token) = (&backend.chain.anvil, &backend.chain.token);
    anvil.call("evm_setAutomine", json!([false])).await.expect("anvil");
    anvil.set_mining(false).await.expect("anvil");
    let sent = backend.run(&format!("{} --until sent", send("5_USDC", 5)), 0);
    let id = text(&sent["transfer_id"]);
    anvil.set_tokens(token, &hot, 0).await.expect("anvil");
    anvil.call("anvil_mine", json!([8])).await.expect("anvil");
    anvil.set_tokens(token, &hot, 10_000_000).await.expect("anvil");
    anvil.set_mining(true).await.expect("anvil");
    assert_eq!(backend.run(&format!("transfer status {id} --wait 60"), 5)["state"], "unknown");

    let [first, again] = [(); 2].map(|()| backend.run(&format!("transfer retry {id}"), 5));
    assert_eq!(first["retry_id"], again["retry_id"]);
    backend.run(&format!("transfer status {}", text(&first["retry_id"])), 3);
    let shown = backend.decide("approve", text(&first["retry_id"]), "carol");
    for line in [
        "MAY ALREADY BE PAID",
        "that round used nonce",
        text(&sent["transaction_hash"]),
        "the transfer as unknown",
    ] {
        assert!(shown.replace(['\n', ' ', '|'], "").contains(&line.replace(' ', "")), "{shown}");
    }
    backend.run(&format!("transfer status {id} --wait 60 --until included"), 0);
    assert_eq!(backend.tokens(5).await, 5_000_000);
    let receipt = backend.run(&format!("receipt get {id} --out retried.json"), 0);
    assert_eq!(receipt["approvals"][0]["given_to"], first["retry_id"]);
    assert_eq!(
        backend.run("transfer balances --wallet eth-hot", 0)["balances"][0]["reported_by"],
        "relayer-1"
    );
}

async fn cancel_signed(backend: &Backend) {
    backend.chain.anvil.set_mining(false).await.expect("anvil");
    let sent = backend.run(&format!("{} --until sent", send("4_USDC", 7)), 0);
    let id = text(&sent["transfer_id"]);
    assert_eq!(backend.run(&format!("transfer cancel {id}"), 5)["closing_verified"], false);
    backend.chain.anvil.set_mining(true).await.expect("anvil");
    let id = id.parse().expect("an id");
    // The payment and the relayer's cancellation of its nonce compete for the next block.
    let end = backend.chain.client.wait_for_transfer(id, WAIT_TIMEOUT).await;
    let state = end.expect("a status").state;
    assert!(["final", "unknown", "failed"].contains(&state.as_str()), "still {state}");
    let paid = if state == TransferState::Final { 4_000_000 } else { 0 };
    assert_eq!(backend.tokens(7).await, paid);
}

/// Returns a node that is not in the running cluster.
fn absent_node(index: u8) -> NodeEntry {
    let identity = SigningKey::from_bytes(&[index; 32]).verifying_key().to_bytes();
    NodeEntry { index: index.into(), identity, exchange: [index; 32] }
}

/// To a client that pins other nodes, the cluster's commitments are forgeries.
fn unverified_closings(backend: &Backend) {
    let other = backend.edited_cluster(|file| {
        file.nodes = vec![file.nodes[0], absent_node(2), absent_node(3)];
    });
    let run = |line: &str, exit| backend.run(&format!("{line} {other}"), exit);
    // The profile does not apply to another cluster file.
    let signed = |line: &str, exit| {
        run(&format!("{line} --initiator backend --initiator-key client/initiator.key"), exit)
    };
    let import = |row: String, exit| {
        backend.write("pay.csv", &format!("to,amount,reference\n{row}"));
        let line = "transfer import pay.csv --wallet eth-hot --yes --resend-unpaid";
        signed(line, exit)["rows"][0]["transfer"].take()
    };
    let denied = signed(&format!("{} --idempotency-key inv-9", send("9_USDC", 251)), 5);
    let id = text(&denied["transfer_id"]);
    for status in [
        &denied,
        &run(&format!("transfer status {id}"), 5),
        &run("transfer status --initiator backend --idempotency-key inv-9", 5),
        &run("transfer list --state void", 0)["transfers"][0],
        &run(&format!("request status {id} --wait 60"), 5)["transfer"],
        &import(format!("{},9 USDC,inv-9", ChainCluster::customer(251)), 5),
    ] {
        let found = ["transfer_id", "state", "unknown_reason"].map(|field| text(&status[field]));
        assert_eq!(found, [id, "unknown", "closing_unverified"]);
        assert!(text(&status["next_step"]).starts_with("Do not refund"), "{status}");
    }
    let waiting = signed(&format!("{} --wait 0", send("21000_USDC", 1)), 5);
    signed(&format!("transfer cancel {}", text(&waiting["transfer_id"])), 5);
    let resent = import(format!("{},7 USDC,inv-7", ChainCluster::customer(4)), 0);
    assert_eq!(resent["idempotency_key"], "inv-7#2");
}

/// A denial closes with one node down.
fn closings(backend: &mut Backend) {
    backend.chain.cluster.crash_node(3).expect("it runs");
    let denied = backend.run(&send("8_USDC", 251), 4);
    assert_eq!(denied["closing_verified"], true);
    let status = |cluster: &str, exit| {
        backend.run(&format!("transfer status {} {cluster}", text(&denied["transfer_id"])), exit)
    };
    // Fewer nodes than the threshold could have forged the quorums in their commitments.
    let higher_threshold = backend.edited_cluster(|file| {
        file.nodes.extend([4, 5].map(absent_node));
        file.threshold = 3;
    });
    let unproven = status(higher_threshold, 5);
    assert_eq!(unproven["state"], "unknown");
    assert_ne!(unproven["reasons"][0]["remedy"], denied["reasons"][0]["remedy"]);
}

/// A refusal has no commitments, so it must not have the exit code of a denied transfer.
fn freeze(backend: &Backend) {
    backend.run("freeze --person alice --credential key --signing-key people/alice.key", 0);
    backend.run(&send("3_USDC", 1), 6);
}
