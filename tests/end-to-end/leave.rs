//! `quorate backup recover` and the independent script, without any service.
//! `tests/chains/spend_recovered.py` runs the third-party software.

mod kept_files;
mod wallets;

use std::{env, ffi::OsString, fs, path::Path, process::Command};

use bip39::Language;
use quorate_client::ceremony::Change;
use quorate_demo::local::anvil::{Anvil, find_anvil};
use quorate_testkit::{archives, skip};
use serde_json::{Value, json};

use crate::{
    verbs::{ok, run, run_json, run_ok},
    world::start_cluster,
};

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
const KEYS: [(&str, &str); 3] = [("hot", "ed25519"), ("eth-hot", "ecdsa"), ("tap", "bip340")];
/// The oldest archives have one recovery key for each node.
const ARCHIVED_KEYS: &str = "--recovery-key rk1.key --recovery-key rk2.key --recovery-key rk3.key";

/// Asserts that `backup recover` fails with this exit code and cause, and writes nothing.
#[track_caller]
pub(super) fn assert_refused(dir: &Path, options: &str, code: i32, cause: &str) {
    let output = run_json(dir, &format!("backup recover {options} --out refused"));
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.contains(cause) && output.status.code() == Some(code), "{options}: {output:?}");
    assert!(!dir.join("refused").exists(), "{options}");
}

pub(super) fn python() -> Option<OsString> {
    let python = env::var_os("QUORATE_PYTHON");
    if python.is_none() {
        skip::report("python", "set QUORATE_PYTHON to a Python with the packages of .ci/run");
    }
    python
}

/// Runs a Python file of the repository in `dir`.
pub(super) fn python_command(python: &OsString, dir: &Path, file: &str) -> Command {
    fs::write(dir.join("english.txt"), Language::English.word_list().join("\n")).expect("written");
    let mut command = Command::new(python);
    command.arg("-B").arg(Path::new(REPOSITORY).join(file));
    command.current_dir(dir).env("QUORATE_PROFILE", "none");
    command
}

#[track_caller]
fn assert_checks_pass(python: &OsString, dir: &Path, line: &str, anvil: &str) {
    let mut command = python_command(python, dir, "tests/chains/spend_recovered.py");
    command.arg(super::world::QUORATE).args(line.split(' ')).env("ANVIL_URL", anvil);
    let output = command.output().expect("Python");
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
}

#[track_caller]
fn assert_script_refuses(python: &OsString, dir: &Path, options: &str, cause: &str) {
    let mut command = python_command(python, dir, "docs/reference/recover.py");
    command.args(options.split(' ')).args(["--path", "m", "--out", "refused"]);
    let output = command.output().expect("Python");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(said.starts_with("error: ") && said.contains(cause), "{options}: {said}");
    assert!(!output.status.success() && !dir.join("refused").exists(), "{options}");
}

/// Unpacks the oldest archive, and keeps only its backups and recovery keys.
fn released_backups() -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a temporary directory");
    archives::unpack("store-cc94118", dir.path());
    fs::remove_dir_all(dir.path().join("custody")).expect("the cluster");
    dir
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: starts a cluster and four chains"]
async fn recovered_keys_spend_after_the_cluster_is_deleted() {
    let Some(python) = python() else { return };
    let (Some(anvil), Some(_)) = (find_anvil(), env::var_os("QUORATE_CAST")) else {
        return skip::report("anvil", "install Foundry, and set QUORATE_CAST");
    };
    let vault = tempfile::tempdir().expect("a temporary directory");
    let vault = vault.path();
    cli::people::write_secret(&vault.join("passphrase"), b"correct horse\n").expect("written");
    let key_file = "recovery.key --passphrase-file passphrase";
    let made = run_ok(vault, &format!("backup keygen --out {key_file}"));
    let recipient = made["recovery_key"].as_str().expect("a key");
    let split = format!("backup split --recovery-key {key_file} --parts 3 --needed 2 --out parts");
    run_ok(vault, &split);

    let (cluster, cluster_dir) = start_cluster().await;
    let mut addresses = json!({});
    for (name, scheme) in KEYS {
        let key = cluster.create_key_of(name, scheme).await.expect("a key").public;
        for chain in ["bitcoin:regtest", "ethereum:31337", "solana:localnet", "tron:nile"] {
            let at = |path: &str| key.address(chain, &path.parse().expect("a path")).ok();
            addresses[chain][name] = json!([at("m/0"), at("m/1/99999")]);
        }
    }
    fs::write(vault.join("addresses.json"), addresses.to_string()).expect("written");
    let sample = cluster.made().sample.clone();
    cluster.install(&sample).await.expect("the policy");
    let back_up = |node: u16, folder: &str| {
        let line = format!("backup create --config node-{node}/node.toml --recipient {recipient}");
        let line = format!("{line} --out {}", vault.join(folder).display());
        let made = run_ok(cluster.layout().root(), &line);
        let mut files = made["backups"].as_array().expect("a list").iter();
        let file = files.find(|it| it["key"] == "hot").expect("the key");
        file["file"].as_str().expect("a path").to_owned()
    };
    let old = [back_up(1, "old-1"), back_up(2, "old-2")];
    let people: Vec<&str> = sample.people.iter().map(|person| person.id.as_str()).collect();
    let refreshed = cluster.reshare(&["hot"], &Change::default(), &people).await.expect("an end");
    assert!(refreshed.is_done(), "{}", refreshed.why());
    let mut new = String::new();
    for node in [2, 3] {
        // A node may store its new share a moment after the order has ended.
        quorate_testkit::wait::eventually("the node has the new share", || {
            new = back_up(node, &format!("new-{node}"));
            new.contains("hot-e1.")
        })
        .await;
        back_up(node, "backups");
    }
    drop(cluster);
    cluster_dir.close().expect("the cluster is deleted");

    let parts = "--part parts/part-1.txt --part parts/part-3.txt";
    let wallet = format!("{parts} --key hot --chain solana:localnet --path m/0");
    assert_refused(vault, &format!("old-1 new-3 {wallet}"), 8, "different epochs");
    let mixed = format!("{} {new} {parts} --word-list english.txt", old[0]);
    assert_script_refuses(&python, vault, &mixed, "different epochs");
    // An older epoch is the same key.
    let older = run_ok(vault, &format!("backup recover old-1 old-2 new-3 {wallet} --dry-run"));
    assert_eq!(
        (&older["epoch"], &older["address"]),
        (&json!(0), &addresses["solana:localnet"]["hot"][0])
    );

    let anvil = Anvil::start(&anvil, &vault.join("anvil.log")).await.expect("anvil");
    let checks = format!("bitcoin ethereum tron solana script -- {parts}");
    assert_checks_pass(&python, vault, &checks, anvil.url());
    assert_checks_pass(&python, vault, &format!("script -- --recovery-key {key_file}"), "");
}

#[test]
#[ignore = "slow: decrypts backups many times"]
fn the_script_and_the_cli_agree_on_the_oldest_archive() {
    let Some(python) = python() else { return };
    let dir = released_backups();
    assert_checks_pass(&python, dir.path(), &format!("script -- {ARCHIVED_KEYS}"), "");
}

#[test]
#[ignore = "slow: decrypts backups many times"]
fn bad_backups_and_recovery_keys_are_named_and_nothing_is_written() {
    let Some(python) = python() else { return };
    let dir = released_backups();
    let dir = dir.path();
    let [one, two] = [1, 2].map(|node| format!("backups/eth-hot-e0.0-node{node}.backup"));
    let text = fs::read_to_string(dir.join(&two)).expect("a backup");
    let write = |name: &str, text: &str| fs::write(dir.join(name), text).expect("written");
    // This character encodes a part of the chain code, which only the signature covers.
    let at = text.find("package = ").expect("the field") + 14 + 120;
    let other = if &text[at..=at] == "A" { "B" } else { "A" };
    write("changed.backup", &format!("{}{other}{}", &text[..at], &text[at + 1..]));
    write("cut.backup", &text[..text.len() / 2]);
    write("copy.backup", &text);
    write("mailed.backup", &format!("\u{feff}{}\r\n", text.replace('\n', " \r\n")));
    for key in ["rk1", "rk3"] {
        run_ok(
            dir,
            &format!("backup split --recovery-key {key}.key --parts 2 --needed 2 --out {key}"),
        );
    }
    let page = fs::read_to_string(dir.join("rk1/part-2.txt")).expect("a part");
    let (start, last) = page.trim_end().rsplit_once(' ').expect("words");
    write("mistyped.txt", &format!("{start} {}", if last == "zoo" { "zone" } else { "zoo" }));

    let wallet = "--chain ethereum:1 --path m/0/5";
    let with_part =
        |part: &str| format!("{one} {two} --recovery-key rk2.key --part rk1/part-1.txt{part}");
    for (options, code, cause, in_script) in [
        (format!("{one} {ARCHIVED_KEYS}"), 3, "too few backups", "too few backups"),
        (format!("{two} copy.backup {ARCHIVED_KEYS}"), 3, "1 of 2 needed", "1 of 2"),
        (
            format!("{one} backups/tap-e0.0-node2.backup {ARCHIVED_KEYS}"),
            3,
            "different keys",
            "different keys",
        ),
        (
            format!("{one} changed.backup {ARCHIVED_KEYS}"),
            10,
            "changed.backup: the file was changed",
            "was changed",
        ),
        (
            format!("{one} cut.backup {ARCHIVED_KEYS}"),
            3,
            "cut.backup: not a backup file",
            "cut.backup is damaged",
        ),
        (
            format!("{one} {two} --recovery-key rk1.key"),
            7,
            "not made for recovery key",
            "another recovery key",
        ),
        (with_part(""), 3, "2 are needed", "too few parts"),
        (with_part(" --part rk3/part-2.txt"), 3, "another recovery key", "different recovery keys"),
        (with_part(" --part mistyped.txt"), 3, "mistyped.txt: word 36 is wrong", "wrong word"),
    ] {
        assert_refused(dir, &format!("{options} {wallet}"), code, cause);
        assert_script_refuses(
            &python,
            dir,
            &format!("{options} --word-list english.txt"),
            in_script,
        );
    }
    let good = format!("{one} {two} {ARCHIVED_KEYS}");
    for (options, code, cause) in [
        (format!("{wallet} --key cold"), 3, "no backup is of key cold"),
        (
            format!("{wallet} --expect-address 0x{}", "77".repeat(20)),
            11,
            "not an address of this wallet",
        ),
        (format!("{wallet} --children m/1/*"), 2, "such as m/1/0-99999"),
        ("--chain solana:mainnet --path m".to_owned(), 3, "scheme is ecdsa"),
    ] {
        assert_refused(dir, &format!("{good} {options}"), code, cause);
    }

    let recover = |files: &str| {
        run_json(dir, &format!("backup recover {files} {ARCHIVED_KEYS} {wallet} --out keys"))
    };
    let output = recover(&format!("{one} cut.backup mailed.backup"));
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("skipped cut.backup") && said.contains("WARNING"), "{said}");
    let address = ok(&output)["address"].as_str().expect("an address").to_lowercase();
    let keystore = fs::read(dir.join("keys/main.json")).expect("a keystore file");
    assert_eq!(recover(&format!("{one} {two}")).status.code(), Some(3), "the directory exists");
    assert_eq!(fs::read(dir.join("keys/main.json")).expect("it is kept"), keystore);
    let line =
        format!("backup recover {good} {wallet} --expect-address {address} --dry-run --out dry");
    assert_eq!(run_ok(dir, &line)["dir"], Value::Null);
    assert!(!dir.join("dry").exists());
}

#[test]
fn a_secret_that_is_passed_as_an_export_is_not_quoted() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    run_ok(dir.path(), "backup keygen --out recovery.key");
    fs::write(dir.path().join("secret"), format!("73519046{}", "a".repeat(56))).expect("written");
    let options = "--export secret --recovery-key recovery.key --chain ethereum:1 --path m";
    let said =
        format!("{:?}", run_json(dir.path(), &format!("backup recover {options} --dry-run")));
    assert!(said.contains("not a key export") && !said.contains("7351"), "{said}");
}

#[test]
#[ignore = "slow: decrypts backups many times"]
fn deposit_addresses_never_narrow_the_range_of_the_change_branch() {
    let dir = released_backups();
    let backups = "backups/tap-e0.0-node1.backup backups/tap-e0.0-node2.backup";
    let line = format!("backup recover {backups} {ARCHIVED_KEYS} --chain bitcoin:mainnet --path m");
    for (children, range) in [
        ("20-29", [0, 49_999]),
        ("30-39 --max-change-index 70000", [0, 70_000]),
        ("50000-50009", [0, 50_009]),
        ("1000000-1000009", [10, 1_000_009]),
    ] {
        let line = format!("{line} --children m/1/{children} --out out-{}", range[1]);
        let output = run(dir.path(), &line);
        let is_partial = String::from_utf8_lossy(&output.stdout).contains("in another run");
        assert!(output.status.success() && is_partial == (range[0] > 0), "{output:?}");
        let text = fs::read(dir.path().join(format!("out-{}/descriptors.json", range[1])))
            .expect("a file");
        let requests: Vec<Value> = serde_json::from_slice(&text).expect("JSON");
        let is_change = |it: &&Value| it["desc"].as_str().is_some_and(|it| it.contains("/1/*"));
        let ranges: Vec<_> = requests.iter().filter(is_change).map(|it| &it["range"]).collect();
        assert_eq!(ranges, [&json!(range)], "{children}");
    }
}

#[test]
#[ignore = "slow: decrypts backups many times"]
fn the_highest_change_bound_recovers_all_change_of_a_wallet_without_one() {
    let dir = released_backups();
    let backups = "backups/tap-e0.0-node1.backup backups/tap-e0.0-node2.backup";
    let line = format!(
        "backup recover {backups} {ARCHIVED_KEYS} --chain bitcoin:mainnet --path m/5 \
         --max-change-index 999999 --out out"
    );
    let output = run(dir.path(), &line);
    assert!(output.status.success(), "{output:?}");

    let text = fs::read_to_string(dir.path().join("out/descriptors.json")).expect("a file");
    let requests: Vec<Value> = serde_json::from_str(&text).expect("JSON");
    let range_of = |end: String| {
        let has_end = |it: &&Value| it["desc"].as_str().is_some_and(|it| it.contains(&end));
        requests.iter().find(has_end).map(|it| it["range"].clone())
    };
    for branch in ["/5", "/5/0", "/5/1"] {
        assert_eq!(range_of(format!("{branch}/*)")), Some(json!([0, 999_999])), "{branch}");
        assert_eq!(range_of(format!("{branch}/1000000)")), Some(Value::Null), "{branch}");
    }
}

#[test]
#[ignore = "slow: decrypts backups many times"]
fn a_bad_list_of_solana_balances_is_refused_whole() {
    let dir = released_backups();
    let dir = dir.path();
    let backups = "backups/hot-e2.1-node1.backup backups/hot-e2.1-node2.backup";
    let wallet = format!("{backups} {ARCHIVED_KEYS} --chain solana:mainnet --path m");
    let found = run_ok(dir, &format!("backup recover {wallet} --dry-run"));
    let main = found["address"].as_str().expect("an address");
    // The public keys of the scalars 7 and 8.
    let other = "DQkurkeUr1yjS59aHLwwk68JBymnGN6yNjUuTvyw5m28".to_owned();
    let mint = "DAUCFTe4go1Uu57pzyohYNH4SqAcUVWprFdhKFMJ1rvk";
    let (off_curve, mixed_order) = (other.replace("m28", "m2a"), other.replace("m28", "m2d"));
    let token = format!("{main},5,{mint},6,spl-token");
    let sweep = format!("{wallet} --balances balances.csv --blockhash {other} --to");
    for (rows, options, cause) in [
        (format!("{main},1.5"), other.clone(), "line 2: amount"),
        (format!("{main},1,500,000"), other.clone(), "line 2: mint"),
        (format!("{main},5,{other},6"), other.clone(), "line 2: program"),
        (format!("{main},5000"), other.clone(), "too low"),
        (format!("{other},9000000"), other.clone(), "not an address of this wallet"),
        (format!("{token}\n{token}"), other.clone(), "line 3: an earlier row"),
        (
            format!("{token}\n{main},9000000"),
            other.clone(),
            "line 3: the main address needs its SOL",
        ),
        (
            format!("{token}\n{main},9000000"),
            format!("{other} --nonce-account {other}"),
            "only one",
        ),
        (String::new(), other.clone(), "no balances"),
        (token.clone(), main.to_owned(), "--to is an address of the wallet"),
        (token.clone(), other[..30].to_owned(), "--to is not a"),
        (token.clone(), format!("solana:{other}?amount=1"), "--to is a link that asks"),
        (token.clone(), format!("solana:{main}"), "--to is an address of the wallet"),
        (token.clone(), mint.to_owned(), "--to is the mint"),
        (token.clone(), mixed_order, "no key can sign"),
        (token.clone(), "1".repeat(32) + " --allow-program-address", "are lost"),
        (token.clone(), "TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA".to_owned(), "are lost"),
        (token, off_curve.clone(), "no key can sign"),
    ] {
        let text = format!("address,amount,mint,decimals,program\n{rows}\n");
        fs::write(dir.join("balances.csv"), text).expect("written");
        assert_refused(dir, &format!("{sweep} {options}"), 3, cause);
    }
    run_ok(dir, &format!("backup recover {sweep} {off_curve} --allow-program-address --dry-run"));
    assert_refused(
        dir,
        &format!("{wallet} --message-file balances.csv"),
        3,
        "not a Solana message",
    );
}
