use std::{assert_matches, cell::RefCell, collections::BTreeMap};

use quorate_coordinator_store::store::bookings::Books;
use quorate_policy::{
    chain::{Asset, Chain},
    ledger::Ledger,
    limit_counter::CountedQuantity,
    quota_share::QuotaShare,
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
    plan: RefCell<Option<Plan>>,
}

impl Books for FakeBooks {
    fn booked(&self, _: &LimitCounter, _: Option<[u8; 32]>, _: u64) -> Booked {
        let steps = self.nodes.iter();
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

/// Three quota holders, and a threshold of two.
fn nodes(up: &[u16]) -> Nodes {
    let mut quota_holders = QuotaHolderHistory::default();
    quota_holders.change(0, set(&[1, 2, 3]));
    Nodes { quota_holders: Arc::new(quota_holders), up: set(up), threshold: 2, ..Nodes::default() }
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
        reasons: &[],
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
    assert_eq!(weigh(&books, &two, &metered(15, 30)), LimitOutcome::Fits);
    assert_eq!(
        weigh(&books, &two, &metered(25, 30)),
        exceeds(
            "1d limit of native on solana:devnet has 30 left; node 3 is offline, so at most 15 would pass now; this asks 25",
            "ask for at most 15, fee included, or wait until node 3 is back"
        )
    );
    let three = nodes(&[1, 2, 3]);
    assert_eq!(weigh(&books, &three, &metered(30, 30)), LimitOutcome::Fits);
    assert_eq!(
        weigh(&books, &three, &metered(31, 30)),
        exceeds(
            "1d limit of native on solana:devnet has 30 left; this asks 31",
            "ask for at most 30, fee included"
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
    assert_matches!(weigh(&books, &all, &metered(6, 30)), LimitOutcome::Exceeds { .. });
}

fn usage(books: &FakeBooks, nodes: &Nodes) -> Usage {
    with(books, nodes, |planner| planner.usage(&metered(0, 0).meter, &[], NOW - 24 * HOUR))
}

#[test]
fn every_reachable_holder_reserves_the_same_share() {
    let shares = |nodes: &Nodes, asked| {
        usage(&FakeBooks::default(), nodes).divide(Amount::from_u64(asked), Amount::from_u64(30))
    };
    let all = nodes(&[1, 2, 3]);
    assert_eq!(shares(&all, 3), Some([(1, part(1)), (2, part(1)), (3, part(1))].into()));
    assert_eq!(shares(&all, 30), Some([(1, part(10)), (2, part(10)), (3, part(10))].into()));
    assert_eq!(shares(&all, 31), None);
    assert_eq!(shares(&nodes(&[1, 3]), 3), Some([(1, part(2)), (3, part(2))].into()));
    assert_eq!(shares(&nodes(&[1]), 3), None);
}

#[test]
fn a_holder_that_did_not_reserve_counts_as_away() {
    let books = FakeBooks::default();
    let failed = Nodes { failed: set(&[2]), ..nodes(&[1, 2, 3]) };
    assert_eq!(weigh(&books, &failed, &metered(15, 30)), LimitOutcome::Fits);
    assert_eq!(
        weigh(&books, &failed, &metered(16, 30)),
        exceeds(
            "1d limit of native on solana:devnet has 30 left; node 2 did not reserve its share, so at most 15 would pass now; this asks 16",
            "ask for at most 15, fee included"
        )
    );
}

#[test]
fn the_figures_follow_the_holders_that_are_or_were_away() {
    let limit = Amount::from_u64(60);
    let figures = |books: &FakeBooks, up: &[u16]| {
        let usage = usage(books, &nodes(up));
        let after_three = usage.left_after(Amount::from_u64(3), limit);
        let amounts = [usage.used(), usage.left(limit), after_three];
        (amounts.map(|amount| amount.to_u64().unwrap()), usage.is_reduced(limit))
    };

    let with_all =
        FakeBooks { nodes: [(1, 2), (2, 2), (3, 2)].into(), spent: 6, ..FakeBooks::default() };
    assert_eq!(figures(&with_all, &[1, 2, 3]), ([6, 54, 51], false));
    assert_eq!(figures(&with_all, &[1, 2]), ([6, 27, 24], true));
    assert_eq!(figures(&with_all, &[1]), ([6, 0, 0], true));

    // A payment of 6 without node 3 counts twice, also after its return.
    let without_3 = FakeBooks { nodes: [(1, 4), (2, 4)].into(), spent: 6, ..FakeBooks::default() };
    assert_eq!(figures(&without_3, &[1, 2, 3]), ([6, 48, 45], true));

    // A coordinator that has lost its store knows only the nodes' reports.
    let reported = FakeBooks { spent: 0, ..with_all };
    assert_eq!(figures(&reported, &[1, 2, 3]), ([6, 54, 51], false));
}

#[test]
fn new_and_restored_nodes_have_no_quota() {
    let mut quota_holders = QuotaHolderHistory::default();
    quota_holders.change(0, set(&[1, 2]));
    quota_holders.change(NOW - HOUR, set(&[1, 2, 3]));
    let new = Nodes { quota_holders: Arc::new(quota_holders), ..nodes(&[1, 2, 3]) };
    // Each of the two nodes that have held quota for a day has a third, and reserves two thirds.
    assert_eq!(weigh(&FakeBooks::default(), &new, &metered(15, 30)), LimitOutcome::Fits);
    assert_matches!(
        weigh(&FakeBooks::default(), &new, &metered(16, 30)),
        LimitOutcome::Exceeds { .. }
    );
    let restored =
        FakeBooks { full_before: BTreeMap::from([(2, NOW - HOUR)]), ..FakeBooks::default() };
    let two = nodes(&[1, 2]);
    assert_matches!(weigh(&restored, &two, &metered(1, 30)), LimitOutcome::Exceeds { .. });
}
