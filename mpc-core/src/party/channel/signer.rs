//! The key material of one end of a channel, and the checks that it may still sign.

use core::ops::Deref;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::error::stopped;
use super::registry::{ChannelRegistry, ConnectionId};
use super::wire::FrameSequence;
use super::{ChannelError, CloseReason};
use crate::id::{NodeId, Purpose};
use crate::identity::{IdentityKey, IdentityPublic};
use crate::keys::{KeyShare, PublicKeyPackage};
use crate::party::active::ActiveKey;
use crate::party::wallet::Wallet;
use crate::party::{Entropy, Party, PartyError, RecordStore, known, random_nonce};
use crate::roster::{Member, Roster};
use crate::secret::hedge::HedgedRng;
use crate::{Error, Misuse, Transport};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Device,
    Server,
}

/// The active sharing of a wallet or of a plain key.
pub(super) enum ChannelKey {
    Wallet(Box<Wallet>),
    Plain(Arc<ActiveKey>),
}

impl ChannelKey {
    pub(super) fn public(&self) -> &PublicKeyPackage {
        match self {
            Self::Wallet(wallet) => wallet.public(),
            Self::Plain(key) => &key.public,
        }
    }

    fn roster(&self) -> &Roster {
        match self {
            Self::Wallet(wallet) => &wallet.roster,
            Self::Plain(key) => &key.roster,
        }
    }

    pub(super) fn member(&self, node: &NodeId) -> Result<&Member, PartyError> {
        self.roster().get(node).ok_or_else(|| stopped(CloseReason::WrongWallet))
    }
}

/// The values that stay fixed for the life of a channel.
#[derive(Debug)]
pub(super) struct ChannelSigner {
    pub(super) name: String,
    /// Names the kind of channel and this end's role.
    pub(super) label: &'static str,
    /// Differs between any two channels of one key and label, even if the generator repeats.
    pub(super) stream_id: Vec<u8>,
    pub(super) entropy: Entropy,
    pub(super) identity: Arc<IdentityKey>,
    pub(super) me: NodeId,
    pub(super) peer: NodeId,
    pub(super) peer_key: IdentityPublic,
    pub(super) roster: Roster,
    pub(super) share: Arc<KeyShare>,
}

impl ChannelSigner {
    pub(super) fn is_ecdsa(&self) -> bool {
        self.share.public().purpose() == Purpose::Ecdsa
    }

    /// The two ends. The roster may have more members.
    pub(super) fn signers(&self) -> BTreeSet<NodeId> {
        BTreeSet::from([self.me, self.peer])
    }

    /// Creates the stream for all random values of one message. Call it once for each message.
    pub(super) fn stream(&self, frames: &FrameSequence, batch_digest: &[u8]) -> HedgedRng {
        let sharing = self.share.public().sharing();
        let context = [
            self.name.as_bytes(),
            sharing.as_bytes(),
            &self.stream_id,
            &frames.number.to_be_bytes(),
            frames.accepted.as_flattened(),
            batch_digest,
        ];
        let secret = self.identity.dangerous_to_seed();
        HedgedRng::new(self.label, &(self.entropy)(), secret.as_slice(), &context)
    }
}

/// The signer of a channel that the key's [`ChannelRegistry`] counts.
#[derive(Debug)]
pub(super) struct RegisteredSigner {
    signer: ChannelSigner,
    role: Role,
    pub(super) connection: ConnectionId,
    /// The wallet record that allowed this channel. A plain key has none.
    wallet_record: Option<Vec<u8>>,
}

impl Deref for RegisteredSigner {
    type Target = ChannelSigner;

    fn deref(&self) -> &ChannelSigner {
        &self.signer
    }
}

pub(super) fn check_purpose(key: &PublicKeyPackage) -> Result<(), Misuse> {
    if key.purpose() == Purpose::EcdsaRaw {
        let why = "a channel signs no raw digests; use a key of another purpose";
        return Err(Misuse::InvalidRequest(why));
    }
    Ok(())
}

/// # Channels: blocked devices
impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// Allows channels of a key again after failed checks. A device blocks them after one, and a
    /// server after three.
    ///
    /// # Security
    /// Call it only on a person's decision: `n` failed checks cost about `log2(n)` bits of security.
    ///
    /// # Errors
    /// [`PartyError::UnknownKey`], or a failure of the store.
    pub async fn unblock_channels(&mut self, name: &str) -> Result<(), PartyError> {
        self.read_channel_key(name).await?;
        let unblock = |registry: &mut ChannelRegistry| {
            registry.unblock();
            Ok(())
        };
        self.records.update_registry(name, unblock).await
    }

    /// Returns whether this server refuses `device`'s channels of a key after three failed checks.
    ///
    /// # Errors
    /// [`PartyError::UnknownKey`], or a failure of the store.
    #[doc(hidden)]
    pub async fn is_device_blocked(
        &mut self,
        name: &str,
        device: NodeId,
    ) -> Result<bool, PartyError> {
        self.read_channel_key(name).await?;

        let registry =
            self.records.read(&ChannelRegistry::key(name), ChannelRegistry::decode).await?;
        Ok(registry.is_some_and(|registry| registry.blocks_device(device)))
    }

    pub(super) async fn read_channel_key(&mut self, name: &str) -> Result<ChannelKey, PartyError> {
        if let Some(wallet) = self.records.wallet(name).await? {
            return Ok(ChannelKey::Wallet(Box::new(wallet)));
        }
        let key = known(name, self.records.active_key(name).await?)?;
        self.records.check_conflict(name, &self.me).await?;
        Ok(ChannelKey::Plain(key))
    }

    /// Reads a key from the store, and checks that this node may sign with it in this role.
    pub(super) async fn channel_key(
        &mut self,
        name: &str,
        role: Role,
    ) -> Result<ChannelKey, PartyError> {
        let key = self.read_channel_key(name).await?;
        if let ChannelKey::Wallet(wallet) = &key {
            if (wallet.server().node_id() == self.me) != (role == Role::Server) {
                let why = "a wallet's device must connect, and its server must accept";
                return Err(Misuse::InvalidSigners(why).into());
            }
            // Only the server knows whether a recovery is still pending.
            if role == Role::Server && wallet.check_signing().is_err() {
                return Err(stopped(CloseReason::Paused));
            }
        }
        Ok(key)
    }

    /// Increments the connection counter and loads the share.
    pub(super) async fn channel_signer(
        &mut self,
        name: &str,
        key: &ChannelKey,
        role: Role,
        peer: NodeId,
        entropy: Entropy,
    ) -> Result<RegisteredSigner, PartyError> {
        if key.roster().len() != 2 || peer == self.me {
            return Err(
                Misuse::InvalidSigners("a channel needs both members of a 2-of-2 key").into()
            );
        }
        check_purpose(key.public())?;

        let peer_key = key.member(&peer)?.identity;
        let tag = random_nonce();
        let connect = |registry: &mut ChannelRegistry| registry.connect(role, peer, tag);
        let connection = self.records.update_registry(name, connect).await?;
        let (share, wallet_record) = match key {
            ChannelKey::Wallet(wallet) => {
                (self.records.wallet_share(wallet).await?, Some(wallet.to_record()))
            }
            ChannelKey::Plain(key) => (self.records.secrets(name, key).await?.share, None),
        };

        let signer = ChannelSigner {
            name: name.to_owned(),
            label: match role {
                Role::Device => "channel/device",
                Role::Server => "channel/server",
            },
            stream_id: connection.counter.to_be_bytes().to_vec(),
            entropy,
            identity: Arc::clone(&self.identity),
            me: self.me,
            peer,
            peer_key,
            roster: key.roster().clone(),
            share: Arc::new(share),
        };
        Ok(RegisteredSigner { signer, role, connection, wallet_record })
    }

    /// Fails if another handle has paused, refreshed or recovered the key.
    pub(super) async fn check_channel_key(
        &mut self,
        signer: &RegisteredSigner,
    ) -> Result<(), PartyError> {
        // The same bytes passed the checks below at the handshake, and decoding them is slow.
        if let Some(record) = &signer.wallet_record
            && self.records.has_wallet_record(&signer.name, record).await?
        {
            return Ok(());
        }

        let key = self.channel_key(&signer.name, signer.role).await?;
        let is_active = key.public().sharing() == signer.share.public().sharing();
        if is_active { Ok(()) } else { Err(stopped(CloseReason::StaleSharing)) }
    }

    /// As [`Self::check_channel_key`], and fails if another channel has caused a block.
    pub(super) async fn check_channel(
        &mut self,
        signer: &RegisteredSigner,
    ) -> Result<(), PartyError> {
        let record = ChannelRegistry::key(&signer.name);
        let registry = self.records.read(&record, ChannelRegistry::decode).await?;
        registry.ok_or_else(|| stopped(CloseReason::Expired))?.check_unblocked(signer.role)?;
        self.check_channel_key(signer).await
    }

    /// Counts `error` if it is a failed check, and returns the error for the caller.
    pub(super) async fn count_failed_check(
        &mut self,
        signer: &RegisteredSigner,
        error: PartyError,
    ) -> PartyError {
        let PartyError::Protocol(Error::Aborted(abort)) = error else {
            return error;
        };
        let count = |registry: &mut ChannelRegistry| {
            registry.count_failure(signer.peer, signer.connection);
            Ok(())
        };
        // A store error must not hide the failed check: callers retry after store errors.
        let _ = self.records.update_registry(&signer.name, count).await;
        ChannelError::CheckFailed(Box::new(abort)).into()
    }
}
