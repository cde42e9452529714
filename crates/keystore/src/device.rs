//! A device as a configuration names it.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use quorate_proto::settings::Reader;
use zeroize::Zeroizing;

use crate::{Cause, DeviceError, credential::Credential, pkcs11::Token, transit::Transit};

/// A key that a device has given; wiped when dropped.
pub type Key = Zeroizing<[u8; 32]>;

/// The longest ticket that is shown to a device, in bytes.
const MAX_TICKET: usize = 4096;

/// A fresh key.
#[non_exhaustive]
pub struct Issued {
    /// The key. Secret.
    pub key: Key,
    /// What the device gives the key back for.
    pub ticket: Vec<u8>,
}

impl core::fmt::Debug for Issued {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Issued").finish_non_exhaustive()
    }
}

/// Where the files of a device are.
#[derive(Clone, Copy, Debug, Default)]
pub struct Places<'a> {
    base: Option<&'a Path>,
    pub(crate) state: Option<&'a Path>,
}

impl<'a> Places<'a> {
    /// Relative paths start at `base`, and refused PINs are noted in `state`. By default there are no relative paths, and the notes lie
    /// beside the PIN.
    #[must_use]
    pub const fn new(base: &'a Path, state: &'a Path) -> Self {
        Self { base: Some(base), state: Some(state) }
    }

    /// A path that must be there.
    pub(crate) fn path(self, reader: &mut Reader<'_>, table: &str, key: &str) -> Option<PathBuf> {
        let text = reader.text(table, key, None)?;
        self.resolve(reader, table, key, &text)
    }

    /// A path that may be left out.
    pub(crate) fn optional(
        self,
        reader: &mut Reader<'_>,
        table: &str,
        key: &str,
    ) -> Option<Option<PathBuf>> {
        match reader.text(table, key, Some(""))?.as_str() {
            "" => Some(None),
            text => self.resolve(reader, table, key, text).map(Some),
        }
    }

    fn resolve(
        self,
        reader: &mut Reader<'_>,
        table: &str,
        key: &str,
        text: &str,
    ) -> Option<PathBuf> {
        let path = self.base.map_or_else(|| text.into(), |base| base.join(text));
        if self.base.is_none() && !path.is_absolute() {
            let message = format!("{table}.{key} must be an absolute path");
            reader.complain(table, key, message);
            return None;
        }
        Some(path)
    }
}

/// Something that keeps a key to itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Device(Kind);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Kind {
    Credential(Credential),
    Token(Token),
    Transit(Box<Transit>),
}

impl Device {
    /// What `kind` may be in a table.
    pub const KINDS: [&str; 3] = ["pkcs11", "systemd-creds", "transit"];

    /// Reads a table whose `kind` is one of [`Self::KINDS`]. Looks at no file and asks no device.
    pub fn read(
        reader: &mut Reader<'_>,
        table: &str,
        kind: &str,
        places: Places<'_>,
    ) -> Option<Self> {
        let timeout = reader.duration(table, "timeout", 10_000, 100, 60_000);
        // The other keys are looked at all the same.
        let limit = Duration::from_millis(timeout.unwrap_or_default());
        let kind = match kind {
            "pkcs11" => Kind::Token(Token::read(reader, table, places, limit)?),
            "systemd-creds" => Kind::Credential(Credential::read(reader, table, places, limit)?),
            "transit" => Kind::Transit(Box::new(Transit::read(reader, table, places, limit)?)),
            _ => return None,
        };
        timeout.map(|_| Self(kind))
    }

    /// Which of [`Self::KINDS`] it is.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self.0 {
            Kind::Token(_) => "pkcs11",
            Kind::Credential(_) => "systemd-creds",
            Kind::Transit(_) => "transit",
        }
    }

    /// Whether somebody can take it away from a process that runs. systemd hands a credential over once.
    #[must_use]
    pub const fn can_be_withdrawn(&self) -> bool {
        !matches!(self.0, Kind::Credential(_))
    }

    /// The name under which systemd hands it over, if it is a credential.
    #[must_use]
    pub fn credential_name(&self) -> Option<&str> {
        match &self.0 {
            Kind::Credential(credential) => Some(&credential.name),
            Kind::Token(_) | Kind::Transit(_) => None,
        }
    }

    /// Whether both depend on one key or file; none if their settings do not tell. Asks no device.
    #[must_use]
    pub fn shares_secret(&self, other: &Self) -> Option<bool> {
        match (&self.0, &other.0) {
            (Kind::Token(one), Kind::Token(other)) => one.shares_secret(other),
            (Kind::Credential(one), Kind::Credential(other)) => one.shares_secret(other),
            (Kind::Transit(one), Kind::Transit(other)) => one.shares_secret(other),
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
        }
    }

    /// Looks at its files without asking it.
    ///
    /// # Errors
    /// [`Cause::File`].
    pub fn check(&self) -> Result<(), DeviceError> {
        match &self.0 {
            Kind::Token(token) => token.check(),
            Kind::Credential(credential) => credential.check(),
            Kind::Transit(transit) => transit.check(),
        }
    }

    /// A fresh key, which the device has been seen to give back. A token without its own key makes one, and so does systemd.
    ///
    /// # Errors
    /// What is wrong with the device.
    pub fn issue(&self) -> Result<Issued, DeviceError> {
        let issued = match &self.0 {
            Kind::Token(token) => token.issue(),
            Kind::Credential(credential) => credential.issue(),
            Kind::Transit(transit) => transit.issue(),
        }?;
        if self.recover(&issued.ticket)? != issued.key {
            let message = "the device does not give back the key that it has just issued";
            return Err(Cause::Failed.error(message));
        }
        Ok(issued)
    }

    /// The key of a ticket. Another device, or another ticket, may give another key instead of an error.
    ///
    /// # Errors
    /// What is wrong with the device.
    pub fn recover(&self, ticket: &[u8]) -> Result<Key, DeviceError> {
        if ticket.len() > MAX_TICKET {
            return Err(foreign_ticket());
        }
        match &self.0 {
            Kind::Token(token) => token.recover(ticket),
            Kind::Credential(credential) => credential.recover(),
            Kind::Transit(transit) => transit.recover(ticket),
        }
    }

    /// An operator's word that the PIN is right now: it is tried once more, though it was refused or the try is the last.
    ///
    /// # Errors
    /// [`Cause::File`], or the token is not found.
    pub fn allow_pin(&self) -> Result<(), DeviceError> {
        self.token().map_or(Ok(()), Token::allow_pin)
    }

    pub(crate) const fn token(&self) -> Option<&Token> {
        match &self.0 {
            Kind::Token(token) => Some(token),
            Kind::Credential(_) | Kind::Transit(_) => None,
        }
    }
}

pub(crate) fn foreign_ticket() -> DeviceError {
    Cause::WrongKey.error("what is stored was not made with this kind of device and mechanism")
}

pub(crate) fn random<const N: usize>() -> Result<Zeroizing<[u8; N]>, DeviceError> {
    let mut bytes = Zeroizing::new([0; N]);
    getrandom::fill(bytes.as_mut_slice())
        .map_err(|_| Cause::Failed.error("the system gave no randomness"))?;
    Ok(bytes)
}

/// The key that a device has answered with.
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

/// Runs a call that waits to its end, whether this thread belongs to a runtime or not.
pub(crate) fn wait_for<T: Send>(
    call: impl Future<Output = Result<T, DeviceError>> + Send,
) -> Result<T, DeviceError> {
    let failed = |error: std::io::Error| Cause::Failed.error(format_args!("no thread: {error}"));
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, || {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            let runtime = runtime.enable_all().build().map_err(failed)?;
            let end = runtime.block_on(call);
            // A lookup of a name that hangs is not waited for.
            runtime.shutdown_background();
            end
        });
        let end = thread.map_err(failed)?.join();
        end.unwrap_or_else(|_| Err(Cause::Failed.error("the call ended without an answer")))
    })
}
