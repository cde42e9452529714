//! Splits the signed headline of a request into parts that are set in different type.
//!
//! The parts, in the order of their fields, are exactly the signed line, and a warning is never in
//! small type. A label is not part of the line, and is shown apart from it.

/// The longest word of a label that is shown before its address, as in signed summaries. Every
/// address is longer.
const MAX_WORD: usize = 20;
/// The longest amount that fits a line of large type on a phone, in characters.
const MAX_AMOUNT: usize = 18;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Headline<'a> {
    pub(super) large: &'a str,
    /// The recipient's address, if the line has no name before it.
    pub(super) address: &'a str,
    pub(super) warning: &'a str,
    /// Whether a comma follows that would dangle at the end of the large type.
    pub(super) has_hidden_comma: bool,
    pub(super) small: &'a str,
    /// The recipient's label, to show before `address`.
    pub(super) label: Option<&'a str>,
}

/// Returns whether a reader could take part of a label for an address.
fn resembles_address(label: &str) -> bool {
    let mut words = label.split(|c: char| !c.is_ascii_alphanumeric());
    words.any(|word| word.len() > MAX_WORD || word.to_ascii_lowercase().starts_with("0x"))
}

impl<'a> Headline<'a> {
    /// Splits a line before a trailing address in brackets and a transfer's `terms`.
    pub(super) fn new(line: &'a str, terms: &str) -> Self {
        let payment = line.strip_suffix(terms).unwrap_or(line);
        let ends_with_address = payment.trim_end_matches(',').ends_with(')');
        let split = match payment.rfind(" (") {
            Some(bracket) if ends_with_address => line.split_at_checked(bracket),
            _ => line.split_at_checked(payment.len()),
        };
        let (large, small) = split.unwrap_or((line, ""));
        let bare = large.strip_suffix(',');
        Self {
            large: bare.unwrap_or(large),
            has_hidden_comma: bare.is_some(),
            small,
            ..Self::default()
        }
    }

    /// Returns whether the amount needs smaller type. If it wrapped, its last digits would read as
    /// an amount of their own.
    pub(super) fn has_long_amount(&self) -> bool {
        self.large.find(' ').is_some_and(|length| length > MAX_AMOUNT)
    }

    /// Splits the line of a plain payment that names its recipient by address. Returns `None` for
    /// any other line.
    pub(super) fn around_address(
        line: &'a str,
        terms: &str,
        address: &str,
        label: Option<&'a str>,
    ) -> Option<Self> {
        let start = line.find(&format!(" to {address}"))?.saturating_add(" to ".len());
        let (large, rest) = line.split_at_checked(start)?;
        let (address, rest) = rest.split_at_checked(address.len())?;
        let remark =
            rest.strip_suffix(terms).and_then(|remark| remark.strip_suffix(',')).unwrap_or(rest);
        let is_label = |label: &str| remark == format!(", labelled \"{}\"", label.escape_default());
        if !remark.is_empty() && !label.is_some_and(is_label) {
            let (warning, small) = rest.split_at_checked(remark.len())?;
            return Some(Self { large, address, warning, small, ..Self::default() });
        }
        let label = label.filter(|label| !resembles_address(label));
        Some(Self { large, address, small: rest, label, ..Self::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TERMS: &str = " on Base, fee up to 1 ETH";

    #[test]
    fn only_the_address_and_the_terms_are_set_in_small_type() {
        for (large, comma, small) in [
            ("1 ETH to shop", "", " (0x12)"),
            ("1 ETH to shop", "", " (0x12), on Base, fee up to 1 ETH"),
            ("1 ETH to shop (0x12), in its cool-off", ",", TERMS),
            ("1 ETH to shop (0x12), on Base, fee up to 1 ETH; with data", "", ""),
        ] {
            let has_hidden_comma = !comma.is_empty();
            let expected = Headline { large, has_hidden_comma, small, ..Headline::default() };
            assert_eq!(Headline::new(&format!("{large}{comma}{small}"), TERMS), expected);
        }
    }

    #[test]
    fn a_label_precedes_its_address_unless_it_could_mislead() {
        for (remark, label, warning, shown) in [
            ("", Some("Customer 0"), "", true),
            (", labelled \"A & B\"", Some("A & B"), "", true),
            ("", Some("Shop (0x34)"), "", false),
            ("", Some("Vote111111111111111111111"), "", false),
            (", not on the allow-list", Some("Shop"), ", not on the allow-list", false),
            (
                ", labelled \"A&B\", in its cool-off",
                Some("A&B"),
                ", labelled \"A&B\", in its cool-off",
                false,
            ),
            ("", None, "", false),
        ] {
            let line = format!("1 ETH to 0x12{remark},{TERMS}");
            let it = Headline::around_address(&line, TERMS, "0x12", label).unwrap();
            assert_eq!([it.large, it.address, it.warning, it.small].concat(), line);
            assert_eq!((it.large, it.warning), ("1 ETH to ", warning));
            assert_eq!(it.label, label.filter(|_| shown), "{line}");
        }
        assert_eq!(Headline::around_address("1 ETH to shop (0x12)", TERMS, "0x12", None), None);
    }
}
