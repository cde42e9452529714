//! The short statements: late blockhash, cancel, freeze, unfreeze, suspend and policy consent.
//!
//! A *statement* is a signed text of `key: value` lines. Each type here reads and writes only its
//! own lines, which precede those of the common header. An *intent* is a request as its initiator
//! signed it.

use super::text::{TextReader, TextWriter, parse_hex};
use super::{StatementError, StatementHeader, identifier};
use crate::base::record_id::RecordId;
use crate::chains::solana::OPEN;
use crate::chains::types::Address;

/// Cancels an intent. Valid only from its initiator, and only before a signature share may have
/// been released.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cancel {
    /// The cluster, signer and validity. A machine signs as credential
    /// [`super::MACHINE_CREDENTIAL`].
    pub common: StatementHeader,
    /// The intent digest.
    pub request: [u8; 32],
}

impl Cancel {
    pub(super) fn write(&self, writer: TextWriter) -> TextWriter {
        writer.line("request", &hex::encode(self.request))
    }

    pub(super) fn read(
        cluster: String,
        reader: &mut TextReader<'_>,
    ) -> Result<Self, StatementError> {
        let request = parse_hex("request", reader.value("request")?)?;
        Ok(Self { common: StatementHeader::read(cluster, reader)?, request })
    }
}

/// Supplies the blockhash of a Solana message that left it open. Valid only from the intent's
/// initiator. A request accepts only one blockhash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LateBlockhash {
    /// The cluster, signer and validity. A machine signs as credential
    /// [`super::MACHINE_CREDENTIAL`].
    pub common: StatementHeader,
    /// The intent digest.
    pub request: [u8; 32],
    /// The recent blockhash.
    pub blockhash: [u8; 32],
}

impl LateBlockhash {
    pub(super) fn write(&self, writer: TextWriter) -> TextWriter {
        writer
            .line("request", &hex::encode(self.request))
            .line("blockhash", &Address::from_bytes(self.blockhash).to_string())
    }

    pub(super) fn read(
        cluster: String,
        reader: &mut TextReader<'_>,
    ) -> Result<Self, StatementError> {
        let request = parse_hex("request", reader.value("request")?)?;
        let address = Address::parse(reader.value("blockhash")?).ok();
        let blockhash = address.and_then(|address| address.solana().copied());
        // `OPEN` is the placeholder that this statement must replace.
        let blockhash = blockhash
            .filter(|hash| *hash != OPEN)
            .ok_or(StatementError::BadValue { key: "blockhash" })?;

        Ok(Self { common: StatementHeader::read(cluster, reader)?, request, blockhash })
    }
}

/// Stops all signing immediately.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Freeze {
    /// The cluster, signer and delivery deadline. The freeze itself lasts until an unfreeze.
    pub common: StatementHeader,
}

/// Resumes signing once a quorum has signed. It lifts the freezes that were ordered before it;
/// a [`NamedUnfreeze`] names its freezes instead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unfreeze {
    /// The cluster, signer and delivery deadline.
    pub common: StatementHeader,
}

/// The most freezes that one [`NamedUnfreeze`] names.
pub const MAX_LIFTED: usize = 32;

/// Resumes signing once a quorum has signed, by lifting the named freezes. Any other freeze stays
/// in force.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedUnfreeze {
    /// The cluster, signer and delivery deadline.
    pub common: StatementHeader,
    /// The records of the freezes, ascending; 1 to [`MAX_LIFTED`].
    pub freezes: Vec<RecordId>,
}

impl NamedUnfreeze {
    pub(super) fn write(&self, writer: TextWriter) -> TextWriter {
        let write =
            |writer: TextWriter, freeze: &RecordId| writer.line("freeze", &freeze.to_string());
        self.freezes.iter().fold(writer, write)
    }

    pub(super) fn read(
        cluster: String,
        reader: &mut TextReader<'_>,
    ) -> Result<Self, StatementError> {
        let freezes = reader.run("freeze", MAX_LIFTED)?.into_iter();
        let freezes = freezes.map(|text| parse_hex("freeze", text).map(RecordId::from_bytes));
        let freezes: Vec<RecordId> = freezes.collect::<Result<_, _>>()?;
        if freezes.is_empty() || !freezes.is_sorted_by(|previous, next| previous < next) {
            return Err(StatementError::BadValue { key: "freeze" });
        }
        Ok(Self { common: StatementHeader::read(cluster, reader)?, freezes })
    }
}

/// Invalidates all statements of one credential, including earlier ones, until a policy reinstates
/// it. A person who may freeze may suspend any credential, and such a machine only its own. A
/// guardian may suspend none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Suspend {
    /// The cluster, signer and delivery deadline.
    pub common: StatementHeader,
    /// The person or machine that holds the credential.
    pub holder: String,
    /// The credential's id; [`super::MACHINE_CREDENTIAL`] for a machine.
    pub suspended: String,
}

impl Suspend {
    pub(super) fn write(&self, writer: TextWriter) -> TextWriter {
        writer.line("holder", &self.holder).line("suspended", &self.suspended)
    }

    pub(super) fn read(
        cluster: String,
        reader: &mut TextReader<'_>,
    ) -> Result<Self, StatementError> {
        let holder = identifier(reader, "holder")?;
        let suspended = identifier(reader, "suspended")?;
        Ok(Self { common: StatementHeader::read(cluster, reader)?, holder, suspended })
    }
}

/// A governor's consent to exactly one policy document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyConsent {
    /// The cluster, signer and validity.
    pub common: StatementHeader,
    /// The document's `policy_id`.
    pub policy_id: String,
    /// The document's version.
    pub version: u64,
    /// The tagged hash of the document's bytes.
    pub policy: [u8; 32],
}

impl PolicyConsent {
    pub(super) fn write(&self, writer: TextWriter) -> TextWriter {
        writer
            .line("policy_id", &self.policy_id)
            .line("version", &self.version.to_string())
            .line("policy", &hex::encode(self.policy))
    }

    pub(super) fn read(
        cluster: String,
        reader: &mut TextReader<'_>,
    ) -> Result<Self, StatementError> {
        let policy_id = identifier(reader, "policy_id")?;
        let version = reader
            .value("version")?
            .parse()
            .map_err(|_| StatementError::BadValue { key: "version" })?;
        let policy = parse_hex("policy", reader.value("policy")?)?;
        Ok(Self { common: StatementHeader::read(cluster, reader)?, policy_id, version, policy })
    }
}
