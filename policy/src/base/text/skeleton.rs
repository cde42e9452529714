//! Compares labels by their appearance.

use unicode_security::skeleton;

/// Returns a key that is equal for labels that look alike: their skeleton (UTS 39, section 4),
/// ignoring case and spaces.
#[must_use]
pub fn label_skeleton(text: &str) -> String {
    // Some letters are confusable only as capitals, so case is dropped between two passes. The
    // first turns `I` into `l`, so `i` must become `l` as well.
    let lower: String = skeleton(text).flat_map(char::to_lowercase).collect();
    skeleton(&lower).filter(|c| *c != ' ').map(|c| if c == 'i' { 'l' } else { c }).collect()
}
