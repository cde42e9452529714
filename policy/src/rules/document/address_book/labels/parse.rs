//! Parses the `entry` lines of a signed transaction summary.

use super::EntryLabel;
use crate::base::record_id::RecordId;
use crate::base::text::{MAX_LABEL_CHARS, check_label};
use crate::chains::types::Address;
use crate::rules::document::address_list::ListId;
use crate::rules::statement::text::parse_hex;

impl EntryLabel {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let fields: Vec<&str> = text.splitn(5, ' ').collect();
        let [addition, list, to, address, label] = fields.as_slice() else {
            return None;
        };
        let label = String::from_utf8(hex::decode(label).ok()?).ok()?;
        check_label(&label, MAX_LABEL_CHARS).ok()?;
        Some(Self {
            addition: RecordId::from_bytes(parse_hex("entry", addition).ok()?),
            list: ListId::parse(list).ok()?,
            to: Address::parse(to).ok()?,
            address: Address::parse(address).ok()?,
            label,
        })
    }
}
