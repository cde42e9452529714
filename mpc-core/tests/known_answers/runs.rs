//! The seeded runs, rendered as known-answer files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_core::dkg::{self, Setup};
use quorate_core::ecdsa::{Payload, blame};
use quorate_core::envelope::{Envelope, Kind, Recipient};
use quorate_core::group::{Ed25519, Group, Point, Scalar, Secp256k1};
use quorate_core::hd::DerivationPath;
use quorate_core::id::{Attempt, NodeId, Params, Purpose, RequestId};
use quorate_core::identity::ExchangeKey;
use quorate_core::import::{Announcement, Dealer};
use quorate_core::roster::Roster;
use quorate_core::secret::SecretBytes;
use quorate_core::session::Session;
use quorate_core::testing::{
    Committee, Flight, Signers, Simulator, Stage, TIMEOUT_MS, rng, unhedged,
};
use quorate_core::{Abort, Error, transcript};

use crate::reshare::batch::{all_batching, begin, run};
use crate::reshare::world::World;

/// Longer messages are recorded as their SHA-256. Base OT messages are shorter.
const LONGEST: usize = 9000;

/// The files: name and text.
pub(super) fn all() -> [(&'static str, String); 9] {
    let schnorr = [Purpose::Ed25519, Purpose::Bip340];
    let all = [Purpose::Ed25519, Purpose::Bip340, Purpose::Ecdsa];
    let imports = [import::<Ed25519>(Purpose::Ed25519), import::<Secp256k1>(Purpose::Bip340)];
    [
        ("dkg", all.map(generate).join("\n")),
        ("import", imports.join("\n")),
        ("reshare", all.map(|purpose| reshare(purpose, false)).join("\n")),
        ("possession", schnorr.map(|purpose| reshare(purpose, true)).join("\n")),
        ("batch", batch()),
        ("backup", schnorr.map(back_up).join("\n")),
        ("complaint", cheat(|body| body.len() - 96)),
        ("echo", cheat(|_| 0)),
        ("blame", [2, 3].map(explain).join("\n")),
    ]
}

/// One block of a file.
struct Block {
    text: String,
    /// Everybody who signs messages.
    senders: Roster,
    written: BTreeSet<String>,
}

impl Block {
    fn new(purpose: Purpose, roster: &Roster) -> Self {
        let mut block = Self {
            text: format!("purpose = {purpose}\n"),
            senders: roster.clone(),
            written: BTreeSet::new(),
        };
        let members = roster.by_index().map(|(_, node)| roster.get(&node).unwrap());
        let keys = members.flat_map(|member| [*member.identity.as_bytes(), member.exchange]);
        block.value("roster", &keys.flatten().collect::<Vec<_>>());
        block
    }

    /// A broadcast is delivered once per receiver but recorded once.
    fn value(&mut self, name: &str, bytes: &[u8]) {
        let line = format!("{name} = {}\n", hex::encode(bytes));
        if self.written.insert(line.clone()) {
            self.text.push_str(&line);
        }
    }

    fn message(&mut self, bytes: &[u8]) {
        let header = *Envelope::open(&self.senders, bytes).unwrap().header();
        let number = |node| self.senders.index(&node).unwrap().get();
        let mut name = format!("{} from {}", header.kind, number(header.from));
        if let Recipient::One(to) = header.to {
            name = format!("{name} to {}", number(to));
        }
        if bytes.len() > LONGEST {
            self.value(&format!("{name} sha256"), &transcript::body_digest(bytes));
        } else {
            self.value(&name, bytes);
        }
    }

    fn pass(&mut self, flight: Flight) -> Vec<Flight> {
        self.message(&flight.bytes);
        vec![flight]
    }

    fn writes<S: Session>(&mut self, stage: &Stage<S>, node: NodeId) {
        for stored in &stage.stores[&node] {
            self.value(&format!("stored {:?}", stored.kind), &stored.bytes);
        }
    }

    fn with_blame(mut self, cheat: NodeId, abort: &Abort) -> String {
        self.value("cheat", cheat.as_bytes());
        self.value("evidence", &abort.evidence.as_ref().unwrap().encode());
        self.text
    }
}

/// One pair is enough to cover pair setups.
const fn parties(purpose: Purpose) -> u16 {
    if purpose.needs_pairs() { 2 } else { 3 }
}

fn generate(purpose: Purpose) -> String {
    let mut run = Simulator::start(purpose, 2, parties(purpose), 1);
    let mut block = Block::new(purpose, &run.committee.roster);
    run.run_with(|_, flight| block.pass(flight));
    block.writes(&run, run.committee.node(1));
    block.value("share", &run.output(1).share.dangerous_to_bytes());
    block.text
}

/// Node 4 deals the number 40 to the other three.
fn import<G: Group>(purpose: Purpose) -> String {
    let all = Committee::new(4, 2);
    let member = |index| all.roster.get(&all.node(index)).unwrap().to_owned();
    let roster = Roster::new((1..=3).map(member)).unwrap();
    let mut block = Block::new(purpose, &roster);
    block.senders = all.roster.clone();
    let secret = Scalar::<G>::from_u64(40);
    let announced = || Announcement {
        dealer: all.identity(4).public(),
        public_key: Point::mul_base(&secret).encode().as_slice().to_vec(),
        chain_code: [9; 32],
    };
    block.value("dealer", announced().dealer.as_bytes());
    let setup = |index| Setup {
        roster: roster.clone(),
        me: all.node(index),
        purpose,
        params: Params::new(2, 3).unwrap(),
        request_id: RequestId::from_bytes([6; 32]),
        attempt: Attempt(1),
        pairs: BTreeMap::new(),
    };
    let (key, rng) = (|index| Arc::clone(all.identity(index)), &mut rng(3));
    let mut dealer = Stage::new(all.roster.nodes());
    let bytes = SecretBytes::take(&mut secret.encode());
    let started = Dealer::start(setup(4), announced(), bytes, key(4), rng, 0, TIMEOUT_MS);
    let (session, step) = started.unwrap();
    dealer.enter(all.node(4), session, step);
    let mut members = Stage::new(all.roster.nodes());
    for at in 1..=3 {
        let started =
            dkg::KeyGeneration::import(setup(at), announced(), key(at), rng, 0, TIMEOUT_MS);
        let (session, step) = started.unwrap();
        members.enter(all.node(at), session, step);
    }
    while let Some(flight) = dealer.network.pop_front().or_else(|| members.network.pop_front()) {
        block.message(&flight.bytes);
        if flight.to == all.node(4) {
            dealer.deliver(flight).unwrap();
        } else {
            members.deliver(flight).unwrap();
        }
    }
    block.writes(&members, all.node(1));
    let output = members.results[&all.node(1)].as_ref().unwrap();
    block.value("share", &output.share.dangerous_to_bytes());
    block.text
}

/// Node 1 only deals, node 2 stays, and the last one is new.
fn reshare(purpose: Purpose, with_proofs: bool) -> String {
    let size = parties(purpose);
    let nodes: Vec<u16> = (1..=size + 1).collect();
    let mut world = World::new(purpose, 2, size, size + 1);
    world.with_proofs = with_proofs;
    let mut block = Block::new(purpose, &world.roster(&nodes));
    let request = world.request(&[1, 2], &nodes[1..], size, 5);
    block.value("request", &request.encode());
    let mut stage = world.start(&request);
    stage.run_with(|flight| block.pass(flight));
    block.writes(&stage, world.id(2));
    world.activate_results(&mut stage);
    block.value("lineage", &world.node(2).lineage.as_ref().unwrap().encode());
    block.text
}

/// The first of three reshares that share their signatures.
fn batch() -> String {
    let mut world = all_batching(Purpose::Ed25519);
    let mut block = Block::new(Purpose::Ed25519, &world.roster(&[1, 2, 3, 4]));
    let (requests, mut stages) = begin(&mut world, 3);
    block.value("request", &requests[0].encode());
    run(&world, &mut stages, |at, flight| match at {
        0 => block.pass(flight),
        _ => vec![flight],
    });
    block.writes(&stages[0], world.id(2));
    world.activate_results(&mut stages[0]);
    block.value("lineage", &world.node(2).lineage.as_ref().unwrap().encode());
    block.text
}

fn back_up(purpose: Purpose) -> String {
    let mut run = Simulator::start(purpose, 2, 3, 1);
    run.run();
    let mut block = Block::new(purpose, &run.committee.roster);
    let (rng, reason, share) = (&mut rng(4), [5; 32], &run.output(1).share);
    let key = ExchangeKey::generate(rng);
    block.value("share", &share.dangerous_to_bytes());
    block.value("recovery key", key.dangerous_to_bytes().as_slice());
    block.value("backup", &unhedged::create_backup(share, &key.public(), rng).unwrap().encode());
    block.value("reason", &reason);
    for index in [1, 2] {
        let gift = unhedged::seal_export(&run.output(index).share, &key.public(), &reason, rng);
        block.value(&format!("export {index}"), &gift.unwrap());
    }
    block.text
}

/// A key generation in which node 3 changes one bit of its second message.
fn cheat(place: fn(&[u8]) -> usize) -> String {
    let mut run = Simulator::start(Purpose::Ed25519, 2, 3, 1);
    let mut block = Block::new(Purpose::Ed25519, &run.committee.roster);
    let cheat = run.committee.node(3);
    let mut heard = BTreeSet::new();
    run.run_with(|committee, mut flight| {
        let header = *Envelope::open(&committee.roster, &flight.bytes).unwrap().header();
        if flight.from == cheat && header.kind == Kind::DkgRound2 {
            flight.bytes = committee.reseal(&flight.bytes, |_, body| {
                let at = place(body);
                body[at] ^= 1;
            });
        }
        // The cheater's own session is unaware of the change and would contradict it.
        let is_kept_back = flight.from == cheat
            && (header.round == 3
                || (header.kind, header.round) == (Kind::DkgOriginals, 2)
                || !heard.insert((header.kind, flight.to)));
        if is_kept_back { Vec::new() } else { block.pass(flight) }
    });
    let Error::Aborted(abort) = run.error(1) else { panic!("{:?}", run.error(1)) };
    block.with_blame(cheat, abort)
}

/// The first signer changes one bit of its response, and all explain theirs.
fn explain(count: u16) -> String {
    let signers = Signers::deal(Purpose::Ecdsa, count, count, 7);
    let (committee, rng) = (&signers.committee, &mut rng(8));
    let (roster, set) = (&committee.roster, committee.roster.nodes().collect());
    let request = signers.request(&set, &DerivationPath::default(), &Payload::Sha256(b"m"));
    let entries = signers.preprocess(&set, 5);
    let name = entries.values().next().unwrap().name();
    let open = |(node, entry)| signers.open(&node, entry, &request, rng).unwrap();
    let (states, openings): (Vec<_>, Vec<_>) = entries.into_iter().map(open).unzip();
    let keys = || set.iter().map(|node| committee.identity_of(node));
    let (mut responses, states): (Vec<_>, Vec<_>) = keys()
        .zip(states)
        .map(|(key, state)| state.respond_accountably(roster, key, &openings).unwrap())
        .unzip();
    responses[0] = committee.reseal(&responses[0], |_, body| body[31] ^= 1);
    let explanations: Vec<_> = keys()
        .zip(states)
        .map(|(key, state)| state.explain_unchecked(roster, key, &openings, &responses, rng))
        .map(Result::unwrap)
        .collect();
    let mut block = Block::new(Purpose::Ecdsa, roster);
    for bytes in openings.iter().chain(&responses).chain(&explanations) {
        block.message(bytes);
    }
    let verdict = blame::blame(roster, &request, &name, &openings, &responses, &explanations);
    block.with_blame(*set.first().unwrap(), &verdict.unwrap().guilty[0])
}
