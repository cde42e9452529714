//! Parses additions and removals. It accepts only the text that they render to.
//!
//! These records change an address list. Their first line names the kind, and the rest are `key:
//! value` lines in a fixed order. A record's id is the hash of its text, so one record must not
//! have two spellings.

use core::fmt::Display;
use core::iter::Peekable;
use core::str::SplitTerminator;
use std::collections::BTreeSet;

use super::{AddressBookError, AddressRecord};
use crate::base::id::{ClusterId, PolicyId};
use crate::base::record_id::{PolicyHash, RecordId};
use crate::base::time::parse_utc;
use crate::chains::types::{Address, Asset, Chain};
use crate::rules::document::address_book::entry::{AddressListEntry, Recipient};
use crate::rules::document::address_book::record::{Addition, Header, RecordKind, Removal};
use crate::rules::document::address_book::{MAX_RECORD_BYTES, MAX_RECORD_ENTRIES};
use crate::rules::document::address_list::ListId;
use crate::rules::statement::text::parse_hex;

pub(super) fn parse(bytes: &[u8]) -> Result<AddressRecord, AddressBookError> {
    if bytes.len() > MAX_RECORD_BYTES {
        let size = bytes.len();
        return Err(problem(1, format!("it has {size} bytes; the limit is {MAX_RECORD_BYTES}")));
    }
    let text = core::str::from_utf8(bytes).map_err(|error| {
        problem(line_of(bytes.iter().take(error.valid_up_to())), "the text is not UTF-8")
    })?;

    let mut reader = LineReader { lines: text.split_terminator('\n').peekable(), number: 1 };
    let first = reader.lines.next();
    let kind = RecordKind::of(bytes).filter(|kind| first == Some(kind.first_line()));
    let kind = kind.ok_or_else(|| problem(1, "it is neither an addition nor a removal"))?;

    let header = Header {
        cluster_id: reader.required("cluster", ClusterId::parse)?,
        policy_id: reader.required("policy-id", PolicyId::parse)?,
        list: reader.required("list", ListId::parse)?,
        issued_ms: reader.required("issued", parse_utc)?,
    };
    let record = match kind {
        RecordKind::Addition => AddressRecord::Addition(read_addition(header, &mut reader)?),
        RecordKind::Removal => AddressRecord::Removal(read_removal(header, &mut reader)?),
    };

    let canonical = record.render();
    if canonical != bytes {
        let same = bytes.iter().zip(&canonical).take_while(|(given, expected)| given == expected);
        let message = "the line is unexpected, out of order or not in canonical form";
        return Err(problem(line_of(same.map(|(byte, _)| byte)), message));
    }
    Ok(record)
}

fn read_addition(
    header: Header,
    reader: &mut LineReader<'_>,
) -> Result<Addition, AddressBookError> {
    let policy = PolicyHash::from_bytes(*reader.required("policy", parse_id)?.as_bytes());
    let restores = reader.repeated("restores", parse_id)?;

    let mut seen = BTreeSet::new();
    let entries: Vec<AddressListEntry> = reader.repeated("entry", |text| {
        let entry = parse_entry(text)?;
        if !seen.insert(entry.recipient.clone()) {
            return Err(format!("{} is listed twice", entry.recipient));
        }
        Ok(entry)
    })?;
    reader.check_count(entries.len(), "entries")?;
    Ok(Addition { header, policy, restores, entries })
}

fn read_removal(header: Header, reader: &mut LineReader<'_>) -> Result<Removal, AddressBookError> {
    let additions: BTreeSet<RecordId> = reader.repeated("addition", parse_id)?;
    let recipients: BTreeSet<Recipient> = reader.repeated("recipient", |text| {
        match text.splitn(3, '\t').collect::<Vec<_>>().as_slice() {
            [chain, address] => parse_recipient(chain, address, ""),
            [chain, address, tag] => parse_recipient(chain, address, tag),
            _ => Err("expected a chain and an address, separated by a tab".to_owned()),
        }
    })?;
    reader.check_count(additions.len().saturating_add(recipients.len()), "targets")?;
    Ok(Removal { header, additions, recipients })
}

pub(super) fn parse_id(text: &str) -> Result<RecordId, &'static str> {
    let bytes = parse_hex("id", text).map_err(|_| "expected 64 lower-case hexadecimal digits")?;
    Ok(RecordId::from_bytes(bytes))
}

fn parse_recipient(chain: &str, address: &str, tag: &str) -> Result<Recipient, String> {
    let chain = Chain::parse(chain).map_err(|error| error.to_string())?;
    let address = Address::parse(address).map_err(|error| error.to_string())?;
    let tag = Some(tag).filter(|tag| !tag.is_empty());
    Recipient::new(chain, address, tag).map_err(|error| error.to_string())
}

fn parse_entry(text: &str) -> Result<AddressListEntry, String> {
    let fields: Vec<&str> = text.splitn(5, '\t').collect();
    let [chain, address, assets, tag, label] = fields.as_slice() else {
        return Err("expected chain, address, assets, tag and label, separated by tabs".to_owned());
    };
    let recipient = parse_recipient(chain, address, tag)?;
    let assets: Result<BTreeSet<Asset>, _> = assets.split(',').map(Asset::parse).collect();
    let assets = assets.map_err(|error| error.to_string())?;
    AddressListEntry::new(recipient, assets, label).map_err(|error| error.to_string())
}

fn problem(line: usize, message: impl Display) -> AddressBookError {
    AddressBookError::Format { line, message: message.to_string() }
}

/// Returns the number of the line that follows these bytes.
fn line_of<'a>(before: impl Iterator<Item = &'a u8>) -> usize {
    before.filter(|byte| **byte == b'\n').count().saturating_add(1)
}

struct LineReader<'a> {
    lines: Peekable<SplitTerminator<'a, char>>,
    /// The number of the last line that was read.
    number: usize,
}

impl<'a> LineReader<'a> {
    /// Reads the next line if it has this key.
    fn value(&mut self, key: &str) -> Option<&'a str> {
        let line: &'a str = self.lines.peek()?;
        let value = line.strip_prefix(key)?.strip_prefix(": ")?;
        self.lines.next();
        self.number = self.number.saturating_add(1);
        Some(value)
    }

    fn required<T, E: Display>(
        &mut self,
        key: &str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<T, AddressBookError> {
        let Some(value) = self.value(key) else {
            return Err(problem(self.number.saturating_add(1), format!("expected `{key}: `")));
        };
        parse(value).map_err(|error| problem(self.number, error))
    }

    fn repeated<T, E: Display, C: Default + Extend<T>>(
        &mut self,
        key: &str,
        mut parse: impl FnMut(&str) -> Result<T, E>,
    ) -> Result<C, AddressBookError> {
        let mut all = C::default();
        while let Some(value) = self.value(key) {
            all.extend([parse(value).map_err(|error| problem(self.number, error))?]);
        }
        Ok(all)
    }

    fn check_count(&self, count: usize, what: &str) -> Result<(), AddressBookError> {
        if (1..=MAX_RECORD_ENTRIES).contains(&count) {
            return Ok(());
        }
        let message = format!("it has {count} {what}; it must have 1 to {MAX_RECORD_ENTRIES}");
        Err(problem(self.number, message))
    }
}
