//! Real evidence against a signer, with a wrong header on one of its messages.

use std::collections::BTreeMap;

use quorate_core::Fault;
use quorate_core::ecdsa::Payload;
use quorate_core::ecdsa::blame::blame;
use quorate_core::envelope::{Kind, Recipient};
use quorate_core::evidence::{self, EvidenceError};
use quorate_core::hd::DerivationPath;
use quorate_core::id::Purpose;
use quorate_core::testing::{Signers, rng};

use super::{abort, accusation, elsewhere, header};

const MALFORMED: u8 = 8;
const ZERO_SHARE: u8 = 9;
const BLAME: u8 = 11;

#[test]
fn round_1_messages_are_evidence_only_with_the_right_header() {
    let signers = Signers::deal(Purpose::Ecdsa, 3, 3, 1);
    let committee = &signers.committee;
    let (victim, cheat) = (committee.node(1), committee.node(2));
    let mut said = BTreeMap::new();
    let results = signers.preprocess_with(&signers.set(&[1, 2, 3]), 1, |mut letter| {
        if (letter.from, letter.to) == (cheat, victim) {
            let kind = header(committee, &letter.bytes).kind;
            if kind == Kind::EcdsaExtend {
                letter.bytes =
                    committee.reseal(&letter.bytes, |_, body| *body.last_mut().unwrap() ^= 1);
            }
            said.insert(kind, letter.bytes.clone());
        }
        vec![letter]
    });
    let genuine = abort(results[&victim].as_ref().unwrap());
    let blames = |claim, messages: &[&Vec<u8>]| {
        evidence::verify(&committee.roster, &accusation(claim, genuine, messages)).is_ok()
    };
    let (commit, extend) = (&said[&Kind::EcdsaCommit], &said[&Kind::EcdsaExtend]);
    assert!(blames(ZERO_SHARE, &[commit, extend]));
    assert!(!blames(ZERO_SHARE, &[commit, &elsewhere(committee, extend)]));

    // In another session it would be the right length for two signers.
    let short = committee.reseal(commit, |_, body| body.truncate(64));
    assert!(blames(MALFORMED, &[&short]));
    for misplaced in [
        elsewhere(committee, &short),
        committee.reseal(&short, |header, _| header.round = 2),
        committee.reseal(&short, |header, _| header.to = Recipient::One(victim)),
    ] {
        assert!(!blames(MALFORMED, &[&misplaced]));
    }
}

#[test]
fn an_explanation_is_evidence_only_with_messages_of_its_session() {
    let signers = Signers::deal(Purpose::Ecdsa, 2, 2, 1);
    let (committee, set, rng) = (&signers.committee, signers.set(&[1, 2]), &mut rng(1));
    let (roster, cheat) = (&committee.roster, *set.first().unwrap());
    let request = signers.request(&set, &DerivationPath::default(), &Payload::Sha256(b"m"));
    let entries = signers.preprocess(&set, 1);
    let entry = entries[&cheat].name();
    let (opened, openings): (Vec<_>, Vec<_>) = entries
        .into_iter()
        .map(|(node, entry)| signers.open(&node, entry, &request, rng).unwrap())
        .unzip();
    let (mut responses, mut states): (Vec<_>, Vec<_>) = opened
        .into_iter()
        .zip(&set)
        .map(|(state, node)| {
            state.respond_accountably(roster, committee.identity_of(node), &openings).unwrap()
        })
        .unzip();
    responses[0] = committee.reseal(&responses[0], |_, body| body[31] ^= 1);
    let explanation = states.remove(0).explain_unchecked(
        roster,
        committee.identity_of(&cheat),
        &openings,
        &responses,
        rng,
    );
    let explanations = [explanation.unwrap()];
    let verdict = blame(roster, &request, &entry, &openings, &responses, &explanations).unwrap();
    let judge = |response, explanation| {
        let messages = [&openings[0], &openings[1], &responses[0], response, explanation];
        evidence::verify(roster, &accusation(BLAME, &verdict.guilty[0], &messages))
    };
    let (response, explanation) = (&responses[1], &explanations[0]);
    let strays = [response, explanation].map(|bytes| elsewhere(committee, bytes));
    assert_eq!(judge(response, explanation), Ok((cheat, Fault::InvalidSignatureShare)));
    let why = "the messages are not of one session, in the order of its signers";
    assert_eq!(judge(&strays[0], explanation), Err(EvidenceError::NotProven(why)));
    assert!(judge(response, &strays[1]).is_err());

    // There is no blame round if the signers responded to different openings.
    responses[0] = committee.reseal(&responses[0], |_, body| body[64] ^= 1);
    let refused = blame(roster, &request, &entry, &openings, &responses, &[]);
    let message = Kind::EcdsaOpen;
    assert_eq!(abort(&refused).fault, Fault::ViewsDiffer { message });
}
