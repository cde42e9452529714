//! Everything that a participant draws, hedged with what it keeps secret anyway (specification, 4.2).
//!
//! Shares travel in a broadcast. Whoever can guess the one-time keys reads them, and whoever can guess the higher coefficients of a reshare
//! learns the dealer's share from a single one. So a generator that fails must not be all that they depend on.

use crate::id::{NodeId, SessionId};
use crate::identity::IdentityKey;
use crate::secret::SecretBytes;
use crate::secret::hedge::HedgedRng;
use crate::transcript::{self, Tag};

/// Creates the generator of one participant in one session.
///
/// `constant` is what the dealer of an existing key deals: the identity key of an import is no better than the generator. `live` are the
/// peers for which nothing is drawn: with others, a block that is published here would be a secret.
pub(super) fn session_rng(
    fresh: &SecretBytes<32>,
    identity: &IdentityKey,
    constant: Option<&[u8; 32]>,
    session: SessionId,
    live: &[NodeId],
) -> HedgedRng {
    let hash = transcript::hash(Tag::DKG_SEED)
        .field(fresh.expose_secret())
        .field(identity.dangerous_to_seed().as_slice())
        .field(constant.map_or(&[][..], |bytes| bytes))
        .field(session)
        .list(live);
    HedgedRng::from_seed(SecretBytes::take(&mut hash.digest()))
}
