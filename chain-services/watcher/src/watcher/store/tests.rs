mod books;

use std::{collections::BTreeSet, sync::Arc};

use quorate_chain_access::{
    bitcoin::WatchedCoin,
    directory::Directory,
    movement::{Block, FinalityBasis, Head, MovementKind},
};
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain},
    document::Document,
};

use super::{
    MovementState,
    addresses::{AddressBatch, DepositAge, DerivedAddress, StoredRange},
    followers::FollowerContext,
    outflows::Finding,
    request_index::IndexedRequest,
    *,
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
    migrate(&tx).unwrap();
    let endpoints = ["honest", "liar"].map(|name| (CHAIN, name.to_owned()));
    assert_eq!(followers::register(&tx, &endpoints).unwrap(), [HONEST, LIAR]);
    let range = addresses::open_range(&tx, CHAIN, "main", KEY, false, 1).unwrap().id;
    addresses::add(&tx, CHAIN, &[batch(range, 0, OWN.to_string())]).unwrap();
    let policy = include_bytes!("../../../../../examples/policies/tiers.toml");
    let directory = Directory {
        chain: CHAIN,
        quorum: 2,
        accounts: Arc::new(addresses::load(&tx, CHAIN, &BTreeSet::new()).unwrap()),
        tokens: BTreeSet::new(),
        last_scan: 1,
        policy: Arc::new(Document::parse(policy).unwrap()),
        blocked: Arc::default(),
    };
    test(&Journal { tx, directory });
}

fn batch(range: i64, position: u32, address: String) -> AddressBatch {
    let addresses = vec![DerivedAddress { position, address, account: "hot".to_owned() }];
    AddressBatch { range, derived: position.saturating_add(1), addresses }
}

fn movement(kind: MovementKind, transaction: &str) -> Movement {
    let value = (Asset::Native, Amount::from_u64(5));
    Movement { partial: Some(FINGERPRINT), ..Movement::new(kind, OWN, transaction, value, []) }
}

impl Journal<'_> {
    const fn context(&self, follower: i64) -> FollowerContext<'_> {
        FollowerContext { follower, directory: &self.directory, now_ms: NOW_MS }
    }

    /// Adds a block; its parent is final.
    fn add(&self, follower: i64, height: u64, movements: &[&Movement]) {
        let (hash, parent_height) = (height.to_string(), height.saturating_sub(1));
        let movements = movements.iter().copied().cloned().collect();
        let block = Block {
            height,
            hash,
            parent: String::new(),
            parent_height,
            movements,
            ..Block::default()
        };
        let head = Head {
            height,
            hash: None,
            final_height: parent_height,
            finality: FinalityBasis::Height,
        };
        blocks::apply(&self.tx, self.context(follower), &block, &head).unwrap();
    }

    fn take_events(&self) -> String {
        let events = outbox::queued(&self.tx).unwrap();
        outbox::dequeue(&self.tx, i64::MAX).unwrap();
        Vec::from_iter(events.iter().filter_map(|queued| queued.entry.text("event"))).join(" ")
    }

    fn index(&self, key_id: [u8; 32]) {
        let (id, sender) = (key_id, "hot".to_owned());
        let request =
            IndexedRequest { fingerprint: FINGERPRINT, id, sender, key_id, created_ms: 0 };
        request_index::add(&self.tx, &[request]).unwrap();
    }

    /// Matches the only new outflow to a request if there is one, and returns whether there is;
    /// `None` if that is undecided.
    fn evaluate(&self) -> Option<bool> {
        let [outflow] = &outflows::due(&self.tx, MovementState::New, NOW_MS).unwrap()[..] else {
            panic!("not one")
        };
        let found = request_index::candidates(&self.tx, outflow, 2).unwrap();
        if found.is_contested {
            return None;
        }
        let matched =
            found.requests.first().map(|it| Finding::Matched { request: it.id, is_partial: true });
        let finding = matched.unwrap_or(Finding::Unsigned);
        outflows::record(&self.tx, &self.directory, outflow, finding, NOW_MS).unwrap();
        Some(matched.is_some())
    }

    fn roll_back(&self, follower: i64) {
        blocks::roll_back(&self.tx, self.context(follower)).unwrap();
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
            journal.roll_back(LIAR);
        }
        assert_eq!(journal.take_events(), "endpoints-disagree");
    });
}

#[test]
fn a_request_with_an_open_part_explains_one_outflow_of_its_own_key() {
    with_journal(|journal| {
        let evaluate = |height, name| {
            for follower in [HONEST, LIAR] {
                journal.add(follower, height, &[&movement(MovementKind::Allowance, name)]);
            }
            journal.evaluate().unwrap()
        };
        journal.index([9; 32]);
        assert!(!evaluate(1, "with the request of another key"));
        journal.index(KEY);
        assert!(evaluate(2, "first use") && !evaluate(3, "second use") && journal.would_freeze());
        outflows::prune(&journal.tx, u64::MAX).unwrap();
        assert!(!evaluate(4, "after the first use is pruned"));
    });
}

#[test]
fn a_lying_endpoint_cannot_use_up_a_request_and_cause_a_freeze() {
    with_journal(|journal| {
        let [forged, real] = ["forged", "real"].map(|it| movement(MovementKind::Allowance, it));
        journal.index(KEY);
        journal.add(LIAR, 1, &[&forged]);
        assert_eq!(journal.evaluate(), Some(true));
        journal.add(HONEST, 2, &[&real]);
        assert_eq!(journal.evaluate(), None);
        journal.add(LIAR, 2, &[&real]);
        let forged_claim =
            outflows::due(&journal.tx, MovementState::Matched, NOW_MS).unwrap().pop().unwrap();
        assert_eq!(journal.evaluate(), Some(true));
        // The verdict on the displaced claim arrives late.
        outflows::record(&journal.tx, &journal.directory, &forged_claim, Finding::Signed, NOW_MS)
            .unwrap();
        assert_eq!((journal.evaluate(), journal.would_freeze()), (None, false));
    });
}

#[test]
fn a_reorg_that_replaces_the_use_of_a_request_raises_nothing() {
    with_journal(|journal| {
        let [old, new] = ["old", "new"].map(|it| movement(MovementKind::Allowance, it));
        journal.index(KEY);
        for follower in [HONEST, LIAR] {
            journal.add(follower, 1, &[&old]);
        }
        assert_eq!(journal.evaluate(), Some(true));
        for (follower, verdict) in [(HONEST, None), (LIAR, Some(true))] {
            journal.roll_back(follower);
            journal.add(follower, 1, &[&new]);
            assert_eq!((journal.evaluate(), journal.would_freeze()), (verdict, false));
        }
    });
}

#[test]
fn a_replay_freezes_after_the_endpoints_are_replaced() {
    with_journal(|journal| {
        let [first, replay] = ["first", "replay"].map(|it| movement(MovementKind::Allowance, it));
        journal.index(KEY);
        for follower in [HONEST, LIAR] {
            journal.add(follower, 1, &[&first]);
            journal.add(follower, 2, &[]);
        }
        assert_eq!(journal.evaluate(), Some(true));
        for follower in
            followers::register(&journal.tx, &["a", "b"].map(|it| (CHAIN, it.into()))).unwrap()
        {
            journal.add(follower, 3, &[&replay]);
        }
        assert_eq!((journal.evaluate(), journal.would_freeze()), (Some(false), true));
    });
}

#[test]
fn an_endpoint_that_stalls_on_the_old_branch_causes_no_freeze() {
    with_journal(|journal| {
        let [old, new] = ["old", "new"].map(|it| movement(MovementKind::Allowance, it));
        let endpoints = ["honest", "liar", "stalled"].map(|it| (CHAIN, it.into()));
        journal.index(KEY);
        for follower in followers::register(&journal.tx, &endpoints).unwrap() {
            journal.add(follower, 1, &[&old]);
        }
        assert_eq!(journal.evaluate(), Some(true));
        for follower in [HONEST, LIAR] {
            journal.roll_back(follower);
            journal.add(follower, 1, &[]);
            journal.add(follower, 2, &[&new]);
        }
        assert_eq!(journal.evaluate(), Some(true));
        outflows::prune(&journal.tx, u64::MAX).unwrap();
        assert!(!journal.would_freeze());
    });
}

#[test]
fn a_dropped_outflow_is_evaluated_again_when_it_returns() {
    with_journal(|journal| {
        let replays = ["first", "second"].map(|it| movement(MovementKind::Allowance, it));
        journal.index(KEY);
        for replay in &replays {
            journal.add(LIAR, 1, &[replay]);
            assert_eq!(journal.evaluate(), Some(true));
            journal.roll_back(LIAR);
        }
        for (height, replay) in (1..).zip(&replays) {
            for follower in [HONEST, LIAR] {
                journal.add(follower, height, &[replay]);
            }
            assert_eq!(journal.evaluate(), Some(height == 1));
        }
        assert!(journal.would_freeze());
    });
}

#[test]
fn addresses_that_may_have_old_coins_are_scanned() {
    with_journal(|journal| {
        let tx = &journal.tx;
        let text = |byte: u8| Address::Ethereum([byte; 20]).to_string();
        let last_scan = || addresses::last_scan(tx, CHAIN).unwrap();
        // Scans in parts of three, and returns the number of addresses.
        let scan = |follower| {
            let parts = std::iter::from_fn(|| {
                let part = coin_scans::next_part(tx, CHAIN, follower, last_scan(), 3).unwrap()?;
                coin_scans::finish_part(tx, follower, &part, 1).unwrap();
                Some(part.addresses.len())
            });
            parts.sum::<usize>()
        };
        assert_eq!(scan(HONEST), 0, "before the follower has a position");
        for follower in [HONEST, LIAR] {
            journal.add(follower, 1, &[]);
        }
        assert_eq!(scan(HONEST), 1);
        // Adds an address, and returns whether it is scanned.
        let extend = |byte: u8, lookahead, old_coin_meanwhile: Option<u8>| {
            let StoredRange { id: range, used, .. } =
                addresses::open_range(tx, CHAIN, "main", KEY, false, lookahead).unwrap();
            addresses::add(tx, CHAIN, &[batch(range, byte.into(), text(byte))]).unwrap();
            if let Some(byte) = old_coin_meanwhile {
                addresses::mark_used(tx, CHAIN, &text(byte), DepositAge::Old).unwrap();
            }
            addresses::require_no_scan(tx, range, used).unwrap();
            scan(HONEST) == 1
        };
        assert!(extend(2, 1, None));
        for (age, byte) in [(DepositAge::New, 3), (DepositAge::Old, 4)] {
            addresses::mark_used(tx, CHAIN, &OWN.to_string(), age).unwrap();
            assert_eq!(extend(byte, 1, None), age == DepositAge::Old);
        }
        assert!(extend(5, 2, None) && !extend(6, 2, None), "after a rise of the lookahead");
        assert!(!extend(7, 2, Some(6)) && extend(8, 2, None), "after a coin found meanwhile");
        assert_eq!(scan(LIAR), 8, "a new endpoint scans all");
        let range = addresses::open_range(tx, CHAIN, "main", KEY, false, 2).unwrap().id;
        addresses::require_scan(tx, range).unwrap();
        assert!(extend(9, 2, None), "after the policy has enlarged the range");
        for (ignored, scanned) in [("ho", 0), ("hot", 0), ("hot", 0), ("other", 9)] {
            addresses::set_ignored(tx, &[ignored.to_owned()].into()).unwrap();
            assert_eq!(scan(HONEST), scanned);
        }
    });
}

#[test]
fn a_new_endpoint_inherits_the_coins_that_most_old_ones_hold() {
    with_journal(|journal| {
        let tx = &journal.tx;
        let coin = |name: &str| WatchedCoin { outpoint: name.to_owned(), address: OWN, value: 5 };
        let spend = |follower, height, names: &[&str]| {
            let inputs = names.iter().map(ToString::to_string).collect();
            BTreeSet::from_iter(coins::spend(tx, follower, height, inputs).unwrap().into_keys())
        };
        for follower in [HONEST, LIAR] {
            coins::add(
                tx,
                CHAIN,
                follower,
                &["spent", "unspent", "recent"].map(coin),
                DepositAge::Old,
            )
            .unwrap();
            spend(follower, 1, &["spent"]);
            journal.add(follower, 1, &[]);
            let head =
                Head { height: 1, hash: None, final_height: 1, finality: FinalityBasis::Height };
            blocks::confirm(tx, journal.context(follower), &head).unwrap();
        }
        coins::add(tx, CHAIN, LIAR, &[coin("planted")], DepositAge::Old).unwrap();
        // The new endpoint starts at the slower one's height, and reads this block again.
        spend(HONEST, 2, &["recent"]);
        journal.add(HONEST, 2, &[]);
        // The first replacement never scans.
        followers::register(tx, &[(CHAIN, "mistyped".into())]).unwrap();
        let new = followers::register(tx, &[(CHAIN, "new".into())]).unwrap()[0];
        let found = spend(new, 2, &["spent", "unspent", "recent", "planted"]);
        assert_eq!(Vec::from_iter(found), ["recent", "unspent"]);
    });
}

#[test]
fn the_only_endpoint_that_has_answered_cannot_plant_coins() {
    with_journal(|journal| {
        let (tx, outpoint) = (&journal.tx, "planted".to_owned());
        let coin = WatchedCoin { outpoint: outpoint.clone(), address: OWN, value: 5 };
        coins::add(tx, CHAIN, LIAR, &[coin], DepositAge::Old).unwrap();
        journal.add(LIAR, 1, &[]);
        followers::register(tx, &["honest", "liar"].map(|it| (CHAIN, it.into()))).unwrap();
        assert!(coins::spend(tx, HONEST, 2, vec![outpoint]).unwrap().is_empty());
    });
}

#[test]
fn an_outflow_seen_while_the_clock_was_ahead_is_due_once_it_is_corrected() {
    with_journal(|journal| {
        let tx = &journal.tx;
        let corrected_ms = NOW_MS - 10_800_000;
        let due = || outflows::due(tx, MovementState::New, corrected_ms).unwrap();
        journal.add(HONEST, 1, &[&movement(MovementKind::Transaction, "early")]);
        assert!(due().is_empty());

        schedule::rewind(tx, corrected_ms).unwrap();
        let outflow = due().pop().unwrap();
        assert_eq!(outflow.seen_ms, corrected_ms);

        for (due_ms, count) in [(corrected_ms + outflows::MAX_PAUSE_MS, 0), (NOW_MS, 1)] {
            let finding = Finding::Postponed(due_ms);
            outflows::record(tx, &journal.directory, &outflow, finding, corrected_ms).unwrap();
            schedule::rewind(tx, corrected_ms).unwrap();
            assert_eq!(due().len(), count);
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
fn the_outflows_of_a_removed_chain_hide_no_others() {
    with_journal(|journal| {
        let tx = &journal.tx;
        let removed = Chain::Ethereum(10);
        let endpoints = [(CHAIN, "honest".to_owned()), (removed, "removed".to_owned())];
        let follower = followers::register(tx, &endpoints).unwrap()[1];
        let directory = Directory {
            chain: removed,
            accounts: Arc::default(),
            tokens: BTreeSet::new(),
            policy: Arc::clone(&journal.directory.policy),
            blocked: Arc::default(),
            ..journal.directory
        };
        let context = FollowerContext { follower, directory: &directory, now_ms: NOW_MS };
        let outflow = |number: u32| movement(MovementKind::Transaction, &number.to_string());
        let movements = (0..200).map(outflow).collect();
        let block = Block { height: 1, hash: "1".to_owned(), movements, ..Block::default() };
        blocks::apply(tx, context, &block, &final_head(1, "1")).unwrap();

        followers::register(tx, &endpoints[..1]).unwrap();
        journal.add(HONEST, 1, &[&movement(MovementKind::Transaction, "theft")]);

        let due = || outflows::due(tx, MovementState::New, NOW_MS).unwrap();
        for batch in [due(), outflows::overdue(tx, u64::MAX).unwrap()] {
            assert_eq!(Vec::from_iter(batch.iter().map(|outflow| outflow.chain)), [CHAIN]);
        }

        // They are checked once the chain is configured again.
        followers::register(tx, &endpoints).unwrap();
        assert!(due().iter().any(|outflow| outflow.chain == removed));
    });
}

#[test]
fn a_wallet_keeps_its_first_key_until_the_operator_allows_another() {
    with_journal(|journal| {
        let is_pinned = |key: u8, may_change| {
            addresses::pin_key(&journal.tx, "hot", &[key], may_change).unwrap()
        };
        assert!(is_pinned(1, false) && !is_pinned(2, false) && is_pinned(1, false));
        assert!(is_pinned(2, true) && is_pinned(2, false) && !is_pinned(1, false));
    });
}

#[test]
fn a_deposit_is_confirmed_when_finality_advances_without_a_new_block() {
    with_journal(|journal| {
        for follower in [HONEST, LIAR] {
            journal.add(follower, 1, &[&movement(MovementKind::Deposit, "paid")]);
            let head = final_head(1, "1");
            blocks::confirm(&journal.tx, journal.context(follower), &head).unwrap();
        }
        assert_eq!(journal.take_events(), "deposit-seen deposit-confirmed");
    });
}

/// Returns a head that is itself final.
fn final_head(height: u64, hash: &str) -> Head {
    Head {
        height,
        hash: None,
        final_height: height,
        finality: FinalityBasis::Hash(hash.to_owned()),
    }
}

/// Adds a block at both endpoints, and returns the events. Block 5 has a deposit.
fn add_under(journal: &Journal<'_>, height: u64, head: &Head) -> String {
    let (hash, parent_height) = (height.to_string(), height.saturating_sub(1));
    let movements = Vec::from_iter((height == 5).then(|| movement(MovementKind::Deposit, "paid")));
    let block =
        Block { height, hash, parent: String::new(), parent_height, movements, ..Block::default() };
    for follower in [HONEST, LIAR] {
        blocks::apply(&journal.tx, journal.context(follower), &block, head).unwrap();
    }
    journal.take_events()
}

#[test]
fn the_finality_of_another_branch_confirms_no_deposit() {
    for final_height in [5, 6, 9] {
        with_journal(|journal| {
            let head = Head { height: 6, ..final_head(final_height, "other") };
            assert_eq!([5, 6].map(|it| add_under(journal, it, &head)), ["deposit-seen", ""]);
            for follower in [HONEST, LIAR] {
                blocks::confirm(&journal.tx, journal.context(follower), &head).unwrap();
            }
            assert_eq!(journal.take_events(), "");
        });
    }
}

#[test]
fn confirmations_are_counted_on_the_branch_that_was_read() {
    with_journal(|journal| {
        let head =
            Head { height: 20, hash: None, final_height: 18, finality: FinalityBasis::Depth };
        let events = [5, 6, 7].map(|it| add_under(journal, it, &head));
        assert_eq!(events, ["deposit-seen", "", "deposit-confirmed"]);
    });
}

#[test]
fn instant_finality_confirms_at_once_and_also_behind_the_head() {
    with_journal(|journal| {
        assert_eq!(add_under(journal, 5, &final_head(5, "5")), "deposit-seen deposit-confirmed");
    });
    with_journal(|journal| {
        let mut earlier = final_head(1_000, "a false height");
        let events = [(5, 7), (6, 8), (7, 9), (8, 10)].map(|(next, newest)| {
            let mut head = final_head(newest, &newest.to_string());
            head.keep_unread_final_block(earlier.clone(), next);
            earlier = head;
            add_under(journal, next, &earlier)
        });
        assert_eq!(events, ["deposit-seen", "", "deposit-confirmed", ""]);
        assert_eq!(earlier.final_height, 10);
    });
}

#[test]
fn the_last_old_endpoint_cannot_withdraw_final_movements() {
    with_journal(|journal| {
        let [first, replay] = ["first", "replay"].map(|it| movement(MovementKind::Allowance, it));
        journal.index(KEY);
        for follower in [HONEST, LIAR] {
            journal.add(follower, 1, &[&first, &movement(MovementKind::Deposit, "paid")]);
            journal.add(follower, 2, &[]);
        }
        assert_eq!(journal.evaluate(), Some(true));
        let names = ["a", "b", "liar"].map(|it| (CHAIN, it.into()));
        let followers = followers::register(&journal.tx, &names).unwrap();
        (0..2).for_each(|_| journal.roll_back(LIAR));
        assert!(!journal.take_events().contains("deposit-reverted"));
        followers[..2].iter().for_each(|it| journal.add(*it, 3, &[&replay]));
        assert_eq!((journal.evaluate(), journal.would_freeze()), (Some(false), true));
    });
}

#[test]
fn new_endpoints_read_the_movements_that_await_finality_again() {
    for is_reorg in [false, true] {
        with_journal(|journal| {
            let [old, new] = ["old", "new"].map(|it| movement(MovementKind::Allowance, it));
            let deposit = movement(MovementKind::Deposit, "paid");
            journal.index(KEY);
            for follower in [HONEST, LIAR] {
                journal.add(follower, 5, &[&old, &deposit]);
            }
            assert_eq!(journal.evaluate(), Some(true));
            let movements = if is_reorg { vec![&new] } else { vec![&old, &deposit] };
            let names = ["a", "b"].map(|it| (CHAIN, it.into()));
            for follower in followers::register(&journal.tx, &names).unwrap() {
                assert_eq!(followers::open_cursor(&journal.tx, follower, 9).unwrap().next, 5);
                journal.add(follower, 5, &movements);
                journal.add(follower, 6, &[]);
            }
            assert!(journal.take_events().ends_with(if is_reorg {
                "reverted"
            } else {
                "confirmed"
            }));
            assert!(!is_reorg || journal.evaluate() == Some(true));
        });
    }
}

#[test]
fn two_descriptions_of_one_transaction_share_its_request() {
    with_journal(|journal| {
        let signed = |byte| Movement {
            exact: Some([byte; 32]),
            ..movement(MovementKind::Transaction, "paid")
        };
        let with_token = Movement { amount: "7".to_owned(), ..signed(4) };
        journal.index(KEY);
        for (height, movement) in (1..).zip([signed(4), with_token, signed(5)]) {
            for follower in [HONEST, LIAR] {
                journal.add(follower, height, &[&movement]);
            }
            assert_eq!(journal.evaluate(), Some(height < 3));
        }
    });
}

#[test]
fn a_released_journal_keeps_its_position_and_gains_stalls_and_scans() {
    let mut connection = rusqlite::Connection::open_in_memory().unwrap();
    let tx = connection.transaction().unwrap();
    tx.execute_batch(SCHEMA).unwrap();
    tx.execute_batch(
        "INSERT INTO follower (chain, endpoint, next) VALUES ('ethereum:1', 'old', 7)",
    )
    .unwrap();
    let start = |endpoint: &str| {
        migrate(&tx).unwrap();
        let follower = followers::register(&tx, &[(CHAIN, endpoint.into())]).unwrap()[0];
        let (stalls, scans) = (stalls::load(&tx).unwrap(), approvals::load(&tx, CHAIN).unwrap());
        (followers::open_cursor(&tx, follower, 0).unwrap().next, stalls.len(), scans.len())
    };
    assert_eq!(start("old"), (7, 0, 0));
    assert!(followers::has_position(&tx, CHAIN).unwrap());
    assert!(!followers::has_position(&tx, Chain::Ethereum(10)).unwrap());
    stalls::save(&tx, &[1].into()).unwrap();
    approvals::save(&tx, CHAIN, &[(("old".into(), [1; 20]), Default::default())].into()).unwrap();
    assert_eq!([start("old"), start("new")], [(7, 1, 1), (7, 0, 0)]);
}

#[test]
fn new_addresses_are_written_in_order_and_a_deposit_range_keeps_its_own() {
    with_journal(|Journal { tx, .. }| {
        tx.execute_batch(
            "CREATE TEMP TABLE written (address TEXT); \
             CREATE TEMP TRIGGER log AFTER INSERT ON address \
             BEGIN INSERT INTO written VALUES (new.address); END",
        )
        .unwrap();
        let open = |name, is_change| addresses::open_range(tx, CHAIN, name, KEY, is_change, 9);
        let deposit = open("deposit", false).unwrap().id;
        let change = open("change", true).unwrap().id;
        let batches = [(deposit, "c"), (change, "c"), (change, "b"), (change, "a"), (deposit, "b")]
            .map(|(range, address)| batch(range, 1, address.to_owned()));

        addresses::add(tx, CHAIN, &batches).unwrap();

        let select = "SELECT address, range_id FROM written CROSS JOIN address USING (address) \
            ORDER BY written.rowid";
        let written: Vec<(String, i64)> = query_all(tx, select, NO_VALUES).unwrap();
        assert_eq!(written, [("a".into(), change), ("b".into(), deposit), ("c".into(), deposit)]);
    });
}
