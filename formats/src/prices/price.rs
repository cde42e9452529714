//! Prices as exact decimal numbers, and their currencies.

use std::fmt;

use alloy_primitives::U512;
use quorate_policy::{amount::Amount, document::units::foreign::is_currency_sign};
use quorate_proto::books::SignedAmount;

use crate::{
    number::{AmountCell, DecimalMark},
    statement::decimal,
};

/// The most decimals of a price.
const MAX_PLACES: usize = 60;

/// The ways in which exports and spreadsheets write a missing value, in lower case.
const MISSING: [&str; 10] = ["", ".", "-", "–", "—", "null", "nan", "na", "n/a", "#n/a"];

/// The signs that belong to one currency, or to the currencies that its code stands for.
const SIGNS: [(&str, &str); 4] =
    [("€", "EUR"), ("£", "GBP"), ("¥", "JPY CNY"), ("$", "USD AUD CAD HKD MXN NZD SGD")];

/// Returns whether a word may be a code such as `EUR` or `USDT`.
pub(super) fn is_currency_code(word: &str) -> bool {
    let is_dollar_token = ["usdt", "usdc"].iter().any(|code| code.eq_ignore_ascii_case(word));
    is_dollar_token || (word.len() == 3 && word.bytes().all(|byte| byte.is_ascii_alphabetic()))
}

pub(super) fn is_same_currency(one: &str, other: &str) -> bool {
    let stands_for = |sign: &str, code: &str| {
        SIGNS.iter().any(|(known, codes)| {
            sign.ends_with(known)
                && codes.split(' ').any(|listed| listed.eq_ignore_ascii_case(code))
        })
    };
    one.eq_ignore_ascii_case(other) || stands_for(one, other) || stands_for(other, one)
}

/// A cell with a number, and optionally a currency before or after it.
pub(super) struct PriceCell {
    digits: String,
    /// The power of ten by which `1.2E-05` is divided.
    shift: usize,
    /// Empty if the cell has none.
    pub(super) currency: String,
}

impl PriceCell {
    /// Splits a cell; returns `None` for a missing value. The error completes a sentence about the
    /// price.
    pub(super) fn parse(cell: &str) -> Result<Option<Self>, &'static str> {
        if MISSING.iter().any(|missing| missing.eq_ignore_ascii_case(cell)) {
            return Ok(None);
        }

        let is_currency = |c: char| c.is_alphabetic() || is_currency_sign(c);
        let rest = cell.trim_start_matches(is_currency);
        let number = rest.trim_end_matches(is_currency);
        let before = cell.strip_suffix(rest).unwrap_or_default();
        let after = rest.strip_prefix(number).unwrap_or_default();
        let currency = if before.is_empty() { after } else { before };
        let is_code = is_currency_code(currency) && !currency.contains(char::is_lowercase);
        let is_valid = (currency.is_empty() || is_code || currency.ends_with(is_currency_sign))
            && (before.is_empty() || after.is_empty() || is_same_currency(before, after));

        let number = number.trim();
        let (digits, shift) = match number.split_once("E-").or_else(|| number.split_once("e-")) {
            Some((digits, shift)) => (digits, shift.parse::<u8>().ok()),
            None => (number, Some(0)),
        };
        let is_numeric =
            !digits.is_empty() && digits.chars().all(|c| !c.is_alphabetic() || "Ee".contains(c));
        match shift {
            Some(shift) if is_valid && is_numeric => Ok(Some(Self {
                digits: digits.to_owned(),
                shift: shift.into(),
                currency: currency.to_owned(),
            })),
            _ => Err(
                "must be a number with all its digits, and at most a currency sign or code such as USD",
            ),
        }
    }

    /// Returns the number without its currency and exponent, if it has the form of one.
    pub(super) fn digits(&self) -> Option<AmountCell<'_>> {
        AmountCell::parse(&self.digits).ok()
    }

    /// Reads the number. Without the file's decimal mark, it must have only one reading.
    pub(super) fn price(&self, mark: Option<DecimalMark>) -> Result<Price, &'static str> {
        // The separator before an exponent never marks thousands.
        let own = if self.digits.contains(',') { DecimalMark::Comma } else { DecimalMark::Point };
        let mark = if self.shift > 0 { Some(own) } else { mark };
        let cell = AmountCell::parse(&self.digits).map_err(|cause| {
            if self.digits.contains(['-', '−', '(', '+']) {
                cause
            } else {
                "is not a valid number"
            }
        })?;
        let number = cell.number(mark)?;

        let (whole, fraction) = number.split_once('.').unwrap_or((&number, ""));
        let mut digits: u128 =
            format!("{whole}{fraction}").parse().map_err(|_| "has more than 38 digits")?;
        let mut places = fraction.len().saturating_add(self.shift);
        while places > 0 && digits.is_multiple_of(10) {
            digits /= 10;
            places = places.saturating_sub(1);
        }
        if places > MAX_PLACES {
            return Err("has more than 60 decimals");
        }
        Ok(Price { digits, places })
    }
}

/// The price of one unit: `digits`, divided by ten to the power of `places`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Price {
    digits: u128,
    places: usize,
}

impl Price {
    /// Returns whether the price is above an amount with these decimals.
    pub(super) fn exceeds(self, amount: Amount, decimals: u8) -> bool {
        let scaled = |number: U512, places: usize| {
            number.saturating_mul(U512::from(10).saturating_pow(U512::from(places)))
        };
        let amount = U512::from_be_slice(&amount.to_be_bytes());
        scaled(U512::from(self.digits), decimals.into()) > scaled(amount, self.places)
    }

    /// Returns the exact worth of an amount in base units, as a plain number.
    pub(super) fn times(self, amount: SignedAmount, decimals: u8) -> String {
        // 256 bits times 128 bits cannot saturate.
        let magnitude = U512::from_be_slice(&amount.magnitude().to_be_bytes());
        let product = magnitude.saturating_mul(U512::from(self.digits));
        let sign = if amount.is_negative() && !product.is_zero() { "-" } else { "" };
        let places = self.places.saturating_add(decimals.into());
        format!("{sign}{}", decimal(&product.to_string(), places))
    }
}

impl fmt::Display for Price {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&decimal(&self.digits.to_string(), self.places))
    }
}
