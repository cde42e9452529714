//! Why a device gave nothing.

use core::fmt;

/// What kind of failure it is, in few enough words for the label of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Cause {
    /// The token is in no slot.
    Absent,
    /// The device does not let this caller in.
    Denied,
    /// Anything else that the device says.
    Failed,
    /// A file that the configuration names cannot be used.
    File,
    /// The PIN is locked or one try from it, or the server is sealed.
    Locked,
    /// The device has no such key.
    NoKey,
    /// Nothing was wrapped with this device yet.
    NotAdded,
    /// No answer in time.
    Timeout,
    /// The device cannot be reached.
    Unreachable,
    /// The device has another key than the one that was used.
    WrongKey,
    /// The token has refused the PIN.
    WrongPin,
}

impl Cause {
    /// Every cause.
    pub const ALL: &[Self] = &[
        Self::Absent,
        Self::Denied,
        Self::Failed,
        Self::File,
        Self::Locked,
        Self::NoKey,
        Self::NotAdded,
        Self::Timeout,
        Self::Unreachable,
        Self::WrongKey,
        Self::WrongPin,
    ];

    /// The word for it in JSON and in metrics.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Absent => "absent",
            Self::Denied => "denied",
            Self::Failed => "failed",
            Self::File => "file",
            Self::Locked => "locked",
            Self::NoKey => "no-key",
            Self::NotAdded => "not-added",
            Self::Timeout => "timeout",
            Self::Unreachable => "unreachable",
            Self::WrongKey => "wrong-key",
            Self::WrongPin => "wrong-pin",
        }
    }

    /// Whether the same call may work later without anybody changing a file.
    #[must_use]
    pub const fn may_pass(self) -> bool {
        matches!(self, Self::Absent | Self::Timeout | Self::Unreachable)
    }

    /// A failure of this kind.
    pub fn error(self, message: impl fmt::Display) -> DeviceError {
        DeviceError { cause: self, message: message.to_string() }
    }
}

/// Why a device gave nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
#[non_exhaustive]
pub struct DeviceError {
    /// The kind of failure.
    pub cause: Cause,
    /// What happened, and what to do.
    pub message: String,
}

/// What another program has said, as one short line.
pub(crate) fn quoted(text: &str) -> String {
    const LONGEST: usize = 300;
    let words: Vec<&str> = text.split_whitespace().collect();
    let line = words.join(" ");
    let plain = line.chars().filter(|c| !c.is_control());
    plain.take(LONGEST).collect()
}
