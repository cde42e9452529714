//! The tables `[sink.NAME]` of a node or coordinator.
//!
//! A *sink* forwards audit entries to a file, to syslog or to a webhook. While a table is read,
//! `None` means that a problem has been reported to the reader. Reading continues, so that the
//! operator sees all problems at once.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use quorate_audit::{AuditEntry, Kind, export::Format};
use quorate_host::settings::{Problem, Reader};

use super::{Outlet, payments::PaymentFormat};
use quorate_http::{Host, Identity, Target};

/// The maximum number of sinks per service.
const MAX_SINKS: usize = 16;
/// The port of syslog over TLS (RFC 5425, 4.1).
const SYSLOG_TLS: u16 = 6514;
/// The maximum length of a webhook's endpoint ID, in bytes.
const MAX_ENDPOINT_ID: usize = 256;
const DAY_MS: u64 = 86_400_000;

/// All sinks that a configuration names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings(pub(super) Vec<Sink>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Sink {
    pub(super) name: String,
    pub(super) destination: Destination,
    pub(super) format: Format,
    /// Replaces `format` in a webhook sink that sends payment events.
    pub(super) payments: Option<PaymentFormat>,
    /// The kinds to forward; empty for all.
    pub(super) kinds: Vec<Kind>,
    pub(super) timeout: Duration,
    /// The first pause after a failure.
    pub(super) retry: Duration,
    /// The time of continuous failure after which the sink waits for an operator.
    pub(super) give_up: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Destination {
    File(PathBuf),
    Syslog { host: Host, identity: Option<Identity> },
    Webhook { target: Target, keys: Vec<PathBuf>, endpoint_id: Option<String> },
}

impl Settings {
    /// Reads the sinks without accessing the file system. Relative paths are resolved against
    /// `base`.
    pub fn read(reader: &mut Reader<'_>, base: &Path) -> Option<Self> {
        let names = reader.tables_below("sink", MAX_SINKS);
        let sinks = names.into_iter().map(|name| Sink::read(reader, name, base));
        // Read all sinks before failing, so that all problems are reported at once.
        let sinks: Vec<Option<Sink>> = sinks.collect();
        sinks.into_iter().collect::<Option<_>>().map(Self)
    }

    /// Their names, sorted.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|sink| sink.name.as_str())
    }

    /// The files that they write, each with the key of the configuration that names it.
    pub fn written(&self) -> impl Iterator<Item = (String, PathBuf)> {
        self.0.iter().filter_map(|sink| match &sink.destination {
            Destination::File(path) => Some((format!("sink.{}.path", sink.name), path.clone())),
            _ => None,
        })
    }

    /// Checks the files that the sinks refer to, without any network call.
    #[must_use]
    pub fn check_files(&self) -> Vec<Problem> {
        let opened = self.0.iter().map(Outlet::open);
        let errors = opened.filter_map(Result::err);
        errors.map(|error| Problem::of_file(error.to_string())).collect()
    }
}

impl Sink {
    /// Returns whether the sink forwards an entry.
    pub(super) fn selects(&self, entry: &AuditEntry) -> bool {
        match &self.payments {
            Some(payments) => payments.type_of(entry).is_some(),
            None => self.kinds.is_empty() || self.kinds.contains(&entry.kind),
        }
    }

    fn read(reader: &mut Reader<'_>, name: String, base: &Path) -> Option<Self> {
        let table = &format!("sink.{name}");
        let kind = reader.choice(table, "kind", &["file", "syslog", "webhook"]);
        let format_name = reader.text(table, "format", Some("jsonl"));
        let is_chat = format_name.as_deref() == Some("slack");
        let destination = match kind.as_deref() {
            Some("file") => {
                let path = reader.text(table, "path", None);
                path.map(|path| Destination::File(base.join(path)))
            }
            Some("syslog") => read_syslog(reader, table, base),
            Some(_) => read_webhook(reader, table, base, is_chat),
            None => None,
        };

        let is_for_payments = kind.as_deref() == Some("webhook")
            && matches!(format_name.as_deref(), Some("payments" | "slack"));
        let (format, payments, kinds) = if is_for_payments {
            let payments = PaymentFormat::read(reader, table, is_chat).map(Some);
            (Some(Format::Json), payments, Some(Vec::new()))
        } else {
            let to_file = kind.as_deref() == Some("file");
            let format = format_name.and_then(|name| parse_format(reader, table, &name, to_file));
            // The outer `Some` means no problem; the inner `None` means no payment format.
            (format, Some(None), read_kinds(reader, table))
        };

        let mut duration = |key, default, min, max| {
            let ms = reader.duration(table, key, default, min, max);
            ms.map(Duration::from_millis)
        };
        let timeout = duration("timeout", 15_000, 100, 300_000);
        let retry = duration("retry", 1_000, 10, 60_000);
        let give_up = duration("give_up", DAY_MS, 100, 365 * DAY_MS);

        Some(Self {
            name,
            destination: destination?,
            format: format?,
            payments: payments?,
            kinds: kinds?,
            timeout: timeout?,
            retry: retry?,
            give_up: give_up?,
        })
    }
}

fn read_syslog(reader: &mut Reader<'_>, table: &str, base: &Path) -> Option<Destination> {
    let address = reader.text(table, "address", None);
    let [ca, cert, key] = ["ca", "cert", "key"].map(|key| {
        let text = reader.text(table, key, Some(""));
        text.filter(|text| !text.is_empty()).map(|text| base.join(text))
    });

    let identity = match (cert, key) {
        (Some(cert), Some(key)) => Some(Identity { cert, key }),
        (None, None) => None,
        _ => {
            let message = format!("{table}.cert and {table}.key go together");
            reader.complain(table, "cert", message);
            return None;
        }
    };

    let host = Host::new(address?.trim(), SYSLOG_TLS, ca.as_deref())
        .inspect_err(|error| reader.complain(table, "address", format!("{table}.address: {error}")))
        .ok()?;
    Some(Destination::Syslog { host, identity })
}

fn read_webhook(
    reader: &mut Reader<'_>,
    table: &str,
    base: &Path,
    is_chat: bool,
) -> Option<Destination> {
    let target = Target::read(reader, table, base);
    // Chat services verify no signature; the secret is their URL.
    let key = reader.text(table, "key", is_chat.then_some(""));
    let old = reader.text(table, "old_key", Some(""));
    let endpoint_id = reader.text(table, "endpoint_id", Some(""))?;

    // Dots separate the fields of the signed content.
    let is_plain = endpoint_id.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'.');
    if !is_plain || endpoint_id.len() > MAX_ENDPOINT_ID {
        let message = format!(
            "{table}.endpoint_id must be at most {MAX_ENDPOINT_ID} ASCII characters, without dots or spaces"
        );
        reader.complain(table, "endpoint_id", message);
        return None;
    }

    let keys = [key?, old?].into_iter().filter(|path| !path.is_empty());
    Some(Destination::Webhook {
        target: target?,
        keys: keys.map(|path| base.join(path)).collect(),
        endpoint_id: Some(endpoint_id).filter(|id| !id.is_empty()),
    })
}

fn parse_format(reader: &mut Reader<'_>, table: &str, word: &str, to_file: bool) -> Option<Format> {
    let format = word.parse().ok().filter(|format| to_file || *format != Format::Csv);
    if format.is_none() {
        let message = format!(
            "{table}.format must be jsonl, ocsf or, for a file, csv; for a webhook also payments or slack"
        );
        reader.complain(table, "format", message);
    }
    format
}

/// Reads `kinds`. Unknown kinds are rejected, because they would silently match nothing.
fn read_kinds(reader: &mut Reader<'_>, table: &str) -> Option<Vec<Kind>> {
    let known = |word: &String| Kind::ALL.iter().find(|kind| kind.as_str() == word).cloned();
    let kinds: Option<Vec<Kind>> = reader.texts(table, "kinds")?.iter().map(known).collect();
    if kinds.is_none() {
        let all: Vec<&str> = Kind::ALL.iter().map(Kind::as_str).collect();
        let message = format!("{table}.kinds can hold: {}", all.join(", "));
        reader.complain(table, "kinds", message);
    }
    kinds
}
