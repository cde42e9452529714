//! Edits TOML text in place.
//!
//! `toml_edit` locates the values, and the edits are spliced into the original text. Printing its
//! mutable document instead would drop carriage returns and reorder dotted keys.

use std::ops::Range;

use toml_edit::{Array, Item, Key, Table, TableLike, Value};

use crate::{
    EditError, ErrorKind,
    render::{NewTable, array, string},
};

/// A position in the parsed document, which may be absent. It hides whether a table is written as a
/// section, inline or with dotted keys.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cursor<'t>(Option<&'t Item>);

impl<'t> Cursor<'t> {
    pub(crate) const fn new(item: &'t Item) -> Self {
        Self(Some(item))
    }

    pub(crate) const fn item(self) -> Option<&'t Item> {
        self.0
    }

    pub(crate) fn text(self) -> Option<&'t str> {
        self.0?.as_str()
    }

    pub(crate) fn key(self, key: &str) -> Self {
        Self(self.0.and_then(|item| item.get(key)))
    }

    pub(crate) fn at(self, index: usize) -> Self {
        Self(self.0.and_then(|item| item.get(index)))
    }

    pub(crate) const fn exists(self) -> bool {
        self.0.is_some()
    }

    /// Returns the keys of a table.
    pub(crate) fn keys(self) -> impl Iterator<Item = &'t str> {
        let table = self.0.and_then(Item::as_table_like);
        table.into_iter().flat_map(TableLike::iter).map(|(key, _)| key)
    }

    /// Returns the entries of an array.
    pub(crate) fn entries(self) -> impl Iterator<Item = Self> {
        (0..usize::MAX).map(move |index| self.at(index)).take_while(|entry| entry.exists())
    }

    /// Copies a table with all its keys, and without its comments and layout.
    pub(crate) fn copy_table(self) -> NewTable {
        self.keys().fold(NewTable::default(), |copy, key| {
            copy.with(&Key::new(key).to_string(), self.key(key).copy_value())
        })
    }

    /// Renders a value on one line.
    fn copy_value(self) -> String {
        match self.0 {
            Some(Item::Value(Value::String(text))) => string(text.value()),
            Some(Item::ArrayOfTables(_) | Item::Value(Value::Array(_))) => {
                array(self.entries().map(Self::copy_value))
            }
            Some(Item::Value(scalar)) if !scalar.is_inline_table() => {
                scalar.clone().decorated("", "").to_string()
            }
            _ => self.copy_table().to_string(),
        }
    }

    /// Returns the index of the entry that is this string, or a table with this `id`.
    fn position(self, id: &str) -> Option<usize> {
        self.entries().position(|entry| entry.text().or_else(|| entry.key("id").text()) == Some(id))
    }
}

/// Collects edits of one text. Positions always refer to the original text, and insertions at the
/// same position keep their order.
#[derive(Debug)]
pub(crate) struct Editor<'t> {
    text: &'t str,
    root: Cursor<'t>,
    newline: &'static str,
    splices: Vec<(Range<usize>, String)>,
    /// Lines to add at the end of the text, after all splices.
    appended: Vec<String>,
}

/// A change to a policy's text.
pub(crate) type Edit<'a> = Box<dyn FnOnce(&mut Editor<'_>) -> Result<(), EditError> + 'a>;

/// Returns `text` with the edits that `edit` makes.
pub(crate) fn apply(text: &str, edit: Edit<'_>) -> Result<String, EditError> {
    let document = toml_edit::Document::parse(text).map_err(|_| unsupported())?;
    let is_crlf = text.split_once('\n').is_some_and(|(first, _)| first.ends_with('\r'));
    let newline = if is_crlf { "\r\n" } else { "\n" };
    let root = Cursor::new(document.as_item());
    let mut editor = Editor { text, root, newline, splices: Vec::new(), appended: Vec::new() };
    edit(&mut editor)?;

    editor.splices.sort_by_key(|(range, _)| range.start);
    let mut edited = String::with_capacity(text.len());
    let mut copied = 0;
    for (range, new) in &editor.splices {
        edited.push_str(text.get(copied..range.start).ok_or_else(unsupported)?);
        edited.push_str(new);
        copied = range.end;
    }
    edited.push_str(text.get(copied..).ok_or_else(unsupported)?);

    if !editor.appended.is_empty() && !edited.ends_with('\n') {
        edited.push_str(newline);
    }
    edited.extend(editor.appended.iter().flat_map(|line| [line, newline]));
    Ok(edited)
}

fn unsupported() -> EditError {
    EditError::new(ErrorKind::Layout, "the layout of the policy cannot be edited automatically")
        .hint("make the change with `quorate policy edit`")
}

impl<'t> Editor<'t> {
    pub(crate) const fn root(&self) -> Cursor<'t> {
        self.root
    }

    /// Returns the table with this `id` in a top-level array.
    pub(crate) fn entry(&self, array: &str, id: &impl AsRef<str>) -> Cursor<'t> {
        let array = self.root.key(array);
        array.position(id.as_ref()).map_or(Cursor(None), |index| array.at(index))
    }

    /// Sets a key of a top-level table, and creates the table if it is missing.
    pub(crate) fn set_in(&mut self, table: &str, key: &str, value: &str) -> Result<(), EditError> {
        if self.root.key(table).exists() {
            self.set(self.root.key(table), key, value)
        } else {
            self.set(self.root, table, &NewTable::default().with(key, value).to_string())
        }
    }

    /// Replaces the value of a key, or adds the key after the table's last value.
    pub(crate) fn set(
        &mut self,
        table: Cursor<'_>,
        key: &str,
        value: &str,
    ) -> Result<(), EditError> {
        self.try_set(table, key, value).ok_or_else(unsupported)
    }

    /// Appends a value to an array. A single string becomes an array.
    pub(crate) fn add_value(&mut self, list: Cursor<'_>, value: String) -> Result<(), EditError> {
        match list.0.and_then(Item::as_value).ok_or_else(unsupported)? {
            Value::Array(array) => self.extend_array(array, &[value]).ok_or_else(unsupported),
            single => {
                let span = single.span().ok_or_else(unsupported)?;
                self.insert(span.start, "[".to_owned());
                self.insert(span.end, format!(", {value}]"));
                Ok(())
            }
        }
    }

    /// Appends tables to the array at the dotted `path`, whose last key belongs to `parent`, in the
    /// style of the existing entries. Call it at most once for each array.
    pub(crate) fn add_tables(
        &mut self,
        parent: Cursor<'_>,
        path: &str,
        tables: &[NewTable],
    ) -> Result<(), EditError> {
        self.try_add_tables(parent, path, tables).ok_or_else(unsupported)
    }

    /// Removes the entry that [`Cursor::position`] finds. Comments above it stay.
    pub(crate) fn remove(&mut self, list: Cursor<'_>, id: &str) -> Result<(), EditError> {
        let removed = list.position(id).and_then(|index| match list.0? {
            Item::ArrayOfTables(tables) => self.remove_sections(tables.get(index)?),
            other => self.remove_entry(other.as_array()?.get(index)?.span()?),
        });
        removed.ok_or_else(unsupported)
    }

    /// Removes a key from a table that has others. A comment on its line stays.
    pub(crate) fn remove_key(&mut self, table: Cursor<'_>, key: &str) -> Result<(), EditError> {
        self.try_remove_key(table, key).ok_or_else(unsupported)
    }

    fn try_remove_key(&mut self, table: Cursor<'_>, key: &str) -> Option<()> {
        let (name, value) = table.0?.as_table_like()?.get_key_value(key)?;
        let pair = name.span()?.start..value.as_value()?.span()?.end;
        let end = self.after_comma(pair.end).unwrap_or(pair.end);
        let rest = self.text.get(end..self.line_end(end)?)?.trim_start();
        if rest.starts_with('#') {
            let comment = self.line_end(end)?.checked_sub(rest.len())?;
            self.splices.push((pair.start..comment, String::new()));
            return Some(());
        }
        self.remove_entry(pair)
    }

    fn try_set(&mut self, table: Cursor<'_>, key: &str, value: &str) -> Option<()> {
        if let Some(old) = table.key(key).0 {
            self.splices.push((old.as_value()?.span()?, value.to_owned()));
            return Some(());
        }

        let item = table.0?;
        let pair = format!("{key} = {value}");
        let values = item.as_table_like()?.get_values();
        let last =
            values.iter().filter_map(|(_, value)| value.span()).max_by_key(|span| span.end)?;
        match item {
            Item::Table(table) if !table.is_dotted() => {
                self.insert_lines(last.end, self.indent(last.start)?, &[pair])
            }
            Item::Value(Value::InlineTable(table)) if !table.is_dotted() => {
                self.insert(last.end, format!(", {pair}"));
                Some(())
            }
            _ => None,
        }
    }

    fn try_add_tables(
        &mut self,
        parent: Cursor<'_>,
        path: &str,
        tables: &[NewTable],
    ) -> Option<()> {
        let nested_key = path.rsplit_once('.').map(|(_, key)| key);
        let mut lines = Vec::new();
        for table in tables {
            // A blank line separates top-level sections.
            if nested_key.is_none() {
                lines.push(String::new());
            }
            lines.extend(table.section(path));
        }

        match (parent.key(nested_key.unwrap_or(path)).0, nested_key) {
            (Some(Item::ArrayOfTables(existing)), _) => {
                let last = existing.iter().last()?;
                let end = sections(last).iter().map(|section| section.end).max()?;
                self.insert_lines(end, self.indent(last.span()?.start)?, &lines)
            }
            (Some(other), _) => {
                let values = Vec::from_iter(tables.iter().map(NewTable::to_string));
                self.extend_array(other.as_array()?, &values)
            }
            (None, Some(key)) => self.try_set(parent, key, &array(tables)),
            (None, None) => {
                self.appended.extend(lines);
                Some(())
            }
        }
    }

    fn extend_array(&mut self, array: &Array, values: &[String]) -> Option<()> {
        let whole = array.span()?;
        let Some(last) = array.iter().last() else {
            self.insert(whole.start.checked_add(1)?, values.join(", "));
            return Some(());
        };

        let last = last.span()?;
        let comma = self.after_comma(last.end);
        let end = comma.unwrap_or(last.end);
        if !self.text.get(end..whole.end)?.contains('\n') {
            self.insert(last.end, format!(", {}", values.join(", ")));
            return Some(());
        }

        if comma.is_none() {
            self.insert(last.end, ",".to_owned());
        }
        let lines = Vec::from_iter(values.iter().map(|value| format!("{value},")));
        self.insert_lines(end, self.indent(last.start)?, &lines)
    }

    /// Removes an array's value or a table's pair with its comma, or its line if it stands alone.
    fn remove_entry(&mut self, entry: Range<usize>) -> Option<()> {
        let comma = self.after_comma(entry.end);
        let end = comma.unwrap_or(entry.end);
        let before = self.text.get(self.line_start(entry.start)?..entry.start)?;
        let after = self.text.get(end..self.line_end(end)?)?;
        let rest = after.trim_start();

        let range = if before.trim().is_empty() && (rest.is_empty() || rest.starts_with('#')) {
            self.whole_lines(&(entry.start..end))?
        } else if comma.is_some() {
            entry.start..self.line_end(end)?.checked_sub(rest.len())?
        } else {
            let kept = before.trim_end().strip_suffix(',').unwrap_or(before);
            self.line_start(entry.start)?.checked_add(kept.len())?..end
        };
        self.splices.push((range, String::new()));
        Some(())
    }

    fn remove_sections(&mut self, table: &Table) -> Option<()> {
        for section in sections(table) {
            let Range { start, end } = self.whole_lines(&section)?;
            // Take the blank line above it too.
            let start = match self.text.get(..start)?.strip_suffix(self.newline) {
                Some(above) if above.ends_with('\n') => above.len(),
                _ => start,
            };
            self.splices.push((start..end, String::new()));
        }
        Some(())
    }

    fn insert(&mut self, position: usize, text: String) {
        self.splices.push((position..position, text));
    }

    /// Inserts lines below the line that contains `position`.
    fn insert_lines(&mut self, position: usize, indent: &str, lines: &[String]) -> Option<()> {
        let indent_of = |line: &str| if line.is_empty() { "" } else { indent };
        let text = lines.iter().flat_map(|line| [self.newline, indent_of(line), line]).collect();
        self.insert(self.line_end(position)?, text);
        Some(())
    }

    /// Returns the position after the comma that follows a value, skipping spaces and comments.
    fn after_comma(&self, position: usize) -> Option<usize> {
        let mut rest = self.text.get(position..)?.trim_start();
        while rest.starts_with('#') {
            rest = rest.split_once('\n')?.1.trim_start();
        }
        self.text.len().checked_sub(rest.strip_prefix(',')?.len())
    }

    fn line_start(&self, position: usize) -> Option<usize> {
        position.checked_sub(self.text.get(..position)?.rsplit('\n').next()?.len())
    }

    /// Returns the position of the line break that ends a line.
    fn line_end(&self, position: usize) -> Option<usize> {
        position.checked_add(self.text.get(position..)?.split(['\r', '\n']).next()?.len())
    }

    /// Extends a range to whole lines, including the last line break.
    fn whole_lines(&self, range: &Range<usize>) -> Option<Range<usize>> {
        let last = self.text.get(range.end..)?.split_inclusive('\n').next().unwrap_or_default();
        Some(self.line_start(range.start)?..range.end.checked_add(last.len())?)
    }

    fn indent(&self, position: usize) -> Option<&'t str> {
        let line = self.text.get(self.line_start(position)?..position)?;
        line.strip_suffix(line.trim_start())
    }
}

/// Returns the ranges, from header to last value, of a table's section and of those nested in it.
/// Other tables may stand between them.
fn sections(table: &Table) -> Vec<Range<usize>> {
    let mut all = Vec::new();
    let has_header = !table.is_dotted() && !table.is_implicit();
    if has_header && let Some(header) = table.span() {
        let values = table.get_values();
        let end = values.iter().filter_map(|(_, value)| Some(value.span()?.end)).max();
        all.push(header.start..end.unwrap_or(header.end));
    }
    for (_, item) in table {
        match item {
            Item::Table(nested) => all.extend(sections(nested)),
            Item::ArrayOfTables(nested) => all.extend(nested.iter().flat_map(sections)),
            Item::None | Item::Value(_) => {}
        }
    }
    all
}
