//! A key that the operator's own program wraps and unwraps, for example with a cloud KMS.
//!
//! The key passes only through the program's stdin and stdout. Nothing that the program prints is
//! ever quoted, and its stderr is discarded: it may contain the key in any encoding.
//!
//! The wrapped key is the *ticket*, which the caller stores.

use std::{
    io::ErrorKind,
    path::PathBuf,
    process::{Command, Stdio},
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::STANDARD_NO_PAD};
use quorate_host::settings::{Tables, value::Text};
use rustix::fs::{Access, access};
use serde::Deserialize;
use zeroize::Zeroizing;

use crate::{
    Cause, DeviceError, Issued, Key, Places, UntrustedPath,
    device::{MAX_TICKET, key_of, random},
    files, subprocess,
};

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Program {
    pub(crate) path: PathBuf,
    /// Each entry is `NAME=value`, or `NAME` for this process's value.
    env: Vec<String>,
    timeout: Duration,
}

/// Omits the environment, which may contain credentials.
impl core::fmt::Debug for Program {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Program").field("path", &self.path).finish_non_exhaustive()
    }
}

#[derive(Deserialize)]
struct ProgramKeys {
    program: Text,
    #[serde(default)]
    env: Vec<String>,
}

impl Program {
    pub(crate) fn read(tables: &mut Tables<'_>, table: &str, timeout: Duration) -> Option<Self> {
        let ProgramKeys { program, env } = tables.read(table)?;
        if !env.iter().all(|entry| is_variable(entry)) {
            let message = format!(
                "each entry of {table}.env must be \"NAME=value\" or \"NAME\", with only letters, digits and _ in NAME"
            );
            tables.complain(table, "env", message);
        }
        Some(Self { path: Places::default().path(tables, table, "program", program), env, timeout })
    }

    /// Returns whether both use the same key. Different settings give `None`: only the programs
    /// know which keys they use.
    pub(crate) fn shares_secret(&self, other: &Self) -> Option<bool> {
        (self.path == other.path && self.env == other.env).then_some(true)
    }

    /// Checks that the program is an executable file that no other user controls.
    pub(crate) fn check(&self) -> Result<(), DeviceError> {
        let path = self.path.as_path();
        if !path.is_file() || access(path, Access::EXEC_OK).is_err() {
            let advice = "is not an executable file; check `program` and the file's mode";
            return Err(self.error(Cause::File, advice));
        }

        // `true` selects the stricter rules for programs. The second result is the part of the path
        // that another user controls.
        match UntrustedPath::open_as(path, true).map_err(|error| files::unusable(path, &error))? {
            (_, None) => Ok(()),
            (_, Some(untrusted)) => Err(Cause::File.error(format_args!(
                "{untrusted}, who would choose the program that gets the key; {}",
                untrusted.remedy()
            ))),
        }
    }

    pub(crate) fn issue(&self) -> Result<Issued, DeviceError> {
        let key = random()?;
        let ticket = self.run("wrap", key.as_slice())?;
        if !(1..=MAX_TICKET).contains(&ticket.len()) {
            let expected = format!("1 to {MAX_TICKET} bytes of ciphertext");
            return Err(self.wrong_length("wrap", ticket.len(), &expected));
        }
        if reveals(&ticket, &key) {
            let advice = "wrap printed the key unencrypted; it must print only ciphertext";
            return Err(self.error(Cause::Failed, advice));
        }

        Ok(Issued { key, ticket: ticket.to_vec() })
    }

    /// Unwraps a ticket. Output of the wrong length is not [`Cause::WrongKey`], which would keep a
    /// node down: a script may print nothing and exit with 0 during an outage.
    pub(crate) fn recover(&self, ticket: &[u8]) -> Result<Key, DeviceError> {
        let key = self.run("unwrap", ticket)?;
        key_of(&key).map_err(|_| self.wrong_length("unwrap", key.len(), "the key's 32 raw bytes"))
    }

    fn run(&self, operation: &str, input: &[u8]) -> Result<Zeroizing<Vec<u8>>, DeviceError> {
        self.check()?;
        let mut command = Command::new(&self.path);
        command.arg(operation).current_dir("/").stderr(Stdio::null()).env_clear();
        command.envs(self.env.iter().filter_map(|entry| match entry.split_once('=') {
            Some((name, value)) => Some((name, value.into())),
            None => Some((entry.as_str(), std::env::var_os(entry)?)),
        }));

        let (cause, problem) = match subprocess::run(&mut command, input, self.timeout) {
            Ok(output) if output.status.success() => return Ok(output.stdout),
            Ok(output) => (
                Cause::Failed,
                format!(
                    "failed ({}); run it by hand with a test key to see its error output, which is discarded because it may contain the key",
                    output.status
                ),
            ),
            Err(error) if error.kind() == ErrorKind::TimedOut => (
                Cause::Timeout,
                format!(
                    "did not finish in {:?} and was killed; check the service that it calls, or raise `timeout`",
                    self.timeout
                ),
            ),
            Err(error) if error.kind() == ErrorKind::FileTooLarge => (
                Cause::Failed,
                "printed too much and was killed; it must print only its result".to_owned(),
            ),
            Err(error) => {
                (Cause::Failed, format!("could not be run: {error}; check a script's #! line"))
            }
        };
        Err(self.error(cause, &format!("{operation} {problem}")))
    }

    fn wrong_length(&self, operation: &str, length: usize, expected: &str) -> DeviceError {
        let problem = format!("{operation} printed {length} bytes; it must print only {expected}");
        self.error(Cause::Failed, &problem)
    }

    fn error(&self, cause: Cause, problem: &str) -> DeviceError {
        cause.error(format_args!("{} {problem}", self.path.display()))
    }
}

fn is_variable(entry: &str) -> bool {
    let name = entry.split_once('=').map_or(entry, |(name, _)| name);
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    !name.is_empty() && name.bytes().all(is_plain) && !entry.contains('\0')
}

/// Returns whether a ticket contains the key, raw or in hexadecimal or Base64. Such a ticket would
/// put the key on disk.
fn reveals(ticket: &[u8], key: &Key) -> bool {
    let encodings = [hex::encode(key.as_slice()), STANDARD_NO_PAD.encode(key.as_slice())];
    let [hex, base64] = encodings.map(Zeroizing::new);
    let contains = |text: &[u8], form: &[u8]| {
        text.windows(form.len()).any(|part| part.eq_ignore_ascii_case(form))
    };

    // Encoders wrap their lines.
    let mut joined = Zeroizing::new(ticket.to_vec());
    joined.retain(|byte| !byte.is_ascii_whitespace());
    contains(ticket, key.as_slice())
        || contains(&joined, hex.as_bytes())
        || contains(&joined, base64.as_bytes())
}
