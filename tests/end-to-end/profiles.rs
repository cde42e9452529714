//! `quorate login` and the profile that it writes.

use std::{
    fs,
    net::TcpListener,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use quorate_policy::{chain::Address, credential::CredentialKey, statement::SignedStatement};
use quorate_testkit::edit::EditText as _;
use quorate_testkit::skip;
use serde_json::Value;

use crate::world::{self, PAYEE, TestCluster};

/// A user with a home directory, which is also the working directory.
struct User(tempfile::TempDir);

impl User {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("a directory"))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Returns standard output and standard error of a command that must end with `code`.
    #[track_caller]
    fn run_with(&self, variables: &[(&str, &str)], line: &str, code: i32) -> (String, String) {
        let mut command = world::command();
        command.env_remove("QUORATE_PROFILE").env_remove("XDG_CONFIG_HOME");
        command.env("HOME", self.0.path()).envs(variables.iter().copied());
        command.args(line.split_whitespace()).current_dir(self.0.path()).stdin(Stdio::null());
        let output = command.output().expect("it runs");
        let [out, err] =
            [output.stdout, output.stderr].map(|it| String::from_utf8(it).expect("text"));
        assert_eq!(output.status.code(), Some(code), "{line}\n{out}{err}");
        (out, err)
    }

    #[track_caller]
    fn says(&self, line: &str, code: i32, text: &str) {
        let (out, err) = self.run_with(&[], line, code);
        assert!(out.contains(text) || err.contains(text), "{line}\n{out}{err}");
    }

    #[track_caller]
    fn json(&self, line: &str, code: i32) -> Value {
        serde_json::from_str(&self.run_with(&[], &format!("{line} --json"), code).0).expect("JSON")
    }

    /// Creates the files of a cluster that cannot be reached: its port is held, and the TLS key is
    /// removed so that connecting fails at once.
    fn init_offline(&self, dir: &str) -> TcpListener {
        let port = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = port.local_addr().expect("an address");
        self.json(&format!("cluster init --dir {dir} --listen {address}"), 0);
        fs::remove_file(self.path(dir).join("client/tls.key")).expect("removed");
        port
    }

    /// Returns the person of a statement file, and removes the file.
    fn signer_of(&self, name: &str) -> String {
        let signed = statement(&self.path(name));
        fs::remove_file(self.path(name)).expect("removed");
        signed.person().to_owned()
    }
}

fn statement(path: &Path) -> SignedStatement {
    cli::people::read_statement(path).expect("a statement")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_profile_replaces_the_cluster_and_signer_flags() {
    let world = TestCluster::new(1_000_000_000, 6_000).await;
    let user = User::new();
    std::os::unix::fs::symlink(world.cluster.layout().root(), user.path("c")).expect("a link");
    let login = "login --cluster c/cluster.toml";
    user.json("approver keygen mallory", 0);
    user.says(&format!("{login} --signing-key mallory.key"), 7, "has no key");
    user.says(&format!("{login} bob --signing-key c/people/alice.key"), 7, "the key of alice");
    let keys = "--signing-key c/people/alice.key --initiator-key c/client/initiator.key";
    let saved = user.json(&format!("{login} {keys}"), 0);
    assert_eq!(
        (&saved["person"]["id"], &saved["initiator"]["id"]),
        (&"alice".into(), &"backend".into())
    );
    user.json(&format!("{login} --signing-key c/people/bob.key --profile bob"), 0);

    let to = Address::from_bytes(PAYEE);
    let pay = |lamports: u64| {
        format!("request submit --wallet hot --to {to} --lamports {lamports} --blockhash {to}")
    };
    let id = |key: &str, lamports| {
        let request = user.json(&format!("{} --idempotency-key {key}", pay(lamports)), 5);
        request["request_id"].as_str().expect("an id").to_owned()
    };
    // With equal amounts, signing the first request would deny the second as a duplicate.
    let (paid, cancelled) = (id("paid", 9000), id("cancelled", 9001));
    let submit = pay(9002);
    user.says(&format!("approve {paid}"), 2, "--yes");
    user.says(&format!("approve {paid} --yes --quiet"), 0, "Signing as alice");
    user.run_with(&[("QUORATE_PROFILE", "bob")], &format!("approve --yes -- {paid}"), 0);
    assert_eq!(user.json(&format!("request status {paid} --wait 60"), 0)["state"], "released");
    user.says(&format!("request cancel {cancelled} --person backend --yes"), 0, "cancelled");
    user.says(&format!("{submit} --idempotency-key x --initiator other"), 2, "--initiator-key");

    // These succeed without a signer, and must not start to sign.
    let (_, err) = user.run_with(&[], "key refresh hot --dry-run", 0);
    assert!(!err.contains("Signing as"), "{err}");
    user.json("tighten deny --wallet hot --out deny.toml", 0);
    assert!(!user.path("deny.statement").exists() && !user.path("deny.alice.statement").exists());

    user.says("key refresh hot --yes --out refresh.order", 0, "Signing as alice");
    assert_eq!(user.signer_of("refresh.order"), "alice");
    user.says("tighten delay 1s --profile bob --out delay.toml --person bob", 0, "Signing as bob");
}

#[test]
fn a_profile_is_never_combined_with_another_person_or_cluster() {
    let user = User::new();
    let _ports = ["a", "b"].map(|dir| user.init_offline(dir));
    let lint = user.run_with(&[], "policy lint a/policy.toml", 0);
    user.says("freeze --out f", 2, "--person");
    user.says("whoami", 3, "quorate login");

    // Without a coordinator, the genesis governors are checked.
    user.says("login --cluster a/cluster.toml --signing-key b/people/alice.key", 6, "holder");
    user.json("login --cluster a/cluster.toml --signing-key a/people/alice.key", 0);
    let file = user.path(".config/quorate/profiles/default.toml");
    let seed = fs::read_to_string(user.path("a/people/alice.key")).expect("a key");
    assert!(!fs::read_to_string(&file).expect("a profile").contains(seed.trim()));
    assert_eq!(fs::metadata(&file).expect("a profile").permissions().mode() & 0o777, 0o600);
    assert_eq!(user.json("whoami", 0)["person"]["credential"], "key");
    assert_eq!(user.run_with(&[], "policy lint a/policy.toml", 0), lint);

    for flags in
        ["", "--person alice", "--person alice --credential key", "--cluster a/cluster.toml"]
    {
        user.says(&format!("freeze --out f {flags}"), 0, "Signing as alice");
        assert_eq!(user.signer_of("f"), "alice");
    }
    user.json("freeze --out f --person bob --credential key --signing-key a/people/bob.key", 0);
    assert_eq!(user.signer_of("f"), "bob");
    user.says("policy sign a/policy.toml --out f", 0, "Signing as alice");
    assert_eq!(user.signer_of("f"), "alice");

    user.says("freeze --out f --person bob", 2, "--credential");
    user.says("freeze --out f --person bob --credential key", 2, "no signing key");
    user.says("freeze --out f --credential laptop", 2, "no signing key");
    user.says("freeze --out f --profile none", 2, "--person");
    user.says("freeze --out f --cluster b/cluster.toml", 2, "is not used");
    user.run_with(&[("QUORATE_CLUSTER", "b/cluster.toml")], "freeze --out f --profile default", 2);
    user.says("policy sign b/policy.toml --out f", 3, "nothing was signed");
    // A cluster file in the working directory wins, unless the profile is selected.
    let original = fs::read_to_string(user.path("a/cluster.toml")).expect("a file");
    fs::write(user.path("cluster.toml"), original.edit("min = 2", "min = 1")).expect("written");
    user.says("freeze --out f", 2, "is not used");
    assert!(!user.path("f").exists());
    user.json("freeze --out f --profile default", 0);
    assert_eq!(user.signer_of("f"), "alice");
    fs::copy(user.path("b/cluster.toml"), user.path("a/cluster.toml")).expect("copied");
    user.says("freeze --out f --profile default", 3, "is now cluster");

    // A damaged profile affects no command that does not need it, and no service.
    fs::write(&file, "damaged").expect("written");
    user.json("freeze --out f --person bob --credential key --signing-key a/people/bob.key", 0);
    user.says("freeze --out g", 2, "is not a profile");
    user.says("node run --config absent.toml --profile default", 3, "absent.toml");
    assert_eq!(user.json("logout", 0)["removed"], true);
    assert_eq!(user.json("logout", 0)["removed"], false);

    for verb in ["login --cluster b/cluster.toml", "logout", "whoami"] {
        let (out, err) = user.run_with(&[], &format!("{verb} --profile a/people/alice.key"), 3);
        assert!(!(out + &err).contains(seed.trim()));
    }
    assert_eq!(fs::read_to_string(user.path("a/people/alice.key")).expect("a key"), seed);
    user.says("whoami --profile a..b", 2, "not a profile name");
    let config = user.path("xdg");
    let variables = [("XDG_CONFIG_HOME", config.to_str().expect("text"))];
    user.run_with(&variables, "login --cluster b/cluster.toml", 0);
    assert!(config.join("quorate/profiles/default.toml").exists());
}

#[test]
fn an_ssh_key_signs_in_one_step() {
    let user = User::new();
    let mut keygen = Command::new("ssh-keygen");
    keygen.args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(user.path("id"));
    if !keygen.status().is_ok_and(|status| status.success()) {
        return skip::report("ssh-keygen", "install OpenSSH's client");
    }
    let _port = user.init_offline("a");
    let public = fs::read_to_string(user.path("id.pub")).expect("a key");
    let public = CredentialKey::parse("ssh", public.trim()).expect("an SSH key");
    let cluster = fs::read_to_string(user.path("a/cluster.toml")).expect("a file");
    let pairs = public.toml_pairs().join("\n");
    let governor =
        format!("\n[[genesis.governor]]\nperson = \"dora\"\ncredential = \"ssh\"\n{pairs}\n");
    fs::write(user.path("a/cluster.toml"), cluster + &governor).expect("written");

    let saved = user.json("login --cluster a/cluster.toml --signing-key id", 0);
    assert_eq!(saved["person"]["credential"], "ssh");
    user.says("freeze --out f", 0, "Signing as dora");
    statement(&user.path("f")).verify(&public).expect("dora's signature");

    // Other users cannot reach the statement while ssh-keygen waits for the passphrase.
    let wrapper = user.path("ssh-keygen");
    let script = "#!/bin/sh\nfor file; do :; done\nPATH=${PATH#*:}\n\
                  stat -c 'mode %a' \"${file%/*}\" >&2\nexec ssh-keygen \"$@\"\n";
    fs::write(&wrapper, script).expect("written");
    fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o700)).expect("chmod");
    let path = format!("{}:{}", user.0.path().display(), std::env::var("PATH").expect("PATH"));
    let (_, said) = user.run_with(&[("PATH", &path)], "freeze --out g", 0);
    assert!(said.contains("mode 700"), "{said}");
}
