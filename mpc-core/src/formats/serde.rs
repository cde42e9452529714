//! Serde for public values. Deserializing makes every check of the type's own decoder.

use core::convert::Infallible;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{decode_hex, to_array};
use crate::backup::Backup;
use crate::ecdsa::EcdsaSignature;
use crate::frost::Signature;
use crate::hd::DerivationPath;
use crate::id::{
    Epoch, KeyId, NodeId, PairId, PartyIndex, PoolId, Purpose, RequestId, SessionId, SharingId,
};
use crate::identity::IdentityPublic;
use crate::keys::PublicKeyPackage;
use crate::party::ReshareSpec;
use crate::party::channel::{Item, Signed};
use crate::roster::{Member, Roster};

/// Implements `Serialize` by a conversion, and `Deserialize` if its inverse is given.
macro_rules! serde_by {
    ($($type:ty),*: $encode:expr) => {$(
        impl Serialize for $type {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                let encode: fn(&Self) -> _ = $encode;
                encode(self).serialize(serializer)
            }
        }
    )*};
    ($($type:ty),*: $encode:expr, $decode:expr) => {$(
        serde_by!($type: $encode);

        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                Deserialize::deserialize(deserializer).map($decode)?.map_err(D::Error::custom)
            }
        }
    )*};
}

serde_by!(DerivationPath, KeyId, NodeId, PairId, PoolId, RequestId, SessionId, SharingId:
    Self::to_string,
    |text: String| text.parse::<Self>()
);
serde_by!(Backup, Item, Member, PublicKeyPackage, ReshareSpec, Roster:
    |value| encode_hex(&value.encode()),
    |text: String| Self::decode(&decode_hex("hex", &text)?)
);
serde_by!(IdentityPublic:
    |key| encode_hex(key.as_bytes()),
    |text: String| Self::from_bytes(&to_array("identity", &decode_hex("identity", &text)?)?)
);
serde_by!(Purpose:
    |purpose| purpose.as_str(),
    |name: String| Self::parse(&name).ok_or("unknown purpose; use bip340, ecdsa, ecdsa-raw or ed25519")
);
serde_by!(PartyIndex: |index| index.get(), Self::new);
serde_by!(Epoch: |epoch| epoch.0, |number| Ok::<_, Infallible>(Self(number)));

// Values of these types have been verified, which a deserializer cannot do.
serde_by!(EcdsaSignature: |signature| encode_hex(&signature.to_recoverable_bytes()));
serde_by!(Signature: |signature| encode_hex(signature.as_bytes()));

impl Serialize for Signed {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Ecdsa(signature) => signature.serialize(serializer),
            Self::Schnorr(signature) => signature.serialize(serializer),
        }
    }
}

fn encode_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
