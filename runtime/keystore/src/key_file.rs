//! Key files, which replace a private key with a reference to a device.
//!
//! A key file has the operator's `[device]` table and a `[key]` table. That has the public key and,
//! unless a token signs itself, the secret key wrapped under a key from the device. The file names
//! a module to load, so it needs the same protection as a private key.

use std::path::Path;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use chacha20poly1305::{
    XChaCha20Poly1305, XNonce,
    aead::{Aead as _, KeyInit as _, Payload},
};
use ed25519_dalek::SigningKey;
use quorate_host::{
    secrets::SecretOwner,
    settings::{self, Tables},
};
use quorate_io::text::to_utf8;
use serde::Deserialize;
use zeroize::Zeroizing;

use crate::{
    Cause, Curve, DEVICE_KINDS, Device, DeviceError, Key, Places, PublicKey, Signer,
    device::{key_of, random},
    files::{self, Origin},
    signing::Secret,
};

const DEVICE: &str = "device";
const KEY: &str = "key";

#[derive(Default, Deserialize)]
#[serde(default)]
struct KeyTable {
    curve: String,
    public: String,
    ticket: String,
    wrapped: String,
}

/// Parses a whole file. `more` reads the tables other than `[device]`.
fn parse<T>(
    bytes: &[u8],
    more: impl FnOnce(&mut Tables<'_>, Option<&Device>) -> Option<T>,
) -> Result<(Device, T), DeviceError> {
    let text = core::str::from_utf8(bytes)
        .map_err(|_| Cause::File.error("it is not UTF-8, perhaps UTF-16; save it as UTF-8"))?;
    let (parsed, problems) = settings::parse(text, Path::new(""), |tables| {
        let kind = tables.read_choice(DEVICE, "kind", &DEVICE_KINDS);
        let device = kind.and_then(|kind| Device::read(tables, DEVICE, kind, Places::default()));
        let more = more(tables, device.as_ref());
        device.zip(more)
    });

    let problems: Vec<String> = problems
        .into_iter()
        .map(|problem| match problem.line {
            0 => problem.message,
            line => format!("line {line}: {}", problem.message),
        })
        .collect();
    parsed.ok_or_else(|| Cause::File.error(problems.join("; ")))
}

fn named(path: &Path, error: &DeviceError) -> DeviceError {
    let message = format_args!("{}: {error}", path.display());
    error.cause.error(message)
}

fn cipher(key: &Key) -> XChaCha20Poly1305 {
    XChaCha20Poly1305::new((&**key).into())
}

/// A file with a `[device]` table, from which key files are generated.
#[derive(Debug)]
pub struct DeviceFile {
    text: String,
    device: Device,
}

impl DeviceFile {
    /// Reads a device file.
    ///
    /// # Errors
    /// [`Cause::File`] with all problems, or if neither root nor the caller owns the file.
    pub fn read(path: &Path) -> Result<Self, DeviceError> {
        let (bytes, origin) = files::read_owned(path)?;
        let bytes = Zeroizing::new(to_utf8(bytes.to_vec()));
        origin.check()?;
        let (device, ()) = parse(&bytes, |_, _| Some(())).map_err(|error| named(path, &error))?;
        let text = String::from_utf8_lossy(&bytes);
        let text = text.trim_start_matches('\u{feff}').trim_end().to_owned();
        Ok(Self { text, device })
    }

    /// The device.
    #[must_use]
    pub const fn device(&self) -> &Device {
        &self.device
    }

    /// Generates a key and returns the text of its key file. A token that already has a key pair
    /// with this label reuses it.
    ///
    /// # Errors
    /// The device failed, or P-256 was requested for a device that is not a token.
    pub fn generate(&self, curve: Curve) -> Result<String, DeviceError> {
        match (self.device.token(), curve) {
            (Some(token), _) => self.finish(&token.ensure_key_pair(curve)?, ""),
            (None, Curve::Ed25519) => self.import(&SigningKey::from_bytes(&*random()?)),
            (None, Curve::P256) => {
                Err(Cause::File.error("p256 is for PKCS#11 tokens; other devices wrap ed25519"))
            }
        }
    }

    /// Imports a key and returns the text of its key file. A token stores the key; any other device
    /// wraps it.
    ///
    /// # Errors
    /// The device failed.
    pub fn import(&self, key: &SigningKey) -> Result<String, DeviceError> {
        let public = PublicKey::of(key);
        if let Some(token) = self.device.token() {
            token.import(key_of(key.as_bytes())?, &public)?;
            return self.finish(&public, "");
        }

        let issued = self.device.issue()?;
        let nonce = *random::<24>()?;
        let payload = Payload { msg: key.as_bytes(), aad: public.as_bytes() };
        let sealed = cipher(&issued.key).encrypt(&XNonce::from(nonce), payload);
        let sealed = sealed.map_err(|_| Cause::Failed.error("the key could not be wrapped"))?;

        let ticket = STANDARD.encode(&issued.ticket);
        let wrapped = STANDARD.encode([&nonce[..], &sealed].concat());
        let lines = format!("ticket = \"{ticket}\"\nwrapped = \"{wrapped}\"\n");
        self.finish(&public, &lines)
    }

    /// Builds the key file's text and checks that it can sign.
    fn finish(&self, public: &PublicKey, lines: &str) -> Result<String, DeviceError> {
        let curve = public.curve();
        let point = hex::encode(public.as_bytes());
        let text =
            format!("{}\n\n[{KEY}]\ncurve = \"{curve}\"\npublic = \"{point}\"\n{lines}", self.text);
        KeyFile::parse_text(text.as_bytes())?.open()?;
        Ok(text)
    }
}

/// A file that refers to a key in a device.
#[derive(Debug)]
pub struct KeyFile {
    device: Device,
    public: PublicKey,
    /// Both empty with a token.
    ticket: Vec<u8>,
    wrapped: Vec<u8>,
    /// `None` if it was parsed from bytes instead of read from a path.
    origin: Option<Origin>,
}

impl KeyFile {
    /// Parses a key file without contacting the device. Returns `None` for other formats, such as
    /// PEM or a seed.
    ///
    /// # Errors
    /// [`Cause::File`] with every problem.
    pub fn parse(bytes: &[u8]) -> Result<Option<Self>, DeviceError> {
        let header = format!("[{DEVICE}]");
        if !bytes.windows(header.len()).any(|window| window == header.as_bytes()) {
            return Ok(None);
        }
        Self::parse_text(bytes).map(Some)
    }

    /// Like [`Self::parse`], from a path. Only its owner and this process's groups may have access to it.
    ///
    /// # Errors
    /// [`Cause::File`].
    pub fn read(path: &Path) -> Result<Option<Self>, DeviceError> {
        let (bytes, origin) = files::read_owned(path)?;
        let bytes = Zeroizing::new(to_utf8(bytes.to_vec()));
        let Some(file) = Self::parse(&bytes).map_err(|error| named(path, &error))? else {
            return Ok(None);
        };
        files::check_secret(path, SecretOwner::RootOrSelf)?;
        let origin = Some(origin);
        Ok(Some(Self { origin, ..file }))
    }

    fn parse_text(bytes: &[u8]) -> Result<Self, DeviceError> {
        let (device, (public, ticket, wrapped)) = parse(bytes, |tables, device| {
            let KeyTable { curve, public, ticket, wrapped } = tables.read(KEY)?;
            let read = || {
                let public = PublicKey::new(Curve::parse(&curve)?, &hex::decode(&public).ok()?)?;
                let [ticket, wrapped] = [&ticket, &wrapped].map(|text| STANDARD.decode(text).ok());
                Some((public, ticket?, wrapped?))
            };
            let read = read();
            if read.is_none() && device.is_some() {
                let message = "[key] is not as `quorate setup device keygen` or `import` writes it";
                tables.complain(KEY, "public", message);
            }
            read
        })?;
        Ok(Self { device, public, ticket, wrapped, origin: None })
    }

    /// Returns the device for inspection only. To contact it, use [`Self::trusted_device`].
    #[must_use]
    pub const fn device(&self) -> &Device {
        &self.device
    }

    /// Returns the device, after checking the file's ownership.
    ///
    /// # Errors
    /// [`Cause::File`] if the file that was read belongs neither to root nor to the caller.
    pub fn trusted_device(&self) -> Result<&Device, DeviceError> {
        self.origin.as_ref().map_or(Ok(()), Origin::check)?;
        Ok(&self.device)
    }

    /// The public key, as stated in the file.
    #[must_use]
    pub const fn public(&self) -> &PublicKey {
        &self.public
    }

    /// Opens the key and makes a test signature.
    ///
    /// # Errors
    /// As [`Self::trusted_device`], or the device failed.
    pub fn open(&self) -> Result<Signer, DeviceError> {
        let secret = match self.trusted_device()?.token() {
            Some(token) => Secret::InToken(Box::new(token.clone())),
            None => Secret::InMemory(Box::new(SigningKey::from_bytes(&*self.unwrapped()?))),
        };
        Signer::new(self.public.clone(), secret)
    }

    fn unwrapped(&self) -> Result<Key, DeviceError> {
        let key = self.device.recover(&self.ticket)?;
        let parts = self.wrapped.split_first_chunk::<24>();
        let seed = parts.and_then(|(nonce, sealed)| {
            let payload = Payload { msg: sealed, aad: self.public.as_bytes() };
            cipher(&key).decrypt(&XNonce::from(*nonce), payload).ok()
        });
        let message = "the device's key does not open the key file: one of the two was changed";
        key_of(&Zeroizing::new(seed.ok_or_else(|| Cause::WrongKey.error(message))?))
    }
}
