//! The fields that every signed statement has, whether it is an approval, a freeze or another kind.
//!
//! A statement is a text of `key: value` lines. Its `cluster` line comes before the fields of its
//! kind, so the caller reads and writes that line. The other header lines follow those fields.

use super::text::{TextReader, TextWriter, parse_hex, parse_time};
use super::{MAX_LIFETIME_MS, StatementError, TimingError, identifier};
use crate::base::time::format_utc;

/// The header of every statement: cluster, signer and validity period.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatementHeader {
    /// The cluster's id.
    pub cluster: String,
    /// The signing person or machine.
    pub person: String,
    /// The name of the signing credential.
    pub credential: String,
    /// 16 fresh random bytes, so that no two statements are equal.
    pub nonce: [u8; 16],
    /// The issue time, in Unix milliseconds.
    pub issued_ms: u64,
    /// The time from which it is no longer valid, in Unix milliseconds.
    pub expires_ms: u64,
}

/// Extends the validity of a new approval by the rest of its request's delay, because an approval
/// must still be valid when the request is signed.
#[must_use]
pub fn outlast_delay(mut header: StatementHeader, delay_end_ms: u64) -> StatementHeader {
    let remaining_ms = delay_end_ms.saturating_sub(header.issued_ms);
    let latest_ms = header.issued_ms.saturating_add(MAX_LIFETIME_MS);
    header.expires_ms = header.expires_ms.saturating_add(remaining_ms).min(latest_ms);
    header
}

impl StatementHeader {
    /// Checks that the statement is valid at `now_ms`, allowing the signer's clock to be ahead by
    /// `skew_ms`.
    ///
    /// # Errors
    /// [`TimingError`].
    pub const fn check_time(&self, now_ms: u64, skew_ms: u64) -> Result<(), TimingError> {
        if now_ms >= self.expires_ms {
            return Err(TimingError::Expired { expires_ms: self.expires_ms, now_ms });
        }
        if self.issued_ms > now_ms.saturating_add(skew_ms) {
            return Err(TimingError::FromTheFuture { issued_ms: self.issued_ms, now_ms });
        }
        Ok(())
    }

    pub(super) fn write(&self, writer: TextWriter) -> TextWriter {
        writer
            .line("person", &self.person)
            .line("credential", &self.credential)
            .line("nonce", &hex::encode(self.nonce))
            .line("issued", &format_utc(self.issued_ms))
            .line("expires", &format_utc(self.expires_ms))
    }

    pub(super) fn read(
        cluster: String,
        reader: &mut TextReader<'_>,
    ) -> Result<Self, StatementError> {
        let header = Self {
            cluster,
            person: identifier(reader, "person")?,
            credential: identifier(reader, "credential")?,
            nonce: parse_hex("nonce", reader.value("nonce")?)?,
            issued_ms: parse_time("issued", reader.value("issued")?)?,
            expires_ms: parse_time("expires", reader.value("expires")?)?,
        };

        let latest = header.issued_ms.saturating_add(MAX_LIFETIME_MS);
        if header.expires_ms <= header.issued_ms || header.expires_ms > latest {
            return Err(StatementError::BadValue { key: "expires" });
        }
        Ok(header)
    }
}
