//! Safety checks of the seal and device subcommands: when run as root in a service's directory, and
//! when seals share a secret.

use std::{
    fs,
    os::unix::fs::{MetadataExt as _, chown, symlink},
    process::Command,
};

use serde_json::json;

use super::{
    NODE, SPARE, decrypted, has_credentials,
    rig::{PIN, Rig, SOFTHSM, TOKEN, has, has_softhsm},
};
use crate::durable::can_trace;

const OTHER_USER: u32 = 54321;

fn is_root() -> bool {
    has(rustix::process::geteuid().is_root(), "root", "run the tests as root")
}

fn add_token(rig: &Rig, seal: &str, key: &str) {
    rig.configure(1, &format!("[seal.{seal}]\n{}", rig.token_keys(SOFTHSM, key)));
    rig.ok(&format!("node seal add {seal} {NODE}"));
}

#[test]
fn no_link_in_the_folder_of_a_store_is_written_through() {
    let (rig, _cluster, _dir) = Rig::new();
    rig.configure(1, SPARE);
    // As on an installed host: root owns the configuration directory, and the store has its own.
    fs::create_dir(rig.path("c/state")).expect("a folder");
    fs::rename(rig.path("c/node-1/node.db"), rig.path("c/state/node.db")).expect("the store");
    rig.replace("c/node-1/node.toml", "\"node.db\"", "\"../state/node.db\"");
    let (add, lock) = (format!("node seal add spare {NODE}"), rig.path("c/state/node.db.lock"));
    symlink(rig.path("made"), &lock).expect("a link");
    let (code, answer) = rig.run(&add);
    assert!(code != 0 && answer.to_string().contains("node.db.lock"), "{answer}");
    assert!(!rig.path("made").exists());
    fs::remove_file(&lock).expect("the link");

    let entries = rig.path("c/state/node-db.entries");
    fs::create_dir(rig.path("elsewhere")).expect("a folder");
    symlink(rig.path("elsewhere"), &entries).expect("a link");
    let owner = is_root().then_some(OTHER_USER);
    chown(rig.path("c/state"), owner, None).expect("an owner");
    assert!(rig.ok(&add)["unrecorded"].is_string());
    assert_eq!(fs::read_dir(rig.path("elsewhere")).expect("a folder").count(), 0);
    let owner_of = |name: &str| rig.path(name).metadata().expect("it is there").uid();
    assert_eq!(owner_of("c/state/node.db.lock"), owner_of("c/state"));

    if !has_softhsm() {
        return;
    }
    rig.make_token(TOKEN);
    add_token(&rig, "hsm", "one");
    let files = fs::read_dir(rig.path("c/state")).expect("a folder");
    let mut files = files.map(|file| file.expect("a file").path());
    let notes = files.find(|path| path.extension().is_some_and(|end| end == "tries"));
    let notes = notes.expect("the record of PIN attempts");
    assert_eq!(notes.metadata().expect("a file").uid(), owner_of("c/state"));
    rig.write("other", "another's");
    for is_hard in [false, true] {
        fs::remove_file(&notes).expect("it was there");
        let linked = if is_hard {
            fs::hard_link(rig.path("other"), &notes)
        } else {
            symlink(rig.path("other"), &notes)
        };
        linked.expect("a link");
        assert_eq!(rig.cause("hsm"), "file");
        rig.fails(&format!("node seal test hsm --retry-pin {NODE}"), 3, "is a link");
        assert_eq!(rig.text("other"), "another's");
        assert_eq!(owner_of("other"), owner_of("hsm.pin"));
    }
}

#[test]
fn a_device_that_another_user_names_is_not_opened() {
    if !has_softhsm() || !is_root() {
        return;
    }
    let (rig, _cluster, _dir) = Rig::new();
    rig.make_token(TOKEN);
    rig.write("c/hsm.toml", format!("[device]\n{}", rig.token_keys(SOFTHSM, "tls")));
    rig.ok("setup device import coordinator/tls.key --device hsm.toml --out kept");
    fs::rename(rig.path("c/kept"), rig.path("c/coordinator/tls.key")).expect("renamed");
    for file in ["c/hsm.toml", "c/coordinator/tls.key"] {
        chown(rig.path(file), Some(OTHER_USER), None).expect("an owner");
    }
    for (line, code) in [
        ("setup device test coordinator/tls.key", 3),
        ("setup device test coordinator/tls.key --retry-pin", 3),
        ("setup device keygen --device hsm.toml --out new.key", 3),
        ("coordinator run --stop-on-eof --config coordinator/coordinator.toml", 1),
    ] {
        rig.fails(line, code, &format!("as that user: sudo -u '#{OTHER_USER}'"));
    }
    rig.ok("check-config coordinator/coordinator.toml");
    rig.ok("cert rotate coordinator");
}

#[test]
fn removing_a_seal_warns_if_another_shares_its_secret() {
    let (rig, _cluster, _dir) = Rig::new();
    let table =
        |name: &str, file: &str| format!("[seal.{name}]\nkind = \"key-file\"\npath = \"{file}\"\n");
    let remove = |name: &str, says: &str| {
        let mut command = Command::new(rig.path("quorate"));
        command.args(format!("node seal remove {name} --yes {NODE}").split(' '));
        let output = command.current_dir(rig.path("c")).output().expect("it runs");
        assert!(String::from_utf8_lossy(&output.stdout).contains(says), "{output:?}");
    };
    for (name, file) in [("twin", "../node-1/store.key"), ("own", "own.key"), ("gone", "store.key")]
    {
        rig.configure(1, &table(name, file));
        rig.ok(&format!("node seal add {name} {NODE}"));
    }
    remove("own", "destroy its secret");
    rig.replace("c/node-1/node.toml", &table("gone", "store.key"), "");
    remove("gone", "does not show whether seal twin or unlock uses");
    remove("unlock", "keep its secret: seal twin uses it");

    if has_softhsm() {
        rig.make_token(TOKEN);
        for (seal, key) in [("a", "one"), ("b", "one"), ("c", "two")] {
            add_token(&rig, seal, key);
        }
        let removed = rig.ok(&format!("node seal remove a --yes {NODE}"));
        assert_eq!(removed["shared_with"], json!(["b"]));
        assert_eq!(removed["maybe_shared_with"], json!([]));
    }
}

#[test]
fn a_new_credential_is_not_confused_with_the_one_passed_by_systemd() {
    let (rig, _cluster, _dir) = Rig::new();
    let table = |name: &str| {
        format!(
            "[seal.{name}]\nkind = \"systemd-creds\"\npath = \"{name}.cred\"\nwith_key = \"host\"\n"
        )
    };
    rig.configure(2, &(table("old") + &table("new")));
    rig.fails("check-config node-2/node.toml", 11, "both have the credential quorate-seal");
    if !has_credentials() {
        return;
    }
    rig.configure(1, &table("old"));
    rig.ok(&format!("node seal add old {NODE}"));
    fs::create_dir(rig.path("handed")).expect("a folder");
    rig.write("handed/quorate-seal", decrypted(&rig, "c/node-1/old.cred"));
    rig.replace("c/node-1/node.toml", &table("old"), &table("new"));
    let add = || {
        let mut command = rig.command(&format!("node seal add new {NODE}"));
        command.env("CREDENTIALS_DIRECTORY", rig.path("handed"));
        command.output().expect("it runs")
    };
    let refused = add();
    assert!(
        String::from_utf8_lossy(&refused.stdout).contains("that is not the one in"),
        "{refused:?}"
    );
    rig.write("handed/quorate-seal", decrypted(&rig, "c/node-1/new.cred"));
    assert!(add().status.success());
    rig.ok(&format!("node seal test new {NODE}"));
}

#[test]
fn pin_failures_are_tracked_per_token_even_with_equal_labels() {
    if !has_softhsm() {
        return;
    }
    let (rig, _cluster, _dir) = Rig::new();
    let mv = |from: &str, to: &str| fs::rename(rig.path(from), rig.path(to)).expect("a folder");
    let run = |says: &str| {
        rig.write("hsm.pin", "000000");
        let (_, answer) = rig.run(&format!("node seal test first {NODE}"));
        assert!(answer["seals"][0]["error"].to_string().contains(says), "{answer}");
        rig.write("hsm.pin", PIN);
    };
    rig.make_token(TOKEN);
    add_token(&rig, "first", "one");
    run("refuses the PIN");
    mv("tokens", "first");
    rig.make_token(TOKEN);
    run("refuses the PIN");
    add_token(&rig, "second", "one");
    mv("tokens", "second");
    mv("first", "tokens");
    run("has refused the PIN");
}

#[test]
fn seal_and_device_subcommands_disable_core_dumps() {
    if !can_trace() {
        return;
    }
    let (rig, _cluster, _dir) = Rig::new();
    for line in
        [format!("node seal test {NODE}"), "setup device test client/initiator.key".to_owned()]
    {
        let mut command = Command::new("strace");
        command.args(["-f", "-e", "trace=prctl"]).arg(rig.path("quorate"));
        let traced = command.args(line.split(' ')).current_dir(rig.path("c")).output();
        let calls = String::from_utf8_lossy(&traced.expect("strace").stderr).into_owned();
        assert!(calls.contains("PR_SET_DUMPABLE"), "{line}: {calls}");
    }
}
