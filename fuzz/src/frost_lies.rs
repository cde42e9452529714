//! Lies in FROST that one call must refuse, whatever the state of the signing. Each function tells
//! the lie that the script describes, and panics unless it gets the exact error.
#![expect(clippy::missing_panics_doc, reason = "the module comment covers all functions")]

use std::collections::BTreeMap;

use quorate_core::envelope::{Kind, Recipient};
use quorate_core::frost::{self, Package, SigningRequest, wire};
use quorate_core::id::{Purpose, SessionId};
use quorate_core::testing::rng;
use quorate_core::{Misuse, Rejection};

use crate::committee::{Key, PARTIES, SIGNED, Signing, adversary, committee, index, node};
use crate::encoding::Encoding;
use crate::forge;
use crate::oracle::{Refusal, assert_result};
use crate::script::Script;

/// The key of the other scheme.
#[must_use]
pub fn other_key(key: &Key) -> &'static Key {
    Key::of(if key.purpose == Purpose::Ed25519 { Purpose::Bip340 } else { Purpose::Ed25519 })
}

/// The body of an envelope.
#[must_use]
pub fn body(bytes: &[u8]) -> Vec<u8> {
    let (_, body) = forge::parse(bytes).ok().flatten().expect("an envelope");
    body.to_vec()
}

/// The adversary changes one field of its commitment: `key id || epoch || boot id || purpose ||
/// hiding point || binding point`.
pub fn change_commitment(key: &Key, script: &mut Script<'_>) {
    let genuine = &Signing::of(key.purpose).commitments[1];
    let mut changed = body(genuine);
    let point = Encoding::point(key.purpose);
    let hiding = 53..53 + point.length();
    let binding = hiding.end..hiding.end + point.length();

    let mut is_of_this_key = false;
    match script.below(8) {
        0 => Encoding::Bytes(32).edit(&mut changed[..32], script),
        1 => Encoding::Bytes(4).edit(&mut changed[32..36], script),
        3 => {
            let other = body(&Signing::of(other_key(key).purpose).commitments[1]);
            changed.splice(52.., other[52..].iter().copied());
        }
        field => {
            is_of_this_key = true;
            match field {
                2 => Encoding::Bytes(16).edit(&mut changed[36..52], script),
                4 => point.edit(&mut changed[hiding.clone()], script),
                5 => point.edit(&mut changed[binding.clone()], script),
                6 => changed.copy_within(hiding.clone(), binding.start),
                _ => changed.push(script.byte()),
            }
        }
    }

    let expected = if is_of_this_key {
        let hiding = &changed[hiding];
        let binding = &changed[binding.start..];
        let is_valid = point.is_valid(hiding) && point.is_valid(binding) && hiding != binding;
        (!is_valid).then_some(Refusal::Malformed(adversary(), Kind::FrostCommitment))
    } else {
        Some(Rejection::WrongSession.into())
    };
    let bytes = committee().reseal(genuine, |_, body| *body = changed);
    let bytes = forge::sign(&bytes, None).expect("a message of the adversary");
    let opened = wire::open_commitment(&committee().roster, key.public(), &bytes);
    assert_result(&committee().roster, &opened, expected.as_slice());
}

/// The adversary changes one field in the header of its commitment or of its signature share.
pub fn change_header(key: &Key, script: &mut Script<'_>) {
    let signing = Signing::of(key.purpose);
    let is_share = script.below(2) == 1;
    let genuine = if is_share { &signing.share } else { &signing.commitments[1] };

    let mut expected = Rejection::WrongSession;
    let bytes = committee().reseal(genuine, |header, _| {
        match script.below(4) {
            0 => header.kind = if is_share { Kind::FrostCommitment } else { Kind::FrostShare },
            1 => header.round ^= script.byte().max(1),
            2 => header.to = Recipient::One(node(1)),
            _ => {
                header.session = SessionId::from_bytes([script.byte(); 32]);
                return;
            }
        }
        expected = Rejection::Unexpected { kind: header.kind };
    });

    let roster = &committee().roster;
    let (request, attempt) = SIGNED;
    let error = if is_share {
        wire::open_share(roster, &signing.package, request, attempt, &bytes).err()
    } else {
        wire::open_commitment(roster, key.public(), &bytes).err()
    };
    assert_eq!(error, Some(expected.into()));
}

/// A malicious coordinator asks member 1 to sign for an invalid list of commitments.
pub fn change_package(key: &Key, request: &SigningRequest, script: &mut Script<'_>) {
    let lie = script.below(6);
    let rng = &mut rng(script.byte().into());
    let mut commit = |key: &Key, number| frost::commit(key.share(number), rng).expect("round one");
    let (mut nonces, own) = commit(key, 1);
    let (peer_nonces, peer) = commit(key, 2);
    let (_, spare) = commit(key, 1);
    let (_, foreign) = commit(other_key(key), 2);

    let (list, expected) = match lie {
        0 => (vec![(1, spare), (2, peer)], Misuse::NonceMismatch),
        1 => {
            let why = "this node is not among the signers";
            (vec![(2, peer), (3, own)], Misuse::InvalidSigners(why))
        }
        2 => (vec![(1, own)], Misuse::InvalidSigners("fewer than the threshold")),
        3 => {
            let why = "a signer is not a member";
            (vec![(1, own), (PARTIES + 1, peer)], Misuse::InvalidSigners(why))
        }
        4 => {
            let why = "a commitment is of another curve";
            (vec![(1, own), (2, foreign)], Misuse::InvalidSigners(why))
        }
        _ => {
            nonces = peer_nonces;
            (vec![(1, peer), (2, own)], Misuse::WrongKey)
        }
    };

    let list = list.into_iter().map(|(number, commitment)| (index(number), commitment));
    let package = Package::new(key.public(), BTreeMap::from_iter(list), request);
    let share = package.and_then(|package| frost::sign(nonces, key.share(1), &package));
    assert_eq!(share, Err(expected.into()));
}
