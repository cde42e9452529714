//! The dealer's side of an import.

#[cfg(test)]
mod rigged;

use std::collections::BTreeSet;
use std::sync::Arc;

use rand_core::CryptoRng;
use zeroize::Zeroizing;

use super::{Announcement, plan};
use crate::ceremony::frontend::{Certified, Frontend, Uncertified};
use crate::ceremony::plan::Plan;
use crate::ceremony::{Ceremony, LocalInputs};
use crate::dkg::plan::NewKey;
use crate::dkg::{DkgCertificate, Setup};
use crate::group::{Ed25519, Group, Secp256k1};
use crate::id::{NodeId, SessionId, Suite};
use crate::identity::IdentityKey;
use crate::secret::{SecretBytes, SecretScalar};
use crate::session::{self, Inbound, Step};
use crate::{Error, Misuse};

/// The dealer's side of an import. It stores nothing, so its steps never wait for a write; if it is
/// interrupted, start again with another attempt.
#[derive(Debug)]
pub struct Dealer(Ceremony<ExternalDealer>);

impl Dealer {
    /// Starts an import. `secret` is the scalar in the canonical encoding of its curve (secp256k1
    /// big-endian, Ed25519 little-endian); `identity` is the one-time key of the announcement, and
    /// `setup.me` is its node. It makes no pair setups.
    ///
    /// # Errors
    /// [`Misuse`] if the setup is inconsistent, or the secret is not that of the announced key.
    pub fn start(
        setup: Setup,
        announcement: Announcement,
        secret: SecretBytes<32>,
        identity: Arc<IdentityKey>,
        rng: &mut impl CryptoRng,
        now_ms: u64,
        timeout_ms: u64,
    ) -> Result<(Self, Step<DkgCertificate>), Error> {
        match setup.purpose.suite() {
            Suite::Ed25519 => check::<Ed25519>(&secret, &announcement),
            Suite::Secp256k1 => check::<Secp256k1>(&secret, &announcement),
        }?;
        let plan = plan::of(NewKey::of(&setup), announcement)?;
        let start = LocalInputs {
            me: setup.me,
            identity,
            constant: Some(secret),
            pairs: setup.pairs,
            fresh: SecretBytes::random(rng),
            now_ms,
            timeout_ms,
            batched: false,
        };
        Self::enter(plan, start)
    }

    /// Joins a session that creates a key's first sharing, as a dealer that gets no share.
    pub(crate) fn enter(
        plan: Plan,
        start: LocalInputs,
    ) -> Result<(Self, Step<DkgCertificate>), Error> {
        let (ceremony, step) = Ceremony::start(ExternalDealer, plan, start)?;
        Ok((Self(ceremony), step.without_write()))
    }

    /// The session seed (`ssid0`).
    #[doc(hidden)]
    #[must_use]
    pub const fn session_seed(&self) -> SessionId {
        self.0.session_seed()
    }
}

/// Checks that the secret matches the announced key. Otherwise the members would blame a dealer
/// that merely used the wrong file.
fn check<G: Group>(secret: &SecretBytes<32>, announcement: &Announcement) -> Result<(), Misuse> {
    let secret = SecretScalar::<G>::decode("secret", secret.expose_secret());
    let secret = secret.map_err(|_| Misuse::InvalidKey("the secret is not a valid scalar"))?;
    if secret.mul_base().encode().as_slice() == announcement.public_key {
        Ok(())
    } else {
        Err(Misuse::InvalidKey("the secret does not match the announced public key"))
    }
}

/// The importing dealer, which stores nothing.
#[derive(Debug)]
struct ExternalDealer;

impl Frontend for ExternalDealer {
    type Output = DkgCertificate;

    fn record(&self, _: &Uncertified<'_>) -> Result<Zeroizing<Vec<u8>>, Error> {
        Ok(Zeroizing::default())
    }

    fn finish(&self, certified: Certified) -> Result<(Vec<u8>, DkgCertificate), Error> {
        Ok((Vec::new(), DkgCertificate::of(&certified)))
    }
}

impl session::Session for Dealer {
    type Output = DkgCertificate;

    fn handle(&mut self, input: Inbound, now_ms: u64) -> Result<Step<DkgCertificate>, Error> {
        self.0.handle(&input, now_ms).map(Step::without_write)
    }

    fn tick(&mut self, now_ms: u64) -> Result<Step<DkgCertificate>, Error> {
        self.0.tick(now_ms).map(Step::without_write)
    }

    fn deadline_ms(&self) -> Option<u64> {
        self.0.deadline_ms()
    }

    fn waiting_for(&self) -> BTreeSet<NodeId> {
        self.0.waiting_for()
    }
}
