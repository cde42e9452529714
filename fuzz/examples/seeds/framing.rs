//! Seeds of the `evidence` target in which member 3 tries to get member 1 blamed. Each would
//! succeed without one check of the verifier.

use quorate_core::codec::Writer;
use quorate_core::envelope::{Envelope, Header, Kind, Recipient};
use quorate_core::frost::wire;
use quorate_core::group::{Point, Ristretto255, Scalar};
use quorate_core::id::{NodeId, Purpose, SessionId};
use quorate_core::proof::{Context, EqualityProof, EqualityStatement};
use quorate_core::secret::{SecretBytes, SecretScalar};
use quorate_core::transcript::{self, Tag};
use quorate_core::{evidence, frost};
use quorate_fuzz::committee::{
    ADVERSARY, Key, SIGNED, adversary, committee, index, node, signing_request,
};
use quorate_fuzz::forge;

use crate::{Seeds, named};

// The codes of the claims.
const EQUIVOCATION: u8 = 1;
const ROUND1: u8 = 2;
const ROUND2: u8 = 3;
const ROUND3: u8 = 4;
const ECHO: u8 = 5;

type Messages = Vec<Vec<u8>>;

pub fn seeds() -> Seeds {
    let key = Key::of(Purpose::Ed25519);
    let all = [equivocations(key), rounds(key), echoes(key), signature_share(key)];
    let check = |(name, bytes): (String, Vec<u8>)| {
        let verdict = evidence::verify(&committee().roster, &bytes);
        assert!(
            matches!(verdict, Err(evidence::EvidenceError::NotProven(_))),
            "{name}: {verdict:?}"
        );
        (format!("framing-{name}"), bytes)
    };
    all.into_iter().flatten().map(check).collect()
}

fn open(bytes: &[u8]) -> Envelope {
    Envelope::open(&committee().roster, bytes).expect("a signed message")
}

/// Member 1's broadcast of this kind.
fn honest(key: &Key, kind: Kind) -> Vec<u8> {
    key.said[&(kind, node(1))].clone()
}

fn claim(key: &Key, code: u8, messages: &[&[Vec<u8>]]) -> Vec<u8> {
    forge::evidence(code, &forge::context(key), &messages.concat())
}

fn equivocations(key: &Key) -> Seeds {
    let first = honest(key, Kind::DkgRound1);
    let direct = |body: &[u8]| {
        let to = Recipient::One(adversary());
        let header = Header { kind: Kind::DkgReply, to, ..*open(&first).header() };
        Envelope::seal(committee().identity(1), &header, body)
    };
    let claim = |messages: [Vec<u8>; 2]| forge::evidence(EQUIVOCATION, &[], &messages);
    named([
        ("one-message-twice", claim([first.clone(), first.clone()])),
        ("two-rounds", claim([first.clone(), honest(key, Kind::DkgRound2)])),
        ("two-direct-messages", claim([direct(b"one"), direct(b"two")])),
    ])
}

/// A round in which member 3's body is changed.
fn second_version(key: &Key, kind: Kind, change: impl Fn(&mut Vec<u8>)) -> Messages {
    let version = |bytes: Vec<u8>| {
        if open(&bytes).header().from != adversary() {
            return bytes;
        }
        committee().reseal(&bytes, |_, body| change(body))
    };
    key.round(kind).into_iter().map(version).collect()
}

fn echo(session: SessionId, round: u8, messages: &Messages) -> [u8; 32] {
    let item = |message: Envelope| [*message.header().from.as_bytes(), *message.digest()].concat();
    let items = messages.iter().map(|bytes| item(open(bytes)));
    transcript::hash(Tag::ECHO).field(session).u8(round).list(Vec::from_iter(items)).digest()
}

fn rounds(key: &Key) -> Seeds {
    let first = key.round(Kind::DkgRound1);
    let second = key.round(Kind::DkgRound2);
    let reveal = [honest(key, Kind::DkgRound2)];
    let vote = [honest(key, Kind::DkgRound3)];

    // Member 3 signs another receiving key. Its nonce, and so the session ID, stay the same.
    let secret = SecretScalar::<Ristretto255>::new(Scalar::from_u64(5));
    let other_key = second_version(key, Kind::DkgRound1, |body| {
        body[32..64].copy_from_slice(secret.mul_base().encode().as_slice());
    });
    let other_share = second_version(key, Kind::DkgRound2, |body| {
        let at = body.len() - 16;
        body[at] ^= 1;
    });

    named([
        ("round2-as-round1", claim(key, ROUND1, &[&reveal])),
        ("round3-as-round2", claim(key, ROUND2, &[&first, &vote])),
        ("round2-as-round3", claim(key, ROUND3, &[&first, &reveal])),
        ("vote-on-other-round1", claim(key, ROUND3, &[&other_key, &second, &vote])),
        ("vote-on-other-round2", claim(key, ROUND3, &[&first, &other_share, &vote])),
        ("complaint-with-other-key", complaint_with_other_key(key, &other_key, &secret)),
    ])
}

/// Member 3 proves that member 1's share is invalid under a receiving key that member 1 never saw.
fn complaint_with_other_key(
    key: &Key,
    first: &Messages,
    secret: &SecretScalar<Ristretto255>,
) -> Vec<u8> {
    let reveal = open(&honest(key, Kind::DkgRound2));
    let session = reveal.header().session;
    let first_echo = echo(session, 1, first);
    let second =
        second_version(key, Kind::DkgRound2, |body| body[..32].copy_from_slice(&first_echo));

    // The echo and two coefficients precede the sending key.
    let sending_key = Point::decode("sending_key", &reveal.body()[96..128]).expect("a point");
    let shared = sending_key * secret.expose_secret();
    let statement = EqualityStatement {
        bases: [Point::generator(), sending_key],
        images: [secret.mul_base(), shared],
    };
    let accused = node(1);
    let fields: [&[u8]; 2] = [session.as_bytes(), accused.as_bytes()];
    let context = Context { tag: Tag::DKG_COMPLAINT, fields: &fields, prover: index(ADVERSARY) };
    let proof =
        EqualityProof::prove(&context, &SecretBytes::take(&mut [1; 32]), secret, &statement);

    let mut body = Writer::default();
    body.u8(2).bytes(&echo(session, 2, &second));
    body.bytes(accused.as_bytes()).bytes(shared.encode().as_slice());
    proof.write(&mut body);
    let vote = key.adversary_broadcast(Kind::DkgRound3);
    let complaint = committee().reseal(&vote, |_, old| *old = body.finish());
    claim(key, ROUND3, &[first, &second, &[complaint]])
}

fn echoes(key: &Key) -> Seeds {
    let first = key.round(Kind::DkgRound1);
    let reveal = honest(key, Kind::DkgRound2);
    let session = open(&reveal).header().session;
    let accuse = |from: NodeId, session: SessionId, messages: &Messages| {
        let mut body = Writer::default();
        body.bytes(session.as_bytes());
        for message in messages {
            body.var(message);
        }
        let header = Header { kind: Kind::DkgOriginals, from, ..*open(&first[0]).header() };
        let originals = Envelope::seal(committee().identity_of(&from), &header, &body.finish());
        claim(key, ECHO, &[&[reveal.clone(), originals]])
    };

    // Member 1 may have published the last two in a run of the same request, or in a later build.
    let other_session = SessionId::from_bytes([9; 32]);
    let later_version = vec![vec![2, 9, 9, 9]; first.len()];
    named([
        ("backed-echo", accuse(node(1), session, &first)),
        ("originals-of-the-accuser", accuse(adversary(), session, &Messages::new())),
        ("originals-of-other-session", accuse(node(1), other_session, &first)),
        ("originals-of-other-version", accuse(node(1), session, &later_version)),
    ])
}

/// Member 1's valid share with a statement about another message.
fn signature_share(key: &Key) -> Seeds {
    let rng = &mut quorate_core::testing::rng(4);
    let (nonces, own) = frost::commit(key.share(1), rng).expect("round one");
    let (_, other) = frost::commit(key.share(ADVERSARY), rng).expect("round one");
    let package = |message: &[u8]| {
        let commitments = [(index(1), own), (index(ADVERSARY), other)].into();
        let request = signing_request(key.purpose, message, None);
        frost::Package::new(key.public(), commitments, &request).expect("a package")
    };
    let signed = package(b"signed");
    let unsigned = package(b"not signed");
    let share = frost::sign(nonces, key.share(1), &signed).expect("round two");

    let (request, attempt) = SIGNED;
    let seal = |package| {
        wire::seal_share(committee().identity(1), package, request, attempt, &share)
            .expect("a signer")
    };
    // Only evidence contains the encoded statement.
    let abort = wire::convict(&committee().roster, &unsigned, request, attempt, &seal(&unsigned));
    let evidence = abort.expect("a fault").evidence.expect("evidence").encode();
    let (code, statement, _) = forge::open_evidence(&evidence).expect("evidence");
    named([("share-for-other-message", forge::evidence(code, statement, &[seal(&signed)]))])
}
