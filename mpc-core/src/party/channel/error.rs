//! Errors of a channel, and the reasons that a server gives to a device.

use crate::codec::DecodeError;
use crate::party::PartyError;
use crate::{Abort, Error, Rejection};

/// A failed operation on a channel. All but [`Self::Declined`] leave the channel closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChannelError {
    /// A message that the peer signed failed a cryptographic check.
    #[error("the peer failed a check: {0}; find the cause before you connect again")]
    CheckFailed(Box<Abort>),
    /// An earlier call failed or was cancelled.
    #[error("the channel is closed; connect again")]
    Closed,
    /// The server declined the batch. The channel stays open.
    #[error("the server declined to sign: {0}")]
    Declined(Decline),
    /// A frame is malformed, forged, out of order or for another channel.
    #[error("invalid channel frame ({0}); connect again")]
    InvalidFrame(Rejection),
    /// The server closed the channel, or refused to open it.
    #[error("the server refused the channel: {0}")]
    Refused(CloseReason),
    /// This end closed the channel, or refused to open it.
    #[error("the channel was stopped: {0}")]
    Stopped(CloseReason),
}

/// The reason why a server did not sign a batch. Nothing was charged for this attempt.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Decline {
    /// The server's application declined, with this untrusted text.
    #[error("{0:?}")]
    Application(String),
    /// The idempotency key was approved for other items.
    #[error("the idempotency key was approved for other items; send the original items")]
    IdempotencyMismatch,
    /// The batch would exceed the limit of this counter. The server may add a space and an
    /// untrusted description to the name.
    #[error(
        "limit {0:?} would be exceeded; lower the amount if it is above the whole limit, or else wait and retry with the same idempotency key"
    )]
    LimitExceeded(String),
}

/// The reason why one end closed a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CloseReason {
    /// The peer has failed too many checks.
    #[error("the key is blocked after failed checks; find the cause, then unblock its channels")]
    Blocked,
    /// The request failed a cryptographic check.
    #[error("the request failed a check; find the cause before you connect again")]
    CheckFailed,
    /// The channel's spend record is missing or stale.
    #[error("the channel has expired; connect again")]
    Expired,
    /// The request is malformed, forged or out of order.
    #[error("the request is invalid; connect again")]
    InvalidRequest,
    /// The wallet is paused.
    #[error("signing is paused; finish the wallet's recovery, or veto it and refresh the wallet")]
    Paused,
    /// The active sharing has changed, or differs between the two ends.
    #[error("the active sharing differs; connect again, and sync the wallet if that fails")]
    StaleSharing,
    /// The server failed, for example in its store.
    #[error("the server is unavailable; connect again later")]
    Unavailable,
    /// The device named another key, or is not a member of the active sharing.
    #[error("the device does not belong to this wallet; check the account, or recover the wallet")]
    WrongWallet,
}

impl CloseReason {
    /// Selects the reason that a server gives for its error. It names neither item nor check.
    pub(super) const fn of(error: &PartyError) -> Self {
        match error {
            PartyError::Channel(ChannelError::Stopped(reason)) => *reason,
            PartyError::Channel(ChannelError::CheckFailed(_)) => Self::CheckFailed,
            PartyError::Channel(ChannelError::InvalidFrame(_))
            | PartyError::Protocol(Error::Rejected(_)) => Self::InvalidRequest,
            PartyError::UnknownKey(_) => Self::WrongWallet,
            _ => Self::Unavailable,
        }
    }
}

pub(super) fn stopped(reason: CloseReason) -> PartyError {
    ChannelError::Stopped(reason).into()
}

pub(super) fn invalid(rejection: Rejection) -> PartyError {
    ChannelError::InvalidFrame(rejection).into()
}

pub(super) fn malformed(error: DecodeError) -> PartyError {
    invalid(Rejection::Malformed(error))
}
