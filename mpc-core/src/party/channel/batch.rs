//! The items that a device asks to sign. Both ends hash the preimages themselves.

use super::message::{read_list, read_text, write_list};
use super::signer::ChannelSigner;
use super::{MAX_BATCH, MAX_BATCH_BYTES};
use crate::Misuse;
use crate::codec::{DecodeError, Problem, Reader, Writer};
use crate::ecdsa::{self, EcdsaSignature, Payload};
use crate::frost::{self, Tweak};
use crate::hd::DerivationPath;
use crate::id::{Purpose, RequestId};
use crate::keys::PublicKeyPackage;
use crate::transcript::ciphersuite::bip340_tagged;
use crate::transcript::{self, Tag};

const MAX_IDEMPOTENCY_KEY: usize = 64;

/// A signature algorithm, with the hash function that it applies to a preimage.
///
/// No scheme signs a digest. Those that hash with SHA-256, which include the three for Bitcoin,
/// refuse a preimage of 32 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Scheme {
    /// ECDSA over SHA-256. A preimage of 32 bytes is refused: it could be the hash of a Bitcoin
    /// transaction that the other parties have not seen.
    EcdsaSha256,
    /// ECDSA over double SHA-256, as in Bitcoin.
    EcdsaDoubleSha256,
    /// ECDSA over Keccak-256, as in Ethereum.
    EcdsaKeccak256,
    /// Ed25519 over a message of at most 32 KiB.
    Ed25519,
    /// A BIP 341 key path spend. The preimage is the input of the `TapSighash` hash: a zero byte,
    /// then `SigMsg`.
    TaprootKeyPath {
        /// Root of the script tree; `None` if there is no tree.
        merkle_root: Option<[u8; 32]>,
    },
    /// A BIP 342 script path spend under the untweaked key. The preimage is the input of the
    /// `TapSighash` hash.
    TaprootScriptPath,
}

impl Scheme {
    const fn purpose(self) -> Purpose {
        match self {
            Self::EcdsaSha256 | Self::EcdsaDoubleSha256 | Self::EcdsaKeccak256 => Purpose::Ecdsa,
            Self::Ed25519 => Purpose::Ed25519,
            Self::TaprootKeyPath { .. } | Self::TaprootScriptPath => Purpose::Bip340,
        }
    }
}

/// One message to sign.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Item {
    /// The signature algorithm and hash function.
    pub scheme: Scheme,
    /// The path of the child key that signs.
    pub path: DerivationPath,
    /// The message before it is hashed.
    pub preimage: Vec<u8>,
}

impl Item {
    /// Creates an item.
    #[must_use]
    pub fn new(scheme: Scheme, path: DerivationPath, preimage: impl Into<Vec<u8>>) -> Self {
        Self { scheme, path, preimage: preimage.into() }
    }

    pub(super) fn ecdsa_request(
        &self,
        signer: &ChannelSigner,
        id: RequestId,
    ) -> Result<ecdsa::SigningRequest, Misuse> {
        let key = signer.share.public();
        let payload = self.ecdsa_payload().ok_or_else(|| self.wrong_purpose(key))?;
        ecdsa::SigningRequest::new(key, &signer.signers(), &self.path, &payload, id)
    }

    pub(in crate::party) fn ecdsa_payload(&self) -> Option<Payload<'_>> {
        match self.scheme {
            Scheme::EcdsaSha256 => Some(Payload::Sha256(&self.preimage)),
            Scheme::EcdsaDoubleSha256 => Some(Payload::DoubleSha256(&self.preimage)),
            Scheme::EcdsaKeccak256 => Some(Payload::Keccak256(&self.preimage)),
            _ => None,
        }
    }

    pub(in crate::party) fn frost_request(&self) -> Result<frost::SigningRequest, Misuse> {
        let sighash = || bip340_tagged("TapSighash", &[&self.preimage]).to_vec();
        let (message, tweak) = match self.scheme {
            Scheme::TaprootKeyPath { merkle_root } => {
                (sighash(), Tweak::TaprootKeyPath { merkle_root })
            }
            Scheme::TaprootScriptPath => (sighash(), Tweak::PlainBip340),
            _ => (self.preimage.clone(), Tweak::None),
        };
        let request = frost::SigningRequest::new(self.scheme.purpose(), message, tweak)?;
        Ok(request.with_path(self.path.clone()))
    }

    fn wrong_purpose(&self, key: &PublicKeyPackage) -> Misuse {
        Misuse::WrongPurpose { key: key.purpose(), request: self.scheme.purpose() }
    }

    /// Checks that the item suits `key`.
    ///
    /// # Errors
    /// [`Misuse`] if the key has another purpose, or the [`Scheme`] refuses the preimage.
    pub fn check(&self, key: &PublicKeyPackage) -> Result<(), Misuse> {
        if self.scheme.purpose() != key.purpose() {
            return Err(self.wrong_purpose(key));
        }
        self.check_preimage()
    }

    pub(in crate::party) fn check_preimage(&self) -> Result<(), Misuse> {
        match self.scheme {
            Scheme::Ed25519 => self.frost_request().map(drop),
            Scheme::EcdsaKeccak256 => Ok(()),
            // No Bitcoin preimage has 32 bytes, but many libraries return its digest by that name.
            _ if self.preimage.len() == 32 => Err(Misuse::InvalidRequest(
                "a preimage of 32 bytes may be a digest; pass the whole message before hashing",
            )),
            _ => Ok(()),
        }
    }

    /// The canonical encoding: `u8 scheme | merkle root 32, if any | u8 depth | u32 indices |
    /// preimage`.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        match self.scheme {
            Scheme::EcdsaSha256 => out.u8(1),
            Scheme::EcdsaDoubleSha256 => out.u8(2),
            Scheme::EcdsaKeccak256 => out.u8(3),
            Scheme::Ed25519 => out.u8(4),
            Scheme::TaprootKeyPath { merkle_root: None } => out.u8(5),
            Scheme::TaprootKeyPath { merkle_root: Some(root) } => out.u8(6).bytes(&root),
            Scheme::TaprootScriptPath => out.u8(7),
        };
        out.u8(u8::try_from(self.path.indices().len()).unwrap_or(u8::MAX));
        for index in self.path.indices() {
            out.u32(*index);
        }
        out.bytes(&self.preimage);
        out.finish()
    }

    /// Decodes [`Self::encode`]. The preimage is the rest of `bytes`, whatever its length.
    ///
    /// # Errors
    /// A `DecodeError` for the first invalid field.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let scheme = match reader.u8("scheme")? {
            1 => Scheme::EcdsaSha256,
            2 => Scheme::EcdsaDoubleSha256,
            3 => Scheme::EcdsaKeccak256,
            4 => Scheme::Ed25519,
            5 => Scheme::TaprootKeyPath { merkle_root: None },
            6 => Scheme::TaprootKeyPath { merkle_root: Some(reader.array("merkle root")?) },
            7 => Scheme::TaprootScriptPath,
            _ => return Err(DecodeError::new("scheme", Problem::Unknown)),
        };
        let indices = (0..reader.u8("depth")?).map(|_| reader.u32("index"));
        let path = DerivationPath::new(indices.collect::<Result<Vec<_>, _>>()?);
        let path = path.map_err(|_| DecodeError::new("path", Problem::Unknown))?;
        Ok(Self::new(scheme, path, reader.rest()))
    }
}

/// The verified signature of an [`Item`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Signed {
    /// An ECDSA signature.
    Ecdsa(EcdsaSignature),
    /// An Ed25519 or BIP 340 signature.
    Schnorr(frost::Signature),
}

impl Signed {
    /// The 64 bytes of the signature; `r || s` for ECDSA.
    #[must_use]
    pub fn to_bytes(&self) -> [u8; 64] {
        match self {
            Self::Ecdsa(signature) => signature.to_bytes(),
            Self::Schnorr(signature) => *signature.as_bytes(),
        }
    }

    /// The recovery id of an ECDSA signature.
    #[must_use]
    pub const fn recovery_id(&self) -> Option<u8> {
        match self {
            Self::Ecdsa(signature) => Some(signature.recovery_id()),
            Self::Schnorr(_) => None,
        }
    }
}

/// Items that are valid for a key, and are signed or declined together.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) idempotency_key: String,
    pub(super) context: Vec<u8>,
    pub(super) items: Vec<Item>,
    /// Covers neither channel nor sharing, so that a retry after a refresh has the same digest.
    pub(super) digest: [u8; 32],
}

impl Batch {
    pub(super) fn new(
        key: &PublicKeyPackage,
        idempotency_key: &str,
        items: &[Item],
        context: &[u8],
    ) -> Result<Self, Misuse> {
        if !(1..=MAX_IDEMPOTENCY_KEY).contains(&idempotency_key.len()) {
            return Err(Misuse::InvalidRequest("an idempotency key must have 1 to 64 bytes"));
        }
        if !(1..=MAX_BATCH).contains(&items.len()) {
            return Err(Misuse::InvalidRequest("a batch must have 1 to 16 items"));
        }
        let lengths = items.iter().map(|item| item.preimage.len());
        if lengths.fold(context.len(), usize::saturating_add) > MAX_BATCH_BYTES {
            return Err(Misuse::InvalidRequest("the batch has more than 256 KiB; split it"));
        }
        items.iter().try_for_each(|item| item.check(key))?;
        let hash = transcript::hash(Tag::CHANNEL_BATCH).field(key.key_id());
        Ok(Self {
            idempotency_key: idempotency_key.to_owned(),
            context: context.to_vec(),
            items: items.to_vec(),
            digest: hash.list(items.iter().map(Item::encode)).digest(),
        })
    }

    pub(super) fn write(&self, out: &mut Writer) {
        out.var(self.idempotency_key.as_bytes()).var(&self.context);
        write_list(out, self.items.iter().map(Item::encode).collect());
    }

    pub(super) fn read(
        key: &PublicKeyPackage,
        reader: &mut Reader<'_>,
    ) -> Result<Self, DecodeError> {
        let idempotency_key = read_text(reader, "idempotency key", MAX_IDEMPOTENCY_KEY)?;
        let context = reader.var("context", MAX_BATCH_BYTES)?;
        let items = read_list(reader)?.into_iter().map(Item::decode);
        Self::new(key, idempotency_key, &items.collect::<Result<Vec<_>, _>>()?, context)
            .map_err(|_| DecodeError::new("batch", Problem::Unknown))
    }
}
