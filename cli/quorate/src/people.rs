//! Key files, statements, and signatures by `ssh-keygen`.

use std::path::Path;

use ed25519_dalek::SigningKey;
use quorate_policy::statement::{Signature, SignedStatement, Statement, StatementHeader};

use crate::{
    args::PersonArgs,
    bounded,
    context::Context,
    device_key::StatementKey,
    disk,
    fail::{Exit, Fail},
};

/// Generates an Ed25519 key.
///
/// # Errors
/// The system's random number generator failed.
pub fn generate_key() -> Result<SigningKey, Fail> {
    quorate_node_cli::seed::generate_key().map_err(Fail::from)
}

/// Writes a seed as 64 hexadecimal digits to a new file that only its owner can read.
///
/// # Errors
/// The file exists or cannot be written.
pub fn write_key(path: &Path, key: &SigningKey) -> Result<(), Fail> {
    quorate_node_cli::seed::write_key(path, key).map_err(Fail::from)
}

/// Writes a new file that only its owner can read, and syncs it to disk.
///
/// # Errors
/// The file exists or cannot be written.
pub fn write_secret(path: &Path, bytes: &[u8]) -> Result<(), Fail> {
    quorate_node_cli::disk::write_secret(path, bytes).map_err(Fail::from)
}

/// Reads a seed file from [`write_key`].
///
/// # Errors
/// The file is unreadable, accessible to other users, or not a seed file.
pub fn read_key(path: &Path) -> Result<SigningKey, Fail> {
    Ok(quorate_founding::people::read_key(path)?)
}

/// Creates the fields that all statements share, with the current time and a fresh nonce.
///
/// # Errors
/// The random number generator or the clock failed.
pub fn common(cluster: &str, person: &str, credential: &str) -> Result<StatementHeader, Fail> {
    Ok(quorate_founding::people::statement_header(cluster, person, credential)?)
}

/// The outcome of [`sign`].
#[derive(Debug)]
pub(crate) enum Signing {
    /// The statement is signed.
    Done(Box<SignedStatement>),
    /// Its body was written for `ssh-keygen` to sign.
    Written,
}

/// Signs with a key file, writes the body for `ssh-keygen`, or combines that body with
/// `ssh-keygen`'s signature.
///
/// `fresh` creates the statement. `check` must reject a body written earlier unless it matches the
/// current request.
pub(crate) fn sign(
    context: &Context,
    args: &PersonArgs,
    fresh: impl FnOnce() -> Result<Statement, Fail>,
    check: impl FnOnce(&Statement) -> Result<(), Fail>,
) -> Result<Signing, Fail> {
    context.announce_signer();
    match (&args.key, &args.ssh_body, &args.ssh_signature) {
        (Some(key), None, None) => {
            let signed = StatementKey::open(context, key)?.sign(context, &fresh()?)?;
            Ok(Signing::Done(Box::new(signed)))
        }
        (None, Some(body), None) => {
            disk::write_new(body, &fresh()?.render())?;
            Ok(Signing::Written)
        }
        (None, Some(body), Some(signature)) => {
            let signed = read_ssh_signed(args, body, signature)?;
            check(signed.statement())?;
            Ok(Signing::Done(Box::new(signed)))
        }
        _ => Err(Fail::new(Exit::Usage, "no signing key given")
            .hint("run `quorate login`, or pass --signing-key FILE or --ssh-body FILE")),
    }
}

/// Reads a statement that was signed with `ssh-keygen`, and checks that it names this signer.
fn read_ssh_signed(
    args: &PersonArgs,
    body: &Path,
    signature: &Path,
) -> Result<SignedStatement, Fail> {
    let pem = bounded::read_text(signature, bounded::STATEMENT_FILE)?;
    let text = bounded::read(body, bounded::STATEMENT_FILE)?;
    let signed = SignedStatement::new(text, Signature::Ssh(pem))
        .map_err(|error| Fail::invalid(format_args!("{}: {error}", body.display())))?;
    if signed.person() != args.person || signed.credential() != args.credential {
        return Err(Fail::invalid(format_args!(
            "{} is for {} with credential {}",
            body.display(),
            signed.person(),
            signed.credential()
        )));
    }
    Ok(signed)
}

/// Returns the `ssh-keygen` command that signs a body.
pub(crate) fn ssh_command(body: &Path) -> String {
    format!("ssh-keygen -Y sign -n quorate -f ~/.ssh/id_ed25519 {}", body.display())
}

/// Writes a signed statement to a file, and returns a phrase that describes the write.
///
/// The same signer's earlier statement on the same subject is replaced, because it would otherwise
/// be sent instead of this one. No other file is overwritten.
pub(crate) fn write_statement(path: &Path, signed: &SignedStatement) -> Result<&'static str, Fail> {
    let Ok(earlier) = read_statement(path) else {
        disk::write_new(path, &signed.encode())?;
        return Ok("wrote");
    };

    let old = earlier.statement();
    let new = signed.statement();
    let same_person =
        earlier.person() == signed.person() && old.common().cluster == new.common().cluster;
    if !same_person || !same_subject(old, new) {
        return Err(Fail::invalid(format_args!(
            "{} contains another statement: {} by {}",
            path.display(),
            old.kind().first_line(),
            earlier.person()
        ))
        .hint("choose another file with --out"));
    }
    disk::replace(path, &signed.encode())?;
    Ok("replaced the earlier statement in")
}

/// Returns whether `new` repeats or supersedes `old`.
fn same_subject(old: &Statement, new: &Statement) -> bool {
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
    SignedStatement::decode(&bounded::read(path, bounded::STATEMENT_FILE)?)
        .map_err(|error| Fail::invalid(format_args!("{}: {error}", path.display())))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_statement_replaces_only_an_earlier_one_on_the_same_subject() {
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
