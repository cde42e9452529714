//! The freeze state of a program that keeps no [`Book`](crate::records::RecordSet).

use std::collections::BTreeMap;

use super::error::FreezeError;
use super::freeze::{Phase, check_freezer, check_unfreeze_quorum};
use super::quorum::SignatureCheck;
use crate::base::codec::{CodecError, Reader, Writer};
use crate::rules::document::Document;
use crate::rules::statement::{SignedStatement, Statement, signed_hash};

/// The version byte of the encoding.
const VERSION: u8 = 1;

/// The maximum number of applied freezes remembered for replay protection. Each is dropped when it
/// expires.
const MAX_APPLIED: usize = 4096;

/// The freeze state of a party that receives every action exactly once and in the same order.
/// Parties that replicate actions store them as [records](crate::records) instead.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FreezeState {
    phase: Phase,
    /// The applied freezes by statement hash, each with its expiry. This prevents replaying an old
    /// freeze after an unfreeze.
    applied: BTreeMap<[u8; 32], u64>,
}

impl FreezeState {
    /// Creates the initial state, with signing enabled.
    #[must_use]
    pub const fn new() -> Self {
        Self { phase: Phase::Running, applied: BTreeMap::new() }
    }

    /// The phase at that time.
    #[must_use]
    pub const fn phase(&self, now_ms: u64) -> Phase {
        match self.phase {
            Phase::Thawing { resumes_ms, .. } if now_ms >= resumes_ms => Phase::Running,
            phase => phase,
        }
    }

    /// Returns whether signing is frozen at that time.
    #[must_use]
    pub const fn is_frozen(&self, now_ms: u64) -> bool {
        !matches!(self.phase(now_ms), Phase::Running)
    }

    /// Freezes signing on the statement of one person or machine in a group that may freeze. A
    /// freeze during the unfreeze delay cancels the unfreeze.
    ///
    /// # Errors
    /// [`FreezeError`]; the state is unchanged.
    pub fn freeze(
        &self,
        document: &Document,
        signed: &SignedStatement,
        now_ms: u64,
    ) -> Result<Self, FreezeError> {
        let Statement::Freeze(freeze) = signed.statement() else {
            return Err(FreezeError::WrongKind { expected: "freeze" });
        };
        check_freezer(document, signed, SignatureCheck::Fresh(now_ms))?;

        let id = signed_hash(signed.body());
        if self.applied.contains_key(&id) {
            return Err(FreezeError::Replayed);
        }

        let mut applied = self.applied.clone();
        applied.retain(|_, expires_ms| *expires_ms > now_ms);
        if applied.len() < MAX_APPLIED {
            applied.insert(id, freeze.common.expires_ms);
        }
        Ok(Self { phase: Phase::Frozen { since_ms: now_ms }, applied })
    }

    /// Starts the unfreeze delay if the active policy's unfreeze clause is satisfied.
    ///
    /// A statement counts only if it was issued after the latest freeze, by its signer's clock, and
    /// not in the future, so that consent to lift one freeze cannot lift the next. Nothing is
    /// accepted during the delay, so that nobody without a quorum can restart it.
    ///
    /// # Errors
    /// [`FreezeError`]; the state is unchanged.
    pub fn unfreeze(
        &self,
        document: &Document,
        signatures: &[SignedStatement],
        now_ms: u64,
    ) -> Result<Self, FreezeError> {
        let since_ms = match self.phase(now_ms) {
            Phase::Running => return Err(FreezeError::NotFrozen),
            Phase::Thawing { resumes_ms, .. } => return Err(FreezeError::Thawing { resumes_ms }),
            Phase::Frozen { since_ms } => since_ms,
        };
        check_unfreeze_quorum(document, signatures, Some(since_ms), SignatureCheck::Fresh(now_ms))?;

        let delay_ms = document.authority().unfreeze.delay.as_ms();
        let resumes_ms = now_ms.saturating_add(delay_ms);
        Ok(Self { phase: Phase::Thawing { since_ms, resumes_ms }, applied: self.applied.clone() })
    }

    /// Encodes for storage: version 1, phase, two timestamps, the applied freezes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let (phase, since_ms, resumes_ms) = match self.phase {
            Phase::Running => (0, 0, 0),
            Phase::Frozen { since_ms } => (1, since_ms, 0),
            Phase::Thawing { since_ms, resumes_ms } => (2, since_ms, resumes_ms),
        };
        let count = u64::try_from(self.applied.len()).unwrap_or(u64::MAX);
        let writer = Writer::new()
            .byte(VERSION)
            .byte(phase)
            .number(since_ms)
            .number(resumes_ms)
            .number(count);
        let write = |writer: Writer, (id, expires_ms): (&[u8; 32], &u64)| {
            writer.array(id).number(*expires_ms)
        };
        self.applied.iter().fold(writer, write).finish()
    }

    /// Decodes. Never panics.
    ///
    /// # Errors
    /// [`CodecError`] for bytes that are not exactly one encoding.
    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let mut reader = Reader::new(bytes);
        match reader.byte("version")? {
            VERSION => {}
            value => {
                return Err(CodecError::UnknownValue { field: "version", value });
            }
        }

        let tag = reader.byte("phase")?;
        let since_ms = reader.number("since")?;
        let resumes_ms = reader.number("resumes")?;
        let phase = match (tag, since_ms, resumes_ms) {
            (0, 0, 0) => Phase::Running,
            (1, _, 0) => Phase::Frozen { since_ms },
            (2, _, _) => Phase::Thawing { since_ms, resumes_ms },
            _ => {
                return Err(CodecError::UnknownValue { field: "phase", value: tag });
            }
        };

        let count = usize::try_from(reader.number("followed")?).unwrap_or(usize::MAX);
        if count > MAX_APPLIED {
            return Err(CodecError::TooLong { field: "followed", len: count, max: MAX_APPLIED });
        }
        let mut applied = BTreeMap::new();
        let mut last: Option<[u8; 32]> = None;
        for _ in 0..count {
            let id: [u8; 32] = reader.array("followed")?;
            if last.is_some_and(|last| last >= id) {
                return Err(CodecError::BadText { field: "followed" });
            }
            last = Some(id);
            applied.insert(id, reader.number("expires")?);
        }

        reader.finish()?;
        Ok(Self { phase, applied })
    }
}
