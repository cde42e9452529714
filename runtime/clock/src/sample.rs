//! A sample of the host's clocks, before any validation.
//!
//! An administrator can set the wall clock but not the boot clock, so comparing two samples of one
//! boot shows whether the wall clock was set.

/// A simultaneous sample of the wall clock and the boot clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClockSample {
    /// The host's wall clock, in Unix milliseconds.
    pub wall_ms: u64,
    /// Milliseconds since the kernel started, suspended time included.
    pub boot_ms: u64,
    /// The id of the boot that `boot_ms` counts from.
    pub boot: [u8; 16],
}

impl ClockSample {
    /// Creates a sample from values. [`Self::take`] reads the system clocks.
    #[must_use]
    pub const fn new(wall_ms: u64, boot_ms: u64, boot: [u8; 16]) -> Self {
        Self { wall_ms, boot_ms, boot }
    }
}
