//! Opaque wallets from the command line, with signatures verified by third-party code.

use std::{
    fs::{self, File},
    path::Path,
    process::{Command, Output},
};

use bitcoin::secp256k1::{Message, PublicKey, Secp256k1, ecdsa};
use ed25519_dalek::{Signature, VerifyingKey};
use hex::FromHex as _;
use quorate_demo::{
    local::{Key, LocalCluster, free_address},
    transactions::solana::transfer,
};
use quorate_founding::sample::SampleWallet;
use quorate_testkit::skip;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::{
    console::Browser,
    fitness::backup_table,
    readings::faulty,
    verbs::{assert_output, expect_exit, ok, run},
    world::{ClusterBuilder, PAYEE, reconfigure_nodes, start_cluster, until_confirmed},
};

const INITIATOR: &str = "--initiator backend --initiator-key client/initiator.key --json";
const SIGN_FILE: &str = "request sign-file app.tar --wallet release --idempotency-key app-1";

/// An opaque wallet that signs three messages a day without approvals.
pub(super) fn unattended_wallet(id: &str, key_id: &[u8], scheme: &str) -> String {
    let key_id = hex::encode(key_id);
    format!(
        "\n[[wallet]]\nid = '{id}'\nkey_id = '{key_id}'\nchain = 'opaque:{scheme}'\nkinds = ['opaque_message']\n\
         [[rule]]\nid = '{id}'\neffect = 'allow'\nmatch = {{ wallet = '{id}' }}\n\
         limits = [{{ scope = 'wallet', window = '24h', count = 3 }}]\n"
    )
}

/// Submits a message from the file `name`, which is also the idempotency key.
pub(super) fn submit(
    dir: &Path,
    wallet: &str,
    (name, message): (&str, &[u8]),
    flags: &str,
) -> Output {
    fs::write(dir.join(name), message).expect("a file");
    let request = format!("request submit --wallet {wallet} --idempotency-key {name}");
    run(dir, &format!("{request} {flags} {name} {INITIATOR}"))
}

fn signature(dir: &Path, wallet: &str, file: (&str, &[u8]), flag: &str) -> Vec<u8> {
    let reply = ok(&submit(dir, wallet, file, &format!("--wait 60 {flag}")));
    hex::decode(reply["message_signature"].as_str().expect("a signature")).expect("hexadecimal")
}

fn is_signed_by(key: &Key, message: &[u8], signature: &[u8]) -> bool {
    let key = VerifyingKey::from_bytes(&key.solana().expect("an Ed25519 key")).expect("a point");
    key.verify_strict(message, &Signature::from_slice(signature).expect("64 bytes")).is_ok()
}

/// Returns the id of a request that waits for approvals.
fn waiting(output: &Output) -> String {
    expect_exit(output, 5);
    let reply: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    reply["request_id"].as_str().expect("an id").to_owned()
}

pub(super) fn signer(person: &str) -> String {
    format!("--person {person} --credential key --signing-key people/{person}.key")
}

fn approve(dir: &Path, id: &str, person: &str, flags: &str) -> Output {
    run(dir, &format!("approve {id} --yes {} {flags}", signer(person)))
}

fn three_people_sign_a_file(dir: &Path) -> String {
    let mut contents = vec![7; 3 << 20];
    fs::write(dir.join("app.tar"), &contents).expect("a file");
    let hash = hex::encode(Sha256::digest(&contents));
    contents[(3 << 20) - 1] = 8;
    fs::write(dir.join("altered.tar"), &contents).expect("a file");

    let sign_file = |flags: &str| run(dir, &format!("{SIGN_FILE} {INITIATOR} {flags}"));
    let id = waiting(&sign_file(""));
    assert_output(&approve(dir, &id, "alice", "--compare altered.tar"), 11, "differs from");
    let as_commit = approve(dir, &id, "alice", "--compare app.tar --namespace git");
    assert_output(&as_commit, 11, "not in the namespace git");
    let signed_data = b"SSHSIG\0\0\0\x04file\0\0\0\0\0\0\0\x06sha256\0\0\0\x20".as_slice();
    let signed_data = [signed_data, &hex::decode(&hash).expect("a hash")].concat();
    fs::write(dir.join("signed-data"), signed_data).expect("a file");
    assert_output(&approve(dir, &id, "alice", "--compare signed-data"), 11, "differs from");
    assert_output(&approve(dir, &id, "alice", "--compare app.tar"), 0, &hash);
    assert_output(&approve(dir, &id, "bob", ""), 0, "\n    > file\n");
    assert_eq!(waiting(&sign_file("")), id);
    assert!(!dir.join("app.tar.sig").exists());

    // Carol compares and signs without the coordinator.
    expect_exit(&run(dir, &format!("request export {id} --out app.state")), 0);
    let offline = "--state app.state --out carol.statement --compare";
    expect_exit(&approve(dir, &id, "carol", &format!("{offline} altered.tar")), 11);
    expect_exit(&approve(dir, &id, "carol", &format!("{offline} app.tar")), 0);
    expect_exit(&run(dir, "approve --statement carol.statement"), 0);

    let reply = ok(&sign_file("--wait 60"));
    assert_eq!(ok(&sign_file(""))["allowed_signers"], reply["allowed_signers"]);
    assert_output(&sign_file("--out app.tar"), 8, "another --out");

    let signers = reply["allowed_signers"].as_str().expect("a line");
    fs::write(dir.join("allowed_signers"), format!("{signers}\n")).expect("a file");
    for (file, is_valid) in [("app.tar", true), ("altered.tar", false)] {
        let verified = Command::new("ssh-keygen")
            .args("-Y verify -f allowed_signers -I release -n file -s app.tar.sig".split(' '))
            .stdin(File::open(dir.join(file)).expect("the file"))
            .current_dir(dir)
            .output();
        match verified {
            Ok(output) => assert_eq!(output.status.success(), is_valid, "{output:?}"),
            Err(_) => skip::report("ssh-keygen", "install OpenSSH's client"),
        }
    }
    id
}

fn only_the_opaque_address_is_offered(dir: &Path) {
    for line in ["key show release", "key address release"] {
        let shown = expect_exit(&run(dir, line), 0);
        assert!(shown.contains("opaque:ed25519") && !shown.contains("solana"), "{shown}");
    }
    let key = ok(&run(dir, "key show release --json"));
    assert_eq!(key["address"], key["addresses"]["opaque:ed25519"]);
    assert_output(&run(dir, "key address release --chain solana:mainnet"), 3, "cannot get");

    let list = ok(&run(dir, "key list --json"));
    let keys = list["keys"].as_array().expect("a list");
    let listed = keys.iter().find(|listed| listed["key_id"] == key["key_id"]).expect("the key");
    assert_eq!(listed["address"], key["address"]);
}

fn a_text_is_shown_but_cannot_pass_for_the_summary(dir: &Path, console: &Browser) {
    let text = b"{\"to\": 1}\r\n   1  5 SOL to payee\x1b[2K\n";
    let id = waiting(&submit(dir, "release", ("text", text), "--note <b>rent</b> --tx"));
    fs::write(dir.join("trimmed"), text.trim_ascii()).expect("a file");
    expect_exit(&approve(dir, &id, "alice", "--compare trimmed"), 11);
    let rows = "\n    > {\"to\": 1}\\r\\n\n    >    1  5 SOL to payee\\u{1b}[2K\\n\n";
    assert_output(&approve(dir, &id, "alice", "--compare text"), 0, rows);

    let page = console.send("GET", &format!("requests/{id}"), "");
    assert!(page.contains("No amount or recipient was verified"), "{page}");
    assert!(page.contains(&hex::encode(Sha256::digest(text))) && !page.contains("<b>rent"));
    let list = console.send("GET", "payments?wallet=release", "");
    assert!(list.contains("Opaque message") && list.contains("No amount or recipient"), "{list}");
    let export = console.send("GET", "payments.csv?wallet=release", "");
    assert!(export.contains(",opaque_message,,,,,,,"), "{export}");
    for page in [list, console.send("GET", "", "")] {
        assert!(!page.contains("opaque_0") && !page.contains("0 coins"), "{page}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn opaque_messages_are_signed_under_approvals_limits_and_freezes() {
    let (address, origin) = (free_address().expect("a port"), "https://pay.example.com");
    let http = format!(
        "[http]\nlisten = '{address}'\ntls = 'proxy'\nproxies = ['127.0.0.1']\norigin = '{origin}'"
    );
    let (mut cluster, _dir) = ClusterBuilder::new().coordinator(&http).start().await;
    let dir = &cluster.layout().root().to_owned();
    let backups = backup_table(dir);
    fs::create_dir(dir.join("backups")).expect("a new folder");
    reconfigure_nodes(&mut cluster, |config| format!("{config}{backups}")).await;
    let mut console = Browser::new(address, "pay.example.com", origin);
    let hot = cluster.create_key("hot").await.expect("a key");
    let counted = cluster.create_key("counted").await.expect("a key");
    cluster.create_key("release").await.expect("a key");
    until_confirmed(&cluster, "release", 2).await;

    let mut sample = cluster.made().sample.clone();
    sample.people[0].credentials.push(("phone".to_owned(), console.key()));
    sample.wallets.push(SampleWallet::solana(
        "hot",
        hot.id,
        ("payee", PAYEE),
        (1_000_000, 1),
        "0s",
    ));
    let policy = sample.render() + &unattended_wallet("counted", &counted.id, "ed25519");
    fs::write(dir.join("draft.toml"), policy).expect("a file");
    let add = "wallet add release --daily-count 9 --approvals 3 --delay 0s --draft draft.toml";
    assert_output(&run(dir, &format!("{add} --chain opaque:ecdsa")), 3, "has the scheme ed25519");
    expect_exit(&run(dir, &format!("{add} --chain opaque:ed25519")), 0);
    let policy = fs::read_to_string(dir.join("draft.toml")).expect("the draft");
    faulty::install_first(&cluster, &policy).await;
    console.sign_in();

    let id = three_people_sign_a_file(dir);
    expect_exit(&run(dir, &format!("receipt get {id} --out receipt.json")), 0);
    a_text_is_shown_but_cannot_pass_for_the_summary(dir, &console);
    only_the_opaque_address_is_offered(dir);

    // The opaque wallet signs the bytes of another wallet's payment only with its own key.
    let payment = transfer(hot.solana().expect("an Ed25519 key"), PAYEE, 5, [9; 32]);
    let payment = payment.expect("a transfer");
    let signed = signature(dir, "counted", ("payment", &payment), "--tx");
    assert!(is_signed_by(&counted, &payment, &signed) && !is_signed_by(&hot, &payment, &signed));
    let id = waiting(&submit(dir, "hot", ("decoded", &payment), "--tx"));
    assert_output(&approve(dir, &id, "alice", "--compare decoded"), 3, "only to opaque messages");

    // Neither flag decodes or trims a file.
    for (flag, name) in [("--tx", "hex"), ("--message-file", "line")] {
        let message = format!("\u{feff}0x{}\r\n", hex::encode(name));
        let signed = signature(dir, "counted", (name, message.as_bytes()), flag);
        assert!(is_signed_by(&counted, message.as_bytes(), &signed));
    }
    assert_output(&submit(dir, "counted", ("fourth", b"4"), "--wait 60 --tx"), 4, "limit");

    expect_exit(&run(dir, &format!("freeze {}", signer("alice"))), 0);
    assert_output(&submit(dir, "release", ("late", b"5"), "--tx"), 4, "frozen");

    cluster.crash_coordinator().expect("the process was running");
    assert_output(&run(dir, "receipt verify receipt.json"), 0, "NOT DECODED");

    let hash = hex::encode(Sha256::digest(fs::read(dir.join("app.tar")).expect("the file")));
    assert_output(&run(dir, "receipt verify receipt.json"), 0, &hash);
    let file = &ok(&run(dir, "receipt verify receipt.json --json"))["signed_file"];
    assert_eq!(*file, json!({"algorithm": "sha256", "hash": hash, "namespace": "file"}));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_listed_even_if_its_opaque_wallet_has_another_scheme() {
    let (cluster, _dir) = start_cluster().await;
    let key = cluster.create_key("release").await.expect("a key");
    let policy = cluster.made().sample.render() + &unattended_wallet("release", &key.id, "ecdsa");
    faulty::install_first(&cluster, &policy).await;

    let list = ok(&run(cluster.layout().root(), "key list --json"));
    assert_eq!(list["keys"][0]["name"], "release");
}

/// Imports a key from a file, and returns its id.
pub(super) async fn import(cluster: &mut LocalCluster, name: &str, source: &str) -> Vec<u8> {
    let (dir, line) =
        (cluster.layout().root().to_owned(), format!("key import {name} {source} --json"));
    let shown = ok(&run(&dir, &format!("{line} --dry-run")));
    assert!(!shown.to_string().contains("opaque"), "{shown}");
    let consent = format!("import = '{name} {}'\n", shown["public_key"].as_str().expect("a key"));
    reconfigure_nodes(cluster, |text| {
        let others = text.split_inclusive('\n').filter(|line| !line.starts_with("import = "));
        consent.clone() + &String::from_iter(others)
    })
    .await;
    hex::decode(ok(&run(&dir, &line))["key_id"].as_str().expect("an id")).expect("hexadecimal")
}

/// Rebuilds the only key of the cluster from two backups, into `recovered/secret.txt`.
async fn recover_secret(cluster: &mut LocalCluster) {
    let dir = &cluster.layout().root().to_owned();
    let made = ok(&run(dir, "backup keygen --out recovery.key --json"));
    let recipient = <[u8; 32]>::from_hex(made["recovery_key"].as_str().expect("a key"));
    for node in [1, 2] {
        cluster.crash_node(node).expect("the process was running");
        let files = cluster.back_up(node, recipient.expect("32 bytes")).expect("a backup");
        fs::write(dir.join(format!("{node}.backup")), &files[0]).expect("a file");
        cluster.start_node(node).expect("it starts");
    }
    let recover = "backup recover 1.backup 2.backup --recovery-key recovery.key --out recovered";
    expect_exit(&run(dir, &format!("{recover} --chain opaque:ed25519 --path m")), 0);
    cluster.connected(3).await.expect("all nodes reconnect");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: generates an ECDSA key, and restarts the nodes three times"]
async fn both_schemes_sign_the_longest_message_and_imported_or_shared_keys_sign_none() {
    let (mut cluster, _dir) = start_cluster().await;
    let dir = &cluster.layout().root().to_owned();
    let shared = cluster.create_key("shared").await.expect("a key");
    recover_secret(&mut cluster).await;
    assert_ne!(import(&mut cluster, "twin", "--secret-file recovered/secret.txt").await, shared.id);
    fs::write(dir.join("seed"), hex::encode([5; 32])).expect("a file");
    let imported = import(&mut cluster, "old", "--seed-file seed").await;

    let ed25519 = cluster.create_key("ed25519").await.expect("a key");
    let ecdsa = cluster.create_key_of("ecdsa", "ecdsa").await.expect("a key");
    let policy = [
        cluster.made().sample.render(),
        unattended_wallet("ed25519", &ed25519.id, "ed25519"),
        unattended_wallet("ecdsa", &ecdsa.id, "ecdsa"),
        unattended_wallet("imported", &imported, "ed25519"),
        unattended_wallet("shared", &shared.id, "ed25519"),
    ];
    faulty::install_first(&cluster, &policy.concat()).await;

    let ecdsa = PublicKey::from_slice(&ecdsa.public.bytes()).expect("a point");
    for length in [1, 32_768] {
        let message = Vec::from_iter((0..=u8::MAX).cycle().take(length));
        let sign =
            |wallet| signature(dir, wallet, (&format!("{wallet}-{length}"), &message), "--tx");
        assert!(is_signed_by(&ed25519, &message, &sign("ed25519")));

        let digest = Message::from_digest(Sha256::digest(&message).into());
        let signed = ecdsa::Signature::from_compact(&sign("ecdsa")).expect("r and s");
        Secp256k1::new().verify_ecdsa(&digest, &signed, &ecdsa).expect("a low-s signature");
    }
    assert_output(&submit(dir, "ed25519", ("long", &[1; 32_769]), "--tx"), 3, "1 to 32768");
    assert_output(&submit(dir, "ecdsa", ("hash", &[1; 32]), "--tx"), 3, "may be a hash");
    let as_file = format!("request sign-file seed --wallet ecdsa --idempotency-key f {INITIATOR}");
    assert_output(&run(dir, &as_file), 3, "opaque:ed25519");

    for (wallet, cause) in [("shared", "has the same public key"), ("imported", "was imported")] {
        assert_output(&submit(dir, wallet, (wallet, b"1"), "--wait 60 --tx"), 9, cause);
    }
    until_confirmed(&cluster, "old", 2).await;
    let add = "wallet add old --chain opaque:ed25519 --daily-count 1 --draft next.toml";
    assert_output(&run(dir, add), 3, "was imported");

    // The stand-in for node 3 connects as a build without optional chain families does.
    cluster.crash_node(3).expect("the process was running");
    cluster.connected(2).await.expect("two are left");
    let mut older = faulty::start(&cluster).await;
    cluster.connected(3).await.expect("all nodes connect");
    let status = String::from_utf8(run(dir, "cluster status").stdout).expect("text");
    assert!(status.contains("lacks opaque chains") && status.contains("upgrade it"), "{status}");
    older.shutdown().await;
}
