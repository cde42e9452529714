//! The rule by which one address resembles another, as in address poisoning.

/// The characters that a lookalike copies at least, after the prefix and at the end.
const LEADING_CHARS: usize = 3;
const TRAILING_CHARS: usize = 4;

/// The prefixes that all addresses of a kind share. They are not counted.
const HEX_PREFIX: &str = "0x";
const BECH32_PREFIXES: [&str; 6] = ["bc1q", "bc1p", "tb1q", "tb1p", "bcrt1q", "bcrt1p"];

fn split_prefix(address: &str) -> (&'static str, &str) {
    let split = |prefix: &'static str| Some((prefix, address.strip_prefix(prefix)?));
    let mut prefixes = BECH32_PREFIXES.into_iter().chain([HEX_PREFIX]);
    prefixes.find_map(split).unwrap_or(("", address))
}

/// Returns the part of an address that people compare. Two addresses *resemble* each other if it
/// is equal. The watcher stores it, so changing it requires a migration.
#[must_use]
pub fn appearance(address: &str) -> String {
    let lower = address.to_ascii_lowercase();
    let (_, rest) = split_prefix(&lower);
    rest.chars().take(LEADING_CHARS).chain(rest.chars().rev().take(TRAILING_CHARS)).collect()
}

/// Returns the texts with which a lookalike on the same network can start, in every letter case
/// that its addresses have. An index of address texts can be searched for these.
#[cfg(not(quorate_node_only))]
#[must_use]
pub fn lookalike_starts(address: &str) -> Vec<String> {
    let (prefix, rest) = split_prefix(address);

    // SegWit and Taproot addresses differ in the last letter of their prefix.
    let bech32_network = prefix.strip_suffix(['q', 'p']);
    let is_mixed_case = bech32_network.is_none();
    let mut starts = bech32_network.map_or_else(
        || vec![prefix.to_owned()],
        |network| vec![format!("{network}q"), format!("{network}p")],
    );

    for letter in rest.chars().take(LEADING_CHARS) {
        let mut cases = vec![letter.to_ascii_lowercase()];
        if is_mixed_case && letter.is_ascii_alphabetic() {
            cases.push(letter.to_ascii_uppercase());
        }
        let extend = |start: String| cases.iter().map(move |case| format!("{start}{case}"));
        starts = starts.into_iter().flat_map(extend).collect();
    }
    starts
}

/// An address, split around the part in which it differs from another.
#[cfg(not(quorate_node_only))]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MarkedAddress {
    /// The start that both addresses have.
    pub start: String,
    /// The text from the first to the last character that differs.
    pub difference: String,
    /// The end that both addresses have.
    pub end: String,
}

#[cfg(not(quorate_node_only))]
impl MarkedAddress {
    /// Splits `address` by comparing it with `other`.
    #[must_use]
    pub fn new(address: &str, other: &str) -> Self {
        // The case of hexadecimal digits is only a checksum; in base58 it is part of the address.
        let ignores_case = address.starts_with(HEX_PREFIX);
        let is_same = |(a, b): &(u8, u8)| a == b || (ignores_case && a.eq_ignore_ascii_case(b));

        let leading = address.bytes().zip(other.bytes()).take_while(is_same).count();
        let (start, rest) = address.split_at_checked(leading).unwrap_or(("", address));

        let trailing = rest.bytes().rev().zip(other.bytes().rev()).take_while(is_same).count();
        let differing = rest.len().saturating_sub(trailing);
        let (difference, end) = rest.split_at_checked(differing).unwrap_or((rest, ""));

        Self { start: start.to_owned(), difference: difference.to_owned(), end: end.to_owned() }
    }
}
