//! A key in an encrypted systemd credential, protected by the host key, the TPM or both.
//!
//! An unprivileged service can access neither, so systemd decrypts the file for it
//! (`LoadCredentialEncrypted=`). Other callers run `systemd-creds`.

use std::{
    io::ErrorKind,
    path::PathBuf,
    process::{Command, Stdio},
    time::Duration,
};

use quorate_host::settings::{Tables, value::Text};
use serde::Deserialize;
use zeroize::Zeroizing;

use crate::{
    Cause, DeviceError, Issued, Key, Places,
    device::{key_of, random},
    error::quoted,
    files, subprocess,
};

const PROGRAM: &str = "systemd-creds";

/// The accepted values of `with_key`. This excludes `auto`, which silently works without a TPM, and
/// the modes that use no key.
const KEYS: [&str; 3] = ["host+tpm2", "tpm2", "host"];

/// The TPM register (PCR) of the Secure Boot state. It is always passed, because from version 258
/// on systemd binds a credential to no PCR by default.
const DEFAULT_PCRS: &str = "7";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Credential {
    path: PathBuf,
    pub(crate) name: String,
    with_key: String,
    tpm2_device: String,
    tpm2_pcrs: String,
    timeout: Duration,
}

#[derive(Deserialize)]
struct CredentialKeys {
    path: Text,
    name: Option<Text>,
    with_key: Option<Text>,
    #[serde(default)]
    tpm2_device: String,
    #[serde(default)]
    tpm2_pcrs: String,
}

impl Credential {
    pub(crate) fn read(
        tables: &mut Tables<'_>,
        table: &str,
        places: Places<'_>,
        timeout: Duration,
    ) -> Option<Self> {
        let CredentialKeys { path, name, with_key, tpm2_device, tpm2_pcrs } = tables.read(table)?;
        let name = Text::or(name, "quorate-seal");
        if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_')) {
            tables.refuse(table, "name", "may contain only letters, digits, - and _");
        }
        let with_key = Text::or(with_key, "host+tpm2");
        if !KEYS.contains(&with_key.as_str()) {
            tables.refuse(table, "with_key", format_args!("must be one of: {}", KEYS.join(", ")));
        }

        let path = places.path(tables, table, "path", path);
        Some(Self { path, name, with_key, tpm2_device, tpm2_pcrs, timeout })
    }

    pub(crate) fn check(&self) -> Result<(), DeviceError> {
        let found = std::fs::metadata(&self.path).map(drop);
        found.map_err(|error| files::unusable(&self.path, &error))
    }

    /// Creates the credential if it is missing. An existing one is never replaced, because other
    /// data may be wrapped under it.
    pub(crate) fn issue(&self) -> Result<Issued, DeviceError> {
        if matches!(self.path.try_exists(), Ok(false)) {
            let mut command = self.command("encrypt");
            command.arg(format!("--with-key={}", self.with_key));
            let pcrs = match self.tpm2_pcrs.as_str() {
                "" => DEFAULT_PCRS,
                "none" => "",
                list => list,
            };
            command.arg(format!("--tpm2-pcrs={pcrs}"));
            let encrypted = self.run(command, random::<32>()?.as_slice())?;
            files::write_private(&self.path, &encrypted)?;
        }

        // Decrypt the file itself, since that is what the next start will use, whatever systemd
        // passed to this process.
        let key = self.decrypted()?;
        if self.passed_by_systemd()?.is_some_and(|handed| handed != key) {
            return Err(Cause::WrongKey.error(format_args!(
                "systemd has handed over a credential {} that is not the one in {}; give this one another `name`, \
                 or run the command without CREDENTIALS_DIRECTORY",
                self.name,
                self.path.display()
            )));
        }

        // The credential is the key itself, so the caller needs to store nothing (the ticket) to
        // recover it.
        let ticket = Vec::new();
        Ok(Issued { key, ticket })
    }

    pub(crate) fn recover(&self) -> Result<Key, DeviceError> {
        self.passed_by_systemd()?.map_or_else(|| self.decrypted(), Ok)
    }

    /// Returns whether both use the same file, or `None` if that cannot be determined.
    pub(crate) fn shares_secret(&self, other: &Self) -> Option<bool> {
        files::is_same_file(&self.path, &other.path)
    }

    fn passed_by_systemd(&self) -> Result<Option<Key>, DeviceError> {
        let path = files::credentials().map(|folder| folder.join(&self.name));
        let path = path.filter(|path| path.exists());
        path.map(|path| key_of(&files::read(&path)?)).transpose()
    }

    fn decrypted(&self) -> Result<Key, DeviceError> {
        key_of(&self.run(self.command("decrypt"), &files::read(&self.path)?)?)
    }

    fn command(&self, subcommand: &str) -> Command {
        let mut command = Command::new(PROGRAM);
        command.args([subcommand, "--newline=no", &format!("--name={}", self.name)]);
        if !self.tpm2_device.is_empty() {
            command.arg(format!("--tpm2-device={}", self.tpm2_device));
        }
        command
    }

    /// Runs the program with `input` on stdin and returns its stdout.
    fn run(&self, mut command: Command, input: &[u8]) -> Result<Zeroizing<Vec<u8>>, DeviceError> {
        command.args(["-", "-"]).stderr(Stdio::piped());
        match subprocess::run(&mut command, input, self.timeout) {
            Ok(output) if output.status.success() => Ok(output.stdout),
            Ok(output) => Err(Cause::Failed.error(format_args!(
                "{PROGRAM} says: {}; it needs root or the TPM's group, and a service needs LoadCredentialEncrypted={}:{}",
                quoted(&String::from_utf8_lossy(&output.stderr)),
                self.name,
                self.path.display()
            ))),
            Err(error) if error.kind() == ErrorKind::TimedOut => {
                Err(Cause::Timeout.error(format_args!(
                    "{PROGRAM} gave no answer in {:?}; check the TPM, or raise `timeout`",
                    self.timeout
                )))
            }
            Err(error) => Err(Cause::Failed.error(format_args!(
                "{PROGRAM} cannot be run: {error}; it comes with systemd 250 and later"
            ))),
        }
    }
}
