//! The configuration of a node, coordinator or watcher with secrets redacted, for third parties.

use std::path::{Path, PathBuf};

use toml::{Table, Value};
use zeroize::Zeroizing;

use crate::{Error, files};

/// The maximum file size, in bytes.
const MAX_FILE: u64 = 1024 * 1024;

/// The placeholder for a value that may be secret.
const WITHHELD: &str = "(withheld)";

/// Words in the names of keys and tables whose values may be secret.
const SECRET_WORDS: [&str; 10] = [
    "authorization",
    "header",
    "headers",
    "passphrase",
    "password",
    "pin",
    "postgres",
    "secret",
    "secrets",
    "token",
];

/// A run of this many letters and digits is assumed to be a key.
const KEY_LENGTH: usize = 24;

/// A configuration without its comments, and without any value that may be secret.
#[derive(Clone, Debug)]
pub(crate) struct Configuration {
    /// `node-1`, `coordinator` or `watcher`.
    pub(crate) party: String,
    pub(crate) table: Table,
    /// The audit log's directory, if the file is a valid configuration.
    pub(crate) log: Option<PathBuf>,
}

impl Configuration {
    /// Reads and redacts a configuration. Errors never quote the file, which may be a key passed by
    /// mistake.
    pub(crate) fn read(path: &Path) -> Result<Self, Error> {
        let not_a_configuration = || {
            let file = path.display();
            Error::invalid(format_args!(
                "{file} is not a node.toml, coordinator.toml or watcher.toml"
            ))
            .hint("`quorate check-config` reports the problems in a configuration")
        };

        let bytes = Zeroizing::new(files::read(path, MAX_FILE)?);
        let text =
            Zeroizing::new(quorate_io::text::decode(&bytes).ok_or_else(not_a_configuration)?);
        let mut table: Table = text.parse().map_err(|_| not_a_configuration())?;

        let base = path.parent().unwrap_or_else(|| Path::new("."));
        let (party, log) = if let Some(index) = table.get("index").and_then(Value::as_integer) {
            let (config, _) = quorate_signer_node::config::Config::parse(&text, base);
            let log = config.map(|config| config.audit.folder(&config.store));
            (format!("node-{index}"), log)
        } else if table.contains_key("listen") {
            let (config, _) = quorate_coordinator::config::Config::parse(&text, base);
            let log = config.map(|config| config.audit.folder(&config.store));
            ("coordinator".to_owned(), log)
        } else if table.get("watch").is_some_and(Value::is_table) {
            // No node cosigns a watcher's log, so a recipient could not verify it.
            ("watcher".to_owned(), None)
        } else {
            return Err(not_a_configuration());
        };

        for (name, value) in &mut table {
            withhold(name, value);
        }
        Ok(Self { party, table, log })
    }

    /// The value at a path of keys.
    pub(crate) fn get(&self, path: &[&str]) -> Option<&Value> {
        let (first, rest) = path.split_first()?;
        let first = self.table.get(*first);
        rest.iter().fold(first, |value, name| value?.get(*name))
    }

    /// The tables `[group.NAME]`, with their kinds.
    pub(crate) fn kinds(&self, group: &str) -> Vec<(&str, &str)> {
        let tables = self.table.get(group).and_then(Value::as_table);
        let tables = tables.into_iter().flatten();
        tables
            .filter_map(|(name, table)| Some((name.as_str(), table.get("kind")?.as_str()?)))
            .collect()
    }
}

/// Redacts by key name and by the shape of the value, which also catches keys of later builds and
/// misplaced secrets.
fn withhold(name: &str, value: &mut Value) {
    // Operators choose the names of seals and sinks, and may call one `passphrase`.
    let is_harmless =
        name.ends_with("_file") || name.ends_with("_ca") || value.get("kind").is_some();
    let lower = name.to_ascii_lowercase();
    let mut words = lower.split(['_', '-']);
    if !is_harmless && words.any(|word| SECRET_WORDS.contains(&word)) {
        *value = WITHHELD.into();
        return;
    }
    match value {
        Value::Table(table) => table.iter_mut().for_each(|(name, value)| withhold(name, value)),
        // These are public keys.
        Value::Array(_) if name == "export_operators" => {}
        Value::Array(items) => items.iter_mut().for_each(|item| withhold(name, item)),
        Value::String(text) => *text = redact_text(text),
        Value::Integer(_) | Value::Float(_) | Value::Boolean(_) | Value::Datetime(_) => {}
    }
}

/// Redacts a string. A URL keeps only its scheme and host, because a webhook's path is often its
/// secret.
fn redact_text(text: &str) -> String {
    let is_plain = |text: &str| {
        let mut runs = text.split(|c: char| !c.is_ascii_alphanumeric());
        !text.contains(['@', '=', '?', '&', ';', '#', '\n'])
            && runs.all(|run| run.len() < KEY_LENGTH)
    };
    match text.split_once("://") {
        Some((scheme, rest)) => {
            let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
            // If a password contains a slash, the apparent host is part of it.
            if rest.contains('@') || !is_plain(scheme) || !is_plain(host) {
                WITHHELD.to_owned()
            } else if path.is_empty() {
                text.to_owned()
            } else {
                format!("{scheme}://{host}/{WITHHELD}")
            }
        }
        None if is_plain(text) => text.to_owned(),
        None => WITHHELD.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_redacted_wherever_they_appear() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("coordinator.toml");
        let text = r#"
            listen = "127.0.0.1:7443" # the password is hunter2
            postgres = "host=db password=hunter2"
            database = "postgres://quorate:hunter2/x@db/quorate"
            [tls]
            key = "pkcs11:token=a;object=b?pin-value=hunter2"
            cert = "tls.pem"
            [seal.token]
            kind = "pkcs11"
            PIN = 4711
            pin_file = "hsm.pin"
            key = "hunter2hunter2hunter2hunter2hunter2"
            [sink.chat]
            url = "https://chat.example/hooks/hunter2"
            other = ["https://chat.example?key=hunter2"]
            headers = { x = "hunter2" }
        "#;
        std::fs::write(&path, text).expect("written");
        let read = Configuration::read(&path).expect("a configuration");
        let left = read.table.to_string();
        assert!(!left.contains("hunter2") && !left.contains("4711"), "{left}");
        for kept in ["127.0.0.1:7443", "tls.pem", "hsm.pin", "https://chat.example/"] {
            assert!(left.contains(kept), "{kept} is missing in {left}");
        }
        assert_eq!(read.kinds("seal"), [("token", "pkcs11")]);

        let watcher = "[watch]\n[endpoint.a]\nurl = \"https://rpc.example/v3/hunter2\"\n";
        std::fs::write(&path, watcher).expect("written");
        let read = Configuration::read(&path).expect("a configuration");
        assert!(read.party == "watcher" && !read.table.to_string().contains("hunter2"));

        for other in ["hunter2\n", "seed = \"hunter2\"\n"] {
            std::fs::write(&path, other).expect("written");
            let refused = Configuration::read(&path).expect_err("no configuration");
            assert!(!refused.message.contains("hunter2"), "{refused}");
        }
    }
}
