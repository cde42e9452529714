//! QR frames and their CBOR, for [`crate::fuzzing`].
#![doc(hidden)]

use super::{
    cbor,
    frames::{self, Redundancy, ResourceType},
};
use crate::fail::Fail;

#[must_use]
pub fn encode_cbor_bytes(bytes: &[u8]) -> Vec<u8> {
    cbor::encode_bytes(bytes)
}

#[must_use]
pub fn decode_cbor_bytes(input: &[u8]) -> Option<&[u8]> {
    cbor::decode_bytes(input)
}

/// Returns the sequence number and the number of fragments in a frame's CBOR.
#[must_use]
pub fn frame_numbers(mut body: &[u8]) -> Option<(usize, usize)> {
    cbor::take_head(&mut body, cbor::ARRAY)?;
    let sequence = cbor::take_head(&mut body, cbor::UNSIGNED)?;
    Some((sequence, cbor::take_head(&mut body, cbor::UNSIGNED)?))
}

/// Encodes a state file as frames.
pub fn encode_frames(file: &[u8], fragment: u16, is_redundant: bool) -> Result<Vec<String>, Fail> {
    let redundancy = if is_redundant { Redundancy::Double } else { Redundancy::None };
    frames::encode(ResourceType::State, file, fragment, redundancy)
}

/// Reassembles a file. `report` gets the numbers of known and of all fragments.
pub fn read_frames(scan: &[u8], report: fn(usize, usize)) -> Result<Vec<u8>, Fail> {
    frames::read(scan, report).map(|resource| resource.file)
}
