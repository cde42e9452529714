//! Values and lists in messages about a file. A file can be of any size, and can hold terminal escapes.

use std::fmt;

/// The maximum number of lines that a message lists.
const MAX_LISTED: usize = 20;

/// A remark on one line of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LineNote {
    /// The line number, from 1.
    pub line: usize,
    /// The remark. Values from the file are quoted and escaped.
    pub message: String,
}

impl fmt::Display for LineNote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.message)
    }
}

/// Joins the first lines of a list, and counts the rest.
pub fn shortened(lines: impl IntoIterator<Item: ToString>) -> String {
    let mut lines = lines.into_iter();
    let mut listed = Vec::from_iter(lines.by_ref().take(MAX_LISTED).map(|line| line.to_string()));
    if let more @ 1.. = lines.count() {
        listed.push(format!("and {more} more"));
    }
    listed.join("\n")
}

/// Quotes the start of a value, with control characters escaped.
pub(crate) fn quoted(value: &str) -> String {
    format!("{:?}", value.chars().take(100).collect::<String>())
}

/// Returns the start of a text, without its control characters.
pub(crate) fn printable(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(200).collect()
}

pub(crate) fn joined(items: impl IntoIterator<Item: ToString>) -> String {
    Vec::from_iter(items.into_iter().map(|item| item.to_string())).join(", ")
}
