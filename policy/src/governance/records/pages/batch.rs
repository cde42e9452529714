//! Selects the attestations that the coordinator sends along with governance records.

use super::{AttestationSet, PAGE_RECORDS, PageKind};
use crate::base::record_id::RecordId;
use crate::governance::records::GovernanceAttestation;
use crate::governance::records::attestation::waiting;

impl AttestationSet {
    /// Returns the entries of all attestations of a node as one list, with no valid signature.
    #[must_use]
    pub fn combined(&self, node: u16) -> Option<GovernanceAttestation> {
        let mut own = self.iter().filter(|attestation| attestation.node == node);
        let mut combined = GovernanceAttestation::clone(own.next()?);
        combined.entries.extend(own.flat_map(|page| &page.entries));
        Some(combined)
    }
}

/// Selects the pages that must accompany the records of one message.
#[derive(Debug)]
pub struct AttestedBatch<'a> {
    /// The pages that are not selected yet.
    available: Vec<&'a GovernanceAttestation>,
    selected: Vec<&'a GovernanceAttestation>,
    records: usize,
    free_bytes: usize,
}

impl<'a> AttestedBatch<'a> {
    /// Starts a message with `free_bytes` for records and pages.
    #[must_use]
    pub fn new(attestations: &'a AttestationSet, free_bytes: usize) -> Self {
        let pages = PageKind::ALL.into_iter().flat_map(|kind| attestations.pages(kind));
        Self { available: pages.collect(), selected: Vec::new(), records: 0, free_bytes }
    }

    /// Adds a record of `size` bytes and the pages that mention it, if they fit. The first record
    /// always fits, or replication would stop at it.
    pub fn add(&mut self, record: &RecordId, size: usize) -> bool {
        // An upper bound on the encoding and framing of a page.
        let page_size =
            |page: &&GovernanceAttestation| page.entries.len().saturating_add(3).saturating_mul(40);
        let names = [*record, waiting(record)];
        let mentions =
            |page: &&GovernanceAttestation| names.iter().any(|id| page.entries.contains_key(id));
        let (needed, rest): (Vec<_>, Vec<_>) = self.available.iter().copied().partition(mentions);
        let size = needed.iter().map(page_size).fold(size, usize::saturating_add);

        if self.records >= PAGE_RECORDS || self.records > 0 && size > self.free_bytes {
            return false;
        }

        self.selected.extend(needed);
        self.available = rest;
        self.records = self.records.saturating_add(1);
        self.free_bytes = self.free_bytes.saturating_sub(size);
        true
    }

    /// The encoded pages for the records added so far.
    pub fn pages(&self) -> impl Iterator<Item = Vec<u8>> {
        self.selected.iter().map(|page| page.encode())
    }
}
