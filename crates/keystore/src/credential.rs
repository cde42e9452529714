//! A key in an encrypted credential of systemd: under the host's key, its TPM, or both.
//!
//! Both are out of reach of a service without privileges, so systemd decrypts the file for it (`LoadCredentialEncrypted=`). Everybody
//! else asks `systemd-creds`.

use std::{
    io::{self, Write as _},
    path::PathBuf,
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use quorate_proto::settings::Reader;
use zeroize::Zeroizing;

use crate::{
    Cause, DeviceError, Issued, Key, Places,
    device::{key_of, random},
    error::quoted,
    files,
};

const PROGRAM: &str = "systemd-creds";

/// Not `auto`, which does without a TPM where it finds none, nor what does without any key.
const KEYS: [&str; 3] = ["host+tpm2", "tpm2", "host"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Credential {
    path: PathBuf,
    pub(crate) name: String,
    with_key: String,
    tpm2_device: String,
    tpm2_pcrs: String,
    timeout: Duration,
}

impl Credential {
    pub(crate) fn read(
        reader: &mut Reader<'_>,
        table: &str,
        places: Places<'_>,
        timeout: Duration,
    ) -> Option<Self> {
        let path = places.path(reader, table, "path");
        let name = reader.text(table, "name", Some("quorate-seal"));
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
        if name.as_ref().is_some_and(|name| !name.bytes().all(plain)) {
            let message = format!("{table}.name has letters, digits, - and _ only");
            reader.complain(table, "name", message);
        }
        let with_key = reader.text(table, "with_key", Some("host+tpm2"));
        if with_key.as_deref().is_some_and(|key| !KEYS.contains(&key)) {
            let message = format!("{table}.with_key must be one of: {}", KEYS.join(", "));
            reader.complain(table, "with_key", message);
        }
        let tpm2_device = reader.text(table, "tpm2_device", Some(""));
        let tpm2_pcrs = reader.text(table, "tpm2_pcrs", Some(""));
        Some(Self {
            path: path?,
            name: name?,
            with_key: with_key?,
            tpm2_device: tpm2_device?,
            tpm2_pcrs: tpm2_pcrs?,
            timeout,
        })
    }

    pub(crate) fn check(&self) -> Result<(), DeviceError> {
        let found = std::fs::metadata(&self.path).map(drop);
        found.map_err(|error| files::unusable(&self.path, &error))
    }

    /// A credential that is there is never replaced: something else may be wrapped under it.
    pub(crate) fn issue(&self) -> Result<Issued, DeviceError> {
        if matches!(self.path.try_exists(), Ok(false)) {
            let mut command = self.command("encrypt");
            command.arg(format!("--with-key={}", self.with_key));
            if !self.tpm2_pcrs.is_empty() {
                command.arg(format!("--tpm2-pcrs={}", self.tpm2_pcrs));
            }
            let encrypted = self.run(command, random::<32>()?.as_slice())?;
            files::write_private(&self.path, &encrypted)?;
        }
        // Only the file is there at the next start, whatever this process was handed.
        let key = self.decrypted()?;
        if self.handed()?.is_some_and(|handed| handed != key) {
            return Err(Cause::WrongKey.error(format_args!(
                "systemd has handed over a credential {} that is not the one in {}; give this one another `name`, \
                 or run the command without CREDENTIALS_DIRECTORY",
                self.name,
                self.path.display()
            )));
        }
        let ticket = Vec::new();
        Ok(Issued { key, ticket })
    }

    pub(crate) fn recover(&self) -> Result<Key, DeviceError> {
        self.handed()?.map_or_else(|| self.decrypted(), Ok)
    }

    pub(crate) fn shares_secret(&self, other: &Self) -> Option<bool> {
        files::is_same_file(&self.path, &other.path)
    }

    fn handed(&self) -> Result<Option<Key>, DeviceError> {
        let path = files::credentials().map(|folder| folder.join(&self.name));
        let path = path.filter(|path| path.exists());
        path.map(|path| key_of(&files::read(&path)?)).transpose()
    }

    fn decrypted(&self) -> Result<Key, DeviceError> {
        key_of(&self.run(self.command("decrypt"), &files::read(&self.path)?)?)
    }

    fn command(&self, verb: &str) -> Command {
        let mut command = Command::new(PROGRAM);
        command.args([verb, "--newline=no", &format!("--name={}", self.name)]);
        if !self.tpm2_device.is_empty() {
            command.arg(format!("--tpm2-device={}", self.tpm2_device));
        }
        command
    }

    /// What the program makes of the input; both go through pipes.
    fn run(&self, mut command: Command, input: &[u8]) -> Result<Zeroizing<Vec<u8>>, DeviceError> {
        let unrun = |error: io::Error| {
            Cause::Failed.error(format_args!(
                "{PROGRAM} cannot be run: {error}; it comes with systemd 250 and later"
            ))
        };
        command.args(["-", "-"]).stdin(Stdio::piped());
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(unrun)?;
        let (stdin, stdout, stderr) =
            (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let (ended, answer, said) = thread::scope(|scope| {
            // A program that reads nothing says why.
            scope.spawn(|| stdin.map(|mut stdin| stdin.write_all(input)));
            let answer = scope.spawn(|| stdout.map(files::read_all));
            let said = scope.spawn(|| stderr.map(files::read_all));
            let ended = end(&mut child, self.timeout);
            let [answer, said] = [answer, said].map(|read| read.join().ok()??.ok());
            (ended, answer, said)
        });
        match (ended.map_err(unrun)?, answer) {
            (Some(true), Some(answer)) => Ok(answer),
            (None, _) => Err(Cause::Timeout.error(format_args!(
                "{PROGRAM} gave no answer in {:?}; look at the TPM, or raise `timeout`",
                self.timeout
            ))),
            _ => Err(Cause::Failed.error(format_args!(
                "{PROGRAM} says: {}; it needs root or the TPM's group, and a service needs LoadCredentialEncrypted={}:{}",
                quoted(&String::from_utf8_lossy(&said.unwrap_or_default())),
                self.name,
                self.path.display()
            ))),
        }
    }
}

/// Whether the program succeeded; none if it had to be killed.
fn end(child: &mut Child, timeout: Duration) -> io::Result<Option<bool>> {
    let begun = Instant::now();
    while begun.elapsed() < timeout {
        if let Some(status) = child.try_wait()? {
            return Ok(Some(status.success()));
        }
        thread::sleep(Duration::from_millis(5));
    }
    child.kill()?;
    child.wait().map(|_| None)
}
