//! The short statements: a late blockhash, cancel, freeze, unfreeze, suspend, consent to a policy.

use super::text::{TextReader, TextWriter, parse_hex};
use super::{Common, StatementError, identifier};
use crate::chain::Address;
use crate::records::RecordId;
use crate::solana::OPEN;

/// The initiator takes an intent back. Counts only from the intent's own initiator and only before a share may have left.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cancel {
    /// Where, who, how long. A machine signs as credential [`super::MACHINE_CREDENTIAL`].
    pub common: Common,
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
        Ok(Self { common: Common::read(cluster, reader)?, request })
    }
}

/// The initiator puts the blockhash into a Solana message that left it open. Counts only from the intent's own initiator; a request takes one
/// blockhash, ever.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LateBlockhash {
    /// Where, who, how long. A machine signs as credential [`super::MACHINE_CREDENTIAL`].
    pub common: Common,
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
        Ok(Self {
            request,
            blockhash: blockhash
                .filter(|hash| *hash != OPEN)
                .ok_or(StatementError::BadValue { key: "blockhash" })?,
            common: Common::read(cluster, reader)?,
        })
    }
}

/// Stop signing, at once, for everybody.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Freeze {
    /// Where, who, how long the order may be delivered. The freeze itself lasts until an unfreeze.
    pub common: Common,
}

/// Resume signing, once enough people say so. It lifts the freezes that were ordered before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unfreeze {
    /// Where, who, how long the order may be delivered.
    pub common: Common,
}

/// The most freezes that one [`Lift`] names.
pub const MAX_LIFTED: usize = 32;

/// Resume signing, once enough people say so, by lifting the freezes that it names. One that its signers did not know of stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lift {
    /// Where, who, how long the order may be delivered.
    pub common: Common,
    /// The records of the freezes, ascending; 1 to [`MAX_LIFTED`].
    pub freezes: Vec<RecordId>,
}

impl Lift {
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
        if freezes.is_empty() || !freezes.is_sorted_by(|one, next| one < next) {
            return Err(StatementError::BadValue { key: "freeze" });
        }
        Ok(Self { common: Common::read(cluster, reader)?, freezes })
    }
}

/// One credential's word counts no more, what it has said before included, until a policy reinstates it. Whoever may freeze may say so.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Suspend {
    /// Where, who, how long the order may be delivered.
    pub common: Common,
    /// Whose credential it is: a person or a machine.
    pub holder: String,
    /// Which one; of a machine [`super::MACHINE_CREDENTIAL`].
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
        let (holder, suspended) = (identifier(reader, "holder")?, identifier(reader, "suspended")?);
        Ok(Self { common: Common::read(cluster, reader)?, holder, suspended })
    }
}

/// A governor's consent to exactly one policy document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyConsent {
    /// Where, who, how long.
    pub common: Common,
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
        Ok(Self { common: Common::read(cluster, reader)?, policy_id, version, policy })
    }
}
