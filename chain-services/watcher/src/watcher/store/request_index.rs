//! The index of the signing requests that may explain outflows.
//!
//! A request and an outflow find each other by a *fingerprint*, a hash of the transaction. An
//! *exact* one covers all of it. A *partial* one leaves a part open, such as a Solana blockhash, so
//! several outflows can match; only the one that *claims* the request is explained by it.

use quorate_chain_access::driver::Digest;

use super::{
    NO_VALUES, Stored, Tx,
    claims::{self, RequestAvailability},
    execute, named,
    outflows::Outflow,
    query_all, query_value, unsigned,
};

/// A request in the index.
#[derive(Clone, Debug)]
pub(crate) struct IndexedRequest {
    pub(crate) fingerprint: Digest,
    pub(crate) id: Digest,
    /// Its wallet selector, such as `hot/7`.
    pub(crate) sender: String,
    pub(crate) key_id: Digest,
    pub(crate) created_ms: u64,
}

/// The indexed requests for an outflow's key that may explain it.
#[derive(Debug, Default)]
pub(crate) struct CandidateRequests {
    /// Those for exactly its transaction, then those with an open part; each newest first.
    pub(crate) requests: Vec<IndexedRequest>,
    /// Whether a further one is claimed by another outflow, which a reorg may still remove.
    pub(crate) is_contested: bool,
}

pub(crate) fn add(tx: &Tx<'_>, requests: &[IndexedRequest]) -> Stored<()> {
    for IndexedRequest { fingerprint, id, sender, key_id, created_ms } in requests {
        let values = named![fingerprint, id, sender, key_id, created_ms];
        let insert = "INSERT OR IGNORE INTO request \
            VALUES (:fingerprint, :id, :sender, :key_id, :created_ms)";
        execute(tx, insert, values)?;
    }
    Ok(())
}

/// Returns the time up to which requests are indexed.
pub(crate) fn indexed_ms(tx: &Tx<'_>) -> Stored<u64> {
    Ok(query_value(tx, "SELECT indexed_ms FROM request_index", NO_VALUES)?.map_or(0, unsigned))
}

pub(crate) fn raise_indexed_ms(tx: &Tx<'_>, at_least_ms: u64) -> Stored<()> {
    let raise = "UPDATE request_index SET indexed_ms = :at_least_ms \
        WHERE indexed_ms < :at_least_ms";
    execute(tx, raise, named![at_least_ms])
}

pub(crate) fn candidates(
    tx: &Tx<'_>,
    outflow: &Outflow,
    quorum: usize,
) -> Stored<CandidateRequests> {
    let movement = &outflow.movement;
    let mut candidates = CandidateRequests::default();
    let Some(key_id) = key_of_address(tx, outflow)? else { return Ok(candidates) };

    let select = "SELECT id, sender, created_ms FROM request \
        WHERE fingerprint = :fingerprint AND key_id = :key_id ORDER BY created_ms DESC";
    for fingerprint in movement.exact.into_iter().chain(movement.partial) {
        for (id, sender, created_ms) in query_all(tx, select, named![fingerprint, key_id])? {
            let created_ms = unsigned(created_ms);
            let request = IndexedRequest { fingerprint, id, sender, key_id, created_ms };

            // A request for exactly this transaction cannot explain another, so it needs no claim.
            let availability = if movement.exact == Some(fingerprint) {
                RequestAvailability::Free
            } else {
                claims::availability(tx, &request.id, &outflow.id, quorum)?
            };
            match availability {
                RequestAvailability::Free => candidates.requests.push(request),
                RequestAvailability::Contested => candidates.is_contested = true,
                RequestAvailability::Used => {}
            }
        }
    }
    Ok(candidates)
}

/// Returns the id of the key from which an outflow's address is derived.
fn key_of_address(tx: &Tx<'_>, outflow: &Outflow) -> Stored<Option<Digest>> {
    let select = "SELECT key_id FROM address JOIN address_range ON address_range.id = range_id \
        WHERE address.chain = :chain AND address = :address";
    query_value(tx, select, named![chain = outflow.chain, address = outflow.movement.address])
}

/// Returns the time of the request that an outflow was matched to, or else of the outflow.
pub(crate) fn requested_ms(tx: &Tx<'_>, outflow: &Outflow) -> Stored<u64> {
    let select = "SELECT created_ms FROM request \
        WHERE fingerprint IN (:exact, :partial) AND id = :request";
    let Outflow { movement, request, .. } = outflow;
    let values = named![exact = movement.exact, partial = movement.partial, request];
    Ok(query_value(tx, select, values)?.map_or(outflow.seen_ms, unsigned))
}
