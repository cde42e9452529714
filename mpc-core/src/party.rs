//! One party of a committee: key generation, signing, refresh, reshare and crash recovery.
//!
//! A [`Party`] takes an identity, a [`RecordStore`] and a [`Transport`], and makes every write
//! that the protocols require. `examples/ecdsa_lifecycle.rs` runs three of them as processes.
//!
//! # Operations
//! There is no coordinator. Every participant calls the same method with the same arguments, and
//! that call is its approval. The participants first compare their arguments and their active
//! sharings. One that is behind receives the missing certificates. No message that depends on a
//! share is sent until all agree.
//!
//! After an error or a crash, call the method again. [`Party::generate`], [`Party::refresh`] and
//! [`Party::reshare`] are idempotent: if the work is done, they return its result. Peers are
//! answered only during a call, so an idle party should run [`Party::serve`].
//!
//! A peer may have the signature of a signing call that failed here, so repeat it only with the
//! same message. [`SignError`] says whether this node's signature share may have left.
//!
//! # Records
//! | key | content | erased |
//! |---|---|---|
//! | `key.<name>` | first committee, certificates, [`Lineage`] | never |
//! | `share.<name>.<epoch>.<sharing>` | share and ECDSA pair setups (**secret**) | when [`Lineage::held`] no longer lists it |
//! | `replay.<session>` | a joined key generation or reshare; create-once | never |
//! | `replay.p<period>.<session>`, `entry.p<period>.<entry>` | the session and spent entry of an ECDSA signature; create-once | in a later period |
//! | `period` | the current period | never |
//! | `channels.<name>`, `ledger.<name>`, `ledger.<name>.<hash>` | counters, open channels and idempotency keys: see [`channel`] | never |
//! | `recheck.<peer>`, `recheck.<peer>.<name>` | a peer's first ECDSA messages | when their check has a durable result |
//! | `migration.<public key>` | the name and committee that a key was migrated to; create-once | by an operator |
//! | `poison.<pair>` | a pair setup that failed a check | never |
//! | `conflict.<name>` | a second certificate for one epoch and attempt; stops the key | by an operator |
//!
//! # Security
//! * Channels must be authenticated and private, and deliver each peer's messages in order. Lost
//!   or reordered messages only make an operation fail. Repeated ones are skipped.
//! * Every reshare has proofs of possession, and certificates without them are ignored, so identity
//!   keys alone can neither erase a share nor stop a key.
//! * Never restore a store from an older copy, and never resume a snapshot of the process twice.
//!   Both undo records that prevent a second use (specification, 6.4 and 9.7).
//! * A dishonest member that withholds its last message in two attempts of a key generation can
//!   give honest members different keys under one name. No share is erased, and their next
//!   operation fails. Run [`Party::sync`] before you publish a new key.
//! * Approve one committee for each epoch. If two reshares have no honest participant in common, a
//!   dishonest member can complete both. The conflict stops the key.

mod active;
pub mod channel;
mod conformance;
mod decline;
mod error;
mod frame;
mod generate;
mod handshake;
mod history;
mod identity;
mod inbox;
mod link;
pub mod migration;
mod poison;
mod records;
pub mod remote;
mod reshare_spec;
mod resharing;
pub mod shared;
mod sign_ecdsa;
mod sign_frost;
mod spend;
mod store;
pub mod wallet;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rand_core::{CryptoRng, Rng as _};

use self::active::ActiveKey;
pub use self::conformance::{ConformanceError, check_store};
pub use self::error::{PartyError, SignError};
pub use self::frame::MAX_FRAME;
use self::handshake::Operation;
pub use self::identity::NodeKeys;
use self::link::Link;
use self::poison::PoisonList;
use self::records::{KeyRecord, Records};
pub use self::reshare_spec::ReshareSpec;
use self::spend::SpendLog;
pub use self::store::{MAX_RECORD_KEY, RecordStore};
use self::wallet::CopySettings;
use crate::id::NodeId;
use crate::identity::IdentityKey;
use crate::keys::{KeyShare, PublicKeyPackage};
use crate::lineage::Lineage;
use crate::roster::Roster;
use crate::{Transport, os_rng};

const DEFAULT_TIMEOUT_MS: u64 = 30_000;

/// One node's keys, and the operations on them. See the [module documentation](self).
///
/// Keys have names of 1 to 64 characters from `a-z`, `0-9`, `-` and `_`, the same at every member.
/// Randomness comes from the operating system. Dropping the future of a call is safe: the next
/// call recovers as after a crash.
#[derive(Debug)]
pub struct Party<S, T> {
    identity: Arc<IdentityKey>,
    me: NodeId,
    records: Records<S>,
    link: Link<T>,
    poison: PoisonList,
    spend_log: SpendLog,
    copies: CopySettings,
    timeout_ms: u64,
    declines_mismatches: bool,
    /// The raised limits on the gap between this node's next reshare attempt and a peer's, by key.
    attempt_margins: BTreeMap<String, u32>,
    /// Whether the last operation may have left writes undone.
    needs_recovery: bool,
}

impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// Opens a party and finishes what a crash left undone: checks of ECDSA messages, and erasures.
    /// Missing certificates are fetched from peers by the next operation on their key.
    ///
    /// # Errors
    /// [`PartyError::Store`] or [`PartyError::CorruptRecord`].
    pub async fn open(identity: IdentityKey, store: S, transport: T) -> Result<Self, PartyError> {
        let mut records = Records::new(store);
        let mut party = Self {
            me: identity.public().node_id(),
            identity: Arc::new(identity),
            poison: PoisonList::load(&mut records).await?,
            records,
            link: Link::new(transport),
            spend_log: SpendLog::default(),
            copies: CopySettings::default(),
            timeout_ms: DEFAULT_TIMEOUT_MS,
            declines_mismatches: false,
            attempt_margins: BTreeMap::new(),
            needs_recovery: true,
        };
        party.recover().await?;
        Ok(party)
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

    /// The names of the keys in the store, in ascending order.
    ///
    /// # Errors
    /// [`PartyError::Store`].
    pub async fn key_names(&mut self) -> Result<Vec<String>, PartyError> {
        self.records.key_names().await
    }

    /// The sharings of a key as this node knows them. [`Lineage::active`] has the public key, and
    /// [`Lineage::held`] lists the shares that are still stored.
    ///
    /// # Errors
    /// [`PartyError::UnknownKey`], or a failure of the store.
    pub async fn lineage(&mut self, name: &str) -> Result<Lineage, PartyError> {
        self.records.refuse_wallet(name).await?;
        Ok(known(name, self.records.key(name).await?)?.lineage)
    }

    /// The committee of the active sharing.
    ///
    /// # Errors
    /// As [`Self::lineage`].
    pub async fn roster(&mut self, name: &str) -> Result<Roster, PartyError> {
        self.records.refuse_wallet(name).await?;
        Ok(known(name, self.records.active_key(name).await?)?.roster.clone())
    }

    /// This node's share of the active sharing, for [`crate::backup`] and [`crate::export`].
    ///
    /// # Errors
    /// As [`Self::lineage`], and [`PartyError::NoShare`].
    pub async fn share(&mut self, name: &str) -> Result<KeyShare, PartyError> {
        self.records.refuse_wallet(name).await?;
        let key = known(name, self.records.active_key(name).await?)?;
        Ok(self.records.secrets(name, &key).await?.share)
    }

    /// Waits until all members of a key call this method and have the same active sharing. A node
    /// that learns that it is no longer a member erases its share and returns at once. Afterwards,
    /// alert an operator if [`Lineage::retained`] lists a share: see [`Self::erase_retained`].
    ///
    /// # Errors
    /// [`PartyError::SharingMismatch`] if certificates cannot bring the members together.
    pub async fn sync(&mut self, name: &str) -> Result<PublicKeyPackage, PartyError> {
        let (mut key, deadline_ms) = self.begin(name).await?;
        loop {
            let roster = self.committee(name, key.as_ref()).await?;
            let is_joining = key.as_ref().is_some_and(|key| key.uncertified().next().is_some());
            if roster.get(&self.me).is_none() && !is_joining {
                break;
            }
            let nodes = roster.nodes().chain([self.me]);
            let operation = Operation::new(name, "sync", &[], nodes, deadline_ms);
            if self.agree(&operation, &mut key).await?.is_some() {
                break;
            }
        }
        self.link.flush().await?;
        Ok(self.finish(known(name, key)?.lineage.active().clone()))
    }

    /// Sends missing certificates to peers that ask for them, for `duration_ms`. Joins no
    /// operation.
    ///
    /// # Errors
    /// A failure of the transport or the store.
    pub async fn serve(&mut self, duration_ms: u64) -> Result<(), PartyError> {
        self.recover().await?;
        let deadline_ms = self.link.now_ms().saturating_add(duration_ms);
        while self.link.now_ms() < deadline_ms {
            self.answer_peers(None).await?;
            self.link.poll(&BTreeSet::new(), deadline_ms).await?;
        }
        self.answer_peers(None).await?;
        self.link.flush().await
    }

    /// Starts an operation. Returns the key, if it exists, and the deadline of the handshake.
    async fn begin(&mut self, name: &str) -> Result<(Option<KeyRecord>, u64), PartyError> {
        self.recover().await?;
        self.records.refuse_wallet(name).await?;
        self.refuse_copied_identity().await?;
        let key = self.records.usable_key(name, &self.me).await?;
        self.needs_recovery = true;
        Ok((key, self.deadline_ms()))
    }

    /// As [`Self::begin`], for an operation that needs only the active sharing.
    async fn begin_active(
        &mut self,
        name: &str,
    ) -> Result<(Option<Arc<ActiveKey>>, u64), PartyError> {
        self.recover().await?;
        self.records.refuse_wallet(name).await?;
        let key = self.records.cached_key(name).await?;
        self.records.check_conflict(name, &self.me).await?;
        self.needs_recovery = true;
        Ok((key, self.deadline_ms()))
    }

    /// Ends an operation that has made all its writes.
    const fn finish<O>(&mut self, output: O) -> O {
        self.needs_recovery = false;
        output
    }

    async fn recover(&mut self) -> Result<(), PartyError> {
        if self.needs_recovery {
            self.records.cache.clear();
            self.poison.save(&mut self.records).await?;
            self.recheck_messages().await?;
            self.records.erase_all_old_shares().await?;
            self.needs_recovery = false;
        } else if self.poison.has_deferred_checks() {
            self.recheck_messages().await?;
        }
        Ok(())
    }

    /// The active committee, or that of a key generation whose certificate is still missing.
    async fn committee(
        &mut self,
        name: &str,
        key: Option<&KeyRecord>,
    ) -> Result<Roster, PartyError> {
        match key {
            Some(key) => Ok(key.roster().clone()),
            None => known(name, self.records.pending_roster(name).await?),
        }
    }

    fn deadline_ms(&self) -> u64 {
        self.link.now_ms().saturating_add(self.timeout_ms)
    }
}

fn known<K>(name: &str, found: Option<K>) -> Result<K, PartyError> {
    found.ok_or_else(|| PartyError::UnknownKey(name.to_owned()))
}

/// Not a parameter: a generator that repeats after a restart would repeat nonces.
fn rng() -> impl CryptoRng {
    os_rng()
}

fn random_nonce() -> [u8; 32] {
    let mut nonce = [0; 32];
    rng().fill_bytes(&mut nonce);
    nonce
}
