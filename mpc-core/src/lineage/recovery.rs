//! Recovery from a forged certificate. Only these calls can move a lineage to a lower sharing.
//!
//! A *sharing* is one set of shares of a key. Every reshare creates another, in the next *epoch*. A
//! *certificate* proves that a reshare completed. The *chain* of certificates leads from the first
//! sharing to the active one. *Proofs of possession* show that the members know their shares, so
//! identity keys alone cannot forge a certificate that has them.

use super::{Lineage, LineageRefusal, Sharing, has_proofs};
use crate::reshare::Certificate;

impl Lineage {
    /// As [`Self::resume_chain`], for a sharing of which this node has the share and the
    /// certificates.
    ///
    /// # Errors
    /// [`LineageRefusal::NotResumable`] if it lacks either; otherwise as [`Self::resume_chain`].
    #[doc(hidden)]
    pub fn resume(&mut self, sharing: &Sharing) -> Result<(), LineageRefusal> {
        let refusal = LineageRefusal::NotResumable { sharing: *sharing };
        if !self.held.contains(sharing) {
            return Err(refusal);
        }
        let mut chain = Vec::new();
        let mut next = *sharing;
        while next != Sharing::of(&self.base) {
            let certificate = self.certificate_of(&next).ok_or(refusal)?;
            next = Sharing::of(certificate.request().active());
            chain.push(certificate.clone());
        }
        chain.reverse();
        self.resume_chain(chain)
    }

    /// Replaces all certificates by `chain`, which leads from the first sharing to the one that is
    /// to be active, and requires proofs of possession from now on. No share is erased.
    ///
    /// This is an operator's decision: never call it because of a message. Restart whatever
    /// remembers the active sharing, and refresh the key right afterwards.
    ///
    /// # Errors
    /// [`LineageRefusal::Gap`] if the certificates do not continue each other;
    /// [`LineageRefusal::Unproven`] if one without proofs of possession continues one with them;
    /// [`LineageRefusal::Passed`] if a known certificate for the same or a higher epoch and attempt
    /// has proofs, and so is genuine.
    #[doc(hidden)]
    pub fn resume_chain(&mut self, chain: Vec<Certificate>) -> Result<(), LineageRefusal> {
        let mut last = &self.base;
        let mut is_proven = false;
        for certificate in &chain {
            let active = Sharing::of(last);
            if certificate.request().active() != last {
                return Err(LineageRefusal::Gap { active });
            }
            if is_proven && !has_proofs(certificate) {
                return Err(LineageRefusal::Unproven { active });
            }
            last = certificate.package();
            is_proven = has_proofs(certificate);
        }

        let target = Sharing::of(last);
        let known = self.chain.iter().chain(self.side_branches.values());
        let proven = known.filter(|known| has_proofs(known));
        let is_rival = |other: &Sharing| {
            *other != target && other.epoch_and_attempt() >= target.epoch_and_attempt()
        };
        if let Some(certified) = proven.map(Certificate::sharing).filter(is_rival).max() {
            return Err(LineageRefusal::Passed { certified });
        }

        self.chain = chain;
        self.side_branches.clear();
        self.proofs_required = true;
        self.recompute_from_chain();
        Ok(())
    }
}
