//! The ids of requests, transfers, idempotency keys and ceremonies. Each has its own type, so that
//! passing one for another does not compile. Signing keys have the core's [`KeyId`].
//!
//! An id is ordered, stored and sent as its 32 bytes, and is displayed in hex.

use core::fmt;

use quorate_core::id::KeyId;
use quorate_policy::evaluate::Approved;
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::payload::round_id;
use quorate_proto::convert::array;
use quorate_proto::non_signing::NonSigningSubject;
use sha2::{Digest as _, Sha256};

use crate::codec::Writer;
use crate::refusal::NodeRefusal;

macro_rules! id_type {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name([u8; 32]);

        impl $name {
            /// Wraps bytes from the store, the wire or another crate.
            pub const fn from_bytes(bytes: [u8; 32]) -> Self {
                Self(bytes)
            }

            /// The 32 bytes.
            pub const fn as_bytes(&self) -> &[u8; 32] {
                &self.0
            }
        }

        impl AsRef<[u8]> for $name {
            fn as_ref(&self) -> &[u8] {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&hex::encode(self.0))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}({self})", stringify!($name))
            }
        }
    };
}

id_type!(
    /// Identifies a signed request of any kind: a raw request, a transfer, an attempt or a retry.
    RequestDigest
);
id_type!(
    /// Identifies a transfer: the digest of its request.
    TransferId
);
id_type!(
    /// Identifies the subject of a non-signing commitment or of a share mark: a request, a whole
    /// transfer, or one round of a transfer.
    SubjectId
);
id_type!(
    /// The hash of an initiator and one of its idempotency keys.
    IdempotencyKey
);
id_type!(
    /// Identifies a ceremony: the request id of a key generation or import, or the digest of a
    /// reshare's request.
    CeremonyId
);

impl RequestDigest {
    /// Returns the digest of a request.
    pub const fn of(signed: &SignedIntent) -> Self {
        Self(signed.digest())
    }

    /// Returns the digest of the request that a verdict approves.
    pub fn of_approved(approved: &Approved) -> Self {
        Self(*approved.digest())
    }

    /// Reads the `intent_digest` of a call.
    pub fn read(bytes: &[u8]) -> Result<Self, NodeRefusal> {
        array("intent digest", bytes).map(Self).map_err(NodeRefusal::malformed)
    }
}

impl TransferId {
    /// Returns the id of a request that the caller knows to be a transfer.
    pub const fn of(transfer: &SignedIntent) -> Self {
        Self(transfer.digest())
    }

    /// Returns the id of one round of this transfer.
    pub(crate) fn round(self, round: u8) -> SubjectId {
        SubjectId(round_id(&self.0, round))
    }
}

impl SubjectId {
    /// Returns the id of a commitment's subject.
    pub fn of(subject: &NonSigningSubject) -> Self {
        Self(subject.id())
    }

    /// Returns the digest under which to look for the subject's request. A round finds nothing,
    /// because its id is hashed with another tag.
    pub(crate) const fn as_request(self) -> RequestDigest {
        RequestDigest(self.0)
    }
}

impl IdempotencyKey {
    /// Returns the key of a request.
    pub(crate) fn of(signed: &SignedIntent) -> Self {
        Self::new(&signed.intent().initiator, &signed.intent().idempotency_key)
    }

    pub(crate) fn new(initiator: &str, idempotency_key: &str) -> Self {
        let named = Writer::new()
            .bytes(b"quorate/request-name/v1")
            .bytes(initiator.as_bytes())
            .bytes(idempotency_key.as_bytes())
            .finish();
        Self(Sha256::digest(named).into())
    }
}

impl CeremonyId {
    /// Reads the `request_id` of a call.
    pub fn read(bytes: &[u8]) -> Result<Self, NodeRefusal> {
        array("request id", bytes).map(Self).map_err(NodeRefusal::malformed)
    }
}

impl From<TransferId> for RequestDigest {
    fn from(transfer: TransferId) -> Self {
        Self(transfer.0)
    }
}

impl From<TransferId> for SubjectId {
    fn from(transfer: TransferId) -> Self {
        Self(transfer.0)
    }
}

impl From<RequestDigest> for SubjectId {
    fn from(request: RequestDigest) -> Self {
        Self(request.0)
    }
}

/// Returns the id of the key that a request asks to sign with.
pub const fn key_id_of(intent: &Intent) -> KeyId {
    KeyId::from_bytes(intent.key_id)
}

/// Reads the `key_id` of a call.
pub fn read_key_id(bytes: &[u8]) -> Result<KeyId, NodeRefusal> {
    array("key id", bytes).map(KeyId::from_bytes).map_err(NodeRefusal::malformed)
}
