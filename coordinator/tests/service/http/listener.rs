//! Certificates, proxies, and clients that are slow or many.

use std::{sync::Arc, time::Duration};

use quorate_cluster_testkit::cluster::{cluster_id, now_ms};
use quorate_tls::{
    config::{provider, read_leaf},
    identity::Role,
    pki::Validity,
};
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};
use tokio::{
    io::AsyncWriteExt as _,
    net::TcpStream,
    time::{sleep, timeout},
};
use tokio_rustls::{TlsConnector, client::TlsStream};

use super::{Connection, JSON, MACHINE, Served, anonymous, call, serve};
use crate::service::cluster::LOOKS;

/// Timeout for an expected event, generous enough for a busy machine.
const AT_LAST: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(50);

async fn handshake(
    served: &Served,
    name: &'static str,
    role: Option<Role>,
) -> std::io::Result<TlsStream<TcpStream>> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::from_pem_file(
        served.cluster.folder().join("ca.pem"),
    ));
    let config =
        ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let config = config.expect("versions").with_root_certificates(roots);
    let config = match role.map(|role| served.cluster.certificates.of_role(role)) {
        None => config.with_no_client_auth(),
        Some(files) => {
            let chain = vec![CertificateDer::from_pem_file(files.cert).expect("reads")];
            let key = PrivateKeyDer::from_pem_file(files.key).expect("reads");
            config.with_client_auth_cert(chain, key).expect("a pair")
        }
    };
    let tcp = TcpStream::connect(served.address).await?;
    TlsConnector::from(Arc::new(config)).connect(name.try_into().expect("a name"), tcp).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_admit_by_role_until_revoked_and_the_server_certificate_reloads() {
    let served = serve(
        "tls = \"files\"\norigin = \"https://localhost\"\ncert = \"coordinator.pem\"\nkey = \"coordinator.key\"",
    );
    let cluster = &served.cluster;
    cluster.install_policy(&served.running).await;
    let connect = async |role| {
        Connection::over(handshake(&served, "coordinator.test", role).await.expect("connects"))
    };
    let [wallets, audit] =
        ["/v1/wallets", "/v1/audit"].map(|target| anonymous("GET", target, "", b""));
    for (role, due) in [
        (None, [401, 401]),
        (Some(Role::Node(1)), [403, 403]),
        (Some(Role::Client), [200, 403]),
        (Some(Role::Operator), [200, 200]),
    ] {
        let mut connection = connect(role).await;
        let found = [connection.ask(&wallets).await.status, connection.ask(&audit).await.status];
        assert_eq!(found, due, "{role:?}");
    }
    let answer = connect(None).await.ask(&call(MACHINE, "GET", "/v1/wallets", "", b"")).await;
    assert!(answer.status == 200 && answer.header("strict-transport-security").is_some());

    let mut open = connect(Some(Role::Client)).await;
    let from_a_page = anonymous("GET", "/v1/wallets", "Origin: https://localhost\r\n", b"");
    open.ask(&from_a_page).await.refused(401, "Authorization");
    let files = cluster.certificates.of_role(Role::Client);
    let serial = read_leaf(&files.cert, &cluster_id()).expect("reads").serial;
    let list =
        cluster.certificates.authority.crl(&[serial], 2, Validity::days(now_ms() / 1_000, 30));
    std::fs::write(files.crl, list.expect("a list")).expect("writes");
    cluster.certificates.issue(
        "coordinator",
        Role::Coordinator,
        &["coordinator.test", "localhost"],
    );
    let followed = async {
        while open.ask(&wallets).await.status == 200
            || handshake(&served, "localhost", None).await.is_err()
        {
            sleep(PAUSE).await;
        }
    };
    timeout(AT_LAST, followed).await.expect("the new files are in use");
    open.ask(&wallets).await.refused(401, "certificate");
    let mut fresh = connect(Some(Role::Client)).await;
    drop(fresh.0.write_all(&wallets).await);
    assert!(fresh.read().await.is_none());
    connect(Some(Role::Operator)).await.ask(&wallets).await.ok();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_proxy_is_answered_and_callers_are_counted_by_what_it_appends() {
    let behind = |proxy| {
        serve(&format!(
            "tls = \"proxy\"\norigin = \"https://localhost\"\nconsole = false\nproxies = [\"{proxy}\"]"
        ))
    };
    let from = |hops: &str| anonymous("GET", "/", &format!("X-Forwarded-For: {hops}\r\n"), b"");
    let served = behind("192.0.2.1");
    served.send(&from("192.0.2.1")).await.refused(403, "");
    let admin = served.send(b"GET /v1/health/admin HTTP/1.0\r\n\r\n").await;
    admin.ok();
    let payments = served.send(b"GET /v1/health HTTP/1.0\r\n\r\n").await;
    assert_eq!(payments.status, 503, "no policy is in force");

    let served = behind("127.0.0.0/8");
    let mut proxy = served.connect().await;
    for number in 0..LOOKS {
        let claimed = format!("2001:db8:{number}::1, 2001:db8::{number}, 127.0.0.2");
        if proxy.ask(&from(&claimed)).await.status == 429 {
            proxy.ask(&from("192.0.2.7")).await.refused(404, "");
            return;
        }
    }
    panic!("no limit");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_clients_lose_their_connections() {
    let served = serve("tls = \"none\"\nclient_timeout = \"2s\"");
    served.cluster.install_policy(&served.running).await;
    let head = async {
        let mut connection = served.connect().await;
        connection.write(b"GET / HTTP/1.1\r\nHo").await;
        assert!(connection.read().await.is_none());
    };
    let body = async {
        let mut bytes = call(MACHINE, "POST", "/v1/freeze", JSON, b"{}");
        bytes.pop();
        served.send(&bytes).await.refused(408, "body");
    };
    let reader = async {
        let mut connection = served.connect().await;
        let asks = anonymous("GET", "/v1/openapi.json", "", b"").repeat(100);
        while connection.0.write_all(&asks).await.is_ok() {
            sleep(PAUSE).await;
        }
    };
    timeout(AT_LAST, async { tokio::join!(head, body, reader) }).await.expect("all are closed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idling_and_slow_headers_have_separate_timeouts() {
    let health = b"GET /v1/health/admin HTTP/1.1\r\nHost: localhost\r\n\r\n";
    let proxied = async {
        let served = serve(
            "tls = 'proxy'\nproxies = ['127.0.0.1']\norigin = 'https://localhost'\nclient_timeout = '1s'",
        );
        let (mut idle, mut slow) = (served.connect().await, served.connect().await);
        idle.ask(health).await.ok();
        slow.ask(health).await.ok();
        slow.write(b"GET / HTTP/1.1\r\nHo").await;
        assert!(slow.read().await.is_none());
        assert!(served.connect().await.read().await.is_none(), "no first call");
        idle.ask(health).await.ok();
    };
    let direct = async {
        let served = serve("tls = 'none'\nclient_timeout = '10m'\nidle_timeout = '1s'");
        let mut idle = served.connect().await;
        idle.ask(health).await.ok();
        assert!(idle.read().await.is_none());
    };
    timeout(AT_LAST, proxied).await.expect("the slow ones are closed");
    timeout(AT_LAST, direct).await.expect("the idle one is closed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_anonymous_connections_block_nobody() {
    let served = serve("tls = \"none\"\nconnections = 4\nclient_timeout = \"10m\"");
    served.cluster.install_policy(&served.running).await;
    let (mut known, ask) = (served.connect().await, call(MACHINE, "GET", "/v1/cluster", "", b""));
    known.ask(&ask).await.ok();
    let mut strangers = Vec::new();
    for _ in 0..8 {
        strangers.push(served.connect().await);
    }
    served.send(&ask).await.ok();
    known.ask(&ask).await.ok();
    for unknown_party in &mut strangers[..6] {
        assert!(timeout(AT_LAST, unknown_party.read()).await.expect("closed").is_none());
    }
}
