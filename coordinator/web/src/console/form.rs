//! The fields of a form that selects what a page shows. They arrive in the query string.

use std::collections::BTreeMap;

use super::text::Text;
use crate::http::{Problem, input::Query};

/// The fields that are filled in.
pub(super) struct Form(BTreeMap<&'static str, String>);

impl Form {
    /// Reads a query that may have only these fields.
    pub(super) fn read(query: Option<&str>, names: &[&'static str]) -> Result<Self, Problem> {
        let mut query = Query::parse(query)?;
        let mut fields = BTreeMap::new();
        for name in names {
            if let Some(value) = query.text(name)
                && !value.trim().is_empty()
            {
                fields.insert(*name, value.trim().to_owned());
            }
        }
        query.finish()?;
        Ok(Self(fields))
    }

    pub(super) fn filled(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Returns a field as an input shows it: empty if it is not filled in.
    pub(super) fn get(&self, name: &str) -> &str {
        self.filled(name).unwrap_or_default()
    }

    /// Parses a field if it is filled in.
    pub(super) fn parsed<T>(
        &self,
        name: &'static str,
        message_key: &'static str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<T>, FieldError> {
        let Some(text) = self.filled(name) else { return Ok(None) };
        parse(text).map(Some).ok_or_else(|| FieldError::new(name, message_key))
    }

    /// Returns the query string of the first page.
    pub(super) fn query(&self) -> String {
        let fields = self.0.iter().filter(|(name, _)| **name != "after");
        form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish()
    }
}

/// An invalid field, and the translation key of its error message.
pub(super) struct FieldError {
    field: &'static str,
    message_key: &'static str,
}

impl FieldError {
    pub(super) const fn new(field: &'static str, message_key: &'static str) -> Self {
        Self { field, message_key }
    }

    pub(super) fn problem(&self, t: Text) -> Problem {
        let label = t.name("filter", self.field);
        Problem::malformed(self.field, t.fill("value.named", &[&label, &t.say(self.message_key)]))
    }
}
