//! The start or the end of an address, as wallets and explorers shorten it.

/// The number of characters in the indexes of starts and of ends.
const START_CHARS: usize = 6;
const END_CHARS: usize = 4;

/// The start and the end of an address, in lower case. One is long enough for its index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddressPart {
    start: String,
    end: String,
}

/// The range of an index that has every address with a part, and few others.
pub(in crate::store) struct Candidates {
    pub(in crate::store) index: &'static str,
    /// SQL with one parameter, for `key`.
    pub(in crate::store) predicate: String,
    pub(in crate::store) key: String,
}

impl AddressPart {
    /// Returns the parts that a text may be: `0x12ab…9f0e` is one, and `12ab9f` is either end.
    #[must_use]
    pub fn read(text: &str) -> Vec<Self> {
        let text = text.to_ascii_lowercase().replace("...", "…");
        let pairs = match text.split_once('…') {
            Some((start, end)) => vec![(start.trim(), end.trim())],
            None => vec![(text.as_str(), ""), ("", text.as_str())],
        };

        let mut parts = Vec::new();
        for (start, end) in pairs {
            let is_plain =
                start.bytes().chain(end.bytes()).all(|byte| byte.is_ascii_alphanumeric());
            if is_plain && (start.len() >= START_CHARS || end.len() >= END_CHARS) {
                parts.push(Self { start: start.to_owned(), end: end.to_owned() });
            }
        }
        parts
    }

    /// Chooses between the two indexes of a column. The expressions are those of `address_parts.sql`.
    pub(in crate::store) fn candidates(
        &self,
        column: &str,
        by_start: &'static str,
        by_end: &'static str,
    ) -> Candidates {
        match self.end.len().checked_sub(END_CHARS) {
            Some(skipped) => Candidates {
                index: by_end,
                predicate: format!("substr(lower({column}), length({column}) - 3) = ?"),
                key: self.end.chars().skip(skipped).collect(),
            },
            None => Candidates {
                index: by_start,
                predicate: format!("substr(lower({column}), 1, 6) = ?"),
                key: self.start.chars().take(START_CHARS).collect(),
            },
        }
    }

    /// Returns a pattern for `LIKE`, which matches the address in lower case.
    pub(in crate::store) fn pattern(&self) -> String {
        format!("{}%{}", self.start, self.end)
    }
}
