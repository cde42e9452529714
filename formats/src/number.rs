//! Numbers as spreadsheets write them in any locale. Nothing is rounded or guessed.

/// Characters that only ever separate thousands.
const GROUP_MARKS: [char; 6] = [' ', '\u{a0}', '\u{202f}', '\u{2009}', '\'', '’'];

/// The character between the whole and the fractional part of a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecimalMark {
    /// As in `1,234.5`.
    Point,
    /// As in `1.234,5`.
    Comma,
}

/// A cell with a number and an optional symbol after it.
#[derive(Debug)]
pub(crate) struct AmountCell<'a> {
    digits: &'a str,
    /// Empty if the cell has none.
    pub(crate) symbol: &'a str,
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

    pub(crate) fn has_space(&self) -> bool {
        self.digits.contains(char::is_whitespace)
    }

    /// Returns the number with a decimal point and without other separators. Without the file's
    /// decimal mark, it must have only one reading.
    pub(crate) fn number(&self, mark: Option<DecimalMark>) -> Result<String, &'static str> {
        if let Some(mark) = mark {
            return self.read(mark).ok_or("is not a valid number with this file's decimal mark");
        }
        match (self.read(DecimalMark::Point), self.read(DecimalMark::Comma)) {
            (Some(point), Some(comma)) if point != comma => Err(
                "is ambiguous, because its separator may mark decimals or thousands; pass --decimal-mark point or comma",
            ),
            (point, comma) => point.or(comma).ok_or("is not a valid number"),
        }
    }

    /// Returns the number without surplus zeros, if it is valid with this decimal mark.
    fn read(&self, mark: DecimalMark) -> Option<String> {
        let (decimal, thousands) = match mark {
            DecimalMark::Point => ('.', ','),
            DecimalMark::Comma => (',', '.'),
        };
        let (whole, fraction) = self.digits.split_once(decimal).unwrap_or((self.digits, ""));
        let is_empty = whole.is_empty() && fraction.is_empty();
        if is_empty || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }

        let groups = Vec::from_iter(whole.split(|c| c == thousands || GROUP_MARKS.contains(&c)));
        let (first, rest) = groups.split_first()?;
        let is_grouped_by_thousands = (1..=3).contains(&first.len())
            && !first.starts_with('0')
            && rest.iter().all(|group| group.len() == 3);
        if !rest.is_empty() && !is_grouped_by_thousands {
            return None;
        }

        let whole = format!("{:0>1}", groups.concat().trim_start_matches('0'));
        match fraction.trim_end_matches('0') {
            "" => Some(whole),
            fraction => Some(format!("{whole}.{fraction}")),
        }
    }
}

/// Returns the decimal mark that all amounts with only one reading agree on.
pub(crate) fn detect_mark<'a>(cells: impl Iterator<Item = AmountCell<'a>>) -> Option<DecimalMark> {
    unanimous(cells.filter_map(|cell| {
        match (cell.read(DecimalMark::Point), cell.read(DecimalMark::Comma)) {
            (Some(_), None) => Some(DecimalMark::Point),
            (None, Some(_)) => Some(DecimalMark::Comma),
            _ => None,
        }
    }))
}

/// Returns the first value if all others equal it.
pub(crate) fn unanimous<T: PartialEq>(mut values: impl Iterator<Item = T>) -> Option<T> {
    let first = values.next()?;
    values.all(|other| other == first).then_some(first)
}
