//! The stored form of a lineage: a node's history of one key's sharings.
//!
//! A *sharing* is one set of shares of a key; every reshare creates another. A *certificate* proves
//! that a reshare completed. The *chain* of certificates leads from the first sharing (the base) to
//! the active one, and *side branches* are certified sharings off it. `held` lists the sharings of
//! which this node has a share, and `signed` those that it has signed.
//!
//! ```text
//! u8 1 | u32be length, base package | u32 count | as many certificates, each with u32be length: the chain
//!      | u16 count | as before: side-branch certificates
//!      | u16 count | count times (u32 epoch, u32 attempt, id 32), held | u16 count | as before, signed
//! ```
//! The first byte is 2 if the lineage requires proofs of possession.

use super::{Lineage, MAX_SIDE_CERTIFICATES, Sharing};
use crate::codec::{DecodeError, Problem, Reader, Writer};
use crate::id::{Attempt, Epoch, SharingId};
use crate::keys::PublicKeyPackage;
use crate::reshare::{Certificate, MAX_CERTIFICATE};

pub(super) const VERSION: u8 = 1;
pub(super) const VERSION_WITH_PROOFS: u8 = 2;
pub(super) const MAX_PACKAGE: usize = 1 << 16;

impl Lineage {
    /// Returns the canonical encoding.
    #[doc(hidden)]
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        fn count(items: usize) -> u16 {
            u16::try_from(items).unwrap_or(u16::MAX)
        }

        let mut out = Writer::default();
        let version = if self.proofs_required { VERSION_WITH_PROOFS } else { VERSION };
        out.u8(version).var(&self.base.encode());
        out.u32(u32::try_from(self.chain.len()).unwrap_or(u32::MAX));
        for certificate in &self.chain {
            out.var(&certificate.encode());
        }

        out.u16(count(self.side_branches.len()));
        for certificate in self.side_branches.values() {
            out.var(&certificate.encode());
        }

        out.u16(count(self.held.len()));
        for sharing in &self.held {
            write_sharing(&mut out, sharing);
        }
        out.u16(count(self.signed.len()));
        for (&(epoch, attempt), &id) in &self.signed {
            write_sharing(&mut out, &Sharing { epoch, attempt, id });
        }
        out.finish()
    }

    /// Decodes a lineage that this node has stored. The storage must be trusted: the certificates'
    /// signatures were verified when they were learned and are not verified again. Their contents
    /// are.
    ///
    /// # Errors
    /// A [`DecodeError`] for the first invalid field; `chain` for certificates that do not continue
    /// each other.
    #[doc(hidden)]
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let version = reader.u8("version")?;
        if ![VERSION, VERSION_WITH_PROOFS].contains(&version) {
            return Err(DecodeError::new("version", Problem::Unknown));
        }

        let base = PublicKeyPackage::decode(reader.var("package", MAX_PACKAGE)?)?;
        let mut lineage = Self::new(base, false);
        for _ in 0..reader.u32("certificates")? {
            let certificate = Certificate::stored(reader.var("certificate", MAX_CERTIFICATE)?)?;
            let last = lineage.chain.last();
            if certificate.request().active() != last.map_or(&lineage.base, Certificate::package) {
                return Err(DecodeError::new("chain", Problem::Unknown));
            }
            if certificate.request().has_possession_proofs() && version == VERSION {
                return Err(DecodeError::new("version", Problem::NotCanonical));
            }
            lineage.chain.push(certificate);
        }
        lineage.recompute_from_chain();
        lineage.proofs_required = version == VERSION_WITH_PROOFS;

        // Errors call the side branches `beside`.
        for _ in 0..reader.u16("beside")? {
            let certificate = Certificate::stored(reader.var("certificate", MAX_CERTIFICATE)?)?;
            lineage.read_side_certificate(certificate)?;
        }

        for sharing in read_sharings("held", &mut reader)? {
            lineage.held.insert(sharing);
        }
        for sharing in read_sharings("signed", &mut reader)? {
            // A node never signs twice for one epoch and attempt.
            if lineage.signed.insert(sharing.epoch_and_attempt(), sharing.id).is_some() {
                return Err(DecodeError::new("signed", Problem::NotCanonical));
            }
        }

        reader.finish("lineage")?;
        Ok(lineage)
    }

    /// Adds a side-branch certificate. They must come in ascending order.
    fn read_side_certificate(&mut self, certificate: Certificate) -> Result<(), DecodeError> {
        let sharing = certificate.sharing();
        let ascending = self.side_branches.last_key_value().is_none_or(|(last, _)| *last < sharing);
        let belongs = certificate.request().key_id() == self.key_id()
            && !self.history.contains(&sharing)
            && self.side_branches.len() < MAX_SIDE_CERTIFICATES;
        if !ascending || !belongs {
            return Err(DecodeError::new("beside", Problem::NotCanonical));
        }
        self.side_branches.insert(sharing, certificate);
        Ok(())
    }
}

fn write_sharing(out: &mut Writer, sharing: &Sharing) {
    out.u32(sharing.epoch.0).u32(sharing.attempt.0).bytes(sharing.id.as_bytes());
}

/// A list in strictly ascending order.
pub(super) fn read_sharings(
    field: &'static str,
    reader: &mut Reader<'_>,
) -> Result<Vec<Sharing>, DecodeError> {
    let mut sharings: Vec<Sharing> = Vec::new();
    for _ in 0..reader.u16(field)? {
        let sharing = Sharing {
            epoch: Epoch(reader.u32(field)?),
            attempt: Attempt(reader.u32(field)?),
            id: SharingId::from_bytes(reader.array(field)?),
        };
        if sharings.last().is_some_and(|last| *last >= sharing) {
            return Err(DecodeError::new(field, Problem::NotCanonical));
        }
        sharings.push(sharing);
    }
    Ok(sharings)
}
