//! The stored form of a seal: its kind, the ticket for its device, and the data key wrapped under
//! the seal's secret.
//!
//! For [`UNLOCK`] only the wrapped key is stored, which keeps its format compatible.
//!
//! A *ticket* is the data from which a device recovers the secret. *Parts* are the printed M-of-N
//! shares of a seal that is kept on paper; in this file, `parts` is the key that they combine to.

use quorate_core::identity::ExchangeKey;
use quorate_keystore::{Cause, DEVICE_KINDS};
use quorate_node_state::codec::{Malformed, Reader, Writer};

use super::settings::{KEY_FILE, PASSPHRASE, Source};
use super::{Effort, Owner, Seal, SealError, Secret, UNLOCK, Vault, wrap};
use crate::store::Wraps;

const MAGIC: &[u8; 8] = b"QKEPT/1\n";

/// The kind of a seal whose secret is on paper.
pub(super) const PARTS: &str = "parts";

pub(super) struct StoredSeal<'a> {
    pub(super) kind: &'static str,
    ticket: &'a [u8],
    wrapped: &'a [u8],
}

impl<'a> StoredSeal<'a> {
    pub(super) fn decode(name: &str, bytes: &'a [u8]) -> Result<Self, SealError> {
        Self::read(name, bytes).map_err(|_| SealError::Malformed("data key".to_owned()))
    }

    fn read(name: &str, bytes: &'a [u8]) -> Result<Self, Malformed> {
        const MALFORMED: Malformed = Malformed("seal");
        if name == UNLOCK {
            let is_passphrase = wrap::is_passphrase(bytes)?;
            return Ok(Self {
                kind: if is_passphrase { PASSPHRASE } else { KEY_FILE },
                ticket: &[],
                wrapped: bytes,
            });
        }

        let mut reader = Reader::new("seal", bytes.strip_prefix(MAGIC).ok_or(MALFORMED)?);
        let kind = reader.bytes()?;
        let ticket = reader.bytes()?;
        let wrapped = reader.bytes()?;
        reader.finish()?;

        let mut kinds = DEVICE_KINDS.into_iter().chain([KEY_FILE, PASSPHRASE, PARTS]);
        Ok(Self {
            kind: kinds.find(|known| known.as_bytes() == kind).ok_or(MALFORMED)?,
            ticket,
            wrapped,
        })
    }
}

fn encode(kind: &str, ticket: &[u8], wrapped: &[u8]) -> Vec<u8> {
    let writer = Writer::new().fixed(MAGIC).bytes(kind.as_bytes());
    writer.bytes(ticket).bytes(wrapped).finish()
}

impl Seal {
    /// Wraps the data key and returns this seal's stored form.
    pub(super) fn wrap(&self, vault: &Vault) -> Result<Vec<u8>, SealError> {
        // A device's key is 32 bytes, and is used like the contents of a key file.
        let (secret, ticket) = match &self.source {
            Source::Device(device) => {
                let issued = device.issue().map_err(SealError::Device)?;
                (Secret::KeyFile(issued.key), issued.ticket)
            }
            Source::File(unlock) => (Secret::read(unlock)?, Vec::new()),
        };

        let wrapped = vault.wrap(&secret, Effort::default())?;
        Ok(match self.name.as_str() {
            UNLOCK => wrapped,
            _ => encode(self.kind(), &ticket, &wrapped),
        })
    }

    /// Unwraps the data key with this seal. Blocking.
    pub(super) fn open(&self, wraps: &Wraps, owner: &Owner) -> Result<Vault, SealError> {
        let name = &self.name;
        let bytes = wraps.get(name).ok_or_else(|| {
            SealError::Device(Cause::NotAdded.error(format_args!(
                "the store has no such seal; add it with `quorate node seal add {name}`, or take its table out of the configuration"
            )))
        })?;
        let stored = StoredSeal::decode(name, bytes)?;

        let secret = match &self.source {
            Source::Device(device) if stored.kind == device.kind() => {
                Secret::KeyFile(device.recover(stored.ticket).map_err(SealError::Device)?)
            }
            Source::Device(_) => return Err(SealError::WrongSecret("kind of device")),
            Source::File(unlock) => Secret::read(unlock)?,
        };

        Vault::unlock(&secret, owner.clone(), stored.wrapped).map_err(|error| match error {
            SealError::WrongSecret(_) if self.device().is_some() => {
                SealError::WrongSecret("device's key")
            }
            other => other,
        })
    }
}

fn secret_of(parts: &ExchangeKey) -> Secret {
    Secret::KeyFile(parts.dangerous_to_bytes())
}

/// Returns the stored form of a printed seal. Its public key distinguishes it from other printed
/// seals.
pub(super) fn wrap_for_parts(parts: &ExchangeKey, vault: &Vault) -> Result<Vec<u8>, SealError> {
    let wrapped = vault.wrap(&secret_of(parts), Effort::default())?;
    Ok(encode(PARTS, &parts.public(), &wrapped))
}

/// Returns the name of the seal that these parts belong to, and the unlocked vault.
pub(super) fn open_with_parts(
    parts: &ExchangeKey,
    wraps: &Wraps,
    owner: &Owner,
) -> Result<(String, Vault), SealError> {
    let (name, stored) = wraps
        .iter()
        .filter_map(|(name, bytes)| Some((name, StoredSeal::decode(name, bytes).ok()?)))
        .find(|(_, stored)| stored.kind == PARTS && stored.ticket == parts.public())
        .ok_or(SealError::WrongSecret("set of parts"))?;
    let vault = Vault::unlock(&secret_of(parts), owner.clone(), stored.wrapped)?;
    Ok((name.clone(), vault))
}
