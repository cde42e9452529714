//! Seals of kind `program`, with scripts that work and scripts that do not.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path, process::Command};

use base64::{Engine as _, engine::general_purpose::STANDARD_NO_PAD};
use quorate_testkit::wait::eventually_blocking;
use rustix::process::{Pid, Signal, kill_process};

use super::{NODE, rig::Rig, stored};

const CONFIG: &str = "c/node-1/node.toml";
const STORE: &str = "c/node-1/node.db";

/// The seal program. It defines a reversible `cipher`, and runs the test's current `behaviour`.
const SCRIPT: &str = r#"#!/bin/sh
cd "${0%/*}"
operation=$1
cipher() {
  case $operation in
  wrap) tr '\000-\377' '\001-\377\000' ;;
  unwrap) tr '\001-\377\000' '\000-\377' ;;
  esac
}
. ./behaviour
"#;

/// Prints the key from stdin to both streams in several encodings, and fails.
const LEAK: &str = "cat >key; leak() { cat key; base64 key; od -An -v -tx1 key | tr -d ' \\n'; }
    leak; leak >&2; echo chatter >&2; exit 9";

/// Configures the seal `kms` for node 1, with a program that works.
fn configure(rig: &Rig, more: &str) {
    // Another process writes the script, for the reason given in `Rig::new`.
    let written = Command::new("sh")
        .args(["-c", "printf %s \"$0\" >kms && chmod 755 kms", SCRIPT])
        .current_dir(rig.path(""))
        .status();
    assert!(written.expect("a shell").success());
    rig.write("behaviour", "cipher");

    let program = rig.path("kms");
    let table = format!("[seal.kms]\nkind = \"program\"\nprogram = \"{}\"\n", program.display());
    rig.configure(1, &format!("{table}timeout = \"1m\"\n{more}"));
}

fn add() -> String {
    format!("node seal add kms {NODE}")
}

/// Runs a command that fails, and checks that it prints nothing that [`LEAK`] has printed.
#[track_caller]
fn assert_fails_without_leak(rig: &Rig, line: &str) {
    let output = rig.command(line).output().expect("it runs");
    let printed = [output.stdout, output.stderr].concat();
    let text = String::from_utf8_lossy(&printed);
    assert!(!output.status.success() && text.contains("failed (exit status: 9)"), "{text}");

    let key = fs::read(rig.path("key")).expect("the program has saved it");
    assert_eq!(key.len(), 32);
    assert!(!printed.windows(key.len()).any(|part| part == key));
    for leaked in [&hex::encode(&key), &STANDARD_NO_PAD.encode(&key), "chatter"] {
        assert!(!text.contains(leaked), "{text}");
    }
}

/// Waits until the process whose id is in the file `pid` has ended.
fn await_end(rig: &Rig) {
    let pid: u32 = rig.text("pid").trim().parse().expect("a process id");
    eventually_blocking("the end of the child", || {
        !Path::new(&format!("/proc/{pid}/exe")).exists()
    });
}

#[test]
fn a_faulty_program_adds_no_seal() {
    let (rig, _cluster, _dir) = Rig::new();
    configure(&rig, "");
    let store = fs::read(rig.path(STORE)).expect("a store");

    for (behaviour, message) in [
        ("cipher; exit 3", "wrap failed (exit status: 3)"),
        ("kill -KILL $$", "SIGKILL"),
        ("true", "wrap printed 0 bytes"),
        ("head -c 4097 /dev/zero", "wrap printed 4097 bytes"),
        ("yes", "printed too much"),
        ("cat", "printed the key unencrypted"),
        ("base64", "printed the key unencrypted"),
        ("od -An -v -tx1 | tr -d ' \\n' | tr a-f A-F", "printed the key unencrypted"),
        ("od -An -v -tx1", "printed the key unencrypted"),
        ("cipher; [ $1 = wrap ] || echo", "unwrap printed 33 bytes"),
        ("operation=wrap; cipher", "failed to recover the key that it just issued"),
    ] {
        rig.write("behaviour", behaviour);
        rig.fails(&add(), 1, message);
    }
    rig.write("behaviour", LEAK);
    assert_fails_without_leak(&rig, &add());

    assert_eq!(stored(&rig), ["unlock"]);
    assert!(fs::read(rig.path(STORE)).expect("a store") == store);
}

#[test]
fn a_node_reports_a_faulty_program_and_keeps_its_store() {
    let (rig, _cluster, _dir) = Rig::new();
    configure(&rig, "");
    rig.ok(&add());
    rig.remove_key_file_seal(1);
    let store = fs::read(rig.path(STORE)).expect("a store");
    let run = format!("node run --stop-on-eof {NODE}");

    for (behaviour, cause, message) in [
        ("true", "failed", "unwrap printed 0 bytes"),
        ("yes", "failed", "printed too much"),
        ("head -c 32 /dev/zero", "wrong-key", "does not unlock this store"),
    ] {
        rig.write("behaviour", behaviour);
        assert_eq!(rig.cause("kms"), cause);
        rig.fails(&run, 1, message);
    }
    rig.write("behaviour", format!("cipher | ({LEAK})"));
    assert_fails_without_leak(&rig, &run);
    assert!(fs::read(rig.path(STORE)).expect("a store") == store);

    rig.write("behaviour", "cipher");
    rig.ok(&run);
    assert_eq!(rig.events(1).last().expect("an entry"), "unlocked kms");
}

#[test]
fn children_that_hold_the_pipes_delay_nothing_and_are_killed() {
    let (rig, _cluster, _dir) = Rig::new();
    configure(&rig, "");
    // More than a pipe holds goes to stderr.
    rig.write("behaviour", "sleep 600 & echo $! >pid; head -c 100000 /dev/zero >&2; cipher");
    rig.ok(&add());
    await_end(&rig);

    rig.replace(CONFIG, "timeout = \"1m\"", "timeout = \"1s\"");
    rig.write("behaviour", "trap '' TERM; sleep 600 & echo $! >pid; cipher; wait");
    assert_eq!(rig.cause("kms"), "timeout");
    await_end(&rig);
}

#[test]
fn a_program_gets_one_argument_and_only_the_listed_variables() {
    let (rig, _cluster, _dir) = Rig::new();
    configure(&rig, "env = [\"KEY_ID=a=b $HOME; c\", \"QUORATE_CLUSTER\", \"NOT_SET\"]\n");
    rig.write("behaviour", "echo \"$OLDPWD $*\" >>calls; cat /proc/$$/environ >environ; cipher");
    rig.ok(&add());
    rig.ok("check-config node-1/node.toml");
    rig.ok(&format!("node seal list {NODE}"));

    assert_eq!(rig.text("calls"), "/ wrap\n/ unwrap\n");
    let cluster = rig.path("c/cluster.toml");
    let expected = format!("KEY_ID=a=b $HOME; c\0QUORATE_CLUSTER={}\0", cluster.display());
    assert_eq!(rig.text("environ"), expected);
}

#[test]
fn a_signal_to_the_caller_also_ends_the_program() {
    let (rig, _cluster, _dir) = Rig::new();
    configure(&rig, "");
    rig.ok(&add());
    rig.write("behaviour", "echo $$ >pid.new; mv pid.new pid; exec sleep 600");
    let mut caller = rig.command(&format!("node seal test kms {NODE}")).spawn().expect("it starts");
    eventually_blocking("the start of the program", || rig.path("pid").exists());

    kill_process(Pid::from_child(&caller), Signal::TERM).expect("it runs");
    caller.wait().expect("it ends");
    await_end(&rig);
}

#[test]
fn unusable_programs_and_settings_are_refused() {
    let (rig, _cluster, _dir) = Rig::new();
    rig.configure(2, "[seal.a]\nkind = \"program\"\nprogram = \"kms\"\nenv = [\"A B=c\"]\n");
    for message in ["seal.a.program must be an absolute path", "each entry of seal.a.env"] {
        rig.fails("check-config node-2/node.toml", 11, message);
    }

    configure(&rig, "");
    let set_mode = |mode| fs::set_permissions(rig.path("kms"), fs::Permissions::from_mode(mode));
    set_mode(0o757).expect("a mode");
    rig.fails(&add(), 3, "chmod go-w");
    set_mode(0o755).expect("a mode");

    if rustix::process::geteuid().is_root() {
        std::os::unix::fs::chown(rig.path("kms"), Some(4711), None).expect("another owner");
        rig.fails(&add(), 3, "belongs to user 4711");
    }
    rig.write("kms", SCRIPT);
    rig.fails("check-config node-1/node.toml", 11, "is not an executable file");
    rig.fails(&add(), 3, "is not an executable file");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: starts a cluster and restores a node"]
async fn a_program_protects_a_restored_store_and_a_key_and_can_stop_the_node() {
    let (rig, cluster, dir) = Rig::new();
    configure(&rig, "[seal]\nprobe_interval = \"200ms\"\nstop_after = \"1s\"\n");
    rig.ok(&add());
    rig.remove_key_file_seal(1);
    let mut world = Rig::world(cluster, dir).await;

    let program = rig.path("kms");
    let device = format!("[device]\nkind = \"program\"\nprogram = \"{}\"\n", program.display());
    rig.write("c/kms.toml", device);
    rig.ok("setup device import client/initiator.key --device kms.toml --out wrapped.key");
    rig.ok("setup device test wrapped.key");

    let recovery = rig.ok("backup keygen --out recovery.key");
    let recipient = recovery["recovery_key"].as_str().expect("a key");
    rig.ok(&format!("backup create {NODE} --recipient {recipient} --out backups"));
    rig.write("behaviour", "exit 1");
    eventually_blocking("the node's end", || world.cluster.check().is_err());
    assert!(rig.events(1).ends_with(&["lost kms".to_owned(), "withdrawn ".to_owned()]));

    world.cluster.lose_store(1).expect("it is lost");
    let restore = format!("backup restore backups {NODE} --recovery-key recovery.key");
    rig.fails(&restore, 1, "seal kms");
    assert!(!rig.path(STORE).exists());
    rig.write("behaviour", "cipher");
    rig.ok(&restore);
    rig.ok(&format!("node run --stop-on-eof {NODE}"));
}
