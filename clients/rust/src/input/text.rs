//! Decodes text files and the hexadecimal or base64 in them.

use base64::{
    Engine as _,
    alphabet::{STANDARD, URL_SAFE},
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};

use super::Encoding;

/// Padding is optional. Trailing bits must be zero, because other values indicate truncation.
const CONFIG: GeneralPurposeConfig =
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
const ENGINES: [GeneralPurpose; 2] =
    [GeneralPurpose::new(&STANDARD, CONFIG), GeneralPurpose::new(&URL_SAFE, CONFIG)];

/// No transaction is shorter than this in any encoding, and hardly any other word is as long.
const MIN_WORD: usize = 40;

/// Returns whether it has control characters that do not occur in text.
pub(super) fn is_binary(text: &str) -> bool {
    // Some commands print colours.
    text.contains(|c: char| c.is_control() && !c.is_whitespace() && c != '\u{1b}')
}

/// Returns whether a character is white space or invisible.
fn is_filler(c: char) -> bool {
    c.is_whitespace() || matches!(c, '\u{ad}' | '\u{200b}'..='\u{200d}' | '\u{2060}' | '\u{feff}')
}

const fn is_quote(c: char) -> bool {
    matches!(c, '"' | '\'' | '`' | '\u{2018}'..='\u{201f}' | '\u{ab}' | '\u{bb}')
}

pub(super) fn is_blank(text: &str) -> bool {
    text.chars().all(|c| is_filler(c) || is_quote(c))
}

/// Removes line wrapping and quotes.
fn unfolded(text: &str) -> String {
    let text = text.replace("\\r", "").replace("\\n", "");
    let kept = text.chars().filter(|c| !is_filler(*c) && !is_quote(*c));
    kept.collect()
}

/// Decodes hexadecimal text. The error is the number of digits if that is odd; other text gives
/// `None`.
pub(super) fn hex(text: &str) -> Option<Result<Vec<u8>, usize>> {
    hex_of(&unfolded(text))
}

fn hex_of(text: &str) -> Option<Result<Vec<u8>, usize>> {
    let digits = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")).unwrap_or(text);
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    Some(hex::decode(digits).map_err(|_| digits.len()))
}

/// Returns every possible decoding of one word.
fn decodings(word: &str) -> Vec<(Encoding, Vec<u8>)> {
    let hex = hex_of(word).and_then(Result::ok);
    let base64 = ENGINES.iter().find_map(|engine| engine.decode(word).ok());
    let hex = hex.map(|bytes| (Encoding::Hex, bytes));
    let base64 = base64.map(|bytes| (Encoding::Base64, bytes));
    hex.into_iter().chain(base64).collect()
}

/// Returns the possible decodings of the whole text.
pub(super) fn whole(text: &str) -> Vec<(Encoding, Vec<u8>)> {
    decodings(&unfolded(text))
}

/// Returns the possible decodings of its long words, such as a JSON value or a labelled line of
/// command output.
pub(super) fn words(text: &str) -> Vec<(Encoding, Vec<u8>)> {
    let is_inside = |c: char| c.is_ascii_alphanumeric() || matches!(c, '+' | '/' | '-' | '_' | '=');
    text.split(|c| !is_inside(c))
        .filter(|word| word.len() >= MIN_WORD)
        .flat_map(decodings)
        .collect()
}
