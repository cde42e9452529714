//! The addresses in a list, and everything in it that was not read.

use std::collections::BTreeSet;

use quorate_policy::chain::{Address, SpellingError};

/// The maximum number of rows, and of addresses.
pub(super) const MAX_ENTRIES: usize = 500_000;

/// The number of characters of a line or address that are quoted.
const SHOWN: usize = 128;

/// The length of the shortest address.
const MIN_ADDRESS: usize = 23;

/// A line that needs attention.
#[derive(Debug, PartialEq, Eq)]
pub struct FlaggedLine {
    /// The line number, from 1.
    pub line: usize,
    /// The start of the line, or the value in it.
    pub text: String,
}

impl FlaggedLine {
    pub(super) fn new(line: usize, text: &str) -> Self {
        Self { line, text: text.trim().chars().take(SHOWN).collect() }
    }
}

/// The reason why an address was not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnreadReason {
    /// The publisher assigns it to a chain that no wallet can be on.
    UnsupportedChain,
    /// It stands where an address belongs, but does not parse.
    Invalid,
    /// The text that holds it ends or begins in the middle.
    Truncated,
    /// A valid address outside the column or field that was read.
    NotSelected,
    /// A word that resembles an address, where none is expected.
    Unrecognised,
}

impl UnreadReason {
    /// Returns whether a payable address may be missing from the list because of it.
    #[must_use]
    pub const fn stops_import(self) -> bool {
        matches!(self, Self::Invalid | Self::Truncated)
    }

    /// Returns its stable name.
    #[must_use]
    pub const fn code(self) -> &'static str {
        match self {
            Self::UnsupportedChain => "unsupported_chain",
            Self::Invalid => "invalid",
            Self::Truncated => "truncated",
            Self::NotSelected => "not_selected",
            Self::Unrecognised => "unrecognised",
        }
    }

    /// Returns a phrase about the address, for a report.
    #[must_use]
    pub const fn description(self) -> &'static str {
        match self {
            Self::UnsupportedChain => "its chain is not supported",
            Self::Invalid => "wrong checksum or length, or an unsupported chain",
            Self::Truncated => "cut off; the rest is in another file",
            Self::NotSelected => "outside the column or field that was read",
            Self::Unrecognised => "resembles an address, but is none of a supported chain",
        }
    }
}

/// An address, or what may be one, that is not imported.
#[derive(Debug)]
pub struct UnreadAddress {
    /// Its line and its text.
    pub place: FlaggedLine,
    /// The publisher's currency code, such as `XMR`.
    pub currency: Option<String>,
    /// The reason why it was not read.
    pub reason: UnreadReason,
}

/// The contents of a file.
#[derive(Debug, Default)]
pub struct ParsedList {
    /// The addresses to block.
    pub addresses: BTreeSet<Address>,
    /// The row that names the columns.
    pub heading: Option<FlaggedLine>,
    /// Title rows above the heading, and comments that may contain an address.
    pub ignored: Vec<FlaggedLine>,
    /// Rows and values that should hold an address and do not. They stop the import.
    pub invalid: Vec<FlaggedLine>,
    /// Ethereum addresses with an invalid checksum. They are included in `addresses`, because
    /// blocking too much is the lesser harm.
    pub doubtful: Vec<FlaggedLine>,
    /// Every word that resembles an address and is not in `addresses`.
    pub unread: Vec<UnreadAddress>,
}

impl ParsedList {
    /// Adds an address. Returns `false` if the text is none.
    pub(super) fn add(&mut self, line: usize, text: &str) -> bool {
        let Some(listed) = read_address(text) else {
            return false;
        };
        self.insert(listed, line, text);
        true
    }

    /// Adds an address. `text` is quoted if its checksum is wrong.
    pub(super) fn insert(&mut self, listed: ListedAddress, line: usize, text: &str) {
        self.addresses.insert(listed.address);
        if listed.is_doubtful {
            self.doubtful.push(FlaggedLine::new(line, text));
        }
    }

    /// Records an address that is not imported.
    pub(super) fn report(
        &mut self,
        line: usize,
        text: &str,
        currency: Option<&str>,
        reason: UnreadReason,
    ) {
        let currency = currency.map(|code| code.chars().take(SHOWN).collect());
        self.unread.push(UnreadAddress { place: FlaggedLine::new(line, text), currency, reason });
    }

    /// Records a value that stands where an address belongs but is not read.
    pub(super) fn reject(
        &mut self,
        line: usize,
        text: &str,
        currency: Option<&str>,
        reason: UnreadReason,
    ) {
        if reason.stops_import() {
            self.invalid.push(FlaggedLine::new(line, text));
        }
        self.report(line, text, currency, reason);
    }

    /// Records the addresses in a text that is not imported. `reason` is for those that do not
    /// parse.
    pub(super) fn report_all(&mut self, line: usize, text: &str, reason: UnreadReason) {
        for word in long_words(text) {
            if read_address(word).is_some() {
                self.report(line, word, None, UnreadReason::NotSelected);
            } else if resembles_address(word) {
                self.report(line, word, None, reason);
            }
        }
    }

    pub(super) fn check_size(&self) -> Result<(), String> {
        let counts =
            [self.addresses.len(), self.unread.len(), self.invalid.len(), self.doubtful.len()];
        if counts.into_iter().any(|count| count > MAX_ENTRIES) {
            return Err(format!("more than {MAX_ENTRIES} addresses; split the file"));
        }
        Ok(())
    }

    /// Drops the reports of addresses that were read in another place.
    pub(super) fn finish(mut self) -> Self {
        self.unread.retain(|unread| {
            read_address(&unread.place.text)
                .is_none_or(|listed| !self.addresses.contains(&listed.address))
        });
        self
    }
}

/// An address as a list has it.
#[derive(Clone, Copy)]
pub(super) struct ListedAddress {
    pub(super) address: Address,
    /// Whether its checksum is wrong.
    is_doubtful: bool,
}

/// Parses an address in any letter case.
pub(super) fn read_address(text: &str) -> Option<ListedAddress> {
    match Address::read(text) {
        Ok(address) | Err(SpellingError::Case(address)) => {
            Some(ListedAddress { address, is_doubtful: false })
        }
        Err(SpellingError::Checksum(address)) => Some(ListedAddress { address, is_doubtful: true }),
        Err(_) => None,
    }
}

/// Returns the runs of letters and digits.
pub(super) fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty())
}

/// Returns the words that are long enough to be an address, or start like one.
pub(super) fn long_words(text: &str) -> impl Iterator<Item = &str> {
    words(text).filter(|word| word.len() >= MIN_ADDRESS || word.len() > 8 && word.starts_with("0x"))
}

/// Tells a long word that may be an address from names, numbers and transaction hashes.
pub(super) fn resembles_address(word: &str) -> bool {
    let count = |class: fn(&u8) -> bool| word.bytes().filter(class).count();
    let digits = word.strip_prefix("0x").unwrap_or(word);
    let is_hash = digits.len() == 64 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    let upper = count(u8::is_ascii_uppercase);
    let lower = count(u8::is_ascii_lowercase);
    let has_letters_and_digits = upper.max(lower) > 0 && count(u8::is_ascii_digit) > 0;
    let has_mixed_case = upper.min(lower) > 5;
    !is_hash && (has_letters_and_digits || has_mixed_case)
}
