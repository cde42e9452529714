//! OFAC's notation, `Digital Currency Address - XBT 1…`, and the CSV files with it in their remarks.

use std::collections::BTreeMap;

use super::parsed::{FlaggedLine, ParsedList, UnreadReason, long_words, resembles_address, words};

/// The words before a currency code, in lower case.
const MARKER: &str = "digital currency address";

/// The codes whose addresses are expected to parse. OFAC keeps adding codes of other chains, and
/// those must not stop an import.
const SUPPORTED_CURRENCIES: [&str; 10] =
    ["ARB", "BSC", "BTC", "ETC", "ETH", "SOL", "TRX", "USDC", "USDT", "XBT"];

/// The maximum length of a currency code. A longer word after the marker is an address.
const MAX_CODE: usize = 8;

/// The length at which `sdn.csv` cuts remarks. The rest is in `sdn_comments.csv`.
const MAX_REMARKS: usize = 1_000;

/// Splits a text at the marker, into what comes before and after it.
fn split_at_marker(text: &str) -> Option<(&str, &str)> {
    let mut windows = text.as_bytes().windows(MARKER.len());
    let start = windows.position(|window| window.eq_ignore_ascii_case(MARKER.as_bytes()))?;
    text.get(..start).zip(text.get(start.checked_add(MARKER.len())?..))
}

pub(super) fn has_marker(text: &str) -> bool {
    split_at_marker(text).is_some()
}

/// Returns the currency code of a text that is only a label, such as
/// `Digital Currency Address - XBT`.
pub(super) fn currency_of(label: &str) -> Option<&str> {
    let (before, after) = split_at_marker(label)?;
    let mut after = words(after);
    match (after.next(), after.next()) {
        (Some(code), None) if code.len() <= MAX_CODE && before.trim().is_empty() => Some(code),
        _ => None,
    }
}

/// Reads a value that the publisher lists as an address of this currency.
pub(super) fn read_value(list: &mut ParsedList, line: usize, currency: &str, value: &str) {
    let is_supported = SUPPORTED_CURRENCIES.iter().any(|code| code.eq_ignore_ascii_case(currency));
    // A code does not determine the chain: `BNB` has Ethereum addresses and others.
    let reason = |text: &str| {
        if is_supported || text.starts_with("0x") || text.starts_with("bc1") {
            UnreadReason::Invalid
        } else {
            UnreadReason::UnsupportedChain
        }
    };
    if long_words(value).next().is_none() {
        list.reject(line, value, Some(currency), reason(value.trim()));
    }
    for word in long_words(value) {
        if !list.add(line, word) {
            list.reject(line, word, Some(currency), reason(word));
        }
    }
}

/// Reads the text after a marker that has no currency code.
fn read_without_currency(list: &mut ParsedList, line: usize, item: &str, labelled: &str) {
    if long_words(labelled).next().is_none() {
        list.reject(line, item, None, UnreadReason::Invalid);
    }
    for word in long_words(labelled) {
        if !list.add(line, word) {
            list.reject(line, word, None, UnreadReason::Invalid);
        }
    }
}

/// Reads all addresses in remarks, whose items are separated by semicolons.
pub(super) fn read_remarks(list: &mut ParsedList, line: usize, remarks: &str) {
    for item in remarks.split(';') {
        let (text, labelled) = split_at_marker(item).unzip();
        for word in long_words(text.unwrap_or(item)) {
            if !list.add(line, word) && resembles_address(word) {
                list.report(line, word, None, UnreadReason::Unrecognised);
            }
        }
        if let Some(labelled) = labelled {
            let is_gap = |c: char| !c.is_ascii_alphanumeric();
            let labelled = labelled.trim_matches(is_gap);
            match labelled.split_once(is_gap) {
                Some((code, value)) if code.len() <= MAX_CODE => {
                    read_value(list, line, code, value);
                }
                _ => read_without_currency(list, line, item, labelled),
            }
        }
    }
}

/// A row of `sdn.csv` or `sdn_comments.csv`.
#[derive(Clone, Copy, Debug)]
struct Entry<'t> {
    /// The entity's number.
    id: &'t str,
    /// The cells between the number and the remarks.
    middle: &'t str,
    /// The last cell. Spaces at its ends are kept, because the cut can be at one.
    remarks: &'t str,
}

impl<'t> Entry<'t> {
    fn parse(line: &'t str) -> Option<Self> {
        let line = line.trim_start_matches([' ', '"']);
        let (id, rest) = line.split_at_checked(line.find(|c: char| !c.is_ascii_digit())?)?;
        let rest = rest.trim_start_matches([' ', '"']);
        let separator = rest.chars().next()?;
        if id.is_empty() || !",;\t|".contains(separator) {
            return None;
        }

        let rest = rest.trim_end_matches([' ', separator]);
        let mut is_quoted = false;
        let mut last_separator = 0;
        for (index, c) in rest.char_indices() {
            is_quoted ^= c == '"';
            if c == separator && !is_quoted {
                last_separator = index;
            }
        }

        let (middle, remarks) = rest.split_at_checked(last_separator)?;
        let remarks = remarks.strip_prefix(separator)?;
        let quoted = remarks.trim_start().strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
        Some(Self { id, middle, remarks: quoted.unwrap_or(remarks) })
    }

    /// Returns whether the remarks continue in the comments file. Whole ones end with a full stop.
    /// Saving the file in another program can change their length slightly. A cut can also follow
    /// a full stop, which only the comments file rules out.
    fn is_cut(self, has_comments: bool) -> bool {
        let distance = self.remarks.len().abs_diff(MAX_REMARKS);
        let is_cut = if self.remarks.ends_with('.') {
            distance == 0 && !has_comments
        } else {
            distance <= 10
        };
        !self.middle.is_empty() && is_cut
    }

    /// Reads a row of the comments file whose beginning is missing.
    fn read_continuation(self, list: &mut ParsedList, line: usize) {
        let (first, rest) = self.remarks.split_once(';').unwrap_or((self.remarks, ""));
        let fragment = first.trim_end_matches('.');
        let is_word =
            !fragment.is_empty() && fragment.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let is_end_of_address = is_word && (has_marker(rest) || resembles_address(fragment));
        if !is_end_of_address {
            return read_remarks(list, line, self.remarks);
        }
        if !list.add(line, fragment) {
            list.reject(line, fragment, None, UnreadReason::Truncated);
        }
        read_remarks(list, line, rest);
    }

    /// Reads remarks whose end is missing, and reports their last item.
    fn read_cut(self, list: &mut ParsedList, line: usize) {
        let (whole, last) = self.remarks.rsplit_once(';').unwrap_or(("", self.remarks));
        read_remarks(list, line, whole);
        for word in long_words(last) {
            list.add(line, word);
        }
        let start = last.len().saturating_sub(90);
        let text = format!("entry {}: {}...", self.id, last.get(start..).unwrap_or(last).trim());
        list.reject(line, &text, None, UnreadReason::Truncated);
    }
}

/// Reads a CSV file with addresses in its remarks. `comments` is the file that continues long
/// remarks; its addresses are reported at the line of their entry.
pub(super) fn parse(text: &str, comments: Option<&str>) -> Result<ParsedList, String> {
    let mut continuations = continuations(comments.unwrap_or_default())?;
    let mut list = ParsedList::default();
    for (line, row) in (1..=usize::MAX).zip(text.lines()) {
        match Entry::parse(row) {
            Some(entry) => {
                read_remarks(&mut list, line, entry.middle);
                match continuations.remove(entry.id) {
                    Some(rest) => read_remarks(&mut list, line, &[entry.remarks, &rest].concat()),
                    None if entry.middle.is_empty() => entry.read_continuation(&mut list, line),
                    None if entry.is_cut(comments.is_some()) => entry.read_cut(&mut list, line),
                    None => read_remarks(&mut list, line, entry.remarks),
                }
            }
            None if row.trim_start().starts_with('#') => {
                if long_words(row).next().is_some() {
                    list.ignored.push(FlaggedLine::new(line, row));
                }
                list.report_all(line, row, UnreadReason::Unrecognised);
            }
            None => read_remarks(&mut list, line, row),
        }
        list.check_size()?;
    }

    match continuations.first_key_value() {
        Some((id, _)) => Err(format!(
            "it has no entry {id}, which the comments file continues; download both files again"
        )),
        None => Ok(list),
    }
}

/// Returns the rest of each entry's remarks, by the entry's number.
fn continuations(comments: &str) -> Result<BTreeMap<&str, String>, String> {
    let mut all: BTreeMap<&str, String> = BTreeMap::new();
    for (line, row) in (1..=usize::MAX).zip(comments.lines()) {
        match Entry::parse(row).filter(|entry| entry.middle.is_empty()) {
            Some(entry) => all.entry(entry.id).or_default().push_str(entry.remarks),
            None if long_words(row).next().is_none() && !has_marker(row) => {}
            None => {
                return Err(format!(
                    "line {line} of the comments file is not a number and a text; pass sdn_comments.csv to --comments"
                ));
            }
        }
    }
    Ok(all)
}
