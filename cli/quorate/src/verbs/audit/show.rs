//! `quorate audit tail` and `search`.

use std::io::{self, Write as _};

use quorate_audit::{Cursor, IndexedEntry, Reader, export};
use serde_json::{Value, json};

use super::{
    matching_entries, query,
    source::{Source, log_failure, warn_if_partial},
    wait_for_more,
};
use crate::{
    args::audit::{AuditSearchArgs, AuditTailArgs},
    fail::{Exit, Fail},
    output::{Output, Reply},
};

pub(super) fn tail(args: &AuditTailArgs, output: Output) -> Result<Reply, Fail> {
    if args.follow && output.is_json() {
        return Err(Fail::new(Exit::Usage, "--json prints one object, and --follow never ends")
            .hint("`quorate audit export --follow` prints one line of JSON per entry"));
    }
    let mut query = query(&args.filter, output)?;
    let mut reader = Source::find(&args.log)?.open()?;
    warn_if_partial(&reader, output);
    query.from = reader.start_of_last(&query, args.lines.into()).map_err(log_failure)?;
    if !args.follow {
        let records: Vec<_> = matching_entries(&reader, &query).collect::<Result<_, _>>()?;
        return Ok(listed(&reader, &records, output));
    }
    loop {
        for record in matching_entries(&reader, &query) {
            if writeln!(io::stdout(), "{}", line(&record?)).is_err() {
                return Ok(Reply::new("", Value::Null));
            }
        }
        wait_for_more(&mut reader, &mut query)?;
    }
}

pub(super) fn search(args: &AuditSearchArgs, output: Output) -> Result<Reply, Fail> {
    let mut query = query(&args.filter, output)?;
    let reader = Source::find(&args.log)?.open()?;
    warn_if_partial(&reader, output);
    if let Some(cursor) = &args.after {
        query.from = reader.resume(cursor).map_err(log_failure)?;
    }
    let mut all = matching_entries(&reader, &query);
    let records: Vec<_> = all.by_ref().take(args.limit.into()).collect::<Result<_, _>>()?;

    let next = match records.last() {
        Some(last) if all.next().is_some() => {
            Some(Cursor::after(reader.origin(), last).to_string())
        }
        _ => None,
    };
    if let Some(next) = &next {
        output.note(&format!("more entries match: continue with --after {next}"));
    }
    Ok(listed(&reader, &records, output).field("next", next.into()))
}

fn listed(reader: &Reader, records: &[IndexedEntry], output: Output) -> Reply {
    let held = reader.range();
    if records.is_empty() {
        let count = held.end.saturating_sub(held.start);
        output.note(&format!("none of the log's {count} entries matches"));
    }
    let lines: Vec<_> = records.iter().map(line).collect();
    let entries = records.iter().map(|record| export::json(reader.origin(), record));
    let json = json!({
        "log": reader.origin().to_string(), "size": reader.size(), "entries": entries.collect::<Value>(),
        "first": held.start, "end": held.end,
    });
    Reply::new(lines.join("\n"), json)
}

/// Formats an entry as text. Its content cannot control a terminal or pass for another field or
/// entry.
pub(super) fn line(record: &IndexedEntry) -> String {
    let entry = &record.entry;
    let index = record.index;
    let time = export::time(entry);
    let kind = word(entry.kind.as_str());
    let mut words = vec![format!("{index:>6}  {time}  {kind}")];
    words.extend(entry.text("event").map(word));
    words.extend(entry.actor.as_deref().map(|actor| format!("actor={}", word(actor))));
    words.extend(entry.request.map(|id| format!("request={}", hex::encode(id))));
    for (key, value) in &entry.details {
        let value = match value {
            Value::String(_) if key == "event" => continue,
            Value::String(text) => word(text),
            other => export::printable(other),
        };
        words.push(format!("{}={value}", word(key)));
    }
    if !entry.cut.is_empty() {
        let parts: Value = entry.cut.keys().cloned().collect();
        words.push(format!("cut={}", export::printable(&parts)));
    }
    words.join(" ")
}

/// Returns a simple word unquoted, and anything else as a JSON string.
fn word(text: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "._:/@+-".contains(c);
    if !text.is_empty() && text.chars().all(plain) {
        text.to_owned()
    } else {
        export::printable(&text.into())
    }
}
