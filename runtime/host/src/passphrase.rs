//! The bytes under which a passphrase file wraps a key.
//!
//! Stored keys depend on every detail, so this decoder stays as it was released. Every buffer is
//! allocated once: growing would leave copies in memory.

use std::mem;

use unicode_normalization::UnicodeNormalization as _;
use zeroize::Zeroizing;

/// The size limit of a passphrase that counts as typed. A larger file is used byte for byte.
const MAX_TYPED_PASSPHRASE: usize = 4096;

/// Decodes UTF-8, or UTF-16 of either byte order, and removes a byte-order mark. Returns `None` for
/// anything else.
fn decode(file: &[u8]) -> Option<String> {
    match file {
        [0xef, 0xbb, 0xbf, rest @ ..] => str::from_utf8(rest).ok().map(str::to_owned),
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        // Without a byte-order mark, UTF-16 of Latin text has a zero in every other byte.
        [1..=0xff, 0, ..] if every_other_is_zero(file, 1) => utf16(file, u16::from_le_bytes),
        [0, 1..=0xff, ..] if every_other_is_zero(file, 0) => utf16(file, u16::from_be_bytes),
        _ => str::from_utf8(file).ok().map(str::to_owned),
    }
}

fn every_other_is_zero(bytes: &[u8], from: usize) -> bool {
    bytes.iter().skip(from).step_by(2).all(|byte| *byte == 0)
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (pairs, []) = bytes.as_chunks::<2>() else { return None };
    let mut text = Zeroizing::new(String::with_capacity(pairs.len().saturating_mul(3)));
    for c in char::decode_utf16(pairs.iter().copied().map(unit)) {
        text.push(c.ok()?);
    }
    Some(mem::take(&mut *text))
}

/// Returns the form of a passphrase file under which new keys are wrapped: UTF-8 in NFC, without
/// carriage returns and trailing white space. A file that is not typed text keeps its bytes.
#[must_use]
pub fn canonical_passphrase(file: &[u8]) -> Zeroizing<Vec<u8>> {
    if file.len() <= MAX_TYPED_PASSPHRASE
        && let Some(text) = decode(file).map(Zeroizing::new)
    {
        let [composed, _decomposed] = normalise(&text);
        return Zeroizing::new(composed.as_bytes().to_vec());
    }
    Zeroizing::new(file.trim_ascii_end().to_vec())
}

/// Lists the forms under which a key may have been wrapped for the passphrase in a file: at most
/// ten, the file's own bytes first.
///
/// Released builds wrapped under the bytes of the file, so the list includes what Windows editors
/// and shells write for the same text.
#[must_use]
pub fn passphrase_forms(file: &[u8]) -> Vec<Zeroizing<Vec<u8>>> {
    let mut forms = vec![Zeroizing::new(file.trim_ascii_end().to_vec())];
    if file.len() > MAX_TYPED_PASSPHRASE {
        return forms;
    }

    let latin1 = || collect(file.len(), file.iter().copied().map(char::from));
    let text = decode(file).map_or_else(latin1, Zeroizing::new);
    let [composed, decomposed] = normalise(&text);
    let mut add = |bytes: &mut dyn Iterator<Item = u8>| {
        let mut form = Zeroizing::new(Vec::with_capacity(MAX_TYPED_PASSPHRASE * 16));
        form.extend(bytes);
        let length = form.trim_ascii_end().len();
        form.truncate(length);
        // Both sides come from the same file, so the comparison's timing reveals no other secret.
        if !forms.contains(&form) {
            forms.push(form);
        }
    };

    // Add UTF-8, without and then with a byte-order mark.
    for text in [composed.as_str(), decomposed.as_str(), text.as_str()] {
        add(&mut text.bytes());
    }
    for text in [composed.as_str(), decomposed.as_str()] {
        add(&mut "\u{feff}".bytes().chain(text.bytes()));
    }

    // Add UTF-16LE with a byte-order mark. Trimming bytes does not remove its line ends.
    for line_end in ["\r\n", "\n", ""] {
        let units =
            ["\u{feff}", composed.as_str(), line_end].into_iter().flat_map(str::encode_utf16);
        add(&mut units.flat_map(u16::to_le_bytes));
    }

    // Add Latin-1, if it can represent the text.
    if composed.chars().all(|c| u8::try_from(c).is_ok()) {
        add(&mut composed.chars().filter_map(|c| u8::try_from(c).ok()));
    }
    forms
}

/// Returns a passphrase in NFC and in NFD, without carriage returns and trailing white space.
fn normalise(text: &str) -> [Zeroizing<String>; 2] {
    let typed = || text.trim_ascii_end().chars().filter(|c| *c != '\r');
    [collect(text.len(), typed().nfc()), collect(text.len(), typed().nfd())]
}

/// Collects a secret text that was made from `length` bytes. Neither normalisation nor decoding
/// more than triples them.
fn collect(length: usize, chars: impl Iterator<Item = char>) -> Zeroizing<String> {
    let mut text = Zeroizing::new(String::with_capacity(length.saturating_mul(3)));
    text.extend(chars);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const COMPOSED: &str = "p\u{e4}ss word";

    fn wide(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    /// The files that releases could wrap a key under, and whose text still opens it.
    fn windows_and_mac_files() -> Vec<Vec<u8>> {
        vec![
            format!("{COMPOSED}\n").into(),
            "pa\u{308}ss word\n".into(),
            "\u{feff}pa\u{308}ss word\n".into(),
            format!("\u{feff}{COMPOSED}\r\n").into(),
            wide(&format!("\u{feff}{COMPOSED}\r\n"), u16::to_le_bytes),
            wide(&format!("\u{feff}{COMPOSED}"), u16::to_le_bytes),
        ]
    }

    #[test]
    fn every_encoding_of_a_passphrase_has_one_canonical_form() {
        let mut files = windows_and_mac_files();
        files.push(wide("\u{feff}pa\u{308}ss word \r\n", u16::to_be_bytes));
        files.push(wide(COMPOSED, u16::to_le_bytes));
        for file in files {
            assert_eq!(*canonical_passphrase(&file), COMPOSED.as_bytes(), "{file:?}");
            assert!(passphrase_forms(&file).contains(&canonical_passphrase(&file)), "{file:?}");
        }
    }

    #[test]
    fn any_encoding_of_a_passphrase_gives_the_bytes_that_a_release_used() {
        let mut files = windows_and_mac_files();
        files.push(b"p\xe4ss word\r\n".into());
        for typed in &files {
            let forms = passphrase_forms(typed);
            assert_eq!(*forms[0], typed.trim_ascii_end());
            for original in &files {
                let used = original.trim_ascii_end();
                assert!(forms.iter().any(|form| **form == used), "{typed:?} for {original:?}");
            }
        }
    }

    #[test]
    fn a_file_that_is_not_typed_text_keeps_its_bytes() {
        let long = "a\u{308}\r".repeat(MAX_TYPED_PASSPHRASE) + "end";
        for file in [b"\x80\xff\r\x01", long.as_bytes()] {
            assert_eq!(*canonical_passphrase(file), file);
        }
        assert_eq!(passphrase_forms(long.as_bytes()).len(), 1);
    }
}
