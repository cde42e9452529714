//! A temporary PostgreSQL server for demos and tests, run from the local installation. It listens
//! on loopback only and stops with its parent process.

use std::{
    path::PathBuf,
    process::{Child, ChildStdin, Command, Stdio},
    time::{Duration, Instant},
};

use quorate_coordinator::store::{Store, postgres};
use quorate_node_cli::fail::{Exit, Fail};

use super::free_address;
use crate::{DemoError, Result};

/// Timeout for server startup.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Debian's directory for each version's binaries, which are not on `PATH`.
const VERSIONS: &str = "/usr/lib/postgresql";

/// Runs the server until standard input closes, which happens when this process exits. Must not run
/// as root.
const RUN: &str = r#"
dir=$(mktemp -d /tmp/quorate-postgres-XXXXXX) && trap 'rm -rf "$dir"' EXIT && cd "$dir" || exit 1
"$1/initdb" -D "$dir/data" -U quorate --auth=trust --no-sync -E UTF8 --locale=C >/dev/null || exit 1
"$1/postgres" -D "$dir/data" -h 127.0.0.1 -p "$2" -k "$dir" -c max_connections=200 >/dev/null 2>&1 &
read -r _
kill -INT $! && wait $!
"#;

/// A server with one empty database.
#[derive(Debug)]
pub struct Server {
    url: String,
    child: Child,
    lifeline: Option<ChildStdin>,
}

/// Finds the binaries on `PATH`, or else those of the newest installed version.
fn programs() -> Option<PathBuf> {
    let on_path = std::env::var_os("PATH").unwrap_or_default();
    let on_path = std::env::split_paths(&on_path).find(|folder| folder.join("initdb").is_file());
    let versions = std::fs::read_dir(VERSIONS).into_iter().flatten().flatten();
    let folders = versions.map(|version| version.path().join("bin"));
    let has_all = |folder: &PathBuf| folder.join("postgres").is_file();
    on_path.or_else(|| folders.filter(has_all).max())
}

impl Server {
    /// Starts a server.
    pub fn start() -> Result<Self> {
        let programs = programs().ok_or_else(|| {
            Fail::new(Exit::Unavailable, "PostgreSQL is not installed here").hint(
                "install it (Debian: apt install postgresql), or name a database with --postgres",
            )
        })?;
        let port = free_address()?.port();

        let mut command = if rustix::process::getuid().is_root() {
            let mut command = Command::new("runuser");
            command.args(["-u", "postgres", "--", "sh"]);
            command
        } else {
            Command::new("sh")
        };
        command.args(["-c", RUN, "sh"]).arg(programs);
        command.arg(port.to_string()).stdin(Stdio::piped());
        let child = command.stdout(Stdio::null()).spawn();
        let mut child = child
            .map_err(|error| DemoError::failed(format_args!("cannot start PostgreSQL: {error}")))?;

        let mut server = Self {
            url: format!("postgres://quorate@127.0.0.1:{port}/postgres"),
            lifeline: child.stdin.take(),
            child,
        };
        server.await_ready()?;
        Ok(server)
    }

    /// Returns the database URL.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    fn await_ready(&mut self) -> Result<()> {
        let begun = Instant::now();
        let address = postgres::address(&self.url, None).map_err(DemoError::failed)?;
        loop {
            let Err(error) = Store::open_postgres(&address) else {
                return Ok(());
            };
            let stopped = !matches!(self.child.try_wait(), Ok(None));
            if stopped || begun.elapsed() > TIMEOUT {
                return Err(DemoError::failed(format_args!("PostgreSQL failed to start: {error}")));
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        drop(self.lifeline.take());
        // The data is temporary, so the exit status does not matter.
        let _ended = self.child.wait();
    }
}
