//! Shows an opaque message to its approver, and compares it with the approver's own file.

use std::path::Path;

use quorate_policy::{
    chain::{Chain, opaque_message},
    intent::Intent,
};
use ssh_key::HashAlg;

use crate::{
    fail::{Exit, Fail},
    output::Output,
    sshsig::{SshSignedData, hash_file},
};

/// The length at which a row of text ends. With its margin and one more escape it fits 80 columns,
/// so the terminal starts no row without the margin.
const ROW: usize = 62;
const NOT_COMPARED: &str =
    "Warning: only you can check this message; compare it with your own copy with --compare FILE";

/// The approver's own copy of what is to be signed.
#[derive(Clone, Copy, Debug)]
pub(super) struct ExpectedFile<'a> {
    pub(super) path: &'a Path,
    /// The namespace that an SSH signature of the file must have.
    pub(super) namespace: &'a str,
}

pub(in crate::verbs) fn message_of(intent: &Intent) -> Option<&[u8]> {
    opaque_message(Chain::parse(&intent.chain).ok()?.family(), &intent.raw_tx)
}

/// Prints the content of a message that is plain text or an SSH signature. Call it before the
/// summary is printed, which a long text would otherwise push off the screen.
pub(super) fn show_text(output: Output, intent: &Intent) {
    let Some(message) = message_of(intent) else { return };
    let is_binary = |c: char| c.is_control() && !matches!(c, '\t' | '\n' | '\r' | '\u{1b}');

    if let Some(data) = SshSignedData::of_message(message) {
        let hash = hex::encode(&data.file_hash);
        output.must_see(&format!(
            "The message is for an SSH signature of the file with {} {hash}, in this namespace:",
            data.algorithm
        ));
        show_rows(output, &data.namespace);
    } else if let Ok(text) = str::from_utf8(message)
        && !text.contains(is_binary)
    {
        output.must_see("The message is this text, which the initiator wrote:");
        show_rows(output, text);
    }
}

/// Prints untrusted text as printable ASCII, with a margin that no other output has.
fn show_rows(output: Output, text: &str) {
    let mut row = String::new();
    let mut rest = text.chars().peekable();
    while let Some(c) = rest.next() {
        match c {
            '"' | '\'' => row.push(c),
            _ => row.extend(c.escape_default()),
        }
        if c == '\n' || row.len() >= ROW || rest.peek().is_none() {
            output.must_see(&format!("    > {}", std::mem::take(&mut row)));
        }
    }
}

/// Checks that the request signs the expected file: its bytes, or an SSH signature of them.
pub(super) fn check(
    output: Output,
    intent: &Intent,
    expected: Option<ExpectedFile<'_>>,
) -> Result<(), Fail> {
    let (message, ExpectedFile { path, namespace }) = match (message_of(intent), expected) {
        (Some(message), Some(expected)) => (message, expected),
        (Some(_), None) => {
            output.must_see(NOT_COMPARED);
            return Ok(());
        }
        (None, Some(_)) => {
            return Err(Fail::invalid("--compare applies only to opaque messages")
                .hint("nothing was signed; check the request's id, and read its summary"));
        }
        (None, None) => return Ok(()),
    };

    let ssh = SshSignedData::of_message(message);
    let algorithm = ssh.as_ref().map_or(HashAlg::Sha256, |data| data.algorithm);
    let hash = hash_file(path, algorithm)?;
    let file = path.display();
    let mismatch = |message: String| {
        Fail::new(Exit::CheckFailed, message).hint(
            "nothing was signed; unless your file or --namespace is wrong, use `quorate reject`",
        )
    };

    // A file that holds the data of an SSH signature must not pass for that signature's file.
    let signed = match ssh {
        Some(data) if data.file_hash == hash && data.namespace == namespace => {
            format!("an SSH signature of {file}")
        }
        Some(data) if data.file_hash == hash => {
            let message = format!("the request signs {file}, but not in the namespace {namespace}");
            return Err(mismatch(message));
        }
        None if algorithm.digest(message) == hash => format!("exactly the bytes of {file}"),
        _ => {
            let hash = hex::encode(hash);
            let message = format!("the request differs from {file}, which has {algorithm} {hash}");
            return Err(mismatch(message));
        }
    };
    output.must_see(&format!("Compared on this machine: the request is for {signed}."));
    Ok(())
}
