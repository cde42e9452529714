//! Amounts as spreadsheets write them in any locale. Nothing is rounded or guessed.

use crate::args::transfer::DecimalMark;

/// Characters that only ever separate thousands.
const GROUP_MARKS: [char; 6] = [' ', '\u{a0}', '\u{202f}', '\u{2009}', '\'', '’'];

/// A cell with a number and an optional symbol after it.
#[derive(Debug)]
pub(crate) struct AmountCell<'a> {
    digits: &'a str,
    /// Empty if the cell has none.
    pub(super) symbol: &'a str,
}

impl<'a> AmountCell<'a> {
    /// Splits a cell. The error completes a sentence about the amount.
    pub(crate) fn parse(cell: &'a str) -> Result<Self, &'static str> {
        let has_letter = |word: &str| word.chars().any(|c| c.is_ascii_alphabetic());
        let (digits, symbol) = match cell.rsplit_once(char::is_whitespace) {
            Some((digits, symbol)) if has_letter(symbol) => (digits.trim_end(), symbol),
            _ => (cell, ""),
        };
        let is_numeric =
            |c: char| c.is_ascii_digit() || ".,".contains(c) || GROUP_MARKS.contains(&c);
        if cell.is_empty() {
            Err("is empty")
        } else if digits.starts_with(['-', '−', '(']) {
            Err("is negative")
        } else if ["E+", "E-", "e+", "e-"].iter().any(|exponent| digits.contains(exponent)) {
            Err(
                "is in scientific notation and may be rounded; format the column as a number with all its digits",
            )
        } else if !digits.chars().all(is_numeric) {
            Err(
                "must be a number, optionally followed by a space and the asset, as in \"25.5 USDC\"; Quorate does not convert currencies, so work out an amount with a currency sign in its asset",
            )
        } else {
            Ok(Self { digits, symbol })
        }
    }

    pub(super) fn has_space(&self) -> bool {
        self.digits.contains(char::is_whitespace)
    }

    /// Returns the number with a decimal point and without other separators. Without the file's
    /// decimal mark, it must have only one reading.
    pub(crate) fn number(&self, mark: Option<DecimalMark>) -> Result<String, &'static str> {
        let invalid = "is not a valid number with this file's decimal mark";
        match (mark, self.read(DecimalMark::Point), self.read(DecimalMark::Comma)) {
            (Some(DecimalMark::Point), number, _) | (Some(DecimalMark::Comma), _, number) => {
                number.ok_or(invalid)
            }
            (None, Some(point), Some(comma)) if point != comma => Err(
                "is ambiguous, because its separator may mark decimals or thousands; pass --decimal-mark point or comma",
            ),
            (None, point, comma) => point.or(comma).ok_or("is not a valid number"),
        }
    }

    fn read(&self, mark: DecimalMark) -> Option<String> {
        let (decimal, group) = if mark == DecimalMark::Point { ('.', ',') } else { (',', '.') };
        let (whole, fraction) = self.digits.split_once(decimal).unwrap_or((self.digits, ""));
        let groups: Vec<&str> = whole.split(|c| c == group || GROUP_MARKS.contains(&c)).collect();
        let (first, rest) = groups.split_first()?;
        let is_grouped = (1..=3).contains(&first.len())
            && !first.starts_with('0')
            && rest.iter().all(|group| group.len() == 3);
        let is_valid = (rest.is_empty() || is_grouped)
            && !(whole.is_empty() && fraction.is_empty())
            && fraction.bytes().all(|byte| byte.is_ascii_digit());
        let whole = groups.concat();
        let number =
            format!("{:0>1}.{}", whole.trim_start_matches('0'), fraction.trim_end_matches('0'));
        is_valid.then(|| number.trim_end_matches('.').to_owned())
    }
}

/// Returns the decimal mark that all amounts with only one reading agree on.
pub(crate) fn detect_mark<'a>(cells: impl Iterator<Item = AmountCell<'a>>) -> Option<DecimalMark> {
    let mut marks = cells.filter_map(|cell| {
        match (cell.read(DecimalMark::Point), cell.read(DecimalMark::Comma)) {
            (Some(_), None) => Some(DecimalMark::Point),
            (None, Some(_)) => Some(DecimalMark::Comma),
            _ => None,
        }
    });
    let first = marks.next()?;
    marks.all(|other| other == first).then_some(first)
}
