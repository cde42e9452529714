//! Recovery from a forged certificate. Only these calls can move a lineage to a lower sharing.

use super::{Lineage, Refusal, Sharing, has_proofs};
use crate::reshare::Certificate;

impl Lineage {
    /// As [`Self::resume_chain`], for a sharing of which this node has the share and the certificates.
    ///
    /// # Errors
    /// [`Refusal::NotResumable`] if it lacks either; otherwise as [`Self::resume_chain`].
    pub fn resume(&mut self, sharing: &Sharing) -> Result<(), Refusal> {
        let refusal = Refusal::NotResumable { sharing: *sharing };
        if !self.held.contains(sharing) {
            return Err(refusal);
        }
        let (mut chain, mut next) = (Vec::new(), *sharing);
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
    /// [`Refusal::Gap`] if the certificates do not continue each other; [`Refusal::Passed`] if a
    /// higher certificate has proofs of possession, and so is genuine.
    pub fn resume_chain(&mut self, chain: Vec<Certificate>) -> Result<(), Refusal> {
        let mut last = &self.base;
        for certificate in &chain {
            if certificate.request().active() != last {
                let active = Sharing::of(last);
                return Err(Refusal::Gap { active });
            }
            last = certificate.package();
        }
        let known = self.chain.iter().chain(self.beside.values());
        let proven = known.filter(|known| has_proofs(known));
        let highest = proven.map(Certificate::sharing).max();
        if let Some(certified) = highest.filter(|highest| *highest > Sharing::of(last)) {
            return Err(Refusal::Passed { certified });
        }
        self.chain = chain;
        self.beside.clear();
        self.proofs_required = true;
        self.settle();
        Ok(())
    }
}
