//! The ECDSA checks of the local caller's arguments, which no message of a peer reaches.

use std::assert_matches;
use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_core::ecdsa::preprocess::recheck;
use quorate_core::ecdsa::{Opened, Payload, Preprocessing, Setup, SigningRequest, combine};
use quorate_core::hd::DerivationPath;
use quorate_core::id::{NodeId, PoolId, Purpose, SessionId};
use quorate_core::testing::{Committee, Signers, TIMEOUT_MS, rng};
use quorate_core::{Error, Fault, Misuse, Rejection};

use super::abort;

const POOL: PoolId = PoolId::from_bytes([1; 32]);

fn request(signers: &Signers, set: &BTreeSet<NodeId>) -> SigningRequest {
    signers.request(set, &DerivationPath::default(), &Payload::Sha256(b"m"))
}

/// The entry id, and every signer's state and opening in the order of node ids.
fn open(signers: &Signers, request: &SigningRequest) -> (SessionId, Vec<Opened>, Vec<Vec<u8>>) {
    let entries = signers.preprocess(&request.signers().keys().copied().collect(), 1);
    let name = entries.values().next().unwrap().name();
    let open = |(node, entry)| signers.open(&node, entry, request, &mut rng(1)).unwrap();
    let (states, openings) = entries.into_iter().map(open).unzip();
    (name, states, openings)
}

#[test]
fn preprocessing_refuses_each_defect_of_its_setup() {
    let signers = Signers::deal(Purpose::Ecdsa, 2, 3, 1);
    let me = signers.committee.node(1);
    let setup = |members: &[u16]| signers.setup(&signers.set(members), me, POOL);
    let refusal = |setup, member| {
        let identity = Arc::clone(signers.committee.identity(member));
        Preprocessing::start(setup, identity, &mut rng(1), 0, TIMEOUT_MS).err()
    };
    assert_eq!(refusal(setup(&[1, 2]), 1), None);
    assert_eq!(refusal(setup(&[1, 2]), 2), Some(Misuse::IdentityMismatch.into()));
    assert_eq!(refusal(setup(&[2, 3]), 1), Some(Misuse::NotAMember.into()));

    let alone = setup(&[1]);
    let with_unknown_signers = Setup { roster: Committee::new(3, 2).roster, ..setup(&[1, 2]) };
    let without_a_pair = Setup { pairs: setup(&[1, 2]).pairs, ..setup(&[1, 2, 3]) };
    for setup in [alone, with_unknown_signers, without_a_pair] {
        assert_matches!(refusal(setup, 1), Some(Error::Misuse(Misuse::InvalidSigners(_))));
    }
}

#[test]
fn a_signer_responds_and_explains_only_with_its_own_identity() {
    let signers = Signers::deal(Purpose::Ecdsa, 2, 3, 1);
    let committee = &signers.committee;
    let set = signers.set(&[1, 2]);
    let (roster, outsider) = (&committee.roster, committee.identity(3));
    let (_, mut states, openings) = open(&signers, &request(&signers, &set));
    let refusal = Err(Misuse::IdentityMismatch.into());
    assert_eq!(states.remove(0).respond(roster, outsider, &openings), refusal);

    let identity = committee.identity_of(set.last().unwrap());
    let (_, responded) = states.remove(0).respond_accountably(roster, identity, &openings).unwrap();
    assert_eq!(responded.explain(roster, outsider, &openings, &[], &mut rng(1)), refusal);
}

/// For the digest zero, any `s` satisfies the verification equation with `r = 0`.
#[test]
fn responses_with_the_identity_as_nonce_give_no_signature() {
    let signers = Signers::deal(Purpose::EcdsaRaw, 2, 2, 1);
    let committee = &signers.committee;
    let set = signers.set(&[1, 2]);
    let request = signers.request(&set, &DerivationPath::default(), &Payload::RawDigest([0; 32]));
    let (entry, states, openings) = open(&signers, &request);
    let respond = |(node, state): (&NodeId, Opened)| {
        let response = state.respond(&committee.roster, committee.identity_of(node), &openings);
        committee.reseal(&response.unwrap(), |_, body| body[96..].fill(0))
    };
    let responses: Vec<_> = set.iter().zip(states).map(respond).collect();
    let combined = combine(&committee.roster, &request, &entry, &openings, &responses);
    assert_eq!(abort(&combined).fault, Fault::NonceMismatch);
}

/// Member 2's commitment and extension for member 1.
fn round_1(signers: &Signers) -> [Vec<u8>; 2] {
    let mut received = Vec::new();
    signers.preprocess_with(&signers.set(&[1, 2]), 1, |letter| {
        received.extend((letter.to == signers.committee.node(1)).then_some(letter.bytes));
        Vec::new()
    });
    received.try_into().unwrap()
}

fn recheck_at_member_1(signers: &Signers, commit: &[u8], extend: &[u8]) -> Result<(), Error> {
    let [me, peer] = [1, 2].map(|number| signers.committee.node(number));
    let pair = signers.pair(&me, &peer);
    recheck(&signers.committee.roster, &me, pair, &[me, peer].into(), commit, extend)
}

#[test]
fn a_repeated_check_needs_both_authentic_messages_of_the_peer() {
    let signers = Signers::deal(Purpose::Ecdsa, 2, 3, 1);
    let [commit, extend] = round_1(&signers);
    let forged = |bytes: &[u8]| [&bytes[..bytes.len() - 64], &[0; 64]].concat();
    let of_member_3 =
        signers.committee.reseal(&commit, |header, _| header.from = signers.committee.node(3));
    for (commit, extend, rejection) in [
        (&forged(&commit), &extend, Rejection::BadSignature),
        (&commit, &forged(&extend), Rejection::BadSignature),
        (&of_member_3, &extend, Rejection::WrongSession),
    ] {
        assert_eq!(recheck_at_member_1(&signers, commit, extend), Err(rejection.into()));
    }
}

#[test]
fn a_failed_extension_check_is_the_last_result_of_its_record() {
    let signers = Signers::deal(Purpose::Ecdsa, 2, 2, 1);
    let [commit, extend] = round_1(&signers);
    let wrong = signers.committee.reseal(&extend, |_, body| body[40] ^= 1);
    assert_eq!(recheck_at_member_1(&signers, &commit, &extend), Ok(()));
    for extend in [&wrong, &extend] {
        let checked = recheck_at_member_1(&signers, &commit, extend);
        assert_eq!(abort(&checked).fault, Fault::ExtensionCheck);
    }
}
