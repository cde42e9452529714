//! Signed statements: one text format for approvals, cancellations, freezes, suspensions, policy
//! consents and key operations.
//!
//! A statement is plain text that its signer can read before signing:
//!
//! ```text
//! quorate/freeze/v1
//! cluster: c-01
//! person: alice
//! credential: laptop
//! nonce: 00112233445566778899aabbccddeeff
//! issued: 2026-11-20T10:00:00Z
//! expires: 2026-11-20T11:00:00Z
//! ```
//!
//! Each kind has its keys in a fixed order, every line ends with LF, values are printable ASCII, at
//! most 16 KiB in all. Only a request's note may use other scripts ([`crate::text`]). A parsed
//! statement must render to the same bytes, so the encoding is canonical. An Ed25519 credential
//! signs the tagged hash of these bytes, and a passkey takes that hash as its challenge; an SSH
//! credential signs the bytes as a file, `ssh-keygen -Y sign -n quorate`.

pub mod approval;
mod authenticate;
pub mod batch;
pub(crate) mod committee;
pub mod header;
pub(crate) mod keys;
pub(crate) mod order;
pub mod pair_setups;
pub mod reshare;
#[cfg(not(quorate_node_only))]
pub mod signing;
pub(crate) mod text;

use self::approval::Approval;
pub use self::authenticate::AuthenticationError;
pub use self::header::StatementHeader;
pub use self::keys::{Export, KeyExport, KeyRef, MAX_REASON, Retire, Retirement};
pub use self::order::{
    Cancel, Freeze, LateBlockhash, MAX_LIFTED, NamedUnfreeze, PolicyConsent, Suspend, Unfreeze,
};
pub use self::reshare::{Plan, Reshare};
use self::text::{TextReader, TextWriter, is_note, is_value};
pub use crate::base::assurance::Assurance;
pub use crate::base::bounds::MAX_BODY;
use crate::base::codec::{CodecError, MAX_IDENTIFIER, Reader, Writer, is_identifier};
use crate::base::digest::{self, Tag};
use crate::base::sshsig::{self, SshSigError};
use crate::base::time::format_utc;

/// The longest encoding of a signed statement, in bytes.
pub const MAX_SIGNED: usize = MAX_BODY.saturating_add(sshsig::MAX_PEM).saturating_add(64);
/// The credential name under which a machine, which has exactly one key, signs statements.
pub const MACHINE_CREDENTIAL: &str = "key";
/// The longest time between issue and expiry of a statement, in milliseconds: 30 days.
pub const MAX_LIFETIME_MS: u64 = 30 * 24 * 3_600_000;

/// The kind of a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StatementKind {
    /// A person's vote on one intent.
    Approval,
    /// The initiator cancels an intent.
    Cancel,
    /// Export a key's shares to one recipient.
    Export,
    /// Stop signing; one person is enough.
    Freeze,
    /// The initiator supplies the blockhash that a Solana message left unset.
    LateBlockhash,
    /// Resume signing by lifting the freezes that it names.
    Lift,
    /// A governor's consent to one policy document.
    Policy,
    /// Replace the shares of keys.
    Reshare,
    /// Retire a key.
    Retire,
    /// Suspend a credential; one person is enough.
    Suspend,
    /// Resume signing by lifting all earlier freezes.
    Unfreeze,
}

impl StatementKind {
    /// The first line of a statement of this kind, without the LF.
    #[must_use]
    pub const fn first_line(self) -> &'static str {
        match self {
            Self::Approval => "quorate/approval/v1",
            Self::Cancel => "quorate/cancel/v1",
            Self::Export => "quorate/export/v1",
            Self::Freeze => "quorate/freeze/v1",
            Self::LateBlockhash => "quorate/blockhash/v1",
            Self::Lift => "quorate/lift/v1",
            Self::Policy => "quorate/policy/v1",
            Self::Reshare => "quorate/reshare/v1",
            Self::Retire => "quorate/retire/v1",
            Self::Suspend => "quorate/suspend/v1",
            Self::Unfreeze => "quorate/unfreeze/v1",
        }
    }

    fn from_first_line(line: &str) -> Result<Self, StatementError> {
        [
            Self::Approval,
            Self::Cancel,
            Self::Export,
            Self::Freeze,
            Self::LateBlockhash,
            Self::Lift,
            Self::Policy,
            Self::Reshare,
            Self::Retire,
            Self::Suspend,
            Self::Unfreeze,
        ]
        .into_iter()
        .find(|kind| kind.first_line() == line)
        .ok_or(StatementError::UnknownKind)
    }
}

/// Error for a malformed statement, found before its signature is checked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StatementError {
    /// A value is invalid for its key.
    #[error("invalid value for {key}")]
    BadValue {
        /// The key.
        key: &'static str,
    },
    /// The binary encoding around the text is malformed.
    #[error("malformed signed statement: {0}")]
    Codec(#[from] CodecError),
    /// A line does not start with the expected key.
    #[error("line {line} must be `{key}: ` and a value")]
    Expected {
        /// The line's number, from 1.
        line: usize,
        /// The expected key.
        key: &'static str,
    },
    /// The text parses, but is not the canonical encoding of its statement.
    #[error("the statement is not in canonical form")]
    NotCanonical,
    /// The text does not end with a line feed.
    #[error("the last line does not end with a line feed")]
    NoFinalNewline,
    /// A byte is neither printable ASCII nor a line feed, nor part of a note.
    #[error("the byte at offset {offset} is not printable ascii")]
    NotText {
        /// The byte's offset.
        offset: usize,
    },
    /// The person or credential in the encoding differs from the one in the text.
    #[error("the {field} in the encoding differs from the one in the statement")]
    SignerMismatch {
        /// `person` or `credential`.
        field: &'static str,
    },
    /// The text is longer than allowed.
    #[error("the statement has {len} bytes, at most {max} are allowed")]
    TooLong {
        /// Its size.
        len: usize,
        /// The maximum size, in bytes.
        max: usize,
    },
    /// Lines follow the last key of the kind.
    #[error("line {line} follows the end of the statement")]
    Unexpected {
        /// The line's number, from 1.
        line: usize,
    },
    /// The first line names no kind of statement.
    #[error("the first line is not a known kind of statement")]
    UnknownKind,
}

/// Error verifying the signature of a well-formed statement.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignatureError {
    /// The Ed25519 signature does not verify under the enrolled key.
    #[error("the ed25519 signature does not verify under the enrolled key")]
    Ed25519,
    /// The SSH signature or passkey assertion does not verify; the inner error says why.
    #[error("invalid signature: {0}")]
    Ssh(#[from] SshSigError),
    /// The signature is of another kind than the enrolled key.
    #[error("the signature is not of the kind of the enrolled key")]
    WrongKind,
}

/// Error for a statement that is outside its validity period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimingError {
    /// The statement has expired.
    #[error(
        "the statement expired at {}; the current time is {}",
        format_utc(*expires_ms),
        format_utc(*now_ms)
    )]
    Expired {
        /// The statement's expiry, in Unix milliseconds.
        expires_ms: u64,
        /// The current time, in Unix milliseconds.
        now_ms: u64,
    },
    /// The issue time is further in the future than the allowed clock skew.
    #[error(
        "the statement was issued at {}, in the future; the current time is {}",
        format_utc(*issued_ms),
        format_utc(*now_ms)
    )]
    FromTheFuture {
        /// The statement's issue time, in Unix milliseconds.
        issued_ms: u64,
        /// The current time, in Unix milliseconds.
        now_ms: u64,
    },
}

/// One statement, any kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Statement {
    /// A vote on an intent.
    Approval(Approval),
    /// The cancellation of an intent.
    Cancel(Cancel),
    /// The export of a key's shares to one recipient.
    Export(Export),
    /// Stop signing.
    Freeze(Freeze),
    /// The blockhash that a message left unset.
    LateBlockhash(LateBlockhash),
    /// Resume signing by lifting the named freezes.
    Lift(NamedUnfreeze),
    /// Consent to a policy document.
    Policy(PolicyConsent),
    /// New shares for keys.
    Reshare(Reshare),
    /// The retirement of a key.
    Retire(Retire),
    /// The suspension of a credential.
    Suspend(Suspend),
    /// Resume signing by lifting all earlier freezes.
    Unfreeze(Unfreeze),
}

impl Statement {
    /// The statement's kind.
    #[must_use]
    pub const fn kind(&self) -> StatementKind {
        match self {
            Self::Approval(_) => StatementKind::Approval,
            Self::Cancel(_) => StatementKind::Cancel,
            Self::Export(_) => StatementKind::Export,
            Self::Freeze(_) => StatementKind::Freeze,
            Self::LateBlockhash(_) => StatementKind::LateBlockhash,
            Self::Lift(_) => StatementKind::Lift,
            Self::Policy(_) => StatementKind::Policy,
            Self::Reshare(_) => StatementKind::Reshare,
            Self::Retire(_) => StatementKind::Retire,
            Self::Suspend(_) => StatementKind::Suspend,
            Self::Unfreeze(_) => StatementKind::Unfreeze,
        }
    }

    /// The cluster, signer and validity period.
    #[must_use]
    pub const fn common(&self) -> &StatementHeader {
        match self {
            Self::Approval(statement) => &statement.common,
            Self::Cancel(statement) => &statement.common,
            Self::Export(statement) => &statement.common,
            Self::Freeze(statement) => &statement.common,
            Self::LateBlockhash(statement) => &statement.common,
            Self::Lift(statement) => &statement.common,
            Self::Policy(statement) => &statement.common,
            Self::Reshare(statement) => &statement.common,
            Self::Retire(statement) => &statement.common,
            Self::Suspend(statement) => &statement.common,
            Self::Unfreeze(statement) => &statement.common,
        }
    }

    /// Renders the text to sign. An invalid value produces a text that [`Statement::parse`]
    /// rejects.
    #[must_use]
    pub fn render(&self) -> Vec<u8> {
        let writer =
            TextWriter::new(self.kind().first_line()).line("cluster", &self.common().cluster);

        // The fields of the statement's kind come first.
        let writer = match self {
            Self::Approval(approval) => approval.write(writer),
            Self::Cancel(cancel) => cancel.write(writer),
            Self::Export(export) => export.matter.write(writer),
            Self::LateBlockhash(blockhash) => blockhash.write(writer),
            Self::Lift(unfreeze) => unfreeze.write(writer),
            Self::Policy(consent) => consent.write(writer),
            Self::Reshare(reshare) => reshare.plan.write(writer),
            Self::Retire(retire) => retire.matter.write(writer),
            Self::Suspend(suspend) => suspend.write(writer),
            Self::Freeze(_) | Self::Unfreeze(_) => writer,
        };
        let writer = self.common().write(writer);

        // Approvals and key operations end with a description for their signer.
        let writer = match self {
            Self::Approval(approval) => approval.write_lines(writer),
            Self::Export(export) => writer.description(&export.matter.lines()),
            Self::Reshare(reshare) => writer.description(&reshare.plan.lines()),
            Self::Retire(retire) => writer.description(&retire.matter.lines()),
            _ => writer,
        };
        writer.finish()
    }

    /// Parses a statement. Never panics.
    ///
    /// # Errors
    /// [`StatementError`], also for a text that is not canonical.
    pub fn parse(body: &[u8]) -> Result<Self, StatementError> {
        let (first, mut reader) = TextReader::new(body)?;
        let kind = StatementKind::from_first_line(first)?;
        let cluster = identifier(&mut reader, "cluster")?;

        let statement = match kind {
            StatementKind::Approval => Self::Approval(Approval::read(cluster, &mut reader)?),
            StatementKind::Cancel => Self::Cancel(Cancel::read(cluster, &mut reader)?),
            StatementKind::Export => Self::Export(Export::read(cluster, &mut reader)?),
            StatementKind::Reshare => Self::Reshare(Reshare::read(cluster, &mut reader)?),
            StatementKind::Retire => Self::Retire(Retire::read(cluster, &mut reader)?),
            StatementKind::Freeze => {
                Self::Freeze(Freeze { common: StatementHeader::read(cluster, &mut reader)? })
            }
            StatementKind::LateBlockhash => {
                Self::LateBlockhash(LateBlockhash::read(cluster, &mut reader)?)
            }
            StatementKind::Lift => Self::Lift(NamedUnfreeze::read(cluster, &mut reader)?),
            StatementKind::Policy => Self::Policy(PolicyConsent::read(cluster, &mut reader)?),
            StatementKind::Suspend => Self::Suspend(Suspend::read(cluster, &mut reader)?),
            StatementKind::Unfreeze => {
                Self::Unfreeze(Unfreeze { common: StatementHeader::read(cluster, &mut reader)? })
            }
        };
        reader.finish()?;

        // Rendering again rejects every other spelling of the same values, such as a leading zero.
        if statement.render() == body { Ok(statement) } else { Err(StatementError::NotCanonical) }
    }
}

/// Reads the next line, whose value must be an identifier.
pub(crate) fn identifier(
    reader: &mut TextReader<'_>,
    key: &'static str,
) -> Result<String, StatementError> {
    let value = reader.value(key)?;
    if is_identifier(value) { Ok(value.to_owned()) } else { Err(StatementError::BadValue { key }) }
}

/// Returns whether a text is valid as one line of a transaction summary.
#[must_use]
pub fn is_display_line(text: &str) -> bool {
    is_value(text) || is_note(text)
}

/// A signature over a statement's text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Signature {
    /// Ed25519 (64 bytes, strict) over the tagged hash of the text.
    Ed25519([u8; 64]),
    /// An encoded passkey assertion, at most 4 KiB; see [`SignedStatement::assertion`].
    Passkey(String),
    /// The armoured output of `ssh-keygen -Y sign -n quorate` over the text, at most 4 KiB.
    Ssh(String),
}

/// A statement with its signature. The text is well-formed and names its signer, but the signature
/// is *not* verified: that needs the enrolled key, see [`SignedStatement::verify`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedStatement {
    statement: Statement,
    body: Vec<u8>,
    signature: Signature,
}

/// The version byte of the encoding.
const VERSION: u8 = 1;
// The bytes that identify the kind of signature in the encoding.
const ED25519: u8 = 1;
const TEXT: u8 = 2;

/// The start of every passkey's signature in text form. OpenSSH never writes it.
const PASSKEY_PREFIX: &str = "webauthn";

impl SignedStatement {
    /// Combines a text and a signature.
    ///
    /// # Errors
    /// [`StatementError`] if the text is not a valid statement or the signature is too long.
    pub fn new(body: Vec<u8>, signature: Signature) -> Result<Self, StatementError> {
        let statement = Statement::parse(&body)?;
        if let Signature::Passkey(text) | Signature::Ssh(text) = &signature
            && (text.len() > sshsig::MAX_PEM || !sshsig::is_armour_text(text))
        {
            return Err(StatementError::BadValue { key: "signature" });
        }
        Ok(Self { statement, body, signature })
    }

    /// Decodes. Never panics.
    ///
    /// # Errors
    /// [`StatementError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, StatementError> {
        let mut reader = Reader::new(bytes);
        match reader.byte("version")? {
            VERSION => {}
            value => {
                return Err(CodecError::UnknownValue { field: "version", value }.into());
            }
        }

        let body = reader.bytes("body", MAX_BODY)?.to_vec();
        let person = reader.text("person", MAX_IDENTIFIER)?;
        let credential = reader.text("credential", MAX_IDENTIFIER)?;
        let signature = match reader.byte("signature kind")? {
            ED25519 => Signature::Ed25519(reader.array("signature")?),
            TEXT => {
                let bytes = reader.bytes("signature", sshsig::MAX_PEM)?;
                let text = String::from_utf8(bytes.to_vec())
                    .map_err(|_| CodecError::BadText { field: "signature" })?;
                if text.starts_with(PASSKEY_PREFIX) {
                    Signature::Passkey(text)
                } else {
                    Signature::Ssh(text)
                }
            }
            value => {
                return Err(CodecError::UnknownValue { field: "signature kind", value }.into());
            }
        };
        reader.finish()?;

        let signed = Self::new(body, signature)?;
        if signed.person() != person {
            return Err(StatementError::SignerMismatch { field: "person" });
        }
        if signed.credential() != credential {
            return Err(StatementError::SignerMismatch { field: "credential" });
        }
        Ok(signed)
    }

    /// Encodes: version 1, text, person, credential, kind of signature, signature; at most
    /// [`MAX_SIGNED`] bytes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let writer = Writer::new()
            .byte(VERSION)
            .bytes(&self.body)
            .bytes(self.person().as_bytes())
            .bytes(self.credential().as_bytes());
        match &self.signature {
            Signature::Ed25519(bytes) => writer.byte(ED25519).array(bytes),
            Signature::Passkey(text) | Signature::Ssh(text) => {
                writer.byte(TEXT).bytes(text.as_bytes())
            }
        }
        .finish()
    }

    /// The parsed statement.
    #[must_use]
    pub const fn statement(&self) -> &Statement {
        &self.statement
    }

    /// The text that was signed.
    #[must_use]
    pub fn body(&self) -> &[u8] {
        &self.body
    }

    /// The signature, unverified.
    #[must_use]
    pub const fn signature(&self) -> &Signature {
        &self.signature
    }

    /// The claimed signer.
    #[must_use]
    pub fn person(&self) -> &str {
        &self.statement.common().person
    }

    /// The claimed signing credential.
    #[must_use]
    pub fn credential(&self) -> &str {
        &self.statement.common().credential
    }
}

/// The 32 bytes an Ed25519 credential signs for a statement's text, and the challenge of a passkey.
#[must_use]
pub fn signed_hash(body: &[u8]) -> [u8; 32] {
    digest::hash(Tag::STATEMENT, &[body])
}
