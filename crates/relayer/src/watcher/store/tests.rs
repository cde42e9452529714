use std::{collections::BTreeSet, sync::Arc};

use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain},
    document::Document,
};

use super::{
    blocks::View,
    outflows::{Finding, IndexedRequest},
    *,
};
use crate::watcher::{
    directory::Directory,
    movement::{Block, Head, MovementKind},
};

const CHAIN: Chain = Chain::Ethereum(1);
const OWN: Address = Address::Ethereum([1; 20]);
const KEY: [u8; 32] = [2; 32];
const FINGERPRINT: [u8; 32] = [3; 32];
const NOW_MS: u64 = 1_800_000_000_000;
const HONEST: i64 = 1;
const LIAR: i64 = 2;

/// A journal with one address and two endpoints, both of which must report a deposit.
struct Journal<'a> {
    tx: Tx<'a>,
    directory: Directory,
}

fn with_journal(test: impl FnOnce(&Journal<'_>)) {
    let mut connection = rusqlite::Connection::open_in_memory().unwrap();
    let tx = connection.transaction().unwrap();
    tx.execute_batch(SCHEMA).unwrap();
    let endpoints = ["honest", "liar"].map(|name| (CHAIN, name.to_owned()));
    assert_eq!(blocks::followers(&tx, &endpoints).unwrap(), [HONEST, LIAR]);
    let (range, ..) = addresses::range(&tx, CHAIN, "main", KEY, false).unwrap();
    addresses::add(&tx, CHAIN, range, 1, &[(0, (OWN.to_string(), "hot".to_owned()))]).unwrap();
    let policy = include_bytes!("../../../../../examples/policies/tiers.toml");
    let directory = Directory {
        chain: CHAIN,
        accounts: Arc::new(addresses::load(&tx, CHAIN, &BTreeSet::new()).unwrap()),
        tokens: BTreeSet::new(),
        last_scan: 1,
        policy: Arc::new(Document::parse(policy).unwrap()),
        blocked: Arc::default(),
    };
    test(&Journal { tx, directory });
}

fn movement(kind: MovementKind, transaction: &str) -> Movement {
    let value = (Asset::Native, Amount::from_u64(5));
    Movement { partial: Some(FINGERPRINT), ..Movement::new(kind, OWN, transaction, value, []) }
}

impl Journal<'_> {
    const fn view(&self, follower: i64) -> View<'_> {
        View { follower, directory: &self.directory, quorum: 2, now_ms: NOW_MS }
    }

    /// Adds a block; its parent is final.
    fn add(&self, follower: i64, height: u64, movements: &[&Movement]) {
        let (hash, parent_height) = (height.to_string(), height.saturating_sub(1));
        let movements = movements.iter().copied().cloned().collect();
        let block = Block { height, hash, parent: String::new(), parent_height, movements };
        let head = Head { height, hash: None, final_height: parent_height };
        blocks::apply(&self.tx, self.view(follower), &block, &head).unwrap();
    }

    fn take_events(&self) -> String {
        let events = queued(&self.tx).unwrap();
        dequeue(&self.tx, i64::MAX).unwrap();
        Vec::from_iter(events.iter().filter_map(|(_, entry)| entry.text("event"))).join(" ")
    }

    fn index(&self, key_id: [u8; 32]) {
        let (id, sender) = (key_id, "hot".to_owned());
        let request =
            IndexedRequest { fingerprint: FINGERPRINT, id, sender, key_id, created_ms: 0 };
        outflows::index(&self.tx, &[request]).unwrap();
    }

    /// Matches the only new outflow to a request if there is one, and returns whether there is;
    /// `None` if that is undecided.
    fn judge(&self) -> Option<bool> {
        let [outflow] = &outflows::due(&self.tx, "new", NOW_MS).unwrap()[..] else {
            panic!("not one")
        };
        let found = outflows::candidates(&self.tx, outflow).unwrap();
        if found.is_contested {
            return None;
        }
        let matched =
            found.requests.first().map(|it| Finding::Matched { request: it.id, is_partial: true });
        let finding = matched.unwrap_or(Finding::Unsigned);
        outflows::record(&self.tx, &self.directory, outflow, finding, NOW_MS).unwrap();
        Some(matched.is_some())
    }

    fn would_freeze(&self) -> bool {
        !outflows::unanswered(&self.tx, CHAIN, 2).unwrap().is_empty()
    }
}

#[test]
fn one_endpoint_neither_confirms_nor_reverts_a_deposit() {
    with_journal(|journal| {
        let [real, forged] = ["real", "forged"].map(|it| movement(MovementKind::Deposit, it));
        journal.add(LIAR, 1, &[&real, &forged]);
        journal.add(LIAR, 2, &[]);
        assert_eq!(journal.take_events(), "");
        journal.add(HONEST, 1, &[&real]);
        assert_eq!(journal.take_events(), "endpoints-disagree deposit-seen");
        journal.add(HONEST, 2, &[]);
        assert_eq!(journal.take_events(), "deposit-confirmed");
        for _ in 0..2 {
            blocks::roll_back(&journal.tx, journal.view(LIAR)).unwrap();
        }
        assert_eq!(journal.take_events(), "endpoints-disagree");
    });
}

#[test]
fn a_request_with_an_open_part_explains_one_outflow_of_its_own_key() {
    with_journal(|journal| {
        let judge = |height, name| {
            for follower in [HONEST, LIAR] {
                journal.add(follower, height, &[&movement(MovementKind::Allowance, name)]);
            }
            journal.judge().unwrap()
        };
        journal.index([9; 32]);
        assert!(!judge(1, "with the request of another key"));
        journal.index(KEY);
        assert!(judge(2, "first use") && !judge(3, "second use") && journal.would_freeze());
        outflows::prune(&journal.tx, u64::MAX).unwrap();
        assert!(!judge(4, "after the first use is pruned"));
    });
}

#[test]
fn a_lying_endpoint_cannot_use_up_a_request_and_cause_a_freeze() {
    with_journal(|journal| {
        let [forged, real] = ["forged", "real"].map(|it| movement(MovementKind::Allowance, it));
        journal.index(KEY);
        journal.add(LIAR, 1, &[&forged]);
        assert_eq!(journal.judge(), Some(true));
        for follower in [HONEST, LIAR] {
            journal.add(follower, 2, &[&real]);
        }
        assert_eq!((journal.judge(), journal.would_freeze()), (None, false));
    });
}

#[test]
fn addresses_beyond_an_old_coin_are_scanned_and_those_beyond_a_new_one_are_not() {
    with_journal(|journal| {
        let tx = &journal.tx;
        let extend = |byte: u8| {
            coins::set_scanned(tx, HONEST, addresses::last_scan(tx, CHAIN).unwrap()).unwrap();
            let address = Address::Ethereum([byte; 20]).to_string();
            addresses::add(tx, CHAIN, 1, byte.into(), &[(byte.into(), (address, "hot".into()))])
                .unwrap();
            addresses::complete(tx, 1).unwrap();
            coins::unscanned(tx, CHAIN, HONEST, addresses::last_scan(tx, CHAIN).unwrap())
                .unwrap()
                .len()
        };
        assert_eq!(extend(2), 1);
        for (is_old, byte) in [(false, 3), (true, 4)] {
            addresses::mark_used(tx, CHAIN, &OWN.to_string(), is_old).unwrap();
            assert_eq!(extend(byte), usize::from(is_old));
        }
    });
}

#[test]
fn an_undecided_outflow_is_reported_once_and_then_cleared() {
    with_journal(|journal| {
        journal.add(HONEST, 1, &[&movement(MovementKind::Transaction, "slow")]);
        assert!(outflows::overdue(&journal.tx, NOW_MS).unwrap().is_empty());
        let outflow = outflows::overdue(&journal.tx, u64::MAX).unwrap().pop().unwrap();
        for finding in [Finding::Overdue, Finding::Overdue, Finding::Signed, Finding::Unsigned] {
            outflows::record(&journal.tx, &journal.directory, &outflow, finding, NOW_MS).unwrap();
        }
        assert_eq!(journal.take_events(), "outflow-unverified outflow-verified");
        assert!(outflows::counts(&journal.tx, 0).unwrap().is_empty());
    });
}

#[test]
fn a_wallet_keeps_its_first_key_until_the_operator_allows_another() {
    with_journal(|journal| {
        let is_pinned = |key: u8, may_change| {
            addresses::has_pinned_key(&journal.tx, "hot", &[key], may_change).unwrap()
        };
        assert!(is_pinned(1, false) && !is_pinned(2, false) && is_pinned(1, false));
        assert!(is_pinned(2, true) && is_pinned(2, false) && !is_pinned(1, false));
    });
}
