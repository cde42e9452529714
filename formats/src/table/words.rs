//! Compares headings and cells with lists of words, whatever their case and punctuation.

/// Returns the start of a cell in lower case, without spaces or punctuation.
pub(crate) fn letters(cell: &str) -> String {
    let letters: String = cell.chars().take(64).filter(|c| c.is_alphanumeric()).collect();
    letters.to_lowercase()
}

/// Returns whether the [`letters`] of a cell are one of `names`, which are separated by spaces.
pub(crate) fn is_among(cell: &str, names: &str) -> bool {
    let letters = letters(cell);
    names.split(' ').any(|name| name == letters)
}

/// Returns whether one word of a heading is among `names`.
pub(crate) fn has_word(heading: &str, names: &str) -> bool {
    heading_words(heading).iter().any(|word| is_among(word, names))
}

/// Splits a heading at punctuation, and where camel case starts a word.
pub(crate) fn heading_words(heading: &str) -> Vec<String> {
    let mut spaced = String::new();
    for c in heading.chars() {
        if c.is_uppercase() && spaced.ends_with(char::is_lowercase) {
            spaced.push(' ');
        }
        spaced.push(c);
    }
    spaced.split(|c: char| !c.is_alphanumeric()).map(str::to_owned).collect()
}

/// Splits a heading such as `Amount (USDC)` into its name and its unit, which may be empty.
pub(crate) fn name_and_unit(heading: &str) -> (&str, &str) {
    match heading.strip_suffix([')', ']']).and_then(|rest| rest.split_once(['(', '['])) {
        Some((name, unit)) => (name, unit.trim()),
        None => (heading, ""),
    }
}
