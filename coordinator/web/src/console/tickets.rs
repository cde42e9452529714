//! Sign-in challenges and invitations. Issuing one stores nothing, so unauthenticated callers
//! cannot fill a table.

use std::sync::OnceLock;

use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;
use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

use super::{internal, random_bytes};
use crate::http::Problem;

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
        let mac = Hmac::<Sha256>::new_from_slice(self.0.get_or_init(|| fresh).as_slice())
            .map_err(internal)?;
        let seal = mac.chain_update(format!("{purpose}~{content}~{expires_ms}")).finalize();
        Ok(format!("{content}~{expires_ms}~{}", hex::encode(seal.into_bytes())))
    }

    /// Returns the content of a ticket that this process issued for this purpose and that has not
    /// expired.
    pub(super) fn open<'t>(&self, purpose: &str, ticket: &'t str, now_ms: u64) -> Option<&'t str> {
        let mut parts = ticket.split('~');
        let content = parts.next()?;
        let expires_ms = parts.next()?.parse().ok()?;
        let genuine = self.issue(purpose, content, expires_ms).ok()?;
        let is_genuine = bool::from(genuine.as_bytes().ct_eq(ticket.as_bytes()));
        if is_genuine && now_ms < expires_ms { Some(content) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ticket_is_bound_to_its_purpose_expiry_and_process() {
        let tickets = Tickets::default();
        let ticket = tickets.issue("door", "ann", 100).unwrap();
        assert_eq!(tickets.open("door", &ticket, 99), Some("ann"));
        assert_eq!(tickets.open("door", &ticket, 100), None);
        assert_eq!(tickets.open("gate", &ticket, 99), None);
        assert_eq!(Tickets::default().open("door", &ticket, 99), None);
        for other in ["ben~100", "ann~900", "ann~0100", ""] {
            assert_eq!(tickets.open("door", &ticket.replace("ann~100", other), 99), None);
        }
    }
}
