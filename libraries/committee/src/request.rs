//! The requests that an approval callback sees.

use sha2::{Digest as _, Sha256};
use tracing::Span;

use crate::limits::MAX_PREIMAGE;
use crate::{Batch, Error, ErrorKind, ExistingPublicKey, Item, PublicKeyPackage, Purpose};

pub(crate) const MAX_KEY_NAME: usize = 64;

/// An operation on a key. Signing needs two members. The others are *ceremonies*, which need all.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Action {
    /// Generates the key, or confirms that all members have the same one.
    Generate(Purpose),
    /// Signs the item. Compare the key's name and the whole item: the key and the path decide whose
    /// funds a preimage spends.
    Sign(Item),
    /// Renews all shares.
    Refresh,
    /// Moves the key to the members in this host's own members file.
    Replace,
    /// Signs every item of the batch. A callback sees this only after
    /// [`Host::with_batches`](crate::Host::with_batches).
    SignBatch(Batch),
    /// Takes a share of an existing key from the proposer. A callback sees this only for the key
    /// that [`Host::with_import`](crate::Host::with_import) names.
    Import(ExistingPublicKey),
}

/// A proposed operation, for the callback of [`Host::start`](crate::Host::start) to approve.
///
/// The methods `ethereum`, `solana` and `bitcoin` decode a transaction with its sender. Each needs
/// its [feature](crate#features).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    proposer: u16,
    key: String,
    action: Action,
    public: Option<PublicKeyPackage>,
}

impl Request {
    /// Creates a request, for example to test a callback.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`] for an invalid key name, a preimage over 256 KiB, or a key that
    /// would sign bare digests.
    pub fn new(proposer: u16, key: &str, action: Action) -> Result<Self, Error> {
        let is_name = (1..=MAX_KEY_NAME).contains(&key.len())
            && key.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_'));
        let problem = match &action {
            _ if !is_name => "invalid key name; use 1 to 64 characters from a-z, 0-9, '-' and '_'",
            Action::Sign(item) if item.preimage.len() > MAX_PREIMAGE => {
                "the preimage has more than 256 KiB; sign a shorter message"
            }
            Action::Generate(Purpose::EcdsaRaw) => {
                "a committee signs no bare digests; use Purpose::Ecdsa"
            }
            _ => return Ok(Self { proposer, key: key.to_owned(), action, public: None }),
        };
        Err(ErrorKind::InvalidInput.with(problem))
    }

    /// Sets the result of [`Self::public`], for example to test a callback.
    #[must_use]
    pub fn with_public(mut self, key: PublicKeyPackage) -> Self {
        self.public = Some(key);
        self
    }

    /// The index of the member that proposes, authenticated by TLS. It may be this host.
    #[must_use]
    pub const fn proposer(&self) -> u16 {
        self.proposer
    }

    /// The name of the key.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.key
    }

    /// The key, from this host's own store. Derive its children to recognise your own addresses,
    /// such as change. It is `None` only in a ceremony for a key that this host does not have yet.
    #[must_use]
    pub const fn public(&self) -> Option<&PublicKeyPackage> {
        self.public.as_ref()
    }

    /// The operation, with its whole payload.
    #[must_use]
    pub const fn action(&self) -> &Action {
        &self.action
    }

    /// The items to sign. A ceremony has none.
    pub(crate) fn items(&self) -> &[Item] {
        match &self.action {
            Action::Sign(item) => std::slice::from_ref(item),
            Action::SignBatch(batch) => batch.items(),
            Action::Generate(_) | Action::Import(_) | Action::Refresh | Action::Replace => &[],
        }
    }

    /// The context of a batch. Any other request has an empty one.
    pub(crate) fn context(&self) -> &[u8] {
        match &self.action {
            Action::SignBatch(batch) => batch.context(),
            _ => &[],
        }
    }

    /// The span of this request's events. Its fields are the same at every host.
    pub(crate) fn span(&self) -> Span {
        let action = match self.action {
            Action::Generate(_) => "generate",
            Action::Import(_) => "import",
            Action::Refresh => "refresh",
            Action::Replace => "replace",
            Action::Sign(_) | Action::SignBatch(_) => "sign",
        };
        let Self { proposer, key, .. } = self;
        tracing::info_span!("request", proposer, key, action, items = self.items_digest())
    }

    /// Eight bytes that tell signing requests apart, and show a repeated one.
    fn items_digest(&self) -> Option<String> {
        if self.is_ceremony() {
            return None;
        }
        let mut hash = Sha256::new();
        for item in self.items() {
            hash.update(Sha256::digest(item.encode()));
        }
        hash.finalize().get(..8).map(hex::encode)
    }

    pub(crate) const fn is_ceremony(&self) -> bool {
        !matches!(self.action, Action::Sign(_) | Action::SignBatch(_))
    }
}
