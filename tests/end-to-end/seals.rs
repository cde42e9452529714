//! Seals in files, in printed parts, under systemd and in a transit engine. The submodules cover
//! PKCS #11 tokens and programs.

mod guards;
mod hosting;
mod keys;
mod programs;
mod rig;
mod tokens;

use std::{
    fs,
    io::{Read as _, Write as _},
    os::unix::net::UnixStream,
    process::{Command, Stdio},
};

use quorate_demo::local::free_addresses;
use quorate_testkit::size::quick_or_full;
use quorate_testkit::skip;
use quorate_testkit::wait::eventually_blocking;
use serde_json::Value;

use self::rig::{Rig, Server, has, runs};
use crate::durable::can_trace;

const NODE: &str = "--config node-1/node.toml";
const SPARE: &str = "[seal.spare]\nkind = \"key-file\"\npath = \"spare.key\"\n";

/// Returns the first 100 bytes of every key wrap found anywhere in node 1's store files.
fn wraps(rig: &Rig) -> Vec<Vec<u8>> {
    let read = |name| fs::read(rig.path(name)).unwrap_or_default();
    let bytes = [read("c/node-1/node.db"), read("c/node-1/node.db-wal")].concat();
    let found = bytes.windows(100).filter(|at| at.starts_with(b"QWRAP/1\n"));
    found.map(<[u8]>::to_vec).collect()
}

fn stored(rig: &Rig) -> Vec<String> {
    let listed = rig.ok(&format!("node seal list {NODE}"));
    let seals = listed["seals"].as_array().expect("a list").iter();
    let stored = seals.filter(|seal| seal["stored"] == true);
    stored.map(|seal| seal["seal"].as_str().expect("a name").to_owned()).collect()
}

#[test]
#[ignore = "slow: opens a store many times"]
fn the_last_seal_cannot_be_removed_and_printed_parts_recover_the_store() {
    let (rig, _cluster, _dir) = Rig::new();
    let remove = |name: &str| format!("node seal remove {name} --yes {NODE}");
    rig.fails(&remove("unlock"), 4, "would not start");
    rig.fails(&remove("nothing"), 3, "has no seal nothing");
    rig.fails(&format!("node seal add spare {NODE}"), 3, "configuration has no seal");
    rig.fails(&format!("node seal add unlock {NODE}"), 8, "already");
    let paper =
        |name: &str| format!("node seal add {name} {NODE} --parts 3 --needed 2 --out paper");
    rig.fails(&paper("unlock"), 3, "cannot be the name");
    // This succeeds only if the refused attempt left no part files in the directory.
    rig.ok(&paper("paper"));
    rig.fails(&remove("unlock"), 4, "would not start");

    rig.configure(1, SPARE);
    assert_eq!(rig.cause("spare"), "not-added");
    rig.fails(&remove("unlock"), 4, "no such seal");
    let first = wraps(&rig);
    assert_eq!(rig.ok(&format!("node seal add spare {NODE}"))["opened_by"], "unlock");
    let key = rig.text("c/node-1/spare.key");
    rig.write("c/node-1/spare.key", "11".repeat(32));
    assert_eq!(rig.cause("spare"), "wrong-key");
    rig.fails(&remove("unlock"), 4, "seal spare: the key file does not unlock");
    rig.write("c/node-1/spare.key", key);
    rig.remove_key_file_seal(1);
    let left = wraps(&rig);
    assert_eq!((first.len(), left.len()), (2, 2));
    assert_eq!(
        first.iter().filter(|wrap| left.contains(wrap)).count(),
        1,
        "only the wrap of the printed parts is unchanged"
    );

    fs::remove_file(rig.path("c/node-1/spare.key")).expect("it was made");
    rig.fails("check-config node-1/node.toml", 11, "seal spare");
    rig.fails(&format!("node run {NODE}"), 1, "no seal opens this store");
    rig.write("c/node-1/words", "what nobody would guess\n");
    rig.configure(1, "[seal.words]\nkind = \"passphrase\"\npath = \"words\"\n");
    let add = format!("node seal add words {NODE} --part paper/part-3.txt");
    rig.fails(&add, 3, "2");
    rig.ok("node seal add other --config node-2/node.toml --parts 2 --needed 2 --out other");
    let foreign = format!("node seal test {NODE} --part other/part-1.txt --part other/part-2.txt");
    rig.fails(&foreign, 7, "set of parts");
    assert_eq!(rig.ok(&format!("{add} --part paper/part-1.txt"))["opened_by"], "paper");
    assert_eq!(rig.ok(&remove("spare"))["opened_by"], "words");
    assert_eq!(stored(&rig), ["words", "paper"]);
    rig.ok(&format!("node run --stop-on-eof {NODE}"));
    let mut events = rig.events(1);
    events.sort();
    let all = "added paper, added spare, added words, lost spare, removed spare, removed unlock, unlocked words";
    assert_eq!(events.join(", "), all);
}

#[test]
fn wrong_tables_are_reported_together() {
    let (rig, _cluster, _dir) = Rig::new();
    rig.configure(
        1,
        "[seal.a]\nkind = \"pkcs11\"\nmodule = \"libx.so\"\nkey = \"k\"\npin = \"1234\"\n\
         [seal.b]\nkind = \"transit\"\nurl = \"http://bao.invalid\"\nkey = \"k\"\ntoken_file = \"t\"\n\
         [seal.c]\nkind = \"systemd-creds\"\npath = \"c\"\nwith_key = \"tpm2-absent\"\n\
         [seal.d]\nkind = \"transit\"\nurl = \"https://bao.invalid\"\nkey = \"../k\"\ntoken_file = \"t\"\n",
    );
    rig.configure(2, &format!("{SPARE}[seal]\nstop_after = \"5m\"\n"));
    for (node, says) in [
        (1, "seal.a.module must be an absolute path"),
        (1, "seal.a.token is missing"),
        (1, "unknown key seal.a.pin"),
        (1, "seal.b.url"),
        (1, "seal.c.with_key must be one of"),
        (1, "seal.d.key"),
        (2, "stop_after needs a seal"),
    ] {
        rig.fails(&format!("check-config node-{node}/node.toml"), 11, says);
    }
}

#[test]
fn a_seal_change_killed_at_any_write_is_atomic() {
    if !can_trace() {
        return;
    }
    let (rig, _cluster, _dir) = Rig::new();
    rig.configure(1, SPARE);
    rig.write("c/node-1/spare.key", "22".repeat(32));
    for (change, before, after) in [
        ("add spare", &["unlock"][..], &["spare", "unlock"][..]),
        ("remove unlock --yes", &["spare", "unlock"], &["spare"]),
    ] {
        let store = fs::read(rig.path("c/node-1/node.db")).expect("a store");
        let mut ends = Vec::new();
        for (calls, stride) in [("pwrite64", quick_or_full(8, 1)), ("fsync,fdatasync", 1)] {
            for step in (1..).step_by(stride) {
                rig.write("c/node-1/node.db", &store);
                let inject = format!("inject={calls}:signal=SIGKILL:when={step}");
                let traced = Command::new("strace")
                    .args(["-qq", "-e", &format!("trace={calls}"), "-e", &inject])
                    .arg(rig.path("quorate"))
                    .args(format!("node seal {change} {NODE}").split(' '))
                    .current_dir(rig.path("c"))
                    .output();
                let now = stored(&rig);
                assert!(now == before || now == after, "{change}, {inject}: {now:?}");
                rig.ok(&format!("node seal test {} {NODE}", now[0]));
                if traced.expect("strace").status.success() {
                    break;
                }
                assert!(step < 100, "{change} never gets through");
                ends.push(now == after);
            }
        }
        assert!(ends.contains(&true) && ends.contains(&false), "{ends:?}");
    }
}

/// Decrypts a credential with `systemd-creds`, as systemd does before it starts a service.
fn decrypted(rig: &Rig, file: &str) -> Vec<u8> {
    let mut command = Command::new("systemd-creds");
    command.args(["decrypt", "--name=quorate-seal"]).arg(rig.path(file));
    command.env("SYSTEMD_CREDENTIAL_SECRET", rig.path("host.secret"));
    command.output().expect("it runs").stdout
}

/// Sends `TPM2_PCR_Extend`, as firmware does for another Secure Boot state.
fn extend_pcr_7(socket: &str) {
    // Tag, size, command and PCR; an empty password; one SHA-256 digest.
    let head = "8002 00000041 00000182 00000007  00000009 40000009 0000 00 0000  00000001 000b";
    let command = [hex::decode(head.replace(' ', "")).expect("hex"), vec![1; 32]].concat();
    let mut tpm = UnixStream::connect(socket).expect("the TPM");
    tpm.write_all(&command).expect("a command");
    let mut response = [0; 10];
    tpm.read_exact(&mut response).expect("a response");
    assert!(response.ends_with(&[0; 4]), "{response:?}");
}

fn has_credentials() -> bool {
    let has_id = fs::read("/etc/machine-id").is_ok_and(|id| !id.is_empty());
    has(
        runs("systemd-creds") && has_id,
        "systemd-creds",
        "install systemd and run systemd-machine-id-setup",
    )
}

#[test]
fn a_service_gets_its_seal_from_systemd() {
    if !has_credentials() {
        return;
    }
    let (rig, _cluster, _dir) = Rig::new();
    rig.configure(
        1,
        "[seal.host]\nkind = \"systemd-creds\"\npath = \"store.cred\"\nwith_key = \"host\"\n",
    );
    rig.ok(&format!("node seal add host {NODE}"));
    rig.remove_key_file_seal(1);
    fs::create_dir(rig.path("handed")).expect("a folder");
    fs::write(rig.path("handed/quorate-seal"), decrypted(&rig, "c/node-1/store.cred"))
        .expect("a file");
    // A service cannot read the host key either.
    fs::remove_file(rig.path("host.secret")).expect("the host's key");
    assert_eq!(rig.cause("host"), "failed");
    let mut service = rig.command(&format!("node run --stop-on-eof {NODE}"));
    let end = service.env("CREDENTIALS_DIRECTORY", rig.path("handed")).output();
    assert!(end.as_ref().expect("it runs").status.success(), "{end:?}");
}

#[test]
fn a_store_under_a_tpm_opens_only_with_that_tpm_and_boot_state() {
    let library = format!("/usr/lib/{}-linux-gnu/libtss2-tcti-swtpm.so.0", std::env::consts::ARCH);
    let is_here = runs("swtpm") && std::path::Path::new(&library).exists();
    if !has_credentials() || !has(is_here, "swtpm", "install it and libtss2-tcti-swtpm0") {
        return;
    }
    let (rig, _cluster, _dir) = Rig::new();
    let socket = rig.path("tpm.socket").display().to_string();
    let tpm = |state: &str| {
        fs::create_dir_all(rig.path(state)).expect("a folder");
        let _first = fs::remove_file(&socket);
        let server = Server::start(
            Command::new("swtpm")
                .args(["socket", "--tpm2", "--flags", "not-need-init,startup-clear"])
                .args(["--tpmstate", &format!("dir={}", rig.path(state).display())])
                .args(["--ctrl", &format!("type=unixio,path={socket}.ctrl")])
                .args(["--server", &format!("type=unixio,path={socket}")]),
        );
        eventually_blocking("the TPM", || UnixStream::connect(&socket).is_ok());
        server
    };
    rig.configure(
        1,
        &format!("[seal.tpm]\nkind = \"systemd-creds\"\npath = \"store.cred\"\nwith_key = \"tpm2\"\ntpm2_device = \"swtpm:path={socket}\"\ntimeout = \"1m\"\n"),
    );
    // Gives any systemd the default of version 258: no PCR.
    let wrapper = "#!/bin/sh\nPATH=${PATH#*:} exec systemd-creds --tpm2-pcrs= \"$@\"\n";
    let script = "mkdir bin && printf %s \"$0\" >bin/systemd-creds && chmod 755 bin/*";
    let written =
        Command::new("sh").args(["-c", script, wrapper]).current_dir(rig.path("")).status();
    assert!(written.expect("a shell").success());
    let path = format!("{}:{}", rig.path("bin").display(), std::env::var("PATH").expect("a PATH"));
    let own = tpm("own");
    let added = rig.command(&format!("node seal add tpm {NODE}")).env("PATH", &path).output();
    assert!(added.as_ref().expect("it runs").status.success(), "{added:?}");
    drop(own);
    let booted_differently = tpm("own");
    extend_pcr_7(&socket);
    assert_eq!(rig.cause("tpm"), "failed");
    drop(booted_differently);
    let other = tpm("other");
    assert_eq!(rig.cause("tpm"), "failed");
    drop(other);
    let _own = tpm("own");
    rig.remove_key_file_seal(1);
}

#[test]
fn a_transit_engine_protects_a_seal_and_a_key() {
    let program = std::env::var("QUORATE_VAULT").ok();
    let Some(program) =
        program.or_else(|| ["bao", "vault"].into_iter().find(|name| runs(name)).map(str::to_owned))
    else {
        skip::report("vault", "put bao or vault on the PATH, or set QUORATE_VAULT");
        return;
    };
    let (rig, _cluster, _dir) = Rig::new();
    let address = free_addresses(2).expect("ports");
    let vault = |line: &str| {
        let mut command = Command::new(&program);
        command.args(line.split(' ')).env_clear().env("HOME", rig.path(""));
        command.env("PATH", std::env::var_os("PATH").unwrap_or_default());
        command.env("VAULT_ADDR", format!("http://{address}")).env("VAULT_TOKEN", "root");
        command
    };
    let ask = |line: &str| vault(line).output().expect("it runs");
    let server = Server::start(&mut vault(&format!(
        "server -dev -dev-no-store-token -dev-root-token-id=root -dev-listen-address={address}"
    )));
    eventually_blocking("the server", || ask("secrets enable transit").status.success());
    // Exactly the permissions listed in docs/reference/devices.md.
    let mut policy = vault("policy write seal -");
    let mut policy = policy.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().expect("it runs");
    let rules = ["datakey/plaintext", "decrypt"]
        .map(|call| format!("path \"transit/{call}/node-1\" {{ capabilities = [\"update\"] }}\n"));
    policy.stdin.take().expect("a pipe").write_all(rules.concat().as_bytes()).expect("rules");
    assert!(policy.wait().expect("its end").success());
    let token = ask("token create -policy=seal -field=token").stdout;
    rig.write("bao.token", &token);
    // The mode of Vault Agent's file sink.
    let mode = std::os::unix::fs::PermissionsExt::from_mode(0o640);
    fs::set_permissions(rig.path("bao.token"), mode).expect("a mode");
    let keys = format!(
        "kind = \"transit\"\nurl = \"http://{address}\"\nkey = \"node-1\"\ntoken_file = \"{}\"\ntimeout = \"1m\"\n",
        rig.path("bao.token").display()
    );
    rig.configure(1, &format!("[seal.bao]\n{keys}"));
    rig.fails(&format!("node seal add bao {NODE}"), 3, "make the key");
    assert!(ask("write -f transit/keys/node-1").status.success());
    rig.ok(&format!("node seal add bao {NODE}"));
    rig.remove_key_file_seal(1);
    let elsewhere = keys.replace("127.0.0.1", "localhost");
    rig.configure(1, &format!("[seal.old]\n{keys}[seal.other]\n{elsewhere}"));
    for seal in ["old", "other"] {
        rig.ok(&format!("node seal add {seal} {NODE}"));
    }
    let removed = rig.ok(&format!("node seal remove old --yes {NODE}"));
    assert_eq!(removed["shared_with"], serde_json::json!(["bao"]));
    assert_eq!(removed["maybe_shared_with"], serde_json::json!(["other"]));
    rig.replace("c/node-1/node.toml", &format!("[seal.old]\n{keys}"), "");

    rig.write("c/bao.toml", format!("[device]\n{keys}"));
    let plain: Value = rig.ok("approver code client/initiator.key");
    let wrapped =
        rig.ok("setup device import client/initiator.key --device bao.toml --out wrapped.key");
    assert_eq!(wrapped["public_key"], plain["public_key"]);
    assert!(!rig.text("c/wrapped.key").contains(rig.text("c/client/initiator.key").trim()));

    assert!(ask("write -f transit/keys/node-1/rotate").status.success());
    rig.ok(&format!("node seal test {NODE}"));
    rig.ok("setup device test wrapped.key");
    assert!(ask("write transit/keys/node-1/config min_decryption_version=2").status.success());
    assert_eq!(rig.cause("bao"), "wrong-key");
    rig.write("bao.token", "another");
    assert_eq!(rig.cause("bao"), "denied");
    assert!(ask("operator seal").status.success());
    assert_eq!(rig.cause("bao"), "locked");
    drop(server);
    assert_eq!(rig.cause("bao"), "unreachable");
    rig.fails("setup device test wrapped.key", 6, "cannot connect");
}
