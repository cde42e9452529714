//! Thousands separators for numbers that people read.

/// Inserts commas between the thousands of a decimal number.
#[must_use]
pub fn group_digits(number: &str) -> String {
    let mut text = number.to_owned();
    let mut end = text.find(|digit: char| !digit.is_ascii_digit()).unwrap_or(text.len());
    while let Some(start @ 1..) = end.checked_sub(3) {
        text.insert(start, ',');
        end = start;
    }
    text
}
