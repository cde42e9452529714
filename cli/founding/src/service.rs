//! The addresses and configurations of a new cluster's coordinators.

use std::path::Path;

use zeroize::Zeroizing;

use super::{PublicFiles, write};
use crate::{
    args::CoordinatorsArgs,
    fail::{Exit, Fail},
    host_port::HostPort,
    people::write_secret,
};

/// The maximum length of a database URL, in bytes.
const MAX_URL: usize = 1024;

/// Returns each coordinator's address: consecutive ports from `first`.
///
/// # Errors
/// The ports are out of range, several coordinators have no database, or its URL is invalid.
pub(super) fn addresses(first: &HostPort, args: &CoordinatorsArgs) -> Result<Vec<HostPort>, Fail> {
    match &args.postgres {
        Some(url) => check_url(url)?,
        None if args.count > 1 => {
            return Err(Fail::new(
                Exit::Usage,
                format_args!("{} coordinators need a shared database", args.count),
            )
            .hint("pass --postgres URL"));
        }
        None => {}
    }
    let all: Option<Vec<_>> =
        (0..args.count).map(|offset| first.with_port_offset(offset)).collect();
    all.ok_or_else(|| {
        Fail::new(
            Exit::Usage,
            format_args!(
                "{} consecutive ports starting at {} are out of range",
                args.count,
                first.port()
            ),
        )
        .hint("choose a lower port with --listen")
    })
}

/// Checks that no coordinator listens on the console's port.
pub(super) fn check_console_port(port: Option<u16>, listens: &[HostPort]) -> Result<(), Fail> {
    if listens.iter().any(|listen| Some(listen.port()) == port) {
        return Err(Fail::new(Exit::Usage, "--console-port is the port of a coordinator")
            .hint("choose another port, such as 8080"));
    }
    Ok(())
}

/// Checks a database URL. Errors never quote it, because it may contain a password.
pub(crate) fn check_url(url: &str) -> Result<(), Fail> {
    let wrong = |message: &str| Err(Fail::new(Exit::Usage, format_args!("--postgres {message}")));
    let is_postgres = ["postgres://", "postgresql://"].iter().any(|scheme| url.starts_with(scheme));
    if !is_postgres {
        return wrong("does not begin with postgres://")
            .map_err(|fail: Fail| fail.hint("use postgres://USER:PASSWORD@HOST/NAME"));
    }
    if url.len() > MAX_URL {
        return wrong(&format!("is longer than {MAX_URL} bytes"));
    }
    let is_plain = |byte: u8| byte.is_ascii_graphic() && byte != b'"' && byte != b'\\';
    if !url.bytes().all(is_plain) {
        return wrong("contains a space, quote, backslash or non-ASCII character")
            .map_err(|fail: Fail| fail.hint("percent-encode such characters"));
    }
    quorate_coordinator::store::Postgres::check_url(url)
        .or_else(|problem| wrong(&format!("is invalid: {problem}")))
}

/// Writes a coordinator's configuration. One with a database URL is readable only by its owner.
pub(crate) fn write_config(
    path: &Path,
    listen: &HostPort,
    postgres: Option<&str>,
    console_port: Option<u16>,
    public: PublicFiles,
) -> Result<(), Fail> {
    let (comment, cluster, tls) = public.lines();
    let before = format!(
        "{comment}schema = 1\n{cluster}listen = \"{listen}\"\nstore = \"coordinator.db\"\n"
    );
    let http = console_port
        .map(|port| format!("\n[http]\nlisten = \"127.0.0.1:{port}\"\ntls = \"none\"\n"));
    let after = format!("log = \"info\"\n\n{tls}{}", http.unwrap_or_default());
    match postgres {
        None => write(path, &format!("{before}{after}")),
        Some(url) => {
            let text = Zeroizing::new(format!("{before}postgres = \"{url}\"\n{after}"));
            write_secret(path, text.as_bytes())
        }
    }
}
