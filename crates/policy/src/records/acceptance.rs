//! The stored result of evaluating a governance record.

use super::{Moment, RecordId};
use crate::codec::{CodecError, Reader, Writer};
use crate::governance::Change;

/// The version byte of the encoding. It differs from that of a `FreezeState`, which earlier
/// releases stored in the same column.
const VERSION: u8 = 2;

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
    },
    Restriction {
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

impl Acceptance {
    /// The moment from which the record's delay runs, and which the party attests.
    #[must_use]
    pub const fn at(&self) -> Moment {
        self.at
    }

    /// Encodes for the store: version 2, two moments, the kind of record, and its effect.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let moment = |writer: Writer, it: Moment| writer.number(it.wall_ms).number(it.witnessed_ms);
        let writer = moment(moment(Writer::new().byte(VERSION), self.at), self.decided);
        match &self.effect {
            Effect::Version { base, change, effective_ms } => {
                let kind = if *change == Change::Tighten { 1 } else { 2 };
                let base = base.as_ref().map_or(&[][..], |base| base.as_bytes());
                writer.byte(kind).number(*effective_ms).bytes(base)
            }
            Effect::Restriction { guardian } => {
                let guardian = guardian.as_deref().unwrap_or_default();
                writer.byte(3).bytes(guardian.as_bytes())
            }
            Effect::Freeze { dated_ms } => writer.byte(4).number(*dated_ms),
            Effect::Suspension { key } => writer.byte(5).bytes(key.as_bytes()),
            Effect::Unfreeze { before_ms, resumes_ms } => {
                writer.byte(6).number(*before_ms).number(*resumes_ms)
            }
            Effect::Retirement => writer.byte(7),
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
        if let [] | [1, ..] = bytes {
            return Ok(None);
        }
        let mut reader = Reader::new(bytes);
        match reader.byte("version")? {
            VERSION => {}
            value => return Err(unknown("version", value)),
        }
        let mut moment = || {
            Ok::<_, CodecError>(Moment {
                wall_ms: reader.number("wall time")?,
                witnessed_ms: reader.number("witnessed time")?,
            })
        };
        let (at, decided) = (moment()?, moment()?);
        let effect = match reader.byte("kind")? {
            kind @ (1 | 2) => Effect::Version {
                change: if kind == 1 { Change::Tighten } else { Change::Loosen },
                effective_ms: reader.number("effective")?,
                base: match reader.bytes("base", 32)? {
                    [] => None,
                    base => {
                        let base = base.try_into().map(RecordId::from_bytes);
                        Some(base.map_err(|_| CodecError::BadText { field: "base" })?)
                    }
                },
            },
            3 => Effect::Restriction {
                guardian: Some(reader.text("guardian", MAX_TEXT)?).filter(|it| !it.is_empty()),
            },
            4 => Effect::Freeze { dated_ms: reader.number("dated")? },
            5 => Effect::Suspension { key: reader.text("key", MAX_TEXT)? },
            6 => Effect::Unfreeze {
                before_ms: reader.number("before")?,
                resumes_ms: reader.number("resumes")?,
            },
            7 => Effect::Retirement,
            value => return Err(unknown("kind", value)),
        };
        reader.finish()?;
        Ok(Some(Self { at, decided, effect }))
    }
}
