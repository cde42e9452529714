//! Reads words of the English BIP 39 list as people type them from paper or steel.

use bip39::Language;
use zeroize::Zeroizing;

/// The number of letters that identify a word of the list.
const SIGNIFICANT_LETTERS: usize = 4;

/// A fault in the numbers that were typed with the words.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NumberingError {
    /// No word has this number.
    #[error("word {0} is missing")]
    Missing(usize),
    /// Several words have this number.
    #[error("two words have the number {0}")]
    Repeated(usize),
    /// The numbers contradict the typed order, and do not give another.
    #[error("the numbers are out of order, and not every word has one")]
    Partial,
}

#[derive(Clone, Copy)]
enum Token<'a> {
    Number(usize),
    Word(&'a str),
}

/// Returns the words of a text in lower case, without punctuation and without a heading that ends
/// in `words`. The result is secret.
///
/// If every word has a number, the numbers give the order, and must reach `min_count`.
///
/// # Errors
/// [`NumberingError`], which shows no word.
pub fn split(text: &str, min_count: usize) -> Result<Vec<Zeroizing<String>>, NumberingError> {
    let tokens = tokens(text);
    let mut words = Vec::new();
    let mut numbered = Vec::new();
    let mut numbers = Vec::new();
    let mut is_ascending = true;
    let mut previous = None;
    for token in tokens {
        match token {
            Token::Number(number) => numbers.push(number),
            Token::Word(word) => {
                words.push(word);
                is_ascending = numbers.is_sorted();
                if let Some(Token::Number(number)) = previous {
                    numbered.push((number, word));
                }
            }
        }
        previous = Some(token);
    }

    if !words.is_empty() && numbered.len() == words.len() {
        words = order_by_number(numbered, min_count)?;
    } else if !is_ascending {
        return Err(NumberingError::Partial);
    }
    Ok(words.into_iter().map(|word| Zeroizing::new(word.to_lowercase())).collect())
}

/// Splits the text after its heading, with each number before its word.
fn tokens(text: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    for run in text.split(|c: char| !c.is_alphanumeric()) {
        let word = run.trim_start_matches(|c: char| c.is_ascii_digit());
        if let Some(Ok(number)) = run.strip_suffix(word).map(str::parse) {
            tokens.push(Token::Number(number));
        }
        // No word of the list ends like this.
        if Zeroizing::new(word.to_lowercase()).ends_with("words") {
            tokens.clear();
        } else if !word.is_empty() {
            tokens.push(Token::Word(word));
        }
    }

    let has_numbers_last =
        tokens.chunks(2).all(|pair| matches!(pair, [Token::Word(_), Token::Number(_)]));
    if has_numbers_last {
        tokens.reverse();
    }
    tokens
}

fn order_by_number(
    mut numbered: Vec<(usize, &str)>,
    min_count: usize,
) -> Result<Vec<&str>, NumberingError> {
    numbered.sort_by_key(|(number, _)| *number);
    // Programs often count from 0.
    let first = usize::from(!matches!(numbered.first(), Some((0, _))));

    for expected in (first..).take(numbered.len().max(min_count)) {
        match numbered.iter().filter(|(number, _)| *number == expected).count() {
            0 => return Err(NumberingError::Missing(expected)),
            1 => {}
            _ => return Err(NumberingError::Repeated(expected)),
        }
    }
    Ok(numbered.into_iter().map(|(_, word)| word).collect())
}

/// Finds a word of the list, given in full or by at least its first four letters. Returns its
/// index and its full form.
#[must_use]
pub fn look_up(typed: &str) -> Option<(u16, &'static str)> {
    let is_match =
        |word: &str| word == typed || typed.len() >= SIGNIFICANT_LETTERS && word.starts_with(typed);
    (0..).zip(Language::English.word_list().iter().copied()).find(|(_, word)| is_match(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<String, NumberingError> {
        let words = split(text, 4)?;
        Ok(Vec::from_iter(words.iter().map(|word| word.as_str())).join(" "))
    }

    #[test]
    fn every_layout_gives_the_same_words() {
        for text in [
            "legal winner thank year",
            "Legal, WINNER,\u{a0}thank;year \r\n",
            "1. legal\r\n2. winner\r\n3. thank\r\n4. year\r\n",
            "01) legal\t03) thank\n02) winner\t04) year",
            "1legal 3thank 2winner 4year",
            "legal (1) thank (3) winner (2) year (4)",
            "0 legal 1 winner 2 thank 3 year",
            "1 legal winner\n3 thank year",
            "1 2\nlegal winner\n3 4\nthank year",
            "My 4 Words:\n4 year 3 thank 2 winner 1 legal 5 6",
            "legal winner thank year\n2026-01-05",
        ] {
            assert_eq!(read(text).as_deref(), Ok("legal winner thank year"), "{text}");
        }
    }

    #[test]
    fn faults_in_the_numbers_are_named() {
        for (text, error) in [
            ("2 winner 3 thank 4 year", NumberingError::Missing(1)),
            ("1 legal 2 3 thank 4 year", NumberingError::Missing(2)),
            ("1 legal 2 winner 3 thank", NumberingError::Missing(4)),
            ("1 legal 2 winner 3 thank 44 year", NumberingError::Missing(4)),
            ("1 legal 2 winner 2 thank 4 year", NumberingError::Repeated(2)),
            ("1 legal 3 thank 2 winner year", NumberingError::Partial),
        ] {
            assert_eq!(read(text), Err(error), "{text}");
        }
    }

    #[test]
    fn four_letters_identify_every_word() {
        for (index, word) in (0..).zip(Language::English.word_list()) {
            assert_eq!(look_up(word), Some((index, *word)));
            assert_eq!(look_up(word.get(..4).unwrap_or(word)), Some((index, *word)));
        }
        assert_eq!(look_up("aba"), None);
        assert_eq!(look_up("abandoned"), None);
    }
}
