//! Links and file ownership in a service's folder, where root also runs commands.

use std::{
    fs,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown, lchown, symlink},
    path::Path,
};

use quorate_signer_node::host::{self, Submission};
use quorate_testkit::skip;

use crate::{
    verbs::{quorate, run},
    world::stopped_cluster,
};

const SERVICE_USER: u32 = 54321;

#[track_caller]
fn assert_fails(root: &Path, line: &str, message: &str) {
    let output = run(root, line);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && stderr.contains(message), "{line}: {output:?}");
}

#[test]
fn no_file_is_created_through_a_link() {
    let (cluster, dir) = stopped_cluster();
    let (root, target) = (cluster.layout().root(), dir.path().join("target"));
    fs::create_dir(&target).expect("a folder");
    symlink(&target, root.join("node-1/node.db.orders")).expect("a link");
    assert_fails(
        root,
        "node clock --settle --yes --config node-1/node.toml",
        "node.db.orders is a link",
    );
    let lock = root.join("coordinator/coordinator.db.lock");
    symlink(target.join("lock"), lock).expect("a link");
    assert_fails(
        root,
        "coordinator run --stop-on-eof --config coordinator/coordinator.toml",
        "symbolic link",
    );
    symlink(target.join("stops"), root.join("node-2/node.db.stops")).expect("a link");
    quorate(root, &["node", "run", "--stop-on-eof", "--config", "node-2/node.toml"]);
    symlink(target.join("key"), root.join("node-3/tls.new")).expect("a link");
    assert!(quorate(root, &["cert", "rotate", "node-3"]).status.success());
    assert_eq!(fs::read_dir(&target).expect("a folder").count(), 0);
}

#[test]
fn an_answer_is_not_read_through_a_link() {
    let (cluster, dir) = stopped_cluster();
    let store = cluster.config(1).expect("a configuration").store;
    let submission = Submission::new(&store, 0, host::JUDGED, b"").expect("a submission");
    let secret = dir.path().join("secret");
    fs::write(&secret, "secret").expect("a file");
    symlink(&secret, submission.path().with_extension(host::ANSWER)).expect("a link");
    assert!(submission.take_answer().is_err());
}

#[test]
fn root_does_not_trust_or_take_over_the_files_of_a_service() {
    if !rustix::process::geteuid().is_root() {
        skip::report("root", "run the tests as root");
        return;
    }
    let (cluster, _dir) = stopped_cluster();
    let root = cluster.layout().root();
    let give = |name: &str| chown(root.join(name), Some(SERVICE_USER), None).expect("an owner");
    give("node-1/node.toml");
    give("coordinator/coordinator.toml");
    for line in [
        "node seal list --config node-1/node.toml",
        "node clock --config node-1/node.toml",
        "node run --stop-on-eof --config node-1/node.toml",
        "backup create --recipient none --out backups --config node-1/node.toml",
        "coordinator copy --out copy --config coordinator/coordinator.toml",
    ] {
        assert_fails(root, line, "belongs to user 54321");
    }
    let store = root.join("node-1/node.db");
    let submit = || Submission::new(&store, SERVICE_USER, "unread", b"");
    assert!(submit().is_err(), "the store is not that user's");
    give("node-1");
    give("node-1/node.db");
    let submission = submit().expect("a submission");
    for path in [submission.path(), &host::folder(&store)] {
        assert_eq!(path.metadata().expect("it exists").uid(), SERVICE_USER);
    }
}

#[test]
fn root_checks_the_whole_path_of_a_configuration_or_device_file() {
    if !rustix::process::geteuid().is_root() {
        skip::report("root", "run the tests as root");
        return;
    }
    let (cluster, _dir) = stopped_cluster();
    let root = cluster.layout().root();
    let link = |name: &str, target: &str, owner| {
        symlink(target, root.join(name)).expect("a link");
        lchown(root.join(name), Some(owner), None).expect("an owner");
    };
    let chmod = |name: &str, mode| {
        fs::set_permissions(root.join(name), fs::Permissions::from_mode(mode)).expect("a mode");
    };
    let refuses = |file: &str, message: &str| {
        assert_fails(root, &format!("node seal list --config {file}"), message);
        let keygen = format!("setup device keygen --device {file} --out new.key");
        assert_fails(root, &keygen, message);
    };
    link("own", "node-2/../node-1", 0);
    chmod("node-1", 0o1777);
    let list = ["node", "seal", "list", "--config", "own/node.toml"];
    let output = quorate(root, &list);
    assert!(output.status.success(), "{output:?}");

    link("folder", "node-1", SERVICE_USER);
    link("node-1/file.toml", "node.toml", SERVICE_USER);
    link("chain.toml", "folder/node.toml", 0);
    link("loop.toml", "loop.toml", 0);
    refuses("folder/node.toml", "folder belongs to user 54321");
    refuses("node-1/file.toml", "file.toml belongs to user 54321");
    refuses("chain.toml", "folder belongs to user 54321");
    refuses("loop.toml", "symbolic links");
    chown(root.join("node-2"), Some(SERVICE_USER), None).expect("an owner");
    refuses("node-2/node.toml", "node-2 belongs to user 54321");
    link("other", "node-2", SERVICE_USER + 1);
    chown(root.join("node-2/node.toml"), Some(SERVICE_USER), None).expect("an owner");
    refuses("other/node.toml", "other belongs to user 54322");
    chmod("node-3", 0o770);
    refuses("node-3/node.toml", "node-3 is writable by other users");
    chmod("node-1/node.toml", 0o660);
    refuses("node-1/node.toml", "node.toml is writable by other users");
}
