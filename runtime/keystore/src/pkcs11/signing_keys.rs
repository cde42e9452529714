//! Signing keys in a token.

use cryptoki::{
    mechanism::{
        Mechanism,
        eddsa::{EddsaParams, EddsaSignatureScheme},
    },
    object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle},
    session::Session,
};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroize as _;

use super::{Token, module};
use crate::{Cause, Curve, DeviceError, Key, PublicKey};

/// The tag of an OCTET STRING in DER.
const OCTET_STRING: u8 = 4;

impl Token {
    /// Returns the templates of the public and the private key.
    fn templates(&self, curve: Curve) -> (Vec<Attribute>, Vec<Attribute>) {
        let kind = match curve {
            Curve::Ed25519 => KeyType::EC_EDWARDS,
            Curve::P256 => KeyType::EC,
        };
        // Other tools match the public and private key by this id.
        let id = || Attribute::Id(self.key.as_bytes().to_vec());
        // CKA_PRIVATE keeps its default: AWS CloudHSM accepts only true, and YubiHSM 2 only false.
        let public = vec![
            Attribute::Class(ObjectClass::PUBLIC_KEY),
            Attribute::KeyType(kind),
            self.named(),
            id(),
            Attribute::Token(true),
            Attribute::Verify(true),
            Attribute::EcParams(curve.oid()),
        ];
        let mut private = self.secret_template(ObjectClass::PRIVATE_KEY, kind);
        private.extend([id(), Attribute::Sign(true)]);
        (public, private)
    }

    /// Returns the public key of the key pair with this label, generating it if it is missing.
    pub(crate) fn ensure_key_pair(&self, curve: Curve) -> Result<PublicKey, DeviceError> {
        module::call(self, move |token, open| {
            if token.find(open.session, ObjectClass::PRIVATE_KEY)?.is_empty() {
                let (public, private) = token.templates(curve);
                let mechanism = match curve {
                    Curve::Ed25519 => Mechanism::EccEdwardsKeyPairGen,
                    Curve::P256 => Mechanism::EccKeyPairGen,
                };
                let made = open
                    .writing()
                    .and_then(|session| session.generate_key_pair(&mechanism, &public, &private));
                made.map_err(|error| token.creation_failed(&error))?;
            }
            let newest = token.newest(open.session, ObjectClass::PUBLIC_KEY)?;
            token.public(open.session, newest.handle, curve)
        })
    }

    fn public(
        &self,
        session: &Session,
        handle: ObjectHandle,
        curve: Curve,
    ) -> Result<PublicKey, DeviceError> {
        let found = session.get_attributes(handle, &[AttributeType::EcPoint]);
        let found = found.map_err(|error| self.failed(&error))?;
        let public = match found.as_slice() {
            // Some modules return the raw point, others its DER encoding.
            [Attribute::EcPoint(point)] => {
                PublicKey::new(curve, point).or_else(|| match point.as_slice() {
                    [OCTET_STRING, _length, point @ ..] => PublicKey::new(curve, point),
                    _ => None,
                })
            }
            _ => None,
        };

        public.ok_or_else(|| {
            Cause::WrongKey.error(format_args!(
                "key {:?} of token {:?} does not use curve {curve}; specify its curve, or choose another label",
                self.key, self.label
            ))
        })
    }

    /// Imports an Ed25519 key unless the label is taken. The caller's test signature then shows
    /// whether it is the same key.
    pub(crate) fn import(&self, seed: Key, public: &PublicKey) -> Result<(), DeviceError> {
        let point = [&[OCTET_STRING, 32][..], public.as_bytes()].concat();
        module::call(self, move |token, open| {
            if !token.find(open.session, ObjectClass::PRIVATE_KEY)?.is_empty() {
                return Ok(());
            }

            let (mut public, mut private) = token.templates(Curve::Ed25519);
            public.push(Attribute::EcPoint(point.clone()));
            private.push(Attribute::EcParams(Curve::Ed25519.oid()));
            private.push(Attribute::Value(seed.to_vec()));
            let made = open.writing().and_then(|session| {
                session.create_object(&private)?;
                session.create_object(&public)
            });
            if let Some(Attribute::Value(secret)) = private.last_mut() {
                secret.zeroize();
            }
            made.map(drop).map_err(|error| token.creation_failed(&error))
        })
    }

    /// Returns the private key. Among several versions, it is the one with this public key.
    fn private(&self, session: &Session, public: &PublicKey) -> Result<ObjectHandle, DeviceError> {
        if let [only] = self.find(session, ObjectClass::PRIVATE_KEY)?.as_slice() {
            return Ok(*only);
        }

        let mut version = None;
        for key in self.versions(session, ObjectClass::PUBLIC_KEY)? {
            if self
                .public(session, key.handle, public.curve())
                .is_ok_and(|candidate| candidate == *public)
            {
                version = key.version;
            }
        }
        // If none matches, the caller's check of the signature reports the wrong key.
        self.require(session, ObjectClass::PRIVATE_KEY, version)
    }

    /// Returns the token's raw signature, which for ECDSA is r followed by s.
    pub(crate) fn sign(&self, public: &PublicKey, message: &[u8]) -> Result<Vec<u8>, DeviceError> {
        let public = public.clone();
        let message = message.to_vec();
        module::call(self, move |token, open| {
            let key = token.private(open.session, &public)?;
            let signature = match public.curve() {
                Curve::Ed25519 => {
                    let pure = EddsaParams::new(EddsaSignatureScheme::Pure);
                    open.session.sign(&Mechanism::Eddsa(pure), key, &message)
                }
                Curve::P256 => {
                    let digest = Sha256::digest(&message);
                    open.session.sign(&Mechanism::Ecdsa, key, &digest)
                }
            };
            signature.map_err(|error| token.failed(&error))
        })
    }
}
