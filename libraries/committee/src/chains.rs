//! Signers for the chains' own libraries, and decoded payments for the callback.
//!
//! A payment's sender is derived from this host's own key and the item's path. It never comes from
//! the proposer.

#[cfg(any(feature = "alloy", feature = "solana"))]
mod account;
#[cfg(feature = "bitcoin")]
pub(crate) mod bitcoin;
#[cfg(feature = "alloy")]
pub(crate) mod ethereum;
#[cfg(feature = "solana")]
pub(crate) mod solana;

use crate::{Error, ErrorKind, PublicKeyPackage, Request};

/// The error of a callback for a request that is not the expected payment.
fn declined(reason: impl Into<String>) -> Error {
    ErrorKind::Declined.with(reason)
}

/// The key of a signing request.
fn signing_key(request: &Request) -> Result<&PublicKeyPackage, Error> {
    if request.is_ceremony() {
        return Err(declined("the request is a ceremony, not a payment"));
    }
    request.public().ok_or_else(|| Error::unknown_key(request.key()))
}
