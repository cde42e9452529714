//! Databases for tests, on a server that is there already.

use std::sync::atomic::{AtomicU32, Ordering};

/// The server where tests may make databases: a URL without a database.
const SERVER: &str = "QUORATE_POSTGRES";

/// The URL of a new and empty database; `None` where no server is named.
pub(crate) fn database() -> Option<String> {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let Ok(server) = std::env::var(SERVER) else {
        crate::skip::report("postgres", "set QUORATE_POSTGRES to the URL of a server");
        return None;
    };
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let name = format!("quorate_{}_{number}", std::process::id());
    let made = std::process::Command::new("psql")
        .args([&format!("{server}/postgres"), "-qc", &format!("CREATE DATABASE {name}")])
        .status()
        .expect("psql");
    assert!(made.success(), "the server makes databases");
    Some(format!("{server}/{name}"))
}
