//! Honest reshares of one small key, and the setup of a reshare that includes the adversary.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use quorate_core::dkg::PairStatus;
use quorate_core::id::{Attempt, NodeId, Purpose, RequestId};
use quorate_core::identity::IdentityPublic;
use quorate_core::keys::{KeyShare, PublicKeyPackage};
use quorate_core::reshare::{Certificate, Proposal, Request, Resharing, Setup};
use quorate_core::roster::Roster;
use quorate_core::session::WriteKind;
use quorate_core::testing::{Committee, Stage, TIMEOUT_MS, rng};

use crate::committee::{Key, THRESHOLD};

/// Reshare parameters: dealers, new members and new threshold.
#[derive(Clone, Copy, Debug)]
pub struct ReshareParams {
    /// The dealers.
    pub dealers: &'static [u16],
    /// The new committee, by index.
    pub members: &'static [u16],
    /// The new threshold.
    pub threshold: u16,
}

/// A refresh, a change of members, a member that leaves, and a higher threshold; member 3 takes
/// part in all of them.
pub const RESHARE_PARAMS: [ReshareParams; 4] = [
    ReshareParams { dealers: &[1, 3], members: &[1, 2, 3], threshold: 2 },
    ReshareParams { dealers: &[1, 3], members: &[2, 3, 4], threshold: 2 },
    ReshareParams { dealers: &[1, 2, 3], members: &[1, 2, 4], threshold: 2 },
    ReshareParams { dealers: &[2, 3], members: &[1, 2, 3, 4], threshold: 3 },
];

/// The key's committee plus a fourth node that holds no share yet.
pub fn nodes() -> &'static Committee {
    static NODES: OnceLock<Committee> = OnceLock::new();
    NODES.get_or_init(|| Committee::new(4, 1))
}

fn roster(numbers: &[u16]) -> Roster {
    let member = |(index, number): (u16, &u16)| {
        let node = nodes().node(*number);
        let mut member = *nodes().roster.get(&node).expect("a node");
        member.index = crate::committee::index(index);
        member
    };
    let members: Vec<_> = (1..).zip(numbers).map(member).collect();
    Roster::new(members).expect("a roster")
}

/// A reshare request. Most first attempts of the Ed25519 key have no proofs of possession; all
/// others have them.
#[must_use]
pub fn request(active: &PublicKeyPackage, cut: &ReshareParams, attempt: u32) -> Request {
    let identity = |number: &u16| -> IdentityPublic { nodes().identity(*number).public() };
    let request = Request::new(Proposal {
        active: active.clone(),
        dealers: cut.dealers.iter().map(identity).collect(),
        roster: roster(cut.members),
        threshold: cut.threshold,
        attempt: Attempt(attempt),
        fresh_pairs: false,
        request_id: RequestId::from_bytes([attempt.to_be_bytes()[3]; 32]),
    })
    .expect("a request");
    let is_bip340 = active.purpose() == Purpose::Bip340;
    if is_bip340 || attempt > 0 || cut.threshold > THRESHOLD {
        request.with_possession_proofs()
    } else {
        request
    }
}

/// Copies a share through its encoding, since shares are not `Clone`.
#[must_use]
pub fn again(share: &KeyShare) -> Arc<KeyShare> {
    let bytes = share.dangerous_to_bytes();
    Arc::new(KeyShare::dangerous_from_bytes(&bytes).expect("a share"))
}

/// Pair setups, by holder and peer.
pub type PairSetups = BTreeMap<NodeId, BTreeMap<NodeId, PairStatus>>;

/// Starts every participant. `shares` are those of the active sharing; the nodes numbered in
/// `batching` send drafts.
#[must_use]
pub fn start(
    request: &Request,
    shares: &BTreeMap<NodeId, Arc<KeyShare>>,
    pairs: &PairSetups,
    batching: &[u16],
    seed: u64,
) -> Stage<Resharing> {
    let mut stage = Stage::new(request.participants());
    for (number, me) in (0..).zip(request.participants()) {
        let setup = Setup {
            request: request.clone(),
            me,
            share: shares.get(&me).filter(|_| request.is_dealer(&me)).map(Arc::clone),
            pairs: pairs.get(&me).cloned().unwrap_or_default(),
        };

        let identity = Arc::clone(nodes().identity_of(&me));
        let rng = &mut rng(seed.wrapping_mul(16).wrapping_add(number));
        let started = if batching.iter().any(|number| nodes().node(*number) == me) {
            Resharing::start_batched(setup, identity, rng, 0, TIMEOUT_MS)
        } else {
            Resharing::start(setup, identity, rng, 0, TIMEOUT_MS)
        };
        let (session, step) = started.expect("a setup for the request");
        stage.enter(me, session, step);
    }
    stage
}

/// The shares of the key that all targets use.
#[must_use]
pub fn shares(purpose: Purpose) -> BTreeMap<NodeId, Arc<KeyShare>> {
    let key = Key::of(purpose);
    (1..=3).map(|number| (nodes().node(number), again(key.share(number)))).collect()
}

/// A key and some sharings of it that were all certified: two of epoch 1, and one of epoch 2 on top
/// of each.
#[derive(Debug)]
pub struct Tree {
    /// The key as generated.
    pub base: PublicKeyPackage,
    /// Attempts 0 and 1 of epoch 1, then the successor of each.
    pub certificates: [Certificate; 4],
    /// One member's prepared sharing for each certificate.
    pub prepared: Vec<Vec<u8>>,
}

impl Tree {
    /// The tree of the key of this purpose.
    pub fn of(purpose: Purpose) -> &'static Self {
        static TREES: OnceLock<[Tree; 2]> = OnceLock::new();
        let [ed25519, bip340] = TREES.get_or_init(|| crate::committee::PURPOSES.map(Self::grow));
        if purpose == Purpose::Ed25519 { ed25519 } else { bip340 }
    }

    fn grow(purpose: Purpose) -> Self {
        let base = Key::of(purpose).public().clone();
        let mut prepared = Vec::new();
        let origin = shares(purpose);
        let mut ends = Vec::new();
        let mut tops = Vec::new();
        for (attempt, cut) in (0..).zip([&RESHARE_PARAMS[0], &RESHARE_PARAMS[1]]) {
            let (lower, held) = reshare(&base, &origin, (cut, attempt), &mut prepared);
            let active = lower.verify(&base).expect("it continues the key");
            // Members 2 and 3 are in both committees.
            let next =
                ReshareParams { dealers: &[2, 3], members: &[1, 2, 3], threshold: THRESHOLD };
            let (top, _) = reshare(&active, &held, (&next, attempt), &mut prepared);
            ends.push(lower);
            tops.push(top);
        }
        ends.extend(tops);
        let certificates = ends.try_into().expect("four certificates");
        Self { base, certificates, prepared }
    }
}

type Held = BTreeMap<NodeId, Arc<KeyShare>>;

/// Runs a reshare without misbehaviour or message loss.
fn reshare(
    active: &PublicKeyPackage,
    shares: &Held,
    (cut, attempt): (&ReshareParams, u32),
    prepared: &mut Vec<Vec<u8>>,
) -> (Certificate, Held) {
    let request = request(active, cut, attempt);
    let seed = u64::from(attempt) + 100 * u64::from(request.epoch().0);
    let mut stage = start(&request, shares, &PairSetups::new(), &[], seed);
    stage.run();
    let stored = stage.stores.values().flatten();
    prepared.extend(
        stored
            .filter(|write| write.kind == WriteKind::Share)
            .map(|write| write.bytes.clone())
            .take(1),
    );
    let mut certificate = None;
    let mut held = Held::new();
    for (node, result) in stage.results {
        let output = result.expect("all went well");
        held.extend(output.share.map(|share| (node, Arc::new(share))));
        certificate = Some(output.certificate);
    }
    (certificate.expect("participants"), held)
}
