//! Amounts rounded for reading.
//!
//! A rounded amount is marked, keeps its exact value, and is zero only if that is. An amount that
//! somebody signs is never rounded.

use quorate_policy::{
    chain::{Asset, Chain},
    document::{Document, units::format::format_amount},
};
use quorate_proto::books::SignedAmount;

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
        Self::with_sign(sign, &format_amount(document, chain, asset, amount.magnitude()))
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
        Self::with_sign("+", &format_amount(document, chain, asset, amount.magnitude()))
    }

    pub(super) fn into_exact(self) -> String {
        self.exact.unwrap_or(self.text)
    }

    fn with_sign(sign: &str, exact: &str) -> Self {
        let rounded = exact.split_once(' ').and_then(|(number, unit)| Some((round(number)?, unit)));
        let exact = format!("{sign}{exact}");
        match rounded {
            Some(((number, true), unit)) => {
                Self { text: format!("≈\u{a0}{sign}{number} {unit}"), exact: Some(exact) }
            }
            Some(((number, false), unit)) => {
                Self { text: format!("{sign}{number} {unit}"), exact: None }
            }
            None => Self { text: exact, exact: None },
        }
    }
}

/// Rounds a number with a fraction half up. Also returns whether its value has changed.
fn round(number: &str) -> Option<(String, bool)> {
    let (whole, fraction) = number.split_once('.')?;
    let whole = whole.replace(',', "");
    let decimals = match whole.len() {
        _ if whole == "0" => fraction.find(|digit| digit != '0')?.saturating_add(DIGITS),
        ..=3 => DIGITS,
        _ => CENTS,
    };
    let (kept, rest) = fraction.split_at_checked(decimals).unwrap_or((fraction, ""));
    let digits = whole.chars().chain(kept.chars()).map(|digit| digit.to_digit(10));
    let mut digits = digits.collect::<Option<Vec<u32>>>()?;
    let mut carries = rest.starts_with(['5', '6', '7', '8', '9']);
    for digit in digits.iter_mut().rev() {
        let sum = digit.saturating_add(carries.into());
        (*digit, carries) = if sum > 9 { (0, true) } else { (sum, false) };
    }
    let digits = carries.then_some(1).into_iter().chain(digits);
    let digits = String::from_iter(digits.filter_map(|digit| char::from_digit(digit, 10)));
    let (whole, kept) = digits.split_at_checked(digits.len().checked_sub(kept.len())?)?;
    let groups = whole.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy);
    let (whole, kept) = (Vec::from_iter(groups).join(","), kept.trim_end_matches('0'));
    Some((format!("{whole}.{kept:0<CENTS$}"), !rest.is_empty()))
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
