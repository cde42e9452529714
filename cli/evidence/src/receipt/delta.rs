//! Stores a policy version as the lines that it shares with its successor and the text between
//! them, so that a long history of a large policy stays small.

use std::collections::HashMap;

use quorate_policy::document::MAX_DOCUMENT;
use serde::{Deserialize, Serialize};

/// A text, written relative to a base text.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Delta(Vec<Piece>);

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum Piece {
    Text(String),
    /// A range of the base's lines, from 0 and without its end.
    Lines(usize, usize),
}

impl Delta {
    pub(super) fn new(base: &str, text: &str) -> Self {
        let lines = Vec::from_iter(base.split_inclusive('\n'));
        let positions: HashMap<&str, usize> = lines.iter().copied().zip(0..).collect();
        let mut pieces = Vec::new();
        for line in text.split_inclusive('\n') {
            match (pieces.last_mut(), positions.get(line)) {
                (Some(Piece::Lines(_, end)), _) if lines.get(*end) == Some(&line) => {
                    *end = end.saturating_add(1);
                }
                (_, Some(start)) => pieces.push(Piece::Lines(*start, start.saturating_add(1))),
                (Some(Piece::Text(text)), None) => text.push_str(line),
                (_, None) => pieces.push(Piece::Text(line.to_owned())),
            }
        }
        Self(pieces)
    }

    /// Returns the text, or `None` if a range is invalid or the text is too large for a policy.
    pub(super) fn apply(&self, base: &str) -> Option<String> {
        let lines = Vec::from_iter(base.split_inclusive('\n'));
        let mut text = String::new();
        for piece in &self.0 {
            match piece {
                Piece::Text(new) => text.push_str(new),
                Piece::Lines(start, end) => text.extend(lines.get(*start..*end)?.iter().copied()),
            }
            if text.len() > MAX_DOCUMENT {
                return None;
            }
        }
        Some(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_change_to_a_large_text_is_small() {
        let table = |n: usize| format!("[[address]]\nlabel = \"é{n}\"\r\nchain = \"x\"\n\n");
        let base = String::from_iter((0..10_000).map(table));
        let text = format!("new\n{}no line end", base.replace(&table(77), "other\n"));
        let delta = Delta::new(&base, &text);
        assert_eq!(delta.apply(&base), Some(text));
        assert!(serde_json::to_string(&delta).expect("JSON").len() < 200, "{delta:?}");
    }

    #[test]
    fn invalid_ranges_and_oversized_texts_are_refused() {
        let base = "x".repeat(MAX_DOCUMENT);
        for json in ["[[0, 2]]", "[[1, 0]]", "[[0, 1], [0, 1]]"] {
            let delta: Delta = serde_json::from_str(json).expect("a delta");
            assert_eq!(delta.apply(&base), None, "{json}");
        }
    }
}
