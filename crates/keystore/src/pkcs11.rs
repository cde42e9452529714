//! A key in a PKCS#11 token.
//!
//! The usual mechanism is an HMAC over a random ticket: cloud services that have no standard AES-GCM, no wrapping and no import have that.

mod module;
mod pairs;
mod pin;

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

use self::module::Open;
use crate::{
    Cause, DeviceError, Issued, Key, Places,
    device::{foreign_ticket, key_of, random},
    files,
};

/// Keeps what the token computes here apart from every other use of its key.
const PURPOSE: &[u8] = b"quorate/device/v1\n";

/// How a token's key makes the key of a ticket.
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
    /// The PIN's file, and the folder in which tries are noted.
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
        // Never relative: a bare name would be looked for wherever the environment says.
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

    /// Two modules may reach one token, or two with one label.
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
            // Read only now: some tokens put their own IV there.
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
            _ => return Err(foreign_ticket()),
        };
        key_of(&Zeroizing::new(answer.map_err(|error| self.failed(&error))?))
    }

    fn generate(&self, open: &Open<'_>) -> Result<ObjectHandle, DeviceError> {
        let is_hmac = self.scheme == Scheme::HmacSha256;
        let (mechanism, kind) = if is_hmac {
            (Mechanism::GenericSecretKeyGen, KeyType::GENERIC_SECRET)
        } else {
            (Mechanism::AesKeyGen, KeyType::AES)
        };
        let mut template = self.kept(ObjectClass::SECRET_KEY, kind);
        template.extend([
            Attribute::ValueLen(32.into()),
            Attribute::Sign(is_hmac),
            Attribute::Encrypt(!is_hmac),
            Attribute::Decrypt(!is_hmac),
            Attribute::Wrap(false),
            Attribute::Unwrap(false),
        ]);
        let made = open.writing().and_then(|session| session.generate_key(&mechanism, &template));
        made.map_err(|error| self.unmade(&error))?;
        self.require(open.session, ObjectClass::SECRET_KEY)
    }

    /// The attributes of a secret that stays in the token and never leaves it.
    fn kept(&self, class: ObjectClass, kind: KeyType) -> Vec<Attribute> {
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

    fn unmade(&self, error: &Error) -> DeviceError {
        let failed = self.failed(error);
        failed.cause.error(format_args!(
            "key {:?} was not made: {failed}; some tokens make keys only through their own tools",
            self.key
        ))
    }

    /// The library's own text for a code is a paragraph of the standard; its name is what vendors' manuals list.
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
            | RvError::CryptokiNotInitialized => (Cause::Unreachable, "see whether it runs"),
            RvError::PinLocked => (Cause::Locked, "its security officer must unlock it"),
            RvError::PinExpired => (Cause::Locked, "set a new PIN"),
            RvError::EncryptedDataInvalid => (Cause::WrongKey, "the key is another one"),
            RvError::KeyTypeInconsistent | RvError::KeyFunctionNotPermitted => {
                (Cause::Denied, "the key is not one for this use")
            }
            RvError::MechanismInvalid | RvError::MechanismParamInvalid => {
                (Cause::Failed, "the module lacks this mechanism")
            }
            _ => (Cause::Failed, "look at the module's log"),
        };
        cause.error(format_args!("token {label:?} answers {code:?} to {function:?}: {next}"))
    }
}

fn gcm(iv: &mut [u8; 12]) -> Result<Mechanism<'_>, Error> {
    GcmParams::new(iv, PURPOSE, 128.into()).map(Mechanism::AesGcm)
}
