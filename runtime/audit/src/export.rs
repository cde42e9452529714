//! Entries for other programs: JSON lines, OCSF and CSV.
//!
//! An `Origin` is a log's name, and a *cursor* is the position after an entry. `cut` lists the
//! parts of an entry that were truncated.

mod ocsf;

use std::str::FromStr;

use serde_json::{Value, json};

pub use self::ocsf::ocsf;
use crate::{AuditEntry, Cursor, IndexedEntry, Invalid, Origin};

const COLUMNS: [&str; 12] = [
    "log", "index", "time", "kind", "event", "outcome", "request", "actor", "reason", "details",
    "cut", "cursor",
];

/// An export format with one line per entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Format {
    /// [`json()`].
    Json,
    /// [`ocsf`].
    Ocsf,
    /// RFC 4180, with spreadsheet formulas escaped.
    Csv,
}

impl Format {
    /// Returns the header line, if the format has one.
    #[must_use]
    pub fn header(self) -> Option<String> {
        (self == Self::Csv).then(|| COLUMNS.join(","))
    }

    /// Formats one entry as a single line without a terminator.
    #[must_use]
    pub fn line(self, origin: &Origin, record: &IndexedEntry) -> String {
        match self {
            Self::Json => printable(&json(origin, record)),
            Self::Ocsf => printable(&ocsf(origin, record)),
            Self::Csv => csv(origin, record),
        }
    }
}

impl FromStr for Format {
    type Err = Invalid;

    fn from_str(word: &str) -> Result<Self, Invalid> {
        match word {
            "jsonl" => Ok(Self::Json),
            "ocsf" => Ok(Self::Ocsf),
            "csv" => Ok(Self::Csv),
            _ => Err(Invalid::Malformed("one of jsonl, ocsf and csv")),
        }
    }
}

/// Serialises JSON with all control, bidirectional and invisible characters escaped.
#[must_use]
pub fn printable(value: &Value) -> String {
    let text = value.to_string();
    if !text.contains(is_hidden) {
        return text;
    }

    let mut escaped = String::with_capacity(text.len());
    // Such characters can occur only inside strings.
    for c in text.chars() {
        if is_hidden(c) {
            let mut units = [0; 2];
            let units = c.encode_utf16(&mut units).iter();
            escaped.extend(units.map(|unit| format!("\\u{unit:04x}")));
        } else {
            escaped.push(c);
        }
    }
    escaped
}

fn is_hidden(c: char) -> bool {
    c.is_control() || (!c.is_ascii() && c.escape_debug().len() > 1)
}

/// Formats an entry's time as RFC 3339 in UTC, or as plain milliseconds after the year 9999.
#[must_use]
pub fn time(entry: &AuditEntry) -> String {
    let ms = i64::try_from(entry.at_ms).ok();
    let time = ms.and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    time.map_or_else(|| entry.at_ms.to_string(), |time| format!("{time:.3}"))
}

/// Returns whether the entry's outcome is refused, failed or denied.
#[must_use]
pub fn is_failure(entry: &AuditEntry) -> bool {
    matches!(entry.text("outcome"), Some("refused" | "failed" | "denied"))
}

/// Converts an entry to JSON with its log, index and cursor. Every field is always present.
#[must_use]
pub fn json(origin: &Origin, record: &IndexedEntry) -> Value {
    let entry = &record.entry;
    json!({
        "log": origin.to_string(),
        "index": record.index,
        "cursor": Cursor::after(origin, record).to_string(),
        "time": time(entry),
        "kind": entry.kind.as_str(),
        "request": entry.request.map(hex::encode),
        "actor": entry.actor,
        "details": entry.details,
        "cut": (!entry.cut.is_empty()).then_some(&entry.cut),
    })
}

fn csv(origin: &Origin, record: &IndexedEntry) -> String {
    let all = json(origin, record);
    let cells = COLUMNS.map(|column| {
        let text = match all.get(column).or_else(|| record.entry.details.get(column)) {
            None | Some(Value::Null) => String::new(),
            Some(Value::String(text)) => text.clone(),
            Some(other) => printable(other),
        };
        let cell = inert(&text.replace(char::is_control, " "));
        if cell.contains([',', '"']) { format!("\"{}\"", cell.replace('"', "\"\"")) } else { cell }
    });
    cells.join(",")
}

/// Escapes spreadsheet formulas with an apostrophe. This also applies after each semicolon, which
/// separates cells in many locales.
#[must_use]
pub fn inert(cell: &str) -> String {
    let pieces = cell.split_inclusive(';').flat_map(|piece| {
        let start = piece.trim_start_matches(|c: char| c.is_whitespace() || c == '"');
        let is_formula = start.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
        [if is_formula { "'" } else { "" }, piece]
    });
    pieces.collect()
}
