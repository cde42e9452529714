//! Batch-signed envelopes (specification, 3.3), and a reshare that uses them (9.1.1).

use std::collections::BTreeMap;
use std::sync::OnceLock;

use quorate_core::codec::Writer;
use quorate_core::envelope::{Header, Kind, Recipient, sign_drafts};
use quorate_core::id::{NodeId, Purpose, SessionId};
use quorate_core::identity::IdentityKey;
use quorate_core::reshare::{Certificate, Resharing};
use quorate_core::session::WriteKind;
use quorate_core::testing::{Committee, Stage};
use quorate_core::transcript::{self, Tag};

use crate::committee::{Key, PURPOSES};
use crate::forge;
use crate::sharings::{PairSetups, RESHARE_PARAMS, nodes, request, shares, start};

/// The first byte of a batched envelope.
const VERSION: u8 = 0x81;

/// The messages of a reshare.
pub const RESHARE_ROUNDS: [Kind; 3] =
    [Kind::ReshareRound1, Kind::ReshareRound2, Kind::ReshareRound3];

/// The only messages that may be batched.
pub const KINDS: [Kind; 7] = [
    Kind::ReshareRound1,
    Kind::ReshareRound2,
    Kind::ReshareRound3,
    Kind::FrostCommitment,
    Kind::FrostShare,
    Kind::EcdsaCommit,
    Kind::EcdsaExtend,
];

/// The longest path of a seal.
pub const MAX_DEPTH: usize = 8;

/// Whether the bytes start like a batched envelope.
#[must_use]
pub fn is_batched(bytes: &[u8]) -> bool {
    bytes.first() == Some(&VERSION)
}

fn recipient(header: &Header) -> [u8; 32] {
    match header.to {
        Recipient::Everyone => [0xFF; 32],
        Recipient::One(node) => *node.as_bytes(),
    }
}

/// A batched envelope without its seal.
#[must_use]
pub fn draft(header: &Header, body: &[u8]) -> Vec<u8> {
    let kind = header.kind.as_str().as_bytes();
    let mut out = Writer::default();
    out.u8(VERSION)
        .u8(u8::try_from(kind.len()).expect("a short name"))
        .bytes(kind)
        .bytes(header.session.as_bytes())
        .u8(header.round)
        .bytes(header.from.as_bytes())
        .bytes(&recipient(header))
        .var(body);
    out.finish()
}

/// Seals a message under the root that `path` leads to. It follows the specification and shares no
/// code with `sign_drafts`, so it also signs kinds and depths that the library must reject.
#[must_use]
pub fn seal(identity: &IdentityKey, header: &Header, body: &[u8], path: &[[u8; 32]]) -> Vec<u8> {
    let leaf = transcript::hash(Tag::ENV)
        .u8(VERSION)
        .field(header.kind.as_str())
        .field(header.session)
        .u8(header.round)
        .field(header.from)
        .field(recipient(header))
        .field(transcript::body_digest(body))
        .digest();
    let root = path.iter().fold(leaf, |below, sibling| {
        let hash = transcript::hash(Tag::BATCH_NODE).field(below.min(*sibling));
        hash.field(below.max(*sibling)).digest()
    });
    let signature = identity.sign(&transcript::hash(Tag::BATCH_ROOT).field(root).digest());
    let depth = u8::try_from(path.len()).expect("a short path");
    let draft = draft(header, body);
    [&draft[..], &[depth], path.as_flattened(), &signature].concat()
}

/// Changes a message and signs it again as its sender, in the form that it had.
#[must_use]
pub fn reseal(
    committee: &Committee,
    genuine: &[u8],
    change: impl FnOnce(&mut Header, &mut Vec<u8>),
) -> Vec<u8> {
    if !is_batched(genuine) {
        return committee.reseal(genuine, change);
    }
    let (mut header, body) = forge::parse(genuine).ok().flatten().expect("an envelope");
    let mut body = body.to_vec();
    change(&mut header, &mut body);
    seal(committee.identity_of(&header.from), &header, &body, &[[1; 32]])
}

/// Signs a draft in one batch with `fillers` other messages.
#[must_use]
pub fn sign(identity: &IdentityKey, mut draft: Vec<u8>, fillers: u8) -> Vec<u8> {
    let others = (0..fillers).map(|number| filler(identity.public().node_id(), number.into()));
    sign_drafts(identity, Vec::from_iter(others).iter_mut().chain([&mut draft]));
    draft
}

/// A draft of some other session, to give a tree more than one leaf.
#[must_use]
pub fn filler(from: NodeId, number: u16) -> Vec<u8> {
    let header = Header {
        kind: Kind::ReshareRound1,
        session: SessionId::from_bytes([0; 32]),
        round: 1,
        from,
        to: Recipient::Everyone,
    };
    draft(&header, &number.to_be_bytes())
}

fn is_draft(bytes: &[u8]) -> bool {
    let parsed = forge::parse(bytes).ok().flatten();
    parsed.is_some_and(|(header, body)| draft(&header, body) == bytes)
}

/// Signs the drafts in the network as their senders would, each in one batch with `fillers` other
/// messages.
pub fn sign_pending(run: &mut Stage<Resharing>, fillers: u8) {
    let mut signed = BTreeMap::new();
    for flight in &mut run.network {
        if !is_draft(&flight.bytes) {
            continue;
        }
        let from = flight.from;
        let sign = |draft: &Vec<u8>| {
            let own = sign(nodes().identity_of(&from), draft.clone(), fillers);
            let session = run.sessions.get_mut(&from).expect("a participant");
            session.note_sent(&own);
            own
        };
        let draft = std::mem::take(&mut flight.bytes);
        flight.bytes = signed.entry(draft).or_insert_with_key(sign).clone();
    }
}

/// Signs and delivers messages in order until none is left, and returns them.
pub fn deliver_all(run: &mut Stage<Resharing>, fillers: u8) -> Vec<Vec<u8>> {
    let mut delivered = Vec::new();
    while !run.network.is_empty() {
        sign_pending(run, fillers);
        for flight in std::mem::take(&mut run.network) {
            delivered.push(flight.bytes.clone());
            // A failure is kept in the results of the stage.
            let _ = run.deliver(flight);
        }
    }
    delivered
}

/// An honest reshare in which all four participants batch. Node 1 only deals, node 3 deals and
/// stays, nodes 2 and 4 only receive.
#[derive(Debug)]
pub struct BatchedReshare {
    /// The certificate, of version 2.
    pub certificate: Certificate,
    /// Every broadcast, by kind and sender.
    pub messages: BTreeMap<(Kind, NodeId), Vec<u8>>,
    /// The record that node 2 stored before it voted.
    pub prepared: Vec<u8>,
}

impl BatchedReshare {
    /// The reshare of the key of this purpose.
    pub fn of(purpose: Purpose) -> &'static Self {
        static RESHARES: [OnceLock<BatchedReshare>; 2] = [OnceLock::new(), OnceLock::new()];
        RESHARES[usize::from(purpose != PURPOSES[0])].get_or_init(|| Self::run(purpose))
    }

    fn run(purpose: Purpose) -> Self {
        let request = request(Key::of(purpose).public(), &RESHARE_PARAMS[1], 0);
        let mut run = start(&request, &shares(purpose), &PairSetups::new(), &[1, 2, 3, 4], 6);
        let keyed = |bytes: Vec<u8>| {
            let (header, _) = forge::parse(&bytes).ok().flatten().expect("a message");
            ((header.kind, header.from), bytes)
        };
        let messages = deliver_all(&mut run, 2).into_iter().map(keyed).collect();
        let member = nodes().node(2);
        let mut stored = run.stores[&member].iter();
        let prepared = stored.find(|write| write.kind == WriteKind::Share);
        let output = run.results[&member].as_ref().expect("an honest run");
        Self {
            certificate: output.certificate.clone(),
            messages,
            prepared: prepared.expect("a prepared share").bytes.clone(),
        }
    }

    /// The broadcasts of one round, in the order of their senders.
    #[must_use]
    pub fn round(&self, kind: Kind) -> Vec<Vec<u8>> {
        let of_kind = self.messages.iter().filter(|((of, _), _)| *of == kind);
        of_kind.map(|(_, bytes)| bytes.clone()).collect()
    }
}
