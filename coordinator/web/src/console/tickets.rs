//! Sign-in challenges and invitations. Issuing one stores nothing, so unauthenticated callers
//! cannot fill a table.

use std::sync::OnceLock;

use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

use super::{internal, random_bytes};
use crate::http::Problem;

/// The reason why a ticket is not accepted.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum TicketError {
    Expired,
    /// It is from before a restart, or from another coordinator.
    OtherProcess,
    /// It was altered, or is for another purpose.
    Invalid,
}

/// Authenticates short texts with a key that lives only as long as the process.
#[derive(Default)]
pub(super) struct Tickets(OnceLock<Zeroizing<[u8; 32]>>);

impl Tickets {
    /// Issues a ticket in its one canonical form. Neither `purpose` nor `content` may contain `~`.
    pub(super) fn issue(
        &self,
        purpose: &str,
        content: &str,
        expires_ms: u64,
    ) -> Result<String, Problem> {
        let fresh = Zeroizing::new(random_bytes()?);
        let key = self.0.get_or_init(|| fresh).as_slice();
        let mac = Hmac::<Sha256>::new_from_slice(key).map_err(internal)?;
        let seal = mac.chain_update(format!("{purpose}~{content}~{expires_ms}")).finalize();
        // The key's fingerprint only selects the message for a ticket that does not verify.
        let issuer = hex::encode(Sha256::digest(key));
        Ok(format!("{content}~{expires_ms}~{issuer:.8}~{}", hex::encode(seal.into_bytes())))
    }

    /// Returns the content of a ticket that this process issued for this purpose and that has not
    /// expired.
    pub(super) fn open<'t>(
        &self,
        purpose: &str,
        ticket: &'t str,
        now_ms: u64,
    ) -> Result<&'t str, TicketError> {
        let parts = Vec::from_iter(ticket.splitn(4, '~'));
        let [content, expires_ms, issuer, _] = *parts.as_slice() else {
            return Err(TicketError::Invalid);
        };
        let expires_ms = expires_ms.parse().map_err(|_| TicketError::Invalid)?;
        if now_ms >= expires_ms {
            return Err(TicketError::Expired);
        }

        let genuine = self.issue(purpose, content, expires_ms).map_err(|_| TicketError::Invalid)?;
        if bool::from(genuine.as_bytes().ct_eq(ticket.as_bytes())) {
            Ok(content)
        } else if genuine.split('~').nth(2) == Some(issuer) {
            Err(TicketError::Invalid)
        } else {
            Err(TicketError::OtherProcess)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ticket_is_bound_to_its_purpose_expiry_and_process() {
        let tickets = Tickets::default();
        let ticket = tickets.issue("door", "ann", 100).unwrap();
        assert_eq!(tickets.open("door", &ticket, 99), Ok("ann"));
        assert_eq!(tickets.open("door", &ticket, 100), Err(TicketError::Expired));
        assert_eq!(tickets.open("gate", &ticket, 99), Err(TicketError::Invalid));
        assert_eq!(Tickets::default().open("door", &ticket, 99), Err(TicketError::OtherProcess));
        for other in ["ben~100", "ann~900", "ann~0100", ""] {
            let altered = ticket.replace("ann~100", other);
            assert_eq!(tickets.open("door", &altered, 99), Err(TicketError::Invalid));
        }
    }
}
