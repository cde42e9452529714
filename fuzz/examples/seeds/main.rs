//! Generates the fuzz seeds that do not come from other tools, and checks that each one reaches the
//! code it is meant for.
//!
//! From the root of the repository: `cargo run --manifest-path fuzz/Cargo.toml --example seeds`
//!
//! With `-- --check` it writes no seed, and fails if a committed one is missing or out of date.

mod batches;
mod statements;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::ExitCode;

use quorate_node_cli::backup::file::BackupFile;
use quorate_node_cli::backup::words;
// An instrumented build needs its coverage callbacks.
use libfuzzer_sys as _;
use prost::Message as _;
use quorate_core::Error;
use quorate_core::codec::Writer;
use quorate_core::envelope::{Envelope, Kind};
use quorate_core::evidence;
use quorate_core::frost::{Commitment, SignatureShare, wire};
use quorate_core::group::{Ed25519, Group, Point, Ristretto255, Secp256k1};
use quorate_core::id::{Params, Purpose};
use quorate_core::lineage::Lineage;
use quorate_core::reshare::{Prepared, Request};
use quorate_core::testing::{Flight, Simulator, rng};
use quorate_fuzz::backups;
use quorate_fuzz::committee::{
    ADVERSARY, Key, PURPOSES, SIGNED, Signing, THRESHOLD, adversary, committee, node,
};
use quorate_fuzz::exports::gift;
use quorate_fuzz::forge;
use quorate_fuzz::inputs;
use quorate_fuzz::sharings;
use quorate_fuzz::sharings::Tree;
use quorate_fuzz::signers::Trial;
use quorate_fuzz::store::{owner, secret};
use quorate_policy::amount::Amount;
use quorate_policy::chain::{Asset, Chain};
use quorate_policy::document::Document;
use quorate_policy::governance::FreezeState;
use quorate_policy::part::Part;
use quorate_proto::link::{Receipt, Voucher, Waiver};
use quorate_proto::v1::{self, coordinator_frame, node_frame};
use quorate_signer_node::fuzzing::RECORDS;
use quorate_signer_node::seal::{Effort, Vault};

type Seeds = BTreeMap<String, Vec<u8>>;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let check = arguments == ["--check"];
    if !check && !arguments.is_empty() {
        eprintln!("usage: seeds [--check]");
        return ExitCode::from(2);
    }
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    // These are not generated, but they too must stay valid.
    for name in ["full", "optional-tables"] {
        let text = fs::read(folder.join("corpus/policy_document").join(name)).expect("a seed");
        Document::parse(&text).expect("a valid policy");
    }
    let all = [
        ("backup_file", backup_file()),
        ("batch_certificate", batches::certificate()),
        ("batch_session", batches::session()),
        ("dkg_session", dkg_session()),
        ("ecdsa_fused", ecdsa_fused()),
        ("ecdsa_message", ecdsa_message()),
        ("ecdsa_session", ecdsa_session()),
        ("ed25519_verify", ed25519_verify()),
        ("evidence", evidences()),
        ("export_gift", export_gift()),
        ("frost_session", frost_session()),
        ("input", inputs::forms()),
        ("key_package", key_package()),
        ("pair_record", pair_record()),
        ("pair_setup", pair_setup()),
        ("peer_message", peer_message()),
        ("reshare_certificate", reshare_certificate()),
        ("reshare_session", reshare_session()),
        ("statement", statements::texts()),
        ("store_record", store_record(folder)),
        ("tunnel", tunnel()),
        ("voucher", vouchers()),
        ("wire", wire_messages()),
    ];
    let mut status = ExitCode::SUCCESS;
    for (target, seeds) in all {
        let corpus = folder.join("corpus").join(target);
        for (name, bytes) in seeds {
            let path = corpus.join(&name);
            if fs::read(&path).is_ok_and(|old| is_current(&old, &bytes)) {
                continue;
            }
            if check {
                eprintln!(
                    "seed {target}/{name} is missing or out of date; run `cargo run --manifest-path fuzz/Cargo.toml --example seeds`"
                );
                status = ExitCode::FAILURE;
            } else {
                fs::create_dir_all(&corpus).expect("a folder for the seeds");
                fs::write(path, bytes).expect("a seed");
            }
        }
    }
    status
}

/// Returns whether a committed seed is up to date. A backup file is encrypted with fresh
/// randomness, so it counts as current while it holds the same sharing.
fn is_current(committed: &[u8], generated: &[u8]) -> bool {
    let sharing = |bytes| {
        let file = BackupFile::parse(bytes).ok()?;
        Some(file.verify(backups::cluster()).ok()?.package().sharing())
    };
    committed == generated || sharing(generated).is_some_and(|new| sharing(committed) == Some(new))
}

fn seeds<const N: usize>(list: [(&str, Vec<u8>); N]) -> Seeds {
    list.into_iter().map(|(name, bytes)| (name.to_owned(), bytes)).collect()
}

/// Member 3's modification of an outgoing message.
type Lie<'a> = &'a dyn Fn(&Flight, Kind) -> Option<Vec<u8>>;

/// Runs a key generation in which member 3 misbehaves. Each run has its own request ID, so messages
/// of one are not evidence in another.
fn with_a_lie(purpose: Purpose, seed: u64, lie: Lie<'_>) -> Simulator {
    let mut run = Simulator::start_with(committee().clone(), purpose, THRESHOLD, seed);
    run.run_with(|committee, mut flight| {
        if flight.from == adversary() {
            let kind = Envelope::open(&committee.roster, &flight.bytes)
                .expect("a genuine message")
                .header()
                .kind;
            if let Some(body) = lie(&flight, kind) {
                flight.bytes = committee.reseal(&flight.bytes, |_, own| *own = body);
            }
        }
        vec![flight]
    });
    run
}

fn body(flight: &Flight) -> Vec<u8> {
    Envelope::open(&committee().roster, &flight.bytes).expect("a genuine message").body().to_vec()
}

fn flipped(mut bytes: Vec<u8>, at: usize) -> Vec<u8> {
    bytes[at] ^= 1;
    bytes
}

fn evidence_of(run: &Simulator) -> Vec<u8> {
    let Error::Aborted(abort) = run.error(1) else { panic!("{:?}", run.error(1)) };
    let bytes = abort.evidence.as_ref().expect("evidence").encode();
    assert_eq!(
        evidence::verify(&committee().roster, &bytes),
        Ok((adversary(), abort.fault.clone()))
    );
    bytes
}

fn evidences() -> Seeds {
    let mut out = Seeds::new();
    for (purpose, base) in PURPOSES.into_iter().zip([100, 200]) {
        let lies: [(&str, Lie<'_>); 8] = [
            ("short-round1", &|flight, kind| {
                (kind == Kind::DkgRound1).then(|| body(flight)[1..].to_vec())
            }),
            ("short-round2", &|flight, kind| {
                (kind == Kind::DkgRound2).then(|| body(flight)[1..].to_vec())
            }),
            ("short-round3", &|flight, kind| {
                (kind == Kind::DkgRound3).then(|| body(flight)[1..].to_vec())
            }),
            ("other-opening", &|flight, kind| {
                // The nonce that follows the polynomial, the receiving key and the chain code
                // contribution.
                let at = 32 + 2 * point_bytes(purpose) + 64;
                (kind == Kind::DkgRound2).then(|| flipped(body(flight), at))
            }),
            ("other-transcript", &|flight, kind| {
                (kind == Kind::DkgRound3).then(|| flipped(body(flight), 33))
            }),
            ("bad-certificate", &|flight, kind| {
                (kind == Kind::DkgRound3).then(|| flipped(body(flight), 33 + 32 + 8))
            }),
            ("two-openings", &|flight, kind| {
                (kind == Kind::DkgRound1 && flight.to == node(2)).then(|| flipped(body(flight), 64))
            }),
            ("echo-without-originals", &|flight, kind| match kind {
                Kind::DkgRound2 => Some(flipped(body(flight), 0)),
                Kind::DkgOriginals => Some(body(flight)[..32].to_vec()),
                _ => None,
            }),
        ];
        for ((name, lie), number) in lies.into_iter().zip(0..) {
            let run = with_a_lie(purpose, base + number, lie);
            let bytes = evidence_of(&run);
            out.insert(format!("{}-{name}", purpose.as_str()), bytes);
        }
        let run = bad_share(purpose, base + 50);
        let bytes = evidence_of(&run);
        out.insert(format!("{}-complaint", purpose.as_str()), bytes);

        let (key, signing, (request, attempt)) = (Key::of(purpose), Signing::of(purpose), SIGNED);
        let wrong = committee().reseal(&signing.share, |_, body| *body = flipped(body.clone(), 16));
        let abort = wire::convict(&committee().roster, &signing.package, request, attempt, &wrong)
            .expect("a fault");
        out.insert(
            format!("{}-wrong-share", purpose.as_str()),
            abort.evidence.expect("evidence").encode(),
        );
        let short =
            committee().reseal(&signing.commitments[1], |_, body| body.truncate(body.len() - 1));
        let short = forge::sign(&short, None).expect("member 3's");
        let Err(Error::Aborted(abort)) =
            wire::open_commitment(&committee().roster, key.public(), &short)
        else {
            panic!("a short commitment opens")
        };
        out.insert(
            format!("{}-short-commitment", purpose.as_str()),
            abort.evidence.expect("evidence").encode(),
        );
    }
    out
}

const fn point_bytes(purpose: Purpose) -> usize {
    match purpose {
        Purpose::Ed25519 => Ed25519::POINT_BYTES,
        Purpose::Bip340 | Purpose::Ecdsa | Purpose::EcdsaRaw => Secp256k1::POINT_BYTES,
    }
}

/// Member 3 encrypts a wrong share for member 1.
fn bad_share(purpose: Purpose, seed: u64) -> Simulator {
    with_a_lie(purpose, seed, &|flight, kind| {
        let body = body(flight);
        let at = body.len().checked_sub(3 * 32)? + 16;
        (kind == Kind::DkgRound2).then(|| flipped(body, at))
    })
}

fn peer_message() -> Seeds {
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

fn key_package() -> Seeds {
    let mut out = seeds([
        ("point-ed25519", Point::<Ed25519>::generator().encode().as_slice().to_vec()),
        ("point-ristretto255", Point::<Ristretto255>::generator().encode().as_slice().to_vec()),
        ("point-secp256k1", Point::<Secp256k1>::generator().encode().as_slice().to_vec()),
    ]);
    for purpose in PURPOSES {
        let (key, signing, scheme) = (Key::of(purpose), Signing::of(purpose), purpose.as_str());
        let commitment = signing
            .package
            .commitment(quorate_fuzz::committee::index(ADVERSARY))
            .expect("a signer")
            .encode();
        assert!(Commitment::decode(purpose, &commitment).is_ok());
        let share = Envelope::open(&committee().roster, &signing.share)
            .expect("a genuine share")
            .body()
            .to_vec();
        assert!(SignatureShare::decode(purpose, &share).is_ok());
        out.insert(format!("{scheme}-package"), key.public().encode());
        out.insert(format!("{scheme}-key-share"), key.share(1).dangerous_to_bytes().to_vec());
        out.insert(format!("{scheme}-pending"), key.stored[1].bytes.clone());
        out.insert(format!("{scheme}-certificate"), key.certificate().encode());
        out.insert(format!("{scheme}-commitment"), commitment);
        out.insert(format!("{scheme}-signature-share"), share);
    }
    out
}

/// Scripts that start with `choice`, and in which the adversary flips one bit of its message in one
/// of the first `rounds` rounds.
fn lies(choice: &[u8], rounds: usize) -> Seeds {
    let next_round: &[u8] = &[2, 0];
    let flip =
        |to_one: u8, from_end: u8, at: u8| vec![8, 0, to_one, 1 | from_end << 5, 0, 0, at, 1];
    let lies = [
        // From round 2 on a message starts with the echo of the round before.
        ("start", flip(0, 0, 1)),
        ("middle", flip(0, 0, 70)),
        ("end", flip(0, 1, 16)),
        ("before-end", flip(0, 1, 48)),
        ("for-one", flip(1, 0, 40)),
        ("echo-and-originals", [&flip(0, 0, 1), next_round, &flip(0, 1, 16)].concat()),
    ];
    let mut out = Seeds::new();
    for round in 1..=rounds {
        for (name, lie) in &lies {
            let script = [choice, &next_round.repeat(round - 1), lie].concat();
            out.insert(format!("lie-in-round{round}-{name}"), script);
        }
    }
    out
}

/// Scripts: the scheme, then decisions as the target reads them.
fn dkg_session() -> Seeds {
    let mut out = seeds([
        ("ed25519-plain", vec![0]),
        ("bip340-plain", vec![1]),
        ("reordered", vec![0, 0, 5, 0, 3, 0, 7, 0, 2, 0, 1, 0, 9, 0, 4, 0, 3, 0, 8]),
        ("repeated", vec![1, 3, 0, 3, 1, 3, 2, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 0, 0, 3, 2]),
        ("lost", vec![0, 4, 2]),
        ("late", vec![0, 0, 0, 7, 0, 200, 0, 0]),
        (
            "changed-on-the-way",
            vec![0, 5, 0, 0, 0, 60, 1, 5, 1, 2, 9, 0, 0, 6, 0, 0, 1, 4, 1, 2, 3, 4],
        ),
        ("invented", vec![0, 9, 0, 0, 1, 0, 1, 1, 3, 1, 2, 3, 9, 0, 1, 0, 0, 1, 1, 2, 9, 9]),
    ]);
    out.extend(lies(&[0], 3));
    out
}

fn ecdsa_fused() -> Seeds {
    let mut out = lies(&[], 3);
    // There is one receiver, and no exchange of originals.
    out.retain(|name, _| name.ends_with("-start") || name.ends_with("-end"));
    out.insert("plain".to_owned(), vec![0]);
    out.insert("reordered".to_owned(), vec![0, 1, 0, 2, 0, 3, 0, 3, 0, 2]);
    out
}

/// Seeds: a selector for message kind and signer count, then the body.
fn ecdsa_message() -> Seeds {
    let kinds = [
        Kind::EcdsaCommit,
        Kind::EcdsaExtend,
        Kind::EcdsaMultiply,
        Kind::EcdsaOpen,
        Kind::EcdsaRespond,
        Kind::EcdsaExplain,
    ];
    let mut out = Seeds::new();
    for (three, flag) in [(false, 0), (true, 0x80)] {
        let trial = Trial::of(three);
        for (kind, number) in kinds.into_iter().zip(0_u8..) {
            let roster = &trial.signers.committee.roster;
            let genuine = Envelope::open(roster, trial.genuine(kind)).expect("genuine");
            let seed = [&[flag | number], genuine.body()].concat();
            let of = if three { "three" } else { "two" };
            if kind == Kind::EcdsaRespond {
                out.insert(format!("other-response-of-{of}"), flipped(seed.clone(), 9));
            }
            out.insert(format!("{kind}-of-{of}").replace('/', "-"), seed);
        }
    }
    out
}

/// One decision for each message; a change of a message takes the bytes after its decision.
fn ecdsa_session() -> Seeds {
    let pass = |count: usize| vec![0; count];
    let flip = [4, 0, 0, 0, 40, 1];
    let flip_response = [4, 0, 0, 0, 31, 1];
    let script =
        |three: u8, before: usize, then: &[u8]| [&[three], &pass(before)[..], then].concat();
    seeds([
        ("two", vec![0]),
        ("three", vec![1]),
        ("lost", script(0, 2, &[1])),
        ("repeated", script(1, 0, &[2; 18])),
        ("changed-on-the-way", script(0, 0, &[3, 0, 0, 90, 1].repeat(6))),
        ("lie-in-the-commitment", script(0, 2, &flip)),
        ("lie-in-the-extension", script(0, 3, &flip)),
        ("lie-in-the-multiplication", script(0, 5, &flip)),
        ("lie-in-the-opening", script(0, 6 + 1, &flip)),
        ("lie-in-the-response", script(0, 6 + 4 + 2 + 1, &flip_response)),
        ("lie-among-three", script(1, 18 + 9 + 3 + 2, &flip_response)),
    ])
}

/// A key, a signature and a message, or a script: key, its encoding, nonce, its small-order
/// component, its encoding, message, response.
fn ed25519_verify() -> Seeds {
    let (identity, message) = (committee().identity(1), [7; 32]);
    let signed = [&identity.public().as_bytes()[..], &identity.sign(&message), &message].concat();
    seeds([
        ("valid", [&[0], &signed[..]].concat()),
        ("valid-with-table", [&[1], &signed[..]].concat()),
        ("constructed", vec![2, 0, 0, 1, 9, 0, 0, 2, b'h', b'i']),
        ("mixed-order-key", vec![2, 4, 0, 1, 9, 0, 0, 1, 1]),
        ("mixed-order-nonce", vec![2, 1, 0, 1, 9, 3, 0, 1, 1]),
        ("small-order-key", vec![2, 8, 0, 1, 9]),
        ("small-order-nonce", vec![2, 0, 0, 0]),
        ("non-canonical-key", vec![2, 8, 2, 1, 9]),
        ("non-canonical-nonce", vec![2, 0, 0, 0, 0, 2]),
        ("response-plus-order", vec![2, 0, 0, 1, 9, 0, 0, 0, 1]),
    ])
}

fn pair_setup() -> Seeds {
    let mut out = lies(&[], 5);
    // There is one receiver, and runs are slow.
    out.retain(|name, _| name.ends_with("-middle") || name.ends_with("-before-end"));
    out.insert("plain".to_owned(), vec![0]);
    out
}

fn pair_record() -> Seeds {
    let trial = Trial::of(false);
    let record = trial.signers.pair(&trial.victim(), &trial.adversary());
    let genuine = record.dangerous_to_bytes().to_vec();
    // The name follows the version, the peer and the generation.
    seeds([
        ("other-name", flipped(genuine.clone(), 1 + 32 + 4)),
        ("other-seed", flipped(genuine.clone(), genuine.len() - 1)),
        ("genuine", genuine),
    ])
}

/// A backup file for each curve, and scripts: the offset of a change (two bytes), the new bytes,
/// and the number of bytes removed.
fn backup_file() -> Seeds {
    let mut out =
        seeds([("changed-here", vec![1, 200, 1, b'x', 1]), ("cut", vec![0, 100, 0, 255])]);
    for purpose in PURPOSES {
        let file = backups::genuine(purpose);
        let verified = file.verify(backups::cluster()).expect("a genuine file");
        let opened = verified.open(backups::recovery());
        assert!(opened.is_ok(), "the file opens");
        let scheme = purpose.as_str();
        out.insert(format!("{scheme}-file"), file.render().into_bytes());
        let history = backups::history(purpose);
        let again = quorate_signer_node::fuzzing::history(&history, &backups::maker());
        assert_eq!(again.as_ref(), Some(&history));
        out.insert(format!("{scheme}-history"), history);
        let share = Key::of(purpose).share(ADVERSARY);
        let recovery = backups::recovery().public();
        let share = quorate_core::backup::create(share, &recovery, &mut rng(800));
        out.insert(format!("{scheme}-share"), share.expect("a recovery key").encode());
    }
    let params = Params::new(2, 3).expect("parameters");
    let parts = quorate_core::backup::split(backups::recovery(), params, &mut rng(801));
    let part = parts.first().expect("a part");
    let words = words::print(part).join(" ");
    out.insert("part".to_owned(), part.dangerous_to_bytes().to_vec());
    out.insert("words".to_owned(), words.into_bytes());
    out
}

/// Encrypted shares, and scripts that select and mutate one.
fn export_gift() -> Seeds {
    let mut out = seeds([
        ("changed-key", vec![0, 1, 0, 0, 5, 1]),
        ("changed-index", vec![1, 0, 0, 0, 66, 3]),
        ("changed-share", vec![1, 2, 0, 0, 120, 1]),
        ("short", vec![0, 0, 2, 1]),
    ]);
    for purpose in PURPOSES {
        for number in 1..=3 {
            let name = format!("{}-{number}", purpose.as_str());
            out.insert(name, gift(purpose, number).to_vec());
        }
    }
    out
}

/// Encoded reshare data, and scripts: the scheme, then the events at a node or the parts of a
/// lineage.
fn reshare_certificate() -> Seeds {
    let mut out = seeds([
        ("climb", vec![0, 0, 0, 2, 0, 0, 0, 2, 1, 0, 1, 0, 3, 0, 2]),
        ("leap", vec![1, 2, 2, 0, 3, 0, 1, 0, 3, 3, 1, 0, 0]),
        ("composed", vec![0, 1, 2, 0, 2, 1, 1, 1, 2, 0, 1, 3, 0]),
        ("composed-twice", vec![1, 1, 1, 1, 2, 0, 0, 2, 0, 0, 0, 1, 1]),
    ]);
    for purpose in PURPOSES {
        let (tree, scheme) = (Tree::of(purpose), purpose.as_str());
        let me = sharings::nodes().node(2);
        let mut lineage = Lineage::new(tree.base.clone(), true);
        for (number, certificate) in tree.certificates.iter().enumerate() {
            let request = certificate.request();
            assert_eq!(Request::decode(&request.encode()).as_ref(), Ok(request));
            out.insert(format!("{scheme}-request{number}"), request.encode());
            out.insert(format!("{scheme}-certificate{number}"), certificate.encode());
        }
        // Advance through the lower attempt, switch to the higher one, then sign an attempt that is
        // never certified.
        for at in [0, 1, 3] {
            let learned = lineage.learn(tree.certificates[at].clone(), &me);
            assert!(learned.is_ok(), "{learned:?}");
            out.insert(format!("{scheme}-lineage{at}"), lineage.encode());
        }
        for (number, prepared) in tree.prepared.iter().enumerate() {
            assert!(Prepared::dangerous_from_bytes(prepared).is_ok());
            out.insert(format!("{scheme}-prepared{number}"), prepared.clone());
        }
    }
    out
}

/// Scripts: scheme and reshare parameters, then decisions as the target reads them.
fn reshare_session() -> Seeds {
    let mut out = seeds([
        ("refresh", vec![0]),
        ("newcomer", vec![3]),
        ("leaver", vec![4]),
        ("higher-threshold", vec![7]),
        ("reordered", vec![0, 0, 5, 0, 3, 0, 7, 0, 2, 0, 1, 0, 9, 0, 4]),
        ("repeated", vec![2, 3, 0, 3, 1, 3, 2, 0, 0, 3, 0, 0, 0, 3, 2]),
        ("lost", vec![0, 4, 2]),
        ("late", vec![1, 0, 0, 7, 0, 200, 0, 0]),
        ("invented", vec![0, 9, 0, 0, 1, 0, 1, 1, 3, 1, 2, 3, 9, 0, 1, 0, 0, 1, 1, 2, 9, 9]),
    ]);
    out.extend(lies(&[0], 3));
    out
}

/// Scripts: scheme, tree or none, message, then decisions as the target reads them.
fn frost_session() -> Seeds {
    seeds([
        ("ed25519-plain", vec![0, 0, 2, b'h', b'i', 0, 0, 0, 1, 2, 0, 0, 2, 1, 0]),
        ("bip340-plain", vec![1, 0, 2, b'h', b'i', 0, 0, 0, 1, 2, 0, 0, 2, 1, 0]),
        ("bip340-tree", vec![1, 1, 0, 0, 1, 0, 2, 2, 1, 0, 2, 2, 0]),
        ("silent", vec![0, 0, 0, 0, 0, 0, 2, 6, 0, 0, 1, 2, 1, 0, 2, 0, 0]),
        ("silent-with-a-full-buffer", [vec![0; 3 + 2 * 16], vec![6, 0]].concat()),
        ("lie", vec![0, 0, 0, 0, 1, 0, 2, 8, 0, 0, 0, 0, 4, 1, 0, 0]),
        ("lie-of-another-length", vec![1, 0, 0, 0, 1, 0, 2, 8, 0, 0, 2, 1, 8, 0, 0, 4, 32]),
        ("repeated", vec![0, 0, 0, 0, 0, 0, 1, 4, 0, 0, 2, 0, 0, 5, 0, 0, 5, 0, 0]),
        (
            "changed-on-the-way",
            vec![1, 0, 0, 0, 0, 0, 1, 2, 0, 0, 7, 0, 0, 0, 0, 200, 1, 0, 0, 0, 190, 4],
        ),
        ("foreign-share", vec![0, 0, 0, 0, 0, 0, 1, 9, 0, 3, 4, 9, 0, 0, 3]),
    ])
}

/// Scripts: decisions as the target reads them; the lowest bit selects the endpoint.
fn tunnel() -> Seeds {
    seeds([
        ("plain", vec![]),
        ("talk", vec![5, 3, b'o', b'n', b'e', 1, 0, 1, 4, 3, b't', b'w', b'o', 5, 0, 0, 1]),
        ("cut", vec![7, 100, 1, 1, 6, 200, 0, 0, 1]),
        ("changed", vec![9, 0, 0, 9, 1, 1, 0, 1]),
        ("dropped", vec![1, 10, 5, 2, 9, 9, 0]),
        ("repeated", vec![1, 12, 0, 0]),
        ("reordered", vec![1, 0, 5, 1, 7, 5, 1, 8, 15, 1, 1, 1]),
        ("closed", vec![1, 0, 1, 4, 1, 9, 16, 0, 0, 1]),
    ])
}

fn vouchers() -> Seeds {
    let voucher = |parts| Voucher {
        intent: [1; 32],
        node_id: [2; 32],
        key_id: [3; 32],
        sharing: (4, 5),
        given_ms: 1_700_000_000_000,
        parts,
        signature: [6; 64],
    };
    let half = Part::of(Amount::from_u64(7), 2);
    let two = vec![([7; 32], half), ([8; 32], Part::ENDLESS)];
    let waiver = Waiver {
        intent: [1; 32],
        node_id: [2; 32],
        key_id: [3; 32],
        sharing: (4, 5),
        signature: [6; 64],
    };
    seeds([
        ("nothing", voucher(Vec::new()).encode()),
        ("two-parts", voucher(two).encode()),
        ("waiver", waiver.encode()),
    ])
}

fn is_record(bytes: &[u8]) -> bool {
    let mut decoders = RECORDS.iter();
    decoders.any(|(_, recode)| recode(bytes).as_deref() == Some(bytes))
}

fn store_record(folder: &Path) -> Seeds {
    let path = folder.join("seeds/data-key");
    if fs::read(&path).is_ok_and(|bytes| Vault::unlock(&secret(), owner(), &bytes).is_err()) {
        let (_, wrapped) =
            Vault::create(&secret(), owner(), Effort::new(8, 1)).expect("a data key");
        fs::write(&path, wrapped).expect("the data key");
    }
    let statement =
        fs::read(folder.join("corpus/statement/freeze-signed")).expect("a seed of another target");
    let document =
        fs::read(folder.join("corpus/policy_document/full")).expect("a seed of another target");
    let record = |write: &dyn Fn(&mut Writer)| {
        let mut out = Writer::default();
        write(&mut out);
        out.finish()
    };
    let order = |out: &mut Writer| {
        out.var(b"treasury")
            .bytes(&[1; 32])
            .u32(0)
            .var(b"ed25519")
            .u16(2)
            .u32(1)
            .var(&[0, 1])
            .u8(0);
    };
    let debit = |to: &[u8], asset: &Asset| {
        record(&|out| {
            out.var(b"hot")
                .var(Chain::SolanaDevnet.to_string().as_bytes())
                .var(to)
                .var(asset.to_string().as_bytes());
            out.bytes(&[0; 31]).u8(9);
        })
    };
    let mint = Asset::SplMint([8; 32]);
    let to = quorate_policy::chain::Address::from_bytes([4; 32]).to_string();
    let out = seeds([
        (
            "ceremony-stored",
            record(&|out| {
                out.u8(1);
                order(out);
                out.var(b"part").bytes(&[2; 32]);
            }),
        ),
        (
            "ceremony-active",
            record(&|out| {
                out.u8(2);
                order(out);
                out.bytes(&[3; 32]).bytes(&[2; 32]);
            }),
        ),
        (
            "clock-mark",
            record(&|out| {
                out.u64(1_700_000_000_000).u64(1_699_999_999_000).u64(5_000).bytes(&[6; 16]);
            }),
        ),
        (
            "head-empty",
            // 80 bytes for each table, however many the store has.
            (1..64)
                .map(|tables| vec![0; tables * 80 + 4])
                .find(|head| is_record(head))
                .unwrap_or_default(),
        ),
        (
            "intent-announced",
            record(&|out| {
                out.u8(1).bytes(&[1; 32]).u64(1).u64(2).u64(3).bytes(&[4; 32]);
            }),
        ),
        (
            "intent-withdrawn",
            record(&|out| {
                out.u8(2).bytes(&[1; 32]);
            }),
        ),
        (
            "ledger-booked",
            record(&|out| {
                out.u8(1).bytes(&[1; 32]).u32(0).var(&[2; 32]);
                out.u64(3).u64(4).bytes(&[5; 32]);
                out.u32(1).var(&[6; 32]).bytes(&[1; 32]).u32(3);
                out.var(&debit(to.as_bytes(), &Asset::Native))
                    .var(&debit(to.as_bytes(), &mint))
                    .var(&debit(b"", &Asset::Native));
                out.u16(2).u32(1).var(&record(&|out| {
                    out.var(b"wallet/hot/native").u64(3_600_000).u8(0);
                    out.bytes(&[0; 31]).u8(9);
                }));
                out.var(&record(&|out| {
                    out.bytes(&[7; 32]).u32(0).u32(0);
                    out.u32(2).var(&[8; 32]).var(&[9; 32]);
                }));
            }),
        ),
        (
            "ledger-waived",
            record(&|out| {
                out.u8(2).bytes(&[1; 32]).u64(3);
            }),
        ),
        (
            "ledger-given-back",
            record(&|out| {
                out.u8(3).bytes(&[1; 32]).u32(1);
            }),
        ),
        (
            "order",
            record(&|out| {
                out.u64(1).u64(2).u32(1).var(&statement).var(&FreezeState::new().encode());
            }),
        ),
        ("note-keep", [&[6, 1][..], &[7; 32], &[0; 7], &[3]].concat()),
        ("note-kept", [&[6, 2][..], &[7; 16], &[0; 7], &[2], &[8; 64]].concat()),
        (
            "peer-message",
            record(&|out| {
                out.u8(1).bytes(&[1; 32]).u32(0).var(b"envelope");
            }),
        ),
        (
            "sharing-known",
            record(&|out| {
                out.u8(1).bytes(&[1; 32]).var(b"hot").bytes(&[2; 32]);
                out.var(b"part").u32(1).var(b"part").u64(3).bytes(&[4; 32]);
            }),
        ),
        (
            "sharing-prepared",
            record(&|out| {
                out.u8(2).bytes(&[1; 32]).u32(1).u32(0).bytes(&[2; 32]);
                out.bytes(&[3; 32]).u8(1).var(b"part").bytes(&[4; 32]).bytes(&[5; 32]);
            }),
        ),
        (
            "sharing-active",
            record(&|out| {
                out.u8(3).bytes(&[1; 32]).u32(1).u32(0).u64(3);
                out.bytes(&[4; 32]).bytes(&[5; 32]);
            }),
        ),
        (
            "sharing-retired",
            record(&|out| {
                out.u8(4).bytes(&[1; 32]).u64(3).u32(1).var(&statement);
            }),
        ),
        (
            "sharing-blind",
            record(&|out| {
                out.u8(8).bytes(&[0; 32]).u64(3);
            }),
        ),
        (
            "policy",
            record(&|out| {
                out.u64(1).u64(2).var(&document).u32(1).var(&statement);
            }),
        ),
    ]);
    let mut out = out;
    let (key, place, time) = ([1; 32], [0, 0, 0, 1, 0, 0, 0, 0], 3_u64.to_be_bytes());
    let text = record(&|out| {
        out.var(b"text");
    });
    let fields: [(&str, &[&[u8]]); 13] = [
        ("check", &[&key, &key, &key, &[0; 4], &text, &text]),
        ("pair-active", &[&[2], &key, &[0; 4], &key, &key]),
        ("pair-poisoned", &[&[4], &key, &[0; 4], &key, &time, &text]),
        ("pair-prepared", &[&[1], &key, &[0; 4], &key, &key, &[0; 4]]),
        ("pair-rekeying", &[&[3], &key, &[0; 4]]),
        ("sharing-confirmed", &[&[6], &key, &key, &time]),
        ("sharing-conflict", &[&[10], &key, &time, &text, &text]),
        ("sharing-exported", &[&[9], &key, &key, &time, &[0; 4]]),
        ("sharing-inherited", &[&[12], &key, &place, &text]),
        ("sharing-joined", &[&[11], &key, &place, &time]),
        ("sharing-late", &[&[14], &[0; 32], &time]),
        ("sharing-noted", &[&[7], &key, &place, &key]),
        ("sharing-restored", &[&[5], &key, &place, &time]),
    ];
    out.extend(fields.map(|(name, fields)| (name.to_owned(), fields.concat())));
    let stale = out.iter().filter(|(_, bytes)| !is_record(bytes));
    let stale: Vec<_> = stale.map(|(name, _)| name).collect();
    assert!(stale.is_empty(), "{stale:?} do not decode; update them");
    out.insert("data-key".to_owned(), fs::read(&path).expect("the data key"));
    out
}

fn wire_messages() -> Seeds {
    let id = |byte: u8| vec![byte; 32].into();
    let node = |body| v1::NodeFrame { version: 1, call_id: 7, body: Some(body) }.encode_to_vec();
    let coordinator =
        |body| v1::CoordinatorFrame { version: 1, call_id: 7, body: Some(body) }.encode_to_vec();
    let failure = v1::Failure {
        code: v1::FailureCode::Limit.into(),
        message: "no room".to_owned(),
        hint: "wait".to_owned(),
        reasons: vec!["one".to_owned(), "two".to_owned()],
        culprits: vec![1, 3],
        ..Default::default()
    };
    let tunnel = v1::Tunnel {
        from: id(1),
        to: id(2),
        connection: vec![3; 16].into(),
        seq: 4,
        data: vec![5; 40].into(),
        reset: false,
    };
    let key = v1::KeyState {
        key_id: id(1),
        name: "hot".to_owned(),
        scheme: "ed25519".to_owned(),
        state: "active".to_owned(),
        threshold: 2,
        ..Default::default()
    };
    let status = v1::NodeStatus {
        index: 1,
        clock_ms: 2,
        keys: vec![key],
        software: "quorate".to_owned(),
        ..Default::default()
    };
    let request = v1::RequestStatus {
        request_id: id(1),
        state: v1::RequestState::Released.into(),
        wallet: "hot".to_owned(),
        signature: vec![2; 64].into(),
        failure: Some(failure.clone()),
        intent_lines: vec!["send 1".to_owned()],
        signers: vec![1, 2],
        ..Default::default()
    };
    let receipt =
        Receipt { intent: [1; 32], node_id: [2; 32], first_seen_ms: 3, signature: [4; 64] };
    seeds([
        (
            "node-hello",
            node(node_frame::Body::Hello(v1::Hello {
                cluster_id: "c".to_owned(),
                node_id: id(1),
                index: 1,
                boot_id: vec![2; 16].into(),
                software: "quorate".to_owned(),
                ..Default::default()
            })),
        ),
        (
            "node-proof",
            node(node_frame::Body::HelloProof(v1::HelloProof { signature: vec![1; 64].into() })),
        ),
        ("node-tunnel", node(node_frame::Body::Tunnel(tunnel.clone()))),
        (
            "node-receipt",
            node(node_frame::Body::Receipt(v1::Receipt {
                signed_receipt: receipt.encode().into(),
                ..Default::default()
            })),
        ),
        (
            "node-commitments",
            node(node_frame::Body::Commitments(v1::Commitments {
                key_id: id(1),
                epoch: 0,
                boot_id: vec![2; 16].into(),
                envelopes: vec![vec![3; 20].into()],
                ..Default::default()
            })),
        ),
        (
            "node-share",
            node(node_frame::Body::Share(v1::Share {
                envelope: vec![1; 20].into(),
                next_commitments: vec![vec![2; 20].into()],
            })),
        ),
        (
            "node-progress",
            node(node_frame::Body::DkgProgress(v1::DkgProgress {
                request_id: id(1),
                stage: "active".to_owned(),
                key_id: id(2),
                ..Default::default()
            })),
        ),
        ("node-status", node(node_frame::Body::Status(status))),
        ("node-failure", node(node_frame::Body::Failure(failure.clone()))),
        (
            "coordinator-challenge",
            coordinator(coordinator_frame::Body::Challenge(v1::Challenge {
                nonce: id(1),
                ..Default::default()
            })),
        ),
        ("coordinator-tunnel", coordinator(coordinator_frame::Body::Tunnel(tunnel))),
        (
            "coordinator-announce",
            coordinator(coordinator_frame::Body::Announce(v1::Announce {
                signed_intent: vec![1; 30].into(),
                ..Default::default()
            })),
        ),
        (
            "coordinator-prepare",
            coordinator(coordinator_frame::Body::Prepare(v1::Prepare {
                key_id: id(1),
                epoch: 0,
                count: 8,
                ..Default::default()
            })),
        ),
        (
            "coordinator-sign",
            coordinator(coordinator_frame::Body::Sign(v1::Sign {
                signed_intent: vec![1; 9].into(),
                approvals: vec![vec![2; 9].into()],
                receipts: vec![receipt.encode().into()],
                epoch: 0,
                attempt: 1,
                commitments: vec![vec![3; 9].into()],
                task: 0,
                ..Default::default()
            })),
        ),
        (
            "coordinator-start-dkg",
            coordinator(coordinator_frame::Body::StartDkg(v1::StartDkg {
                name: "hot".to_owned(),
                scheme: "bip340".to_owned(),
                threshold: 2,
                request_id: id(1),
                attempt: 0,
                deadline_ms: 9,
                nodes: vec![1, 2],
                import: None,
            })),
        ),
        (
            "coordinator-policy",
            coordinator(coordinator_frame::Body::InstallPolicy(v1::InstallPolicy {
                document: vec![b'x'; 9].into(),
                signatures: vec![vec![1; 9].into()],
            })),
        ),
        (
            "coordinator-withdraw",
            coordinator(coordinator_frame::Body::Withdraw(v1::Withdraw {
                intent_digest: id(1),
                reason: "late".to_owned(),
            })),
        ),
        ("failure", failure.encode_to_vec()),
        ("receipt", receipt.encode()),
        (
            "request-list",
            v1::RequestList { requests: vec![request], ..Default::default() }.encode_to_vec(),
        ),
        (
            "approve",
            v1::ApproveRequest { request_id: id(1), signed_statement: vec![2; 9].into() }
                .encode_to_vec(),
        ),
    ])
}
