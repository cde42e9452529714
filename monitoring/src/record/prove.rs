//! Finds the audit entries about requests, and proves that each is in the log.

use quorate_audit::{Kind, Log};
use quorate_proto::{convert::OLDEST_ENTRY, v1::LogProofs};

/// An upper bound on the wire overhead per proof, in bytes.
const FRAMING: usize = 8;

/// Returns as many proofs as fit in `budget` bytes, oldest first. This blocks.
pub(super) fn request(
    log: &Log,
    id: &[u8; 32],
    mut budget: usize,
) -> Result<LogProofs, quorate_audit::Error> {
    let reader = log.reader()?;
    // This reserved id asks for the oldest entry, which shows how far back the log reaches.
    let mut records = if *id == OLDEST_ENTRY {
        reader.entries(reader.range().start).take(1).collect::<Result<_, _>>()?
    } else {
        reader.request(id)?
    };
    let found = records.len();

    // Prioritise the entries about signature shares and signatures, which a signing receipt needs.
    records.sort_by_key(|record| ![Kind::SHARE, Kind::SIGNATURE].contains(&record.entry.kind));
    let mut proofs = Vec::new();
    for record in records {
        let proof = reader.prove(record.index)?.to_string();
        let Some(left) = budget.checked_sub(proof.len().saturating_add(FRAMING)) else {
            break;
        };
        budget = left;
        proofs.push((record.index, proof));
    }

    proofs.sort_unstable();
    Ok(LogProofs {
        // 0 means the coordinator. For a node's proofs, the coordinator fills in the node's index.
        node: 0,
        left_out: u32::try_from(found.saturating_sub(proofs.len())).unwrap_or(u32::MAX),
        proofs: proofs.into_iter().map(|(_, proof)| proof).collect(),
    })
}

/// Returns the proof of each request's first share, or empty text if it has none or `budget` bytes
/// are spent. This blocks.
pub(super) fn shares(
    log: &Log,
    ids: &[[u8; 32]],
    budget: usize,
) -> Result<LogProofs, quorate_audit::Error> {
    let reader = log.reader()?;
    let mut budget = budget.saturating_sub(FRAMING.saturating_mul(ids.len()));
    let mut proofs = vec![String::new(); ids.len()];

    for record in reader.entries_of(ids) {
        let record = record?;
        let position = ids.iter().position(|id| record.entry.request == Some(*id));
        if let Some(proof) = position.and_then(|position| proofs.get_mut(position))
            && proof.is_empty()
            && record.entry.kind == Kind::SHARE
        {
            let text = reader.prove(record.index)?.to_string();
            let Some(left) = budget.checked_sub(text.len()) else { break };
            budget = left;
            *proof = text;
            if proofs.iter().all(|proof| !proof.is_empty()) {
                break;
            }
        }
    }
    Ok(LogProofs { proofs, ..LogProofs::default() })
}
