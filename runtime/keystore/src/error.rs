//! Errors of the devices that protect keys: PKCS#11 tokens, systemd credentials, transit engines
//! and programs.

use core::fmt;

/// The category of a device error. The set is small enough for a metric label.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Cause {
    /// The token is not in any slot.
    Absent,
    /// The device denied access.
    Denied,
    /// Any other device error.
    Failed,
    /// A file that the configuration names cannot be used.
    File,
    /// The PIN is locked or has one attempt left, or the server is sealed.
    Locked,
    /// The device has no such key.
    NoKey,
    /// Nothing was wrapped with this device yet.
    NotAdded,
    /// No answer in time.
    Timeout,
    /// The device cannot be reached.
    Unreachable,
    /// The device's key differs from the one originally used.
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

    /// Returns its name in JSON and in metrics.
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

    /// Returns whether the error is transient, so that a retry may succeed without configuration
    /// changes.
    #[must_use]
    pub const fn may_pass(self) -> bool {
        matches!(self, Self::Absent | Self::Timeout | Self::Unreachable)
    }

    /// Creates an error with this cause.
    pub fn error(self, message: impl fmt::Display) -> DeviceError {
        DeviceError { cause: self, message: message.to_string() }
    }
}

/// A device error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
#[non_exhaustive]
pub struct DeviceError {
    /// The kind of failure.
    pub cause: Cause,
    /// A description of the error and the remedy.
    pub message: String,
}

/// Reduces another program's output to one short line without control characters.
pub(crate) fn quoted(text: &str) -> String {
    const LONGEST: usize = 300;
    let words: Vec<&str> = text.split_whitespace().collect();
    let line = words.join(" ");
    let plain = line.chars().filter(|c| !c.is_control());
    plain.take(LONGEST).collect()
}
