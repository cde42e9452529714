//! The ledger under endpoints that lie, lag and reorganise, and through the loss of a journal.

mod own_payments;

use bitcoin::constants::COINBASE_MATURITY;
use quorate_chain_access::{
    changes::{BalanceChange, Cause},
    unreadable::UnreadableTransaction,
};
use quorate_proto::books::{BooksPage, PageHash, Row, RowKind, SignedAmount};
use rusqlite::Connection;

use super::*;
use crate::watcher::store::{
    breaches::DepositBlock, checks::DueHoldings, entries::EntryState, holdings::Holding,
    ledger::HeightRange, postings::PostingSource, recovery::RecoveredPage,
};

const CUSTOMER: Address = Address::Ethereum([9; 20]);
const CHILD: Address = Address::Ethereum([7; 20]);
const ALL: [i64; 3] = [1, 2, 3];

/// A journal with a main and a deposit address, and three endpoints, of which two must agree.
struct Books<'a> {
    tx: Tx<'a>,
    directory: Directory,
}

impl<'a> Books<'a> {
    fn open(connection: &'a mut Connection, chain: Chain) -> Self {
        let tx = connection.transaction().unwrap();
        tx.execute_batch(SCHEMA).unwrap();
        migrate(&tx).unwrap();
        followers::register(&tx, &["a", "b", "c"].map(|name| (chain, name.to_owned()))).unwrap();
        let policy = include_bytes!("../../../../../../examples/policies/tiers.toml");
        let directory = Directory {
            chain,
            quorum: 2,
            accounts: Arc::new([(OWN, "hot"), (CHILD, "hot/7")].into_iter().collect()),
            tokens: BTreeSet::new(),
            last_scan: 1,
            policy: Arc::new(Document::parse(policy).unwrap()),
            blocked: Arc::default(),
        };
        Self { tx, directory }
    }

    fn context(&self, follower: i64) -> FollowerContext<'_> {
        FollowerContext { follower, directory: &self.directory, now_ms: NOW_MS }
    }

    /// Has endpoints report a block, and the one two before it as final.
    fn report(&self, followers: &[i64], block: &Block) {
        let (height, finality) = (block.height, FinalityBasis::Height);
        let head = Head { height, hash: None, final_height: height.saturating_sub(2), finality };
        for follower in followers {
            blocks::apply(&self.tx, self.context(*follower), block, &head).unwrap();
        }
    }

    fn mine(&self, followers: &[i64], heights: std::ops::RangeInclusive<u64>) {
        heights.for_each(|height| self.report(followers, &block(height, &[])));
    }

    fn seal(&self) -> BooksPage {
        let next = pages::newest(&self.tx).unwrap().map(|it| it.page.next(it.hash, NOW_MS));
        let first = || BooksPage::first("c".to_owned(), "w".to_owned(), "00".repeat(16), NOW_MS);
        pages::seal(&self.tx, next.unwrap_or_else(first)).unwrap()
    }

    fn import(&self, page: &BooksPage) {
        let recovered = RecoveredPage { page: page.clone(), content: page.encode() };
        recovery::import(&self.tx, &[recovered]).unwrap();
    }

    fn events(&self) -> Vec<(String, String)> {
        let events = outbox::queued(&self.tx).unwrap();
        outbox::dequeue(&self.tx, i64::MAX).unwrap();
        let text = |entry: &quorate_audit::AuditEntry, name| {
            entry.text(name).unwrap_or_default().to_owned()
        };
        let all = events
            .iter()
            .map(|queued| (text(&queued.entry, "event"), text(&queued.entry, "movement")));
        all.filter(|(event, _)| event != "endpoints-disagree").collect()
    }

    /// Returns the booked balance of the deposit address.
    fn balance(&self) -> String {
        let (chain, holding) =
            (self.directory.chain, Holding { address: CHILD, asset: Asset::Native });
        let difference = holdings::difference(&self.tx, chain, holding, u64::MAX, Amount::ZERO);
        difference.unwrap().negated().to_string()
    }
}

fn deposit(transaction: &str, from: Address) -> Movement {
    let value = (Asset::Native, Amount::from_u64(5));
    Movement::new(MovementKind::Deposit, CHILD, transaction, value, [from])
}

fn block(height: u64, deposits: &[(&Movement, Cause)]) -> Block {
    let change = |(index, (movement, cause)): (usize, &(&Movement, Cause))| BalanceChange {
        address: CHILD,
        asset: Asset::Native,
        amount: SignedAmount::parse(&movement.amount).unwrap(),
        cause: *cause,
        transaction: movement.transaction.clone(),
        counterparty: movement.counterparties.first().map(|it| Address::parse(it).unwrap()),
        deposit: Some(index),
    };
    let parent_height = height.saturating_sub(1);
    Block {
        height,
        hash: height.to_string(),
        parent: parent_height.to_string(),
        parent_height,
        time_ms: height.saturating_mul(1_000),
        movements: deposits.iter().map(|(it, _)| (*it).clone()).collect(),
        changes: deposits.iter().enumerate().map(change).collect(),
        ..Block::default()
    }
}

#[test]
fn an_unreadable_transaction_has_every_asset_of_its_addresses_reconciled() {
    let mut connection = Connection::open_in_memory().unwrap();
    let mut books = Books::open(&mut connection, CHAIN);
    let token = Asset::Erc20([5; 20]);
    books.directory.tokens.insert(token);
    let unreadable = UnreadableTransaction { position: 0, id: None, addresses: [CHILD].into() };
    books.report(&ALL, &Block { unreadable: vec![unreadable], ..block(10, &[]) });

    let due = checks::due(&books.tx, CHAIN, 10, NOW_MS, 10).unwrap().holdings;
    assert_eq!(due, [token, Asset::Native].map(|asset| Holding { address: CHILD, asset }));
}

#[test]
fn a_check_postponed_while_the_clock_was_ahead_is_due_once_it_is_corrected() {
    let mut connection = Connection::open_in_memory().unwrap();
    let books = Books::open(&mut connection, CHAIN);
    let holding = Holding { address: CHILD, asset: Asset::Native };

    for (due_ms, is_due) in [(NOW_MS + 60_000, false), (NOW_MS + 10_800_000, true)] {
        checks::postpone(&books.tx, CHAIN, holding, 10, due_ms).unwrap();
        schedule::rewind(&books.tx, NOW_MS).unwrap();
        let due = checks::due(&books.tx, CHAIN, 10, NOW_MS, 10).unwrap();
        assert_eq!(due.holdings.contains(&holding), is_due);
    }
}

#[test]
fn one_endpoint_gets_an_address_read_once_in_ten_minutes() {
    let mut connection = Connection::open_in_memory().unwrap();
    let books = Books::open(&mut connection, CHAIN);
    for height in 10..20 {
        let unreadable = UnreadableTransaction { position: 0, id: None, addresses: [CHILD].into() };
        books.report(&[1], &Block { unreadable: vec![unreadable], ..block(height, &[]) });
        books.mine(&[2, 3], height..=height);
    }

    let due = |now_ms| checks::due(&books.tx, CHAIN, 19, now_ms, 2).unwrap();
    assert_eq!(due(NOW_MS), DueHoldings { holdings: vec![], is_full: false });
    let holding = Holding { address: CHILD, asset: Asset::Native };
    assert_eq!(due(NOW_MS + 600_000), DueHoldings { holdings: vec![holding], is_full: false });
}

#[test]
fn a_withdrawal_that_only_a_search_finds_is_unverified() {
    let mut connection = Connection::open_in_memory().unwrap();
    let books = Books::open(&mut connection, CHAIN);
    books.mine(&ALL, 10..=11);

    let mut theft = paid(11, &deposit("theft", CUSTOMER));
    theft.changes[0].amount = theft.changes[0].amount.negated();
    theft.changes[0].deposit = None;
    let place = ledger::LedgerBlock { height: 11, hash: theft.hash.clone(), time_ms: 11_000 };
    let posting = postings::of_block(CHAIN, &theft).remove(0);
    let entry =
        posting.entry(&books.tx, &books.directory, &place, PostingSource::Search).unwrap().unwrap();
    entries::book(&books.tx, CHAIN, &entry).unwrap();
    books.mine(&ALL, 12..=14);

    assert_eq!(books.events(), [("outflow-unverified".to_owned(), posting.id)]);
    assert!(books.seal().rows[0].has_mark("unverified"));
    assert_eq!(outflows::counts(&books.tx, 0).unwrap()[&CHAIN.to_string()].unverified, 1);
}

/// A thief can delegate an address to a contract and drain it in one transaction (EIP-7702).
#[test]
fn a_traced_withdrawal_in_an_unsigned_transaction_is_marked_once() {
    let mut connection = Connection::open_in_memory().unwrap();
    let books = Books::open(&mut connection, CHAIN);
    let movements = vec![movement(MovementKind::Delegation, "theft")];
    books.report(&ALL, &Block { movements, ..block(10, &[]) });
    let delegation = outflows::due(&books.tx, MovementState::New, NOW_MS).unwrap().remove(0);
    outflows::record(&books.tx, &books.directory, &delegation, Finding::Unsigned, NOW_MS).unwrap();

    let holding = Holding { address: OWN, asset: Asset::Native };
    let tip = ledger::block_from(&books.tx, CHAIN, 10).unwrap().unwrap();
    let loss = SignedAmount::parse("-5").unwrap();
    let mut row = holding.start_row(&books.directory, &tip, loss).unwrap();
    row.id = row_ids::inner_transfer(CHAIN, OWN, 10, 0);
    row.kind = RowKind::Withdrawal;
    row.transaction_hash = Some("theft".to_owned());
    row.marks = vec!["unsigned".to_owned()];
    entries::book(&books.tx, CHAIN, &entries::Entry::in_own_block(row, None)).unwrap();

    books.mine(&ALL, 11..=12);
    assert_eq!(books.seal().rows[0].marks, ["unsigned"]);
}

#[test]
fn one_endpoint_cannot_hide_a_deposit_as_unreadable() {
    let mut connection = Connection::open_in_memory().unwrap();
    let books = Books::open(&mut connection, CHAIN);
    let unreadable = UnreadableTransaction { position: 0, id: None, addresses: [CHILD].into() };
    books.report(&[1], &Block { unreadable: vec![unreadable], ..block(10, &[]) });
    books.report(&[2, 3], &paid(10, &deposit("real", CUSTOMER)));
    books.mine(&ALL, 11..=12);
    assert_eq!(books.balance(), "5");
}

fn paid(height: u64, movement: &Movement) -> Block {
    block(height, &[(movement, Cause::Transfer)])
}

fn summary(rows: &[Row]) -> Vec<String> {
    rows.iter().map(|it| format!("{} {} in {}", it.kind, it.amount, it.block)).collect()
}

#[test]
fn one_endpoint_neither_adds_nor_hides_a_row() {
    let mut connection = Connection::open_in_memory().unwrap();
    let books = Books::open(&mut connection, CHAIN);
    let [real, forged] = ["real", "forged"].map(|it| deposit(it, CUSTOMER));
    books.report(&[1], &paid(10, &real));
    books.report(&[2], &paid(10, &forged));
    books.mine(&[1, 2], 11..=13);
    let page = books.seal();
    assert!(page.rows.is_empty() && page.chains.is_empty(), "{page:?}");

    books.report(&[3], &paid(10, &real));
    let page = books.seal();
    assert_eq!(summary(&page.rows), ["deposit 5 in 10"]);
    assert_eq!(page.rows[0].id, hex::encode(real.id(CHAIN)));
    assert_eq!((page.rows[0].time_ms, page.chains[0].opened_block), (10_000, 9));
    assert_eq!(page.chains[0].block, 11);
}

#[test]
fn a_reorg_moves_a_row_before_it_is_final() {
    let mut connection = Connection::open_in_memory().unwrap();
    let (books, real) = (Books::open(&mut connection, CHAIN), deposit("real", CUSTOMER));
    books.mine(&ALL, 10..=10);
    books.report(&ALL, &Block { hash: "orphan".to_owned(), ..paid(11, &real) });
    assert_eq!((books.balance(), books.seal().rows), ("5".to_owned(), Vec::new()));
    for follower in ALL {
        blocks::roll_back(&books.tx, books.context(follower)).unwrap();
    }
    assert_eq!(books.balance(), "0");

    books.mine(&ALL, 11..=11);
    books.report(&ALL, &paid(12, &real));
    books.mine(&ALL, 13..=14);
    assert_eq!(summary(&books.seal().rows), ["deposit 5 in 12"]);
    assert_eq!(books.balance(), "5");
}

#[test]
fn coins_from_a_watched_address_are_not_creditable() {
    let mut connection = Connection::open_in_memory().unwrap();
    let books = Books::open(&mut connection, CHAIN);
    books.report(&ALL, &paid(10, &deposit("gas", OWN)));
    books.mine(&ALL, 11..=12);
    assert_eq!(summary(&books.seal().rows), ["internal 5 in 10"]);
}

#[test]
fn one_endpoint_cannot_have_an_unspendable_deposit_confirmed() {
    let mut connection = Connection::open_in_memory().unwrap();
    let (books, held) = (Books::open(&mut connection, CHAIN), deposit("held", CUSTOMER));
    books.report(&[1], &paid(10, &held));
    books.report(&[2], &block(10, &[(&held, Cause::Unspendable)]));
    books.mine(&[1, 2], 11..=12);
    books.report(&[3], &block(10, &[(&held, Cause::Unspendable)]));
    books.mine(&[3], 11..=12);
    let id = hex::encode(held.id(CHAIN));
    assert_eq!(
        books.events(),
        ["deposit-seen", "deposit-held"].map(|it| (it.to_owned(), id.clone()))
    );
    assert_eq!(summary(&books.seal().rows), ["held 5 in 10"]);
}

#[test]
fn a_coinbase_output_is_confirmed_when_mature_even_after_a_lost_journal() {
    let chain = Chain::parse("bitcoin:regtest").unwrap();
    let mut first = Connection::open_in_memory();
    let mut second = Connection::open_in_memory();
    let (lost, reward) =
        (Books::open(first.as_mut().unwrap(), chain), deposit("coinbase", CUSTOMER));
    lost.report(&ALL, &block(10, &[(&reward, Cause::Immature)]));
    lost.mine(&ALL, 11..=12);
    let page = lost.seal();
    assert_eq!(summary(&page.rows), ["held 5 in 10"]);

    let books = Books::open(second.as_mut().unwrap(), chain);
    assert!(!followers::has_position(&books.tx, chain).unwrap());
    books.import(&page);
    assert!(followers::has_position(&books.tx, chain).unwrap());
    assert_eq!(followers::open_cursor(&books.tx, 1, 500).unwrap().next, 11);
    // Bitcoin Core lets block 110 spend the coinbase of block 10.
    let last = u64::from(COINBASE_MATURITY).saturating_add(9);
    books.mine(&ALL, 11..=last.saturating_add(1));
    assert_eq!((books.seal().rows, books.events()), (Vec::new(), Vec::new()));
    books.mine(&ALL, last.saturating_add(2)..=last.saturating_add(2));
    let (rows, id) = (books.seal().rows, hex::encode(reward.id(chain)));
    assert_eq!(summary(&rows), ["held -5 in 109", "deposit 5 in 109"]);
    assert_eq!((rows[0].reverses.as_ref(), &rows[1].id), (Some(&page.rows[0].id), &id));
    assert_eq!(books.events(), [("deposit-confirmed".to_owned(), id)]);
    assert_eq!(books.balance(), "5");
}

#[test]
fn a_coinbase_output_that_matures_in_skipped_blocks_is_released_after_a_lost_journal() {
    let chain = Chain::parse("bitcoin:regtest").unwrap();
    let mut first = Connection::open_in_memory();
    let mut second = Connection::open_in_memory();
    let lost = Books::open(first.as_mut().unwrap(), chain);
    let [released, held] = ["released", "held"].map(|name| deposit(name, CUSTOMER));
    lost.report(&ALL, &block(10, &[(&released, Cause::Immature)]));
    lost.mine(&ALL, 11..=108);
    lost.report(&ALL, &block(109, &[(&held, Cause::Immature)]));
    lost.mine(&ALL, 110..=111);
    let extent = ledger::extent(&lost.tx, chain).unwrap().unwrap();
    skip::skip_to(&lost.tx, chain, extent, 500).unwrap();
    let page = lost.seal();
    assert_eq!((page.rows.len(), page.chains[0].block), (4, 499));

    let books = Books::open(second.as_mut().unwrap(), chain);
    books.import(&page);
    books.mine(&ALL, 500..=502);
    assert_eq!(summary(&books.seal().rows), ["held -5 in 500", "deposit 5 in 500"]);
    assert_eq!(books.events(), [("deposit-confirmed".to_owned(), hex::encode(held.id(chain)))]);
    assert_eq!(books.balance(), "10");
}

#[test]
fn a_recovery_between_the_pages_of_one_block_books_each_row_once() {
    let mut first = Connection::open_in_memory();
    let mut second = Connection::open_in_memory();
    let lost = Books::open(first.as_mut().unwrap(), CHAIN);
    let deposits = Vec::from_iter((0..300).map(|it| deposit(&it.to_string(), CUSTOMER)));
    let full = block(10, &Vec::from_iter(deposits.iter().map(|it| (it, Cause::Transfer))));
    lost.report(&[1, 2], &full);
    lost.mine(&[1, 2], 11..=12);
    let page = lost.seal();
    assert_eq!((page.rows.len(), page.chains[0].block), (250, 9));

    let books = Books::open(second.as_mut().unwrap(), CHAIN);
    books.import(&page);
    books.report(&[1, 2], &full);
    books.mine(&[1, 2], 11..=12);
    let next = books.seal();
    let ids: BTreeSet<_> = page.rows.iter().chain(&next.rows).map(|it| &it.id).collect();
    assert_eq!((next.rows.len(), ids.len(), next.chains[0].block), (50, 300, 10));
    assert!(next.rows.iter().all(|it| it.kind == RowKind::Deposit));
    assert_eq!(books.balance(), "1500");
}

#[test]
fn blocks_that_an_earlier_release_has_read_are_read_again() {
    let mut connection = Connection::open_in_memory().unwrap();
    let books = Books::open(&mut connection, CHAIN);
    books.mine(&ALL, 10..=14);
    books.tx.execute("UPDATE follower SET next = 40 WHERE id = 1", []).unwrap();
    assert_eq!(ALL.map(|it| followers::open_cursor(&books.tx, it, 0).unwrap().next), [15; 3]);
}

#[test]
fn only_a_new_journal_rotates_by_default() {
    for is_released in [false, true] {
        let mut connection = Connection::open_in_memory().unwrap();
        let tx = connection.transaction().unwrap();
        tx.execute_batch(SCHEMA).unwrap();
        if is_released {
            tx.execute("INSERT INTO follower (chain, endpoint) VALUES ('ethereum:1', 'a')", [])
                .unwrap();
        }
        migrate(&tx).unwrap();
        followers::register(&tx, &[(CHAIN, "a".to_owned())]).unwrap();
        migrate(&tx).unwrap();
        assert_eq!(passes::rotates_by_default(&tx).unwrap(), !is_released);
    }
}

#[test]
fn a_block_that_an_earlier_release_has_orphaned_is_not_booked() {
    let mut connection = Connection::open_in_memory().unwrap();
    let books = Books::open(&mut connection, CHAIN);
    books.mine(&ALL, 10..=12);
    books
        .report(&ALL, &Block { hash: "orphan".to_owned(), ..paid(13, &deposit("gone", CUSTOMER)) });
    let earlier_release = "UPDATE block SET hash = '13' WHERE height = 13; DELETE FROM sighting; \
        UPDATE follower SET next = 20, final = 17";
    books.tx.execute_batch(earlier_release).unwrap();
    followers::forget_stale_reports(&books.tx).unwrap();
    agreement::advance(&books.tx, &books.directory, NOW_MS).unwrap();
    assert_eq!((books.seal().rows, books.balance()), (Vec::new(), "0".to_owned()));
    assert_eq!(ALL.map(|it| followers::open_cursor(&books.tx, it, 0).unwrap().next), [13; 3]);
}

#[test]
fn an_endpoint_that_started_later_reads_the_first_blocks_too() {
    let mut connection = Connection::open_in_memory().unwrap();
    let books = Books::open(&mut connection, CHAIN);
    books.mine(&[3], 12..=12);
    books.mine(&[1, 2], 10..=11);
    assert_eq!(ALL.map(|it| followers::open_cursor(&books.tx, it, 0).unwrap().next), [12, 12, 10]);
}

#[test]
fn a_token_that_was_added_between_two_readings_does_not_stop_the_books() {
    let mut connection = Connection::open_in_memory().unwrap();
    let mut books = Books::open(&mut connection, CHAIN);
    books.mine(&[1], 10..=13);
    books.directory.tokens.insert(Asset::Erc20([4; 20]));
    books.report(&[2], &paid(10, &deposit("seen once", CUSTOMER)));
    books.mine(&[2], 11..=13);
    assert_eq!(books.seal().chains, []);
    books.report(&[1, 2], &Block { time_ms: 610_000, ..block(14, &[]) });
    books.mine(&[1, 2], 15..=16);
    let page = books.seal();
    assert_eq!((page.rows.len(), page.chains[0].block), (0, 14));
    let due = checks::due(&books.tx, CHAIN, 13, NOW_MS, 9).unwrap().holdings;
    assert_eq!(due, [Holding { address: CHILD, asset: Asset::Native }]);
}

#[test]
fn one_endpoint_does_not_date_a_block() {
    let mut connection = Connection::open_in_memory().unwrap();
    let (books, real) = (Books::open(&mut connection, CHAIN), deposit("real", CUSTOMER));
    books.mine(&ALL, 9..=9);
    for (follower, time_ms) in [(1, u64::MAX), (2, 10_000), (3, u64::MAX >> 20)] {
        books.report(&[follower], &Block { time_ms, ..paid(10, &real) });
    }
    books.mine(&ALL, 11..=12);
    assert_eq!(books.seal().rows[0].time_ms, 9_000);
}

#[test]
fn the_spendable_part_of_a_held_deposit_keeps_the_id() {
    let whole = deposit("mixed", CUSTOMER);
    let mut mixed = block(10, &[(&whole, Cause::Unspendable)]);
    let part = BalanceChange { cause: Cause::Transfer, deposit: None, ..mixed.changes[0].clone() };
    mixed.changes.push(part);
    let ids = Vec::from_iter(postings::of_block(CHAIN, &mixed).into_iter().map(|it| it.id));
    assert!(ids[0] != ids[1] && ids[1] == hex::encode(whole.id(CHAIN)), "{ids:?}");
}

#[test]
fn pages_from_a_clock_that_was_ahead_are_dated_back() {
    let mut connection = Connection::open_in_memory().unwrap();
    let books = Books::open(&mut connection, CHAIN);
    let delivered = books.seal();
    let ahead = delivered.next(pages::hash_at(&books.tx, 0).unwrap().unwrap(), u64::MAX >> 8);
    pages::seal(&books.tx, ahead).unwrap();
    books.seal();
    pages::redate(&books.tx, 1, NOW_MS).unwrap();
    let encoded = pages::batch(&books.tx, 0).unwrap();
    let all = Vec::from_iter(encoded.iter().map(|it| BooksPage::decode(it).unwrap()));
    assert_eq!(all[0], delivered);
    assert_eq!([1, 2].map(|it| all[it].issued_ms.saturating_sub(NOW_MS)), [1, 2]);
    assert_eq!(all[2].previous, Some(PageHash::of(&encoded[1])));
    assert_eq!(pages::newest(&books.tx).unwrap().unwrap().hash, PageHash::of(&encoded[2]));
}

#[test]
fn a_pruned_outflow_is_not_evaluated_again_when_its_block_is() {
    let mut connection = Connection::open_in_memory().unwrap();
    let books = Books::open(&mut connection, CHAIN);
    books.mine(&ALL, 10..=12);
    books.tx.execute("UPDATE follower SET next = 20, final = 17", []).unwrap();
    let outflow = |height: u64| {
        let movements = vec![movement(MovementKind::Transaction, &height.to_string())];
        Block { movements, ..block(height, &[]) }
    };
    let new = followers::register(&books.tx, &[(CHAIN, "archive".to_owned())]).unwrap();
    assert_eq!(followers::open_cursor(&books.tx, new[0], 0).unwrap().next, 11);
    (11..=18).for_each(|height| books.report(&new, &outflow(height)));
    let new = outflows::due(&books.tx, MovementState::New, NOW_MS).unwrap();
    assert_eq!(Vec::from_iter(new.iter().map(|it| it.height)), [18]);
}

#[test]
fn the_books_continue_after_skipped_blocks() {
    let mut connection = Connection::open_in_memory().unwrap();
    let books = Books::open(&mut connection, CHAIN);
    books.mine(&ALL, 10..=12);
    books.report(&ALL, &paid(13, &deposit("not final", CUSTOMER)));
    let extent = ledger::extent(&books.tx, CHAIN).unwrap().unwrap();
    skip::skip_to(&books.tx, CHAIN, extent, 500).unwrap();
    let cursor = followers::open_cursor(&books.tx, 1, 0).unwrap();
    assert_eq!((cursor.next, cursor.tip, books.seal().chains[0].block), (500, None, 499));
    books.report(&ALL, &Block { hash: "orphan".to_owned(), ..block(500, &[]) });
    for follower in ALL {
        blocks::roll_back(&books.tx, books.context(follower)).unwrap();
    }
    books.report(&ALL, &paid(500, &deposit("later", CUSTOMER)));
    books.mine(&ALL, 501..=502);
    assert_eq!(summary(&books.seal().rows), ["deposit 5 in 500"]);
}

#[test]
fn a_loss_across_skipped_blocks_may_stem_from_a_replaced_one() {
    let mut connection = Connection::open_in_memory().unwrap();
    let books = Books::open(&mut connection, CHAIN);
    books.mine(&ALL, 10..=15);
    let extent = ledger::extent(&books.tx, CHAIN).unwrap().unwrap();
    skip::skip_to(&books.tx, CHAIN, extent, 500).unwrap();
    books.mine(&ALL, 500..=503);
    let is_doubtful = |((low, high), amount): ((u64, u64), &str)| {
        let amount = SignedAmount::parse(amount).unwrap();
        breaches::may_span_breach(&books.tx, CHAIN, HeightRange { low, high }, amount).unwrap()
    };
    let cases = [((9, 502), "-1"), ((13, 14), "1"), ((9, 502), "1"), ((501, 502), "-1")];
    assert_eq!(cases.map(is_doubtful), [true, true, false, false]);
}

#[test]
fn the_hashes_before_a_replaced_final_block_never_expire() {
    let mut connection = Connection::open_in_memory().unwrap();
    let books = Books::open(&mut connection, CHAIN);
    books.mine(&ALL, 10..=15);
    books.tx.execute("INSERT INTO finality_breach VALUES (?1, 12)", [CHAIN.to_string()]).unwrap();
    let extent = ledger::extent(&books.tx, CHAIN).unwrap().unwrap();
    skip::skip_to(&books.tx, CHAIN, extent, 500_000).unwrap();
    books.mine(&ALL, 500_000..=500_003);
    let hashes = [11, 12].map(|height| ledger::hash_at(&books.tx, CHAIN, height).unwrap());
    assert_eq!(hashes, [Some("11".to_owned()), None]);
}

#[test]
fn a_replacement_after_a_recovery_is_checked_at_once_and_covers_the_earlier_blocks() {
    let mut first = Connection::open_in_memory();
    let mut second = Connection::open_in_memory();
    let lost = Books::open(first.as_mut().unwrap(), CHAIN);
    lost.report(&ALL, &paid(10, &deposit("replaced", CUSTOMER)));
    lost.mine(&ALL, 11..=15);
    let (page, books) = (lost.seal(), Books::open(second.as_mut().unwrap(), CHAIN));
    books.import(&page);
    let is_doubtful = |amount: &str| {
        let amount = SignedAmount::parse(amount).unwrap();
        breaches::may_span_breach(&books.tx, CHAIN, HeightRange { low: 9, high: 10 }, amount)
            .unwrap()
    };
    assert_eq!(["-1", "1"].map(is_doubtful), [true, false]);

    books.report(&ALL, &Block { parent: "other".to_owned(), ..block(14, &[]) });
    assert!(is_doubtful("1"));
    let due = checks::due(&books.tx, CHAIN, 14, NOW_MS, 10).unwrap().holdings;
    assert_eq!(due, [Holding { address: CHILD, asset: Asset::Native }]);
}

#[test]
fn recovered_pages_show_that_an_address_was_emptied_before_a_marked_loss() {
    for (swept, is_emptied) in [("-5", true), ("-4", false)] {
        let mut first = Connection::open_in_memory();
        let mut second = Connection::open_in_memory();
        let lost = Books::open(first.as_mut().unwrap(), CHAIN);
        lost.report(&ALL, &paid(10, &deposit("replaced", CUSTOMER)));
        lost.mine(&ALL, 11..=15);
        let mut page = lost.seal();
        let (mut sweep, amount) = (page.rows[0].clone(), SignedAmount::parse(swept).unwrap());
        (sweep.id, sweep.kind) = ("01".repeat(32), RowKind::Sweep);
        (sweep.block, sweep.amount) = (11, amount);
        let mut loss = sweep.clone();
        (loss.id, loss.kind, loss.block) = ("02".repeat(32), RowKind::Unexplained, 12);
        (loss.address, loss.marks) = (OWN.to_string(), vec!["mark".to_owned()]);
        page.rows.extend([sweep, loss]);

        let books = Books::open(second.as_mut().unwrap(), CHAIN);
        books.import(&page);
        let holding = Holding { address: CHILD, asset: Asset::Native };
        let found = breaches::was_emptied_before_loss(&books.tx, CHAIN, holding, "mark").unwrap();
        assert_eq!(found, is_emptied);
    }
}

#[test]
fn a_recovered_journal_doubts_the_block_of_every_contract_deposit_in_its_pages() {
    let mut first = Connection::open_in_memory();
    let mut second = Connection::open_in_memory();
    let lost = Books::open(first.as_mut().unwrap(), CHAIN);
    lost.report(&ALL, &paid(10, &deposit("direct", CUSTOMER)));
    lost.mine(&ALL, 11..=15);
    let mut page = lost.seal();
    // The page states block 13, as if it had no room for all final rows.
    for (id, height, hash) in [("01", 20, Some("20")), ("02", 12, Some("12")), ("03", 21, None)] {
        let mut row = page.rows[0].clone();
        (row.id, row.block, row.block_hash) = (id.repeat(32), height, hash.map(str::to_owned));
        page.rows.push(row);
    }

    let books = Books::open(second.as_mut().unwrap(), CHAIN);
    books.import(&page);
    let last = |address| {
        let holding = Holding { address, asset: Asset::Native };
        breaches::last_contract_deposit(&books.tx, CHAIN, holding).unwrap()
    };
    assert_eq!(
        [CHILD, OWN].map(last),
        [Some(DepositBlock { height: 20, hash: "20".to_owned() }), None]
    );
    let is_doubtful = |height| breaches::may_have_breach_from(&books.tx, CHAIN, height).unwrap();
    assert_eq!([20, 21].map(is_doubtful), [true, false]);
}

#[test]
fn a_recovery_forgets_the_blocks_of_a_backup_that_were_not_final() {
    let mut first = Connection::open_in_memory();
    let mut second = Connection::open_in_memory();
    let lost = Books::open(first.as_mut().unwrap(), CHAIN);
    lost.mine(&ALL, 10..=20);
    let (page, backup) = (lost.seal(), Books::open(second.as_mut().unwrap(), CHAIN));
    backup.mine(&ALL, 10..=13);
    backup.import(&page);
    let hashes = [11, 12].map(|height| ledger::hash_at(&backup.tx, CHAIN, height).unwrap());
    assert_eq!(hashes, [Some("11".to_owned()), None]);
}

/// A recovery discards rows once for each batch of pages.
#[test]
fn discarding_reads_no_paged_row() {
    let mut connection = Connection::open_in_memory().unwrap();
    let books = Books::open(&mut connection, CHAIN);
    for (state, index) in
        [(EntryState::Provisional, "provisional_entries"), (EntryState::Final, "final_entries")]
    {
        let query = format!("EXPLAIN QUERY PLAN {}", entries::discard_statement(state));
        let plan: String = books.tx.query_row(&query, ("", 0), |row| row.get("detail")).unwrap();
        assert!(plan.contains(index), "{plan}");
    }
}
