//! Logging in without ever locking a token.
//!
//! Tokens lock after a few wrong PINs, and a service is started again and again. So every try is noted in a file before it is made, and a
//! PIN that was refused is not shown again. The file has one line for each fact:
//!
//! | line | says |
//! |---|---|
//! | `asked` | a PIN was shown; as the last line, that no verdict came |
//! | `refused SALT MARK` | the token refused a PIN with this mark |
//! | `allowed` | an operator wants one more try |
//!
//! A mark is two bytes of a salted hash: a wrong PIN is often near the right one, or was right. Once a PIN is taken the file is empty.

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
use quorate_proto::settings::sync_folder_of;
use sha2::{Digest as _, Sha256};

use super::Token;
use crate::{Cause, DeviceError, device::random, files};

const RETRY: &str = "`quorate node seal test` or `quorate device test` with --retry-pin";

/// The file in which the tries at one token are noted.
struct Tries(PathBuf);

/// What a token says of its PIN.
#[derive(Clone, Copy, Debug, Default)]
struct Flags {
    is_locked: bool,
    is_final_try: bool,
    /// A wrong PIN was shown since the last right one.
    has_failed: bool,
}

/// Why a PIN is not shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Held {
    Locked,
    FinalTry,
    Refused,
    Unanswered,
}

fn mark(salt: &str, pin: &str) -> String {
    let digest: [u8; 32] = Sha256::new_with_prefix(salt).chain_update(pin).finalize().into();
    hex::encode(&digest[..2])
}

fn held(notes: &str, pin: &str, flags: Flags) -> Option<Held> {
    let last = notes.lines().next_back();
    let is_refused = notes.lines().any(|line| {
        let refusal = line.strip_prefix("refused ");
        let refusal = refusal.and_then(|rest| rest.split_once(' '));
        refusal.is_some_and(|(salt, found)| found == mark(salt, pin))
    });
    if flags.is_locked {
        Some(Held::Locked)
    } else if last == Some("allowed") {
        None
    } else if is_refused {
        Some(Held::Refused)
    } else if flags.is_final_try {
        Some(Held::FinalTry)
    } else if last == Some("asked") && flags.has_failed {
        Some(Held::Unanswered)
    } else {
        None
    }
}

impl Tries {
    /// Labels are not unique: a standby often has that of the first token.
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

    /// Locked: of two processes with one wrong PIN only the first tries it.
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
            "{}: {error}; no PIN is tried unless its refusal can be noted there: make room, or name a writable folder as `state`",
            self.0.display()
        ))
    }
}

fn note(mut file: &File, line: &str) -> io::Result<()> {
    file.seek(io::SeekFrom::End(0))?;
    // Begins with the end of a line, which a crash may have cut off the note before.
    file.write_all(format!("\n{line}").as_bytes())?;
    file.sync_data()
}

/// Notes that the PIN is to be shown to this token once more.
pub(super) fn allow(token: &Token, info: &TokenInfo, state: &Path) -> Result<(), DeviceError> {
    let tries = Tries::of(state, &token.module, info)?;
    let noted = tries.open().and_then(|file| note(&file, "allowed"));
    noted.map_err(|error| tries.unusable(&error))
}

pub(super) fn login(token: &Token, info: &TokenInfo, session: &Session) -> Result<(), DeviceError> {
    let label = &token.label;
    let Some((path, state)) = &token.pin else {
        if info.login_required() {
            let message = format_args!("token {label:?} wants a PIN; name it in `pin_file`");
            return Err(Cause::Denied.error(message));
        }
        return Ok(());
    };
    let pin = files::read_line(path)?;
    let tries = Tries::of(state, &token.module, info)?;
    let unusable = |error: io::Error| tries.unusable(&error);
    let file = tries.open().map_err(unusable)?;
    let notes = files::read_all(&file).map_err(unusable)?;
    let notes = String::from_utf8_lossy(&notes);
    let flags = Flags {
        is_locked: info.user_pin_locked(),
        is_final_try: info.user_pin_final_try(),
        has_failed: info.user_pin_count_low(),
    };
    if let Some(held) = held(&notes, &pin, flags) {
        return Err(held.error(label, path));
    }
    let salt = hex::encode(*random::<8>()?);
    if notes.lines().next_back() != Some("asked") {
        note(&file, "asked").map_err(unusable)?;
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
            note(&file, &format!("refused {salt} {}", mark(&salt, &pin))).map_err(unusable)?;
            Err(Cause::WrongPin.error(format_args!(
                "token {label:?} refuses the PIN in {}; it is not tried again until that file holds another",
                path.display()
            )))
        }
        Err(error) => Err(token.failed(&error)),
    }
}

impl Held {
    fn error(self, label: &str, path: &Path) -> DeviceError {
        let path = path.display();
        match self {
            Self::Locked => Cause::Locked.error(format_args!(
                "the PIN of token {label:?} is locked; its security officer must set a new one"
            )),
            Self::FinalTry => Cause::Locked.error(format_args!(
                "token {label:?} locks at the next wrong PIN, so none is tried; make sure of {path}, then run {RETRY}"
            )),
            Self::Refused => Cause::WrongPin.error(format_args!(
                "token {label:?} has refused the PIN in {path} before, so it is not tried; correct the file or, if the PIN is right now, run {RETRY}"
            )),
            Self::Unanswered => Cause::WrongPin.error(format_args!(
                "token {label:?} counts a wrong PIN, and the last try from here got no answer; make sure of {path}, then run {RETRY}"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// SoftHSM never locks, so these flags are met here only.
    #[test]
    fn a_pin_is_shown_only_where_it_cannot_be_the_one_that_locks() {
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
            ("", "1111", last, Some(Held::FinalTry)),
            ("", "1111", locked, Some(Held::Locked)),
            (&two, "1111", clean, Some(Held::Refused)),
            (&two, "2222", failed, Some(Held::Refused)),
            (&two, "3333", failed, None),
            ("\nasked", "1111", clean, None),
            ("\nasked", "1111", failed, Some(Held::Unanswered)),
            (&allowed, "1111", last, None),
            (&allowed, "1111", locked, Some(Held::Locked)),
            (&spent, "1111", clean, Some(Held::Refused)),
        ] {
            assert_eq!(held(notes, pin, flags), expected, "{notes:?} {pin} {flags:?}");
        }
    }
}
