//! Suggests the names that a mistyped one may stand for.

/// The most names in a suggestion.
const MAX_SUGGESTED: usize = 3;

/// Returns the end of a message that offers the known names most like `name`, or nothing if no name
/// is known.
pub(crate) fn suggest<'k>(name: &str, known: impl Iterator<Item = &'k str>) -> String {
    // Counting the characters that only one of two names has ranks swapped letters first.
    let only_in = |one: &str, other: &str| one.chars().filter(|c| !other.contains(*c)).count();
    let mut known: Vec<&str> = known.collect();
    known.sort_by_cached_key(|other| {
        let unshared = only_in(name, other).saturating_add(only_in(other, name));
        (unshared, name.len().abs_diff(other.len()))
    });
    known.truncate(MAX_SUGGESTED);

    if known.is_empty() { String::new() } else { format!(", or write {}", known.join(" or ")) }
}
