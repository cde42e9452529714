//! Approvals from an offline machine through QR frames, and the policy template for wallet tiers.

use std::{fs, path::Path};

use serde_json::{Value, json};

use crate::{
    transfer_commands::{Backend, text},
    verbs::{expect_exit, run, run_ok, text_of},
    world::{TestCluster, WAIT_TIMEOUT},
};

/// Carries a file to another directory as frames in reverse order, and returns the command that
/// `request qr scan` suggests.
fn carry(from: &Path, to: &Path, name: &str) -> String {
    let shown = run(from, &format!("request qr show {name}"));
    expect_exit(&shown, 0);
    let frames = String::from_utf8(shown.stdout).expect("text");
    let reversed: Vec<&str> = frames.lines().rev().collect();
    fs::write(to.join("frames"), reversed.join("\r\n")).expect("a file");
    let reply = text_of(to, &format!("request qr scan frames --out {name}"), 0);
    assert_eq!(
        fs::read(to.join(name)).expect("a copy"),
        fs::read(from.join(name)).expect("a file")
    );
    let command = reply.lines().find_map(|line| line.strip_prefix("  quorate "));
    command.expect("the next command").to_owned()
}

/// Approves `request.state` in a directory with only the cluster file and the approver's key, and
/// sends the approval. Without a client certificate, that directory cannot use the coordinator.
fn approve_offline(root: &Path, person: &str) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let offline = dir.path();
    fs::copy(root.join("cluster.toml"), offline.join("cluster.toml")).expect("the cluster file");
    fs::copy(root.join(format!("people/{person}.key")), offline.join("key")).expect("the key");
    let approve = carry(root, offline, "request.state")
        .replace("NAME", person)
        .replace("--credential ID", "--credential key")
        .replace("FILE", "key");
    text_of(offline, &format!("{approve} --yes"), 0);
    let refused = run(offline, "request qr show key");
    assert_eq!((refused.status.code(), refused.stdout.len()), (Some(3), 0), "{refused:?}");
    text_of(root, &carry(offline, root, "approval.statement"), 0);
    fs::remove_file(root.join("approval.statement")).expect("the approval");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_is_approved_offline_through_qr_frames() {
    let mut world = TestCluster::new(1_000_000_000, 1).await;
    let root = &world.cluster.layout().root().to_owned();
    let request = world.order("cold", 1_000).await;
    let id = world.client.submit(&request).await.expect("it waits").id;
    text_of(root, &format!("request export {id} --out request.state"), 0);

    let shown = run_ok(root, "request qr show request.state --svg codes");
    let frames: Vec<&str> = shown["frames"].as_array().expect("frames").iter().map(text).collect();
    assert_eq!(fs::read_dir(root.join("codes")).expect("images").count(), frames.len());
    text_of(root, "request qr show request.state --svg codes", 3);
    let whole = frames.join("\n");
    for refused in [frames[1..].join("\n"), whole.replace("-STATE/", "-STATEMENT/")] {
        fs::write(root.join("frames"), refused).expect("a file");
        text_of(root, "request qr scan frames --out copy", 3);
        assert!(!root.join("copy").exists());
    }
    fs::write(root.join("frames"), whole).expect("a file");
    let scanned = run_ok(root, "request qr scan frames --out copy");
    assert_eq!(scanned["request_ids"], json!([id.to_string()]));
    text_of(root, "request qr scan frames --out copy", 3);

    for person in ["alice", "bob"] {
        approve_offline(root, person);
    }
    world.assert_signed(&world.client.wait(id, WAIT_TIMEOUT).await.expect("a signature"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transfer_is_approved_offline_through_qr_frames() {
    let Some(backend) = Backend::start().await else { return };
    let command = backend.command("");
    let root = command.get_current_dir().expect("the cluster's directory");
    let to = quorate_demo::demo::chain::ChainCluster::customer(2);
    let send = format!("transfer --wallet eth-hot --amount 15000_USDC --to {to} --wait 0");
    let waiting = backend.run(&send, 5);
    let id = text(&waiting["transfer_id"]);
    backend.run(&format!("request export {id} --out request.state"), 0);
    for person in ["alice", "bob"] {
        approve_offline(root, person);
    }
    let request: Value = backend.run(&format!("request status {id} --wait 60"), 0);
    assert_eq!(request["transfer"]["state"], "final");
}

#[test]
fn the_tiers_template_has_no_lint_warnings() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/policies");
    text_of(&dir, "policy lint tiers.toml --strict", 0);
}
