//! A node's long-term keys, kept in its store.

use zeroize::Zeroizing;

use super::records::{corrupt, read_version};
use super::{PartyError, RecordStore, rng};
use crate::codec::{DecodeError, Reader};
use crate::id::PartyIndex;
use crate::identity::{ExchangeKey, IdentityKey};
use crate::roster::Member;

/// `u8 1 | identity seed 32 | exchange key 32`.
const RECORD: &str = "identity";

/// The identity key and exchange key of a node. Secret; wiped when dropped.
#[derive(Debug)]
#[non_exhaustive]
pub struct NodeKeys {
    /// Signs the node's messages.
    pub identity: IdentityKey,
    /// Opens exports and backups that are addressed to the node.
    pub exchange: ExchangeKey,
}

impl NodeKeys {
    /// Reads the record `identity`, or generates and stores new keys if there is none.
    ///
    /// # Errors
    /// [`PartyError::Store`] or [`PartyError::CorruptRecord`].
    pub async fn load_or_generate(store: &mut impl RecordStore) -> Result<Self, PartyError> {
        if let Some(keys) = Self::load(store).await? {
            return Ok(keys);
        }
        let keys = Self::with_identity(IdentityKey::generate(&mut rng()));
        if store.create(RECORD, &keys.encode()).await? {
            return Ok(keys);
        }
        // Another handle was first, and may be using its keys already.
        Self::decode(&store.get(RECORD).await?.unwrap_or_default()).map_err(corrupt(RECORD))
    }

    /// This node's entry in a [`Roster`](crate::roster::Roster).
    #[must_use]
    pub fn member(&self, index: PartyIndex) -> Member {
        Member { index, identity: self.identity.public(), exchange: self.exchange.public() }
    }

    pub(super) async fn load(store: &mut impl RecordStore) -> Result<Option<Self>, PartyError> {
        let bytes = store.get(RECORD).await?;
        bytes.map(|bytes| Self::decode(&bytes)).transpose().map_err(corrupt(RECORD))
    }

    /// The caller must have checked that nothing depends on the stored keys.
    pub(super) async fn replace_identity(
        store: &mut impl RecordStore,
        identity: IdentityKey,
    ) -> Result<(), PartyError> {
        Ok(store.put(RECORD, &Self::with_identity(identity).encode()).await?)
    }

    fn with_identity(identity: IdentityKey) -> Self {
        Self { identity, exchange: ExchangeKey::generate(&mut rng()) }
    }

    fn encode(&self) -> Zeroizing<Vec<u8>> {
        let (seed, exchange) =
            (self.identity.dangerous_to_seed(), self.exchange.dangerous_to_bytes());
        Zeroizing::new([&[super::records::VERSION], &seed[..], &exchange[..]].concat())
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        read_version(&mut reader)?;
        let identity = IdentityKey::from_seed(Zeroizing::new(reader.array("identity")?));
        let exchange = Zeroizing::new(reader.array("exchange")?);
        let exchange = ExchangeKey::dangerous_from_bytes(&exchange)?;
        reader.finish("keys")?;
        Ok(Self { identity, exchange })
    }
}
