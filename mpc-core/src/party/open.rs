//! Opening, configuring and closing a party.

use std::sync::Arc;

use super::link::Link;
use super::poison::PoisonList;
use super::records::Records;
use super::spend::SpendLog;
use super::wallet::CopySettings;
use super::{Party, PartyError, RecordStore, system_entropy};
use crate::Transport;
use crate::id::NodeId;
use crate::identity::IdentityKey;

const DEFAULT_TIMEOUT_MS: u64 = 30_000;

/// # Opening and closing
impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// Opens a party and finishes what a crash left undone: checks of ECDSA messages, and erasures.
    /// Missing certificates are fetched from peers by the next operation on their key.
    ///
    /// # Errors
    /// [`PartyError::Store`] or [`PartyError::CorruptRecord`].
    ///
    /// # Examples
    /// ```no_run
    /// use quorate_core::io::{FileStore, UnixTransport};
    /// use quorate_core::party::{EncryptedStore, NodeKeys, Party};
    ///
    /// # async fn example(store_key: &[u8; 32]) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut store = EncryptedStore::open(FileStore::open("/var/lib/wallet")?, store_key).await?;
    /// let identity = NodeKeys::load_or_generate(&mut store).await?.identity;
    /// let transport = UnixTransport::bind("/run/wallet", identity.public().node_id())?;
    /// let mut party = Party::open(identity, store, transport).await?;
    /// # Ok(()) }
    /// ```
    pub async fn open(identity: IdentityKey, store: S, transport: T) -> Result<Self, PartyError> {
        let mut records = Records::new(store);
        let mut party = Self {
            me: identity.public().node_id(),
            identity: Arc::new(identity),
            poison: PoisonList::load(&mut records).await?,
            records,
            link: Link::new(transport),
            spend_log: SpendLog::default(),
            counter: None,
            entropy: system_entropy,
            copies: CopySettings::default(),
            timeout_ms: DEFAULT_TIMEOUT_MS,
            declines_mismatches: false,
            attempt_margins: Arc::default(),
            interrupted: None,
        };
        party.recheck_messages().await?;
        party.records.erase_surplus_shares("share.").await?;
        Ok(party)
    }

    /// Returns a party for operations on the key `name`, which run concurrently with those on other
    /// keys. It first finishes what an earlier operation on that key left undone.
    ///
    /// # Security
    /// Until it is dropped, it must change only this key, and no other party may. A second party
    /// would take the new share of a running refresh for a surplus one, and erase it.
    #[doc(hidden)]
    #[must_use]
    pub fn fork(&self, name: &str, transport: T) -> Self
    where
        S: Clone,
    {
        Self {
            me: self.me,
            identity: Arc::clone(&self.identity),
            poison: self.poison.fork(),
            records: Records::new(self.records.store.clone()),
            link: Link::new(transport),
            spend_log: SpendLog::default(),
            counter: self.counter.clone(),
            entropy: self.entropy,
            copies: CopySettings::default(),
            timeout_ms: self.timeout_ms,
            declines_mismatches: self.declines_mismatches,
            attempt_margins: Arc::clone(&self.attempt_margins),
            interrupted: Some(name.to_owned()),
        }
    }

    /// Sets how long to wait for the peers to join an operation, and for each round. Default: 30 s.
    #[must_use]
    pub const fn with_timeout_ms(mut self, timeout_ms: u64) -> Self {
        self.timeout_ms = timeout_ms;
        self
    }

    /// This node.
    #[must_use]
    pub const fn node_id(&self) -> NodeId {
        self.me
    }

    /// The transport. Frames that the caller receives from it are lost to the party.
    pub const fn transport_mut(&mut self) -> &mut T {
        &mut self.link.transport
    }

    /// Closes the party, and returns its store and transport.
    #[must_use]
    pub fn into_parts(self) -> (S, T) {
        (self.records.store, self.link.transport)
    }
}
