//! Receipts of payments to recipients in the address book. `QUORATE_KEEP_RECEIPTS=DIR` saves those
//! of `tests/vectors/receipts/address-book`.

use std::{fmt::Write as _, fs, path::Path};

use bitcoin::{Amount, Psbt, TxOut};
use cli::people;
use quorate_client::Order;
use quorate_demo::{
    demo::chain::ChainCluster,
    local::LocalCluster,
    transactions::{Withdrawal, ethereum},
};
use quorate_founding::sample;
use quorate_policy::{
    chain::{Address, BitcoinAddress, BitcoinScript, Network, token_accounts},
    document::{Document, PolicyHash},
    records::RecordId,
    solana::{
        self,
        build::{self, Instruction, TokenTransfer},
    },
    statement::{PolicyConsent, SignedStatement, Statement},
};
use quorate_testkit::edit::EditText as _;
use quorate_testkit::wait::Deadline;
use serde_json::{Value, json};

use super::{approvers::Approver, expect_exit};
use crate::{
    transfer_commands::{Backend, text},
    verbs::{quorate, run_ok},
    world::{WAIT_TIMEOUT, start_cluster},
};

const SOLANA: &str = "solana:localnet";
const EVM: &str = "ethereum:31337";
const BITCOIN: &str = "bitcoin:regtest";
const MINT: Address = Address::Solana([0x4d; 32]);
const SAFE: [u8; 20] = [0x5a; 20];
const MEMO: &str = r#"invoice "7""#;

/// Signs and submits governance records. `others` are the signers without a key file.
struct Governors<'c> {
    cluster: &'c LocalCluster,
    others: Vec<Approver>,
}

impl Governors<'_> {
    async fn policy(&self) -> (String, Document) {
        let client = self.cluster.client("client").await.expect("a client");
        let bytes = client.policy(0).await.expect("a policy").document.to_vec();
        let document = Document::parse(&bytes).expect("a policy");
        (String::from_utf8(bytes).expect("text"), document)
    }

    fn consents(&self, text: &str, version: u64, people: &[&str]) -> Vec<SignedStatement> {
        let sign = |person: &&str| {
            let statement = Statement::Policy(PolicyConsent {
                common: people::common(self.cluster.id(), person, "key").expect("a nonce"),
                policy_id: "treasury".to_owned(),
                version,
                policy: *RecordId::of_text(text.as_bytes()).as_bytes(),
            });
            match self.others.iter().find(|it| it.person.id == *person) {
                Some(other) => (other.sign)(statement.render()),
                None => self.cluster.sign(person, &statement).expect("signed"),
            }
        };
        people.iter().map(sign).collect()
    }

    /// Activates a policy, and waits until every node has it in force.
    async fn install(&self, text: &str) {
        let version = Document::parse(text.as_bytes()).expect("a policy").version();
        let client = self.cluster.client("operator").await.expect("a client");
        let consents = self.consents(text, version, &["alice", "bob"]);
        client.install_policy(text.as_bytes(), &consents).await.expect("accepted");
        let deadline = Deadline::start();
        loop {
            let nodes = client.cluster_info().await.expect("a status").nodes.into_iter();
            let mut states = nodes.map(|node| node.status.and_then(|status| status.policy));
            if states.all(|it| it.is_some_and(|it| it.active && it.version == version))
                && self.policy().await.1.version() == version
            {
                return;
            }
            deadline.pause(&format!("version {version} is not in force")).await;
        }
    }

    async fn amend(&self, change: impl Fn(String) -> String) {
        let (text, document) = self.policy().await;
        let (old, hash) = (document.version(), PolicyHash::of(text.as_bytes()));
        let kept = text.split_inclusive('\n').filter(|line| !line.starts_with("prev_hash"));
        let head = format!("\nversion = {}\nprev_hash = \"{hash}\"\n", old + 1);
        let next = String::from_iter(kept).edit_first(&format!("\nversion = {old}\n"), &head);
        self.install(&change(next)).await;
    }

    /// Submits an addition or a removal with these lines after its header, and returns its ID.
    async fn submit(&self, kind: &str, list: &str, body: &str, signers: &[&str]) -> String {
        let common = people::common(self.cluster.id(), "alice", "key").expect("a time");
        let issued = quorate_policy::time::format_utc(common.issued_ms);
        let text = format!(
            "quorate/address-{kind}/v1\ncluster: {}\npolicy-id: treasury\nlist: {list}\nissued: {issued}\n{body}",
            self.cluster.id()
        );
        let client = self.cluster.client("client").await.expect("a client");
        let consents = self.consents(&text, 0, signers);
        let outcome = client.submit_address_record(text.as_bytes(), &consents).await.expect(list);
        assert!(outcome.nodes.iter().all(|node| node.failure.is_none()), "{outcome:?}");
        hex::encode(outcome.record)
    }

    async fn add(&self, list: &str, lines: &str, signers: &[&str]) -> String {
        let hash = PolicyHash::of(self.policy().await.0.as_bytes());
        self.submit("addition", list, &format!("policy: {hash}\n{lines}"), signers).await
    }
}

fn entry(chain: &str, address: Address, asset: &str, tag: &str) -> String {
    format!("entry: {chain}\t{address}\t{asset}\t{tag}\tAcme\n")
}

fn list(id: &str, chains: &[&str], assets: &[&str]) -> String {
    format!(
        "[[address_list]]\nid = \"{id}\"\nchains = {chains:?}\nassets = {assets:?}\nadd = {{ group = \"treasury\", min = 2 }}\ndelay = \"0s\"\n"
    )
}

fn rule(id: &str, matches: &str) -> String {
    format!("[[rule]]\nid = \"{id}\"\neffect = \"allow\"\nmatch = {{ {matches} }}\n")
}

fn vault(byte: u8) -> BitcoinAddress {
    BitcoinAddress::new(Network::Regtest, BitcoinScript::P2wsh([byte; 32]))
}

/// Encodes an `execTransaction` in which the Safe pays 5 wei.
fn safe_payment(to: [u8; 20]) -> Vec<u8> {
    let word = |bytes: &[u8]| [&[0; 32][bytes.len()..], bytes].concat();
    // The data and the signatures are empty, and follow the ten arguments.
    let words: [&[u8]; 12] =
        [&to, &[5], &[1, 0x40], &[], &[], &[], &[], &[], &[], &[1, 0x60], &[], &[]];
    [0x6a, 0x76, 0x12, 0x02].into_iter().chain(words.into_iter().flat_map(word)).collect()
}

/// Gets a request signed, and returns its ID.
async fn pay(cluster: &LocalCluster, name: &str, wallet: &str, raw: Vec<u8>) -> String {
    let client = cluster.client("client").await.expect("a client");
    let initiator = people::read_key(&cluster.layout().initiator_key()).expect("a key");
    let order = Order::new(wallet, raw, name, sample::INITIATOR);
    let prepared = client.prepare(&order, &initiator).await.expect(name);
    client.submit(&prepared).await.expect(name);
    client.wait(prepared.id(), WAIT_TIMEOUT).await.expect(name);
    prepared.id().to_string()
}

/// Fetches a receipt with a client's certificate, and returns it with its verified additions.
fn receipt(cluster: &LocalCluster, name: &str, id: &str) -> (Value, Value) {
    let (dir, file) = (cluster.layout().root(), format!("{name}.json"));
    run_ok(dir, &format!("receipt get {id} --out {file}"));
    let told = run_ok(dir, &format!("receipt verify {file}"));
    let bytes = fs::read(dir.join(&file)).expect("a receipt");
    if let Some(keep) = std::env::var_os("QUORATE_KEEP_RECEIPTS") {
        fs::write(Path::new(&keep).join(file), &bytes).expect("a copy");
    }
    (serde_json::from_slice(&bytes).expect("JSON"), told["additions"].clone())
}

fn ids(additions: &Value) -> Vec<&str> {
    let all = additions.as_array().expect("a list").iter();
    let mut ids = Vec::from_iter(all.map(|it| text(&it["id"])));
    ids.sort_unstable();
    ids
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receipt_has_the_additions_that_allowed_its_payment() {
    let (cluster, dir) = start_cluster().await;
    let ed25519 = cluster.create_key("ed25519").await.expect("a key");
    let ecdsa = cluster.create_key_of("ecdsa", "ecdsa").await.expect("a key");
    let bip340 = cluster.create_key_of("bip340", "bip340").await.expect("a key");
    let governors = Governors { cluster: &cluster, others: super::approvers::all(dir.path()) };
    let mut sample = cluster.made().sample.clone();
    sample.loosen_delay = "0s".to_owned();
    sample.people.extend(governors.others.iter().map(|one| one.person.clone()));
    let (mut policy, token, safe) =
        (sample.render(), format!("spl:{MINT}"), Address::Ethereum(SAFE));
    for (id, key, chain, more) in [
        ("sol", &ed25519, SOLANA, "kinds = [\"transfer\", \"spl_transfer\"]\nchildren = \"m/9/*\""),
        ("eth", &ecdsa, EVM, "kinds = [\"transfer\", \"contract_call\"]"),
        ("executor", &ecdsa, EVM, "kinds = [\"transfer\", \"contract_call\"]"),
        ("btc", &bip340, BITCOIN, "kinds = [\"transfer\"]"),
    ] {
        let (key, path) = (hex::encode(key.id), u8::from(id == "executor"));
        let head =
            format!("id = \"{id}\"\nkey_id = \"{key}\"\npath = \"m/{path}\"\nchain = \"{chain}\"");
        writeln!(policy, "[[wallet]]\n{head}\nmax_fee = \"100000000000000000\"\n{more}")
            .expect("text");
    }
    policy.extend([
        list("payees", &[SOLANA, EVM, BITCOIN], &["native", &token]),
        list("reviewed", &[SOLANA], &["native"]),
        rule("to-payees", r#"wallet = ["sol", "eth", "btc"], to = { list = "payees" }"#),
        rule("to-vault", &format!(r#"wallet = "btc", to = ["{}"]"#, Address::Bitcoin(vault(3)))),
        rule(
            "through-safe",
            &format!(r#"wallet = "executor", contract = "{safe}", selector = "0x6a761202", to = {{ list = "payees" }}"#),
        ),
    ]);
    governors.install(&policy).await;

    let [payee, holder] = [1, 2].map(|byte| Address::Solana([byte; 32]));
    let entries = [
        entry(SOLANA, payee, "native", ""),
        entry(SOLANA, holder, &token, MEMO),
        entry(SOLANA, holder, &token, "another memo"),
        entry(SOLANA, payee, "native", MEMO),
        entry(EVM, Address::Ethereum([1; 20]), "native", ""),
        entry(EVM, safe, "native", ""),
        entry(BITCOIN, Address::Bitcoin(vault(1)), "native", ""),
    ];
    // Every kind of credential signs the first addition, and one person signs the second twice.
    let mut signers = vec!["carol"];
    signers.extend(governors.others.iter().map(|one| one.person.id.as_str()));
    let first = governors.add("payees", &entries.concat(), &signers).await;
    let second = entry(BITCOIN, Address::Bitcoin(vault(2)), "native", "");
    let second = governors.add("payees", &second, &["alice", "bob", "alice"]).await;

    let client = cluster.client("client").await.expect("a client");
    let address = async |wallet| {
        Address::parse(&client.wallet(wallet).await.expect("a wallet").address).expect("an address")
    };
    let (main, child) = (address("sol").await, address("sol/7").await);
    let message = |from, instructions: &[Instruction], blockhash| {
        let version = solana::Version::Legacy;
        build::message(from, instructions, [blockhash; 32], version).expect("a message")
    };
    let lamports =
        |from, to, blockhash| message(from, &[Instruction::transfer(from, to, 7)], blockhash);
    let account = |owner| token_accounts(owner, MINT).next().expect("an account");
    let tokens = TokenTransfer {
        from: account(main),
        mint: MINT,
        to: account(holder),
        authority: main,
        decimals: 6,
    };
    let tokens = [Instruction::token_transfer(&tokens, 5), Instruction::memo(MEMO)];
    let call = |to| ethereum(31_337, 0, 200_000, SAFE, 0, safe_payment(to));
    let mut paid = Vec::new();
    for (name, wallet, raw, to) in [
        ("solana", "sol", lamports(main, payee, 1), payee),
        ("token-memo", "sol", message(main, &tokens, 2), holder),
        ("deposit-address", "sol/7", lamports(child, payee, 3), payee),
        ("safe", "eth", call([1; 20]), Address::Ethereum([1; 20])),
        ("safe-contract", "executor", call([2; 20]), safe),
    ] {
        paid.push((name, pay(&cluster, name, wallet, raw).await, to));
    }

    let withdrawal = Withdrawal {
        key: &bip340.public,
        path: "m/0".to_owned(),
        coins: vec![(60_000, None), (50_000, Some("0/4"))],
        to: vault(1),
        amount: 20_000,
        fee: 20_500,
        number: 1,
    };
    let mut psbt = Psbt::deserialize(&withdrawal.psbt().expect("a psbt")).expect("a psbt");
    for script_pubkey in [2, 3].map(|byte| vault(byte).script().to_script()) {
        psbt.unsigned_tx.output.push(TxOut { value: Amount::from_sat(10_000), script_pubkey });
        psbt.outputs.push(bitcoin::psbt::Output::default());
    }
    let outputs = pay(&cluster, "bitcoin-outputs", "btc", psbt.serialize()).await;
    let sweep = pay(&cluster, "sweep", "sol/7", lamports(child, main, 4)).await;

    // The first addition's signers leave, and its entries stay in force.
    let reviewed = rule("to-reviewed", r#"wallet = "sol", to = { list = "reviewed" }"#)
        + "require = [{ group = \"treasury\", min = 2 }]\n";
    governors.amend(|text| text + &reviewed).await;
    let (start, end) = ("[[person]]\nid = \"carol\"", "[[machine]]");
    let without = |text: String| {
        let (head, rest) = text.split_once(start).expect("carol");
        format!("{head}{end}{}", rest.split_once(end).expect("a machine").1)
    };
    governors.amend(without).await;
    let late = pay(&cluster, "earlier-policy", "sol", lamports(main, payee, 5)).await;

    // None of what follows may show in the receipts of those payments.
    let removal = format!("addition: {second}\nrecipient: {SOLANA}\t{payee}\n");
    let removal = governors.submit("removal", "payees", &removal, &["alice"]).await;
    let again = format!("restores: {removal}\n{}", entries[0]);
    let again = governors.add("payees", &again, &["alice", "bob"]).await;
    let restored = pay(&cluster, "restored", "sol", lamports(main, payee, 6)).await;
    governors.add("reviewed", &entries[0], &["alice", "bob"]).await;

    signers.sort_unstable();
    for (name, id, to) in paid {
        let (file, additions) = receipt(&cluster, name, &id);
        assert_eq!(ids(&additions), [&first], "{name}");
        assert_eq!(additions[0]["signers"], json!(signers), "{name}");
        assert_eq!(additions[0]["entries"][0]["address"], to.to_string(), "{name}");
        assert_eq!(file["address_book"]["earlier_policies"], json!([]), "{name}");
    }
    let mut both = [&first, &second];
    both.sort_unstable();
    assert_eq!(ids(&receipt(&cluster, "bitcoin-outputs", &outputs).1), both);
    assert_eq!(receipt(&cluster, "sweep", &sweep).0.get("address_book"), None);
    let (file, additions) = receipt(&cluster, "earlier-policy", &late);
    assert_eq!(
        (ids(&additions), &additions[0]["policy_version"]),
        (vec![first.as_str()], &json!(1))
    );
    let (restored, additions) = receipt(&cluster, "restored", &restored);
    assert_eq!(ids(&additions), [&again]);

    // With several rules, the nodes do not attest which one allowed a recipient.
    let root = cluster.layout().root();
    for (file, is_one_rule) in [("solana.json", true), ("bitcoin-outputs.json", false)] {
        let said = expect_exit(&quorate(root, &["receipt", "verify", file]), 0);
        assert_eq!(said.contains("not removed"), is_one_rule, "{said}");
    }

    // A genuine addition from a later policy version is not evidence for an earlier payment.
    let mut early: Value =
        serde_json::from_slice(&fs::read(root.join("solana.json")).expect("a file")).expect("JSON");
    early["address_book"] = restored["address_book"].clone();
    let mut truncated = file;
    truncated["address_book"]["earlier_policies"] = json!([]);
    for forged in [early, truncated] {
        fs::write(root.join("forged.json"), forged.to_string()).expect("written");
        let said = expect_exit(&quorate(root, &["receipt", "verify", "forged.json"]), 10);
        assert!(said.contains("a policy that the receipt lacks"), "{said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: adds 2,000 addresses"]
async fn the_receipt_of_a_transfer_has_only_its_own_addition() {
    let tables = list("payees", &[EVM], &["native"])
        + &rule("to-payees", r#"wallet = "eth-hot", to = { list = "payees" }"#);
    let Some(backend) = Backend::start_with(|policy| policy + &tables).await else { return };
    let governors = Governors { cluster: &backend.chain.cluster, others: Vec::new() };
    let other = |n: u32| Address::parse(&format!("0x{n:040}")).expect("an address");
    let others = String::from_iter((1_000..3_000).map(|n| entry(EVM, other(n), "native", "")));
    governors.add("payees", &others, &["alice", "bob"]).await;
    let to = ChainCluster::customer(250);
    let listed = entry(EVM, Address::parse(&to).expect("an address"), "native", "");
    let addition = governors.add("payees", &listed, &["alice", "bob"]).await;

    let sent = backend.run(&format!("transfer --wallet eth-hot --amount 0.002_ETH --to {to}"), 0);
    backend.run(&format!("receipt get {} --out r.json", text(&sent["transfer_id"])), 0);
    assert_eq!(ids(&backend.run("receipt verify r.json", 0)["additions"]), [&addition]);
    assert!(!backend.read("r.json").contains(&other(1_000).to_string()));
}
