//! The console's translations. A language is one folder in `text/` and one entry here.
//!
//! Each file holds the sentences of related pages, and a table may continue in another file.
//! `{0}` and `{1}` are placeholders. `key.1` replaces `key` when the number is 1.

use std::{cmp::Reverse, collections::BTreeMap, fmt::Display, sync::LazyLock};

use toml::de::DeTable;

#[cfg(test)]
mod tests;

const ENGLISH: &str = "en";

macro_rules! language {
    ($tag:literal) => {
        language!($tag: changes common edits payments people proposals request sending status)
    };
    ($tag:literal: $($file:ident)+) => {
        ($tag, &[$(include_str!(concat!("text/", $tag, "/", stringify!($file), ".toml"))),+])
    };
}

const LANGUAGES: [(&str, &[&str]); 2] = [language!("en"), language!("zh-Hans")];

/// Translated strings, by `table.key`.
type Sentences = BTreeMap<String, String>;

static ALL: LazyLock<BTreeMap<&str, Sentences>> =
    LazyLock::new(|| LANGUAGES.map(|(tag, files)| (tag, read_all(files))).into());

fn read_all(files: &[&str]) -> Sentences {
    files.iter().flat_map(|file| read(file)).collect()
}

fn read(file: &str) -> Sentences {
    let mut sentences = Sentences::new();
    for (name, table) in DeTable::parse_recoverable(file).0.get_ref() {
        for (key, sentence) in table.get_ref().as_table().into_iter().flatten() {
            if let Some(text) = sentence.get_ref().as_str() {
                sentences.insert(format!("{}.{}", name.get_ref(), key.get_ref()), text.to_owned());
            }
        }
    }
    sentences
}

/// One language. It returns only plain text, which the templates escape.
#[derive(Clone, Copy, Debug)]
pub(super) struct Text(&'static str);

impl Text {
    pub(super) fn all() -> impl Iterator<Item = Self> {
        LANGUAGES.into_iter().map(|(tag, _)| Self(tag))
    }

    /// Selects the best language for an `Accept-Language` list.
    pub(super) fn choose(preferences: &str) -> Self {
        let primary = |tag: &str| tag.trim().split('-').next().map(str::to_ascii_lowercase);
        let known = preferences.split(',').filter_map(|preference| {
            let (tag, weight) = preference.split_once(';').unwrap_or((preference, "q=1"));
            // Weights have one digit before the point, so they sort as text.
            let weight = weight.trim().strip_prefix("q=")?.trim_end_matches(['0', '.']);
            let text = Self::all().find(|text| primary(text.0) == primary(tag))?;
            (!weight.is_empty()).then_some((weight, text))
        });
        known.min_by_key(|(weight, _)| Reverse(*weight)).map_or(Self(ENGLISH), |(_, text)| text)
    }

    pub(super) const fn english() -> Self {
        Self(ENGLISH)
    }

    pub(super) fn is_english(self) -> bool {
        self.0 == ENGLISH
    }

    pub(super) const fn tag(self) -> &'static str {
        self.0
    }

    fn find(self, key: &str) -> Option<&'static str> {
        ALL.get(self.0)?.get(key).map(String::as_str)
    }

    /// Translates a string. An unknown key is returned unchanged.
    pub(super) fn say(self, key: &'static str) -> &'static str {
        self.find(key).unwrap_or(key)
    }

    /// Translates an identifier through a table. An unknown one, as from a newer build, is returned
    /// unchanged.
    pub(super) fn name<'w>(self, table: &str, word: &'w str) -> &'w str {
        self.find(&format!("{table}.{word}")).unwrap_or(word)
    }

    /// Iterates over the keys and strings of a table.
    pub(super) fn table(self, table: &str) -> impl Iterator<Item = (&'static str, &'static str)> {
        let prefix = format!("{table}.");
        let rest = ALL.get(self.0).map(|all| all.range(prefix.clone()..)).into_iter().flatten();
        rest.map_while(move |(key, text)| Some((key.strip_prefix(&prefix)?, text.as_str())))
    }

    /// Fills in the placeholders `{0}`, `{1}` and so on. Braces in the values are not interpreted.
    pub(super) fn fill(self, key: &str, values: &[&dyn Display]) -> String {
        let pieces = self.find(key).unwrap_or(key).split('{').map(|piece| {
            let filled = piece.split_once('}').and_then(|(number, rest)| {
                Some(format!("{}{rest}", values.get(number.parse::<usize>().ok()?)?))
            });
            filled.unwrap_or_else(|| piece.to_owned())
        });
        pieces.collect()
    }

    /// Like [`Self::fill`], for a string with one placeholder.
    pub(super) fn one(self, key: &str, value: impl Display) -> String {
        self.fill(key, &[&value])
    }

    /// Translates a string with a count. A language may have a special form for a number, such as
    /// `key.1`.
    pub(super) fn count(self, key: &str, count: impl Display) -> String {
        let own = self.find(&format!("{key}.{count}"));
        own.map_or_else(|| self.one(key, count), str::to_owned)
    }

    pub(super) fn list(self, items: impl IntoIterator<Item: Display>) -> String {
        let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
        items.join(self.say("value.comma"))
    }

    /// Returns the table `script` as JSON.
    pub(super) fn for_script(self) -> String {
        let all = ALL.get(self.0).into_iter().flatten();
        let own = all.filter(|(key, _)| key.starts_with("script."));
        serde_json::Value::from_iter(own.map(|(key, text)| (key.as_str(), text.as_str())))
            .to_string()
    }
}
