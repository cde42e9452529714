//! The subset of CBOR (RFC 8949) that Uniform Resources use for their framing.

/// The major type of an unsigned integer, in the three high bits of an item's first byte.
pub(super) const UNSIGNED: u8 = 0x00;
/// The major type of a byte string.
const BYTES: u8 = 0x40;
/// The major type of an array.
pub(super) const ARRAY: u8 = 0x80;

/// Encodes a byte string, with its length in the shortest form.
pub(super) fn encode_bytes(bytes: &[u8]) -> Vec<u8> {
    let length = bytes.len();
    let head = match (u8::try_from(length), u16::try_from(length), u32::try_from(length)) {
        (Ok(length @ ..24), ..) => vec![BYTES | length],
        (Ok(length), ..) => vec![BYTES | 24, length],
        (_, Ok(length), _) => [&[BYTES | 25][..], &length.to_be_bytes()].concat(),
        (.., Ok(length)) => [&[BYTES | 26][..], &length.to_be_bytes()].concat(),
        _ => [&[BYTES | 27][..], &length.to_be_bytes()].concat(),
    };
    [&head, bytes].concat()
}

/// Decodes an input that is exactly one byte string.
pub(super) fn decode_bytes(mut input: &[u8]) -> Option<&[u8]> {
    (take_head(&mut input, BYTES)? == input.len()).then_some(input)
}

/// Consumes the head of an item of this major type, and returns its value or length. Arguments of
/// more than 32 bits and indefinite lengths are refused.
pub(super) fn take_head(input: &mut &[u8], major: u8) -> Option<usize> {
    let first = *input.split_off_first()?;
    if first & 0xe0 != major {
        return None;
    }
    let size = match first & 0x1f {
        value @ ..24 => return Some(value.into()),
        24 => 1,
        25 => 2,
        26 => 4,
        _ => return None,
    };
    let argument = input.split_off(..size)?;
    Some(argument.iter().fold(0, |value, byte| value << 8 | usize::from(*byte)))
}
