//! The session of a node that gets a share of a new key.
//!
//! A *ceremony* is a key generation, import or reshare. Its *dealers* commit to secret polynomials
//! in round 1 and send encrypted shares of them to its *receivers* in round 2. In round 3, all vote
//! on the result. The *session seed* (`ssid0`) is a hash of the session's parameters. The *session
//! id* (`ssid`) also covers every party's random contribution from round 1.

use std::collections::BTreeSet;
use std::sync::Arc;

use rand_core::CryptoRng;
use zeroize::Zeroizing;

use super::plan::NewKey;
use super::{DkgCertificate, DkgOutput, Pending, Setup};
use crate::Error;
use crate::ceremony::frontend::{Certified, Frontend, Uncertified};
use crate::ceremony::plan::{PairMode, Plan};
use crate::ceremony::{Ceremony, LocalInputs};
use crate::id::{NodeId, SessionId};
use crate::identity::IdentityKey;
use crate::secret::SecretBytes;
use crate::session::{Inbound, Session, Step};
#[cfg(doc)]
use crate::{Misuse, session::WriteKind};

/// One receiver's session of a key generation or an import.
#[derive(Debug)]
pub struct KeyGeneration(pub(crate) Ceremony<Member>);

impl KeyGeneration {
    /// Starts a key generation. The first step waits for the write of the session seed
    /// ([`WriteKind::Replay`]). A store that already holds that id must refuse the write, and the
    /// session is then abandoned.
    ///
    /// Each round may take `timeout_ms`. All randomness is drawn here.
    ///
    /// # Errors
    /// [`Misuse`] if the setup is inconsistent or the purpose is not supported.
    pub fn start(
        setup: Setup,
        identity: Arc<IdentityKey>,
        rng: &mut impl CryptoRng,
        now_ms: u64,
        timeout_ms: u64,
    ) -> Result<(Self, Step<DkgOutput>), Error> {
        Self::start_with(setup, identity, rng, now_ms, timeout_ms, PairMode::Required)
    }

    /// As [`Self::start`], in the given mode.
    pub(crate) fn start_with(
        setup: Setup,
        identity: Arc<IdentityKey>,
        rng: &mut impl CryptoRng,
        now_ms: u64,
        timeout_ms: u64,
        pair_mode: PairMode,
    ) -> Result<(Self, Step<DkgOutput>), Error> {
        let mut plan = Plan::new(NewKey::of_member(&setup)?.plan_inputs())?;
        plan.pair_mode = pair_mode;
        let fresh = SecretBytes::random(rng);
        Self::enter(plan, setup, identity, fresh, now_ms, timeout_ms)
    }

    /// Joins a key generation or an import as a receiver. `fresh` is all the randomness of the
    /// session.
    pub(crate) fn enter(
        plan: Plan,
        setup: Setup,
        identity: Arc<IdentityKey>,
        fresh: SecretBytes<32>,
        now_ms: u64,
        timeout_ms: u64,
    ) -> Result<(Self, Step<DkgOutput>), Error> {
        let start = LocalInputs {
            me: setup.me,
            identity,
            constant: None,
            pairs: setup.pairs,
            fresh,
            now_ms,
            timeout_ms,
            batched: false,
        };
        let (ceremony, step) = Ceremony::start(Member, plan, start)?;
        Ok((Self(ceremony), step))
    }

    /// The session seed (`ssid0`), which the replay cache stores and round 1 headers carry.
    #[doc(hidden)]
    #[must_use]
    pub const fn session_seed(&self) -> SessionId {
        self.0.session_seed()
    }

    /// The session id (`ssid`), once round 1 is complete.
    #[doc(hidden)]
    #[must_use]
    pub const fn session_id(&self) -> Option<SessionId> {
        self.0.session_id()
    }
}

impl Session for KeyGeneration {
    type Output = DkgOutput;

    fn handle(&mut self, input: Inbound, now_ms: u64) -> Result<Step<DkgOutput>, Error> {
        self.0.handle(&input, now_ms)
    }

    fn tick(&mut self, now_ms: u64) -> Result<Step<DkgOutput>, Error> {
        self.0.tick(now_ms)
    }

    fn deadline_ms(&self) -> Option<u64> {
        self.0.deadline_ms()
    }

    fn waiting_for(&self) -> BTreeSet<NodeId> {
        self.0.waiting_for()
    }
}

/// A member of the first committee of a key.
#[derive(Debug)]
pub(crate) struct Member;

const NO_SHARE: Error = Error::Unreachable("a key generation without a share");

impl Frontend for Member {
    type Output = DkgOutput;

    fn record(&self, uncertified: &Uncertified<'_>) -> Result<Zeroizing<Vec<u8>>, Error> {
        let Uncertified { roster, candidate, part, pairs } = uncertified;
        let share = candidate.share.as_ref().ok_or(NO_SHARE)?;
        Ok(Pending::encode(roster, &candidate.transcript, part, share, pairs.iter().copied()))
    }

    fn finish(&self, certified: Certified) -> Result<(Vec<u8>, DkgOutput), Error> {
        let output = DkgOutput {
            certificate: DkgCertificate::of(&certified),
            share: certified.candidate.share.ok_or(NO_SHARE)?,
            pairs: certified.pairs,
        };
        Ok((output.certificate.encode(), output))
    }
}
