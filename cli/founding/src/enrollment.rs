//! The public files that parties exchange to found or join a cluster and to renew certificates.
//!
//! A party sends a [`Request`] to the CA and gets a [`Bundle`] back. Private keys stay in its
//! [`HostDir`](crate::host::HostDir).

mod bundle;
mod csr;
mod founding;
mod fragment;
mod host_requests;
mod identity;
mod renewal;
mod request;
mod root;

use std::path::Path;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_host::settings::{self, ConfigError, Tables, value::Text};
use quorate_io::bounded::TLS_FILE;

pub use self::{
    bundle::{Bundle, revocation_lists},
    csr::TlsKey,
    founding::FoundingFile,
    fragment::{PolicyFragment, ServiceKey, ServiceRole},
    host_requests::HostRequests,
    identity::read_node_identity,
    renewal::{Renewal, RenewalFile},
    request::{Party, Request},
    root::{Fingerprint, TrustRoot, check_entries},
};
pub(crate) use self::{
    identity::check_new_node,
    root::{certificates, read_cluster},
};
use crate::{Error, Result, disk};

/// The hint for a file that is not as its sender wrote it.
const CHANGED_HINT: &str = "the file was changed after it was written; ask its sender for it again";

/// The maximum number of requests that one command reads.
pub(crate) const MAX_REQUESTS: usize = 1024;

/// Reads one of these files, without the byte order mark and line endings that mail may add.
pub fn read_text(path: &Path) -> Result<String> {
    let text = disk::read_text(path, TLS_FILE)?;
    Ok(text.trim_start_matches('\u{feff}').replace("\r\n", "\n"))
}

/// Returns whether a text is one kind of file. Later `format` lines belong to embedded files.
fn has_format(text: &str, format: &str) -> bool {
    // An edited file must still be recognised, so that its refusal can name the change.
    let mut pairs = text.lines().filter_map(|line| line.split('#').next()?.split_once('='));
    let first = pairs.find(|(key, _)| key.trim() == "format");
    first.is_some_and(|(_, value)| value.trim() == format!("\"{format}\""))
}

fn is_file_of(path: &Path, format: &str) -> bool {
    read_text(path).is_ok_and(|text| has_format(&text, format))
}

/// Parses a file with `fields`, and fails on any missing, invalid or unknown key.
fn parse<T>(
    path: &Path,
    text: &str,
    fields: impl FnOnce(&mut Tables<'_>) -> Option<T>,
) -> Result<T> {
    let (value, mut problems) = settings::parse(text, path, |tables| {
        let _checked_by_caller: Option<Text> = tables.read_key("", "format");
        fields(tables)
    });
    // A message may quote a key of the file, which must not add lines to the output.
    for problem in &mut problems {
        problem.message = problem.message.replace('\n', " ");
    }

    value.ok_or_else(|| Error::invalid(ConfigError::new(path, problems)).hint(CHANGED_HINT))
}

/// Reads and converts a string field.
fn field<T, E: std::fmt::Display>(
    tables: &mut Tables<'_>,
    key: &str,
    convert: impl FnOnce(&str) -> Result<T, E>,
) -> Option<T> {
    let Text(text) = tables.read_key("", key)?;
    tables.check("", key, convert(&text))
}

/// Fails if `path` holds anything but an earlier file of this format.
fn check_replaceable(path: &Path, format: &str) -> Result<()> {
    if path.symlink_metadata().is_err() || is_file_of(path, format) {
        return Ok(());
    }
    Err(Error::already_exists(path))
}

/// Writes a file of this format, replacing only an earlier one.
fn write(path: &Path, format: &str, text: &str) -> Result<()> {
    check_replaceable(path, format)?;
    disk::replace(path, text.as_bytes())
}

/// Encodes DER as PEM, with 64 characters a line.
#[must_use]
pub fn pem(label: &str, der: &[u8]) -> String {
    let lines: String = der.chunks(48).map(|line| STANDARD.encode(line) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

/// Formats bytes as groups of hexadecimal digits, for reading aloud.
fn grouped(bytes: &[u8], group_bytes: usize) -> String {
    bytes.chunks(group_bytes).map(hex::encode).collect::<Vec<_>>().join("-")
}

/// Parses hexadecimal digits in either case, ignoring the separators between groups.
pub fn parse_grouped<const N: usize>(text: &str) -> Result<[u8; N], String> {
    let digits = text.replace([' ', '-', ':'], "");
    let mut bytes = [0; N];
    hex::decode_to_slice(digits, &mut bytes)
        .map_err(|_| format!("expected all {} hexadecimal digits", N.saturating_mul(2)))?;
    Ok(bytes)
}
