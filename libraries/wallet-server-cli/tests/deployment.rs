//! The checks of every serving program, a full disk under the databases, and PostgreSQL URLs.

use std::fs;
use std::net::SocketAddr;

use quorate_core::id::Purpose;
use quorate_testkit::disk::SmallDisk;
use quorate_testkit::serving::{HttpPort, check};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::net::TcpSocket;

use crate::device::Device;
use crate::program::Installation;

/// Reserves a port that refuses connections until a server listens on it.
fn reserve_port() -> (TcpSocket, SocketAddr) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = socket.local_addr().unwrap();
    (socket, address)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_wallet_server_passes_the_serving_checks() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();

    let installation = Installation::new().await;
    let (_reserved, address) = reserve_port();
    installation.edit("127.0.0.1:0", &address.to_string());
    installation.configure("[tls]\ncert = \"http.pem\"\nkey = \"http.key\"");

    let folder = installation.path("");
    let port = HttpPort { address, connections: 10_000, tls_folder: Some(&folder) };
    check(installation.command("run"), port);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_stops_signing_until_it_has_space() {
    let folder = tempfile::tempdir().unwrap();
    let Some(disk) = SmallDisk::mount(folder.path()) else { return };
    let installation = Installation::new().await;
    for entry in installation.path("").read_dir().unwrap().map(Result::unwrap) {
        if entry.path().is_file() {
            fs::copy(entry.path(), disk.path().join(entry.file_name())).unwrap();
        }
    }
    installation.configure(&format!("[database]\npath = {:?}", disk.path().join("wallets.db")));
    let server = installation.run();
    let (device, _) = Device::with_wallet(&installation, &server, Purpose::Ed25519).await;

    disk.fill();
    device.pay(&server, "1", 1).await.unwrap_err();

    disk.clear();
    device.pay(&server, "2", 1).await.unwrap();
    server.stop().await;
}

#[tokio::test]
async fn a_database_url_may_verify_the_server() {
    let installation = Installation::new().await;
    let (_reserved, address) = reserve_port();
    let authority = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    fs::create_dir(installation.path("secrets")).unwrap();
    installation.write_secret("secrets/ca.pem", &authority.cert.pem());
    installation.configure("[database]\nurl_file = \"secrets/url\"");

    for (parameters, code, expected) in [
        ("sslmode=verify-full&sslrootcert=ca.pem", 6, "refused"),
        ("sslmode=verify-full&sslrootcert=absent.pem", 3, "absent.pem"),
        ("sslmode=verify-ca", 3, "add sslrootcert"),
        ("sslmode=verify", 3, "sslmode must be one of"),
    ] {
        let url = format!("postgres://quorate:hunter2@{address}/wallets?{parameters}");
        installation.write_secret("secrets/url", &url);
        let message = installation.fails("list", code);
        assert!(message.contains(expected) && !message.contains("hunter2"), "{message}");
    }
}
