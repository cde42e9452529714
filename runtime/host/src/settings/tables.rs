//! Gives each table of a file to `serde`, and turns its errors into problems with a line and a key.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use quorate_policy::document::syntax_message;
use serde::de::{self, DeserializeOwned, Deserializer, IntoDeserializer as _, Visitor};
use toml::{
    Spanned,
    de::{DeTable, DeValue, Error},
};

use super::Problem;

/// The longest NAME in `[table.NAME]`, in bytes.
const MAX_NAME: usize = 32;

/// Reads a file's text with `read`. Returns the result if there is no problem, and all problems in
/// the order of their lines. A key or table that `read` has not asked for is a problem.
///
/// Relative paths start at `base`.
pub fn parse<T>(
    text: &str,
    base: &Path,
    read: impl FnOnce(&mut Tables<'_>) -> Option<T>,
) -> (Option<T>, Vec<Problem>) {
    let (root, errors) = DeTable::parse_recoverable(text);
    let mut tables = Tables {
        root: root.get_ref(),
        base,
        line_ends: text.match_indices('\n').map(|(offset, _)| offset).collect(),
        known_tables: BTreeSet::new(),
        known_keys: BTreeSet::new(),
        problems: Vec::new(),
    };
    for error in errors {
        let line = error.span().map_or(0, |span| tables.line_at(span.start));
        tables.problems.push(Problem { line, message: syntax_message(text, &error) });
    }

    let value = read(&mut tables);
    tables.report_unknown("", root.get_ref());
    tables.problems.sort_by_key(|problem| problem.line);
    (value.filter(|_| tables.problems.is_empty()), tables.problems)
}

/// The tables of a file that is being read. A table is named as in its header, such as `sink.siem`;
/// the top level has the empty name.
///
/// A method returns `None` only after it has recorded a problem. Read every table before the first
/// `?`, or the keys of the others are reported as unknown.
#[derive(Debug)]
pub struct Tables<'t> {
    root: &'t DeTable<'t>,
    base: &'t Path,
    line_ends: Vec<usize>,
    /// The parent and the name of each table that has been asked for.
    known_tables: BTreeSet<(String, String)>,
    /// The table and the name of each key that has been asked for.
    known_keys: BTreeSet<(String, String)>,
    problems: Vec<Problem>,
}

impl<'t> Tables<'t> {
    /// Reads the keys of a table that are fields of the struct `T`. Several structs may share a
    /// table, and a missing table counts as empty.
    ///
    /// An invalid value is recorded and then left out, so that the caller can find further problems.
    pub fn read<T: DeserializeOwned>(&mut self, table: &str) -> Option<T> {
        self.ask_for_table(table);
        let fields = field_names::<T>();
        self.known_keys.extend(fields.iter().map(|key| (table.to_owned(), (*key).to_owned())));
        let entries = self.find(table).into_iter().flatten();
        let entries = entries.filter(|(key, _)| fields.contains(&key.get_ref().as_ref()));
        let mut entries: DeTable<'_> =
            entries.map(|(key, value)| (key.clone(), value.clone())).collect();
        if let Ok(value) = deserialize(entries.clone()) {
            return Some(value);
        }

        // `serde` stops at the first error, so each value is tried alone.
        let mut invalid_keys = Vec::new();
        for (key, value) in entries.clone() {
            if let Err(error) = deserialize::<T>(DeTable::from_iter([(key.clone(), value)]))
                && error.span().is_some_and(|span| !span.is_empty())
            {
                self.report_value(table, key.get_ref(), &error);
                entries.remove(&key);
                invalid_keys.push(key.into_inner());
            }
        }

        let error = match deserialize(entries) {
            Ok(value) => return Some(value),
            Err(error) => error,
        };
        match error.message().strip_circumfix("missing field `", "`") {
            Some(key) if invalid_keys.iter().any(|invalid| invalid == key) => {}
            Some(key) => self.refuse(table, key, "is missing"),
            None => self.complain(table, "", error.message()),
        }
        None
    }

    /// Reads one required key, such as the `kind` that says which struct the table has.
    pub fn read_key<T: DeserializeOwned>(&mut self, table: &str, key: &str) -> Option<T> {
        self.ask_for_table(table);
        self.known_keys.insert((table.to_owned(), key.to_owned()));
        let Some(value) = self.find(table).and_then(|entries| entries.get(key)) else {
            self.refuse(table, key, "is missing");
            return None;
        };
        let value = T::deserialize(value.clone().into_deserializer());
        value.inspect_err(|error| self.report_value(table, key, error)).ok()
    }

    /// Like [`Self::read_key`], for a key that may be missing.
    pub fn read_key_or<T: DeserializeOwned>(
        &mut self,
        table: &str,
        key: &str,
        default: T,
    ) -> Option<T> {
        self.ask_for_table(table);
        let is_given = self.find(table).is_some_and(|entries| entries.contains_key(key));
        if is_given { self.read_key(table, key) } else { Some(default) }
    }

    /// Reads a required key that must be one of `words`.
    pub fn read_choice<'w>(
        &mut self,
        table: &str,
        key: &str,
        words: &[&'w str],
    ) -> Option<&'w str> {
        let text: String = self.read_key(table, key)?;
        let word = words.iter().copied().find(|word| *word == text);
        if word.is_none() {
            self.refuse(table, key, format_args!("must be one of: {}", words.join(", ")));
        }
        word
    }

    /// Returns whether the file has this table.
    #[must_use]
    pub fn has(&self, table: &str) -> bool {
        self.find(table).is_some()
    }

    /// Returns the keys of a table whose keys the user chooses.
    pub fn keys(&mut self, table: &str) -> Vec<&'t str> {
        self.ask_for_table(table);
        self.find(table).into_iter().flatten().map(|(key, _)| key.get_ref().as_ref()).collect()
    }

    /// Returns the sorted names of the tables `[table.NAME]`, of which there may be up to `max`.
    /// They are safe as file names and metric labels.
    pub fn names_below(&mut self, table: &str, max: usize) -> Vec<String> {
        self.ask_for_table(table);
        if self.root.contains_key(table) && !self.has(table) {
            let message =
                format!("use one [{table}.NAME] table per entry, with a name of your choice");
            self.complain("", table, message);
            self.known_keys.insert((String::new(), table.to_owned()));
        }

        let entries = self.find(table).into_iter().flatten();
        let tables = entries.filter(|(_, value)| value.get_ref().is_table());
        let is_plain = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_');
        let mut names = Vec::new();
        for name in tables.map(|(key, _)| key.get_ref().as_ref()).collect::<BTreeSet<&str>>() {
            let message = if !(1..=MAX_NAME).contains(&name.len()) || !name.bytes().all(is_plain) {
                format!(
                    "the NAME in [{table}.NAME] must be 1 to {MAX_NAME} lowercase letters, digits, - or _"
                )
            } else if names.len() == max {
                format!("at most {max} [{table}.NAME] tables are allowed")
            } else {
                names.push(name.to_owned());
                continue;
            };
            self.complain(table, name, message);
            self.known_keys.insert((table.to_owned(), name.to_owned()));
        }
        names
    }

    /// Resolves a path of the file.
    pub fn path(&self, path: impl AsRef<Path>) -> PathBuf {
        self.base.join(path)
    }

    /// Resolves a path that may be missing or empty.
    #[must_use]
    pub fn optional_path(&self, path: Option<PathBuf>) -> Option<PathBuf> {
        path.filter(|path| !path.is_empty()).map(|path| self.path(path))
    }

    /// Records a problem at the line of a key, or else of its table.
    pub fn complain(&mut self, table: &str, key: &str, message: impl Into<String>) {
        let (parent, name) = split_name(table);
        let offset = [(table, key), (parent, name)]
            .into_iter()
            .find_map(|(table, key)| Some(self.find(table)?.get_key_value(key)?.0.span().start));
        let line = offset.map_or(0, |offset| self.line_at(offset));
        self.problems.push(Problem { line, message: message.into() });
    }

    /// Records a problem whose message is the key's full name, followed by `rule`.
    pub fn refuse(&mut self, table: &str, key: &str, rule: impl std::fmt::Display) {
        self.complain(table, key, format!("{} {rule}", full_name(table, key)));
    }

    /// Records the error of a key's value, if there is one.
    pub fn check<T>(
        &mut self,
        table: &str,
        key: &str,
        value: Result<T, impl std::fmt::Display>,
    ) -> Option<T> {
        let name = full_name(table, key);
        value.map_err(|error| self.complain(table, key, format!("{name}: {error}"))).ok()
    }

    fn find(&self, table: &str) -> Option<&'t DeTable<'t>> {
        let mut names = table.split_terminator('.');
        names.try_fold(self.root, |parent, name| parent.get(name)?.get_ref().as_table())
    }

    fn ask_for_table(&mut self, table: &str) {
        let (parent, name) = split_name(table);
        self.known_tables.insert((parent.to_owned(), name.to_owned()));
    }

    fn line_at(&self, offset: usize) -> usize {
        self.line_ends.partition_point(|end| *end < offset).saturating_add(1)
    }

    fn report_value(&mut self, table: &str, key: &str, error: &Error) {
        let name = full_name(table, key);
        let cause = error.message();
        let message = match cause.rsplit_once(", expected ") {
            // The start of this message quotes the value, which may be a secret.
            Some((_, expected)) if cause.starts_with("invalid type") => {
                format!("{name} must be {expected}")
            }
            _ if cause.starts_with("must ") => format!("{name} {cause}"),
            _ => format!("{name}: {cause}"),
        };
        let line = error.span().map_or(0, |span| self.line_at(span.start));
        self.problems.push(Problem { line, message });
    }

    fn report_unknown(&mut self, table: &str, entries: &DeTable<'_>) {
        for (key, value) in entries {
            let key = key.get_ref();
            let name = full_name(table, key);
            let entry = (table.to_owned(), key.to_string());
            match value.get_ref() {
                _ if self.known_keys.contains(&entry) => {}
                DeValue::Table(below) if !key.is_empty() && self.known_tables.contains(&entry) => {
                    self.report_unknown(&name, below);
                }
                DeValue::Table(_) => self.complain(table, key, format!("unknown table [{name}]")),
                _ => self.complain(table, key, format!("unknown key {name}")),
            }
        }
    }
}

/// An error of the whole table, such as a missing field, has an empty span.
fn deserialize<T: DeserializeOwned>(entries: DeTable<'_>) -> Result<T, Error> {
    T::deserialize(Spanned::new(0..0, DeValue::Table(entries)).into_deserializer())
}

/// Returns a table's parent, and its name in that parent.
fn split_name(table: &str) -> (&str, &str) {
    table.rsplit_once('.').unwrap_or(("", table))
}

fn full_name(table: &str, key: &str) -> String {
    if table.is_empty() { key.to_owned() } else { format!("{table}.{key}") }
}

/// Returns the keys of a struct, which its derived code passes to any deserializer.
fn field_names<T: DeserializeOwned>() -> &'static [&'static str] {
    let mut names: &[&str] = &[];
    let _always_fails = T::deserialize(FieldNames(&mut names));
    names
}

struct FieldNames<'a>(&'a mut &'static [&'static str]);

impl<'de> Deserializer<'de> for FieldNames<'_> {
    type Error = de::value::Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        *self.0 = fields;
        self.deserialize_any(visitor)
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
        Err(de::Error::custom("no value"))
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;
    use crate::settings::value::{Text, integer, millis, size};

    #[derive(Debug, Default, Deserialize, PartialEq)]
    #[serde(default)]
    struct Optional {
        #[serde(deserialize_with = "integer::<1, 5, _, _>")]
        count: u8,
        #[serde(deserialize_with = "millis::<90_000, 86_400_000, _, _>")]
        pause: u64,
        #[serde(deserialize_with = "size::<0, { 1 << 20 }, _, _>")]
        space: u64,
        env: Vec<String>,
    }

    #[derive(Deserialize)]
    struct Required {
        name: Text,
    }

    fn problems<T>(text: &str, read: impl FnOnce(&mut Tables<'_>) -> Option<T>) -> Vec<String> {
        let (value, problems) = parse(text, Path::new(""), read);
        assert_eq!(value.is_some(), problems.is_empty());
        problems.iter().map(|problem| format!("{}: {}", problem.line, problem.message)).collect()
    }

    #[test]
    fn every_problem_is_reported_with_its_line_and_key() {
        let text = "count = 6\npause = \"400d\"\nwrong = 3\n[t]\npause = \"10\"\n[other]\nx = 1\n";
        let found = problems(text, |tables| {
            let read = (tables.read::<Optional>(""), tables.read::<Optional>("t"));
            tables.read::<Required>("t").map(|table| (read, table.name))
        });
        assert_eq!(
            found,
            [
                "1: count must be a whole number from 1 to 5",
                "2: pause must be from 90s to 1d",
                "3: unknown key wrong",
                "4: t.name is missing",
                "5: t.pause must be a duration with a unit, such as \"500ms\", \"5s\", \"10m\" or \"1h\"",
                "6: unknown table [other]",
            ]
        );
    }

    #[test]
    fn an_invalid_required_value_is_not_also_missing() {
        let found = problems("name = ''", |tables| tables.read::<Required>(""));
        assert_eq!(found, ["1: name must be a non-empty string"]);
    }

    #[test]
    fn a_value_of_the_wrong_type_is_not_quoted() {
        let found = problems("env = 'TOKEN=a, expected b'", |tables| tables.read::<Optional>(""));
        assert_eq!(found, ["1: env must be a sequence"]);
    }

    #[test]
    fn a_quoted_name_does_not_pass_for_a_nested_one() {
        let text = "'t.count' = 1\nt = [1]\n['s.a']\n['']\ncount = 1\n";
        let found = problems(text, |tables| {
            tables.names_below("s", 2);
            ["", "t", "s.a"].map(|table| tables.read::<Optional>(table)).into_iter().last()?
        });
        assert_eq!(
            found,
            [
                "1: unknown key t.count",
                "2: unknown key t",
                "3: unknown table [s.a]",
                "4: unknown table []"
            ]
        );
    }

    #[test]
    fn named_tables_are_read_like_others() {
        let text = "[s.a]\ncount = 1\ny = 2\n[s.\"../b\"]\n[s.c]\ncount = 3\n[s.d]\n[[t]]\n";
        let found = problems(text, |tables| {
            assert_eq!(tables.names_below("s", 2), ["a", "c"]);
            assert!(tables.names_below("t", 2).is_empty());
            assert_eq!(tables.read::<Optional>("s.a")?.count, 1);
            assert_eq!(tables.read::<Optional>("s.c")?.count, 3);
            Some(())
        });
        assert_eq!(found[0], "3: unknown key s.a.y");
        let lines: Vec<_> =
            found.iter().map(|problem| problem.split(':').next().unwrap()).collect();
        assert_eq!(lines, ["3", "4", "7", "8"]);
    }

    #[test]
    fn units_are_required_and_overflow_is_refused() {
        let read = |text| parse(text, Path::new(""), |tables| tables.read::<Optional>("")).0;
        let expected = Optional { pause: 120_000, space: 3072, ..Optional::default() };
        assert_eq!(read("pause = '2m'\nspace = '3KiB'"), Some(expected));
        for text in
            ["pause = '99999999999999999999h'", "pause = '-1s'", "pause = 90000", "space = '2MiB'"]
        {
            assert_eq!(read(text), None, "{text}");
        }
    }
}
