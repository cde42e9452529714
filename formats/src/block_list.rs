//! Reads a published list of addresses to block, whose format is detected from its contents.
//!
//! Every word that resembles an address is either read or reported, so that none is lost silently.

mod ascii;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod json;
mod ofac;
mod parsed;
mod table;
mod xml;

use std::{
    fs::File,
    io::{self, Read as _},
    path::Path,
};

use quorate_io::bounded::read_open;

use self::parsed::MAX_ENTRIES;
pub use self::parsed::{FlaggedLine, ParsedList, UnreadAddress, UnreadReason};
use crate::table::Table;

/// The number of bytes from which XML is recognised.
const HEAD: u64 = 1_024;

/// The size limit of a list that is read into memory, as all but XML are.
const MAX_FILE: u64 = 64 << 20;

/// Error for a list that is refused.
#[derive(Debug, thiserror::Error)]
pub enum BlockListError {
    /// The file cannot be read, or is too large.
    #[error(transparent)]
    Read(#[from] io::Error),
    /// The contents are in none of the formats, or are ambiguous. The text has the cause and a remedy.
    #[error("{0}")]
    Contents(String),
}

/// Reads a list. `column` selects a column or a JSON field, and `comments` is OFAC's file that
/// continues long remarks.
///
/// # Errors
/// The file as a whole is unusable. Single invalid entries are in [`ParsedList::invalid`] instead.
#[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
pub fn read(
    path: &Path,
    column: Option<&str>,
    comments: Option<&[u8]>,
) -> Result<ParsedList, BlockListError> {
    let file = File::open(path)?;
    let mut bytes = Vec::new();
    (&file).take(HEAD).read_to_end(&mut bytes)?;

    let is_xml = ascii::convert(&bytes).is_ok_and(|head| head.trim_start().starts_with('<'));
    let list = if !is_xml {
        bytes.extend(read_open(&file, MAX_FILE)?);
        parse(&bytes, column, comments)
    } else if column.is_some() || comments.is_some() {
        Err("it is XML, which needs neither --column nor --comments".to_owned())
    } else {
        xml::parse(bytes.chain(&file))
    };
    list.map(ParsedList::finish).map_err(BlockListError::Contents)
}

/// Parses a list in any format but XML.
fn parse(
    bytes: &[u8],
    column: Option<&str>,
    comments: Option<&[u8]>,
) -> Result<ParsedList, String> {
    let text = ascii::convert(bytes)?;
    if let Some(comments) = comments {
        return ofac::parse(&text, Some(&ascii::convert(comments)?));
    }
    if json::is_json(&text) {
        return json::parse(&text, column);
    }
    match Table::read(bytes, MAX_ENTRIES) {
        Ok(table) if !ofac::has_marker(&text) || table::has_address_cell(&table) => {
            table::parse(&table, column)
        }
        Err(error) if !ofac::has_marker(&text) => Err(error.to_string()),
        _ => ofac::parse(&text, None),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use quorate_policy::chain::Address;

    use super::*;

    /// Examples of EIP-55 and BIP 173, and Solana's System program.
    const ETHEREUM: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
    const BITCOIN: &str = "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4";
    const SOLANA: &str = "11111111111111111111111111111111";

    fn all() -> BTreeSet<Address> {
        let all = [ETHEREUM, BITCOIN, SOLANA];
        all.map(|text| Address::parse(text).unwrap()).into()
    }

    fn parse(bytes: &[u8], column: Option<&str>) -> Result<ParsedList, String> {
        super::parse(bytes, column, None)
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
                let found = read(&path, None, None).unwrap();
                assert_eq!(found.addresses, all(), "{bytes:?}");
                assert_eq!(found.invalid, []);
            }
        }
        let unmarked = SOLANA.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [b"PK\x03\x04\0\0".to_vec(), unmarked] {
            std::fs::write(&path, &bytes).unwrap();
            assert!(read(&path, None, None).unwrap_err().to_string().contains("not a text file"));
            assert!(super::parse(b"", None, Some(&bytes)).unwrap_err().contains("not a text file"));
        }
    }

    #[test]
    fn no_line_is_dropped_silently() {
        let (cut, typo) = (ETHEREUM.replace("Aed", ""), ETHEREUM.replace("Aed", "AeD"));
        let text =
            format!("{cut}\r\nstray\"\r\n{BITCOIN}\r\n\r\n{typo}\r\n{SOLANA} {SOLANA}\r\n{SOLANA}");
        let found = parse(text.as_bytes(), None).unwrap();
        assert_eq!(found.addresses, all());
        assert_eq!(found.heading, None);
        assert_eq!((lines(&found.invalid), lines(&found.doubtful)), (vec![1, 2, 6], vec![5]));

        let stray = parse(format!("{SOLANA}\n\"stray\n{BITCOIN}").as_bytes(), None);
        assert!(stray.unwrap_err().contains("line 2 opens a quote"));
    }

    #[test]
    fn titles_empty_rows_and_a_declared_separator_do_not_change_the_list() {
        let text = format!(
            "sep=|\nList of 2026-12-01, part 1||\n||\nname|Wallet|since\na|{ETHEREUM}|\n||\nb|{BITCOIN}|\n\"c\nd\"|{SOLANA}\n#5|{SOLANA}\n"
        );
        for column in [None, Some("wallet")] {
            let found = parse(text.as_bytes(), column).unwrap();
            assert_eq!((&found.addresses, &found.invalid), (&all(), &Vec::new()));
            assert_eq!(lines(found.heading.as_slice()), [4]);
            assert_eq!(lines(&found.ignored), [2, 10]);
        }
        let found = parse(format!("List of 2026\n,,,,\n{SOLANA}").as_bytes(), None).unwrap();
        assert_eq!((lines(&found.ignored), lines(&found.invalid)), (vec![1], vec![]));
    }

    #[test]
    fn two_address_columns_require_a_choice() {
        let text = format!("token,Wallet\n{ETHEREUM},{BITCOIN}\n{ETHEREUM}\n");
        assert!(parse(text.as_bytes(), None).unwrap_err().contains("columns 1, 2"));
        assert!(parse(text.as_bytes(), Some("owner")).unwrap_err().contains("no heading"));
        for column in ["wallet", "2"] {
            let found = parse(text.as_bytes(), Some(column)).unwrap();
            assert_eq!(found.addresses, [Address::parse(BITCOIN).unwrap()].into());
            assert_eq!(
                (lines(found.heading.as_slice()), lines(&found.invalid)),
                (vec![1], vec![3])
            );
        }
    }
}
