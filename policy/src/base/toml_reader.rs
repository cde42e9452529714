//! A strict reader over parsed TOML. Keys are requested by name, and any other key is an error.
//!
//! A function that finds a fault records it in `Problems` and returns `None`. Reading continues, so
//! that all problems are reported at once.

use core::fmt::Display;
use std::collections::BTreeSet;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::problem::Problems;
use crate::base::text::{check_label, shown};
use crate::base::time::{parse_instant, parse_utc};

/// The maximum number of items in a list.
const MAX_ITEMS: usize = 4096;

/// One value with its path.
#[derive(Clone, Debug)]
pub(crate) struct Value<'t, 'i> {
    value: &'t DeValue<'i>,
    /// Byte offset in the source.
    pub(crate) offset: usize,
    /// The key path of the value.
    pub(crate) path: String,
}

/// A table whose keys are consumed one by one.
#[derive(Debug)]
pub(crate) struct Table<'t, 'i> {
    entries: &'t DeTable<'i>,
    known: BTreeSet<&'static str>,
    /// Byte offset in the source.
    pub(crate) offset: usize,
    /// The key path of the table; empty for the root.
    pub(crate) path: String,
}

impl<'t, 'i> Table<'t, 'i> {
    pub(crate) const fn root(entries: &'t DeTable<'i>) -> Self {
        Self { entries, known: BTreeSet::new(), offset: 0, path: String::new() }
    }

    fn path_of(&self, key: &str) -> String {
        if self.path.is_empty() { key.to_owned() } else { format!("{}.{key}", self.path) }
    }

    /// Returns the value of a key, if present.
    pub(crate) fn take(&mut self, key: &'static str) -> Option<Value<'t, 'i>> {
        self.known.insert(key);
        let found: &Spanned<DeValue<'i>> = self.entries.get(key)?;
        Some(Value { value: found.get_ref(), offset: found.span().start, path: self.path_of(key) })
    }

    /// Returns the value of a required key, or reports it as missing.
    pub(crate) fn need(
        &mut self,
        key: &'static str,
        problems: &mut Problems<'_>,
    ) -> Option<Value<'t, 'i>> {
        let found = self.take(key);
        if found.is_none() {
            problems.add(self.offset, &self.path_of(key), "this key is missing");
        }
        found
    }

    /// Reads a required key.
    pub(crate) fn required<T>(
        &mut self,
        key: &'static str,
        problems: &mut Problems<'_>,
        read: impl FnOnce(&Value<'t, 'i>, &mut Problems<'_>) -> Option<T>,
    ) -> Option<T> {
        let value = self.need(key, problems)?;
        read(&value, problems)
    }

    /// Reads an optional key. `Some(None)` means absent; `None` means that a problem was reported.
    pub(crate) fn optional<T>(
        &mut self,
        key: &'static str,
        problems: &mut Problems<'_>,
        read: impl FnOnce(&Value<'t, 'i>, &mut Problems<'_>) -> Option<T>,
    ) -> Option<Option<T>> {
        match self.take(key) {
            None => Some(None),
            Some(value) => read(&value, problems).map(Some),
        }
    }

    /// Reports every key that was not requested.
    pub(crate) fn finish(self, problems: &mut Problems<'_>) {
        for key in self.entries.keys() {
            let name = key.get_ref().as_ref();
            if !self.known.contains(name) {
                let known: Vec<&str> = self.known.iter().copied().collect();
                let message = format!("unknown key; expected one of: {}", known.join(", "));
                problems.add(key.span().start, &self.path_of(&shown(name)), message);
            }
        }
    }
}

impl<'t, 'i> Value<'t, 'i> {
    fn wrong<T>(&self, wanted: &str, problems: &mut Problems<'_>) -> Option<T> {
        problems.add(
            self.offset,
            &self.path,
            format!("expected {wanted}, found {}", self.value.type_str()),
        );
        None
    }

    /// Reports a problem at this value.
    pub(crate) fn fault<T>(
        &self,
        message: impl Into<String>,
        problems: &mut Problems<'_>,
    ) -> Option<T> {
        problems.add(self.offset, &self.path, message);
        None
    }

    /// Returns whether the value is a string.
    pub(crate) const fn is_text(&self) -> bool {
        matches!(self.value, DeValue::String(_))
    }

    /// A string.
    pub(crate) fn text(&self, problems: &mut Problems<'_>) -> Option<&'t str> {
        match self.value {
            DeValue::String(text) => Some(text.as_ref()),
            _ => self.wrong("a string", problems),
        }
    }

    /// A string that a parser accepts.
    pub(crate) fn parsed<T, E: Display>(
        &self,
        problems: &mut Problems<'_>,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Option<T> {
        let text = self.text(problems)?;
        match parse(text) {
            Ok(value) => Some(value),
            Err(error) => self.fault(error.to_string(), problems),
        }
    }

    /// A whole number from 0 to 2^32 - 1, written in decimal.
    pub(crate) fn number(&self, problems: &mut Problems<'_>) -> Option<u32> {
        let DeValue::Integer(integer) = self.value else {
            return self.wrong("a whole number", problems);
        };
        match integer.as_str().parse() {
            Ok(number) if integer.radix() == 10 => Some(number),
            _ => self.fault("number must be decimal, from 0 to 4294967295", problems),
        }
    }

    /// `true` or `false`.
    pub(crate) fn boolean(&self, problems: &mut Problems<'_>) -> Option<bool> {
        match self.value {
            DeValue::Boolean(value) => Some(*value),
            _ => self.wrong("true or false", problems),
        }
    }

    /// Returns whether the value is a list.
    pub(crate) const fn is_list(&self) -> bool {
        matches!(self.value, DeValue::Array(_))
    }

    /// Returns whether the value is a table.
    pub(crate) const fn is_table(&self) -> bool {
        matches!(self.value, DeValue::Table(_))
    }

    /// The entries of a table with user-defined keys.
    pub(crate) fn entries(&self, problems: &mut Problems<'_>) -> Option<Vec<(&'t str, Self)>> {
        let DeValue::Table(entries) = self.value else {
            return self.wrong("a table", problems);
        };

        let each = entries.iter().map(|(key, found)| {
            let name = key.get_ref().as_ref();
            let value = Self {
                value: found.get_ref(),
                offset: found.span().start,
                path: format!("{}.{}", self.path, shown(name)),
            };
            (name, value)
        });
        Some(each.collect())
    }

    /// A table.
    pub(crate) fn table(&self, problems: &mut Problems<'_>) -> Option<Table<'t, 'i>> {
        match self.value {
            DeValue::Table(entries) => Some(Table {
                entries,
                known: BTreeSet::new(),
                offset: self.offset,
                path: self.path.clone(),
            }),
            _ => self.wrong("a table", problems),
        }
    }

    /// The items of a list.
    pub(crate) fn items(&self, problems: &mut Problems<'_>) -> Option<Vec<Self>> {
        let DeValue::Array(items) = self.value else {
            return self.wrong("a list", problems);
        };
        if items.len() > MAX_ITEMS {
            return self.fault(
                format!("list has {} items; at most {MAX_ITEMS} are allowed", items.len()),
                problems,
            );
        }

        let list = items.iter().enumerate().map(|(index, item)| Self {
            value: item.get_ref(),
            offset: item.span().start,
            path: format!("{}[{index}]", self.path),
        });
        Some(list.collect())
    }

    /// Reads every item of a list. Returns `None` if any is invalid, but only after reading all of
    /// them.
    pub(crate) fn list<T>(
        &self,
        problems: &mut Problems<'_>,
        mut read: impl FnMut(&Self, &mut Problems<'_>) -> Option<T>,
    ) -> Option<Vec<T>> {
        let read: Vec<Option<T>> =
            self.items(problems)?.iter().map(|item| read(item, problems)).collect();
        read.into_iter().collect()
    }

    /// A list without duplicates.
    pub(crate) fn set<T: Ord + Display>(
        &self,
        problems: &mut Problems<'_>,
        mut read: impl FnMut(&Self, &mut Problems<'_>) -> Option<T>,
    ) -> Option<BTreeSet<T>> {
        let mut all = BTreeSet::new();
        let mut is_valid = true;
        for item in self.items(problems)? {
            match read(&item, problems) {
                Some(value) if all.contains(&value) => {
                    is_valid = false;
                    item.fault::<()>(format!("{value} is listed twice"), problems);
                }
                Some(value) => {
                    all.insert(value);
                }
                None => is_valid = false,
            }
        }
        is_valid.then_some(all)
    }

    /// One string, or a non-empty list of strings without duplicates.
    pub(crate) fn one_or_more<T: Ord + Display, E: Display>(
        &self,
        problems: &mut Problems<'_>,
        parse: impl Fn(&str) -> Result<T, E>,
    ) -> Option<BTreeSet<T>> {
        if self.is_text() {
            return self.parsed(problems, parse).map(|item| BTreeSet::from([item]));
        }
        let all = self.set(problems, |item, problems| item.parsed(problems, &parse))?;
        if all.is_empty() {
            return self.fault("list is empty; name at least one", problems);
        }
        Some(all)
    }
}

impl Value<'_, '_> {
    /// An RFC 3339 timestamp, in Unix milliseconds.
    pub(crate) fn instant(&self, problems: &mut Problems<'_>) -> Option<u64> {
        parse_utc(self.text(problems)?).ok().or_else(|| self.parsed(problems, parse_instant))
    }

    /// A label of 1 to `max` characters.
    pub(crate) fn label(&self, max: usize, problems: &mut Problems<'_>) -> Option<String> {
        let text = self.text(problems)?;
        // Stored documents may have ASCII labels with a leading or trailing space.
        if (1..=max).contains(&text.len()) && text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
            return Some(text.to_owned());
        }
        self.parsed(problems, |text| check_label(text, max).map(|()| text.to_owned()))
    }
}
