//! Seals in SoftHSM: loaded directly, behind a server that is killed, and behind a module that logs
//! every call.

use std::{
    fs,
    path::Path,
    sync::atomic::{AtomicBool, AtomicU32, Ordering},
};

use quorate_testkit::wait::eventually_blocking;
use rustix::process::Signal;

use super::{
    NODE,
    rig::{PIN, Rig, SOFTHSM, Server, TOKEN, has_package, has_softhsm, module},
};
use crate::world::{TestCluster, WAIT_TIMEOUT};

const P11_KIT: &str = "/usr/libexec/p11-kit/p11-kit-server";

/// Returns the client module for the server that [`serve`] starts.
pub(super) fn remote_module() -> Option<String> {
    let is_here = has_softhsm() && has_package(Path::new(P11_KIT).exists(), "p11-kit");
    module("p11-kit-client.so", "p11-kit-modules").filter(|_| is_here)
}

/// Serves all tokens on a Unix socket.
pub(super) fn serve(rig: &Rig) -> Server {
    let socket = rig.path("hsm.socket");
    let _first = fs::remove_file(&socket);
    let mut command = rig.tool(P11_KIT);
    command.args(["--foreground", "--provider", SOFTHSM, "--name"]);
    let server = Server::start(command.arg(&socket).arg("pkcs11:"));
    eventually_blocking("the token's server", || socket.exists());
    server
}

async fn pay(world: &mut TestCluster, name: &str) {
    let order = world.order(name, 1).await;
    world.client.submit(&order).await.expect("accepted");
    let end = world.client.wait(order.id(), WAIT_TIMEOUT).await;
    world.assert_signed(&end.expect("a signature"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_key_file_pays_is_backed_up_and_comes_back() {
    if !has_softhsm() {
        return;
    }
    let (rig, cluster, dir) = Rig::new();
    rig.make_token(TOKEN);
    let (hmac, gcm) = (rig.token_keys(SOFTHSM, "one"), rig.token_keys(SOFTHSM, "two"));
    rig.configure(1, &format!("[seal.hmac]\n{hmac}[seal.gcm]\n{gcm}mechanism = \"aes-gcm\"\n"));
    for seal in ["hmac", "gcm"] {
        rig.ok(&format!("node seal add {seal} {NODE}"));
    }
    rig.remove_key_file_seal(1);
    rig.ok("check-config node-1/node.toml");
    let mut world = Rig::world(cluster, dir).await;
    world.cluster.crash_node(3).expect("the process was running");
    world.cluster.connected(2).await.expect("two are left");
    pay(&mut world, "by-1-and-2").await;

    rig.fails(&format!("node seal remove gcm --yes {NODE}"), 8, "in use");
    rig.ok(&format!("node seal test {NODE}"));
    rig.ok(&format!("node clock {NODE}"));
    let recovery = rig.ok("backup keygen --out recovery.key");
    let recipient = recovery["recovery_key"].as_str().expect("a key");
    rig.ok(&format!("backup create {NODE} --recipient {recipient} --out backups"));
    world.cluster.crash_node(1).expect("the process was running");
    world.cluster.lose_store(1).expect("it is lost");
    let restore = format!("backup restore backups {NODE} --recovery-key recovery.key");
    fs::rename(rig.path("hsm.pin"), rig.path("away")).expect("the PIN");
    rig.fails(&restore, 3, "seal gcm");
    fs::rename(rig.path("away"), rig.path("hsm.pin")).expect("the PIN");
    rig.ok(&restore);
    assert_eq!(rig.ok(&format!("node seal test {NODE}"))["seals"][1]["opens"], true);

    // The first seal that is tried is lost, and the node starts with the second.
    rig.replace("c/node-1/node.toml", "key = \"two\"", "key = \"gone\"");
    assert_eq!(rig.cause("gcm"), "no-key");
    world.cluster.start_node(1).expect("it starts");
    world.cluster.connected(2).await.expect("the node reconnects");
    assert!(rig.text("c/node-1/log").contains(r#""message":"store unlocked","seal":"hmac""#));
}

#[test]
fn a_wrong_pin_reaches_the_token_once() {
    let Some(spy) = module("pkcs11-spy.so", "opensc").filter(|_| has_softhsm()) else {
        return;
    };
    let (rig, _cluster, _dir) = Rig::new();
    rig.make_token(TOKEN);
    let keys = rig.token_keys(&spy, "one");
    rig.configure(1, &format!("[seal.hsm]\n{keys}[seal.twin]\n{keys}"));
    for seal in ["hsm", "twin"] {
        rig.ok(&format!("node seal add {seal} {NODE}"));
    }
    rig.remove_key_file_seal(1);
    let refusals = || rig.text("calls").matches("CKR_PIN_INCORRECT").count();

    rig.write("hsm.pin", "000000\n");
    let run = format!("node run --stop-on-eof {NODE}");
    rig.fails(&run, 1, "refuses the PIN");
    for saved in ["000000\n", "\u{feff}000000\r\n"] {
        rig.write("hsm.pin", saved);
        rig.fails(&run, 1, "has refused the PIN");
    }
    rig.fails(&format!("node clock {NODE}"), 7, "has refused the PIN");
    assert_eq!((rig.cause("hsm"), refusals()), ("wrong-pin".into(), 1));
    assert_eq!((rig.cause("hsm --retry-pin"), refusals()), ("wrong-pin".into(), 2));
    assert_eq!((rig.cause("hsm"), refusals()), ("wrong-pin".into(), 2));

    // No PIN is sent to the token if a failed attempt could not be recorded.
    let logins = || rig.text("calls").matches("C_Login").count();
    let before = logins();
    rig.write("hsm.pin", format!("\u{feff}{PIN}\r\n"));
    let (plain, nowhere) = ("[seal.hsm]\n", "[seal.hsm]\nstate = \"nowhere\"\n");
    rig.replace("c/node-1/node.toml", plain, nowhere);
    assert_eq!((rig.cause("hsm"), logins()), ("file".into(), before));
    rig.replace("c/node-1/node.toml", nowhere, plain);
    rig.ok(&run);

    rig.replace("c/node-1/node.toml", TOKEN, "another");
    assert_eq!(rig.cause("hsm"), "absent");
    assert_eq!(refusals(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_node_notices_a_changed_pin_with_one_attempt_and_keeps_signing() {
    let Some(spy) = module("pkcs11-spy.so", "opensc").filter(|_| has_softhsm()) else {
        return;
    };
    let (rig, cluster, dir) = Rig::new();
    rig.make_token(TOKEN);
    let keys = rig.token_keys(&spy, "one");
    let seals = format!("[seal.hsm]\n{keys}[seal.twin]\n{keys}");
    rig.configure(1, &format!("{seals}[seal]\nprobe_interval = \"200ms\"\n"));
    for seal in ["hsm", "twin"] {
        rig.ok(&format!("node seal add {seal} {NODE}"));
    }
    let mut world = Rig::world(cluster, dir).await;
    world.cluster.crash_node(3).expect("the process was running");
    world.cluster.connected(2).await.expect("two are left");
    let calls = |name: &str| rig.text("calls").matches(name).count();
    let logged = |text: &str| rig.text("c/node-1/log").matches(text).count();

    // SoftHSM may not find the token while the node logs in.
    let mut change = rig.tool("pkcs11-tool");
    change.args(["--module", SOFTHSM, "--token-label", TOKEN]);
    change.args(["--change-pin", "--pin", PIN, "--new-pin", "16180339"]);
    eventually_blocking("the new PIN", || change.output().expect("pkcs11-tool").status.success());
    eventually_blocking("both seals' loss", || logged(r#""cause":"wrong-pin""#) >= 2);
    pay(&mut world, "with-a-changed-pin").await;

    let sessions = calls("C_OpenSession");
    eventually_blocking("eleven more probes of both seals", || {
        calls("C_OpenSession") >= sessions + 22
    });
    assert_eq!(calls("CKR_PIN_INCORRECT"), 1);

    let returns = logged("seal is back");
    rig.write("hsm.pin", "16180339\n");
    eventually_blocking("both seals' return", || logged("seal is back") >= returns + 2);
    assert_eq!(calls("CKR_PIN_INCORRECT"), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn softhsm_is_killed_and_restarted_under_load() {
    let Some(module) = remote_module() else {
        return;
    };
    let (rig, cluster, dir) = Rig::new();
    let token = |node: u16| format!("node-{node}");
    (1..=3).for_each(|node| rig.make_token(&token(node)));
    let server = serve(&rig);
    for node in 1..=3 {
        let keys = rig.token_keys(&module, "seal").replace(TOKEN, &token(node));
        rig.configure(
            node,
            &format!("[seal.hsm]\n{keys}timeout = \"1m\"\n[seal]\nprobe_interval = \"200ms\"\n"),
        );
        rig.ok(&format!("node seal add hsm --config node-{node}/node.toml"));
    }
    rig.remove_key_file_seal(1);
    rig.remove_key_file_seal(2);
    let mut world = Rig::world(cluster, dir).await;
    let (paid, is_over) = (AtomicU32::new(0), AtomicBool::new(false));
    let said =
        |node: u16, what: &str| rig.text(&format!("c/node-{node}/log")).matches(what).count();
    let payments_continue = || {
        let before = paid.load(Ordering::Relaxed);
        eventually_blocking("payments", || paid.load(Ordering::Relaxed) > before + 2);
    };
    let outages = || {
        let mut server = server;
        for _ in 0..2 {
            let count = |what| [1, 2, 3].map(|node| said(node, what));
            let grows = |what, before: [usize; 3]| {
                eventually_blocking(what, || {
                    count(what).iter().zip(before).all(|(now, before)| *now > before)
                });
            };
            let (lost, back) = (count("seal is lost"), count("seal is back"));
            drop(server);
            grows("seal is lost", lost);
            payments_continue();
            server = serve(&rig);
            grows("seal is back", back);
        }
        server.signal(Signal::STOP);
        payments_continue();
        server.signal(Signal::CONT);
        server
    };
    let runtime = tokio::runtime::Handle::current();
    let server = std::thread::scope(|scope| {
        let outages = scope.spawn(outages);
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                let name = format!("load-{}", paid.load(Ordering::Relaxed));
                runtime.block_on(pay(&mut world, &name));
                paid.fetch_add(1, Ordering::Relaxed);
            }
        });
        let server = outages.join();
        is_over.store(true, Ordering::Relaxed);
        server.expect("every outage was survived")
    });
    world.cluster.check().expect("nobody has stopped");

    // With `stop_after`, a module that hangs stops the node, and its key file cannot restart it.
    world.cluster.crash_node(3).expect("the process was running");
    world.cluster.connected(2).await.expect("two are left");
    rig.replace(
        "c/node-3/node.toml",
        "timeout = \"1m\"\n[seal]\n",
        "timeout = \"3s\"\n[seal]\nstop_after = \"2s\"\n",
    );
    world.cluster.start_node(3).expect("it starts");
    world.cluster.connected(3).await.expect("the node reconnects");
    server.signal(Signal::STOP);
    let mut stopped = Ok(());
    eventually_blocking("the node's end", || {
        stopped = world.cluster.check();
        stopped.is_err()
    });
    let message = stopped.expect_err("it has stopped").to_string();
    assert!(message.contains("exit status: 1") && message.contains("node-3"), "{message}");
    for what in [r#""cause":"timeout""#, "node stopped", "as seal.stop_after says"] {
        assert_eq!(said(3, what), 1, "{what}");
    }
    assert!(!rig.path("c/node-3/node.db-wal").exists(), "the store was closed");
    let events = rig.events(3);
    let first = ["added hsm", "unlocked hsm", "lost hsm", "back hsm"];
    assert_eq!(events[..4], first, "{events:?}");
    assert_eq!(events[events.len() - 2..], ["lost hsm", "withdrawn "]);
    drop(server);
    rig.fails("node run --config node-3/node.toml", 1, "is in no slot");
    pay(&mut world, "by-the-others").await;
}
