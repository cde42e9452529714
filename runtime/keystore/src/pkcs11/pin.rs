//! Login that never locks a token.
//!
//! Tokens lock after a few wrong PINs, and a service may be restarted repeatedly. Every attempt is
//! therefore recorded in a file beforehand, and a rejected PIN is not sent again. The file has one
//! line per event:
//!
//! | line | meaning |
//! |---|---|
//! | `asked` | a PIN was sent; as the last line, no response was recorded |
//! | `refused SALT MARK` | the token rejected a PIN with this mark |
//! | `allowed` | an operator allowed one more attempt |
//!
//! A mark is only two bytes of a salted hash, so that it does not identify the PIN: a wrong PIN is
//! often close to the correct one or was correct earlier. A successful login empties the file.

use std::{
    fs::File,
    io::{self, Seek as _, Write as _},
    path::{Path, PathBuf},
};

use cryptoki::{
    error::{Error, RvError},
    session::{Session, UserType},
    slot::TokenInfo,
    types::AuthPin,
};
use quorate_file_guard::disk::sync_folder_of;
use sha2::{Digest as _, Sha256};

use super::Token;
use crate::{Cause, DeviceError, device::random, files};

const RETRY: &str = "`quorate node seal test` or `quorate setup device test` with --retry-pin";

/// The file that records the PIN attempts for one token.
struct AttemptLog(PathBuf);

/// The PIN status that a token reports.
#[derive(Clone, Copy, Debug, Default)]
struct Flags {
    is_locked: bool,
    is_final_try: bool,
    /// A wrong PIN was entered since the last successful login.
    has_failed: bool,
}

/// The reason that a PIN is not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PinWithheld {
    Locked,
    FinalTry,
    Refused,
    /// The last attempt has no recorded response, and the token has counted a wrong PIN.
    Unanswered,
}

fn mark(salt: &str, pin: &str) -> String {
    let digest: [u8; 32] = Sha256::new_with_prefix(salt).chain_update(pin).finalize().into();
    hex::encode(&digest[..2])
}

/// Returns the reason not to send `pin`, if any, given the text of the attempt log. An operator's
/// permission overrides every reason except a locked token.
fn withhold_reason(history: &str, pin: &str, flags: Flags) -> Option<PinWithheld> {
    let last = history.lines().next_back();
    let is_refused = history.lines().any(|line| {
        let refusal = line.strip_prefix("refused ");
        let refusal = refusal.and_then(|rest| rest.split_once(' '));
        refusal.is_some_and(|(salt, found)| found == mark(salt, pin))
    });

    if flags.is_locked {
        Some(PinWithheld::Locked)
    } else if last == Some("allowed") {
        None
    } else if is_refused {
        Some(PinWithheld::Refused)
    } else if flags.is_final_try {
        Some(PinWithheld::FinalTry)
    } else if last == Some("asked") && flags.has_failed {
        Some(PinWithheld::Unanswered)
    } else {
        None
    }
}

impl AttemptLog {
    /// Derives the file name from the module, serial number and label. The label alone is not
    /// unique: a standby token often has the same one.
    fn of(folder: &Path, module: &Path, info: &TokenInfo) -> Result<Self, DeviceError> {
        let found = module.canonicalize();
        let module = found.map_err(|error| files::unusable(module, &error))?;
        let names = [
            module.as_os_str().as_encoded_bytes(),
            info.serial_number().as_bytes(),
            info.label().as_bytes(),
        ];
        let digest: [u8; 32] = Sha256::digest(names.join(&0)).into();
        let name = format!("pin-{}.tries", hex::encode(&digest[..8]));
        Ok(Self(folder.join(name)))
    }

    /// Opens and locks the file, so that only the first of two processes tries a wrong PIN.
    fn open(&self) -> io::Result<File> {
        let file = match files::create_private(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                files::open_in_place(&self.0)
            }
            made => made,
        }?;
        file.lock()?;
        sync_folder_of(&self.0)?;
        Ok(file)
    }

    fn unusable(&self, error: &io::Error) -> DeviceError {
        Cause::File.error(format_args!(
            "{}: {error}; no PIN is tried unless the attempt can be recorded there: free disk space, or set `state` to a writable folder",
            self.0.display()
        ))
    }
}

fn append_line(mut file: &File, line: &str) -> io::Result<()> {
    file.seek(io::SeekFrom::End(0))?;
    // Start with a newline, because a crash may have truncated the previous line.
    file.write_all(format!("\n{line}").as_bytes())?;
    file.sync_data()
}

/// Records that one more PIN attempt is allowed for this token.
pub(super) fn allow(token: &Token, info: &TokenInfo, state: &Path) -> Result<(), DeviceError> {
    let attempt_log = AttemptLog::of(state, &token.module, info)?;
    let noted = attempt_log.open().and_then(|file| append_line(&file, "allowed"));
    noted.map_err(|error| attempt_log.unusable(&error))
}

/// Logs in unless that risks locking the token. The attempt is durable before the PIN is sent.
pub(super) fn login(token: &Token, info: &TokenInfo, session: &Session) -> Result<(), DeviceError> {
    let label = &token.label;
    let Some((path, state)) = &token.pin else {
        if info.login_required() {
            let message = format_args!("token {label:?} requires a PIN; set `pin_file`");
            return Err(Cause::Denied.error(message));
        }
        return Ok(());
    };

    let pin = files::read_line(path)?;
    let attempt_log = AttemptLog::of(state, &token.module, info)?;
    let unusable = |error: io::Error| attempt_log.unusable(&error);
    let file = attempt_log.open().map_err(unusable)?;
    let history = files::read_all(&file).map_err(unusable)?;
    let history = String::from_utf8_lossy(&history);

    let flags = Flags {
        is_locked: info.user_pin_locked(),
        is_final_try: info.user_pin_final_try(),
        has_failed: info.user_pin_count_low(),
    };
    if let Some(reason) = withhold_reason(&history, &pin, flags) {
        return Err(reason.error(label, path));
    }

    let salt = hex::encode(*random::<8>()?);
    if history.lines().next_back() != Some("asked") {
        append_line(&file, "asked").map_err(unusable)?;
    }
    match session.login(UserType::User, Some(&AuthPin::from(pin.as_str()))) {
        Ok(()) | Err(Error::Pkcs11(RvError::UserAlreadyLoggedIn, _)) => {
            let emptied = file.set_len(0).and_then(|()| file.sync_data());
            emptied.map_err(unusable)
        }
        Err(Error::Pkcs11(
            RvError::PinIncorrect | RvError::PinInvalid | RvError::PinLenRange,
            _,
        )) => {
            append_line(&file, &format!("refused {salt} {}", mark(&salt, &pin)))
                .map_err(unusable)?;
            Err(Cause::WrongPin.error(format_args!(
                "token {label:?} refuses the PIN in {}; it is not tried again until that file holds another",
                path.display()
            )))
        }
        Err(error) => Err(token.failed(&error)),
    }
}

impl PinWithheld {
    fn error(self, label: &str, path: &Path) -> DeviceError {
        let path = path.display();
        match self {
            Self::Locked => Cause::Locked.error(format_args!(
                "the PIN of token {label:?} is locked; its security officer must set a new one"
            )),
            Self::FinalTry => Cause::Locked.error(format_args!(
                "token {label:?} locks at the next wrong PIN, so none is tried; check {path}, then run {RETRY}"
            )),
            Self::Refused => Cause::WrongPin.error(format_args!(
                "token {label:?} has refused the PIN in {path} before, so it is not tried; correct the file or, if the PIN is right now, run {RETRY}"
            )),
            Self::Unanswered => Cause::WrongPin.error(format_args!(
                "token {label:?} counts a wrong PIN, and the last try from here got no answer; check {path}, then run {RETRY}"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// SoftHSM never locks, so only this test covers these flags.
    #[test]
    fn pin_is_sent_only_if_it_cannot_lock_the_token() {
        let clean = Flags::default();
        let failed = Flags { has_failed: true, ..clean };
        let last = Flags { is_final_try: true, ..failed };
        let locked = Flags { is_locked: true, ..failed };
        let refusal = |pin| format!("\nasked\nrefused 5a {}", mark("5a", pin));
        let two = refusal("1111") + &refusal("2222");
        let allowed = format!("{two}\nallowed");
        let spent = format!("{allowed}\nasked");
        for (notes, pin, flags, expected) in [
            ("", "1111", clean, None),
            ("", "1111", failed, None),
            ("", "1111", last, Some(PinWithheld::FinalTry)),
            ("", "1111", locked, Some(PinWithheld::Locked)),
            (&two, "1111", clean, Some(PinWithheld::Refused)),
            (&two, "2222", failed, Some(PinWithheld::Refused)),
            (&two, "3333", failed, None),
            ("\nasked", "1111", clean, None),
            ("\nasked", "1111", failed, Some(PinWithheld::Unanswered)),
            (&allowed, "1111", last, None),
            (&allowed, "1111", locked, Some(PinWithheld::Locked)),
            (&spent, "1111", clean, Some(PinWithheld::Refused)),
        ] {
            assert_eq!(withhold_reason(notes, pin, flags), expected, "{notes:?} {pin} {flags:?}");
        }
    }
}
