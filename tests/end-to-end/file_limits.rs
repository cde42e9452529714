//! Every file is read with a size limit.

use std::{
    assert_matches,
    fs::{self, File},
    io::{self, Read as _},
    os::unix::fs::PermissionsExt as _,
    path::Path,
    process::{Command, Stdio},
};

use crate::{
    verbs::run_ok,
    world::{self, TestCluster},
};

/// Creates a private 5 GiB file that takes no space.
fn sparse(path: &Path) {
    File::create(path).and_then(|file| file.set_len(5 << 30)).expect("a sparse file");
    fs::set_permissions(path, fs::Permissions::from_mode(0o600)).expect("chmod");
}

/// Runs a command whose standard input is a pipe that never ends, and expects exit code 3.
#[track_caller]
fn assert_refused(dir: &Path, line: &str, reason: &str) {
    let mut command: Command = world::command();
    command.args(line.split_whitespace()).current_dir(dir);
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("it runs");
    let mut input = child.stdin.take().expect("a pipe");
    std::thread::spawn(move || io::copy(&mut io::repeat(b'a').take(1 << 30), &mut input));
    let output = child.wait_with_output().expect("it ends");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(3) && said.contains(reason), "{line}: {said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_files_devices_and_pipes_are_refused() {
    let world = TestCluster::new(1_000_000, 1_000_000).await;
    let dir = world.cluster.layout().root();
    sparse(&dir.join("big"));
    run_ok(dir, "backup keygen --out recovery.key");
    let submit = "request submit --wallet hot --idempotency-key k --initiator backend \
                  --initiator-key client/initiator.key";
    let signer = "--person alice --credential key";
    let lines = [
        "policy lint FILE".to_owned(),
        "policy import FILE".to_owned(),
        "policy activate policy.toml --statement FILE".to_owned(),
        "check-config FILE".to_owned(),
        "node run --config FILE".to_owned(),
        "coordinator run --config FILE".to_owned(),
        "cluster status --cluster FILE".to_owned(),
        "backup verify FILE --offline".to_owned(),
        "backup join FILE --out joined.key".to_owned(),
        "audit evidence verify FILE".to_owned(),
        "receipt verify FILE".to_owned(),
        "audit verify --proof FILE".to_owned(),
        "approver code FILE".to_owned(),
        "whoami --profile ./FILE".to_owned(),
        "request submit --intent FILE".to_owned(),
        "key import k --secret-file FILE --dry-run".to_owned(),
        "wallet nonce-account show --wallet hot --data FILE".to_owned(),
        format!("{submit} --tx FILE"),
        format!("{submit} --message-file FILE"),
        format!("freeze {signer} --ssh-body FILE --ssh-signature FILE --out f"),
    ];
    for line in &lines {
        assert_refused(dir, &line.replace("FILE", "big"), "larger than");
    }
    assert_refused(dir, &format!("freeze {signer} --signing-key big --out f"), "larger than");
    assert_refused(dir, "backup keygen --out other.key --passphrase-file big", "larger than");
    for line in ["policy lint", "policy import", "check-config"] {
        assert_refused(dir, &format!("{line} /dev/zero"), "device");
    }
    for line in [
        "coordinator run --config /dev/zero",
        "policy lint /dev/stdin",
        "key import k --secret-file - --dry-run",
        "wallet nonce-account show --wallet hot --data -",
        &format!("{submit} --tx -"),
    ] {
        assert_refused(dir, line, "larger than");
    }
}

#[test]
fn a_file_of_exactly_the_limit_is_read() {
    use quorate_io::bounded::read;
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, [7; 100]).expect("written");
    assert_eq!(read(file.path(), 100).expect("it fits"), [7; 100]);
    assert_eq!(read(file.path(), 99).expect_err("too large").kind(), io::ErrorKind::FileTooLarge);
    assert!(read(Path::new("/dev/null"), 100).expect("an empty file").is_empty());
}

/// Releases accepted any file as a passphrase, and their stores must still open.
#[test]
fn a_passphrase_file_may_be_larger_than_a_key_file() {
    use quorate_signer_node::{config::Unlock, seal::Secret};
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, vec![7; 8 << 20]).expect("written");
    let secret = Secret::read(&Unlock::Passphrase(file.path().to_owned())).expect("it fits");
    assert_matches!(secret, Secret::Passphrase(bytes) if bytes.len() == 8 << 20);
}
