//! Edits policies and other texts.
//!
//! An edit that matches nothing fails the test. After `str::replace`, the test would go on with the
//! original text, and might pass without reaching its case.

/// Replacements that must match.
pub trait EditText {
    /// Replaces every occurrence of `from`.
    fn edit(&self, from: &str, to: &str) -> String;

    /// Replaces the first occurrence of `from`.
    fn edit_first(&self, from: &str, to: &str) -> String;
}

impl EditText for str {
    #[track_caller]
    fn edit(&self, from: &str, to: &str) -> String {
        assert_contains(self, from);
        self.replace(from, to)
    }

    #[track_caller]
    fn edit_first(&self, from: &str, to: &str) -> String {
        assert_contains(self, from);
        self.replacen(from, to, 1)
    }
}

#[track_caller]
fn assert_contains(text: &str, from: &str) {
    assert!(
        text.contains(from),
        "the edit found no {from:?}; adapt the test to this text:\n{text}"
    );
}

#[cfg(test)]
mod tests {
    use super::EditText as _;

    #[test]
    #[should_panic(expected = "the edit found no")]
    fn an_edit_that_matches_nothing_fails() {
        "version = 1".edit("version = 2", "version = 3");
    }
}
