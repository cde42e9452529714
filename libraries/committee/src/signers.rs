//! The shares that sign outside the turn, and the channels that hold copies of them.
//!
//! A share is used only under the lock of one peer's channels, and every message is queued under
//! that lock. So a revocation that has taken each lock leaves no copy of the share, and no later
//! message uses it. No holder of the lock waits for the network, the turn or a callback.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use quorate_core::lineage::Sharing;
use quorate_core::party::channel::{
    FailedCheck, PairClient, PairError, PairHandshake, PairRound, PairServer, PairSigner,
    StoredSigner,
};
use tokio::sync::Mutex as AsyncMutex;

use crate::limits::MEMBERS;
use crate::message::{Body, CHANNEL_CLOSED, STALE_SHARING, reported_error};
use crate::node::{Node, shut_down};
use crate::pair_link::PairLink;
use crate::store::HostStore;
use crate::{Error, ErrorKind, blocking, lock};

/// This host's part in a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    Proposer,
    Approver,
}

/// Identifies a channel among those with one peer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ChannelId {
    /// The serial number of the connection.
    pub(crate) connection: u64,
    role: Role,
    slot: u16,
}

pub(crate) enum ChannelState {
    Opening(PairHandshake),
    Idle(PairClient),
    Signing(PairRound),
    Serving(PairServer),
}

struct Channel {
    key: String,
    state: ChannelState,
}

/// The reason why a channel ended.
#[derive(Clone, Debug)]
pub(crate) enum ChannelError {
    /// One end no longer has the channel or an approval. A new proposal can succeed.
    Closed,
    /// The ends have different sharings of the key, or one has no signer for it.
    StaleSharing,
    Failed(Error),
}

impl ChannelError {
    /// Interprets a peer's answer that is not the expected one.
    pub(crate) fn from_answer(peer: u16, answer: &Body) -> Self {
        match answer {
            Body::Cancel { code: CHANNEL_CLOSED, .. } => Self::Closed,
            Body::Cancel { code: STALE_SHARING, .. } => Self::StaleSharing,
            Body::Cancel { code, reason } => reported_error(peer, *code, reason).into(),
            _ => ErrorKind::Failed
                .with(format!("member {peer} sent the wrong kind of answer; check that host"))
                .into(),
        }
    }

    pub(crate) fn to_answer(&self) -> Body {
        match self {
            Self::Closed => Body::Cancel { code: CHANNEL_CLOSED, reason: String::new() },
            Self::StaleSharing => Body::Cancel { code: STALE_SHARING, reason: String::new() },
            Self::Failed(error) => Body::cancel(Some(error)),
        }
    }
}

impl From<Error> for ChannelError {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

type Channels = BTreeMap<ChannelId, Channel>;

/// A key's share, which its first signature decodes.
struct LazySigner {
    sharing: Sharing,
    state: Mutex<SignerState>,
}

enum SignerState {
    Stored(StoredSigner),
    Loaded(PairSigner),
}

impl LazySigner {
    fn get(&self) -> Result<PairSigner, Error> {
        let mut state = lock(&self.state);
        let signer = match &*state {
            SignerState::Loaded(signer) => return Ok(signer.clone()),
            SignerState::Stored(stored) => stored.load().map_err(Error::from_party)?,
        };
        *state = SignerState::Loaded(signer.clone());
        Ok(signer)
    }
}

pub(crate) struct Signers {
    /// By key name.
    signers: Mutex<BTreeMap<String, Arc<LazySigner>>>,
    /// By member. Each lock is fair, so a peer's messages cannot delay a revocation for long.
    channels: BTreeMap<u16, Arc<AsyncMutex<Channels>>>,
    /// Takes the records of failed checks, until the host stops.
    store: Mutex<Option<HostStore>>,
}

impl Signers {
    pub(crate) fn new(store: HostStore) -> Self {
        Self {
            signers: Mutex::default(),
            channels: (1..=MEMBERS).map(|member| (member, Arc::default())).collect(),
            store: Mutex::new(Some(store)),
        }
    }

    /// Publishes the signer of a key that has none.
    pub(crate) fn publish(&self, name: &str, sharing: Sharing, signer: StoredSigner) {
        let signer = LazySigner { sharing, state: Mutex::new(SignerState::Stored(signer)) };
        lock(&self.signers).insert(name.to_owned(), Arc::new(signer));
    }

    /// Returns whether the key has a signer for `sharing`.
    pub(crate) fn has(&self, name: &str, sharing: Sharing) -> bool {
        lock(&self.signers).get(name).is_some_and(|signer| signer.sharing == sharing)
    }

    /// Wipes a key's signer and channels. Waits for the steps that are running.
    pub(crate) async fn revoke(&self, name: &str) {
        lock(&self.signers).remove(name);
        for channels in self.channels.values() {
            channels.lock().await.retain(|_, channel| channel.key != name);
        }
    }

    /// Wipes every signer and channel, and releases the store.
    pub(crate) async fn close(&self) {
        lock(&self.signers).clear();
        for channels in self.channels.values() {
            channels.lock().await.clear();
        }
        lock(&self.store).take();
    }

    pub(crate) async fn close_channels(&self, peer: u16, matches: impl Fn(&ChannelId) -> bool) {
        if let Some(channels) = self.channels.get(&peer) {
            channels.lock().await.retain(|id, _| !matches(id));
        }
    }

    #[cfg(test)]
    pub(crate) async fn count_channels(&self, peer: u16) -> usize {
        self.channels[&peer].lock().await.len()
    }
}

/// The place of one channel on a connection.
#[derive(Clone)]
pub(crate) struct ChannelSlot {
    pub(crate) link: Arc<PairLink>,
    id: ChannelId,
}

impl ChannelSlot {
    pub(crate) fn new(link: &Arc<PairLink>, role: Role, slot: u16) -> Self {
        Self { link: Arc::clone(link), id: ChannelId { connection: link.serial, role, slot } }
    }

    pub(crate) async fn close(&self) {
        self.link.node.signers.close_channels(self.link.peer, |id| *id == self.id).await;
    }

    /// Runs one step on a thread that may block. `work` gets the slot's channel if that belongs to
    /// `key`, and returns `None` if it cannot continue from that state.
    ///
    /// The channel is removed first, and only a successful step puts it back.
    pub(crate) async fn step<T, F>(&self, key: &str, work: F) -> Result<T, ChannelError>
    where
        T: Send + 'static,
        F: FnOnce(&PairSigner, Option<ChannelState>) -> StepResult<T> + Send + 'static,
    {
        let node = &self.link.node;
        let channels = node.signers.channels.get(&self.link.peer).ok_or(ChannelError::Closed)?;
        let mut channels = Arc::clone(channels).lock_owned().await;
        let slot = self.clone();
        let key = key.to_owned();
        let result = blocking(async move { Ok(slot.run_step(&mut channels, key, work).await) });
        // A panic may hide a failed check.
        result.await.inspect_err(|panic| node.stop(panic.clone()))?
    }

    async fn run_step<T>(
        &self,
        channels: &mut Channels,
        key: String,
        work: impl FnOnce(&PairSigner, Option<ChannelState>) -> StepResult<T>,
    ) -> Result<T, ChannelError> {
        let PairLink { node, peer, peer_id, .. } = &*self.link;
        let channel = channels.remove(&self.id).filter(|channel| channel.key == key);
        node.check_running()?;
        if self.link.is_closed() {
            return Err(Error::unavailable(*peer).into());
        }
        let signer = lock(&node.signers.signers).get(&key).cloned();
        let signer = signer.ok_or(ChannelError::StaleSharing)?.get()?;

        match work(&signer, channel.map(|channel| channel.state)) {
            Ok(Some((state, output))) => {
                channels.insert(self.id.clone(), Channel { key, state });
                Ok(output)
            }
            Ok(None) => Err(ChannelError::Closed),
            Err(PairError::StaleSharing) => Err(ChannelError::StaleSharing),
            Err(PairError::Blocked) => Err(Error::blocked(*peer_id).into()),
            Err(PairError::CheckFailed(check)) => {
                tracing::error!(
                    peer,
                    key,
                    "member failed an ECDSA check and is blocked; replace it"
                );
                channels.clear();
                save_failed_check(node, &check).await?;
                Err(Error::blocked(*peer_id).into())
            }
            Err(error) => Err(ErrorKind::Failed
                .with(format!("signing with member {peer} failed: {error}"))
                .into()),
        }
    }
}

/// A channel's next state, with the output of the step.
pub(crate) type StepResult<T> = Result<Option<(ChannelState, T)>, PairError>;

/// Stores a block. Any failure stops the host, even a shortage of descriptors.
async fn save_failed_check(node: &Node, check: &FailedCheck) -> Result<(), Error> {
    let store = lock(&node.signers.store).clone();
    let saved = check.save(&mut store.ok_or_else(shut_down)?).await.map_err(|error| {
        ErrorKind::Store.with(format!(
            "cannot store the block of a member: {error}; cut that member off before a restart"
        ))
    });
    saved.inspect_err(|error| node.stop(error.clone()))
}
