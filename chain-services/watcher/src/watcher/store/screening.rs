//! Screens the senders of a deposit against the block lists, the watched addresses, and the known
//! recipients.
//!
//! An attacker can send dust from a *lookalike*: an address with the same *appearance*, its first
//! and last characters, as a known recipient. Somebody may later copy it from the history by
//! mistake.

use quorate_chain_access::directory::Directory;
use quorate_policy::{
    chain::{Address, Chain},
    document::Document,
    text::appearance::appearance,
};
use quorate_proto::books::Row;

use super::{Stored, Tx, execute, named, query_values};

/// The findings about the senders of a deposit.
pub(crate) struct Screening<'a> {
    /// The sender that matters most: a blocked one, else a lookalike, else the first.
    pub(crate) sender: Option<&'a str>,
    pub(crate) marks: Vec<&'static str>,
    /// Whether a sender is a watched address.
    pub(crate) is_internal: bool,
    /// The known address that a sender imitates.
    pub(crate) resembles: Option<String>,
}

impl Screening<'_> {
    /// Sets the counterparty and the marks of a deposit's row.
    pub(crate) fn apply_to(self, row: &mut Row) {
        row.counterparty = self.sender.map(str::to_owned);
        row.marks = self.marks.into_iter().map(str::to_owned).collect();
    }
}

/// Screens all senders of one deposit. A Bitcoin transaction can have several.
pub(crate) fn screen<'a>(
    tx: &Tx<'_>,
    directory: &Directory,
    senders: &'a [String],
) -> Stored<Screening<'a>> {
    let mut blocked = None;
    let mut lookalike = None;
    let mut resembles = None;
    let mut is_internal = false;
    for sender in senders {
        let Ok(address) = Address::parse(sender) else { continue };
        let is_watched = directory.has(address);
        is_internal |= is_watched;

        if directory.blocked.contains(&address) {
            blocked = Some(sender);
        } else if !is_watched
            && lookalike.is_none()
            && let Some(known) = imitated_recipient(tx, directory.chain, sender)?
        {
            lookalike = Some(sender);
            resembles = Some(known);
        }
    }

    let mut marks = Vec::new();
    if blocked.is_some() {
        marks.push("block_list");
    }
    if lookalike.is_some() {
        marks.push("lookalike");
    }
    if is_internal {
        marks.push("internal");
    }

    let sender = blocked.or(lookalike).or_else(|| senders.first());
    Ok(Screening { sender: sender.map(String::as_str), marks, is_internal, resembles })
}

/// Returns a known recipient that an address resembles, unless that address is known itself.
fn imitated_recipient(tx: &Tx<'_>, chain: Chain, address: &str) -> Stored<Option<String>> {
    let select = "SELECT address FROM recipient WHERE chain = :chain AND appearance = :appearance";
    let alike: Vec<String> =
        query_values(tx, select, named![chain, appearance = appearance(address)])?;

    if alike.iter().any(|known| known == address) {
        return Ok(None);
    }
    Ok(alike.into_iter().next())
}

pub(super) fn add_recipient(tx: &Tx<'_>, chain: Chain, address: &str) -> Stored<()> {
    let values = named![chain, appearance = appearance(address), address];
    execute(tx, "INSERT OR IGNORE INTO recipient VALUES (:chain, :appearance, :address)", values)
}

/// Adds the recipients on the policy's allow-list.
pub(crate) fn add_recipients_of(tx: &Tx<'_>, chain: Chain, policy: &Document) -> Stored<()> {
    for entry in policy.addresses() {
        if entry.chain == chain {
            add_recipient(tx, chain, &entry.to.to_string())?;
        }
    }
    Ok(())
}
