//! Seals as other products host them: vendors' modules, Kubernetes volumes, Vault Agent and proxies.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::{Shutdown, TcpListener},
    os::unix::{
        fs::{PermissionsExt as _, chown, symlink},
        process::CommandExt as _,
    },
    path::Path,
    process::Command,
};

use super::{
    NODE,
    rig::{PIN, Rig, SOFTHSM, TOKEN, has, has_package, has_softhsm, module},
};

const HEADERS: &str = "/usr/include/p11-kit-1";

#[test]
fn key_templates_suit_the_restrictions_of_vendors() {
    if !has_softhsm() || !has_package(Path::new(HEADERS).exists(), "libp11-kit-dev") {
        return;
    }
    let (rig, _cluster, _dir) = Rig::new();
    rig.make_token(TOKEN);
    rig.write("vendor.c", include_str!("vendor.c"));
    let keys = |vendor: &str, key: &str| {
        let module = rig.path(&format!("{vendor}.so"));
        let mut gcc = Command::new("gcc");
        gcc.args(["-shared", "-fPIC", "-I", HEADERS, &format!("-D{}", vendor.to_uppercase())]);
        gcc.arg(format!("-DSOFTHSM=\"{SOFTHSM}\"")).arg(rig.path("vendor.c"));
        assert!(gcc.arg("-o").arg(&module).status().expect("gcc").success());
        rig.token_keys(&module.to_string_lossy(), key)
    };
    for vendor in ["cloudhsm", "yubihsm"] {
        let keys = keys(vendor, vendor);
        rig.configure(1, &format!("[seal.{vendor}]\n{keys}"));
        rig.ok(&format!("node seal add {vendor} {NODE}"));
        rig.write("c/hsm.toml", format!("[device]\n{keys}"));
        rig.ok(&format!("setup device keygen --curve p256 --device hsm.toml --out {vendor}.key"));
    }
    rig.configure(1, &format!("[seal.luna]\n{}mechanism = \"aes-gcm\"\n", keys("luna", "luna")));
    rig.fails(&format!("node seal add luna {NODE}"), 1, "use mechanism = \"hmac-sha256\"");
}

/// Google's module labels all versions of a key alike, and has their resource names as ids.
#[test]
fn seals_and_signing_keys_survive_a_rotation_in_cloud_kms() {
    if !has_softhsm() || module("pkcs11-spy.so", "opensc").is_none() {
        return;
    }
    let (rig, _cluster, _dir) = Rig::new();
    rig.make_token(TOKEN);
    let tool = |label: &str, id: &str, line: &str| {
        let mut tool = rig.tool("pkcs11-tool");
        tool.args(["--module", SOFTHSM, "--token-label", TOKEN, "--pin", PIN, "--label", label]);
        let ran = tool.args(["--id", &hex::encode(id)]).args(line.split(' ')).output();
        assert!(ran.as_ref().expect("it runs").status.success(), "{ran:?}");
    };
    let version = |key: &str, number: u32| format!("cryptoKeys/{key}/cryptoKeyVersions/{number}");
    let secret = |id: &str| tool("seal", id, "--keygen --key-type AES:32");
    let pair =
        |number| tool("tls", &version("tls", number), "--keypairgen --key-type EC:prime256v1");
    let keys = rig.token_keys(SOFTHSM, "seal") + "mechanism = \"aes-gcm\"\n";
    rig.configure(1, &format!("[seal.released]\n{keys}[seal.nine]\n{keys}[seal.ten]\n{keys}"));
    rig.write("c/kms.toml", format!("[device]\n{}", rig.token_keys(SOFTHSM, "tls")));

    // Releases recorded no version in the ticket, as now for a key that has none.
    secret("plain");
    rig.ok(&format!("node seal add released {NODE}"));
    tool("seal", "plain", &format!("--type secrkey --set-id {}", hex::encode(version("seal", 8))));
    for (number, name) in [(9, "nine"), (10, "ten")] {
        secret(&version("seal", number));
        rig.ok(&format!("node seal add {name} {NODE}"));
        pair(number);
        rig.ok(&format!("setup device keygen --curve p256 --device kms.toml --out {name}.key"));
    }
    rig.ok(&format!("node seal test {NODE}"));
    assert_ne!(rig.text("c/nine.key"), rig.text("c/ten.key"));
    for name in ["nine", "ten"] {
        rig.ok(&format!("setup device test {name}.key"));
    }

    tool("seal", &version("seal", 9), "--delete-object --type secrkey");
    assert_eq!(rig.cause("nine"), "no-key");
    rig.ok(&format!("node seal test ten {NODE}"));
    secret("unrelated");
    assert_eq!(rig.cause("ten"), "failed");
}

/// Answers every request with the status and body that its path names.
fn proxy() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("an address").port();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut start = [0; "POST /v1/404-page".len()];
            stream.read_exact(&mut start).expect("a request");
            let start = String::from_utf8_lossy(&start);
            let (status, kind) = start.trim_start_matches("POST /v1/").split_at(3);
            let body = match kind {
                "-page" => "404 page not found",
                "-json" => r#"{"errors":[{"title":"no route"}]}"#,
                _ => r#"{"errors":["no handler for route"]}"#,
            };
            let length = body.len();
            write!(stream, "HTTP/1.1 {status} X\r\ncontent-length: {length}\r\n\r\n{body}")
                .expect("sent");
            let _closed = stream.shutdown(Shutdown::Write);
            let _closed = stream.read_to_end(&mut Vec::new());
        }
    });
    port
}

#[test]
fn an_error_page_of_a_proxy_is_a_temporary_failure() {
    let (rig, _cluster, _dir) = Rig::new();
    rig.write("c/node-1/token", "token");
    let port = proxy();
    for (mount, code, says) in [
        ("404-page", 6, "check the proxy"),
        ("400-page", 6, "check the proxy"),
        ("404-json", 6, "check the proxy"),
        ("502-page", 6, "check the proxy"),
        ("404-real", 3, "check `mount`"),
    ] {
        rig.configure(
            1,
            &format!("[seal.{mount}]\nkind = 'transit'\nurl = 'http://127.0.0.1:{port}'\nmount = '{mount}'\nkey = 'k'\ntoken_file = 'token'\n"),
        );
        rig.fails(&format!("node seal add {mount} {NODE}"), code, says);
    }
}

#[test]
fn a_node_without_root_uses_secrets_as_kubernetes_and_vault_agent_provide_them() {
    const USER: u32 = 65_532;
    const FS_GROUP: u32 = 2_000;
    const AGENT: u32 = 100;
    if !has(rustix::process::geteuid().is_root(), "root", "run the test as root") {
        return;
    }
    let (rig, _cluster, _dir) = Rig::new();
    let set = |path: &str, owner, group, mode| {
        chown(rig.path(path), Some(owner), Some(group)).expect("an owner");
        fs::set_permissions(rig.path(path), fs::Permissions::from_mode(mode)).expect("a mode");
    };
    let mut give = Command::new("chown");
    assert!(
        give.args(["-R", &USER.to_string()]).arg(rig.path("")).status().expect("chown").success()
    );

    // A secret volume: each name is a link through `..data` into a folder with a timestamp.
    fs::create_dir_all(rig.path("volume/..2027_01_01")).expect("a folder");
    symlink("..2027_01_01", rig.path("volume/..data")).expect("a link");
    set("volume", 0, FS_GROUP, 0o3777);
    set("volume/..data", 0, FS_GROUP, 0o2755);
    rig.ok("audit sink keygen --out node-1/hook.key");
    let url = format!("url = 'http://127.0.0.1:{}'", proxy());
    rig.configure(1, &format!("[sink.hook]\nkind = 'webhook'\n{url}\nkey = \"hook.key\"\n"));
    for name in ["store.key", "tls.key", "hook.key"] {
        let (old, new) = (format!("c/node-1/{name}"), format!("volume/..data/{name}"));
        fs::rename(rig.path(&old), rig.path(&new)).expect("a secret");
        symlink(format!("..data/{name}"), rig.path(&format!("volume/{name}"))).expect("a link");
        set(&new, 0, FS_GROUP, 0o440);
        rig.replace(
            "c/node-1/node.toml",
            &format!("\"{name}\""),
            &format!("\"../../volume/{name}\""),
        );
    }
    rig.write("token", "hvs.token");
    set("token", AGENT, FS_GROUP, 0o640);
    rig.configure(
        1,
        &format!("[seal.vault]\nkind = 'transit'\n{url}\nkey = 'k'\ntoken_file = '../../token'\n"),
    );
    set("c/node-1/node.toml", 0, FS_GROUP, 0o440);

    // The build folder may be closed to other users.
    let program = rig.path("program");
    let copied = Command::new("cp").arg(crate::world::QUORATE).arg(&program).status();
    assert!(copied.expect("cp").success());
    let run = |line: &str| {
        let mut command = Command::new(&program);
        command.args(line.split(' ')).env_clear().current_dir(rig.path("c"));
        let output = command.uid(USER).gid(FS_GROUP).output().expect("it runs");
        let said = [output.stdout, output.stderr].concat();
        (output.status.success(), String::from_utf8_lossy(&said).into_owned())
    };
    for line in ["check-config node-1/node.toml", &format!("node seal test unlock {NODE}")] {
        let (is_ok, said) = run(line);
        assert!(is_ok, "{line}: {said}");
    }
    for (owner, group, mode, says) in [
        (0, FS_GROUP, 0o644, "has mode 0644"),
        (0, FS_GROUP, 0o460, "has mode 0460"),
        (USER, FS_GROUP + 1, 0o640, "not a group of this process"),
        (AGENT, FS_GROUP, 0o640, "belongs to user 100"),
    ] {
        set("volume/tls.key", owner, group, mode);
        let (is_ok, said) = run("check-config node-1/node.toml");
        assert!(!is_ok && said.contains(says), "{said}");
    }
}
