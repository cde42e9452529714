//! The crate's error type.

use std::{fmt, io};

use quorate_core::id::NodeId;
use quorate_core::party::PartyError;

/// The cause of an [`Error`]. It never tells whether a signature exists: use
/// [`Error::may_be_signed`] for that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A member failed an ECDSA check: see [`Committee::unblock`](crate::Committee::unblock).
    Blocked,
    /// A host has too many unfinished requests, or is short of file descriptors. Repeat later.
    Busy,
    /// An approval callback declined, panicked or ran out of time.
    Declined,
    /// A member broke the protocol, or could not complete it.
    Failed,
    /// An argument, a file or the listening address is wrong.
    InvalidInput,
    /// There were too many ceremonies or refreshes: see the [limits](crate::Committee#limits).
    LimitReached,
    /// The members files differ from each other, or in more than one member from the key.
    MembersMismatch,
    /// The members file has a new member: see
    /// [`Committee::replace_all`](crate::Committee::replace_all).
    ReplacementPending,
    /// The host was shut down.
    Stopped,
    /// The store failed or is damaged, or the store key is wrong. The host has stopped.
    Store,
    /// A member did not answer in time.
    TimedOut,
    /// Too few members are connected.
    Unavailable,
    /// A member does not have the key.
    UnknownKey,
}

impl ErrorKind {
    pub(crate) fn with(self, message: impl Into<String>) -> Error {
        Error { kind: self, message: message.into(), delivery: ItemDelivery::NoItem }
    }
}

/// The fate of the item that a failed call was to sign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ItemDelivery {
    /// The call asked for no signature.
    NoItem,
    NotSent,
    /// A peer may have the item, and can get it signed by the third member.
    Sent,
}

/// A failed call. After [`Committee::sign`](crate::Committee::sign) or
/// [`sign_batch`](crate::Committee::sign_batch), check [`may_be_signed`](Self::may_be_signed) first.
#[derive(Clone)]
pub struct Error {
    kind: ErrorKind,
    pub(crate) message: String,
    delivery: ItemDelivery,
}

impl Error {
    /// The cause. If another member reported it, it is only that member's claim.
    #[must_use]
    pub const fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Returns whether a signature may exist although the call failed. If so, count the item as
    /// signed, and repeat it only unchanged. For a batch, this holds for each of its items.
    ///
    /// This is true once the item has left this host, even if every member declined: one of them
    /// can propose the same bytes later. It says nothing about earlier calls.
    #[must_use]
    pub fn may_be_signed(&self) -> bool {
        self.delivery == ItemDelivery::Sent
    }

    pub(crate) const fn with_delivery(mut self, delivery: ItemDelivery) -> Self {
        self.delivery = delivery;
        self
    }

    pub(crate) const fn not_sent(self) -> Self {
        self.with_delivery(ItemDelivery::NotSent)
    }

    pub(crate) fn unavailable(member: u16) -> Self {
        ErrorKind::Unavailable.with(format!(
            "member {member} is not connected; check that it runs version 0.2.0 or later, and \
             compare the members files"
        ))
    }

    pub(crate) fn timed_out(members: &[u16]) -> Self {
        ErrorKind::TimedOut.with(format!(
            "timed out waiting for members {members:?}; check those hosts, use optimised builds, \
             or raise the time scale"
        ))
    }

    pub(crate) fn blocked(peer: NodeId) -> Self {
        Self::from_party(PartyError::PeerBlocked(peer))
    }

    pub(crate) fn invalid(problem: impl fmt::Display) -> Self {
        ErrorKind::InvalidInput.with(problem.to_string())
    }

    pub(crate) fn unknown_key(name: &str) -> Self {
        ErrorKind::UnknownKey.with(format!(
            "key {name} is missing or unconfirmed; generate it, or call replace at a member that \
             has it"
        ))
    }

    /// Not a `From` implementation, which would make the conversion public.
    pub(crate) fn from_party(error: impl Into<PartyError>) -> Self {
        let error = error.into();
        let kind = match &error {
            PartyError::Store(cause) if is_descriptor_shortage(cause) => {
                return ErrorKind::Busy
                    .with(format!("{cause}; raise the limit on open files, and try again"));
            }
            PartyError::Store(_) | PartyError::CorruptRecord { .. } => ErrorKind::Store,
            PartyError::PeerBlocked(_) => ErrorKind::Blocked,
            PartyError::Transport(cause) => match cause.downcast_ref().map(io::Error::kind) {
                Some(io::ErrorKind::TimedOut) => ErrorKind::TimedOut,
                Some(io::ErrorKind::ConnectionAborted) => ErrorKind::Unavailable,
                _ => ErrorKind::Failed,
            },
            PartyError::Protocol(quorate_core::Error::TimedOut { .. }) => ErrorKind::TimedOut,
            _ => ErrorKind::Failed,
        };
        kind.with(error.to_string())
    }
}

/// Returns whether the store could not open a file for lack of descriptors, which changes nothing.
fn is_descriptor_shortage(error: &io::Error) -> bool {
    // These numbers are the same on Linux, macOS and the BSDs.
    const ENFILE: i32 = 23;
    const EMFILE: i32 = 24;

    let original = std::error::Error::source(error).and_then(|source| source.downcast_ref());
    matches!(original.unwrap_or(error).raw_os_error(), Some(ENFILE | EMFILE))
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let outcome = match self.delivery {
            ItemDelivery::Sent => " (a signature may exist: repeat the item only unchanged)",
            ItemDelivery::NotSent => " (not sent: this call made no signature)",
            ItemDelivery::NoItem => "",
        };
        write!(f, "{}{outcome}", self.message)
    }
}

/// Shows the whole message, because `main` prints its error in this form.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {self}", self.kind)
    }
}

impl std::error::Error for Error {}
