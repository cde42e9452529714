//! The text of additions and removals: `key: value` lines in a fixed order, with tabs between the
//! fields of a value. No field can contain a tab, so nothing is escaped, and each record has
//! exactly one text.
//!
//! Additions and removals are the signed governance records that change a list of the address book.
//! An addition *restores* the earlier removals that it overrides.

use super::entry::{AddressListEntry, Recipient};
use super::record::{Addition, Header, RecordKind, Removal};
use crate::base::record_id::RecordId;
use crate::base::time::format_utc;
use crate::chains::types::Asset;

fn render_header(kind: RecordKind, header: &Header) -> String {
    let Header { cluster_id, policy_id, list, issued_ms } = header;
    let first = kind.first_line();
    let issued = format_utc(*issued_ms);
    format!(
        "{first}\ncluster: {cluster_id}\npolicy-id: {policy_id}\nlist: {list}\nissued: {issued}\n"
    )
}

pub(super) fn restores_line(removal: &RecordId) -> String {
    format!("restores: {removal}\n")
}

pub(super) fn entry_line(entry: &AddressListEntry) -> String {
    let AddressListEntry { recipient: Recipient { chain, address, tag }, assets, label } = entry;
    let assets = Vec::from_iter(assets.iter().map(Asset::to_string)).join(",");
    let tag = tag.as_deref().unwrap_or_default();
    format!("entry: {chain}\t{address}\t{assets}\t{tag}\t{label}\n")
}

pub(super) fn render_addition(addition: &Addition) -> Vec<u8> {
    let mut text = render_header(RecordKind::Addition, &addition.header);
    text.push_str(&format!("policy: {}\n", addition.policy));
    text.extend(addition.restores.iter().map(restores_line));
    text.extend(addition.entries.iter().map(entry_line));
    text.into_bytes()
}

pub(super) fn render_removal(removal: &Removal) -> Vec<u8> {
    let mut text = render_header(RecordKind::Removal, &removal.header);
    text.extend(removal.additions.iter().map(|id| format!("addition: {id}\n")));
    text.extend(removal.recipients.iter().map(|Recipient { chain, address, tag }| match tag {
        Some(tag) => format!("recipient: {chain}\t{address}\t{tag}\n"),
        None => format!("recipient: {chain}\t{address}\n"),
    }));
    text.into_bytes()
}
