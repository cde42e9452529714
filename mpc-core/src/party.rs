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
//! | `encryption` | the wrapped data key of an [`EncryptedStore`] | never |
//! | `period` | the current period | never |
//! | `starts` | the number of parties that have signed without spend records; keeps their nonces apart | never |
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

// Rustdoc lists the methods of `Party` in the order of these modules. The blank lines keep rustfmt
// from sorting them.
mod open;

mod generate;
mod sign_item;

mod sign_ecdsa;
mod sign_frost;

mod key_state;
mod resharing;

mod decline;
pub mod migration;
mod poison;

mod active;
pub mod channel;
mod conformance;
mod counter;
mod encrypted_store;
mod error;
mod frame;
mod handshake;
mod history;
mod identity;
mod inbox;
mod link;
mod records;
pub mod remote;
mod reshare_spec;
pub mod shared;
mod spend;
mod store;
mod stored_key;
pub mod wallet;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use rand_core::{CryptoRng, Rng as _};

use self::active::ActiveKey;
pub use self::conformance::{ConformanceError, check_store};
use self::counter::SessionCounter;
pub use self::encrypted_store::{EncryptedStore, Rotation};
pub use self::error::{PartyError, SignError};
pub use self::frame::MAX_FRAME;
pub use self::identity::NodeKeys;
use self::link::Link;
use self::poison::PoisonList;
#[doc(hidden)]
pub use self::poison::PoisonTable;
use self::records::{KeyRecord, Records};
pub use self::reshare_spec::ReshareSpec;
use self::spend::SpendLog;
pub use self::store::{MAX_RECORD_KEY, RecordStore};
#[doc(hidden)]
pub use self::stored_key::{KeyOutline, StoredKey};
use self::wallet::CopySettings;
use crate::id::NodeId;
use crate::identity::IdentityKey;
#[cfg(doc)]
use crate::lineage::Lineage;
use crate::roster::Roster;
use crate::secret::SecretBytes;
use crate::{Transport, os_rng};

/// One node's keys, and the operations on them. See the [module documentation](self).
///
/// Keys have names of 1 to 64 characters from `a-z`, `0-9`, `-` and `_`, the same at every member.
/// Randomness comes from the operating system. Dropping the future of a call is safe: the next
/// call recovers as after a crash.
///
/// | task | start with |
/// |---|---|
/// | open a party | [`open`](Self::open) |
/// | create a key | [`generate`](Self::generate), [`migrate`](Self::migrate) |
/// | sign | [`sign_item`](Self::sign_item), for every scheme |
/// | read a key | [`lineage`](Self::lineage), [`roster`](Self::roster), [`share`](Self::share) |
/// | renew shares, change members | [`refresh`](Self::refresh), [`reshare`](Self::reshare), [`sync`](Self::sync) |
/// | sign between a device and a server | [`channel`] |
/// | recover a device's key | [`wallet`] |
#[derive(Debug)]
pub struct Party<S, T> {
    identity: Arc<IdentityKey>,
    me: NodeId,
    records: Records<S>,
    link: Link<T>,
    poison: PoisonList,
    spend_log: SpendLog,
    counter: Option<Arc<SessionCounter>>,
    entropy: Entropy,
    copies: CopySettings,
    timeout_ms: u64,
    declines_mismatches: bool,
    /// The raised limits on the gap between this node's next reshare attempt and a peer's, by key.
    attempt_margins: Arc<Mutex<BTreeMap<String, u32>>>,
    /// The key of the last operation, if that may have left writes undone.
    interrupted: Option<String>,
}

impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// Starts an operation. Returns the key, if it exists, and the deadline of the handshake.
    async fn begin(&mut self, name: &str) -> Result<(Option<KeyRecord>, u64), PartyError> {
        self.recover().await?;
        self.records.refuse_wallet(name).await?;
        self.refuse_copied_identity().await?;
        let key = self.records.usable_key(name, &self.me).await?;
        self.interrupted = Some(name.to_owned());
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
        self.interrupted = Some(name.to_owned());
        Ok((key, self.deadline_ms()))
    }

    /// Ends an operation that has made all its writes.
    fn finish<O>(&mut self, output: O) -> O {
        self.interrupted = None;
        output
    }

    async fn recover(&mut self) -> Result<(), PartyError> {
        if let Some(name) = &self.interrupted {
            // An operation changes the key and share records of one key only.
            let shares = format!("share.{name}.");
            self.records.cache.remove(name);
            self.poison.save(&mut self.records).await?;
            self.recheck_messages().await?;
            self.records.erase_surplus_shares(&shares).await?;
            self.interrupted = None;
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
#[expect(clippy::disallowed_methods, reason = "a party supplies the randomness of its protocols")]
fn rng() -> impl CryptoRng {
    os_rng()
}

/// A source of fresh bytes. Only tests use another one than [`system_entropy`].
type Entropy = fn() -> SecretBytes<32>;

fn system_entropy() -> SecretBytes<32> {
    SecretBytes::random(&mut rng())
}

fn random_nonce() -> [u8; 32] {
    let mut nonce = [0; 32];
    rng().fill_bytes(&mut nonce);
    nonce
}
