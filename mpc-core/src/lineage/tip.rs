//! Reads the end of a stored lineage without decoding its chain.

use super::Sharing;
use super::encoding::{MAX_PACKAGE, VERSION, VERSION_WITH_PROOFS, read_sharings};
use crate::codec::{DecodeError, Problem, Reader};
use crate::keys::PublicKeyPackage;
use crate::reshare::{Certificate, MAX_CERTIFICATE};

/// The active sharing of a lineage, still encoded, and the shares that it holds.
pub(crate) struct LineageTip<'a> {
    /// The package of the key's first sharing.
    pub(crate) base: &'a [u8],
    /// The last certificate of the chain. `None` for a key's first sharing.
    pub(crate) certificate: Option<&'a [u8]>,
    pub(crate) chain_length: u32,
    pub(crate) held: Vec<Sharing>,
}

impl<'a> LineageTip<'a> {
    /// Reads the result of [`super::Lineage::encode`], from trusted storage.
    pub(crate) fn read(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        if ![VERSION, VERSION_WITH_PROOFS].contains(&reader.u8("version")?) {
            return Err(DecodeError::new("version", Problem::Unknown));
        }

        let base = reader.var("package", MAX_PACKAGE)?;
        let chain_length = reader.u32("certificates")?;
        let mut certificate = None;
        for _ in 0..chain_length {
            certificate = Some(reader.var("certificate", MAX_CERTIFICATE)?);
        }

        for _ in 0..reader.u16("beside")? {
            reader.var("certificate", MAX_CERTIFICATE)?;
        }
        let held = read_sharings("held", &mut reader)?;
        read_sharings("signed", &mut reader)?;
        reader.finish("lineage")?;
        Ok(Self { base, certificate, chain_length, held })
    }

    /// Decodes the active sharing, and its certificate unless it is the first.
    pub(crate) fn decode(&self) -> Result<(PublicKeyPackage, Option<Certificate>), DecodeError> {
        match self.certificate.map(Certificate::stored).transpose()? {
            Some(certificate) => Ok((certificate.package().clone(), Some(certificate))),
            None => Ok((PublicKeyPackage::decode(self.base)?, None)),
        }
    }
}
