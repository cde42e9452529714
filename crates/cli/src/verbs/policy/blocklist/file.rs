//! Parses a published address list: one address per line, or CSV.
//!
//! Every line is one row. A parser that follows quotes across lines would let one stray quote
//! swallow the addresses below it.

use std::{collections::BTreeSet, fs::File, io::Read as _, path::Path};

use quorate_policy::chain::{Address, Misspelt};

use crate::fail::Fail;

/// The maximum file size, in bytes.
const MAX_FILE: u64 = 64 << 20;

/// The maximum number of rows.
const MAX_ROWS: usize = 500_000;

/// The maximum number of cells examined in a row.
const MAX_COLUMNS: usize = 64;

/// The number of characters of a line that are quoted.
const SHOWN: usize = 100;

/// A line that needs attention.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct FlaggedLine {
    /// The line number, from 1.
    pub(super) line: usize,
    /// The start of the line.
    pub(super) text: String,
}

/// The contents of a file. Every line that is neither blank nor a comment is in one of the fields.
#[derive(Debug, Default)]
pub(super) struct ParsedList {
    pub(super) addresses: BTreeSet<Address>,
    /// The first row, if it names the columns.
    pub(super) heading: Option<FlaggedLine>,
    /// Rows without an address.
    pub(super) invalid: Vec<FlaggedLine>,
    /// Ethereum addresses with an invalid checksum. They are included in `addresses`, because
    /// blocking too much is the lesser harm.
    pub(super) doubtful: Vec<FlaggedLine>,
}

/// Reads the addresses in the column with the given heading or number, or else in the only column
/// that has any.
pub(super) fn read(path: &Path, column: Option<&str>) -> Result<ParsedList, Fail> {
    let mut bytes = Vec::new();
    let limit = MAX_FILE.saturating_add(1);
    let size = File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes));
    let size = size.map_err(|error| Fail::read(path, &error))?;
    let wrong = |message: String| Fail::invalid(format_args!("{}: {message}", path.display()));
    if u64::try_from(size).is_ok_and(|size| size > MAX_FILE) {
        return Err(wrong(format!("larger than {} MiB", MAX_FILE >> 20)));
    }
    // Spreadsheets save names in a local code page. Addresses are ASCII in all of them.
    let text = quorate_client::input::text(&bytes);
    let text = text.unwrap_or_else(|| String::from_utf8_lossy(&bytes).into_owned());
    if text.contains('\0') {
        return Err(wrong("not a text file".to_owned()).hint("unpack it, or save it as CSV"));
    }
    parse(&text, column).map_err(wrong)
}

fn parse(text: &str, column: Option<&str>) -> Result<ParsedList, String> {
    let lines = text.lines().flat_map(|line| line.split('\r'));
    let rows = (1_usize..).zip(lines).filter(|(_, line)| {
        let line = line.trim_matches(is_padding);
        !line.is_empty() && !line.starts_with('#')
    });
    if rows.clone().nth(MAX_ROWS).is_some() {
        return Err(format!("more than {MAX_ROWS} rows"));
    }
    let first = rows.clone().next().map_or("", |(_, line)| line);
    let is_used = |mark: &char| cells(first, *mark).nth(1).is_some();
    let mark = ['\t', ';', ','].into_iter().find(is_used).unwrap_or(',');
    let headings: Vec<&str> = cells(first, mark).collect();
    let index = match column {
        Some(column) => named(column, &headings)?,
        None => only_column(rows.clone().map(|(_, line)| line), mark)?,
    };
    // A single cell in the first row may be a mistyped address, so only a cell without digits
    // counts as a heading.
    let is_word = |cell: &&str| !cell.contains(|c: char| c.is_ascii_digit());
    let has_heading = headings.get(index).is_some_and(is_word)
        && headings.iter().all(|cell| address(cell).is_none());
    let mut found = ParsedList::default();
    for (row, (line, text)) in rows.enumerate() {
        let remark = || FlaggedLine { line, text: text.trim().chars().take(SHOWN).collect() };
        match cells(text, mark).nth(index).and_then(address) {
            Some((address, is_doubtful)) => {
                found.addresses.insert(address);
                found.doubtful.extend(is_doubtful.then(remark));
            }
            None if row == 0 && has_heading => found.heading = Some(remark()),
            None => found.invalid.push(remark()),
        }
    }
    Ok(found)
}

/// Returns whether editors and spreadsheets put this character around a value.
fn is_padding(c: char) -> bool {
    c.is_whitespace() || matches!(c, '"' | '\'' | '\u{feff}' | '\u{200b}'..='\u{200f}')
}

/// Splits a row into cells without padding. A separator inside double quotes does not split.
fn cells(line: &str, mark: char) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    let divides = move |c: char| {
        is_quoted ^= c == '"';
        c == mark && !is_quoted
    };
    let cells = line.split(divides).take(MAX_COLUMNS);
    cells.map(|cell| cell.trim_matches(is_padding))
}

/// The address in a cell, before any comment, and whether its checksum is wrong.
fn address(cell: &str) -> Option<(Address, bool)> {
    let cell = cell.split('#').next()?.trim_matches(is_padding);
    match Address::read(cell) {
        Ok(address) | Err(Misspelt::Case(address)) => Some((address, false)),
        Err(Misspelt::Checksum(address)) => Some((address, true)),
        Err(_) => None,
    }
}

fn named(column: &str, headings: &[&str]) -> Result<usize, String> {
    let by_number = || column.parse::<usize>().ok()?.checked_sub(1);
    let mut all = headings.iter();
    let by_name = all.position(|heading| heading.eq_ignore_ascii_case(column));
    by_name.or_else(by_number).ok_or_else(|| format!("the first row has no heading {column:?}"))
}

/// Finds the only column with addresses. A second one may list token contracts, which must not be
/// blocked by mistake.
fn only_column<'a>(rows: impl Iterator<Item = &'a str>, mark: char) -> Result<usize, String> {
    let mut columns = BTreeSet::new();
    for row in rows {
        for (index, cell) in cells(row, mark).enumerate() {
            if !columns.contains(&index) && address(cell).is_some() {
                columns.insert(index);
            }
        }
    }
    if columns.len() > 1 {
        let numbers = columns.iter().map(|it| it.saturating_add(1).to_string());
        return Err(format!(
            "columns {} have addresses; select one with --column",
            Vec::from_iter(numbers).join(", ")
        ));
    }
    Ok(columns.first().copied().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Examples of EIP-55 and BIP 173, and Solana's System program.
    const ETHEREUM: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
    const BITCOIN: &str = "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4";
    const SOLANA: &str = "11111111111111111111111111111111";

    fn all() -> BTreeSet<Address> {
        let all = [ETHEREUM, BITCOIN, SOLANA];
        all.map(|text| Address::parse(text).unwrap()).into()
    }

    fn lines(remarks: &[FlaggedLine]) -> Vec<usize> {
        remarks.iter().map(|remark| remark.line).collect()
    }

    #[test]
    fn encoding_and_separators_do_not_change_the_list() {
        let (lower, upper) = (ETHEREUM.to_lowercase(), BITCOIN.to_uppercase());
        let plain = format!("# of today\n{lower}\n\n  {upper} # a mixer\n{SOLANA}\n{ETHEREUM}");
        let table = format!(
            "name,Address,since\n\"Doe, J.\",{lower},2020\nM\u{fc}ller,\"{upper}\",2021\n\"5\"\" disk\",'{SOLANA},\n"
        );
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("list");
        for text in [table.replace(',', ";"), table.replace(',', "\t"), table, plain] {
            let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
            let utf16 = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let latin = text.chars().map(|c| u8::try_from(c).unwrap()).collect();
            let old_mac = text.replace('\n', "\r").into_bytes();
            for bytes in [utf16, latin, old_mac, marked.into_bytes(), text.into_bytes()] {
                std::fs::write(&path, &bytes).unwrap();
                let found = read(&path, None).unwrap();
                assert_eq!(found.addresses, all(), "{bytes:?}");
                assert_eq!(found.invalid, []);
            }
        }
        std::fs::write(&path, b"PK\x03\x04\0\0").unwrap();
        assert!(read(&path, None).unwrap_err().message.contains("not a text file"));
    }

    #[test]
    fn no_line_is_dropped_silently() {
        let (cut, typo) = (ETHEREUM.replace("Aed", ""), ETHEREUM.replace("Aed", "AeD"));
        let text =
            format!("{cut}\r\n\"stray\r\n{BITCOIN}\r\n\r\n{typo}\r\n{SOLANA} {SOLANA}\r\n{SOLANA}");
        let found = parse(&text, None).unwrap();
        assert_eq!(found.addresses, all());
        assert_eq!(found.heading, None);
        assert_eq!((lines(&found.invalid), lines(&found.doubtful)), (vec![1, 2, 6], vec![5]));
    }

    #[test]
    fn two_address_columns_require_a_choice() {
        let text = format!("token,Wallet\n{ETHEREUM},{BITCOIN}\n{ETHEREUM}\n");
        assert!(parse(&text, None).unwrap_err().contains("columns 1, 2"));
        assert!(parse(&text, Some("owner")).unwrap_err().contains("no heading"));
        for column in ["wallet", "2"] {
            let found = parse(&text, Some(column)).unwrap();
            assert_eq!(found.addresses, [Address::parse(BITCOIN).unwrap()].into());
            assert_eq!(
                (lines(found.heading.as_slice()), lines(&found.invalid)),
                (vec![1], vec![3])
            );
        }
    }
}
