//! Validation problems of a document, with their positions.

use core::fmt;

use crate::base::text::is_hidden;

/// One validation problem.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Problem {
    /// Line, counted from 1.
    pub line: usize,
    /// Column in characters, counted from 1.
    pub column: usize,
    /// The key, such as `rule[2].limits[0].max`; empty for the document as a whole.
    pub path: String,
    /// The problem and how to fix it.
    pub message: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}, column {}: ", self.line, self.column)?;
        if !self.path.is_empty() {
            write!(f, "{}: ", self.path)?;
        }
        f.write_str(&self.message)
    }
}

/// Error for an invalid document. Lists every problem found, in line order.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct DocumentError {
    /// The problems; never empty.
    pub problems: Vec<Problem>,
}

impl fmt::Display for DocumentError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "policy document refused")?;
        for problem in &self.problems {
            write!(f, "\n  {problem}")?;
        }
        Ok(())
    }
}

/// The maximum number of reported problems. Finding each one's line scans the source, so without a
/// cap a few kilobytes of malicious input could cost hours.
pub const MAX_PROBLEMS: usize = 100;

/// Collects up to [`MAX_PROBLEMS`] problems while a document is parsed.
#[derive(Debug)]
pub(crate) struct Problems<'s> {
    source: &'s str,
    list: Vec<Problem>,
    has_schema_2_syntax: bool,
    schema_3_key: Option<&'static str>,
}

/// Decodes a file as UTF-8.
///
/// # Errors
/// The cause, as the rest of a sentence whose subject is the file.
pub(crate) fn decode(bytes: &[u8]) -> Result<&str, String> {
    core::str::from_utf8(bytes).map_err(|error| match bytes {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => {
            "is UTF-16; save it as UTF-8 without a byte-order mark".to_owned()
        }
        _ => format!("is not UTF-8 from byte {} on", error.valid_up_to()),
    })
}

/// Describes a TOML syntax error. The parser takes an unusual space for a part of a key or value,
/// and the author cannot see it, so it is named instead.
#[doc(hidden)]
#[must_use]
pub fn syntax_message(source: &str, error: &toml::de::Error) -> String {
    let offset = error.span().map_or(source.len(), |span| span.start);
    let (before, after) = source.split_at_checked(offset).unwrap_or_default();
    // Such spaces are valid in strings and comments, so the search ends at those.
    let ends = ['\n', '"', '\'', '#'];
    let near = [before.rsplit(ends).next(), after.split(ends).next()];
    let mut characters = near.into_iter().flatten().flat_map(str::chars);
    match characters.find(|c| c.is_whitespace() && !c.is_ascii()) {
        Some(space) => format!(
            "U+{:04X} is a no-break or other special space; replace it with an ordinary space",
            u32::from(space)
        ),
        None => error.message().to_owned(),
    }
}

impl<'s> Problems<'s> {
    pub(crate) const fn new(source: &'s str) -> Self {
        Self { source, list: Vec::new(), has_schema_2_syntax: false, schema_3_key: None }
    }

    /// Records a key or a value that came with schema 2. It is valid in schema 1 too, but changes
    /// of such a document are classified as in schema 2.
    pub(crate) const fn note_schema_2_syntax(&mut self) {
        self.has_schema_2_syntax = true;
    }

    pub(crate) const fn has_schema_2_syntax(&self) -> bool {
        self.has_schema_2_syntax
    }

    /// Records a key that needs `schema = 3`.
    pub(crate) const fn note_schema_3_key(&mut self, key: &'static str) {
        self.schema_3_key = Some(key);
    }

    /// Returns the last key that [`Self::note_schema_3_key`] recorded.
    pub(crate) const fn schema_3_key(&self) -> Option<&'static str> {
        self.schema_3_key
    }

    /// Records a problem at a byte offset of the source.
    pub(crate) fn add(&mut self, offset: usize, path: &str, message: impl Into<String>) {
        if self.list.len() >= MAX_PROBLEMS {
            return;
        }
        let before = self.source.get(..offset).unwrap_or(self.source);
        let line = before.matches('\n').count().saturating_add(1);
        let column = before.rsplit('\n').next().unwrap_or("").chars().count().saturating_add(1);
        self.list.push(Problem { line, column, path: path.to_owned(), message: message.into() });
    }

    /// Records a TOML syntax error.
    pub(crate) fn add_syntax(&mut self, error: &toml::de::Error) {
        let offset = error.span().map_or(0, |span| span.start);
        self.add(offset, "", format!("not valid TOML: {}", syntax_message(self.source, error)));
    }

    /// Reports each character that could make the source look like a different text to a reviewer.
    pub(crate) fn add_deceptive(&mut self) {
        for (offset, hidden) in self.source.char_indices().filter(|(_, c)| is_hidden(*c)) {
            let message = if (offset, hidden) == (0, '\u{feff}') {
                "the file begins with a byte-order mark; save it as UTF-8 without one".to_owned()
            } else {
                format!("invisible or direction-changing character U+{:04X}", u32::from(hidden))
            };
            self.add(offset, "", message);
        }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Converts the collected problems into an error.
    pub(crate) fn into_error(mut self) -> DocumentError {
        self.list.sort();
        self.list.dedup();
        DocumentError { problems: self.list }
    }
}
