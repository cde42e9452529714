//! No honest signer is blamed, whatever context an accuser invents for its messages; and evidence
//! that a node calls transferable convinces any verifier.

use std::assert_matches;
use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_core::ecdsa::Payload;
use quorate_core::ecdsa::preprocess::Preprocessing;
use quorate_core::envelope::{Envelope, Header, Kind, Recipient};
use quorate_core::hd::DerivationPath;
use quorate_core::id::{NodeId, PoolId, Purpose};
use quorate_core::session::{Inbound, Session as _};
use quorate_core::testing::{Letter, Signers, rng};
use quorate_core::{Error, Fault, Strength, evidence};
use quorate_testkit::size::quick_or_full;
use rand_core::Rng as _;

const MALFORMED: u8 = 8;
const ZERO_SHARE: u8 = 9;
const OPENING: u8 = 10;
const SEED: u64 = 1;

fn kind(signers: &Signers, bytes: &[u8]) -> Kind {
    let envelope = Envelope::open(&signers.committee.roster, bytes);
    envelope.unwrap().header().kind
}

fn part(bytes: &[u8]) -> Vec<u8> {
    let length = u32::try_from(bytes.len()).unwrap().to_be_bytes();
    [&length[..], bytes].concat()
}

/// Encodes arbitrary evidence, as a dishonest accuser could.
fn claimed(claim: u8, context: &[u8], messages: &[&[u8]]) -> Vec<u8> {
    let count = u16::try_from(messages.len()).unwrap().to_be_bytes();
    let mut bytes = [&[1, claim][..], &part(context), &count].concat();
    for message in messages {
        bytes.extend(part(message));
    }
    bytes
}

fn context(signers: &BTreeSet<NodeId>, pool: &[u8]) -> Vec<u8> {
    let count = u16::try_from(signers.len()).unwrap();
    let mut bytes = count.to_be_bytes().to_vec();
    bytes.extend(signers.iter().flat_map(|node| node.as_bytes()));
    bytes.extend(pool);
    bytes
}

/// The pool id that [`Signers::preprocess_with`] gives a run.
fn pool_id() -> [u8; 32] {
    let mut name = [0; 32];
    rng(SEED).fill_bytes(&mut name);
    name
}

/// Every set of these nodes but the empty one.
fn subsets(nodes: &[NodeId]) -> impl Iterator<Item = BTreeSet<NodeId>> {
    (1_u32..1 << nodes.len()).map(move |chosen| {
        let places = (0_u32..).zip(nodes);
        let kept = places.filter(|(place, _)| (chosen >> place) & 1 == 1);
        kept.map(|(_, node)| *node).collect()
    })
}

#[test]
fn no_forged_context_blames_an_honest_signer() {
    for threshold in 2..=quick_or_full(3, 4) {
        let signers = Signers::deal(Purpose::Ecdsa, threshold, 4, 70);
        let all: Vec<u16> = (1..=threshold).collect();
        let set = signers.set(&all);
        let mut sent: Vec<Vec<u8>> = Vec::new();
        let results = signers.preprocess_with(&set, SEED, |letter| {
            if !sent.contains(&letter.bytes) {
                sent.push(letter.bytes.clone());
            }
            vec![letter]
        });
        let entries = results.into_iter();
        let entries = entries.map(|(node, result)| (node, result.unwrap().unwrap()));
        let request = signers.request(&set, &DerivationPath::default(), &Payload::Sha256(b"m"));
        let (mut openings, mut responses) = (Vec::new(), Vec::new());
        let signed = signers.sign_with(
            entries.collect(),
            &request,
            |_, shown| {
                openings.clone_from(&shown);
                shown
            },
            |shown| {
                responses.clone_from(&shown);
                shown
            },
        );
        assert!(signed.is_ok());
        let of_kind = |wanted| -> Vec<&[u8]> {
            let messages = sent.iter().map(Vec::as_slice);
            let of_kind = messages.filter(|bytes| kind(&signers, bytes) == wanted);
            of_kind.collect()
        };
        let (commits, extends) = (of_kind(Kind::EcdsaCommit), of_kind(Kind::EcdsaExtend));
        let mut suspects: Vec<NodeId> = signers.committee.roster.nodes().collect();
        suspects.extend([[0; 32], [0xFF; 32]].map(NodeId::from_bytes));
        for signed_by in subsets(&suspects) {
            for pool in [&[][..], &pool_id(), &[9; 32]] {
                let context = context(&signed_by, pool);
                let accuse = |claim, messages: &[&[u8]]| {
                    let bytes = claimed(claim, &context, messages);
                    let verdict = evidence::verify(&signers.committee.roster, &bytes);
                    assert!(verdict.is_err(), "claim {claim}, {signed_by:?}: {verdict:?}");
                };
                let later = openings.iter().chain(&responses).map(Vec::as_slice);
                let first = commits.iter().chain(&extends).copied();
                for message in first.chain(later) {
                    accuse(MALFORMED, &[message]);
                }
                for extend in &extends {
                    for commit in &commits {
                        accuse(ZERO_SHARE, &[commit, extend]);
                    }
                }
                for opening in &openings {
                    accuse(OPENING, &[&commits[..], &[opening]].concat());
                    for left_out in 0..commits.len() {
                        let mut messages = commits.clone();
                        messages.remove(left_out);
                        messages.push(opening);
                        accuse(OPENING, &messages);
                    }
                }
            }
        }
    }
}

#[test]
fn a_message_of_another_length_is_not_kept() {
    let signers = Signers::deal(Purpose::Ecdsa, 3, 3, 70);
    let set = signers.set(&[1, 2, 3]);
    let (me, peer) = (*set.first().unwrap(), *set.last().unwrap());
    for (kind, round) in [(Kind::EcdsaExtend, 1), (Kind::EcdsaMultiply, 2)] {
        let setup = signers.setup(&set, me, PoolId::from_bytes([1; 32]));
        let identity = Arc::clone(signers.committee.identity_of(&me));
        let (mut run, _) = Preprocessing::start(setup, identity, &mut rng(1), 0, 1000).unwrap();
        let header =
            Header { kind, session: run.session_seed(), round, from: peer, to: Recipient::One(me) };
        let identity = signers.committee.identity_of(&peer);
        let bytes = Envelope::seal(identity, &header, &vec![0; 1 << 20]);
        let refused = run.handle(Inbound { from: peer, bytes }, 1);
        let Err(Error::Aborted(abort)) = refused else { panic!("{kind} is kept") };
        assert_eq!(abort.culprits, [(peer, Strength::Transferable)]);
    }
}

/// Uses messages whose length is valid for a different number of signers.
#[test]
fn transferable_evidence_always_verifies() {
    let signers = Signers::deal(Purpose::Ecdsa, 3, 4, 70);
    let set = signers.set(&[1, 2, 3]);
    let cheater = *set.first().unwrap();
    for spoilt in [Kind::EcdsaCommit, Kind::EcdsaExtend] {
        let results = signers.preprocess_with(&set, SEED, |mut letter: Letter| {
            if letter.from == cheater && kind(&signers, &letter.bytes) == spoilt {
                let resealed = signers.committee.reseal(&letter.bytes, |_, body| {
                    if spoilt == Kind::EcdsaCommit {
                        body.extend([7; 32]);
                    } else {
                        body.truncate(body.len() - 32);
                    }
                });
                letter.bytes = resealed;
            }
            vec![letter]
        });
        for (_, result) in results.into_iter().filter(|(node, _)| *node != cheater) {
            let Some(Err(Error::Aborted(abort))) = result else { panic!("{spoilt}: {result:?}") };
            assert_eq!(abort.culprits, [(cheater, Strength::Transferable)]);
            let proof = abort.evidence.unwrap().encode();
            let verdict = evidence::verify(&signers.committee.roster, &proof);
            assert_eq!(verdict, Ok((cheater, abort.fault)));
        }
    }
    // An opening's session id does not reveal the number of signers, so only this node can see that
    // the length is wrong.
    let entries = signers.preprocess(&set, SEED);
    let request = signers.request(&set, &DerivationPath::default(), &Payload::Sha256(b"m"));
    let failed = signers.sign_with(
        entries,
        &request,
        |_, mut openings| {
            let of_pairs = 32 + 32 + 33 + 32 + 32 + 32 + 33 + 33;
            let shorter = |_: &mut _, body: &mut Vec<u8>| body.truncate(of_pairs);
            openings[0] = signers.committee.reseal(&openings[0], shorter);
            openings
        },
        |responses| responses,
    );
    let (_, error) = failed.unwrap_err();
    let Error::Aborted(abort) = error else { panic!("{error}") };
    assert_matches!(abort.fault, Fault::Malformed { .. });
    assert_eq!(abort.culprits, [(cheater, Strength::Local)]);
    assert_eq!(abort.evidence, None);
}
