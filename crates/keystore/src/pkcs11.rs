//! A key in a PKCS#11 token.
//!
//! The default mechanism is an HMAC over a random ticket, because even cloud HSMs without standard
//! AES-GCM, wrapping or import support it.

mod module;
mod pin;
mod signing_keys;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use cryptoki::{
    error::{Error, RvError},
    mechanism::{Mechanism, aead::GcmParams},
    object::{Attribute, KeyType, ObjectClass, ObjectHandle},
    session::Session,
};
use quorate_proto::settings::{Reader, check_readable};
use zeroize::Zeroizing;

use self::module::OpenToken;
use crate::{
    Cause, DeviceError, Issued, Key, Places,
    device::{invalid_ticket, key_of, random},
    files,
};

/// The domain separator for this use of the token's key.
const PURPOSE: &[u8] = b"quorate/device/v1\n";

/// The mechanism by which the token derives a key from a ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scheme {
    /// The ticket is 32 random bytes, the key their HMAC.
    HmacSha256,
    /// The ticket is the IV, the encrypted key and the tag.
    AesGcm,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Token {
    module: PathBuf,
    label: String,
    key: String,
    /// The PIN file, and the folder in which attempts are recorded.
    pin: Option<(PathBuf, PathBuf)>,
    scheme: Scheme,
    timeout: Duration,
}

impl Token {
    pub(crate) fn read(
        reader: &mut Reader<'_>,
        table: &str,
        places: Places<'_>,
        timeout: Duration,
    ) -> Option<Self> {
        // The path must be absolute, or the environment's library search path would choose the
        // module.
        let module = Places::default().path(reader, table, "module");
        let label = reader.text(table, "token", None);
        let key = reader.text(table, "key", None);
        let pin_file = places.optional(reader, table, "pin_file");
        let state = places.optional(reader, table, "state");
        let scheme = match reader.text(table, "mechanism", Some("hmac-sha256"))?.as_str() {
            "hmac-sha256" => Scheme::HmacSha256,
            "aes-gcm" => Scheme::AesGcm,
            _ => {
                let message = format!("{table}.mechanism must be one of: hmac-sha256, aes-gcm");
                reader.complain(table, "mechanism", message);
                return None;
            }
        };
        let (label, state) = (label?, state?);
        let pin = pin_file?.map(|file| {
            let folder = state.as_deref().or(places.state).or_else(|| file.parent());
            let folder = folder.map(Path::to_path_buf).unwrap_or_default();
            (file, folder)
        });
        Some(Self { module: module?, label, key: key?, pin, scheme, timeout })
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

    /// Different modules give `None`: they may reach the same token, or two tokens with the same
    /// label.
    pub(crate) fn shares_secret(&self, other: &Self) -> Option<bool> {
        if (&self.label, &self.key) != (&other.label, &other.key) {
            return Some(false);
        }
        files::is_same_file(&self.module, &other.module).filter(|same| *same)
    }

    pub(crate) fn issue(&self) -> Result<Issued, DeviceError> {
        module::call(self, |token, open| {
            let handle = match token.find(open.session, ObjectClass::SECRET_KEY)? {
                Some(handle) => handle,
                None => token.generate(open)?,
            };
            if token.scheme == Scheme::HmacSha256 {
                let ticket = random::<32>()?.to_vec();
                let key = token.key_for(open.session, handle, &ticket)?;
                return Ok(Issued { key, ticket });
            }
            let (key, mut iv) = (random::<32>()?, *random::<12>()?);
            let encrypted = gcm(&mut iv)
                .and_then(|mechanism| open.session.encrypt(&mechanism, handle, key.as_slice()));
            let encrypted = encrypted.map_err(|error| token.failed(&error))?;
            // Read the IV only now, because some tokens overwrite it with their own.
            let ticket = [&iv[..], &encrypted].concat();
            Ok(Issued { key, ticket })
        })
    }

    pub(crate) fn recover(&self, ticket: &[u8]) -> Result<Key, DeviceError> {
        let ticket = ticket.to_vec();
        module::call(self, move |token, open| {
            let handle = token.require(open.session, ObjectClass::SECRET_KEY)?;
            token.key_for(open.session, handle, &ticket)
        })
    }

    fn key_for(
        &self,
        session: &Session,
        handle: ObjectHandle,
        ticket: &[u8],
    ) -> Result<Key, DeviceError> {
        let answer = match (self.scheme, ticket.len(), ticket.split_first_chunk::<12>()) {
            (Scheme::HmacSha256, 32, _) => {
                session.sign(&Mechanism::Sha256Hmac, handle, &[PURPOSE, ticket].concat())
            }
            (Scheme::AesGcm, 60, Some((&(mut iv), encrypted))) => {
                gcm(&mut iv).and_then(|mechanism| session.decrypt(&mechanism, handle, encrypted))
            }
            _ => return Err(invalid_ticket()),
        };
        key_of(&Zeroizing::new(answer.map_err(|error| self.failed(&error))?))
    }

    fn generate(&self, open: &OpenToken<'_>) -> Result<ObjectHandle, DeviceError> {
        let is_hmac = self.scheme == Scheme::HmacSha256;
        let (mechanism, kind) = if is_hmac {
            (Mechanism::GenericSecretKeyGen, KeyType::GENERIC_SECRET)
        } else {
            (Mechanism::AesKeyGen, KeyType::AES)
        };
        let mut template = self.secret_template(ObjectClass::SECRET_KEY, kind);
        template.extend([
            Attribute::ValueLen(32.into()),
            Attribute::Sign(is_hmac),
            Attribute::Encrypt(!is_hmac),
            Attribute::Decrypt(!is_hmac),
            Attribute::Wrap(false),
            Attribute::Unwrap(false),
        ]);
        let made = open.writing().and_then(|session| session.generate_key(&mechanism, &template));
        made.map_err(|error| self.creation_failed(&error))?;
        self.require(open.session, ObjectClass::SECRET_KEY)
    }

    /// Returns the template of a persistent, non-extractable secret.
    fn secret_template(&self, class: ObjectClass, kind: KeyType) -> Vec<Attribute> {
        vec![
            Attribute::Class(class),
            Attribute::KeyType(kind),
            self.named(),
            Attribute::Token(true),
            Attribute::Private(true),
            Attribute::Sensitive(true),
            Attribute::Extractable(false),
        ]
    }

    fn named(&self) -> Attribute {
        Attribute::Label(self.key.as_bytes().to_vec())
    }

    fn find(
        &self,
        session: &Session,
        class: ObjectClass,
    ) -> Result<Option<ObjectHandle>, DeviceError> {
        let found = session.find_objects(&[Attribute::Class(class), self.named()]);
        match found.map_err(|error| self.failed(&error))?.as_slice() {
            [] => Ok(None),
            [one] => Ok(Some(*one)),
            _ => Err(Cause::Failed.error(format_args!(
                "token {:?} has several keys {:?}; give the others another label",
                self.label, self.key
            ))),
        }
    }

    fn require(&self, session: &Session, class: ObjectClass) -> Result<ObjectHandle, DeviceError> {
        self.find(session, class)?.ok_or_else(|| {
            Cause::NoKey.error(format_args!(
                "token {:?} has no key {:?} of this kind; check `key`",
                self.label, self.key
            ))
        })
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
        let (cause, next) = match code {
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
            RvError::MechanismInvalid | RvError::MechanismParamInvalid => {
                (Cause::Failed, "the module lacks this mechanism")
            }
            _ => (Cause::Failed, "check the module's log"),
        };
        cause.error(format_args!("token {label:?} answers {code:?} to {function:?}: {next}"))
    }
}

fn gcm(iv: &mut [u8; 12]) -> Result<Mechanism<'_>, Error> {
    GcmParams::new(iv, PURPOSE, 128.into()).map(Mechanism::AesGcm)
}
