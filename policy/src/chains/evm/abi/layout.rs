//! Checks that ABI-encoded data has the canonical layout, in one pass and without allocating values.
//!
//! In that layout each dynamic value starts where the previous one ends, so every byte belongs to
//! exactly one value.
//!
//! A tuple or array starts with its *head*, which holds each static value and the offset of each
//! dynamic one. The dynamic values follow the head.

use core::iter::repeat_n;

use alloy_dyn_abi::DynSolType;

use super::AbiError;
use crate::chains::calls::signature::{MAX_TYPE_DEPTH, MAX_TYPE_SIZE};

const WORD: usize = 32;

pub(super) fn check(types: &[DynSolType], data: &[u8]) -> Result<(), AbiError> {
    let members = Shape::of_all(types, 0)?;
    let end = Data(data).sequence(members.iter(), head_len(&members), 0)?;
    match data.len().saturating_sub(end) {
        0 => Ok(()),
        len => Err(AbiError::TrailingBytes { len }),
    }
}

/// A type with the sizes that are needed for each of its values.
struct Shape {
    encoding: Encoding,
    /// The length of a value, unless the type is dynamic.
    fixed_len: Option<usize>,
    /// The number of values, with fixed-size arrays expanded. alloy allocates that many for each
    /// value of the type, even for an empty array.
    size: usize,
}

enum Encoding {
    Address,
    Array(Box<Shape>, Option<usize>),
    Bool,
    Bytes { is_text: bool },
    FixedBytes { len: usize },
    Integer { padding: usize, is_signed: bool },
    Tuple(Vec<Shape>),
}

impl Shape {
    fn of_all(types: &[DynSolType], depth: usize) -> Result<Vec<Self>, AbiError> {
        let all = types.iter().map(|kind| Self::of(kind, depth)).collect::<Result<Vec<_>, _>>()?;
        if total_size(&all) > MAX_TYPE_SIZE { Err(AbiError::UnsupportedType) } else { Ok(all) }
    }

    fn of(kind: &DynSolType, depth: usize) -> Result<Self, AbiError> {
        let below = depth.saturating_add(1);
        let word = |encoding| Self { encoding, fixed_len: Some(WORD), size: 1 };
        let bytes =
            |is_text| Self { encoding: Encoding::Bytes { is_text }, fixed_len: None, size: 1 };
        let array = |element, len: Option<usize>| {
            let element = Self::of(element, below)?;
            let size = element.size.saturating_mul(len.unwrap_or(1));
            let fixed_len = element.fixed_len.zip(len).map(|(each, len)| each.saturating_mul(len));
            Ok(Self { encoding: Encoding::Array(Box::new(element), len), fixed_len, size })
        };

        Ok(match kind {
            _ if depth > MAX_TYPE_DEPTH => return Err(AbiError::UnsupportedType),
            DynSolType::Address => word(Encoding::Address),
            DynSolType::Bool => word(Encoding::Bool),
            DynSolType::Bytes => bytes(false),
            DynSolType::String => bytes(true),
            DynSolType::FixedBytes(len @ 1..=WORD) => word(Encoding::FixedBytes { len: *len }),
            DynSolType::Int(bits @ 8..=256) | DynSolType::Uint(bits @ 8..=256)
                if bits.is_multiple_of(8) =>
            {
                let is_signed = matches!(kind, DynSolType::Int(_));
                word(Encoding::Integer { padding: WORD.saturating_sub(bits / 8), is_signed })
            }
            DynSolType::Array(element) => array(element, None)?,
            DynSolType::FixedArray(element, len @ 1..) => array(element, Some(*len))?,
            DynSolType::Tuple(members) if !members.is_empty() => {
                let members = Self::of_all(members, below)?;
                let is_static = members.iter().all(|member| member.fixed_len.is_some());
                let fixed_len = is_static.then(|| head_len(&members));
                let size = total_size(&members);
                Self { encoding: Encoding::Tuple(members), fixed_len, size }
            }
            _ => return Err(AbiError::UnsupportedType),
        })
    }

    /// The space that a value takes in the head of its sequence: itself, or its offset.
    fn head_len(&self) -> usize {
        self.fixed_len.unwrap_or(WORD)
    }
}

fn head_len(members: &[Shape]) -> usize {
    members.iter().map(Shape::head_len).fold(0, usize::saturating_add)
}

fn total_size(members: &[Shape]) -> usize {
    members.iter().map(|member| member.size).fold(0, usize::saturating_add)
}

#[derive(Clone, Copy)]
struct Data<'d>(&'d [u8]);

impl<'d> Data<'d> {
    fn bytes(self, at: usize, len: usize) -> Option<&'d [u8]> {
        self.0.get(at..)?.get(..len)
    }

    fn word(self, at: usize) -> Result<&'d [u8; WORD], AbiError> {
        self.0.get(at..).and_then(<[u8]>::first_chunk).ok_or(AbiError::Truncated { at })
    }

    /// Reads an offset or a length. A number that is too large saturates.
    fn number(self, at: usize) -> Result<usize, AbiError> {
        let append = |sum: usize, byte: &u8| sum.saturating_mul(256).saturating_add((*byte).into());
        Ok(self.word(at)?.iter().fold(0, append))
    }

    /// Checks the members of a tuple or array that starts at `start`, and returns its end.
    fn sequence<'s>(
        self,
        members: impl Iterator<Item = &'s Shape>,
        head_len: usize,
        start: usize,
    ) -> Result<usize, AbiError> {
        let mut at = start;
        let mut end = start.saturating_add(head_len);
        for member in members {
            if member.fixed_len.is_some() {
                at = self.value(member, at)?;
                continue;
            }
            end = match start.saturating_add(self.number(at)?) {
                target if target >= self.0.len() => return Err(AbiError::OffsetOutside { at }),
                target if target < end => return Err(AbiError::OffsetOverlaps { at }),
                target if target > end => return Err(AbiError::OffsetGap { at }),
                target => self.value(member, target)?,
            };
            at = at.saturating_add(WORD);
        }
        Ok(end)
    }

    /// Checks the value that starts at `at`, and returns its end.
    fn value(self, shape: &Shape, at: usize) -> Result<usize, AbiError> {
        let next = at.saturating_add(WORD);
        let padded =
            |is_clean: bool| if is_clean { Ok(next) } else { Err(AbiError::DirtyPadding { at }) };

        match &shape.encoding {
            Encoding::Address if self.word(at)?.starts_with(&[0; 12]) => Ok(next),
            Encoding::Address => Err(AbiError::DirtyAddress { at }),
            Encoding::Bool => padded(self.number(at)? <= 1),
            Encoding::FixedBytes { len } => padded(self.word(at)?.iter().skip(*len).all(is_zero)),
            Encoding::Integer { padding, is_signed } => {
                let word = self.word(at)?;
                let is_negative = *is_signed && word.get(*padding).is_some_and(|top| *top >= 0x80);
                let fill = if is_negative { 0xff } else { 0 };
                padded(word.iter().take(*padding).all(|byte| *byte == fill))
            }
            Encoding::Bytes { is_text } => {
                let len = self.number(at)?;
                let content = self.bytes(next, len).ok_or(AbiError::LengthOutside { at })?;
                let content_end = next.saturating_add(len);
                let end = next.saturating_add(len.next_multiple_of(WORD));
                let padding = self.0.get(content_end..end).ok_or(AbiError::Truncated { at })?;
                if !padding.iter().all(is_zero) {
                    return Err(AbiError::DirtyPadding { at: content_end });
                }
                if *is_text && str::from_utf8(content).is_err() {
                    return Err(AbiError::NotUtf8 { at });
                }
                Ok(end)
            }
            Encoding::Array(element, Some(len)) => {
                let head_len = element.head_len().saturating_mul(*len);
                self.sequence(repeat_n(&**element, *len), head_len, at)
            }
            Encoding::Array(element, None) => {
                let len = self.number(at)?;
                let head_len = element.head_len().saturating_mul(len);
                self.bytes(next, head_len).ok_or(AbiError::LengthOutside { at })?;
                self.sequence(repeat_n(&**element, len), head_len, next)
            }
            Encoding::Tuple(members) => self.sequence(members.iter(), head_len(members), at),
        }
    }
}

const fn is_zero(byte: &u8) -> bool {
    *byte == 0
}
