//! Issues and recovers keys with a PKCS#11 token, such as a hardware security module.
//!
//! The token's own key never leaves it. The caller stores a *ticket*, which is not secret, and from
//! which only the token can compute the issued key again.
//!
//! The default mechanism is an HMAC over a random ticket, because even cloud HSMs without standard
//! AES-GCM, wrapping or import support it.

mod module;
mod objects;
mod pin;
#[cfg(not(quorate_node_only))]
mod signing_keys;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use cryptoki::{
    error::{Error, RvError},
    mechanism::{Mechanism, aead::GcmParams},
    object::{ObjectClass, ObjectHandle},
    session::Session,
};
use quorate_host::settings::{Tables, check_readable, value::Text};
use serde::Deserialize;
use zeroize::Zeroizing;

use crate::{
    Cause, Device, DeviceError, Issued, Key, Places,
    device::{invalid_ticket, key_of, random},
    files,
};

/// The domain separator for this use of the token's key.
const PURPOSE: &[u8] = b"quorate/device/v1\n";

/// The advice for a token whose GCM is missing or chooses its own IV.
const NO_GCM: &str =
    "the module lacks standard AES-GCM; use mechanism = \"hmac-sha256\" with another `key`";

/// The mechanism by which the token derives a key from a ticket.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "kebab-case")]
enum Scheme {
    /// The ticket is 32 random bytes, the key their HMAC.
    HmacSha256,
    /// The ticket is the IV (12 bytes), the encrypted key (32) and the tag (16).
    AesGcm,
}

impl Scheme {
    /// The length of a ticket. If the token's key has versions, eight bytes with the version follow.
    const fn ticket_bytes(self) -> usize {
        match self {
            Self::HmacSha256 => 32,
            Self::AesGcm => 60,
        }
    }
}

/// The settings of a token and of one key in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Token {
    /// The vendor's shared library.
    module: PathBuf,
    /// The label of the token.
    label: String,
    /// The label of the key.
    key: String,
    /// The PIN file, and the folder in which attempts are recorded.
    pin: Option<(PathBuf, PathBuf)>,
    scheme: Scheme,
    timeout: Duration,
}

#[derive(Deserialize)]
struct TokenKeys {
    token: Text,
    key: Text,
    pin_file: Option<PathBuf>,
    state: Option<PathBuf>,
    mechanism: Option<Scheme>,
}

impl Token {
    pub(crate) fn read(
        tables: &mut Tables<'_>,
        table: &str,
        places: Places<'_>,
        timeout: Duration,
    ) -> Option<Self> {
        // The path must be absolute, or the environment's library search path would choose the
        // module.
        let module = tables.read_key::<Text>(table, "module");
        let module = module.map(|module| Places::default().path(tables, table, "module", module));
        let keys: TokenKeys = tables.read(table)?;
        let state = places.optional(tables, table, "state", keys.state);
        let pin = places.optional(tables, table, "pin_file", keys.pin_file).map(|file| {
            let folder = state.as_deref().or(places.state).or_else(|| file.parent());
            let folder = folder.map(Path::to_path_buf).unwrap_or_default();
            (file, folder)
        });
        let scheme = keys.mechanism.unwrap_or(Scheme::HmacSha256);
        Some(Self { module: module?, label: keys.token.0, key: keys.key.0, pin, scheme, timeout })
    }

    pub(crate) fn files(&self) -> Vec<&Path> {
        let pin = self.pin.iter().map(|(file, _)| file.as_path());
        pin.chain([self.module.as_path()]).collect()
    }

    pub(crate) fn check(&self) -> Result<(), DeviceError> {
        check_readable(&self.module).map_err(|message| Cause::File.error(message))?;
        let pin = self.pin.as_ref();
        pin.map_or(Ok(()), |(file, _)| files::read_line(file).map(drop))
    }

    pub(crate) fn allow_pin(&self) -> Result<(), DeviceError> {
        let pin = self.pin.as_ref();
        pin.map_or(Ok(()), |(_, state)| module::allow_pin(self, state.clone()))
    }

    /// Returns whether both use the same key. Different modules give `None`: they may reach the
    /// same token, or two tokens with the same label.
    pub(crate) fn shares_secret(&self, other: &Self) -> Option<bool> {
        if (&self.label, &self.key) != (&other.label, &other.key) {
            return Some(false);
        }
        files::is_same_file(&self.module, &other.module).filter(|same| *same)
    }

    pub(crate) fn issue(&self) -> Result<Issued, DeviceError> {
        module::call(self, |token, open| {
            if token.find(open.session, ObjectClass::SECRET_KEY)?.is_empty() {
                token.generate(open)?;
            }
            let object = token.newest(open.session, ObjectClass::SECRET_KEY)?;
            let mut issued = token.issue_with(open.session, object.handle)?;
            issued.ticket.extend(object.version.into_iter().flat_map(u64::to_be_bytes));
            Ok(issued)
        })
    }

    fn issue_with(&self, session: &Session, handle: ObjectHandle) -> Result<Issued, DeviceError> {
        if self.scheme == Scheme::HmacSha256 {
            let ticket = random::<32>()?.to_vec();
            let key = self.key_for(session, handle, &ticket)?;
            return Ok(Issued { key, ticket });
        }

        let key = random::<32>()?;
        let mut iv = *random::<12>()?;
        let encrypted =
            gcm(&mut iv).and_then(|mechanism| session.encrypt(&mechanism, handle, key.as_slice()));
        let encrypted = encrypted.map_err(|error| self.failed(&error))?;

        // Read the IV only now, because some tokens overwrite it with their own.
        let ticket = [&iv[..], &encrypted].concat();
        if ticket.len() != self.scheme.ticket_bytes() {
            // A Thales Luna HSM in FIPS mode appends an IV of its own.
            return Err(Cause::Failed.error(format_args!("token {:?}: {NO_GCM}", self.label)));
        }
        Ok(Issued { key, ticket })
    }

    pub(crate) fn recover(&self, ticket: &[u8]) -> Result<Key, DeviceError> {
        let parts = ticket.split_at_checked(self.scheme.ticket_bytes());
        let (ticket, version) = parts.ok_or_else(invalid_ticket)?;
        let version = match version {
            [] => None,
            bytes => Some(u64::from_be_bytes(bytes.try_into().map_err(|_| invalid_ticket())?)),
        };

        let ticket = ticket.to_vec();
        module::call(self, move |token, open| {
            let handle = token.require(open.session, ObjectClass::SECRET_KEY, version)?;
            token.key_for(open.session, handle, &ticket)
        })
    }

    fn key_for(
        &self,
        session: &Session,
        handle: ObjectHandle,
        ticket: &[u8],
    ) -> Result<Key, DeviceError> {
        let answer = match self.scheme {
            Scheme::HmacSha256 => {
                session.sign(&Mechanism::Sha256Hmac, handle, &[PURPOSE, ticket].concat())
            }
            Scheme::AesGcm => {
                let (&(mut iv), encrypted) =
                    ticket.split_first_chunk().ok_or_else(invalid_ticket)?;
                gcm(&mut iv).and_then(|mechanism| session.decrypt(&mechanism, handle, encrypted))
            }
        };
        key_of(&Zeroizing::new(answer.map_err(|error| self.failed(&error))?))
    }

    fn creation_failed(&self, error: &Error) -> DeviceError {
        let failed = self.failed(error);
        failed.cause.error(format_args!(
            "failed to create key {:?}: {failed}; some tokens create keys only through their own tools",
            self.key
        ))
    }

    /// Converts a PKCS#11 error. It reports the code's name, which vendors' manuals list, instead
    /// of the library's paragraph from the standard.
    fn failed(&self, error: &Error) -> DeviceError {
        let label = &self.label;
        let Error::Pkcs11(code, function) = error else {
            return Cause::Failed.error(format_args!("token {label:?}: {error}"));
        };

        let (cause, remedy) = match code {
            RvError::DeviceRemoved | RvError::TokenNotPresent | RvError::SlotIdInvalid => {
                (Cause::Absent, "it was removed")
            }
            RvError::DeviceError
            | RvError::SessionClosed
            | RvError::SessionHandleInvalid
            | RvError::CryptokiNotInitialized => (Cause::Unreachable, "check that it is running"),
            RvError::PinLocked => (Cause::Locked, "its security officer must unlock it"),
            RvError::PinExpired => (Cause::Locked, "set a new PIN"),
            RvError::EncryptedDataInvalid => (Cause::WrongKey, "the token has a different key"),
            RvError::KeyTypeInconsistent | RvError::KeyFunctionNotPermitted => {
                (Cause::Denied, "the key does not permit this operation")
            }
            RvError::MechanismInvalid | RvError::MechanismParamInvalid
                if self.scheme == Scheme::AesGcm =>
            {
                (Cause::Failed, NO_GCM)
            }
            RvError::MechanismInvalid | RvError::MechanismParamInvalid => {
                (Cause::Failed, "the module lacks this mechanism")
            }
            _ => (Cause::Failed, "check the module's log"),
        };

        cause.error(format_args!("token {label:?} answers {code:?} to {function:?}: {remedy}"))
    }
}

/// Makes the next call to a token check its PIN as a new process would. This ends the logins of all
/// tokens of its module, so a process that signs with one of them must not call it.
pub fn end_login(device: &Device) {
    if let Some(token) = device.token().filter(|token| token.pin.is_some()) {
        // The next call reports a module that is missing or hangs.
        let _unusable = module::end_logins(token);
    }
}

/// Returns AES-GCM with `PURPOSE` as associated data and a 128-bit tag.
fn gcm(iv: &mut [u8; 12]) -> Result<Mechanism<'_>, Error> {
    GcmParams::new(iv, PURPOSE, 128.into()).map(Mechanism::AesGcm)
}
