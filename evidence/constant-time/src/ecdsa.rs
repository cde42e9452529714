//! ECDSA preprocessing, signing and blame.

use std::collections::BTreeSet;

use quorate_core::ecdsa::{self, Opened, Payload, Preprocessing, Setup, SigningRequest};
use quorate_core::envelope::Envelope;
use quorate_core::id::{NodeId, PoolId, RequestId, SessionId};
use quorate_core::{Error, Fault};

use crate::Result;
use crate::committee::{Committee, Node};
use crate::network::{self, NOW_MS, TIMEOUT_MS, transmit};
use crate::taint::SecretRng;

/// The state of all signers after the first online round.
struct OpenedRound {
    entry: SessionId,
    request: SigningRequest,
    states: Vec<Opened>,
    openings: Vec<Vec<u8>>,
}

/// Signs in four rounds, as nodes do.
pub fn sign(committee: &Committee, rng: &mut SecretRng) -> Result {
    for is_batched in [false, true] {
        let OpenedRound { entry, request, states, openings } = open(committee, is_batched, rng)?;
        let mut responses = Vec::new();
        for (node, state) in committee.signers().iter().zip(states) {
            let (response, _) =
                state.respond_accountably(&committee.roster, &node.identity, &openings)?;
            responses.push(transmit(&response));
        }
        // Combining verifies the signature.
        ecdsa::combine(&committee.roster, &request, &entry, &openings, &responses)?;
    }
    committee.expect_secrets();
    Ok(())
}

/// Fails the product check of two signers, after which each equation is checked by itself.
pub fn refuse_wrong_product(committee: &Committee, rng: &mut SecretRng) -> Result {
    // An opening ends with the masked key and two points.
    const MASKED_KEY_FROM_END: usize = 1 + 2 * 33;
    let OpenedRound { mut states, mut openings, .. } = open(committee, false, rng)?;
    let envelope = Envelope::open(&committee.roster, &openings[1])?;
    let mut body = envelope.body().to_vec();
    body[envelope.body().len() - MASKED_KEY_FROM_END] ^= 1;
    openings[1] = Envelope::seal(&committee.nodes[1].identity, envelope.header(), &body);
    match states.remove(0).respond(&committee.roster, &committee.nodes[0].identity, &openings) {
        Err(Error::Aborted(abort)) if matches!(abort.fault, Fault::ProductCheck { .. }) => Ok(()),
        other => panic!("the product check did not fail: {other:?}"),
    }
}

/// Changes the last signer's response, so that the signature is invalid and the others explain
/// theirs.
pub fn explain(committee: &Committee, rng: &mut SecretRng) -> Result {
    // A response starts with a big-endian scalar.
    const LOWEST_BYTE: usize = 31;
    let roster = &committee.roster;
    let OpenedRound { entry, request, states, openings } = open(committee, false, rng)?;

    let mut responses = Vec::new();
    let mut responded = Vec::new();
    for (node, state) in committee.signers().iter().zip(states) {
        let (response, state) = state.respond_accountably(roster, &node.identity, &openings)?;
        responses.push(transmit(&response));
        responded.push(state);
    }

    let (cheater, honest) = committee.signers().split_last().expect("a signer");
    let envelope = Envelope::open(roster, &responses[honest.len()])?;
    let mut body = envelope.body().to_vec();
    body[LOWEST_BYTE] ^= 1;
    responses[honest.len()] = Envelope::seal(&cheater.identity, envelope.header(), &body);

    let mut explanations = Vec::new();
    for (node, state) in honest.iter().zip(responded) {
        let explanation = state.explain(roster, &node.identity, &openings, &responses, rng)?;
        explanations.push(transmit(&explanation));
    }

    let verdict =
        ecdsa::blame::blame(roster, &request, &entry, &openings, &responses, &explanations)?;
    assert_eq!(verdict.guilty, []);
    assert_eq!(verdict.unexplained, BTreeSet::from([cheater.id]));
    committee.expect_secrets();
    Ok(())
}

fn open(committee: &Committee, is_batched: bool, rng: &mut SecretRng) -> Result<OpenedRound> {
    let pool_id = PoolId::from_bytes(rng.public_id());
    let entries = network::run(&committee.roster, committee.signers(), |node| {
        let start = if is_batched { Preprocessing::start_batched } else { Preprocessing::start };
        let setup = setup(committee, node, pool_id);
        let (mut session, step) = start(setup, node.identity.clone(), rng, NOW_MS, TIMEOUT_MS)?;
        session.redraw(rng);
        Ok((session, step))
    })?;
    let (entry, request) = (entries[0].name(), request(committee, rng)?);
    let (mut states, mut openings) = (Vec::new(), Vec::new());
    for (node, entry) in committee.signers().iter().zip(entries) {
        let (write, held) =
            ecdsa::open(entry, committee.share(node), request.clone(), &node.identity, rng)?;
        let (state, opening) = held.release(write.stored())?;
        states.push(state);
        openings.push(transmit(&opening));
    }
    Ok(OpenedRound { entry, request, states, openings })
}

fn signer_ids(committee: &Committee) -> BTreeSet<NodeId> {
    committee.signers().iter().map(|node| node.id).collect()
}

fn setup(committee: &Committee, node: &Node, pool_id: PoolId) -> Setup {
    let (signers, mut pairs) = (signer_ids(committee), node.pairs.clone());
    pairs.retain(|peer, _| signers.contains(peer));
    Setup { roster: committee.roster.clone(), me: node.id, signers, pool_id, pairs }
}

fn request(committee: &Committee, rng: &mut SecretRng) -> Result<SigningRequest> {
    let (path, payload) = ("m/0/1".parse()?, Payload::Keccak256(b"message"));
    let id = RequestId::from_bytes(rng.public_id());
    Ok(SigningRequest::new(committee.public(), &signer_ids(committee), &path, &payload, id)?)
}
