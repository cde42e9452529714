//! Reads a draft: a policy that may lack the keys and names that only a real cluster provides.
//!
//! The missing values are added to the parsed TOML and never to the text. Problems therefore keep
//! their lines, and no text with a stand-in exists that governors could sign.

use std::collections::BTreeSet;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::hours::zone_rule_of;
use super::parse::{parse_toml, read};
use super::stand_in::{public_key, seed};
use super::{Document, MAX_DOCUMENT};
use crate::base::problem::{DocumentError, Problems};
use crate::base::toml_reader::Table;

/// The values of the keys that a draft may omit, except for public keys and key ids.
const STAND_INS: &str = r#"
schema = 5
policy_id = "draft"
version = 1
cluster_id = "draft"
not_before = "2027-01-01T00:00:00Z"
person = []
governor = { id = "stand-in-governor", groups = ["stand-in-governors"] }
credential = [{ id = "stand-in", kind = "ed25519" }]

[governance]
tighten = { quorum = [{ group = "stand-in-governors", min = 1 }] }
loosen = { quorum = [{ group = "stand-in-governors", min = 1 }], delay = "1d" }
freeze = { any_of = "stand-in-governors" }
unfreeze = { quorum = [{ group = "stand-in-governors", min = 1 }], delay = "1d" }
"#;

/// The tables of services, each with the name of its key in [`Draft::omitted`].
const SERVICES: [(&str, &str); 5] = [
    ("gate", "gate.key"),
    ("guardian", "guardian.key"),
    ("machine", "machine.key"),
    ("observer", "observer.key"),
    ("relayer", "relayer.key"),
];

/// A policy in which stand-ins replace the values that its author has omitted.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Draft {
    /// The policy. It serves only trials and explanations.
    pub document: Document,
    /// The omitted keys, such as `wallet.key_id`; empty for a complete policy.
    pub omitted: BTreeSet<&'static str>,
}

/// Parses and validates a draft. A complete policy reads as with [`Document::parse`], except that
/// it may begin with a byte-order mark.
///
/// # Errors
/// Every problem with its line and path.
pub fn read_draft(bytes: &[u8]) -> Result<Draft, DocumentError> {
    let bytes = without_byte_order_mark(bytes);
    // This reports invalid UTF-8 and TOML, so the second pass finds neither.
    parse_toml(bytes, MAX_DOCUMENT, |_, _| Some(()))?;
    let text = String::from_utf8_lossy(bytes);
    let mut root = DeTable::parse_recoverable(&text).0.into_inner();

    let stand_ins = DeTable::parse_recoverable(STAND_INS).0.into_inner();
    let mut completion = Completion { stand_ins, omitted: BTreeSet::new(), key_count: 0 };
    let mut problems = Problems::new(&text);
    completion.complete(&mut root);
    completion.add_zone_rules(&mut root, &mut problems);

    match read(Table::root(&root), &mut problems) {
        Some(document) if problems.is_empty() => {
            Ok(Draft { document, omitted: completion.omitted })
        }
        _ => Err(problems.into_error()),
    }
}

/// Removes a UTF-8 byte-order mark from a file whose bytes are never signed or hashed.
pub(crate) fn without_byte_order_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes)
}

/// Adds the missing values to a draft, and records their names.
struct Completion<'i> {
    stand_ins: DeTable<'i>,
    omitted: BTreeSet<&'static str>,
    /// The number of keys and key ids added so far, which makes each one unique.
    key_count: usize,
}

impl<'i> Completion<'i> {
    fn complete(&mut self, root: &mut DeTable<'i>) {
        for key in ["schema", "policy_id", "version", "cluster_id", "not_before", "governance"] {
            if self.add_stand_in(root, key) {
                self.omitted.insert(key);
            }
        }

        if self.omitted.contains("governance") {
            self.add_stand_in(root, "person");
            if let Some(DeValue::Array(people)) = root.get_mut("person").map(Spanned::get_mut)
                && let Some(governor) = self.stand_ins.get("governor")
            {
                people.push(governor.clone());
            }
        }

        for person in tables(root, "person") {
            if self.add_stand_in(person, "credential") {
                for credential in tables(person, "credential") {
                    self.add_key(credential, "key", "person.credential");
                }
            }
        }
        for (service, name) in SERVICES {
            for table in tables(root, service) {
                self.add_key(table, "key", name);
            }
        }
        for wallet in tables(root, "wallet") {
            self.add_key(wallet, "key_id", "wallet.key_id");
        }
    }

    /// Adds the rule of its zone to each `hours` that lacks one.
    fn add_zone_rules(&mut self, root: &mut DeTable<'i>, problems: &mut Problems<'_>) {
        for (index, rule) in tables(root, "rule").into_iter().enumerate() {
            for hours in tables(rule, "hours") {
                let Some(zone) = hours.get("zone") else { continue };
                let Some(name) = zone.get_ref().as_str() else { continue };
                if hours.contains_key("zone_rule") {
                    continue;
                }

                // An unknown zone gets a rule too, so that it is reported only once.
                let zone_rule = zone_rule_of(name).unwrap_or_else(|error| {
                    let path = format!("rule[{index}].hours.zone");
                    problems.add(zone.span().start, &path, error.to_string());
                    "UTC0".to_owned()
                });
                let value = DeValue::String(zone_rule.into());
                hours.insert(unplaced("zone_rule".into()), unplaced(value));
                self.omitted.insert("rule.hours.zone_rule");
            }
        }
    }

    /// Copies a value of [`STAND_INS`] into a table that lacks it. Returns whether it did.
    fn add_stand_in(&self, table: &mut DeTable<'i>, key: &'static str) -> bool {
        let value = self.stand_ins.get(key).filter(|_| !table.contains_key(key));
        value.is_some_and(|value| table.insert(unplaced(key.into()), value.clone()).is_none())
    }

    /// Adds a new Ed25519 public key, which is also a valid key id, to a table that lacks `key`.
    fn add_key(&mut self, table: &mut DeTable<'i>, key: &'static str, name: &'static str) {
        if table.contains_key(key) {
            return;
        }

        self.key_count = self.key_count.saturating_add(1);
        let value = hex::encode(public_key(&seed(&["draft", &self.key_count.to_string()])));
        table.insert(unplaced(key.into()), unplaced(DeValue::String(value.into())));
        self.omitted.insert(name);
    }
}

/// Returns the table at a key, or the tables of the array there. The reader reports other values.
fn tables<'t, 'i>(parent: &'t mut DeTable<'i>, key: &str) -> Vec<&'t mut DeTable<'i>> {
    let values: Vec<&mut DeValue<'i>> = match parent.get_mut(key).map(Spanned::get_mut) {
        Some(DeValue::Array(items)) => items.iter_mut().map(Spanned::get_mut).collect(),
        other => other.into_iter().collect(),
    };
    let tables = values.into_iter().filter_map(|value| match value {
        DeValue::Table(table) => Some(table),
        _ => None,
    });
    tables.collect()
}

/// Wraps a value that has no position in the text.
fn unplaced<T>(value: T) -> Spanned<T> {
    Spanned::new(0..0, value)
}
