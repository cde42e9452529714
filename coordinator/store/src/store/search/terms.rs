//! Index encodings of texts, chains and amounts. They are stored, so changing one requires a new
//! index.

use std::collections::BTreeSet;

use quorate_policy::{amount::Amount, chain::Chain, text::composed};

/// Returns whether a character is Thai, Lao, Kana or Han: scripts without spaces between words.
const fn stands_alone(letter: char) -> bool {
    matches!(
        letter,
        '\u{e00}'..='\u{eff}' | '\u{3040}'..='\u{9fff}' | '\u{f900}'..='\u{faff}' | '\u{20000}'..='\u{3ffff}'
    )
}

/// Splits a text into lower-case runs of letters and digits.
pub(in crate::store) fn words(text: &str) -> BTreeSet<String> {
    let mut spaced = String::with_capacity(text.len());
    for letter in composed(text).to_lowercase().chars() {
        if stands_alone(letter) {
            spaced.extend([' ', letter, ' ']);
        } else {
            spaced.push(letter);
        }
    }
    let words = spaced.split(|letter: char| !letter.is_alphanumeric());
    words.filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

/// Returns a chain's term. It contains a colon, so it cannot collide with a word.
pub(in crate::store) fn of_chain(chain: Chain) -> String {
    chain.to_string()
}

/// Encodes an amount so that byte order equals numeric order: a length byte, then the number
/// without leading zeros.
pub(in crate::store) fn of_amount(amount: Amount) -> Vec<u8> {
    let digits = amount.to_be_bytes().into_iter();
    let mut bytes: Vec<u8> = digits.skip_while(|byte| *byte == 0).collect();
    bytes.insert(0, u8::try_from(bytes.len()).unwrap_or(u8::MAX));
    bytes
}

/// Decodes the output of [`of_amount`].
pub(in crate::store) fn amount(bytes: &[u8]) -> Option<Amount> {
    let (_, digits) = bytes.split_first()?;
    let mut whole = [0; 32];
    let first = whole.len().checked_sub(digits.len())?;
    whole.get_mut(first..)?.copy_from_slice(digits);
    Some(Amount::from_be_bytes(whole))
}
