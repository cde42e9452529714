//! Finds and creates the keys in a PKCS#11 token.
//!
//! A `Token` holds the settings: `label` names the token, and `key` is the label of the key in it.
//! A *template* lists the attributes of a new key.

use cryptoki::{
    error::{Error, RvError},
    mechanism::Mechanism,
    object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle},
    session::Session,
};

use super::{Scheme, Token, module::OpenToken};
use crate::{Cause, DeviceError};

/// A key with the configured label.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyObject {
    pub(super) handle: ObjectHandle,
    /// Its version in Google Cloud KMS, whose module gives all versions of a key the same label.
    pub(super) version: Option<u64>,
}

/// Reads the version from `CKA_ID`, which that module sets to the version's resource name.
fn version_of(session: &Session, handle: ObjectHandle) -> Result<Option<u64>, Error> {
    let attributes = session.get_attributes(handle, &[AttributeType::Id])?;
    let [Attribute::Id(id)] = attributes.as_slice() else {
        return Ok(None);
    };
    let name = str::from_utf8(id).ok().and_then(|id| id.rsplit_once("/cryptoKeyVersions/"));
    Ok(name.and_then(|(_, number)| number.parse().ok()))
}

/// Returns whether the token rejected the attributes, and so created nothing.
const fn is_template_error(error: &Error) -> bool {
    matches!(
        error,
        Error::Pkcs11(
            RvError::AttributeReadOnly
                | RvError::AttributeTypeInvalid
                | RvError::AttributeValueInvalid
                | RvError::TemplateIncomplete
                | RvError::TemplateInconsistent,
            _
        )
    )
}

impl Token {
    /// Returns the keys with the configured label.
    pub(super) fn find(
        &self,
        session: &Session,
        class: ObjectClass,
    ) -> Result<Vec<ObjectHandle>, DeviceError> {
        let handles = session.find_objects(&[Attribute::Class(class), self.named()]);
        handles.map_err(|error| self.failed(&error))
    }

    /// Returns the keys with the configured label, oldest version first. Several keys are an error
    /// unless each has its own version.
    pub(super) fn versions(
        &self,
        session: &Session,
        class: ObjectClass,
    ) -> Result<Vec<KeyObject>, DeviceError> {
        let mut keys = Vec::new();
        for handle in self.find(session, class)? {
            let version = version_of(session, handle).map_err(|error| self.failed(&error))?;
            keys.push(KeyObject { handle, version });
        }

        keys.sort_by_key(|key| key.version);
        if !keys.is_sorted_by(|key, next| key.version.is_some() && key.version < next.version) {
            return Err(Cause::Failed.error(format_args!(
                "token {:?} has several keys {:?}; give the others another label",
                self.label, self.key
            )));
        }
        Ok(keys)
    }

    /// Returns the newest version of the key.
    pub(super) fn newest(
        &self,
        session: &Session,
        class: ObjectClass,
    ) -> Result<KeyObject, DeviceError> {
        self.versions(session, class)?.pop().ok_or_else(|| self.no_key())
    }

    /// Returns this version of the key. Without a version it returns the oldest, which was the only
    /// one when no version was recorded.
    pub(super) fn require(
        &self,
        session: &Session,
        class: ObjectClass,
        version: Option<u64>,
    ) -> Result<ObjectHandle, DeviceError> {
        if let (None, [only]) = (version, self.find(session, class)?.as_slice()) {
            return Ok(*only);
        }

        let keys = self.versions(session, class)?;
        let Some(version) = version else {
            return keys.first().map(|key| key.handle).ok_or_else(|| self.no_key());
        };
        let key = keys.iter().find(|key| key.version == Some(version));
        key.map(|key| key.handle).ok_or_else(|| {
            Cause::NoKey.error(format_args!(
                "token {:?} has no version {version} of key {:?}; enable that version, or check `key`",
                self.label, self.key
            ))
        })
    }

    fn no_key(&self) -> DeviceError {
        Cause::NoKey.error(format_args!(
            "token {:?} has no key {:?} of this kind; check `key`",
            self.label, self.key
        ))
    }

    /// Generates the secret key with the first template that the token accepts.
    pub(super) fn generate(&self, open: &OpenToken<'_>) -> Result<(), DeviceError> {
        let session = open.writing().map_err(|error| self.creation_failed(&error))?;
        let (mechanism, preferred, fallbacks) = self.generation_templates();
        let Err(error) = session.generate_key(&mechanism, &preferred) else {
            return Ok(());
        };

        if is_template_error(&error) {
            for template in fallbacks {
                match session.generate_key(&mechanism, &template) {
                    Ok(_) => return Ok(()),
                    Err(error) if is_template_error(&error) => {}
                    Err(error) => return Err(self.creation_failed(&error)),
                }
            }
        }
        Err(self.creation_failed(&error))
    }

    /// Returns the mechanism, the preferred template and its fallbacks. The preferred one forbids
    /// all other uses of the key, which some tokens allow by default.
    fn generation_templates(&self) -> (Mechanism<'static>, Vec<Attribute>, Vec<Vec<Attribute>>) {
        let is_hmac = self.scheme == Scheme::HmacSha256;
        let template = |kind, parts: &[&[Attribute]]| {
            let mut template = self.secret_template(ObjectClass::SECRET_KEY, kind);
            template.push(Attribute::Sign(is_hmac));
            template.extend(parts.concat());
            template
        };

        let length = [Attribute::ValueLen(32.into())];
        let uses = [
            Attribute::Encrypt(!is_hmac),
            Attribute::Decrypt(!is_hmac),
            Attribute::Wrap(false),
            Attribute::Unwrap(false),
        ];

        if !is_hmac {
            return (Mechanism::AesKeyGen, template(KeyType::AES, &[&length, &uses]), Vec::new());
        }
        let preferred = template(KeyType::GENERIC_SECRET, &[&length, &uses]);
        let fallbacks = vec![
            // AWS CloudHSM: generic secrets do not have these uses.
            template(KeyType::GENERIC_SECRET, &[&length]),
            // YubiHSM 2: an HMAC key has the type of its hash, and the device chooses its length.
            template(KeyType::SHA256_HMAC, &[&uses]),
        ];
        (Mechanism::GenericSecretKeyGen, preferred, fallbacks)
    }

    /// Returns the template of a persistent, non-extractable secret.
    pub(super) fn secret_template(&self, class: ObjectClass, kind: KeyType) -> Vec<Attribute> {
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

    pub(super) fn named(&self) -> Attribute {
        Attribute::Label(self.key.as_bytes().to_vec())
    }
}
