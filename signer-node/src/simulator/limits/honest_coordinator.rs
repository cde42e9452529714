//! An honest coordinator: it reads every node's remaining quota and divides each payment so that it
//! passes.

use std::collections::BTreeMap;

use quorate_policy::amount::Amount;
use quorate_policy::division::{Quorum, Rooms, divide, passes};
use quorate_policy::meter::{Counted, Meter};
use quorate_policy::part::Part;
use quorate_policy::time::Period;
use quorate_proto::link::Voucher;

use super::node::{Key, Node, Request, RequestContext};
use super::{START_MS, WINDOW_MS};

/// The number of limits.
const METERS: usize = 2;

pub(super) struct HonestCoordinator {
    nodes: Vec<Node>,
    keys: Vec<Key>,
    meters: Vec<Meter>,
    threshold: u16,
    limit: u64,
    now_ms: u64,
    /// The time and amounts of each payment.
    paid: Vec<(u64, [u64; METERS])>,
}

impl HonestCoordinator {
    /// Creates one key per committee, all with the same threshold.
    pub(super) fn new(nodes: usize, threshold: u16, committees: &[Vec<usize>], limit: u64) -> Self {
        let key = |(number, members): (u8, &Vec<usize>)| Key {
            number,
            threshold,
            sharings: vec![members.clone()],
        };
        let keepers = (0..nodes as u16).collect();
        let node = |number| {
            let mut node = Node::new(number, 0, None);
            node.name_keepers(&keepers, START_MS);
            node
        };
        let meter = |number| {
            let window = Period::from_ms(WINDOW_MS);
            Meter::named(&format!("scope-{number}"), window, Counted::Amounts).unwrap()
        };
        Self {
            nodes: (0..nodes).map(node).collect(),
            keys: (0..).zip(committees).map(key).collect(),
            meters: (0..METERS).map(meter).collect(),
            threshold,
            limit,
            now_ms: START_MS,
            paid: Vec::new(),
        }
    }

    pub(super) const fn wait(&mut self, ms: u64) {
        self.now_ms += ms;
    }

    /// Returns the remainder of each limit, computed from the list of payments.
    pub(super) fn left(&self) -> [u64; METERS] {
        let is_recent = |at_ms: u64| at_ms + WINDOW_MS >= self.now_ms;
        let recent = self.paid.iter().filter(|(at_ms, _)| is_recent(*at_ms));
        recent.fold([self.limit; METERS], |left, (_, paid)| [left[0] - paid[0], left[1] - paid[1]])
    }

    /// Signs a payment with only the nodes in `up`. Returns whether prior reservations were needed,
    /// or `None` if the payment does not pass.
    pub(super) fn pay(&mut self, key: usize, amounts: [u64; METERS], up: &[usize]) -> Option<bool> {
        let mut name = [0; 32];
        name[..8].copy_from_slice(&(self.paid.len() as u64).to_be_bytes());
        let request = Request {
            name,
            version: name,
            key,
            asked: amounts.map(Amount::from_u64).to_vec(),
            made_ms: self.now_ms,
            expires_ms: self.now_ms + WINDOW_MS,
        };
        let case = RequestContext {
            request: &request,
            key: &self.keys[key],
            nodes: self.nodes.len(),
            threshold: self.threshold,
            meters: &self.meters,
            limit: Amount::from_u64(self.limit),
            now_ms: self.now_ms,
        };
        let mut rooms: Vec<BTreeMap<u16, Part>> = vec![BTreeMap::new(); METERS];
        for node in up {
            let all = self.nodes[*node].rooms(&case);
            for (rooms, room) in rooms.iter_mut().zip(all) {
                rooms.insert(*node as u16, room);
            }
        }
        let most = rooms.iter().map(|rooms| passes(rooms.values().copied(), case.highest()));
        let fits = most.zip(&request.asked).all(|(most, asked)| *asked <= most);
        let members = case.key.members().iter().filter(|node| up.contains(node));
        let quorum = Quorum {
            members: members.map(|node| *node as u16).collect(),
            threshold: case.key.threshold,
            highest: case.highest(),
        };
        let rooms = rooms.into_iter().zip(&request.asked);
        let rooms = rooms.map(|(rooms, asked)| Rooms { asked: *asked, rooms });
        let division = divide(&quorum, &rooms.collect::<Vec<_>>());
        assert_eq!(division.is_some(), fits, "`passes` and `divide` must agree");
        let division = division?;
        let has_parts = division.parts.is_some();
        let parts = division.parts.unwrap_or_default();
        let mut vouchers: Vec<Voucher> = Vec::new();
        for node in up.iter().filter(|_| has_parts) {
            let part = |parts: &BTreeMap<u16, Part>| parts.get(&(*node as u16)).copied();
            let parts: Vec<Part> = parts.iter().map(|one| part(one).unwrap_or_default()).collect();
            let voucher = self.nodes[*node].vouch(&case, &parts);
            vouchers.push(voucher.expect("a node can reserve the quota that it reported"));
        }
        let vouchers: Vec<&Voucher> = vouchers.iter().collect();
        for signer in division.signers.iter().take(case.key.threshold.into()) {
            let committed = (self.now_ms, case.key.epoch());
            let is_signed = self.nodes[usize::from(*signer)].sign(&case, committed, &vouchers);
            assert!(is_signed, "a signer refused its assigned part");
        }
        self.paid.push((self.now_ms, amounts));
        Some(has_parts)
    }
}
