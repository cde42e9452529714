//! The coordinator's TLS key and an initiator's key in a token.

use std::fs;

use quorate_testkit::wait::eventually_blocking;

use super::{
    rig::{PIN, Rig, SOFTHSM, TOKEN, has_package, has_softhsm, runs},
    tokens::{remote_module, serve},
};
use crate::world::PAYEE;

/// Writes `NAME.toml` for the token's key of that name.
fn device(rig: &Rig, module: &str, name: &str) {
    let keys = rig.token_keys(module, name);
    rig.write(&format!("c/{name}.toml"), format!("\u{feff}[device]\n{keys}").replace('\n', "\r\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_imported_into_a_token_can_sign() {
    if !has_softhsm() {
        return;
    }
    let (rig, cluster, dir) = Rig::new();
    rig.make_token(TOKEN);
    let mut imported = Vec::new();
    for (name, file) in [("tls", "coordinator/tls.key"), ("payer", "client/initiator.key")] {
        device(&rig, SOFTHSM, name);
        let import = format!("setup device import {file} --device {name}.toml --out kept");
        if name == "payer" {
            rig.fails(&import.replace("payer.toml", "tls.toml"), 7, "another key has its label");
        }
        imported.push(rig.ok(&import));
        fs::rename(rig.path("c/kept"), rig.path(&format!("c/{file}"))).expect("renamed");
    }
    assert!(rig.text("c/cluster.toml").contains(imported[0]["pin"].as_str().expect("a pin")));
    if has_package(runs("pkcs11-tool"), "opensc") {
        let mut tool = rig.tool("pkcs11-tool");
        tool.args(["--module", SOFTHSM, "--pin", PIN, "--list-objects", "--type", "privkey"]);
        let listed = String::from_utf8(tool.output().expect("it runs").stdout).expect("text");
        assert_eq!(listed.matches("Access:     sensitive\n").count(), 2, "{listed}");
    }
    rig.ok("check-config coordinator/coordinator.toml");
    rig.ok("cert rotate coordinator");
    assert!(!rig.text("c/coordinator/tls.key").contains("PRIVATE KEY"));

    // The test setup reads a plain seed from the initiator's key file.
    let kept = rig.text("c/client/initiator.key");
    rig.write("c/payer.key", kept);
    rig.write("c/client/initiator.key", "33".repeat(32));
    let _world = Rig::world(cluster, dir).await;
    let (to, hash) = (bs58::encode(PAYEE).into_string(), bs58::encode([5; 32]).into_string());
    let submit = |name: &str, lamports: u64| {
        format!(
            "request submit --wallet hot --to {to} --lamports {lamports} --blockhash {hash} --idempotency-key {name} --initiator backend --initiator-key payer.key"
        )
    };
    assert_eq!(rig.ok(&format!("{} --wait 60", submit("small", 1)))["state"], "released");
    let (_, large) = rig.run(&submit("large", 2_000_000));
    let id = large["request_id"].as_str().unwrap_or_else(|| panic!("{large}"));
    let (_, cancelled) = rig.run(&format!(
        "request cancel {id} --person backend --credential key --signing-key payer.key"
    ));
    assert_eq!(cancelled["state"], "cancelled", "{cancelled}");
    rig.write("hsm.pin", "000000");
    rig.fails(&submit("unsigned", 1), 7, "refuses the PIN");

    // Approvers and nodes receive their key files from others, so these must not refer to a device.
    rig.write("c/operator/tls.key", rig.text("c/payer.key"));
    rig.fails("key list", 3, "malformed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_coordinator_moves_to_a_key_that_was_made_in_a_token_and_outlives_its_restart() {
    let Some(module) = remote_module() else {
        return;
    };
    let (rig, mut cluster, _dir) = Rig::new();
    rig.make_token(TOKEN);
    let server = serve(&rig);
    device(&rig, SOFTHSM, "edwards");
    let made = rig.ok("setup device keygen --device edwards.toml --out edwards.key");
    assert_eq!(
        rig.ok("setup device keygen --device edwards.toml --out again.key")["pin"],
        made["pin"]
    );
    device(&rig, &module, "tls");
    let made =
        rig.ok("setup device keygen --device tls.toml --curve p256 --out coordinator/tls.next.key");

    // The certificate authority needs no token.
    drop(server);
    let step = |step: &str| format!("cert rotate coordinator --new-key {step}");
    rig.ok(&step("prepare"));
    rig.ok(&step("activate"));
    assert_eq!(rig.ok(&step("finish"))["pins"], serde_json::json!([made["pin"]]));
    rig.fails(&step("prepare"), 3, "is in a device");
    rig.fails("coordinator run --config coordinator/coordinator.toml", 1, "is in no slot");

    let server = serve(&rig);
    // The token signs the request for a renewal, and the coordinator starts with that certificate.
    assert_eq!(rig.ok("cert request --dir coordinator")["pin"], made["pin"]);
    rig.ok("cert sign coordinator.request --service coordinator --days 30");
    rig.ok("cert accept coordinator.certificate --dir coordinator");
    cluster.start().await.expect("TLS handshakes succeed with the key in the token");
    let client = cluster.client("client").await.expect("a client");
    client.cluster_info().await.expect("an answer");
    drop(server);
    assert_eq!(rig.run("key list").0, 6);
    client.cluster_info().await.expect("a connection that is up stays up");
    let _server = serve(&rig);
    eventually_blocking("a handshake", || rig.run("key list").0 == 0);
}
