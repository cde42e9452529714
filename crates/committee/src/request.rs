//! The requests that an approval callback sees.

use crate::limits::MAX_PREIMAGE;
use crate::{Batch, Error, ErrorKind, Item, PublicKeyPackage, Purpose};

pub(crate) const MAX_KEY_NAME: usize = 64;

/// An operation on a key. Signing needs two members. The others are *ceremonies*, which need all.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Action {
    /// Generates the key, or confirms that all members have the same one.
    Generate(Purpose),
    /// Signs the item. Check its scheme and path as well as its preimage.
    Sign(Item),
    /// Renews all shares.
    Refresh,
    /// Moves the key to the members in this host's own members file.
    Replace,
    /// Signs every item of the batch. A callback sees this only after
    /// [`Host::with_batches`](crate::Host::with_batches).
    SignBatch(Batch),
}

/// A proposed operation, for the callback of [`Host::start`](crate::Host::start) to approve.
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
            Action::Generate(_) | Action::Refresh | Action::Replace => &[],
        }
    }

    pub(crate) const fn is_ceremony(&self) -> bool {
        !matches!(self.action, Action::Sign(_) | Action::SignBatch(_))
    }
}
