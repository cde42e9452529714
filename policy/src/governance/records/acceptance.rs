//! The stored result of evaluating a governance record.
//!
//! A *governance record* is a signed decision, such as a policy version, a freeze, or an addition
//! to an address list. Each *party* (a node or the coordinator) evaluates it once. A record's
//! *attested time* is the time by which a threshold of nodes say that they accepted it. A version's
//! *certificate* is the votes of a quorum of nodes.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::certificate::Certificate;
use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::id::PersonId;
use crate::base::moment::Moment;
use crate::base::record_id::RecordId;
use crate::rules::document::address_book::index::TokenAccount;
use crate::rules::installed::Change;

/// The version byte of the encoding. It differs from that of a `FreezeState`, which earlier
/// releases stored in the same column.
const VERSION: u8 = 2;

// The byte that identifies an effect in the encoding.
const TIGHTENING: u8 = 1;
const LOOSENING: u8 = 2;
const RESTRICTION: u8 = 3;
const FREEZE: u8 = 4;
const SUSPENSION: u8 = 5;
const UNFREEZE: u8 = 6;
const RETIREMENT: u8 = 7;
const ADDITION: u8 = 8;
const REMOVAL: u8 = 9;
const VETOING_TIGHTENING: u8 = 10;
const VETOING_LOOSENING: u8 = 11;

// The prefix that gives a version's activation.
const HELD: u8 = 12;
const VOTED: u8 = 13;
const CERTIFIED: u8 = 14;

/// The maximum length of a name or a key's text, in bytes.
const MAX_TEXT: usize = 16 << 10;

/// A party's decision to accept a record. It is stored with the record, so that no later record,
/// restart or build evaluates the record again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acceptance {
    /// The start of its delay: the party's own acceptance, or the attested time.
    pub(super) at: Moment,
    /// The time of this party's decision.
    pub(super) decided: Moment,
    pub(super) effect: Effect,
}

/// The part of a record's meaning that depends on the state in which it was evaluated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Version {
        /// The version that it replaces. A pending successor of that version is vetoed.
        base: Option<RecordId>,
        change: Change,
        effective_ms: u64,
        /// The waiting additions that it vetoes.
        vetoes: Vec<RecordId>,
        activation: Activation,
    },
    /// An addition to an address list. `accounts` are its recipients' Solana token accounts, which
    /// are stored because they are slow to derive.
    Addition {
        effective_ms: u64,
        signers: BTreeSet<PersonId>,
        accounts: Arc<[TokenAccount]>,
    },
    Removal {
        /// The number of its targets that removed nothing.
        unmatched: usize,
    },
    Restriction {
        /// The guardian that signed it; `None` if people did.
        guardian: Option<String>,
    },
    Freeze {
        /// The time compared with an unfreeze that names no freezes.
        dated_ms: u64,
    },
    Suspension {
        /// `CredentialKey::material` of the suspended key.
        key: String,
    },
    Unfreeze {
        /// If it names no freezes, it lifts those dated before this time.
        before_ms: u64,
        resumes_ms: u64,
    },
    Retirement,
}

/// The condition, besides its activation time, on which a policy version takes effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Activation {
    /// None: it is the first version, a threshold of nodes have applied it, the node's operator has
    /// ordered it, or it was accepted without the rule of certificates.
    Unconditional,
    /// It needs a certificate.
    Held,
    /// It needs a certificate, and this node has voted for it.
    Voted,
    Certified(Certificate),
}

impl Activation {
    pub(super) const fn is_held(&self) -> bool {
        matches!(self, Self::Held | Self::Voted)
    }

    /// Writes the prefix of a version's effect. Earlier releases read only one without a prefix.
    fn write(&self, writer: Writer) -> Writer {
        match self {
            Self::Unconditional => writer,
            Self::Held => writer.byte(HELD),
            Self::Voted => writer.byte(VOTED),
            Self::Certified(certificate) => writer.byte(CERTIFIED).array(&certificate.encode()),
        }
    }

    /// Reads the prefix, if there is one, and the kind of the effect.
    fn read(reader: &mut Reader<'_>) -> Result<(Self, u8), CodecError> {
        let activation = match reader.byte("kind")? {
            HELD => Self::Held,
            VOTED => Self::Voted,
            CERTIFIED => Self::Certified(Certificate::read(reader)?),
            kind => return Ok((Self::Unconditional, kind)),
        };
        match reader.byte("kind")? {
            kind @ (TIGHTENING | LOOSENING | VETOING_TIGHTENING | VETOING_LOOSENING) => {
                Ok((activation, kind))
            }
            value => Err(CodecError::UnknownValue { field: "kind", value }),
        }
    }
}

fn write_count(writer: Writer, count: usize) -> Writer {
    writer.number(u64::try_from(count).unwrap_or(u64::MAX))
}

fn write_list<T>(
    writer: Writer,
    items: impl ExactSizeIterator<Item = T>,
    write: impl FnMut(Writer, T) -> Writer,
) -> Writer {
    let writer = write_count(writer, items.len());
    items.fold(writer, write)
}

/// Reads a list. A false count is harmless, because each item consumes input.
fn read_list<T, C: FromIterator<T>>(
    reader: &mut Reader<'_>,
    read: impl Fn(&mut Reader<'_>) -> Result<T, CodecError>,
) -> Result<C, CodecError> {
    (0..reader.number("count")?).map(|_| read(reader)).collect()
}

fn write_moment(writer: Writer, moment: Moment) -> Writer {
    writer.number(moment.wall_ms).number(moment.witnessed_ms)
}

fn read_moment(reader: &mut Reader<'_>) -> Result<Moment, CodecError> {
    Ok(Moment {
        wall_ms: reader.number("wall time")?,
        witnessed_ms: reader.number("witnessed time")?,
    })
}

/// Reads the effect of a policy version, after its `kind` byte.
fn read_version(
    reader: &mut Reader<'_>,
    kind: u8,
    activation: Activation,
) -> Result<Effect, CodecError> {
    let change = if matches!(kind, TIGHTENING | VETOING_TIGHTENING) {
        Change::Tighten
    } else {
        Change::Loosen
    };
    let effective_ms = reader.number("effective")?;
    let base = match reader.bytes("base", 32)? {
        [] => None,
        base => {
            let base = base.try_into().map(RecordId::from_bytes);
            Some(base.map_err(|_| CodecError::BadText { field: "base" })?)
        }
    };

    let mut vetoes = Vec::new();
    if matches!(kind, VETOING_TIGHTENING | VETOING_LOOSENING) {
        vetoes = read_list(reader, |reader| reader.array("veto").map(RecordId::from_bytes))?;
        // A version without vetoes has another kind, so that it has only one encoding.
        if vetoes.is_empty() {
            return Err(CodecError::UnknownValue { field: "kind", value: kind });
        }
    }
    Ok(Effect::Version { base, change, effective_ms, vetoes, activation })
}

impl Acceptance {
    /// The moment from which the record's delay runs, and which the party attests.
    #[must_use]
    pub const fn at(&self) -> Moment {
        self.at
    }

    /// Encodes for the store: version 2, two moments, the kind of record, and its effect.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let writer = write_moment(Writer::new().byte(VERSION), self.at);
        let writer = write_moment(writer, self.decided);

        match &self.effect {
            Effect::Version { base, change, effective_ms, vetoes, activation } => {
                // Without vetoes it keeps the encoding that earlier releases read.
                let kind = match (change, vetoes.is_empty()) {
                    (Change::Tighten, true) => TIGHTENING,
                    (Change::Loosen, true) => LOOSENING,
                    (Change::Tighten, false) => VETOING_TIGHTENING,
                    (Change::Loosen, false) => VETOING_LOOSENING,
                };
                let base = base.as_ref().map_or(&[][..], |base| base.as_bytes());
                let writer = activation.write(writer).byte(kind).number(*effective_ms).bytes(base);
                if vetoes.is_empty() {
                    writer
                } else {
                    write_list(writer, vetoes.iter(), |writer, id| writer.array(id.as_bytes()))
                }
            }
            Effect::Addition { effective_ms, signers, accounts } => {
                let writer = writer.byte(ADDITION).number(*effective_ms);
                let writer = write_list(writer, signers.iter(), |writer, id| {
                    writer.bytes(id.as_str().as_bytes())
                });
                write_list(writer, accounts.iter(), |writer, account| {
                    writer.array(&account.fingerprint).array(&account.entry.to_be_bytes())
                })
            }
            Effect::Removal { unmatched } => write_count(writer.byte(REMOVAL), *unmatched),
            Effect::Restriction { guardian } => {
                let guardian = guardian.as_deref().unwrap_or_default();
                writer.byte(RESTRICTION).bytes(guardian.as_bytes())
            }
            Effect::Freeze { dated_ms } => writer.byte(FREEZE).number(*dated_ms),
            Effect::Suspension { key } => writer.byte(SUSPENSION).bytes(key.as_bytes()),
            Effect::Unfreeze { before_ms, resumes_ms } => {
                writer.byte(UNFREEZE).number(*before_ms).number(*resumes_ms)
            }
            Effect::Retirement => writer.byte(RETIREMENT),
        }
        .finish()
    }

    /// Decodes the bytes stored with a record. Never panics. Returns `None` for a record of an
    /// earlier release, which stored nothing or a `FreezeState` there.
    ///
    /// # Errors
    /// [`CodecError`] for bytes that are not exactly one encoding.
    pub fn decode(bytes: &[u8]) -> Result<Option<Self>, CodecError> {
        let unknown = |field, value| CodecError::UnknownValue { field, value };
        // An encoded `FreezeState` begins with the version byte 1.
        if let [] | [1, ..] = bytes {
            return Ok(None);
        }
        let mut reader = Reader::new(bytes);
        match reader.byte("version")? {
            VERSION => {}
            value => return Err(unknown("version", value)),
        }

        let at = read_moment(&mut reader)?;
        let decided = read_moment(&mut reader)?;

        let (activation, kind) = Activation::read(&mut reader)?;
        let effect = match kind {
            TIGHTENING | LOOSENING | VETOING_TIGHTENING | VETOING_LOOSENING => {
                read_version(&mut reader, kind, activation)?
            }
            RESTRICTION => Effect::Restriction {
                guardian: Some(reader.text("guardian", MAX_TEXT)?).filter(|name| !name.is_empty()),
            },
            FREEZE => Effect::Freeze { dated_ms: reader.number("dated")? },
            SUSPENSION => Effect::Suspension { key: reader.text("key", MAX_TEXT)? },
            UNFREEZE => Effect::Unfreeze {
                before_ms: reader.number("before")?,
                resumes_ms: reader.number("resumes")?,
            },
            RETIREMENT => Effect::Retirement,
            ADDITION => Effect::Addition {
                effective_ms: reader.number("effective")?,
                signers: read_list(&mut reader, |reader| {
                    let name = PersonId::parse(&reader.text("signer", MAX_TEXT)?);
                    name.map_err(|_| CodecError::BadText { field: "signer" })
                })?,
                accounts: read_list(&mut reader, |reader| {
                    let fingerprint = reader.array("account")?;
                    Ok(TokenAccount {
                        fingerprint,
                        entry: u16::from_be_bytes(reader.array("entry")?),
                    })
                })?,
            },
            REMOVAL => Effect::Removal {
                unmatched: usize::try_from(reader.number("unmatched")?).unwrap_or(usize::MAX),
            },
            value => return Err(unknown("kind", value)),
        };

        reader.finish()?;
        Ok(Some(Self { at, decided, effect }))
    }
}
