//! Key files, statements, and signatures by `ssh-keygen`.

use std::{fs::File, os::unix::fs::PermissionsExt as _, path::Path, time::Duration};

use ed25519_dalek::SigningKey;
use quorate_policy::statement::{Common, Signature, SignedStatement, Statement};
use zeroize::Zeroizing;

use crate::{args::PersonArgs, clock::now_ms, disk, fail::Fail, interrupt};

/// How long a statement stays valid.
pub const LIFETIME: Duration = Duration::from_secs(24 * 3600);

/// A fresh Ed25519 key.
///
/// # Errors
/// The operating system has no randomness to give.
pub fn generate_key() -> Result<SigningKey, Fail> {
    quorate_node_cli::seed::generate_key().map_err(Fail::from_shared)
}

/// Writes a seed as 64 hexadecimal digits to a new file that only its owner can read.
///
/// # Errors
/// The file exists or cannot be written.
pub fn write_key(path: &Path, key: &SigningKey) -> Result<(), Fail> {
    quorate_node_cli::seed::write_key(path, key).map_err(Fail::from_shared)
}

/// Writes a new file that only its owner can read, and returns once it is on disk.
///
/// # Errors
/// The file exists or cannot be written.
pub fn write_secret(path: &Path, bytes: &[u8]) -> Result<(), Fail> {
    quorate_node_cli::disk::write_secret(path, bytes).map_err(Fail::from_shared)
}

/// Reads what [`write_key`] wrote; refuses a file that others can read.
///
/// # Errors
/// The file cannot be read, is open to others, or does not hold a seed.
pub fn read_key(path: &Path) -> Result<SigningKey, Fail> {
    interrupt::check()?;
    let mode = File::open(path)
        .and_then(|f| f.metadata())
        .map_err(|e| Fail::read(path, &e))?
        .permissions()
        .mode();
    if mode & 0o077 != 0 {
        return Err(Fail::invalid(format_args!(
            "{} can be read by others (mode {:03o})",
            path.display(),
            mode & 0o777
        ))
        .hint(format_args!("chmod 600 {}", path.display())));
    }
    let text = Zeroizing::new(std::fs::read_to_string(path).map_err(|e| Fail::read(path, &e))?);
    let mut seed = Zeroizing::new([0_u8; 32]);
    hex::decode_to_slice(text.trim_end(), &mut seed[..]).map_err(|_| {
        Fail::invalid(format_args!("{} does not hold an ed25519 seed", path.display()))
            .hint("a seed file is 64 hexadecimal digits and a line feed")
    })?;
    Ok(SigningKey::from_bytes(&seed))
}

/// The part that all statements share, issued now, with a fresh nonce.
///
/// # Errors
/// No randomness, or no clock.
pub fn common(cluster: &str, person: &str, credential: &str) -> Result<Common, Fail> {
    let mut nonce = [0_u8; 16];
    getrandom::fill(&mut nonce)
        .map_err(|e| Fail::failed(format_args!("no randomness from this machine: {e}")))?;
    let issued_ms = now_ms()?;
    let lifetime = u64::try_from(LIFETIME.as_millis()).unwrap_or(u64::MAX);
    Ok(Common {
        cluster: cluster.to_owned(),
        person: person.to_owned(),
        credential: credential.to_owned(),
        nonce,
        issued_ms,
        expires_ms: issued_ms.saturating_add(lifetime),
    })
}

/// What became of a statement that somebody was asked to sign.
#[derive(Debug)]
pub enum Signing {
    /// It is signed.
    Done(Box<SignedStatement>),
    /// Its body was written for `ssh-keygen` to sign.
    Written,
}

/// Signs with a seed file, or writes the body for `ssh-keygen`, or takes the body and `ssh-keygen`'s signature.
///
/// `fresh` makes the statement; `check` sees one that was written earlier and refuses it unless it says what is asked
/// now.
///
/// # Errors
/// A file cannot be read or written, or the statement is not the one that is asked for.
pub fn sign(
    args: &PersonArgs,
    fresh: impl FnOnce() -> Result<Statement, Fail>,
    check: impl FnOnce(&Statement) -> Result<(), Fail>,
) -> Result<Signing, Fail> {
    match (&args.key, &args.ssh_body, &args.ssh_signature) {
        (Some(key), None, None) => {
            let signed = crate::device_key::sign(key, fresh)?;
            Ok(Signing::Done(Box::new(signed)))
        }
        (None, Some(body), None) => {
            disk::write_new(body, &fresh()?.render())?;
            Ok(Signing::Written)
        }
        (None, Some(body), Some(signature)) => {
            let pem = String::from_utf8(disk::read(signature)?)
                .map_err(|_| Fail::invalid(format_args!("{} is not text", signature.display())))?;
            let signed = SignedStatement::new(disk::read(body)?, Signature::Ssh(pem))
                .map_err(|e| Fail::invalid(format_args!("{}: {e}", body.display())))?;
            if signed.person() != args.person || signed.credential() != args.credential {
                return Err(Fail::invalid(format_args!(
                    "{} is for {} with credential {}",
                    body.display(),
                    signed.person(),
                    signed.credential()
                )));
            }
            check(signed.statement())?;
            Ok(Signing::Done(Box::new(signed)))
        }
        _ => Err(Fail::new(crate::fail::Exit::Usage, "nothing to sign with")
            .hint("give --key FILE, or --ssh-body FILE, or both --ssh-body and --ssh-signature")),
    }
}

/// The command that signs a written body.
#[must_use]
pub fn ssh_command(body: &Path) -> String {
    format!("ssh-keygen -Y sign -n quorate -f ~/.ssh/id_ed25519 {}", body.display())
}

/// Writes a signed statement to a file, and says what that did to the file.
///
/// The same person's earlier word on the same matter is replaced: left where it is, it would be sent in the place of this one. Everything
/// else stays.
///
/// # Errors
/// Something else is there, or the file cannot be written.
pub fn write_statement(path: &Path, signed: &SignedStatement) -> Result<&'static str, Fail> {
    let Ok(earlier) = read_statement(path) else {
        disk::write_new(path, &signed.encode())?;
        return Ok("wrote");
    };
    let (old, new) = (earlier.statement(), signed.statement());
    let same_person =
        earlier.person() == signed.person() && old.common().cluster == new.common().cluster;
    if !same_person || !same_matter(old, new) {
        return Err(Fail::invalid(format_args!(
            "{} holds another statement: {} by {}",
            path.display(),
            old.kind().first_line(),
            earlier.person()
        ))
        .hint("name another file with --out"));
    }
    disk::replace(path, &signed.encode())?;
    Ok("replaced the earlier statement in")
}

/// Whether the later of two statements says again, or anew, what the earlier one did.
fn same_matter(old: &Statement, new: &Statement) -> bool {
    match (old, new) {
        (Statement::Approval(old), Statement::Approval(new)) => old.request == new.request,
        (Statement::Cancel(old), Statement::Cancel(new)) => old.request == new.request,
        (Statement::Policy(old), Statement::Policy(new)) => old.policy_id == new.policy_id,
        (Statement::Suspend(old), Statement::Suspend(new)) => {
            (&old.holder, &old.suspended) == (&new.holder, &new.suspended)
        }
        (Statement::Freeze(_), Statement::Freeze(_))
        | (
            Statement::Unfreeze(_) | Statement::Lift(_),
            Statement::Unfreeze(_) | Statement::Lift(_),
        ) => true,
        _ => false,
    }
}

/// Reads a signed statement from a file.
///
/// # Errors
/// The file cannot be read or holds something else.
pub fn read_statement(path: &Path) -> Result<SignedStatement, Fail> {
    SignedStatement::decode(&disk::read(path)?)
        .map_err(|e| Fail::invalid(format_args!("{}: {e}", path.display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_statement_takes_the_place_of_an_earlier_one_and_of_nothing_else() {
        use quorate_policy::statement::{Freeze, Unfreeze};
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("alice.statement");
        let key = generate_key().expect("randomness");
        let unfreeze = |person: &str| {
            let common = common("c-01", person, "key").expect("a clock");
            SignedStatement::sign(&Statement::Unfreeze(Unfreeze { common }), &key).expect("signed")
        };
        let (first, second) = (unfreeze("alice"), unfreeze("alice"));
        assert_eq!(write_statement(&path, &first), Ok("wrote"));
        write_statement(&path, &second).expect("the same person again");
        assert_eq!(read_statement(&path).expect("a statement"), second);

        let common = common("c-01", "alice", "key").expect("a clock");
        let freeze = SignedStatement::sign(&Statement::Freeze(Freeze { common }), &key);
        for other in [unfreeze("bob"), freeze.expect("signed")] {
            let refused = write_statement(&path, &other).expect_err("something else");
            assert!(refused.message.ends_with("by alice"), "{refused}");
        }
        assert_eq!(read_statement(&path).expect("a statement"), second);
        std::fs::write(&path, "notes").expect("written");
        write_statement(&path, &first).expect_err("no statement");
        assert_eq!(std::fs::read(&path).expect("a file"), b"notes");
    }

    #[test]
    fn a_key_file_reads_back_and_must_be_private() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("a.key");
        let key = generate_key().expect("randomness");
        write_key(&path, &key).expect("a new file");
        assert_eq!(read_key(&path).expect("its own file"), key);
        assert!(write_key(&path, &key).is_err(), "never overwrites");

        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).expect("chmod");
        let refused = read_key(&path).expect_err("open to others");
        assert!(refused.message.contains("can be read by others"), "{refused}");
    }
}
