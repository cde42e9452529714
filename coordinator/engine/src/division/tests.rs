use std::{cell::RefCell, collections::BTreeMap};

use quorate_coordinator_store::store::bookings::Books;
use quorate_policy::{
    chain::{Address, Asset, Chain},
    ledger::Ledger,
    limit_counter::CountedQuantity,
    time::Period,
};

use super::*;

const NOW: u64 = 1_796_083_200_000;
const HOUR: u64 = 3_600_000;

/// The nodes' reservations, all made an hour ago, and the total spent.
#[derive(Default)]
struct FakeBooks {
    nodes: BTreeMap<u16, u64>,
    full_before: BTreeMap<u16, u64>,
    spent: u64,
    /// The reservations for an earlier version of the request, which `nodes` leaves out.
    earlier: BTreeMap<u16, u64>,
    plan: RefCell<Option<Plan>>,
}

impl Books for FakeBooks {
    fn booked(&self, _: &LimitCounter, version: Option<[u8; 32]>, _: u64) -> Booked {
        let mut totals = self.nodes.clone();
        if version.is_none() {
            for (node, units) in &self.earlier {
                let total = totals.entry(*node).or_default();
                *total = total.saturating_add(*units);
            }
        }
        let steps = totals.iter();
        let steps = steps.map(|(node, units)| (*node, vec![(NOW - HOUR, part(*units))]));
        Booked {
            steps: steps.collect(),
            full_before: self.full_before.clone(),
            complete_since: None,
        }
    }

    fn spent(&self, _: &LimitCounter, since_ms: u64) -> QuotaShare {
        part(if since_ms <= NOW - HOUR { self.spent } else { 0 })
    }

    fn nodes_of_version(&self, _: &[u8; 32]) -> BTreeSet<u16> {
        self.earlier.keys().copied().collect()
    }

    fn divide(&self, plan: Plan) {
        self.plan.replace(Some(plan));
    }
}

fn part(units: u64) -> QuotaShare {
    QuotaShare::of(Amount::from_u64(units), 1)
}

fn set(nodes: &[u16]) -> BTreeSet<u16> {
    nodes.iter().copied().collect()
}

/// Three quota holders, all members of a key with threshold two.
fn nodes(up: &[u16]) -> Nodes {
    let mut quota_holders = QuotaHolderHistory::default();
    quota_holders.change(0, set(&[1, 2, 3]));
    Nodes {
        quota_holders: Arc::new(quota_holders),
        up: set(up),
        committee: set(&[1, 2, 3]),
        signers: vec![set(up)],
        threshold: 2,
        highest: 2,
        ..Nodes::default()
    }
}

fn metered(asked: u64, limit: u64) -> LimitDemand {
    let scope = ScopeKey::Asset { chain: Chain::SolanaDevnet, asset: Asset::Native };
    let day = Period::parse("1d").unwrap();
    LimitDemand {
        meter: LimitCounter::new(&scope, day, CountedQuantity::Amounts),
        name: "1d limit of native on solana:devnet".to_owned(),
        asked: Amount::from_u64(asked),
        limit: Amount::from_u64(limit),
    }
}

fn with<T>(books: &FakeBooks, nodes: &Nodes, work: impl FnOnce(&QuotaPlanner<'_>) -> T) -> T {
    let ledger = Ledger::new();
    let case = Case {
        now_ms: NOW,
        first_seen_ms: NOW,
        approvals: &[],
        ledger: &ledger.view([1; 32]),
        books,
    };
    work(&QuotaPlanner::new(&case, nodes))
}

fn weigh(books: &FakeBooks, nodes: &Nodes, asked: &LimitDemand) -> LimitOutcome {
    with(books, nodes, |planner| planner.weigh(asked, &[]).unwrap())
}

fn exceeds(message: &str, remedy: &str) -> LimitOutcome {
    LimitOutcome::Exceeds { message: message.to_owned(), remedy: Some(remedy.to_owned()) }
}

#[test]
fn a_refusal_states_the_available_amount_and_why_it_is_reduced() {
    let books = FakeBooks::default();
    let two = nodes(&[1, 2]);
    assert_eq!(weigh(&books, &two, &metered(20, 30)), LimitOutcome::Fits);
    assert_eq!(
        weigh(&books, &two, &metered(25, 30)),
        exceeds(
            "1d limit of native on solana:devnet has 30 left; node 3 is offline, so at most 20 would pass now; this asks 25",
            "ask for at most 20, or wait until node 3 is back"
        )
    );
    let three = nodes(&[1, 2, 3]);
    assert_eq!(weigh(&books, &three, &metered(30, 30)), LimitOutcome::Fits);
    assert_eq!(
        weigh(&books, &three, &metered(31, 30)),
        exceeds(
            "1d limit of native on solana:devnet has 30 left; this asks 31",
            "ask for at most 30"
        )
    );
}

#[test]
fn an_exhausted_window_reports_when_quota_returns() {
    let books = FakeBooks {
        nodes: BTreeMap::from([(1, 10), (2, 10), (3, 10)]),
        spent: 30,
        ..FakeBooks::default()
    };
    let LimitOutcome::Exceeds { message, remedy } =
        weigh(&books, &nodes(&[1, 2, 3]), &metered(1, 30))
    else {
        panic!("the limit should be exceeded");
    };
    assert_eq!(message, "1d limit of native on solana:devnet has 0 left; this asks 1");
    let remedy = remedy.unwrap();
    assert!(remedy.starts_with("wait until 20"), "{remedy}");
    assert!(remedy.ends_with("while nothing else is signed"), "{remedy}");
}

#[test]
fn spending_counts_even_if_nodes_report_no_reservations() {
    let books = FakeBooks { spent: 25, ..FakeBooks::default() };
    let all = nodes(&[1, 2, 3]);
    assert_eq!(weigh(&books, &all, &metered(5, 30)), LimitOutcome::Fits);
    assert!(matches!(weigh(&books, &all, &metered(6, 30)), LimitOutcome::Exceeds { .. }));
}

#[test]
fn small_requests_need_no_proofs_and_large_ones_use_all_quotas() {
    let all = nodes(&[1, 2, 3]);
    let books = FakeBooks::default();
    let divide = |asked| with(&books, &all, |planner| planner.divide(&[metered(asked, 30)], &[]));
    let small = divide(2).unwrap();
    assert!(!small.vouched);
    assert_eq!(small.signers.len(), 3);
    assert_eq!(small.divisions[0].parts, BTreeMap::from([(1, part(1)), (2, part(1))]));
    let large = divide(30).unwrap();
    assert!(large.vouched);
    let parts = &large.divisions[0].parts;
    assert_eq!(*parts, BTreeMap::from([(1, part(10)), (2, part(10)), (3, part(10))]));
    assert_eq!(divide(31), None);
}

#[test]
fn without_reservation_proofs_only_the_signers_quota_is_available() {
    let books = FakeBooks::default();
    let mute = Nodes { mute: set(&[1, 2, 3]), ..nodes(&[1, 2, 3]) };
    assert_eq!(weigh(&books, &mute, &metered(20, 30)), LimitOutcome::Fits);
    let plan = with(&books, &mute, |planner| planner.divide(&[metered(20, 30)], &[]).unwrap());
    assert!(!plan.vouched);
    assert_eq!(
        weigh(&books, &mute, &metered(21, 30)),
        exceeds(
            "1d limit of native on solana:devnet has 30 left; nodes 1, 2 and 3 issue no reservation proofs, so at most 20 would pass now; this asks 21",
            "ask for at most 20"
        )
    );
}

#[test]
fn near_signers_are_preferred_while_quotas_stay_balanced() {
    let books = FakeBooks { nodes: BTreeMap::from([(2, 1), (3, 1)]), ..FakeBooks::default() };
    let near = Nodes { signers: vec![set(&[2, 3]), set(&[1, 2, 3])], ..nodes(&[1, 2, 3]) };
    let signers = |asked| {
        let plan = with(&books, &near, |planner| planner.divide(&[metered(asked, 30)], &[]));
        let plan = plan.unwrap();
        let signers = plan.signers.into_iter().take(2);
        (signers.collect::<BTreeSet<u16>>(), plan.vouched)
    };
    assert_eq!(signers(2), (set(&[2, 3]), false));
    // 28 remain. Signing with nodes 2 and 3 would leave them at most 8, and node 1 ten.
    assert_eq!(signers(10), (set(&[1, 2]), false));
}

/// Plans a request that uses a nonce, under a limit of 600.
fn replace(books: &FakeBooks, nodes: &Nodes, asked: u64) -> Plan {
    let nonce = ConflictKey::Nonce {
        chain: Chain::SolanaDevnet,
        account: Address::Ethereum([1; 20]),
        nonce: 0,
    };
    with(books, nodes, |planner| planner.divide(&[metered(asked, 600)], &[nonce])).unwrap()
}

#[test]
fn a_replacement_of_any_amount_strands_no_quota() {
    let all = nodes(&[1, 2, 3]);
    for earlier in [[0, 30, 30], [90, 90, 0], [100, 100, 100], [150, 120, 110]] {
        let first: u64 = earlier.iter().sum();
        let earlier = (1..).zip(earlier).filter(|(_, units)| *units > 0).collect();
        let books = FakeBooks { earlier, ..FakeBooks::default() };

        for asked in first..=600 {
            let plan = replace(&books, &all, asked);
            let shares = &plan.divisions[0].parts;
            let remaining = [1, 2, 3].map(|node| {
                let before = part(books.earlier.get(&node).copied().unwrap_or(0));
                let after = shares.get(&node).copied().unwrap_or(QuotaShare::ZERO);
                assert!(after <= part(200) && after.times(2) <= part(asked));
                part(200).saturating_sub(before.max(after))
            });
            let sum = shares.values().copied().fold(QuotaShare::ZERO, QuotaShare::saturating_add);
            assert_eq!(sum, part(asked));
            let usable = division::passes(remaining, 2);
            assert_eq!(
                usable,
                Amount::from_u64(600_u64.saturating_sub(asked)),
                "{first} replaced by {asked}"
            );
        }
    }
}

#[test]
fn a_replacement_keeps_its_signers_if_quotas_stay_balanced_or_proofs_are_unavailable() {
    let books = FakeBooks { earlier: BTreeMap::from([(2, 90), (3, 90)]), ..FakeBooks::default() };
    let one_mute = Nodes { mute: set(&[1]), ..nodes(&[1, 2, 3]) };
    for (nodes, asked) in [(nodes(&[1, 2, 3]), 190), (one_mute, 360)] {
        let plan = replace(&books, &nodes, asked);
        assert_eq!((set(&plan.signers[..2]), plan.vouched), (set(&[2, 3]), false));
    }
}

#[test]
fn new_and_restored_nodes_have_no_quota() {
    let mut quota_holders = QuotaHolderHistory::default();
    quota_holders.change(0, set(&[1, 2]));
    quota_holders.change(NOW - HOUR, set(&[1, 2, 3]));
    let new = Nodes { quota_holders: Arc::new(quota_holders), ..nodes(&[1, 2, 3]) };
    // Each of the two nodes that have held quota for a day has a third.
    assert_eq!(weigh(&FakeBooks::default(), &new, &metered(20, 30)), LimitOutcome::Fits);
    assert!(matches!(
        weigh(&FakeBooks::default(), &new, &metered(21, 30)),
        LimitOutcome::Exceeds { .. }
    ));
    let restored =
        FakeBooks { full_before: BTreeMap::from([(2, NOW - HOUR)]), ..FakeBooks::default() };
    let two = nodes(&[1, 2]);
    assert!(matches!(weigh(&restored, &two, &metered(1, 30)), LimitOutcome::Exceeds { .. }));
}
