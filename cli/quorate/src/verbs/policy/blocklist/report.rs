//! Reports the parts of a list that are not imported.

use std::{collections::BTreeSet, path::Path};

use serde_json::{Value, json};

use super::parsed::{FlaggedLine, ParsedList, UnreadAddress, UnreadReason};
use crate::{
    fail::Fail,
    output::{Reply, printable},
};

/// The maximum number of lines that an error message quotes.
const MAX_NAMED: usize = 20;

fn place(file: &Path, it: &FlaggedLine) -> String {
    format!("{}:{}: {}", file.display(), it.line, printable(&it.text))
}

fn unread_line(file: &Path, it: &UnreadAddress) -> String {
    let currency = it.currency.as_ref().map(|code| format!("{code}: ")).unwrap_or_default();
    format!("{} ({}{})", place(file, &it.place), printable(&currency), it.reason.description())
}

/// Returns the invalid lines, without those that are just one unread address.
fn invalid_lines(list: &ParsedList) -> impl Iterator<Item = &FlaggedLine> {
    let unread = BTreeSet::from_iter(list.unread.iter().map(|it| (it.place.line, &it.place.text)));
    list.invalid.iter().filter(move |it| !unread.contains(&(it.line, &it.text)))
}

/// Fails if the list is empty, or if it is incomplete and that was not accepted.
pub(super) fn check(file: &Path, list: &ParsedList, skip_invalid: bool) -> Result<(), Fail> {
    let is_empty = list.addresses.is_empty();
    if !is_empty && (list.invalid.is_empty() || skip_invalid) {
        return Ok(());
    }
    let unread = list.unread.iter().filter(|it| is_empty || it.reason.stops_import());
    let unread = unread.map(|it| unread_line(file, it));
    let mut lines = unread.chain(invalid_lines(list).map(|it| place(file, it)));
    let mut message = match list.invalid.len() {
        0 => format!("{} contains no address of a supported chain", file.display()),
        1 => "nothing was imported, because one entry has no valid address:".to_owned(),
        count => format!("nothing was imported, because {count} entries have no valid address:"),
    };
    message.extend(lines.by_ref().take(MAX_NAMED).map(|line| format!("\n{line}")));
    if let more @ 1.. = lines.count() {
        message.push_str(&format!("\nand {more} more"));
    }
    let is_cut = list.unread.iter().any(|it| it.reason == UnreadReason::Truncated);
    Err(Fail::invalid(message).hint(if is_cut {
        "OFAC continues long remarks in a second file: import sdn.csv with --comments sdn_comments.csv, or import sdn.xml"
    } else if is_empty {
        "the file must have one address per line, or be CSV with an address column, a JSON array, or OFAC's CSV or XML"
    } else {
        "correct them, or pass --skip-invalid to import the rest and list everything that was skipped"
    }))
}

/// Adds everything that needs attention to a reply.
pub(super) fn add_to(reply: Reply, file: &Path, list: &ParsedList) -> Reply {
    let mut lines =
        Vec::from_iter(list.heading.iter().map(|it| format!("heading  {}", place(file, it))));
    lines.extend(list.ignored.iter().map(|it| format!("ignored  {}", place(file, it))));
    lines.extend(invalid_lines(list).map(|it| format!("skipped  {}", place(file, it))));
    lines.extend(list.unread.iter().map(|it| format!("not read {}", unread_line(file, it))));
    lines.extend(list.doubtful.iter().map(|it| {
        format!(
            "doubtful {} is listed as written, but its checksum is wrong: check with the source",
            place(file, it)
        )
    }));
    let objects = |all: &[FlaggedLine]| {
        Value::from_iter(all.iter().map(|it| json!({"line": it.line, "text": it.text})))
    };
    let unread = list.unread.iter().map(|UnreadAddress { place, currency, reason }| {
        json!({"line": place.line, "text": place.text, "currency": currency, "reason": reason.code()})
    });
    let reply = if lines.is_empty() { reply } else { reply.line(&lines.join("\n")) };
    reply
        .field("heading", list.heading.as_ref().map(|it| it.line).into())
        .field("ignored", objects(&list.ignored))
        .field("skipped", objects(&list.invalid))
        .field("doubtful", objects(&list.doubtful))
        .field("unread", Value::from_iter(unread))
}
