//! Transfers from a watched address to a deposit address: payments, gas and thefts.

use quorate_chain_access::changes::ChangeLog;

use super::*;

const OTHER_CHILD: Address = Address::Ethereum([8; 20]);
const REQUEST: [u8; 32] = [4; 32];
const TOKEN: Asset = Asset::Erc20([5; 20]);

fn open(connection: &mut Connection, chain: Chain) -> Books<'_> {
    let mut books = Books::open(connection, chain);
    let accounts = [(OWN, "hot"), (CHILD, "hot/7"), (OTHER_CHILD, "hot/8")];
    books.directory.accounts = Arc::new(accounts.into_iter().collect());
    books
}

/// Returns a block with one transaction, which pays 5 base units to each recipient.
fn transfer(books: &Books<'_>, height: u64, from: Address, to: &[Address], asset: Asset) -> Block {
    let mut block = block(height, &[]);
    let value = (asset, Amount::from_u64(5));
    let outflow = Movement::new(MovementKind::Transaction, from, "own", value, to.to_vec());

    let directory = &books.directory;
    let mut log = ChangeLog { directory, transaction: "own".to_owned(), block: &mut block };
    log.add_movement(Movement { exact: Some(FINGERPRINT), ..outflow });
    for recipient in to {
        log.add_transfer((from, Some(*recipient)), value);
    }
    block
}

/// Records a finding about the only outflow in a state.
fn find(books: &Books<'_>, state: MovementState, finding: Finding) {
    let outflow = outflows::due(&books.tx, state, NOW_MS).unwrap().remove(0);
    outflows::record(&books.tx, &books.directory, &outflow, finding, NOW_MS).unwrap();
}

/// Finds that the nodes signed the new outflow for a request with this wallet selector.
fn verify(books: &Books<'_>, selector: &str) {
    let request = IndexedRequest {
        fingerprint: FINGERPRINT,
        id: REQUEST,
        sender: selector.to_owned(),
        key_id: KEY,
        created_ms: 0,
    };
    request_index::add(&books.tx, &[request]).unwrap();
    find(books, MovementState::New, Finding::Matched { request: REQUEST, is_partial: false });
    find(books, MovementState::Matched, Finding::Signed);
}

fn kinds(page: &BooksPage) -> String {
    Vec::from_iter(page.rows.iter().map(|row| row.kind.as_str())).join(" ")
}

fn event_names(books: &Books<'_>) -> String {
    Vec::from_iter(books.events().into_iter().map(|(name, _)| name)).join(" ")
}

#[test]
fn a_transfer_to_a_deposit_address_is_credited_unless_its_request_names_that_address() {
    let paid = ("withdrawal deposit", "deposit-confirmed");
    for (selector, from, to, asset, expected) in [
        ("hot", OWN, &[CHILD][..], Asset::Native, paid),
        ("hot", OWN, &[CHILD], TOKEN, paid),
        ("hot/8", OTHER_CHILD, &[CHILD], TOKEN, paid),
        ("hot/to/7", OWN, &[CHILD], Asset::Native, ("top_up top_up", "internal-confirmed")),
        ("hot/to/7", OWN, &[CHILD], TOKEN, ("internal internal", "internal-confirmed")),
        ("hot/7", CHILD, &[CHILD], TOKEN, ("internal internal", "internal-confirmed")),
        ("hot/7", CHILD, &[OWN], TOKEN, ("sweep sweep", "internal-seen internal-confirmed")),
        (
            "hot/to/7",
            OWN,
            &[CHILD, OTHER_CHILD],
            Asset::Native,
            ("top_up top_up withdrawal deposit", "internal-confirmed deposit-confirmed"),
        ),
    ] {
        let mut connection = Connection::open_in_memory().unwrap();
        let books = open(&mut connection, CHAIN);
        books.report(&ALL, &transfer(&books, 10, from, to, asset));
        verify(&books, selector);
        books.mine(&ALL, 11..=13);

        let page = books.seal();
        assert_eq!((kinds(&page).as_str(), event_names(&books).as_str()), expected, "{selector}");

        // Earlier readers refuse version 2, and must read on without it.
        let version = if page.rows.iter().any(Row::is_creditable) { 2 } else { 1 };
        assert!(page.encode().starts_with(format!("{{\"version\":{version},").as_bytes()));
        assert!(books.seal().encode().starts_with(b"{\"version\":1,"));
    }
}

#[test]
fn a_payment_is_credited_once_across_a_reorg_and_a_lost_journal() {
    let mut first = Connection::open_in_memory().unwrap();
    let lost = open(&mut first, CHAIN);
    lost.mine(&ALL, 10..=10);
    let orphan = transfer(&lost, 11, OWN, &[CHILD], TOKEN);
    lost.report(&ALL, &Block { hash: "orphan".to_owned(), ..orphan });
    verify(&lost, "hot");
    for follower in ALL {
        blocks::roll_back(&lost.tx, lost.context(follower)).unwrap();
    }

    lost.mine(&ALL, 11..=11);
    let payment = transfer(&lost, 12, OWN, &[CHILD], TOKEN);
    lost.report(&ALL, &payment);
    lost.mine(&ALL, 13..=14);
    let mut page = lost.seal();
    assert_eq!(summary(&page.rows), ["withdrawal -5 in 12", "deposit 5 in 12"]);
    assert_eq!(page.rows[1].marks, ["internal"]);
    assert_eq!(lost.events(), [("deposit-confirmed".to_owned(), page.rows[1].id.clone())]);

    // The page states an earlier block, as if it had no room for all final rows.
    page.chains[0].block = 11;
    page.chains[0].block_hash = "11".to_owned();
    let mut second = Connection::open_in_memory().unwrap();
    let books = open(&mut second, CHAIN);
    books.import(&page);
    books.report(&ALL, &payment);
    verify(&books, "hot");
    books.mine(&ALL, 13..=14);
    assert_eq!((books.seal().rows, books.events()), (Vec::new(), Vec::new()));
}

#[test]
fn a_payment_waits_for_the_nodes_logs_without_holding_up_other_deposits() {
    let mut connection = Connection::open_in_memory().unwrap();
    let books = open(&mut connection, CHAIN);
    books.report(&ALL, &transfer(&books, 10, OWN, &[CHILD], TOKEN));
    find(&books, MovementState::New, Finding::Overdue);
    books.report(&ALL, &paid(11, &deposit("outside", CUSTOMER)));
    books.mine(&ALL, 12..=13);
    assert_eq!(summary(&books.seal().rows), ["deposit 5 in 11"]);

    verify(&books, "hot");
    books.mine(&ALL, 14..=14);
    assert_eq!(summary(&books.seal().rows), ["withdrawal -5 in 10", "deposit 5 in 10"]);
}

/// Reports a withdrawal in block 10 that is overdue because the cluster file lacks node 6, and a
/// later deposit, which is not held up.
fn withdraw_with_unknown_signer(books: &Books<'_>) {
    books.report(&ALL, &transfer(books, 10, OWN, &[Address::Ethereum([0xee; 20])], TOKEN));
    find(books, MovementState::New, Finding::Matched { request: REQUEST, is_partial: false });
    let outflow = outflows::due(&books.tx, MovementState::Matched, NOW_MS).unwrap().remove(0);
    outflows::note_unknown_signer(&books.tx, &outflow.id, 6, NOW_MS).unwrap();
    find(books, MovementState::Matched, Finding::Overdue);
    find(books, MovementState::Matched, Finding::Postponed(NOW_MS + 600_000));

    let alert = outbox::queued(&books.tx).unwrap().remove(0).entry;
    assert!(alert.text("reason").unwrap().contains("node 6 signed it"), "{alert:?}");

    books.report(&ALL, &paid(11, &deposit("outside", CUSTOMER)));
    books.mine(&ALL, 12..=13);
    assert_eq!(summary(&books.seal().rows), ["deposit 5 in 11"]);
}

#[test]
fn a_withdrawal_waits_for_a_current_cluster_file() {
    let mut connection = Connection::open_in_memory().unwrap();
    let books = open(&mut connection, CHAIN);
    withdraw_with_unknown_signer(&books);

    outflows::make_matched_due(&books.tx).unwrap();
    find(&books, MovementState::Matched, Finding::Signed);
    books.mine(&ALL, 14..=14);
    let rows = books.seal().rows;
    assert_eq!(summary(&rows), ["withdrawal -5 in 10"]);
    assert_eq!((rows[0].marks.len(), &rows[0].request_id), (0, &Some(hex::encode(REQUEST))));
}

#[test]
fn the_wait_for_a_cluster_file_ends_after_three_days() {
    let mut connection = Connection::open_in_memory().unwrap();
    let books = open(&mut connection, CHAIN);
    withdraw_with_unknown_signer(&books);

    let later_ms = NOW_MS + 3 * 86_400_000 + 1;
    outflows::prune(&books.tx, later_ms).unwrap();
    let outflow = outflows::due(&books.tx, MovementState::Matched, later_ms).unwrap().remove(0);
    outflows::note_unknown_signer(&books.tx, &outflow.id, 6, later_ms).unwrap();
    books.mine(&ALL, 14..=14);
    assert_eq!(books.seal().rows[0].marks, ["unverified"]);
}

#[test]
fn a_waiting_payment_is_credited_once_after_a_lost_journal() {
    let mut first = Connection::open_in_memory().unwrap();
    let lost = open(&mut first, CHAIN);
    let payment = transfer(&lost, 11, OWN, &[CHILD], TOKEN);
    let later_deposit = paid(12, &deposit("outside", CUSTOMER));
    lost.mine(&ALL, 10..=10);
    lost.report(&ALL, &payment);
    find(&lost, MovementState::New, Finding::Overdue);
    lost.report(&ALL, &later_deposit);
    lost.mine(&ALL, 13..=14);
    let page = lost.seal();
    assert_eq!(summary(&page.rows), ["deposit 5 in 12"]);
    assert_eq!((page.chains[0].block, page.chains[0].block_hash.as_str()), (10, "10"));

    let mut second = Connection::open_in_memory().unwrap();
    let books = open(&mut second, CHAIN);
    books.import(&page);
    books.report(&ALL, &payment);
    verify(&books, "hot");
    books.report(&ALL, &later_deposit);
    books.mine(&ALL, 13..=14);
    let page = books.seal();
    assert_eq!(summary(&page.rows), ["withdrawal -5 in 11", "deposit 5 in 11"]);
    assert_eq!(page.chains[0].block, 12);
}

#[test]
fn a_thief_is_not_credited() {
    for finding in [Finding::Unsigned, Finding::Opaque] {
        let mut connection = Connection::open_in_memory().unwrap();
        let books = open(&mut connection, CHAIN);
        books.report(&ALL, &transfer(&books, 10, OWN, &[CHILD], TOKEN));
        find(&books, MovementState::New, finding);
        books.mine(&ALL, 11..=12);
        assert_eq!(kinds(&books.seal()), "internal internal");
        assert!(!event_names(&books).contains("deposit"));
    }
}

#[test]
fn bitcoin_change_at_a_deposit_address_is_not_credited() {
    let mut connection = Connection::open_in_memory().unwrap();
    let books = open(&mut connection, Chain::parse("bitcoin:regtest").unwrap());

    // An address that also supplies an input gains without a deposit.
    let mut block = transfer(&books, 10, OWN, &[CHILD, OTHER_CHILD], Asset::Native);
    block.movements.pop();
    block.changes.last_mut().unwrap().deposit = None;
    books.report(&ALL, &block);
    verify(&books, "hot");
    books.mine(&ALL, 11..=12);
    assert_eq!(kinds(&books.seal()), "withdrawal deposit internal internal");
}
