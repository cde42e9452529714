//! QR frames, for [`crate::fuzzing`].
#![doc(hidden)]

use super::frames::{self, Redundancy, ResourceType};
use crate::fail::Fail;

/// Returns the sequence number and the number of fragments in a frame's CBOR.
#[must_use]
pub fn frame_numbers(body: &[u8]) -> Option<(u32, u32)> {
    let mut decoder = minicbor::Decoder::new(body);
    decoder.array().ok()?;
    Some((decoder.u32().ok()?, decoder.u32().ok()?))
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
