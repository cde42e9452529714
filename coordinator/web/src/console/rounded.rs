//! Amounts rounded for reading.
//!
//! A rounded amount is marked, keeps its exact value, and is zero only if that is. An amount that
//! somebody signs is never rounded.

use quorate_policy::{
    chain::{Asset, Chain},
    digits::group_digits,
    document::Document,
};
use quorate_proto::books::SignedAmount;

use super::display;

/// The decimals that are kept from 1, and the significant digits that are kept below it.
const DIGITS: usize = 4;
/// The decimals that are kept from 1,000, and the fewest that any fraction is shown with.
const CENTS: usize = 2;

/// An amount with its unit. The macro `amount` in `parts.html` renders it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Rounded {
    pub(super) text: String,
    /// The exact amount, if `text` has another value.
    pub(super) exact: Option<String>,
}

impl Rounded {
    /// Rounds a text that starts with a formatted amount. Any other text stays as it is.
    pub(super) fn new(exact: &str) -> Self {
        Self::with_sign("", exact)
    }

    /// Formats a balance, which has a sign only below zero.
    pub(super) fn balance(
        document: &Document,
        (chain, asset): (Chain, Asset),
        amount: SignedAmount,
    ) -> Self {
        let sign = if amount.is_negative() { "−" } else { "" };
        Self::with_sign(sign, &display::amount(document, chain, asset, amount.magnitude()))
    }

    /// Formats a gain or a loss.
    pub(super) fn change(
        document: &Document,
        (chain, asset): (Chain, Asset),
        amount: SignedAmount,
    ) -> Self {
        if !amount.is_positive() {
            return Self::balance(document, (chain, asset), amount);
        }
        Self::with_sign("+", &display::amount(document, chain, asset, amount.magnitude()))
    }

    pub(super) fn into_exact(self) -> String {
        self.exact.unwrap_or(self.text)
    }

    fn with_sign(sign: &str, exact: &str) -> Self {
        let signed = format!("{sign}{exact}");
        if let Some((number, unit)) = exact.split_once(' ')
            && let Some(rounded) = round(number)
        {
            let text = format!("{sign}{} {unit}", rounded.number);
            if rounded.is_exact {
                return Self { text, exact: None };
            }
            return Self { text: format!("≈\u{a0}{text}"), exact: Some(signed) };
        }
        Self { text: signed, exact: None }
    }
}

struct RoundedNumber {
    number: String,
    is_exact: bool,
}

/// Rounds a number with a fraction half up.
fn round(number: &str) -> Option<RoundedNumber> {
    let (whole, fraction) = number.split_once('.')?;
    let whole = whole.replace(',', "");
    let decimals = match whole.len() {
        _ if whole == "0" => fraction.find(|digit| digit != '0')?.saturating_add(DIGITS),
        ..=3 => DIGITS,
        _ => CENTS,
    };
    let (kept, dropped) = fraction.split_at_checked(decimals).unwrap_or((fraction, ""));

    let mut digits = format!("{whole}{kept}");
    if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    if dropped.starts_with(['5', '6', '7', '8', '9']) {
        digits = plus_one(&digits);
    }

    let (whole, kept) = digits.split_at_checked(digits.len().checked_sub(kept.len())?)?;
    let number = format!("{}.{:0<CENTS$}", group_digits(whole), kept.trim_end_matches('0'));
    Some(RoundedNumber { number, is_exact: dropped.is_empty() })
}

/// Adds one to a decimal integer of any length, and keeps its leading zeros.
fn plus_one(digits: &str) -> String {
    let mut start = digits.trim_end_matches('9').to_owned();
    let zeros = "0".repeat(digits.len().saturating_sub(start.len()));
    let last = start.pop().and_then(|digit| digit.to_digit(10)).unwrap_or(0);
    format!("{start}{}{zeros}", last.saturating_add(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values are those of Python's `decimal` with `ROUND_HALF_UP`.
    #[test]
    fn a_rounded_amount_is_marked_and_never_zero() {
        for (exact, text) in [
            ("0.100363636005090904 ETH", "0.1004 ETH"),
            ("1,999.6498033412 ETH", "1,999.65 ETH"),
            ("11.599949 SOL", "11.5999 SOL"),
            ("999.99995 ETH", "1,000.00 ETH"),
            ("0.99999 ETH", "1.00 ETH"),
            ("0.000000051175 ETH", "0.00000005118 ETH"),
        ] {
            let expected = Rounded { text: format!("≈\u{a0}{text}"), exact: Some(exact.into()) };
            assert_eq!(Rounded::new(exact), expected);
        }
        let loss = Rounded::with_sign("−", "1.00001 ETH");
        assert_eq!(loss.text, "≈\u{a0}−1.00 ETH");
        assert_eq!(loss.exact.as_deref(), Some("−1.00001 ETH"));
    }

    #[test]
    fn an_amount_that_keeps_its_value_is_not_marked() {
        assert_eq!(Rounded::new("393,227.5 USDC").text, "393,227.50 USDC");
        for exact in [
            "0 ETH",
            "25,000 USDC",
            "0.000000000000000001 ETH",
            "7 base units of a.b",
            "Allowance.123456: 1.234567 USDC",
        ] {
            assert_eq!(Rounded::new(exact), Rounded { text: exact.into(), exact: None });
        }
    }
}
