//! Seeds of the `peer_message` target.

use quorate_core::codec::Writer;
use quorate_core::envelope::{Envelope, Kind};
use quorate_core::id::Purpose;
use quorate_core::{Error, evidence};
use quorate_fuzz::committee::{ADVERSARY, Key, PURPOSES, Signing, adversary, committee, node};
use quorate_fuzz::forge;

use crate::Seeds;
use crate::misbehaviour::bad_share;

pub fn seeds() -> Seeds {
    let mut out = Seeds::new();
    for purpose in PURPOSES {
        let (key, signing, scheme) = (Key::of(purpose), Signing::of(purpose), purpose.as_str());
        for (kind, name) in
            [(Kind::DkgRound1, "round1"), (Kind::DkgRound2, "round2"), (Kind::DkgRound3, "round3")]
        {
            out.insert(format!("{scheme}-{name}"), key.adversary_broadcast(kind));
        }
        out.insert(format!("{scheme}-commitment"), signing.commitments[1].clone());
        out.insert(format!("{scheme}-share"), signing.share.clone());
        // With a context that does not decode, the target would never reach the checks of evidence.
        let empty =
            committee().reseal(&key.adversary_broadcast(Kind::DkgRound1), |_, body| body.clear());
        let proof = forge::evidence(2, &forge::context(key), std::slice::from_ref(&empty));
        let (culprit, _) = evidence::verify(&committee().roster, &proof).expect("valid evidence");
        assert_eq!(culprit, adversary());
        out.insert(format!("{scheme}-empty-round1"), empty);
        let third = Envelope::open(&committee().roster, &key.adversary_broadcast(Kind::DkgRound3))
            .expect("a genuine message");
        let originals = |round: u8, kind, session| {
            let mut body = Writer::default();
            body.bytes(third.header().session.as_bytes());
            key.round(kind).iter().for_each(|message| {
                body.var(message);
            });
            let header = quorate_core::envelope::Header {
                kind: Kind::DkgOriginals,
                session,
                round,
                ..*third.header()
            };
            Envelope::seal(committee().identity(ADVERSARY), &header, &body.finish())
        };
        let first = Envelope::open(&committee().roster, &key.adversary_broadcast(Kind::DkgRound1))
            .expect("a genuine message");
        out.insert(
            format!("{scheme}-originals1"),
            originals(1, Kind::DkgRound1, first.header().session),
        );
        out.insert(
            format!("{scheme}-originals2"),
            originals(2, Kind::DkgRound2, third.header().session),
        );

        // Member 1's complaint of another run, as if member 3 had made it about member 1.
        let mut complaint = None;
        let run = bad_share(purpose, 400);
        if let Error::Aborted(abort) = run.error(1) {
            let bytes = abort.evidence.as_ref().expect("evidence").encode();
            let (_, _, messages) = forge::open_evidence(&bytes).expect("evidence");
            complaint = messages.last().map(|bytes| {
                Envelope::open(&committee().roster, bytes).expect("a genuine message")
            });
        }
        let mut body = complaint.expect("a complaint").body().to_vec();
        body[33..65].copy_from_slice(node(1).as_bytes());
        out.insert(
            format!("{scheme}-complaint"),
            Envelope::seal(committee().identity(ADVERSARY), third.header(), &body),
        );
    }
    out.insert("honest".to_owned(), Key::of(Purpose::Ed25519).round(Kind::DkgRound1)[0].clone());
    for bytes in out.values() {
        Envelope::open(&committee().roster, bytes).expect("a message that opens");
    }
    out
}
