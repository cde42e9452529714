//! Reports the parts of a list that are not imported.

use std::{collections::BTreeSet, path::Path};

use quorate_formats::{
    block_list::{FlaggedLine, ParsedList, UnreadAddress, UnreadReason},
    message::shortened,
};
use serde_json::{Value, json};

use crate::{
    fail::Fail,
    output::{Reply, printable},
};

fn place(file: &Path, flagged: &FlaggedLine) -> String {
    format!("{}:{}: {}", file.display(), flagged.line, printable(&flagged.text))
}

fn unread_line(file: &Path, unread: &UnreadAddress) -> String {
    let currency = unread.currency.as_ref().map(|code| format!("{code}: ")).unwrap_or_default();
    format!(
        "{} ({}{})",
        place(file, &unread.place),
        printable(&currency),
        unread.reason.description()
    )
}

/// Returns the invalid lines, without those that are just one unread address.
fn invalid_lines(list: &ParsedList) -> impl Iterator<Item = &FlaggedLine> {
    let places = list.unread.iter().map(|unread| (unread.place.line, &unread.place.text));
    let places = BTreeSet::from_iter(places);
    list.invalid.iter().filter(move |invalid| !places.contains(&(invalid.line, &invalid.text)))
}

/// Fails if the list is empty, or if it is incomplete and that was not accepted.
pub(super) fn check(file: &Path, list: &ParsedList, skip_invalid: bool) -> Result<(), Fail> {
    let is_empty = list.addresses.is_empty();
    if !is_empty && (list.invalid.is_empty() || skip_invalid) {
        return Ok(());
    }

    let mut message = match list.invalid.len() {
        0 => format!("{} contains no address of a supported chain", file.display()),
        1 => "nothing was imported, because one entry has no valid address:".to_owned(),
        count => format!("nothing was imported, because {count} entries have no valid address:"),
    };
    let causes = list.unread.iter().filter(|unread| is_empty || unread.reason.stops_import());
    let causes = causes.map(|unread| unread_line(file, unread));
    let lines = shortened(causes.chain(invalid_lines(list).map(|invalid| place(file, invalid))));
    if !lines.is_empty() {
        message = format!("{message}\n{lines}");
    }

    let is_cut = list.unread.iter().any(|unread| unread.reason == UnreadReason::Truncated);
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
    let mut lines = Vec::new();
    lines.extend(list.heading.iter().map(|row| format!("heading  {}", place(file, row))));
    lines.extend(list.ignored.iter().map(|row| format!("ignored  {}", place(file, row))));
    lines.extend(invalid_lines(list).map(|row| format!("skipped  {}", place(file, row))));
    lines
        .extend(list.unread.iter().map(|unread| format!("not read {}", unread_line(file, unread))));
    lines.extend(list.doubtful.iter().map(|row| {
        format!(
            "doubtful {} is listed as written, but its checksum is wrong: check with the source",
            place(file, row)
        )
    }));
    let reply = if lines.is_empty() { reply } else { reply.line(&lines.join("\n")) };

    let objects = |rows: &[FlaggedLine]| {
        Value::from_iter(rows.iter().map(|row| json!({"line": row.line, "text": row.text})))
    };
    let unread = list.unread.iter().map(|UnreadAddress { place, currency, reason }| {
        json!({"line": place.line, "text": place.text, "currency": currency, "reason": reason.code()})
    });
    reply
        .field("heading", list.heading.as_ref().map(|row| row.line).into())
        .field("ignored", objects(&list.ignored))
        .field("skipped", objects(&list.invalid))
        .field("doubtful", objects(&list.doubtful))
        .field("unread", Value::from_iter(unread))
}
