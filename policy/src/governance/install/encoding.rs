//! The binary encoding of a signed document.

use super::{MAX_SIGNATURES, SignedDocument};
use crate::base::codec::{CodecError, Reader, Writer};
use crate::rules::document::MAX_DOCUMENT;
use crate::rules::statement;
use crate::rules::statement::{SignedStatement, StatementError};

/// The version byte of the encoding.
const VERSION: u8 = 1;

impl SignedDocument {
    /// Encodes: version 1, document, number of signatures, each as a byte string.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let count = u64::try_from(self.signatures.len()).unwrap_or(u64::MAX);
        let writer = Writer::new().byte(VERSION).bytes(&self.document).number(count);
        self.signatures
            .iter()
            .fold(writer, |writer, signed| writer.bytes(&signed.encode()))
            .finish()
    }

    /// Decodes. Never panics.
    ///
    /// # Errors
    /// [`StatementError`] for bytes that are not exactly one encoding, or too many or too long
    /// parts.
    pub fn decode(bytes: &[u8]) -> Result<Self, StatementError> {
        let mut reader = Reader::new(bytes);
        match reader.byte("version")? {
            VERSION => {}
            value => {
                return Err(CodecError::UnknownValue { field: "version", value }.into());
            }
        }

        let document = reader.bytes("document", MAX_DOCUMENT)?.to_vec();
        let count = usize::try_from(reader.number("signatures")?).unwrap_or(usize::MAX);
        if count > MAX_SIGNATURES {
            return Err(CodecError::TooLong {
                field: "signatures",
                len: count,
                max: MAX_SIGNATURES,
            }
            .into());
        }

        let mut signatures = Vec::with_capacity(count);
        for _ in 0..count {
            signatures
                .push(SignedStatement::decode(reader.bytes("signature", statement::MAX_SIGNED)?)?);
        }

        reader.finish()?;
        Ok(Self { document, signatures })
    }
}
