//! Creating, verifying and restoring backups, and rejecting invalid backup files.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use serde_json::Value;

use quorate_client::ceremony::Change;

use crate::{
    verbs::{run_json, run_ok},
    world::{TestCluster, WALLET, start_cluster},
};

/// Runs a subcommand that must fail. Returns its error code and message.
fn refused(dir: &Path, line: &str) -> (String, String) {
    let output = run_json(dir, line);
    assert!(!output.status.success(), "{line} must fail");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let told: Value = serde_json::from_str(&text).expect("one JSON object");
    let field = |name: &str| told["error"][name].as_str().expect("text").to_owned();
    assert!(!field("hint").is_empty(), "the error has no hint: {text}");
    (field("code"), field("message"))
}

/// The command line that restores node 1 from a backup file.
fn restore_line(file: &Path, flags: &str) -> String {
    format!("backup restore {} --config node-1/node.toml {flags}", file.display())
}

fn text(path: &Path) -> String {
    std::fs::read_to_string(path).expect("a file")
}

/// Writes a copy of a file with one change.
fn changed(path: &Path, name: &str, from: &str, to: &str) -> PathBuf {
    let old = text(path);
    let new = old.replacen(from, to, 1);
    assert_ne!(old, new, "{from} is there");
    let copy = path.with_file_name(name);
    std::fs::write(&copy, new).expect("a new file");
    copy
}

fn path(path: &Path) -> &str {
    path.to_str().expect("a path in UTF-8")
}

#[tokio::test(flavor = "multi_thread")]
async fn a83_a_backup_verifies_without_decryption_and_needs_its_recovery_key() {
    let (mut cluster, _dir) = start_cluster().await;
    cluster.create_key("hot").await.expect("a key");
    cluster.create_key_of("tap", "bip340").await.expect("a key");
    let dir = cluster.layout().root().to_owned();
    std::fs::write(dir.join("pass"), "correct horse\n").expect("a file");
    std::fs::write(dir.join("wrong"), "battery staple\n").expect("a file");
    for file in ["pass", "wrong"] {
        let private = std::os::unix::fs::PermissionsExt::from_mode(0o600);
        std::fs::set_permissions(dir.join(file), private).expect("chmod");
    }

    // Recovery keys of an operator, an auditor and an unrelated party.
    let keygen = |flags: &str| {
        let told = run_ok(&dir, &format!("backup keygen {flags}"));
        told["recovery_key"].as_str().expect("hex").to_owned()
    };
    let mine = keygen("--out mine.key --passphrase-file pass");
    let second = keygen("--out second.key");
    keygen("--out strange.key");
    run_ok(&dir, "backup split --recovery-key second.key --parts 3 --needed 2 --out parts");

    // Backups are created while the nodes run.
    let made: Vec<Vec<PathBuf>> = (1..=2)
        .map(|node| {
            let create = format!("backup create --config node-{node}/node.toml --out backups");
            let told = run_ok(&dir, &format!("{create} --recipient {mine} --recipient {second}"));
            let rows = told["backups"].as_array().expect("a list").clone();
            assert_eq!(rows.len(), 2, "one file per key");
            rows.iter().map(|row| dir.join(row["file"].as_str().expect("a path"))).collect()
        })
        .collect();
    let hot = made[0].iter().find(|p| path(p).contains("/hot-")).expect("a backup of hot").clone();
    let tap = made[0].iter().find(|p| path(p).contains("/tap-")).expect("a backup of tap").clone();

    // A peer or auditor can verify all of them, against the cluster or a saved public key package.
    let all = Vec::from_iter(made.iter().flatten().map(|file| path(file))).join(" ");
    let verified = run_ok(&dir, &format!("backup verify {all}"));
    assert_eq!(verified["backups"].as_array().map(Vec::len), Some(4));
    // A later backup into the same directory. A directory argument selects the newest backup of
    // each key and skips tampered files.
    let names = |told: &Value| -> BTreeSet<String> {
        let rows = told["backups"].as_array().expect("a list").iter();
        let files = rows.filter_map(|row| row["file"].as_str());
        files.map(str::to_owned).collect()
    };
    let create = format!("backup create --config node-1/node.toml --recipient {second}");
    let tonight = names(&run_ok(&dir, &format!("{create} --out backups")));
    let later = changed(&hot, "forged.backup", "epoch = 0", "epoch = 9");
    let folder = names(&run_ok(&dir, "backup verify backups"));
    assert_eq!(folder.len(), 4, "two keys of two nodes: {folder:?}");
    assert!(folder.is_superset(&tonight), "{folder:?}");
    let restore = restore_line(Path::new("backups"), "--dry-run --recovery-key second.key");
    assert_eq!(names(&run_ok(&dir, &restore)), tonight);
    std::fs::remove_file(later).expect("it was there");

    run_ok(&dir, "key show hot --package hot.package");
    let verify = |file: &Path, package: &str| {
        refused(&dir, &format!("backup verify {} --package {package}", path(file)))
    };
    run_ok(&dir, &format!("backup verify {} --package hot.package", path(&hot)));
    assert_eq!(verify(&tap, "hot.package").0, "invalid", "another key");

    // Any change to the plaintext or the ciphertext is detected, as is a file of another node or
    // cluster.
    let epoch = changed(&hot, "epoch.backup", "epoch = 0", "epoch = 7");
    assert_eq!(verify(&epoch, "hot.package").0, "security");
    let share = text(&hot).split_once("share = \"\"\"\n").expect("a share").1[..40].to_owned();
    let swapped: String = share.chars().rev().collect();
    let share = changed(&hot, "share.backup", &share, &swapped);
    assert_eq!(verify(&share, "hot.package").0, "security");
    let node = changed(&hot, "node.backup", "node = 1", "node = 2");
    let (code, message) = verify(&node, "hot.package");
    assert_eq!(code, "invalid", "{message}");
    let spaces = changed(&hot, "spaces.backup", "epoch = 0", "epoch  = 0");
    let (_, message) = verify(&spaces, "hot.package");
    assert!(message.contains("not a backup file"), "{message}");
    let cut = dir.join("cut.backup");
    std::fs::write(&cut, &text(&hot)[..2000]).expect("a new file");
    assert_eq!(verify(&cut, "hot.package").0, "invalid");
    let foreign = text(&dir.join("cluster.toml")).replacen(cluster.id(), "c-other", 1);
    std::fs::write(dir.join("other.toml"), foreign).expect("a new file");
    let (_, message) =
        refused(&dir, &format!("backup verify {} --offline --cluster other.toml", path(&hot)));
    assert!(message.contains("belongs to cluster"), "{message}");

    // Decryption fails with a wrong key, a wrong passphrase, too few parts or a mistyped part.
    let fails = |file: &Path, flags: &str| refused(&dir, &restore_line(file, flags));
    assert_eq!(fails(&hot, "--recovery-key strange.key").0, "not-authorised");
    let (code, message) = fails(&hot, "--recovery-key mine.key --passphrase-file wrong");
    assert_eq!(code, "not-authorised");
    assert!(message.contains("passphrase"), "{message}");
    assert_eq!(fails(&hot, "--recovery-key mine.key").0, "not-authorised");
    let (_, message) = fails(&hot, "--part parts/part-1.txt");
    assert!(message.contains("1 different parts given, 2 are needed"), "{message}");
    let page = text(&dir.join("parts/part-2.txt"));
    let word = page.lines().last().and_then(|l| l.split(' ').rfind(|w| !w.is_empty()));
    let word = word.expect("the last word");
    let at = page.rfind(word).expect("it is there");
    let other = if word == "zoo" { "zone" } else { "zoo" };
    std::fs::write(dir.join("typo.txt"), format!("{}{other}\n", &page[..at])).expect("a new file");
    let (_, message) = fails(&hot, "--part parts/part-1.txt --part typo.txt");
    assert!(message.contains(&format!("word 36 is wrong; it should be \"{word}\"")), "{message}");
    let (_, message) = fails(&made[1][0], "--recovery-key second.key");
    assert!(message.contains("of node 2"), "{message}");

    // An existing store is never overwritten. Once it is deleted, the node is restored with the
    // same identity and share.
    let parts = "--part parts/part-3.txt --part parts/part-1.txt";
    let (_, message) = fails(&hot, parts);
    assert!(message.contains("exists"), "{message}");
    cluster.crash_node(1).expect("the process was running");
    for file in ["node.db", "node.db-wal", "node.db-shm"] {
        let _absent = std::fs::remove_file(dir.join("node-1").join(file));
    }
    let both = restore_line(&hot, &format!("{parts} {}", path(&tap)));
    run_ok(&dir, &format!("{both} --dry-run"));
    assert!(!dir.join("node-1/node.db").exists(), "nothing was written");
    run_ok(&dir, &both);
    cluster.start_node(1).expect("it starts");
    cluster.connected(3).await.expect("the node reconnects");
    let again = run_ok(&dir, &format!("{create} --out again"));
    assert_eq!(again["backups"][0]["node"], 1);
}

/// Two recovery keys, each split 2-of-3, and backups of nodes 1 and 2 for the first key.
struct Backups {
    dir: PathBuf,
    hot: [PathBuf; 2],
}

impl Backups {
    fn make(dir: &Path) -> Self {
        let mut public = String::new();
        for name in ["mine", "other"] {
            let file = format!("{name}.key");
            let told = run_ok(dir, &format!("backup keygen --out {file}"));
            if name == "mine" {
                told["recovery_key"].as_str().expect("hex").clone_into(&mut public);
            }
            run_ok(
                dir,
                &format!("backup split --recovery-key {file} --parts 3 --needed 2 --out {name}"),
            );
        }
        let hot = ["1", "2"].map(|node| {
            let create = format!("backup create --config node-{node}/node.toml --out backups");
            let told = run_ok(dir, &format!("{create} --recipient {public}"));
            dir.join(told["backups"][0]["file"].as_str().expect("a path"))
        });
        Self { dir: dir.to_owned(), hot }
    }

    fn restore(&self, file: &Path, flags: &str) -> (String, String) {
        refused(&self.dir, &restore_line(file, flags))
    }
}

/// Returns the text between two markers.
fn between(text: &str, from: &str, to: &str) -> String {
    let (_, rest) = text.split_once(from).expect("the beginning");
    rest.split_once(to).expect("the end").0.to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn swapped_mismatched_and_outdated_backups_restore_no_usable_share() {
    let mut world = TestCluster::new(1_000_000_000, 1_000_000_000).await;
    let dir = world.cluster.layout().root().to_owned();
    let backups = Backups::make(&dir);
    let [one, two] = &backups.hot;
    let public_key = run_ok(&dir, "key show hot")["public_key"].clone();
    let parts = |first: &str, second: &str| format!("--part {first} --part {second}");
    let right = parts("mine/part-1.txt", "mine/part-3.txt");

    // Node 2's share in node 1's file: the attacker cannot forge node 1's signature.
    let share = |file: &Path| between(&text(file), "share = \"\"\"\n", "\"\"\"");
    let swapped = changed(one, "swapped.backup", &share(one), &share(two));
    let (code, message) = backups.restore(&swapped, &right);
    assert_eq!(code, "security", "{message}");
    assert!(message.contains("was changed after node 1 signed it"), "{message}");
    let (code, message) = backups.restore(two, &right);
    assert_eq!(code, "invalid", "{message}");
    assert!(message.contains("is a backup of node 2"), "{message}");

    // Parts of another recovery key, parts of two keys, the same part twice.
    let (code, message) = backups.restore(one, &parts("other/part-1.txt", "other/part-2.txt"));
    assert_eq!(code, "not-authorised", "{message}");
    assert!(message.contains("was not made for recovery key"), "{message}");
    let (code, message) = backups.restore(one, &parts("mine/part-1.txt", "other/part-2.txt"));
    assert_eq!(code, "invalid", "{message}");
    let (code, message) = backups.restore(one, &parts("mine/part-1.txt", "mine/part-1.txt"));
    assert_eq!(code, "invalid", "{message}");

    // After a refresh, the backup belongs to a superseded epoch.
    let change = Change::default();
    let ended = world.cluster.reshare(&[WALLET], &change, &["alice"]);
    let ended = ended.await.expect("an order");
    assert!(ended.is_done(), "{}", ended.why());
    for line in [format!("backup verify {}", path(one)), restore_line(one, &right)] {
        let (code, message) = refused(&dir, &line);
        assert_eq!(code, "conflict", "{message}");
        assert!(
            message.contains("epoch 0 attempt 0; the key is at epoch 1 attempt 1"),
            "{message}"
        );
    }

    // An offline restore accepts the outdated share, but the node never signs with it: it learns of
    // the newer epoch from its peers.
    world.cluster.crash_node(1).expect("the process was running");
    world.cluster.lose_store(1).expect("its disk is gone");
    run_ok(&dir, &restore_line(one, &format!("--offline {right}")));
    world.cluster.start_node(1).expect("it starts");
    world.cluster.connected(3).await.expect("the node reconnects");
    world.pay_eventually().await;
    let shown = run_ok(&dir, "key show hot");
    assert_eq!((&shown["public_key"], &shown["epoch"]), (&public_key, &Value::from(1)));
    let active = shown["nodes"].as_array().expect("a list");
    assert!(!active.contains(&Value::from(1)), "an outdated share must not be active: {shown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_loads_the_newest_records_file_of_all_its_folders() {
    let mut world = TestCluster::new(1_000_000_000, 1_000_000).await;
    let root = world.cluster.layout().root().to_owned();
    let run = |line: &str| run_ok(&root, line);
    world.cluster.create_key("cold").await.expect("a key");
    let keygen = run("backup keygen --out recovery.key");
    let recipient = keygen["recovery_key"].as_str().expect("a key");
    let create = format!("backup create --config node-1/node.toml --recipient {recipient}");
    run(&format!("{create} --key cold --out day1"));
    run(&format!("{create} --key hot --out day2"));
    world.cluster.crash_node(1).expect("the process was running");
    world.cluster.lose_store(1).expect("deleted");
    let restored = run(
        "backup restore day1 day2 --recovery-key recovery.key --offline --config node-1/node.toml",
    );
    assert!(restored["records"].to_string().contains("day2/"), "{restored}");
}
