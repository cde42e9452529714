//! Calls through Tinyproxy.

use std::{
    assert_matches, fs,
    net::TcpListener,
    path::Path,
    process::{Child, Command, Stdio},
    time::Duration,
};

use quorate_host::settings::parse;
use quorate_http::{CallError, Caller, Target};
use quorate_testkit::{files::write_private, skip};

use crate::server::{Server, certify};

const TIMEOUT: Duration = Duration::from_secs(60);

/// A proxy that requires a password and opens tunnels to one port.
struct Tinyproxy {
    process: Child,
    port: u16,
}

impl Tinyproxy {
    async fn start(folder: &Path, allowed_port: u16) -> Option<Self> {
        let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let config = folder.join("tinyproxy.conf");
        let lines = format!(
            "Port {port}\nListen 127.0.0.1\nTimeout 60\nBasicAuth quorate secret\nConnectPort {allowed_port}\n"
        );
        fs::write(&config, lines).unwrap();

        let mut command = Command::new("tinyproxy");
        command.arg("-d").arg("-c").arg(config).stdout(Stdio::null());
        let mut proxy = Self { process: command.spawn().ok()?, port };
        while tokio::net::TcpStream::connect(("127.0.0.1", port)).await.is_err() {
            assert_eq!(proxy.process.try_wait().unwrap(), None, "Tinyproxy has exited");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Some(proxy)
    }
}

impl Drop for Tinyproxy {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

/// Reads the keys of a table, and returns its target or its problems.
fn read(folder: &Path, keys: &str) -> Result<Target, String> {
    let text = format!("[hook]\n{keys}");
    let (target, problems) = parse(&text, folder, |tables| Target::read(tables, "hook"));
    target.ok_or_else(|| format!("{problems:?}"))
}

#[tokio::test]
async fn a_proxy_that_never_answers_ends_in_a_timeout() {
    let folder = tempfile::tempdir().unwrap();
    certify(folder.path(), "server");
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let proxy = silent.local_addr().unwrap();
    let keys =
        format!("url = 'https://localhost/in'\nca = 'server.pem'\nproxy = 'http://{proxy}/'");

    let caller = Caller::new(read(folder.path(), &keys).unwrap(), Duration::from_millis(200));
    let error = caller.unwrap().post(&[], Vec::new()).await.unwrap_err();
    assert_matches!(error, CallError::TimedOut(_));
}

#[tokio::test]
async fn a_call_goes_through_the_proxy_or_not_at_all() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let server = Server::start([], Some(certify(folder, "right"))).await;
    let forbidden = Server::start([], Some(certify(folder, "other"))).await;
    let Some(proxy) = Tinyproxy::start(folder, server.port).await else {
        return skip::report("tinyproxy", "install Debian's package tinyproxy-bin");
    };

    let proxy_port = proxy.port;
    let post = async |port: u16, ca: &str, password: &str| {
        write_private(&folder.join("proxy.auth"), &format!("\u{feff}quorate:{password}\r\n"));
        let keys = format!(
            "url = 'https://localhost:{port}/in'\nca = '{ca}.pem'\n\
             proxy = 'http://127.0.0.1:{proxy_port}/'\nproxy_auth_file = 'proxy.auth'"
        );
        let caller = Caller::new(read(folder, &keys).unwrap(), TIMEOUT).unwrap();
        caller.post(&[], b"{}".to_vec()).await
    };

    let refused = post(server.port, "right", "wrong").await.unwrap_err().to_string();
    assert!(refused.contains("proxy_auth_file"), "{refused}");
    let refused = post(forbidden.port, "other", "secret").await.unwrap_err().to_string();
    assert!(refused.contains("403"), "{refused}");
    assert_matches!(post(server.port, "other", "secret").await, Err(CallError::Tls(_)));
    assert!(server.seen().is_empty() && forbidden.seen().is_empty());

    assert_eq!(post(server.port, "right", "secret").await.unwrap().status, 200);
    assert!(!server.seen()[0].headers.contains_key("proxy-authorization"));

    drop(proxy);
    assert_matches!(post(server.port, "right", "secret").await, Err(CallError::Connect(_)));
    assert_eq!(server.seen().len(), 1);
}

#[test]
fn mistakes_in_proxy_settings_are_named_without_quoting_a_password() {
    let url = "url = 'https://hooks.example'";
    for (keys, expected) in [
        (format!("{url}\nproxy = 'http://user:hunter2@proxy.example:3128'"), "proxy_auth_file"),
        (format!("{url}\nproxy = 'socks5://proxy.example:1080'"), "http://host:port"),
        (format!("{url}\nproxy = 'http://proxy.example/path'"), "http://host:port"),
        (format!("{url}\nproxy_auth_file = 'proxy.auth'"), "does nothing"),
        ("url = 'http://localhost'\nproxy = 'http://proxy.example'".to_owned(), "only https://"),
    ] {
        let problems = read(Path::new(""), &keys).unwrap_err();
        assert!(problems.contains(expected) && !problems.contains("hunter2"), "{problems}");
    }
}
