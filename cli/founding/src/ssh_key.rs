//! Signs with an SSH key by running `ssh-keygen`, which handles passphrases, agents and security
//! keys.

use std::{
    fs::Permissions,
    os::unix::fs::PermissionsExt as _,
    path::Path,
    process::{Command, Stdio},
};

use quorate_io::{bounded::KEY_FILE, text::to_utf8};
use quorate_node_cli::interrupt;
use quorate_policy::{
    credential::CredentialKey,
    statement::{Signature, SignedStatement, Statement},
};
use zeroize::Zeroizing;

use crate::{Error, Result, disk};

const PRIVATE_PREFIX: &[u8] = b"-----BEGIN OPENSSH PRIVATE KEY-----";
const PUBLIC_PREFIXES: [&[u8]; 3] = [b"ssh-", b"sk-", b"ecdsa-"];

/// Returns whether a regular file starts with one of the prefixes.
fn starts_with(path: &Path, prefixes: &[&[u8]]) -> bool {
    // The file may be a seed.
    let read = || disk::read(path, KEY_FILE).map(to_utf8).map(Zeroizing::new);
    path.is_file()
        && read().is_ok_and(|text| prefixes.iter().any(|prefix| text.starts_with(prefix)))
}

/// Returns whether the file is an OpenSSH private key, or the public key of one in an agent.
#[must_use]
pub fn is_ssh_key(path: &Path) -> bool {
    starts_with(path, &[PRIVATE_PREFIX]) || starts_with(path, &PUBLIC_PREFIXES)
}

/// Returns the public key of a file for which [`is_ssh_key`] holds.
pub fn public_key(path: &Path) -> Result<CredentialKey> {
    let line = if starts_with(path, &PUBLIC_PREFIXES) {
        disk::read_text(path, KEY_FILE)?
    } else {
        run(Command::new("ssh-keygen").args(["-y", "-f"]).arg(path))?
    };
    CredentialKey::parse("ssh", line.trim())
        .map_err(|error| Error::invalid(format_args!("{}: {error}", path.display())))
}

/// Signs a statement. Blocks while `ssh-keygen` asks for a passphrase or a touch.
pub fn sign(key: &Path, statement: &Statement) -> Result<SignedStatement> {
    // A file leaves standard input free for the passphrase. ssh-keygen reads it only after the
    // prompt, so no other user may be able to replace it, whatever the umask.
    let dir = tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir();
    let dir = dir.map_err(|e| Error::write(&std::env::temp_dir(), &e))?;
    let file = dir.path().join("statement");
    let body = statement.render();
    disk::write_new(&file, &body)?;
    let arguments = ["-q", "-Y", "sign", "-n", "quorate", "-f"];
    run(Command::new("ssh-keygen").args(arguments).arg(key).arg(&file))?;
    let pem = disk::read_text(&file.with_extension("sig"), KEY_FILE)?;
    SignedStatement::new(body, Signature::Ssh(pem)).map_err(Error::invalid)
}

/// Runs `ssh-keygen` on the user's terminal and returns its standard output.
fn run(command: &mut Command) -> Result<String> {
    let output = command.stdin(Stdio::inherit()).stderr(Stdio::inherit()).output();
    interrupt::check()?;
    let output = output.map_err(|error| {
        Error::failed(format_args!("cannot run ssh-keygen: {error}"))
            .hint("install OpenSSH's client")
    })?;
    if !output.status.success() {
        return Err(Error::invalid(format_args!("ssh-keygen failed ({})", output.status))
            .hint("check the key and its passphrase; a .pub file needs its key in ssh-agent"));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
