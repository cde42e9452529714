//! Creates and queries test databases on an existing PostgreSQL server.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

/// The environment variable with the test server's URL, without a database name.
const SERVER: &str = "QUORATE_POSTGRES";

/// Returns the URL of a new, empty database; `None` if no server is configured.
pub fn database() -> Option<String> {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let Ok(server) = std::env::var(SERVER) else {
        crate::skip::report("postgres", "set QUORATE_POSTGRES to the URL of a server");
        return None;
    };
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let name = format!("quorate_{}_{number}", std::process::id());
    query(&format!("{server}/postgres"), &format!("CREATE DATABASE {name}"));
    Some(format!("{server}/{name}"))
}

/// Runs SQL on a new connection. Returns one line for each row, with `|` between the columns.
pub fn query(url: &str, sql: &str) -> String {
    let output = Command::new(psql()).args(["-XAtc", sql, url]).output().expect("psql");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// Returns the client program. On Debian, the `psql` in the search path is a Perl script that takes
/// longer to start than most queries take, so any installed version is preferred to it.
fn psql() -> PathBuf {
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let programs = versions.map(|version| version.path().join("bin/psql"));
    programs.filter(|program| program.is_file()).max().unwrap_or_else(|| "psql".into())
}
