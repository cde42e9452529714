//! The tables `[sink.NAME]` of a node or coordinator.
//!
//! A *sink* forwards audit entries to a file, to syslog or to a webhook.

use std::{path::PathBuf, time::Duration};

use quorate_audit::{AuditEntry, Kind, export::Format};
use quorate_host::settings::{
    Problem, Tables,
    value::{DAY, MINUTE, Text, duration, list},
};
use serde::{Deserialize, Deserializer};

use super::{Outlet, payments::PaymentFormat};
use quorate_http::{Host, Identity, Target};

/// The maximum number of sinks per service.
const MAX_SINKS: usize = 16;
/// The port of syslog over TLS (RFC 5425, 4.1).
const SYSLOG_TLS: u16 = 6514;
/// The maximum length of a webhook's endpoint ID, in bytes.
const MAX_ENDPOINT_ID: usize = 256;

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
    /// Reads the sinks without accessing the file system.
    pub fn read(tables: &mut Tables<'_>) -> Option<Self> {
        let names = tables.names_below("sink", MAX_SINKS);
        let sinks = names.into_iter().map(|name| Sink::read(tables, name));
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

    fn read(tables: &mut Tables<'_>, name: String) -> Option<Self> {
        let table = &format!("sink.{name}");
        let kind = tables.read_choice(table, "kind", &["file", "syslog", "webhook"]);
        let keys: SinkKeys = tables.read(table)?;
        let is_chat = keys.format == "slack";
        let destination = kind.and_then(|kind| match kind {
            "file" => tables
                .read_key(table, "path")
                .map(|path: Text| Destination::File(tables.path(path))),
            "syslog" => read_syslog(tables, table),
            _ => read_webhook(tables, table, is_chat),
        });

        let (format, payments, kinds) =
            if kind == Some("webhook") && (is_chat || keys.format == "payments") {
                (Format::Json, Some(PaymentFormat::read(tables, table, is_chat)?), Vec::new())
            } else {
                let KindsKey { kinds } = tables.read(table)?;
                (parse_format(tables, table, &keys.format, kind == Some("file"))?, None, kinds)
            };

        let SinkKeys { timeout, retry, give_up, .. } = keys;
        Some(Self {
            name,
            destination: destination?,
            format,
            payments,
            kinds,
            timeout,
            retry,
            give_up,
        })
    }
}

/// The keys of every sink.
#[derive(Deserialize)]
#[serde(default)]
struct SinkKeys {
    format: String,
    #[serde(deserialize_with = "duration::<100, 300_000, _, _>")]
    timeout: Duration,
    #[serde(deserialize_with = "duration::<10, MINUTE, _, _>")]
    retry: Duration,
    #[serde(deserialize_with = "duration::<100, { 365 * DAY }, _, _>")]
    give_up: Duration,
}

impl Default for SinkKeys {
    fn default() -> Self {
        Self {
            format: "jsonl".to_owned(),
            timeout: Duration::from_secs(15),
            retry: Duration::from_secs(1),
            give_up: Duration::from_hours(24),
        }
    }
}

#[derive(Deserialize)]
struct SyslogKeys {
    address: Text,
    ca: Option<PathBuf>,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
}

fn read_syslog(tables: &mut Tables<'_>, table: &str) -> Option<Destination> {
    let SyslogKeys { address, ca, cert, key } = tables.read(table)?;
    let [ca, cert, key] = [ca, cert, key].map(|path| tables.optional_path(path));
    if cert.is_some() != key.is_some() {
        tables.refuse(table, "cert", format_args!("and {table}.key go together"));
    }

    let host =
        tables.check(table, "address", Host::new(address.0.trim(), SYSLOG_TLS, ca.as_deref()))?;
    let identity = cert.zip(key).map(|(cert, key)| Identity { cert, key });
    Some(Destination::Syslog { host, identity })
}

#[derive(Deserialize)]
struct WebhookKeys {
    key: Option<PathBuf>,
    old_key: Option<PathBuf>,
    #[serde(default, deserialize_with = "endpoint_id")]
    endpoint_id: Option<String>,
}

fn read_webhook(tables: &mut Tables<'_>, table: &str, is_chat: bool) -> Option<Destination> {
    let target = Target::read(tables, table);
    let WebhookKeys { key, old_key, endpoint_id } = tables.read(table)?;
    let [key, old_key] = [key, old_key].map(|path| tables.optional_path(path));
    // Chat services verify no signature; the secret is their URL.
    if key.is_none() && !is_chat {
        tables.refuse(table, "key", "is missing");
    }
    Some(Destination::Webhook {
        target: target?,
        keys: key.into_iter().chain(old_key).collect(),
        endpoint_id,
    })
}

/// Reads the `endpoint_id` of a webhook. An empty one counts as missing.
///
/// # Errors
/// It is too long, or has other characters than those that the signed content allows.
pub fn endpoint_id<'de, D: Deserializer<'de>>(input: D) -> Result<Option<String>, D::Error> {
    let id = String::deserialize(input)?;
    // Dots separate the fields of the signed content.
    let is_plain = id.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'.');
    if !is_plain || id.len() > MAX_ENDPOINT_ID {
        return Err(serde::de::Error::custom(format_args!(
            "must be at most {MAX_ENDPOINT_ID} ASCII characters, without dots or spaces"
        )));
    }
    Ok(Some(id).filter(|id| !id.is_empty()))
}

fn parse_format(tables: &mut Tables<'_>, table: &str, word: &str, to_file: bool) -> Option<Format> {
    let format = word.parse().ok().filter(|format| to_file || *format != Format::Csv);
    if format.is_none() {
        let rule = "must be jsonl, ocsf or, for a file, csv; for a webhook also payments or slack";
        tables.refuse(table, "format", rule);
    }
    format
}

#[derive(Deserialize)]
struct KindsKey {
    #[serde(default, deserialize_with = "kinds")]
    kinds: Vec<Kind>,
}

/// Unknown kinds are rejected, because they would silently match nothing.
fn kinds<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<Kind>, D::Error> {
    let all = Vec::from_iter(Kind::ALL.iter().map(Kind::as_str)).join(", ");
    list(input, format_args!("kinds of entries ({all})"), |word| {
        Kind::ALL.iter().find(|kind| kind.as_str() == word).cloned()
    })
}
