//! The status of a payment: that of its transfer, or else that of its raw request.
//!
//! A request's state alone cannot tell: a transfer's request is released once it is paid, but also
//! once it is stopped with a signed attempt.

use crate::{state::State, transfer_machine::TransferState};

/// The status of a payment. Every payment has exactly one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PaymentStatus {
    /// The name in filters.
    pub name: &'static str,
    /// The state of the raw requests that have this status, if any do.
    pub raw: Option<State>,
    /// The state of the transfers that have this status, if any do.
    pub transfer: Option<TransferState>,
}

impl PaymentStatus {
    /// Every status, in the order of a payment's life.
    pub const ALL: [Self; 15] = [
        Self::new("waiting", Some(State::Announced), Some(TransferState::Waiting)),
        Self::new("approved", Some(State::Approved), Some(TransferState::Approved)),
        Self::new("queued", Some(State::Reserved), None),
        Self::new("being_signed", Some(State::Signing), None),
        Self::new("signed", Some(State::Released), Some(TransferState::Signed)),
        Self::new("sent", None, Some(TransferState::Sent)),
        Self::new("confirming", None, Some(TransferState::Included)),
        Self::new("paid", None, Some(TransferState::Final)),
        Self::NEEDS_CHECKING,
        Self::new("signing_failed", Some(State::Failed), None),
        Self::new("failed", None, Some(TransferState::Failed)),
        Self::new("refused", Some(State::Denied), Some(TransferState::Void)),
        Self::new("expired", Some(State::Expired), Some(TransferState::Void)),
        Self::new("cancelled", Some(State::Cancelled), Some(TransferState::Void)),
        Self::new("not_paid", None, Some(TransferState::Void)),
    ];

    const NEEDS_CHECKING: Self = Self::new("needs_checking", None, Some(TransferState::Unknown));

    const fn new(name: &'static str, raw: Option<State>, transfer: Option<TransferState>) -> Self {
        Self { name, raw, transfer }
    }

    /// Returns the status of a request. `transfer` is `None` for a raw request.
    pub(in crate::store) fn of(request: State, transfer: Option<TransferState>) -> Self {
        let fits = |status: &Self| match transfer {
            None => status.raw == Some(request),
            Some(_) => {
                status.transfer == transfer && status.void_cause().is_none_or(|end| end == request)
            }
        };
        Self::ALL.into_iter().find(fits).unwrap_or(Self::NEEDS_CHECKING)
    }

    /// Returns the request state that tells this status from those of other void transfers.
    pub(in crate::store) fn void_cause(self) -> Option<State> {
        (self.transfer == Some(TransferState::Void)).then(|| self.raw.unwrap_or(State::Failed))
    }

    /// Parses a status's name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|status| status.name == name)
    }
}
