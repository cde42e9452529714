//! Renders new TOML values and tables.

use std::fmt::Display;

use toml_edit::Value;

/// Returns a TOML string literal.
pub(crate) fn string(text: impl Display) -> String {
    Value::from(text.to_string()).to_string()
}

/// Returns a TOML array of strings.
pub(crate) fn strings<T: Display>(texts: impl IntoIterator<Item = T>) -> String {
    array(texts.into_iter().map(string))
}

/// Returns a TOML array of values that display as TOML.
pub(crate) fn array<T: Display>(values: impl IntoIterator<Item = T>) -> String {
    let values = Vec::from_iter(values.into_iter().map(|value| value.to_string()));
    format!("[{}]", values.join(", "))
}

/// A table to insert. It displays as an inline table.
#[derive(Clone, Debug, Default)]
pub(crate) struct NewTable {
    pairs: Vec<String>,
    child: Option<(&'static str, Box<Self>)>,
}

impl NewTable {
    /// Starts a table with one string.
    pub(crate) fn of(key: &str, text: impl Display) -> Self {
        Self::default().with_string(key, text)
    }

    /// Starts an allow rule.
    pub(crate) fn allow_rule(id: impl Display, matches: &Self) -> Self {
        Self::of("id", id).with_string("effect", "allow").with("match", matches)
    }

    /// Adds a value that displays as TOML, such as a number, an array or a table.
    pub(crate) fn with(mut self, key: &str, value: impl Display) -> Self {
        self.pairs.push(format!("{key} = {value}"));
        self
    }

    pub(crate) fn with_string(self, key: &str, text: impl Display) -> Self {
        self.with(key, string(text))
    }

    pub(crate) fn with_optional(self, key: &str, value: Option<impl Display>) -> Self {
        match value {
            Some(value) => self.with(key, value),
            None => self,
        }
    }

    /// Replaces the value of a key, or adds the key.
    pub(crate) fn replacing(mut self, key: &str, value: impl Display) -> Self {
        let Some(pair) = self.pairs.iter_mut().find(|pair| has_key(pair, key)) else {
            return self.with(key, value);
        };
        *pair = format!("{key} = {value}");
        self
    }

    pub(crate) fn without(mut self, key: &str) -> Self {
        self.pairs.retain(|pair| !has_key(pair, key));
        self
    }

    /// Adds the keys of another table.
    pub(crate) fn with_all(self, other: &Self) -> Self {
        self.with_lines(&other.pairs)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.pairs.is_empty()
    }

    /// Adds lines that are already TOML.
    pub(crate) fn with_lines(mut self, lines: &[String]) -> Self {
        self.pairs.extend_from_slice(lines);
        self
    }

    /// Adds a nested array of tables with one entry.
    pub(crate) fn with_child(self, key: &'static str, child: Self) -> Self {
        Self { child: Some((key, Box::new(child))), ..self }
    }

    /// Renders it as the lines of a `[[path]]` section.
    pub(crate) fn section(&self, path: &str) -> Vec<String> {
        let mut lines = vec![format!("[[{path}]]")];
        lines.extend_from_slice(&self.pairs);
        if let Some((key, child)) = &self.child {
            lines.extend(child.section(&format!("{path}.{key}")));
        }
        lines
    }
}

fn has_key(pair: &str, key: &str) -> bool {
    pair.strip_prefix(key).is_some_and(|rest| rest.starts_with(" = "))
}

impl Display for NewTable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut pairs = self.pairs.clone();
        if let Some((key, child)) = &self.child {
            pairs.push(format!("{key} = [{child}]"));
        }
        write!(f, "{{ {} }}", pairs.join(", "))
    }
}
