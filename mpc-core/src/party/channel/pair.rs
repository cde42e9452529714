//! Channels between any two holders of a key with threshold 2, without I/O or a store.
//!
//! They have no spend records. The session counter keeps the secrets of any two channels apart, and
//! each step consumes its state, so an error destroys them (specification, 14.4).

mod client;
mod server;

use std::sync::Arc;

use zeroize::Zeroizing;

pub use self::client::{PairClient, PairHandshake, PairRound, RoundStep};
pub use self::server::PairServer;
use super::batch::Batch;
use super::signer::{ChannelSigner, Role, check_purpose};
use super::wire::FrameSequence;
use super::{ChannelError, CloseReason, Item};
use crate::id::{NodeId, PairId};
use crate::identity::IdentityKey;
use crate::keys::{KeyShare, PublicKeyPackage};
use crate::party::counter::SessionCounter;
use crate::party::poison::{Poison, PoisonTable};
use crate::party::{Entropy, Party, PartyError, RecordStore, StoredKey, known};
use crate::roster::Roster;
use crate::{Abort, Error, Misuse, Transport};

/// There is no ledger, so all batches have the same idempotency key.
const IDEMPOTENCY_KEY: &str = "pair";

/// One request or reply, as one or two signed frames. Deliver them together and in order.
pub type Frames = Vec<Vec<u8>>;

/// A failed step of a [`PairSigner`]'s channel. The channel and its secrets are gone.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PairError {
    /// The peer has failed an ECDSA check before.
    #[error("ECDSA with this peer is blocked after a failed check; replace the peer")]
    Blocked,
    /// The peer has failed an ECDSA check now. [Save](FailedCheck::save) it before you reply.
    #[error("the peer failed a check: {}; replace the peer", .0.abort)]
    CheckFailed(FailedCheck),
    /// Any other failure. It has leaked nothing.
    #[error(transparent)]
    Failed(PartyError),
    /// The peer holds no share of this sharing, or its hello names another one. Either end may be
    /// behind: see [`Party::sync_with`].
    #[error("the peer has another sharing of the key; synchronise with it, then connect again")]
    StaleSharing,
}

/// A failed ECDSA check. The peer is already blocked in memory, for the [`Party`] and for all of
/// its [`PairSigner`]s.
#[derive(Debug)]
#[must_use = "a restart forgets the block unless it is saved"]
pub struct FailedCheck {
    abort: Box<Abort>,
    poison: Poison,
}

impl FailedCheck {
    /// Stores the block in the party's store. [`Party::unblock`] lifts it.
    ///
    /// # Errors
    /// [`PartyError::Store`]. Stop signing then.
    pub async fn save(&self, store: &mut impl RecordStore) -> Result<(), PartyError> {
        self.poison.save(store).await
    }
}

/// Opens channels with the other holders of one sharing, from [`Party::pair_signer`].
///
/// Channels run concurrently with each other and with the party. They need a private, authenticated
/// connection, and the caller's deadlines. Only the end that connects learns the signatures.
///
/// # Security
/// * A signer does not notice a refresh, a reshare or a conflict. After each, drop all its clones
///   and channels: the last one wipes the old share.
/// * Never resume a snapshot of either end's memory twice, and never restore the store.
#[derive(Clone, Debug)]
pub struct PairSigner(Arc<PairKey>);

#[derive(Debug)]
struct PairKey {
    name: String,
    identity: Arc<IdentityKey>,
    me: NodeId,
    roster: Roster,
    share: Arc<KeyShare>,
    counter: Arc<SessionCounter>,
    entropy: Entropy,
    poisoned: PoisonTable,
}

/// # Channels: two holders of a committee
impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// Makes the one write that this party needs for its [`PairSigner`]s and for [`Self::sign`].
    /// Otherwise the first call of either makes it.
    ///
    /// # Errors
    /// [`PartyError::Store`] or [`PartyError::CorruptRecord`].
    #[doc(hidden)]
    pub async fn start_counter(&mut self) -> Result<(), PartyError> {
        self.counter().await.map(drop)
    }

    /// Loads the active share of a key with threshold 2, for signing without this party.
    ///
    /// # Errors
    /// Those of [`Self::share`]; a conflict; [`Misuse`] for another threshold or raw digests.
    #[doc(hidden)]
    pub async fn pair_signer(&mut self, name: &str) -> Result<PairSigner, PartyError> {
        let key = Arc::new(self.stored_key(name).await?);
        self.stored_signer(key).await?.load()
    }

    /// Reads a key without decoding its points.
    ///
    /// # Errors
    /// As [`Self::lineage`].
    #[doc(hidden)]
    pub async fn stored_key(&mut self, name: &str) -> Result<StoredKey, PartyError> {
        self.recover().await?;
        self.records.refuse_wallet(name).await?;
        known(name, self.records.stored_key(name).await?)
    }

    /// Makes the reads of [`Self::pair_signer`], and leaves its arithmetic for later.
    ///
    /// # Errors
    /// Those of [`Self::share`], or a conflict.
    #[doc(hidden)]
    pub async fn stored_signer(&mut self, key: Arc<StoredKey>) -> Result<StoredSigner, PartyError> {
        self.refuse_copied_identity().await?;
        self.records.check_conflict(&key.name, &self.me).await?;

        let outline = key.outline();
        let share = self.records.share_record(&key.name, outline.sharing, &outline.held).await?;
        Ok(StoredSigner {
            key,
            share,
            identity: Arc::clone(&self.identity),
            me: self.me,
            counter: self.counter().await?,
            entropy: self.entropy,
            poisoned: self.poison.table.clone(),
        })
    }
}

/// The records of a [`PairSigner`], from [`Party::stored_signer`]. Secret; wiped when dropped.
pub struct StoredSigner {
    key: Arc<StoredKey>,
    share: Zeroizing<Vec<u8>>,
    identity: Arc<IdentityKey>,
    me: NodeId,
    counter: Arc<SessionCounter>,
    entropy: Entropy,
    poisoned: PoisonTable,
}

impl StoredSigner {
    /// Decodes and checks the share.
    ///
    /// # Errors
    /// As [`Party::pair_signer`].
    pub fn load(&self) -> Result<PairSigner, PartyError> {
        let key = self.key.active()?;
        check_purpose(&key.public)?;
        if key.public.params().threshold() != 2 {
            return Err(Misuse::InvalidSigners("a pair signs only with threshold 2").into());
        }

        Ok(PairSigner(Arc::new(PairKey {
            name: self.key.name.clone(),
            identity: Arc::clone(&self.identity),
            me: self.me,
            roster: key.roster.clone(),
            share: Arc::new(key.decode_secrets(&self.key.name, &self.share)?.share),
            counter: Arc::clone(&self.counter),
            entropy: self.entropy,
            poisoned: self.poisoned.clone(),
        })))
    }
}

impl core::fmt::Debug for StoredSigner {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("StoredSigner").finish_non_exhaustive()
    }
}

impl PairSigner {
    /// The sharing that signs.
    #[must_use]
    pub fn public(&self) -> &PublicKeyPackage {
        self.0.share.public()
    }

    /// Returns whether this is an ECDSA key and `peer` has failed a check, with any key.
    #[must_use]
    pub fn is_blocked(&self, peer: &NodeId) -> bool {
        self.public().purpose().needs_pairs() && self.0.poisoned.blocks(peer)
    }

    /// Takes a counter value for a new channel, whether or not its handshake will succeed.
    fn begin(&self, role: Role, peer: NodeId) -> Result<PairEnd, PairError> {
        let key = &*self.0;
        if peer == key.me {
            let misuse = Misuse::InvalidSigners("a node cannot open a channel to itself");
            return Err(PairError::Failed(misuse.into()));
        }
        // The peer may have joined in a reshare whose certificate this node has missed.
        let member = key.roster.get(&peer).ok_or(PairError::StaleSharing)?;

        let signer = ChannelSigner {
            name: key.name.clone(),
            label: match role {
                Role::Device => "pair/device",
                Role::Server => "pair/server",
            },
            stream_id: [&key.counter.take().to_be_bytes()[..], peer.as_bytes()].concat(),
            entropy: key.entropy,
            identity: Arc::clone(&key.identity),
            me: key.me,
            peer,
            peer_key: member.identity,
            roster: key.roster.clone(),
            share: Arc::clone(&key.share),
        };
        Ok(PairEnd { owner: self.clone(), signer, frames: FrameSequence::new(peer, [0; 32]) })
    }
}

/// The values that one end of a channel has in every state.
#[derive(Debug)]
struct PairEnd {
    owner: PairSigner,
    signer: ChannelSigner,
    frames: FrameSequence,
}

impl PairEnd {
    /// Runs one step unless the peer is blocked, and blocks the peer if it fails a check. `step`
    /// must own the channel's secrets, so that they are gone by then.
    fn step<O>(
        &mut self,
        step: impl FnOnce(&ChannelSigner, &mut FrameSequence) -> Result<O, PartyError>,
    ) -> Result<O, PairError> {
        let peer = self.signer.peer;
        if self.owner.is_blocked(&peer) {
            return Err(PairError::Blocked);
        }

        step(&self.signer, &mut self.frames).map_err(|error| match error {
            PartyError::Protocol(Error::Aborted(abort)) if abort.poisons() == Some(peer) => {
                // The channel has one pair setup, so the session id can name it.
                let poison = Poison::new(PairId::from_bytes(self.frames.channel), peer);
                self.owner.0.poisoned.insert(poison);
                PairError::CheckFailed(FailedCheck { abort: Box::new(abort), poison })
            }
            PartyError::Channel(ChannelError::Stopped(CloseReason::StaleSharing)) => {
                PairError::StaleSharing
            }
            error => PairError::Failed(error),
        })
    }
}

fn batch(signer: &ChannelSigner, items: &[Item]) -> Result<Batch, Misuse> {
    Batch::new(signer.share.public(), IDEMPOTENCY_KEY, items, &[])
}

/// The part of a hello that names both ends. The session id covers it, so a peer that reflects a
/// handshake cannot give two channels one id.
fn hello_ends(device: &NodeId, server: &NodeId) -> Vec<u8> {
    [*device.as_bytes(), *server.as_bytes()].concat()
}
