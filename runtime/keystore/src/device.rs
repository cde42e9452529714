//! Devices, as defined in a configuration file.
//!
//! A *device* protects a key, such as the one that seals a node's store. It issues the key together
//! with a *ticket*, which is not secret. The caller stores only the ticket, from which the device
//! later recovers the key.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use quorate_host::settings::{Tables, value::duration};
use serde::Deserialize;
use zeroize::Zeroizing;

use crate::{
    Cause, DeviceError, credential::Credential, pkcs11::Token, program::Program, transit::Transit,
};

/// A key from a device. It is wiped on drop.
pub type Key = Zeroizing<[u8; 32]>;

/// The maximum size of a ticket that is passed to a device, in bytes.
pub(crate) const MAX_TICKET: usize = 4096;

/// A newly issued key and its ticket.
#[non_exhaustive]
pub struct Issued {
    /// The key. Secret.
    pub key: Key,
    /// The ticket from which the device recovers the key.
    pub ticket: Vec<u8>,
}

impl core::fmt::Debug for Issued {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Issued").finish_non_exhaustive()
    }
}

/// The folders for a device's files.
#[derive(Clone, Copy, Debug, Default)]
pub struct Places<'a> {
    base: Option<&'a Path>,
    pub(crate) state: Option<&'a Path>,
}

impl<'a> Places<'a> {
    /// Resolves relative paths against `base`, and records PIN attempts in `state`. By default,
    /// paths must be absolute and attempts are recorded next to the PIN file.
    #[must_use]
    pub const fn new(base: &'a Path, state: &'a Path) -> Self {
        Self { base: Some(base), state: Some(state) }
    }

    /// Resolves the path in a key of a table.
    pub(crate) fn path(
        self,
        tables: &mut Tables<'_>,
        table: &str,
        key: &str,
        path: impl AsRef<Path>,
    ) -> PathBuf {
        let path = path.as_ref();
        if self.base.is_none() && !path.is_absolute() {
            tables.refuse(table, key, "must be an absolute path");
        }
        self.base.map_or_else(|| path.into(), |base| base.join(path))
    }

    /// Like [`Self::path`], for a key that may be missing or empty.
    pub(crate) fn optional(
        self,
        tables: &mut Tables<'_>,
        table: &str,
        key: &str,
        path: Option<PathBuf>,
    ) -> Option<PathBuf> {
        path.filter(|path| !path.is_empty()).map(|path| self.path(tables, table, key, path))
    }
}

/// A device or service that holds a secret key and never reveals it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Device(Kind);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Kind {
    Credential(Credential),
    Program(Program),
    Token(Token),
    Transit(Box<Transit>),
}

#[derive(Deserialize)]
struct TimeoutKey {
    #[serde(default, deserialize_with = "duration::<100, 60_000, _, _>")]
    timeout: Option<Duration>,
}

impl Device {
    /// Reads a table whose `kind` is one of [`DEVICE_KINDS`](crate::DEVICE_KINDS). It accesses
    /// neither files nor the device.
    pub fn read(
        tables: &mut Tables<'_>,
        table: &str,
        kind: &str,
        places: Places<'_>,
    ) -> Option<Self> {
        let timeout = tables.read::<TimeoutKey>(table)?.timeout.unwrap_or(Duration::from_secs(10));
        Some(Self(match kind {
            "pkcs11" => Kind::Token(Token::read(tables, table, places, timeout)?),
            "program" => Kind::Program(Program::read(tables, table, timeout)?),
            "systemd-creds" => Kind::Credential(Credential::read(tables, table, places, timeout)?),
            "transit" => Kind::Transit(Box::new(Transit::read(tables, table, places, timeout)?)),
            _ => return None,
        }))
    }

    /// Returns its kind: one of [`DEVICE_KINDS`](crate::DEVICE_KINDS).
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self.0 {
            Kind::Token(_) => "pkcs11",
            Kind::Program(_) => "program",
            Kind::Credential(_) => "systemd-creds",
            Kind::Transit(_) => "transit",
        }
    }

    /// Returns whether access can be revoked from a running process. It cannot for a systemd
    /// credential, which is passed once at startup.
    #[must_use]
    pub const fn can_be_withdrawn(&self) -> bool {
        !matches!(self.0, Kind::Credential(_))
    }

    /// Returns the credential's name, if the device is a systemd credential.
    #[must_use]
    pub fn credential_name(&self) -> Option<&str> {
        match &self.0 {
            Kind::Credential(credential) => Some(&credential.name),
            Kind::Program(_) | Kind::Token(_) | Kind::Transit(_) => None,
        }
    }

    /// Returns whether both depend on the same key or file, or `None` if their settings do not show
    /// it. It does not contact the devices.
    #[must_use]
    pub fn shares_secret(&self, other: &Self) -> Option<bool> {
        match (&self.0, &other.0) {
            (Kind::Token(own), Kind::Token(other)) => own.shares_secret(other),
            (Kind::Credential(own), Kind::Credential(other)) => own.shares_secret(other),
            (Kind::Transit(own), Kind::Transit(other)) => own.shares_secret(other),
            (Kind::Program(own), Kind::Program(other)) => own.shares_secret(other),
            _ => Some(false),
        }
    }

    /// The files that the process must be able to read.
    #[must_use]
    pub fn files(&self) -> Vec<&Path> {
        match &self.0 {
            Kind::Token(token) => token.files(),
            // systemd may read it for the process.
            Kind::Credential(_) => Vec::new(),
            Kind::Transit(transit) => transit.files(),
            Kind::Program(program) => vec![&program.path],
        }
    }

    /// Checks the device's files without contacting it.
    ///
    /// # Errors
    /// [`Cause::File`].
    pub fn check(&self) -> Result<(), DeviceError> {
        match &self.0 {
            Kind::Token(token) => token.check(),
            Kind::Credential(credential) => credential.check(),
            Kind::Transit(transit) => transit.check(),
            Kind::Program(program) => program.check(),
        }
    }

    /// Issues a new key and checks that the device can recover it. A missing token key or systemd
    /// credential is created first.
    ///
    /// # Errors
    /// The device failed.
    pub fn issue(&self) -> Result<Issued, DeviceError> {
        let issued = match &self.0 {
            Kind::Token(token) => token.issue(),
            Kind::Credential(credential) => credential.issue(),
            Kind::Transit(transit) => transit.issue(),
            Kind::Program(program) => program.issue(),
        }?;

        if self.recover(&issued.ticket)? != issued.key {
            let message = "the device failed to recover the key that it just issued; check that it wraps and unwraps with the same key";
            return Err(Cause::Failed.error(message));
        }
        Ok(issued)
    }

    /// Recovers the key for a ticket. A wrong device or ticket may yield a different key instead of
    /// an error.
    ///
    /// # Errors
    /// The device failed.
    pub fn recover(&self, ticket: &[u8]) -> Result<Key, DeviceError> {
        if ticket.len() > MAX_TICKET {
            return Err(invalid_ticket());
        }
        match &self.0 {
            Kind::Token(token) => token.recover(ticket),
            Kind::Credential(credential) => credential.recover(),
            Kind::Transit(transit) => transit.recover(ticket),
            Kind::Program(program) => program.recover(ticket),
        }
    }

    /// Allows one more PIN attempt on an operator's request, even if the PIN was rejected before or
    /// the attempt is the last before lockout.
    ///
    /// # Errors
    /// [`Cause::File`], or the token is not found.
    pub fn allow_pin(&self) -> Result<(), DeviceError> {
        self.token().map_or(Ok(()), Token::allow_pin)
    }

    pub(crate) const fn token(&self) -> Option<&Token> {
        match &self.0 {
            Kind::Token(token) => Some(token),
            Kind::Credential(_) | Kind::Program(_) | Kind::Transit(_) => None,
        }
    }
}

pub(crate) fn invalid_ticket() -> DeviceError {
    Cause::WrongKey.error("the stored ticket was not made with this kind of device and mechanism")
}

pub(crate) fn random<const N: usize>() -> Result<Zeroizing<[u8; N]>, DeviceError> {
    let mut bytes = Zeroizing::new([0; N]);
    getrandom::fill(bytes.as_mut_slice())
        .map_err(|_| Cause::Failed.error("random number generator failed"))?;
    Ok(bytes)
}

/// Converts a device's response to a key.
pub(crate) fn key_of(answer: &[u8]) -> Result<Key, DeviceError> {
    let mut key = Key::default();
    if answer.len() != key.len() {
        let length = answer.len();
        return Err(
            Cause::WrongKey.error(format_args!("the device gave {length} bytes for a key of 32"))
        );
    }
    key.copy_from_slice(answer);
    Ok(key)
}

/// Runs a future to completion on its own thread, so that it works both inside and outside a
/// runtime.
pub(crate) fn wait_for<T: Send>(
    call: impl Future<Output = Result<T, DeviceError>> + Send,
) -> Result<T, DeviceError> {
    let failed = |error: std::io::Error| {
        Cause::Failed.error(format_args!("failed to start a thread: {error}"))
    };

    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, || {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            let runtime = runtime.enable_all().build().map_err(failed)?;
            let result = runtime.block_on(call);
            // Do not wait for a DNS lookup that hangs.
            runtime.shutdown_background();
            result
        });
        let result = thread.map_err(failed)?.join();
        result.unwrap_or_else(|_| Err(Cause::Failed.error("the call ended without an answer")))
    })
}
