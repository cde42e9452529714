//! What is stored of the time, and its one encoding.

use super::Reading;

/// The last believed time; stored, so that a restart cannot forget it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Mark {
    /// The believed wall time, unix milliseconds.
    pub wall_ms: u64,
    /// Witnessed time, milliseconds on the same scale.
    pub witnessed_ms: u64,
    /// Boot clock at that moment.
    pub boot_ms: u64,
    /// Which start of the kernel.
    pub boot: [u8; 16],
    /// The time that had come for sure, unix milliseconds; at most `wall_ms`.
    pub certain_ms: u64,
    /// Since when the wall clock has kept step with the boot clock, on the boot clock.
    pub steady_ms: u64,
    /// When the operator last settled the time under this start of the kernel, on the boot clock; zero for never.
    pub settled_ms: u64,
    /// What was forgotten and seems not to have ended since the time was settled.
    pub forgotten: Forgotten,
}

/// Requests that had ended by a clock that an operator has put back since. What was known about them is gone, such as that they were
/// withdrawn, so they stay ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Forgotten {
    /// They were made up to this moment, unix milliseconds.
    pub made_ms: u64,
    /// They end up to this one.
    pub ended_ms: u64,
}

impl Forgotten {
    /// No request.
    pub(super) const NOTHING: Self = Self { made_ms: 0, ended_ms: 0 };

    /// Whether a request with these times may be one of them.
    #[must_use]
    pub const fn may_have(&self, made_ms: u64, ends_ms: u64) -> bool {
        made_ms <= self.made_ms && ends_ms <= self.ended_ms
    }
}

/// The bytes are no mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed clock mark")]
pub struct MalformedMark;

impl Mark {
    /// The mark of a first reading, which is certain for want of anything else.
    pub(super) const fn new(reading: Reading) -> Self {
        Self::plain(reading.wall_ms, reading.wall_ms, reading.boot_ms, reading.boot)
    }

    /// What earlier builds stored. They knew of nothing that is certain beyond witnessed time.
    const fn plain(wall_ms: u64, witnessed_ms: u64, boot_ms: u64, boot: [u8; 16]) -> Self {
        let certain_ms = if witnessed_ms < wall_ms { witnessed_ms } else { wall_ms };
        Self {
            wall_ms,
            witnessed_ms,
            boot_ms,
            boot,
            certain_ms,
            steady_ms: boot_ms,
            settled_ms: 0,
            forgotten: Forgotten::NOTHING,
        }
    }

    /// Encodes it: three numbers and the start of the kernel, and five numbers more where they do not follow from these.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(80);
        for number in [self.wall_ms, self.witnessed_ms, self.boot_ms] {
            bytes.extend_from_slice(&number.to_be_bytes());
        }
        bytes.extend_from_slice(&self.boot);
        if *self == Self::plain(self.wall_ms, self.witnessed_ms, self.boot_ms, self.boot) {
            return bytes;
        }
        for number in [
            self.certain_ms,
            self.steady_ms,
            self.settled_ms,
            self.forgotten.made_ms,
            self.forgotten.ended_ms,
        ] {
            bytes.extend_from_slice(&number.to_be_bytes());
        }
        bytes
    }

    /// Decodes it; total on any bytes.
    ///
    /// # Errors
    /// [`MalformedMark`] for bytes that are not exactly one encoding.
    pub fn decode(bytes: &[u8]) -> Result<Self, MalformedMark> {
        let mut rest = bytes;
        let (wall_ms, witnessed_ms) = (number(&mut rest)?, number(&mut rest)?);
        let (boot_ms, boot) = (number(&mut rest)?, array(&mut rest)?);
        let plain = Self::plain(wall_ms, witnessed_ms, boot_ms, boot);
        if rest.is_empty() {
            return Ok(plain);
        }
        let mark = Self {
            certain_ms: number(&mut rest)?,
            steady_ms: number(&mut rest)?,
            settled_ms: number(&mut rest)?,
            forgotten: Forgotten { made_ms: number(&mut rest)?, ended_ms: number(&mut rest)? },
            ..plain
        };
        if rest.is_empty() && mark != plain && mark.certain_ms <= wall_ms {
            Ok(mark)
        } else {
            Err(MalformedMark)
        }
    }
}

fn array<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N], MalformedMark> {
    let (first, others) = rest.split_first_chunk().ok_or(MalformedMark)?;
    *rest = others;
    Ok(*first)
}

fn number(rest: &mut &[u8]) -> Result<u64, MalformedMark> {
    array(rest).map(u64::from_be_bytes)
}
