//! Decodes text files as editors and shells save them.
//!
//! Secrets are decoded here too, so every buffer is allocated once: growing would leave copies in
//! memory.

use std::mem;

use encoding_rs::{DecoderResult, UTF_8};
use zeroize::Zeroizing;

/// The cause and the remedy if [`decode`] refuses a file.
pub const NOT_TEXT: &str = "neither UTF-8, nor UTF-16 with a byte-order mark; save it as UTF-8";

/// Decodes UTF-8, or UTF-16 with a byte-order mark, and removes the mark. Returns `None` for
/// anything else.
#[must_use]
pub fn decode(file: &[u8]) -> Option<String> {
    let mut decoder = UTF_8.new_decoder();
    let capacity = decoder.max_utf8_buffer_length_without_replacement(file.len())?;
    let mut text = Zeroizing::new(String::with_capacity(capacity));
    let (result, _) = decoder.decode_to_string_without_replacement(file, &mut text, true);
    // UTF-16 without a mark is valid UTF-8, but has zeros.
    (result == DecoderResult::InputEmpty && !text.contains('\0')).then(|| mem::take(&mut *text))
}

/// Converts a text file to plain UTF-8 and wipes the original. Any other file is returned
/// unchanged, for its parser to accept or refuse.
#[must_use]
pub fn to_utf8(file: Vec<u8>) -> Vec<u8> {
    let mut file = Zeroizing::new(file);
    decode(&file).map_or_else(|| mem::take(&mut *file), String::into_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf_16_needs_its_byte_order_mark() {
        for file in [
            &b"a\xc3\xa4"[..],
            b"\xef\xbb\xbfa\xc3\xa4",
            b"\xff\xfea\0\xe4\0",
            b"\xfe\xff\0a\0\xe4",
        ] {
            assert_eq!(decode(file).as_deref(), Some("a\u{e4}"), "{file:?}");
        }
        for file in [&b"a\0b\0"[..], b"\0a\0b", b"a\xe4", b"\xff\xfe\x01"] {
            assert_eq!(decode(file), None, "{file:?}");
            assert_eq!(to_utf8(file.into()), file);
        }
    }
}
