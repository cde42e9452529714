//! The configurations of a new node and a new coordinator.

use std::path::Path;

use quorate_coordinator::store::postgres;
use zeroize::Zeroizing;

use crate::{Error, HostPort, Result, disk};

/// The maximum length of a database URL, in bytes.
const MAX_URL: usize = 1024;

/// The location from which a service reads the cluster file, the CA certificate and the revocation
/// list.
#[derive(Clone, Copy, Debug)]
pub enum PublicFiles {
    /// Its own directory, so that it can move to its own host.
    Own,
    /// The cluster's directory, so that a program that runs all services updates each file once.
    Shared,
}

impl PublicFiles {
    const fn comment(self) -> &'static str {
        match self {
            Self::Own => {
                "# This directory is self-contained; paths are relative to it. `quorate install` installs it as a service."
            }
            Self::Shared => {
                "# Paths that start with ../ are shared by the cluster's services. On a separate host, the copies in this directory are used."
            }
        }
    }

    const fn cluster_line(self) -> &'static str {
        match self {
            Self::Own => "cluster = \"cluster.toml\"",
            Self::Shared => "cluster = \"../cluster.toml\"",
        }
    }

    fn tls_table(self) -> String {
        let ca = match self {
            Self::Own => "",
            Self::Shared => "../ca/",
        };
        format!(
            "[tls]\nca = \"{ca}ca.pem\"\ncrl = \"{ca}crl.pem\"\ncert = \"tls.pem\"\nkey = \"tls.key\"\n"
        )
    }
}

pub(crate) fn write_node_config(dir: &Path, index: u16, public: PublicFiles) -> Result<()> {
    let text = format!(
        "{}\nschema = 1\nindex = {index}\n{}\nstore = \"node.db\"\nlog = \"info\"\n\n\
         [unlock]\nkind = \"key-file\"\npath = \"store.key\"\n\n{}",
        public.comment(),
        public.cluster_line(),
        public.tls_table()
    );
    Ok(disk::write_new(&dir.join("node.toml"), text.as_bytes())?)
}

/// Writes a coordinator's configuration. One with a database URL is readable only by its owner.
pub(crate) fn write_coordinator_config(
    dir: &Path,
    listen: &HostPort,
    postgres: Option<&str>,
    console_port: Option<u16>,
    public: PublicFiles,
) -> Result<()> {
    let head = format!(
        "{}\nschema = 1\n{}\nlisten = \"{listen}\"\nstore = \"coordinator.db\"\n",
        public.comment(),
        public.cluster_line()
    );
    let mut tail = format!("log = \"info\"\n\n{}", public.tls_table());
    if let Some(port) = console_port {
        tail.push_str(&format!("\n[http]\nlisten = \"127.0.0.1:{port}\"\ntls = \"none\"\n"));
    }

    let path = dir.join("coordinator.toml");
    match postgres {
        None => disk::write_new(&path, (head + &tail).as_bytes())?,
        Some(url) => {
            let text = Zeroizing::new(format!("{head}postgres = \"{url}\"\n{tail}"));
            disk::write_secret(&path, text.as_bytes())?;
        }
    }
    Ok(())
}

/// Checks a database URL. Errors never quote it, because it may contain a password.
pub(crate) fn check_postgres_url(url: &str) -> Result<()> {
    if !url.starts_with("postgres://") && !url.starts_with("postgresql://") {
        return Err(Error::usage("--postgres does not begin with postgres://")
            .hint("use postgres://USER:PASSWORD@HOST/NAME"));
    }
    if url.len() > MAX_URL {
        return Err(Error::usage(format_args!("--postgres is longer than {MAX_URL} bytes")));
    }
    let is_plain = |byte: u8| byte.is_ascii_graphic() && byte != b'"' && byte != b'\\';
    if !url.bytes().all(is_plain) {
        return Err(Error::usage(
            "--postgres contains a space, quote, backslash or non-ASCII character",
        )
        .hint("percent-encode such characters"));
    }
    postgres::check_url(url)
        .map_err(|problem| Error::usage(format_args!("--postgres is invalid: {problem}")))
}
