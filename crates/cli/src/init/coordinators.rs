//! The coordinators of a new cluster: where each listens, and its configuration.

use std::{net::SocketAddr, path::Path};

use zeroize::Zeroizing;

use super::{PublicFiles, write};
use crate::{
    args::CoordinatorsArgs,
    fail::{Exit, Fail},
    people::write_secret,
};

/// The longest URL of a database, in bytes.
const MAX_URL: usize = 1024;

/// Where each coordinator listens: on ports in a row from the first one's.
///
/// # Errors
/// There are no such ports, several coordinators have no database to share, or its URL is none.
pub(super) fn addresses(
    first: SocketAddr,
    args: &CoordinatorsArgs,
) -> Result<Vec<SocketAddr>, Fail> {
    match &args.postgres {
        Some(url) => check_url(url)?,
        None if args.count > 1 => {
            return Err(Fail::new(
                Exit::Usage,
                format_args!("{} coordinators have no database to share", args.count),
            )
            .hint("each must know what the others did: say --postgres URL as well"));
        }
        None => {}
    }
    let listen = |further| {
        let port = first.port().checked_add(further)?;
        Some(SocketAddr::new(first.ip(), port))
    };
    let all: Option<Vec<_>> = (0..args.count).map(listen).collect();
    all.ok_or_else(|| {
        Fail::new(
            Exit::Usage,
            format_args!("there are no {} ports in a row from {} on", args.count, first.port()),
        )
        .hint("choose a lower port with --listen")
    })
}

/// Nothing of the URL is repeated in an error: it may hold a password.
fn check_url(url: &str) -> Result<(), Fail> {
    let wrong = |message: &str| Err(Fail::new(Exit::Usage, format_args!("--postgres {message}")));
    let is_postgres = ["postgres://", "postgresql://"].iter().any(|scheme| url.starts_with(scheme));
    if !is_postgres {
        return wrong("does not begin with postgres://")
            .map_err(|fail: Fail| fail.hint("say postgres://USER:PASSWORD@HOST/NAME"));
    }
    if url.len() > MAX_URL {
        return wrong(&format!("is longer than {MAX_URL} bytes"));
    }
    let is_plain = |byte: u8| byte.is_ascii_graphic() && byte != b'"' && byte != b'\\';
    if !url.bytes().all(is_plain) {
        return wrong("has a space, a quote, a backslash or a letter that is not ASCII")
            .map_err(|fail: Fail| fail.hint("write such characters as % and two digits"));
    }
    Ok(())
}

/// Writes the configuration of a coordinator; only its owner can read one with a password.
pub(super) fn write_config(
    path: &Path,
    listen: SocketAddr,
    postgres: Option<&str>,
    public: PublicFiles,
) -> Result<(), Fail> {
    let (comment, cluster, tls) = public.lines();
    let before = format!(
        "{comment}schema = 1\n{cluster}listen = \"{listen}\"\nstore = \"coordinator.db\"\n"
    );
    let after = format!("log = \"info\"\n\n{tls}");
    match postgres {
        None => write(path, &format!("{before}{after}")),
        Some(url) => {
            let text = Zeroizing::new(format!("{before}postgres = \"{url}\"\n{after}"));
            write_secret(path, text.as_bytes())
        }
    }
}
