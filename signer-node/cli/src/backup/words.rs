//! Encodes parts of a recovery key as words that can be printed, read aloud and retyped.
//!
//! A part is 45 bytes. With a 36-bit checksum it becomes 36 words of the English BIP 39 list, whose
//! words differ in their first four letters. One wrong word or two swapped neighbours can be
//! located, not just detected: among all texts that close to the input, only the correct one has a
//! valid checksum. The bytes also identify parts of different keys and duplicates (see
//! [`quorate_core::backup::RecoveryPart`]).

use bip39::Language;
use quorate_core::backup::{PART_BYTES, PartsError, RecoveryPart};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use super::typed_words::{self, NumberingError};

/// The number of words in a part.
pub const WORDS: usize = 36;
/// The number of bits that a word encodes.
const BITS: usize = 11;
/// The length of the checksum in bytes; only the upper half of the last byte counts.
const CHECK_BYTES: usize = 5;

/// An error in reconstructing a recovery key from printed parts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PartProblem {
    /// A word is not on the list.
    #[error("word {at} ({word:?}) is not on the list; nearest: {nearest}")]
    NotAWord {
        /// The word's position, from 1.
        at: usize,
        /// The word as typed.
        word: String,
        /// The most similar word on the list.
        nearest: &'static str,
    },
    /// The numbers that were typed with the words are faulty.
    #[error(transparent)]
    Numbering(#[from] NumberingError),
    /// Too few or too many words.
    #[error("a part has {WORDS} words, but {0} were given")]
    Count(usize),
    /// One word was replaced by another word on the list.
    #[error("word {at} is wrong; it should be {right:?}")]
    OneWrong {
        /// The word's position, from 1.
        at: usize,
        /// The correct word.
        right: &'static str,
    },
    /// Two neighbouring words are swapped.
    #[error("word {0} and the next word are swapped")]
    Exchanged(usize),
    /// The checksum fails and no single correction fixes it.
    #[error("checksum mismatch: at least two words are wrong")]
    Wrong,
    /// The checksum is valid, but the bytes are not a known kind of part.
    #[error("the checksum is valid, but the words are not a part of a recovery key: {0}")]
    Foreign(String),
    /// The parts do not belong together, or are too few.
    #[error(transparent)]
    Parts(#[from] PartsError),
}

/// Encodes a part as words. The result is secret.
#[must_use]
pub fn print(part: &RecoveryPart) -> Zeroizing<Vec<String>> {
    let bytes = part.dangerous_to_bytes();
    let list = Language::English.word_list();
    let numbers = numbers(&bytes);
    Zeroizing::new(
        numbers
            .iter()
            .filter_map(|number| list.get(usize::from(*number)))
            .map(|word| (*word).to_owned())
            .collect(),
    )
}

/// Renders a printable page that [`read`] accepts unchanged. The result is secret.
#[must_use]
pub fn page(heading: &str, part: &RecoveryPart) -> Zeroizing<String> {
    let mut page = Zeroizing::new(format!("{heading}\n\nwords:\n"));
    for (at, word) in (1_usize..).zip(print(part).iter()) {
        let end = if at % 6 == 0 { "\n" } else { "  " };
        page.push_str(&format!("{at:>2} {word:<8}{end}"));
    }
    page
}

/// Splits the part's bytes and checksum into 11-bit word indexes.
fn numbers(bytes: &[u8]) -> Zeroizing<Vec<u16>> {
    let check = check(bytes);
    let all = bytes.iter().chain(&check).copied();
    let bits = all.flat_map(|byte| (0..8).rev().map(move |bit| byte >> bit & 1));

    let mut out = Zeroizing::new(Vec::with_capacity(WORDS));
    let mut number = 0_u16;
    for (at, bit) in bits.take(WORDS.saturating_mul(BITS)).enumerate() {
        number = number << 1 | u16::from(bit);
        if at % BITS == BITS - 1 {
            out.push(number);
            number = 0;
        }
    }
    out
}

fn check(bytes: &[u8]) -> [u8; CHECK_BYTES] {
    let mut hash = Sha256::new();
    hash.update(b"quorate/part-words/v1\n");
    hash.update(bytes);
    let digest: [u8; 32] = hash.finalize().into();
    let [a, b, c, d, e, ..] = digest;
    [a, b, c, d, e & 0xf0]
}

/// Decodes word indexes to bytes, if the checksum is valid.
fn bytes_of(numbers: &[u16]) -> Option<Zeroizing<Vec<u8>>> {
    let bits =
        numbers.iter().flat_map(|number| (0..BITS).rev().map(move |bit| (number >> bit & 1) as u8));

    let mut bytes = Zeroizing::new(Vec::with_capacity(PART_BYTES.saturating_add(CHECK_BYTES)));
    let mut byte = 0_u8;
    let mut filled = 0_u8;
    for bit in bits {
        byte = byte << 1 | bit;
        filled = filled.saturating_add(1);
        if filled == 8 {
            bytes.push(byte);
            byte = 0;
            filled = 0;
        }
    }

    // Of the 396 bits four remain: the upper half of the checksum's last byte.
    bytes.push(byte << 4);
    let (part, found) = bytes.split_at_checked(PART_BYTES)?;
    (found == check(part)).then(|| Zeroizing::new(part.to_vec()))
}

/// Parses a part from its words, as [`typed_words`] reads them, or from a whole printed page.
///
/// # Errors
/// [`PartProblem`], which names the wrong word where possible.
pub fn read(text: &str) -> Result<RecoveryPart, PartProblem> {
    let typed = typed_words::split(text, WORDS)?;
    if typed.len() != WORDS {
        return Err(PartProblem::Count(typed.len()));
    }

    let mut numbers = Zeroizing::new(Vec::with_capacity(WORDS));
    for (at, word) in (1_usize..).zip(&typed) {
        let (number, _) = typed_words::look_up(word).ok_or_else(|| PartProblem::NotAWord {
            at,
            word: word.to_string(),
            nearest: nearest(word),
        })?;
        numbers.push(number);
    }

    let bytes = bytes_of(&numbers).ok_or_else(|| diagnose(&numbers))?;
    RecoveryPart::dangerous_from_bytes(&bytes).map_err(|e| PartProblem::Foreign(e.to_string()))
}

/// Locates the error by trying every single-word change and every swap of neighbours.
fn diagnose(numbers: &[u16]) -> PartProblem {
    let mut tried = Zeroizing::new(numbers.to_vec());
    for at in 1..tried.len() {
        tried.swap(at.saturating_sub(1), at);
        if bytes_of(&tried).is_some() {
            return PartProblem::Exchanged(at);
        }
        tried.swap(at.saturating_sub(1), at);
    }

    for (at, original) in numbers.iter().enumerate() {
        for (number, word) in (0_u16..).zip(Language::English.word_list()) {
            if let Some(slot) = tried.get_mut(at) {
                *slot = number;
            }
            if bytes_of(&tried).is_some() {
                return PartProblem::OneWrong { at: at.saturating_add(1), right: word };
            }
        }
        if let Some(slot) = tried.get_mut(at) {
            *slot = *original;
        }
    }
    PartProblem::Wrong
}

/// The word of the list with the smallest edit distance.
fn nearest(word: &str) -> &'static str {
    let list = Language::English.word_list();
    list.iter().min_by_key(|known| strsim::levenshtein(word, known)).copied().unwrap_or("")
}

#[cfg(test)]
mod tests {
    use quorate_core::{
        backup::{join, split},
        id::Params,
        identity::ExchangeKey,
    };
    use rand_core::UnwrapErr;

    use super::*;

    fn parts(threshold: u16, count: u16) -> (ExchangeKey, Vec<RecoveryPart>) {
        let mut rng = UnwrapErr(getrandom::SysRng);
        let key = ExchangeKey::generate(&mut rng);
        let params = Params::new(threshold, count).expect("good numbers");
        let parts = split(&key, params, &mut rng);
        (key, parts)
    }

    fn refused(words: &[String]) -> PartProblem {
        read(&words.join(" ")).expect_err("it is not as printed")
    }

    #[test]
    fn printed_parts_reconstruct_the_key() {
        let (key, parts) = parts(2, 3);
        let page = |part: &RecoveryPart| {
            let mut text = String::from("Part 1, of the key abcd\nwords:\n");
            for (at, word) in (1..).zip(print(part).iter()) {
                text.push_str(&format!("{at:>2}. {}\n", word.to_uppercase()));
            }
            text
        };
        let short: String = print(&parts[2])
            .iter()
            .map(|word| word.chars().take(4).chain([' ']).collect::<String>())
            .collect();
        let read = [
            read(&page(&parts[0])).expect("as it was printed"),
            read(&short).expect("four letters are enough"),
        ];
        assert_eq!((read[0].index().get(), read[1].index().get()), (1, 3));
        assert_eq!(join(&read).expect("two are enough").public(), key.public());
    }

    #[test]
    fn numbered_words_are_read_by_their_numbers() {
        let (_, parts) = parts(2, 3);
        let words = print(&parts[0]);
        let line = |index: usize| format!("{} {}\n", index + 1, words[index]);

        let by_columns: String = (0..6).flat_map(|top| (top..WORDS).step_by(6)).map(line).collect();
        assert_eq!(*print(&read(&by_columns).expect("all words")), *words);

        for left_out in [0, 10, 35] {
            let text: String = (0..WORDS).filter(|index| *index != left_out).map(line).collect();
            let problem = read(&text).expect_err("a word is missing");
            assert_eq!(problem.to_string(), format!("word {} is missing", left_out + 1));
        }
    }

    /// Returns a different word from the list.
    fn another(word: &str) -> String {
        let other = if word == "ability" { "able" } else { "ability" };
        other.to_owned()
    }

    #[test]
    fn errors_in_a_part_are_located() {
        let (_, parts) = parts(2, 3);
        let good = print(&parts[0]);
        assert_eq!(refused(&good[1..]), PartProblem::Count(35));

        let mut typo = good.to_vec();
        typo[4] = "zoooo".to_owned();
        let PartProblem::NotAWord { at, nearest, .. } = refused(&typo) else {
            panic!("not on the list");
        };
        assert_eq!((at, nearest), (5, "zoo"));

        let mut other = good.to_vec();
        other[20] = another(&good[20]);
        let PartProblem::OneWrong { at, right } = refused(&other) else {
            panic!("one word is wrong");
        };
        assert_eq!((at, right), (21, good[20].as_str()));

        let at =
            (1..WORDS).find(|at| good[*at] != good[*at - 1]).expect("not all words are the same");
        let mut exchanged = good.to_vec();
        exchanged.swap(at, at - 1);
        assert_eq!(refused(&exchanged), PartProblem::Exchanged(at));

        let mut two = other.clone();
        two[3] = another(&good[3]);
        assert_eq!(refused(&two), PartProblem::Wrong);
    }

    #[test]
    fn mixed_or_too_few_parts_are_rejected() {
        let ((_, mine), (_, others)) = (parts(3, 5), parts(3, 5));
        let again = |part: &RecoveryPart| read(&print(part).join(" ")).expect("as printed");
        let mixed = [again(&mine[0]), again(&others[1]), again(&mine[2])];
        assert_eq!(join(&mixed).map(|_| ()), Err(PartsError::Mixed { index: 2 }));
        let few = [again(&mine[0]), again(&mine[0]), again(&mine[4])];
        assert_eq!(join(&few).map(|_| ()), Err(PartsError::TooFew { have: 2, need: 3 }));
    }
}
