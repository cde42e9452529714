//! Authenticated, encrypted transport for ceremonies, for crates that leave it to the caller.
//!
//! It uses Quorate's envelopes, one-time keys and identity keys, so that these cost every
//! contestant the same. It omits Quorate's additional steps: the commitment before dealing, and
//! proofs for the higher coefficients and the sending key.

use std::collections::BTreeMap;

use quorate_core::envelope::{Envelope, Header, Kind, Recipient};
use quorate_core::group::{Point, Ristretto255, Scalar};
use quorate_core::id::SessionId;
use quorate_core::testing::Committee;
use quorate_core::transcript::ciphersuite::{sha256, sha512};

use super::source::Source;

/// Messages from or to other parties, by party number.
pub(crate) type Letters = BTreeMap<u16, Vec<u8>>;

/// One party of a key generation or refresh in three parts, over bytes.
pub(crate) trait Party {
    /// Returns the party's broadcast message.
    fn announce(&mut self, source: &mut Source) -> Vec<u8>;
    /// Returns a share for each other party. All have the same length, at most 64 bytes.
    fn deal(&mut self, announced: &Letters) -> Letters;
    /// Returns the encoded public key data.
    fn finish(&mut self, shares: &Letters) -> Vec<u8>;
}

/// One party's view of a round: the other parties' message bodies, and the digest of all messages.
type RoundView = (Letters, [u8; 32]);

/// Each party signs its message and verifies the others'.
fn broadcast(committee: &Committee, kind: Kind, round: u8, bodies: &[Vec<u8>]) -> Vec<RoundView> {
    let seal = |(number, body): (u16, &Vec<u8>)| {
        let header = Header {
            kind,
            session: SessionId::from_bytes([1; 32]),
            round,
            from: committee.node(number),
            to: Recipient::Everyone,
        };
        Envelope::seal(committee.identity(number), &header, body)
    };
    let sealed: Vec<_> = (1..).zip(bodies).map(seal).collect();
    let open = |(from, bytes): (u16, &Vec<u8>)| {
        let envelope = Envelope::open(&committee.roster, bytes).expect("an envelope");
        (from, envelope.body().to_vec())
    };
    let hear = |me| {
        let others = (1..).zip(&sealed).filter(|(from, _)| *from != me);
        (others.map(open).collect(), sha256(&[&sealed.concat()]))
    };
    (1..).take(bodies.len()).map(hear).collect()
}

/// Encrypts or decrypts a share with this party's and the peer's one-time keys.
fn pad(own: &Scalar<Ristretto255>, foreign: &[u8], share: &[u8]) -> Vec<u8> {
    let shared = Point::decode("key", foreign).expect("a key") * own;
    let pad = sha512(&[shared.encode().as_slice()]);
    share.iter().zip(pad).map(|(byte, pad)| byte ^ pad).collect()
}

/// A key generation or refresh of all parties: signed, encrypted, echoed and certified.
pub(crate) fn generate(committee: &Committee, parties: &mut [impl Party], source: &mut Source) {
    let mut draw = || -> Vec<Scalar<Ristretto255>> {
        parties.iter().map(|_| Scalar::random(&mut source.0)).collect()
    };
    let (sending, receiving) = (draw(), draw());
    let public = |key| Point::mul_base(key).encode().as_slice().to_vec();

    // receiving key | announcement
    let bodies: Vec<_> = parties
        .iter_mut()
        .zip(&receiving)
        .map(|(party, key)| [public(key), party.announce(source)].concat())
        .collect();
    let first = broadcast(committee, Kind::DkgRound1, 1, &bodies);

    // echo | sending key | the encrypted shares of the others
    let mut bodies = Vec::new();
    for ((party, key), (heard, echo)) in parties.iter_mut().zip(&sending).zip(&first) {
        let announced = heard.iter().map(|(from, body)| (*from, body[32..].to_vec()));
        let mut body = [echo.to_vec(), public(key)].concat();
        for (to, share) in party.deal(&announced.collect()) {
            body.extend(pad(key, &heard[&to][..32], &share));
        }
        bodies.push(body);
    }
    let second = broadcast(committee, Kind::DkgRound2, 2, &bodies);

    // echo | digest of the record | its signature
    let mut bodies = Vec::new();
    for (at, (party, (heard, echo))) in parties.iter_mut().zip(&second).enumerate() {
        let decrypt = |(from, body): (&u16, &Vec<u8>)| {
            assert_eq!(body[..32], first[at].1, "the echo of round 1");
            let mut shares = body[64..].chunks((body.len() - 64) / heard.len());
            let own = shares.nth(at - usize::from(usize::from(*from) <= at));
            (*from, pad(&receiving[at], &body[32..64], own.expect("a share")))
        };
        let record = sha256(&[&party.finish(&heard.iter().map(decrypt).collect())]);
        bodies.push([&echo[..], &record, &committee.identities[at].sign(&record)].concat());
    }
    let third = broadcast(committee, Kind::DkgRound3, 3, &bodies);
    for (own, (heard, _)) in bodies.iter().zip(third) {
        for (from, body) in heard {
            assert_eq!(body[..64], own[..64], "the echo of round 2 and the record");
            let record = body[32..].first_chunk().expect("a digest");
            let signature = body.last_chunk().expect("a signature");
            assert!(committee.identity(from).public().verify(record, signature));
        }
    }
}
