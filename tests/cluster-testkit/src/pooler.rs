//! A real PgBouncer in transaction mode.

use std::{
    net::TcpStream,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::Path,
    process::{Child, Command, Stdio},
    time::Duration,
};

use quorate_testkit::skip;
use tokio::net::TcpSocket;

use crate::cluster::reserve_port;

const PROGRAM: &str = "/usr/sbin/pgbouncer";

/// A pooler with one server connection, so every client inherits what another leaves behind.
#[derive(Debug)]
pub struct Pooler {
    /// The URL of the database through the pooler.
    pub url: String,
    process: Child,
    _folder: tempfile::TempDir,
    _claim: TcpSocket,
}

impl Pooler {
    /// Starts a pooler in front of a database, or reports a skip.
    pub fn start(database: &str) -> Option<Self> {
        if !Path::new(PROGRAM).exists() {
            skip::report("pgbouncer", "install the package");
            return None;
        }
        Some(Self::spawn(database))
    }

    fn spawn(database: &str) -> Self {
        let server: postgres::Config = database.parse().expect("a URL");
        let postgres::config::Host::Tcp(host) = &server.get_hosts()[0] else {
            panic!("the test server must use TCP");
        };
        let (name, user) =
            (server.get_dbname().expect("a name"), server.get_user().expect("a user"));
        let password = server.get_password().map(String::from_utf8_lossy);
        let password = password.map(|it| format!("password='{it}'")).unwrap_or_default();
        let (address, claim) = reserve_port();
        let config = format!(
            "[databases]\n{name} = host={host} port={} user={user} {password}\n\
             [pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {}\nunix_socket_dir =\nauth_type = any\n\
             pool_mode = transaction\ndefault_pool_size = 1\n",
            server.get_ports()[0],
            address.port()
        );
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("pgbouncer.ini");
        std::fs::write(&path, config).expect("a file");
        let mut command = Command::new(PROGRAM);
        // It refuses to run as root.
        if path.metadata().expect("a file").uid() == 0 {
            std::fs::set_permissions(&folder, std::fs::Permissions::from_mode(0o755))
                .expect("a mode");
            command.args(["-u", "postgres"]);
        }
        let process = command.arg("-q").arg(path).stdin(Stdio::null()).spawn().expect("it starts");
        let url = format!("postgres://{user}@{address}/{name}");
        let mut pooler = Self { url, process, _folder: folder, _claim: claim };
        while TcpStream::connect(address).is_err() {
            assert!(pooler.process.try_wait().expect("a status").is_none(), "pgbouncer has ended");
            std::thread::sleep(Duration::from_millis(20));
        }
        pooler
    }
}

impl Drop for Pooler {
    fn drop(&mut self) {
        let _gone = self.process.kill();
        let _reaped = self.process.wait();
    }
}
