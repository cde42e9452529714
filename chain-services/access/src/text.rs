//! Bounds text from other parties before it is logged or reported.

/// The longest detail in a report, in bytes.
const MAX_DETAIL: usize = 256;

/// Returns the start of a text, with everything except printable ASCII replaced.
pub fn printable(text: &str) -> String {
    let replace = |c: char| if c == ' ' || c.is_ascii_graphic() { c } else { '?' };
    text.chars().take(MAX_DETAIL).map(replace).collect()
}
