//! The shipped nginx configuration, in a real nginx.

use std::{
    net::SocketAddr,
    path::Path,
    process::{Child, Command, Stdio},
    sync::Arc,
    time::Duration,
};

use quorate_cluster_testkit::cluster::reserve_port;
use quorate_testkit::skip;
use quorate_tls::config::provider;
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, pem::PemObject as _},
};
use serde_json::json;
use tokio::{
    io::AsyncWriteExt as _,
    net::{TcpSocket, TcpStream},
    time::sleep,
};
use tokio_rustls::TlsConnector;

use super::{Answer, Connection, JSON, MACHINE, anonymous, call, serve, submission};
use crate::service::cluster::{LOOKS, cancellation};

const PROGRAM: &str = "/usr/sbin/nginx";
const SHIPPED: &str = include_str!("../../../../deploy/nginx/quorate.conf");

struct Nginx {
    process: Child,
    address: SocketAddr,
    folder: tempfile::TempDir,
    _claim: TcpSocket,
}

impl Nginx {
    /// Changes only the addresses, the host name and the certificate.
    async fn start(coordinator: SocketAddr) -> Self {
        let (address, claim) = reserve_port();
        let folder = tempfile::tempdir().expect("a folder");
        let certify = "req -x509 -newkey ed25519 -nodes -subj /CN=localhost -keyout localhost.key -out localhost.pem \
                       -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE";
        let made = Command::new("openssl").args(certify.split(' ')).current_dir(&folder).output();
        assert!(made.expect("openssl").status.success());
        let site = SHIPPED
            .replace("127.0.0.1:8080", &coordinator.to_string())
            .replace("listen 443", &format!("listen {address}"))
            .replace("pay.example.com", "localhost")
            .replace("/etc/ssl/certs/", "")
            .replace("/etc/ssl/private/", "");
        let temporary = ["client_body", "fastcgi", "proxy", "scgi", "uwsgi"]
            .map(|kind| format!("{kind}_temp_path {kind};"))
            .concat();
        let config = format!(
            "daemon off; master_process off; pid nginx.pid; events {{}} http {{ access_log off; {temporary}\n{site}}}"
        );
        std::fs::write(folder.path().join("nginx.conf"), config).expect("a file");
        let mut command = Command::new(PROGRAM);
        command.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(folder.path());
        let process = command.stdin(Stdio::null()).spawn().expect("it starts");
        let mut nginx = Self { process, address, folder, _claim: claim };
        while TcpStream::connect(address).await.is_err() {
            assert!(nginx.process.try_wait().expect("a status").is_none(), "nginx has ended");
            sleep(Duration::from_millis(20)).await;
        }
        nginx
    }

    async fn connect(&self) -> Connection {
        let mut roots = RootCertStore::empty();
        let certificate = CertificateDer::from_pem_file(self.folder.path().join("localhost.pem"));
        roots.add(certificate.expect("a certificate")).expect("a root");
        let config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_root_certificates(roots)
            .with_no_client_auth();
        let tcp = TcpStream::connect(self.address).await.expect("connects");
        let name = "localhost".try_into().expect("a name");
        let tls = TlsConnector::from(Arc::new(config)).connect(name, tcp).await;
        Connection::over(tls.expect("a handshake"))
    }

    async fn send(&self, bytes: &[u8]) -> Answer {
        let mut connection = self.connect().await;
        // A refusal may arrive before the whole body is sent.
        let _refused = connection.0.write_all(bytes).await;
        let _refused = connection.0.flush().await;
        connection.read().await.expect("an answer")
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        let _gone = self.process.kill();
        let _reaped = self.process.wait();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_api_and_the_console_work_through_the_shipped_configuration() {
    if !Path::new(PROGRAM).exists() {
        skip::report("nginx", "install the package");
        return;
    }
    let served = serve("tls = 'proxy'\nproxies = ['127.0.0.1']\norigin = 'https://localhost'");
    served.cluster.install_policy(&served.running).await;
    let nginx = Nginx::start(served.address).await;
    let get = |target: &str| call(MACHINE, "GET", target, "", b"");
    let post = |target: &str, body: &str| call(MACHINE, "POST", target, JSON, body.as_bytes());

    // Tokens sign the target as it was sent.
    assert_eq!(nginx.send(&get("/v1/wallets/h%6Ft")).await.ok()["id"], "hot");
    assert_eq!(nginx.send(&get("/v1/wallets/ops%3Aeth")).await.status, 404);
    nginx.send(&get("/v1/payments?text=a%2Fb+c%20d")).await.ok();
    let long = format!("X-Padding: {}\r\n", "x".repeat(15_000));
    nginx.send(&call(MACHINE, "GET", "/v1/wallets", &long, b"")).await.ok();

    let foreign = b"GET /v1/openapi.json HTTP/1.1\r\nHost: other.example\r\n\r\n";
    nginx.send(foreign).await.refused(421, "Host");

    // The coordinator's limit applies, not nginx's default of 1 MiB.
    let intent = served.cluster.intent(1, 5_000_000);
    let body = submission(&intent).to_string();
    let padded = |size: usize| post("/v1/requests", &(" ".repeat(size - body.len()) + &body));
    assert_eq!(nginx.send(&padded(2560 << 10)).await.ok()["state"], "announced");
    nginx.send(&padded((2560 << 10) + 1)).await.refused(413, "body");

    let at = format!("/v1/requests/{}", hex::encode(intent.digest()));
    let mut poll = nginx.connect().await;
    poll.write(&get(&format!("{at}?wait_ms=25000"))).await;
    assert_eq!(nginx.send(&get(&format!("{at}?wait_ms=200"))).await.ok()["state"], "announced");
    let cancel = json!({ "statement": hex::encode(cancellation(MACHINE, intent.digest())) });
    nginx.send(&post(&format!("{at}/cancel"), &cancel.to_string())).await.ok();
    assert_eq!(poll.read().await.expect("an answer").ok()["state"], "cancelled");

    let mut page = nginx.send(&anonymous("GET", "/", "", b"")).await;
    while let Some(location) = page.header("location") {
        assert!(location.starts_with('/'), "{location}");
        page = nginx.send(&anonymous("GET", location, "", b"")).await;
    }
    assert!(page.status == 200 && page.header("content-security-policy").is_some(), "{page:?}");
    let asset = page.body.split('"').find(|part| part.starts_with("/console/assets/"));
    assert_eq!(nginx.send(&anonymous("GET", asset.expect("an asset"), "", b"")).await.status, 200);

    // A client cannot escape its rate limit by claiming other addresses.
    let mut client = nginx.connect().await;
    for number in 0..LOOKS {
        let claim = format!("X-Forwarded-For: 2001:db8:{number}::1\r\n");
        if client.ask(&anonymous("GET", "/absent", &claim, b"")).await.status == 429 {
            return;
        }
    }
    panic!("no limit");
}
