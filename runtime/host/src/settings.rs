//! A TOML reader for the services' configuration files. It collects all problems with their line
//! numbers and rejects unknown keys.
//!
//! The node and the coordinator share it, so both report errors in the same way.
//!
//! A method that reads a value returns `None` after it has recorded a problem, so the caller can go
//! on and report all problems at once.

use core::{fmt, ops::Range};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use quorate_policy::document::syntax_message;
use quorate_policy::time::Period;
use toml::de::{DeTable, DeValue};

mod files;
mod listen;

pub use self::files::{check_public_file, check_readable, check_secret_file, public_file};

/// The maximum size of a configuration file, in bytes.
pub const MAX_FILE_BYTES: u64 = quorate_io::bounded::CONFIG_FILE;

/// One problem in a configuration file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Problem {
    /// Line in the file, from 1; 0 when the problem belongs to the file as a whole.
    pub line: usize,
    /// A description of the problem and the expected value.
    pub message: String,
}

impl Problem {
    /// A problem of the file as a whole.
    #[must_use]
    pub fn of_file(message: impl Into<String>) -> Self {
        Self { line: 0, message: message.into() }
    }
}

/// All problems of one configuration file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConfigError {
    /// The file.
    pub path: PathBuf,
    /// All problems, in the order of the file.
    pub problems: Vec<Problem>,
}

impl ConfigError {
    /// Sorts the problems by line.
    #[must_use]
    pub fn new(path: &Path, mut problems: Vec<Problem>) -> Self {
        problems.sort_by_key(|problem| problem.line);
        Self { path: path.to_path_buf(), problems }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, problem) in self.problems.iter().enumerate() {
            if position > 0 {
                f.write_str("\n")?;
            }
            write!(f, "{}", self.path.display())?;
            if problem.line > 0 {
                write!(f, ":{}", problem.line)?;
            }
            write!(f, ": {}", problem.message)?;
        }
        Ok(())
    }
}

impl core::error::Error for ConfigError {}

/// Reads a configuration file of at most [`MAX_FILE_BYTES`].
///
/// # Errors
/// The file is missing, unreadable, too large or not text.
pub fn read_text(path: &Path) -> Result<String, Problem> {
    quorate_io::bounded::read_text(path, MAX_FILE_BYTES)
        .map_err(|error| Problem::of_file(error.to_string()))
}

/// A reader for a TOML document with one level of tables, or two with [`Reader::tables_below`].
#[derive(Debug)]
pub struct Reader<'t> {
    lines: Lines,
    /// Each value and its line, by table and key. Top-level keys have an empty table name.
    fields: BTreeMap<(String, String), (DeValue<'t>, usize)>,
    /// The line of each table.
    tables: BTreeMap<String, usize>,
    /// The tables and keys that the caller has asked for. All others are reported as unknown.
    requested_fields: BTreeSet<(String, String)>,
    problems: Vec<Problem>,
}

/// Byte offsets at which lines start.
#[derive(Debug)]
struct Lines(Vec<usize>);

impl Lines {
    fn new(text: &str) -> Self {
        let mut starts = vec![0];
        starts.extend(text.match_indices('\n').map(|(at, _)| at.saturating_add(1)));
        Self(starts)
    }

    fn of(&self, span: &Range<usize>) -> usize {
        self.0.partition_point(|start| *start <= span.start)
    }
}

impl<'t> Reader<'t> {
    /// Parses the text. Syntax errors are recorded as problems.
    #[must_use]
    pub fn new(text: &'t str) -> Self {
        let (document, errors) = DeTable::parse_recoverable(text);
        let mut reader = Self {
            lines: Lines::new(text),
            fields: BTreeMap::new(),
            tables: BTreeMap::new(),
            requested_fields: BTreeSet::new(),
            problems: Vec::new(),
        };

        for error in errors {
            let line = error.span().map_or(0, |span| reader.lines.of(&span));
            reader.problems.push(Problem { line, message: syntax_message(text, &error) });
        }

        for (key, value) in document.into_inner() {
            let line = reader.lines.of(&key.span());
            let name = key.into_inner().into_owned();
            match value.into_inner() {
                DeValue::Table(table) => reader.add_table(&name, table, line),
                value => {
                    reader.fields.insert((String::new(), name), (value, line));
                }
            }
        }
        reader
    }

    fn add_table(&mut self, name: &str, table: DeTable<'t>, line: usize) {
        self.tables.insert(name.to_owned(), line);
        for (key, value) in table {
            let line = self.lines.of(&key.span());
            let field = (name.to_owned(), key.into_inner().into_owned());
            self.fields.insert(field, (value.into_inner(), line));
        }
    }

    /// Returns the sorted names of the tables `[table.NAME]`, of which there may be up to `max`.
    /// Read their fields from the table `"table.NAME"`. Names are safe as file names and metric
    /// labels.
    pub fn tables_below(&mut self, table: &str, max: usize) -> Vec<String> {
        const LONGEST: usize = 32;
        self.requested_fields.insert((table.to_owned(), String::new()));
        let keys = self.fields.keys().filter(|(above, _)| above == table);
        let keys: Vec<String> = keys.map(|(_, key)| key.clone()).collect();

        let mut names = Vec::new();
        for name in keys {
            let field = (table.to_owned(), name.clone());
            let Some((DeValue::Table(below), line)) = self.fields.get(&field).cloned() else {
                continue;
            };
            self.requested_fields.insert(field);

            let plain = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_');
            if name.is_empty() || name.len() > LONGEST || !name.bytes().all(plain) {
                let message = format!(
                    "the NAME in [{table}.NAME] must be 1 to {LONGEST} lowercase letters, digits, - or _"
                );
                self.complain(table, &name, message);
            } else if names.len() == max {
                let message = format!("at most {max} [{table}.NAME] tables are allowed");
                self.complain(table, &name, message);
            } else {
                self.add_table(&full_name(table, &name), below, line);
                names.push(name);
            }
        }

        if let Some((_, line)) = self.fields.remove(&(String::new(), table.to_owned())) {
            let message =
                format!("use one [{table}.NAME] table per entry, with a name of your choice");
            self.problems.push(Problem { line, message });
        }
        names
    }

    /// Returns the sorted keys of a table whose keys the user chooses.
    pub fn keys(&mut self, table: &str) -> Vec<String> {
        self.requested_fields.insert((table.to_owned(), String::new()));
        let keys = self.fields.keys().filter(|(above, _)| above == table);
        keys.map(|(_, key)| key.clone()).collect()
    }

    /// Returns all problems, including keys and tables that were never read.
    #[must_use]
    pub fn finish(mut self) -> Vec<Problem> {
        let known: BTreeSet<&str> =
            self.requested_fields.iter().map(|(table, _)| table.as_str()).collect();
        for ((table, key), (_, line)) in &self.fields {
            if known.contains(table.as_str())
                && !self.requested_fields.contains(&(table.clone(), key.clone()))
            {
                let message = format!("unknown key {}", full_name(table, key));
                self.problems.push(Problem { line: *line, message });
            }
        }

        for (table, line) in &self.tables {
            if !known.contains(table.as_str()) {
                let message = format!("unknown table [{table}]");
                self.problems.push(Problem { line: *line, message });
            }
        }

        self.problems.sort_by_key(|problem| problem.line);
        self.problems
    }

    /// Adds a problem at the line of a field, or of its table.
    pub fn complain(&mut self, table: &str, key: &str, message: impl Into<String>) {
        let line = self
            .fields
            .get(&(table.to_owned(), key.to_owned()))
            .map(|(_, line)| *line)
            .or_else(|| self.tables.get(table).copied())
            .unwrap_or(0);
        self.problems.push(Problem { line, message: message.into() });
    }

    fn field(&mut self, table: &str, key: &str, required: bool) -> Option<DeValue<'t>> {
        let name = (table.to_owned(), key.to_owned());
        let value = self.fields.get(&name).map(|(value, _)| value.clone());
        self.requested_fields.insert(name);
        if value.is_none() && required {
            self.complain(table, key, format!("{} is missing", full_name(table, key)));
        }
        value
    }

    /// Reads a string, which may be empty only if the default is. Without a default it is required.
    pub fn text(&mut self, table: &str, key: &str, default: Option<&str>) -> Option<String> {
        match (self.field(table, key, default.is_none()), default) {
            (Some(DeValue::String(text)), default) if !text.is_empty() || default == Some("") => {
                Some(text.into_owned())
            }
            (Some(_), _) => {
                self.complain(
                    table,
                    key,
                    format!("{} must be a non-empty string", full_name(table, key)),
                );
                None
            }
            (None, default) => default.map(str::to_owned),
        }
    }

    /// Returns whether the file has this table.
    #[must_use]
    pub fn has_table(&self, table: &str) -> bool {
        self.tables.contains_key(table)
    }

    /// Reads a boolean.
    pub fn flag(&mut self, table: &str, key: &str, default: bool) -> Option<bool> {
        let flag = self.field(table, key, false).map_or(Some(default), |value| value.as_bool());
        if flag.is_none() {
            let message = format!("{} must be true or false", full_name(table, key));
            self.complain(table, key, message);
        }
        flag
    }

    /// Reads a list of strings; empty if omitted.
    pub fn texts(&mut self, table: &str, key: &str) -> Option<Vec<String>> {
        let texts = match self.field(table, key, false) {
            None => Some(Vec::new()),
            Some(DeValue::Array(items)) => {
                items.iter().map(|item| item.get_ref().as_str().map(str::to_owned)).collect()
            }
            Some(_) => None,
        };
        if texts.is_none() {
            let message = format!("{} must be a list of strings", full_name(table, key));
            self.complain(table, key, message);
        }
        texts
    }

    /// Reads a required string that must be one of `words`.
    pub fn choice(&mut self, table: &str, key: &str, words: &[&str]) -> Option<String> {
        let text = self.text(table, key, None)?;
        if words.contains(&text.as_str()) {
            return Some(text);
        }
        let message = format!("{} must be one of: {}", full_name(table, key), words.join(", "));
        self.complain(table, key, message);
        None
    }

    /// Reads an integer within bounds.
    pub fn integer(
        &mut self,
        table: &str,
        key: &str,
        default: Option<u64>,
        min: u64,
        max: u64,
    ) -> Option<u64> {
        let Some(value) = self.field(table, key, default.is_none()) else {
            return default;
        };

        let number = match &value {
            DeValue::Integer(integer) => {
                u64::from_str_radix(integer.as_str(), integer.radix()).ok()
            }
            _ => None,
        };

        let number = number.filter(|number| (min..=max).contains(number));
        if number.is_none() {
            let name = full_name(table, key);
            self.complain(table, key, format!("{name} must be a whole number from {min} to {max}"));
        }
        number
    }

    /// Reads a duration with a unit (`ms`, `s`, `m`, `h`, `d`) and returns milliseconds.
    pub fn duration(
        &mut self,
        table: &str,
        key: &str,
        default: u64,
        min: u64,
        max: u64,
    ) -> Option<u64> {
        const UNITS: [(&str, u64); 5] =
            [("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)];
        let value = self.quantity(
            table,
            key,
            default,
            &UNITS,
            "a duration with a unit, such as \"500ms\", \"5s\", \"10m\" or \"1h\"",
        )?;
        if (min..=max).contains(&value) {
            return Some(value);
        }

        let name = full_name(table, key);
        let min = Period::from_ms(min);
        let max = Period::from_ms(max);
        self.complain(table, key, format!("{name} must be from {min} to {max}"));
        None
    }

    /// Reads a size with a unit (`B`, `KiB`, `MiB`, `GiB`) and returns bytes.
    pub fn size(&mut self, table: &str, key: &str, default: u64, max: u64) -> Option<u64> {
        const UNITS: [(&str, u64); 4] =
            [("KiB", 1 << 10), ("MiB", 1 << 20), ("GiB", 1 << 30), ("B", 1)];
        let value = self.quantity(
            table,
            key,
            default,
            &UNITS,
            "a size with a unit, such as \"512KiB\", \"64MiB\" or \"1GiB\"",
        )?;
        if value <= max {
            return Some(value);
        }
        self.complain(table, key, format!("{} must be at most {max}B", full_name(table, key)));
        None
    }

    /// Reads digits followed by one of `units`, and multiplies them by that unit's factor. `form`
    /// describes the syntax in the error message.
    fn quantity(
        &mut self,
        table: &str,
        key: &str,
        default: u64,
        units: &[(&str, u64)],
        form: &str,
    ) -> Option<u64> {
        let Some(value) = self.field(table, key, false) else {
            return Some(default);
        };

        let parsed = match &value {
            DeValue::String(text) => units.iter().find_map(|(unit, factor)| {
                let digits = text.strip_suffix(unit)?;
                if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
                    return None;
                }
                digits.parse::<u64>().ok()?.checked_mul(*factor)
            }),
            _ => None,
        };

        if parsed.is_none() {
            self.complain(table, key, format!("{} must be {form}", full_name(table, key)));
        }
        parsed
    }
}

fn full_name(table: &str, key: &str) -> String {
    if table.is_empty() { key.to_owned() } else { format!("{table}.{key}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_problem_is_reported_with_its_line() {
        let text = "a = 1\nb = \"x\"\nwrong = 3\n[t]\nd = \"10\"\n[other]\nx = 1\n";
        let mut reader = Reader::new(text);
        assert_eq!(reader.integer("", "a", None, 1, 5), Some(1));
        assert_eq!(reader.integer("", "b", None, 1, 5), None);
        assert_eq!(reader.duration("t", "d", 5, 1, 100), None);
        assert_eq!(reader.text("t", "missing", None), None);
        let lines: Vec<usize> = reader.finish().iter().map(|problem| problem.line).collect();
        assert_eq!(lines, [2, 3, 4, 5, 6]);
    }

    #[test]
    fn named_tables_are_read_like_others() {
        let text = "[s.a]\nx = 1\ny = 2\n[s.\"../b\"]\n[s.c]\nx = 3\n[s.d]\n[[t]]\n";
        let mut reader = Reader::new(text);
        assert_eq!(reader.tables_below("s", 2), ["a", "c"]);
        assert!(reader.tables_below("t", 2).is_empty());
        assert_eq!(reader.integer("s.a", "x", None, 1, 5), Some(1));
        assert_eq!(reader.integer("s.c", "x", None, 1, 5), Some(3));
        let problems = reader.finish();
        let lines: Vec<usize> = problems.iter().map(|problem| problem.line).collect();
        assert_eq!(lines, [3, 4, 7, 8]);
        assert_eq!(problems[0].message, "unknown key s.a.y");
    }

    #[test]
    fn duration_bounds_are_reported_with_units() {
        let mut reader = Reader::new("a = \"2d\"\nb = \"400d\"\n");
        assert_eq!(reader.duration("", "a", 0, 0, u64::MAX), Some(172_800_000));
        assert_eq!(reader.duration("", "b", 0, 90_000, 86_400_000), None);
        let problems = reader.finish();
        assert_eq!(problems[0].message, "b must be from 90s to 1d");
    }

    #[test]
    fn units_are_required_and_overflow_is_refused() {
        let mut reader =
            Reader::new("a = \"2m\"\nb = \"99999999999999999999h\"\nc = \"3KiB\"\nd = \"-1s\"\n");
        assert_eq!(reader.duration("", "a", 0, 0, u64::MAX), Some(120_000));
        assert_eq!(reader.duration("", "b", 0, 0, u64::MAX), None);
        assert_eq!(reader.size("", "c", 0, u64::MAX), Some(3072));
        assert_eq!(reader.duration("", "d", 0, 0, u64::MAX), None);
        assert_eq!(reader.finish().len(), 2);
    }
}
