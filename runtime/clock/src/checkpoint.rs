//! The stored clock checkpoint and its canonical encoding.
//!
//! *Wall time* follows the host's clock, which can be set. The *boot clock* counts from the
//! kernel's start and cannot be set. *Witnessed time* advances only with the boot clock, and
//! measures delays. The *certain time* is a confirmed lower bound on the real time.

use super::ClockSample;

/// The clock checkpoint: the last trusted time, stored so that it survives a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClockCheckpoint {
    /// The trusted wall time, in Unix milliseconds.
    pub wall_ms: u64,
    /// Witnessed time, milliseconds on the same scale.
    pub witnessed_ms: u64,
    /// Boot clock at that moment.
    pub boot_ms: u64,
    /// The boot id.
    pub boot: [u8; 16],
    /// The certain time, in Unix milliseconds; at most `wall_ms`.
    pub certain_ms: u64,
    /// The boot time since which the wall clock has tracked the boot clock.
    pub steady_ms: u64,
    /// The boot time of the operator's last confirmation during this boot; zero if none.
    pub settled_ms: u64,
    /// Requests that were pruned but no longer appear expired since the operator's confirmation.
    pub forgotten: ExpiredRange,
}

/// The range of requests that had expired before an operator set the clock back. Their state, such
/// as cancellations, was pruned, so they stay expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExpiredRange {
    /// The latest creation time, in Unix milliseconds.
    pub made_ms: u64,
    /// The latest expiry time, in Unix milliseconds.
    pub ended_ms: u64,
}

impl ExpiredRange {
    /// The empty range.
    pub(super) const NOTHING: Self = Self { made_ms: 0, ended_ms: 0 };

    /// Returns whether a request with these creation and expiry times is in the range.
    #[must_use]
    pub const fn may_have(&self, made_ms: u64, ends_ms: u64) -> bool {
        made_ms <= self.made_ms && ends_ms <= self.ended_ms
    }
}

/// The error for bytes that are not a valid clock checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed clock checkpoint")]
pub struct MalformedMark;

impl ClockCheckpoint {
    /// Creates the checkpoint for a first sample, which is taken as certain because there is
    /// nothing to check it against.
    pub(super) const fn new(sample: ClockSample) -> Self {
        Self::short_form(sample.wall_ms, sample.wall_ms, sample.boot_ms, sample.boot)
    }

    /// Creates a checkpoint from the fields that earlier versions stored. Its certain time does not
    /// exceed witnessed time.
    const fn short_form(wall_ms: u64, witnessed_ms: u64, boot_ms: u64, boot: [u8; 16]) -> Self {
        let certain_ms = if witnessed_ms < wall_ms { witnessed_ms } else { wall_ms };
        Self {
            wall_ms,
            witnessed_ms,
            boot_ms,
            boot,
            certain_ms,
            steady_ms: boot_ms,
            settled_ms: 0,
            forgotten: ExpiredRange::NOTHING,
        }
    }

    /// Encodes three numbers and the boot id, followed by five more numbers unless they have their
    /// derived values.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(80);
        for number in [self.wall_ms, self.witnessed_ms, self.boot_ms] {
            bytes.extend_from_slice(&number.to_be_bytes());
        }
        bytes.extend_from_slice(&self.boot);

        if *self == Self::short_form(self.wall_ms, self.witnessed_ms, self.boot_ms, self.boot) {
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

    /// Decodes a checkpoint. Never panics.
    ///
    /// # Errors
    /// [`MalformedMark`] for bytes that are not exactly one encoding.
    pub fn decode(bytes: &[u8]) -> Result<Self, MalformedMark> {
        let mut rest = bytes;
        let wall_ms = number(&mut rest)?;
        let witnessed_ms = number(&mut rest)?;
        let boot_ms = number(&mut rest)?;
        let boot = array(&mut rest)?;
        let short_form = Self::short_form(wall_ms, witnessed_ms, boot_ms, boot);
        if rest.is_empty() {
            return Ok(short_form);
        }

        // Each checkpoint has one encoding, so the long form must differ from the short form.
        let checkpoint = Self {
            certain_ms: number(&mut rest)?,
            steady_ms: number(&mut rest)?,
            settled_ms: number(&mut rest)?,
            forgotten: ExpiredRange { made_ms: number(&mut rest)?, ended_ms: number(&mut rest)? },
            ..short_form
        };

        if rest.is_empty() && checkpoint != short_form && checkpoint.certain_ms <= wall_ms {
            Ok(checkpoint)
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
