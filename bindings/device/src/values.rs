//! The arguments and results that cross into other languages. None of them is secret.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use quorate_core::party::{channel, wallet};
use quorate_core::{hd::DerivationPath, id::Purpose};

use crate::error::{DeviceError, Result};

/// The longest text of a card, request or answer. Those of 16 guardians have under 10,000 bytes.
const MAX_TEXT: usize = 1 << 16;
/// The most guardians or answers in one call. Answers may repeat.
const MAX_LIST: usize = 64;

/// Derives the conversions of the platform that is being built.
macro_rules! exported {
    ($kind:ident: $($item:item)*) => {$(
        #[cfg_attr(
            target_arch = "wasm32",
            derive(serde::Serialize, serde::Deserialize),
            serde(rename_all = "camelCase")
        )]
        #[cfg_attr(not(target_arch = "wasm32"), derive(uniffi::$kind))]
        $item
    )*};
}

exported! { Enum:
    /// The signature algorithm of a wallet's key.
    pub enum KeyType {
        Ecdsa,
        Ed25519,
        Taproot,
    }

    /// A signature algorithm, with the hash function that it applies to a preimage.
    pub enum Scheme {
        EcdsaKeccak256,
        EcdsaSha256,
        EcdsaDoubleSha256,
        Ed25519,
        TaprootKeyPath,
        TaprootScriptPath,
    }
}

exported! { Record:
    /// A guardian's public keys. The user must have `did` directly from the guardian.
    pub struct Guardian {
        pub did: String,
        pub contact: String,
    }

    /// Up to 16 guardians, of which `threshold` can recover a wallet.
    pub struct Guardians {
        pub threshold: u16,
        pub members: Vec<Guardian>,
    }

    /// The public state of a wallet. It reveals no address.
    pub struct WalletInfo {
        pub key_type: KeyType,
        pub epoch: u32,
        pub card: String,
        pub guardians: Guardians,
        pub is_recoverable: bool,
        /// True from a recovery that was cancelled after its release until the next change of
        /// guardians. Its requester may have the guardians' parts.
        #[cfg_attr(not(target_arch = "wasm32"), uniffi(default = false))]
        pub should_change_guardians: bool,
        /// Whether the server keeps a copy of this share for further devices.
        #[cfg_attr(not(target_arch = "wasm32"), uniffi(default = false))]
        pub has_copy: bool,
        /// Whether this share is stale because another device has changed the guardians. Ask the
        /// owner whether they did that, then import the copy.
        #[cfg_attr(not(target_arch = "wasm32"), uniffi(default = false))]
        pub has_new_guardians: bool,
    }

    /// A recovery or a change of guardians that the current device can veto.
    pub struct PendingRecovery {
        pub ready_at_ms: u64,
        pub replaces_device: bool,
    }

    /// A request for the guardians, and the code that the user tells them directly.
    pub struct RecoveryRequest {
        pub request: String,
        pub code: String,
    }

    /// One message to sign, before it is hashed.
    pub struct Item {
        pub scheme: Scheme,
        #[cfg_attr(target_arch = "wasm32", serde(with = "serde_bytes"))]
        pub preimage: Vec<u8>,
        #[cfg_attr(not(target_arch = "wasm32"), uniffi(default = "m"))]
        pub path: String,
        #[cfg_attr(target_arch = "wasm32", serde(default, with = "serde_bytes"))]
        #[cfg_attr(not(target_arch = "wasm32"), uniffi(default = None))]
        pub merkle_root: Option<Vec<u8>>,
    }

    /// A verified signature of 64 bytes; `r || s` for ECDSA.
    pub struct Signature {
        #[cfg_attr(target_arch = "wasm32", serde(with = "serde_bytes"))]
        pub bytes: Vec<u8>,
        pub recovery_id: Option<u8>,
    }
}

pub(crate) fn to_text(bytes: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

/// Ignores white space, because mail and chat programs wrap long lines.
pub(crate) fn from_text<T, E>(
    name: &str,
    text: &str,
    decode: impl FnOnce(&[u8]) -> Result<T, E>,
) -> Result<T> {
    let text = (text.len() <= MAX_TEXT).then(|| String::from_iter(text.split_whitespace()));
    let value = text.and_then(|it| decode(&URL_SAFE_NO_PAD.decode(it).ok()?).ok());
    value.ok_or_else(|| DeviceError::invalid(format!("invalid {name}; copy its whole text again")))
}

fn bounded<T>(list: &[T]) -> Result<&[T]> {
    let cause = || format!("the list has over {MAX_LIST} entries; pass one for each guardian");
    (list.len() <= MAX_LIST).then_some(list).ok_or_else(|| DeviceError::invalid(cause()))
}

/// Skips invalid answers, so that one guardian cannot hold up the others.
pub(crate) fn answers<T, E>(texts: &[String], decode: fn(&[u8]) -> Result<T, E>) -> Result<Vec<T>> {
    Ok(bounded(texts)?.iter().filter_map(|it| from_text("answer", it, decode).ok()).collect())
}

pub(crate) fn array(name: &str, bytes: &[u8]) -> Result<[u8; 32]> {
    bytes.try_into().map_err(|_| DeviceError::invalid(format!("invalid {name}; pass 32 bytes")))
}

pub(crate) fn hex_key(name: &str, text: &str) -> Result<[u8; 32]> {
    let cause = || format!("invalid {name}; pass 64 hexadecimal digits");
    hex::FromHex::from_hex(text.trim()).map_err(|_| DeviceError::invalid(cause()))
}

/// Limits a time from the server to the year 9999, so that every platform can show it.
pub(crate) fn unix_ms(time: u64) -> u64 {
    time.min(253_402_300_799_999)
}

pub(crate) fn path(text: &str) -> Result<DerivationPath> {
    text.parse().map_err(DeviceError::invalid)
}

impl From<KeyType> for Purpose {
    fn from(key_type: KeyType) -> Self {
        match key_type {
            KeyType::Ecdsa => Self::Ecdsa,
            KeyType::Ed25519 => Self::Ed25519,
            KeyType::Taproot => Self::Bip340,
        }
    }
}

impl From<Purpose> for KeyType {
    fn from(purpose: Purpose) -> Self {
        match purpose {
            Purpose::Ecdsa | Purpose::EcdsaRaw => Self::Ecdsa,
            Purpose::Ed25519 => Self::Ed25519,
            Purpose::Bip340 => Self::Taproot,
        }
    }
}

impl From<&wallet::Guardian> for Guardian {
    fn from(guardian: &wallet::Guardian) -> Self {
        Self { did: guardian.did(), contact: to_text(&guardian.encode()) }
    }
}

impl From<wallet::Guardians> for Guardians {
    fn from(set: wallet::Guardians) -> Self {
        Self { threshold: set.threshold(), members: set.members().iter().map(Into::into).collect() }
    }
}

impl Guardians {
    pub(crate) fn parse(&self) -> Result<wallet::Guardians> {
        let members = bounded(&self.members)?.iter().map(|Guardian { did, contact }| {
            from_text("guardian", contact, |bytes| wallet::Guardian::from_did(did.trim(), bytes))
        });
        Ok(wallet::Guardians::new(self.threshold, members.collect::<Result<Vec<_>>>()?)?)
    }
}

impl Item {
    pub(crate) fn parse(self) -> Result<channel::Item> {
        let merkle_root = self.merkle_root.map(|it| array("Merkle root", &it)).transpose()?;
        let scheme = match self.scheme {
            Scheme::TaprootKeyPath => channel::Scheme::TaprootKeyPath { merkle_root },
            _ if merkle_root.is_some() => {
                return Err(DeviceError::invalid("this scheme has no Merkle root; remove it"));
            }
            Scheme::EcdsaKeccak256 => channel::Scheme::EcdsaKeccak256,
            Scheme::EcdsaSha256 => channel::Scheme::EcdsaSha256,
            Scheme::EcdsaDoubleSha256 => channel::Scheme::EcdsaDoubleSha256,
            Scheme::Ed25519 => channel::Scheme::Ed25519,
            Scheme::TaprootScriptPath => channel::Scheme::TaprootScriptPath,
        };
        Ok(channel::Item::new(scheme, path(&self.path)?, self.preimage))
    }
}

impl From<channel::Signed> for Signature {
    fn from(signed: channel::Signed) -> Self {
        Self { bytes: signed.to_bytes().to_vec(), recovery_id: signed.recovery_id() }
    }
}
