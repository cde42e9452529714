//! The engine's calls into the state for signing and for copying idempotency keys, without locks
//! and waits.

use quorate_core::id::NodeId;
use quorate_core::keys::PublicKeyPackage;
use quorate_node_state::authorize::{Candidate, SigningEvidence};
use quorate_node_state::id::RequestDigest;
use quorate_node_state::limits::ledger::check::LimitRole;
use quorate_node_state::limits::proofs::VerifiedProofs;
use quorate_node_state::refusal::NodeRefusal;
use quorate_node_state::requests::sync::wire::{KeyPage, KeyQuery};
use quorate_node_state::requests::sync::{decode_bindings, merge_keys};
use quorate_policy::intent::SignedIntent;
use tonic::codegen::Bytes;

use crate::clock::Now;
use crate::simulator::state_node::StateNode;
use crate::store::Table;

/// Number of rows in a page; small, so that a copy takes several pages.
const PAGE_ROWS: usize = 2;

/// Takes every decision that precedes the release of a signature share, and stores its rows.
/// `attempt` must be unique, like the nonces of a signing package.
pub(super) fn sign(
    node: &mut StateNode,
    (signed, public): (&SignedIntent, &PublicKeyPackage),
    acknowledgements: &[Bytes],
    signers: &[NodeId],
    attempt: u64,
    now: Now,
) -> Result<(), NodeRefusal> {
    let evidence = &SigningEvidence {
        approvals: &[],
        acknowledgements,
        epoch: 0,
        sharing: None,
        replaced: &[],
        turn: 0,
    };
    let number = |signer| node.local.roster.index(signer).unwrap().get();
    let numbers = signers.iter().map(number).collect();
    let role = LimitRole::Signer { signers: &numbers, proofs: &VerifiedProofs::default() };
    let candidate = Candidate { signed, approvals: &[], evidence, public, role };
    let authorization = node.state.authorize(candidate, now, &mut Vec::new())?;
    let acknowledgements = node
        .state
        .requests
        .acknowledgers(&RequestDigest::of_approved(authorization.approved()), acknowledgements);
    node.state.check_acknowledged(&authorization, &acknowledgements, signers.iter().copied())?;
    let mut package = [0; 32];
    package[..8].copy_from_slice(&attempt.to_be_bytes());
    let (_, effects) = node.state.reserve(authorization, &[package], None, Vec::new());
    node.commit(effects);
    Ok(())
}

/// Answers a query for idempotency keys. The bucket of a key is its first two bytes.
pub(crate) fn key_page(node: &StateNode, query: KeyQuery, now: Now) -> Vec<u8> {
    let bucket = |key: &[u8]| u16::from_be_bytes([key[0], key[1]]);
    let rows = node.store.lock().rows(Table::Names).into_iter();
    let mut rows: Vec<_> = rows.map(|row| (row.key, row.body)).collect();
    rows.retain(|(key, _)| bucket(key) >= query.bucket);
    rows.sort_unstable();
    // A page has whole buckets.
    let last = rows.get(PAGE_ROWS - 1).map_or(u16::MAX, |(key, _)| bucket(key));
    let rest = rows.split_off(rows.partition_point(|(key, _)| bucket(key) <= last));
    let next = rest.first().map(|(key, _)| bucket(key));
    query.answer((rows, next), node.state.knows_all_keys(now))
}

/// Stores a page of a peer's idempotency keys, and completes the sync if that is due.
pub(crate) fn receive_key_page(node: &mut StateNode, from: u16, message: &[u8], now: Now) {
    let page = KeyPage::decode(message).unwrap();
    if node.state.expects_key_page(from, &page, now) {
        node.commit(merge_keys(&decode_bindings(&page.entries).unwrap(), &*node.store).unwrap());
        node.state.requests.note_page(from, &page);
    }
    let state = &node.state;
    node.commit(state.requests.finish_sync(&state.limits, &state.keyring.lost_nodes(), now));
}
