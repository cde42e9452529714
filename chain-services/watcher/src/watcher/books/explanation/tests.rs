use std::sync::Arc;

use quorate_chain_access::movement::{Block, FinalityBasis, Head, Movement, MovementKind};
use quorate_policy::{
    amount::Amount,
    chain::{Address, Chain},
    document::Document,
};

use super::*;
use crate::watcher::store::{
    self, MovementState, blocks,
    followers::{self, FollowerContext},
    outbox,
    outflows::{self, Finding},
};

const CHAIN: Chain = Chain::Ethereum(1);
const MAIN: Address = Address::Ethereum([1; 20]);
const DELEGATED: Address = Address::Ethereum([7; 20]);
const THIEF: Address = Address::Ethereum([9; 20]);
const NOW_MS: u64 = 1_800_000_000_000;

/// Has the only endpoint report a block, and its parent as final.
fn report(tx: &Tx<'_>, directory: &Directory, height: u64, movements: Vec<Movement>) {
    let parent_height = height.saturating_sub(1);
    let hash = height.to_string();
    let parent = parent_height.to_string();
    let block = Block { height, hash, parent, parent_height, movements, ..Block::default() };
    let head =
        Head { height, hash: None, final_height: parent_height, finality: FinalityBasis::Height };
    let context = FollowerContext { follower: 1, directory, now_ms: NOW_MS };
    blocks::apply(tx, context, &block, &head).unwrap();
}

/// Code at a delegated address can send its coins during any transaction, even a signed one.
#[test]
fn a_traced_loss_raises_an_alert_whoever_sent_the_transaction() {
    let policy = include_bytes!("../../../../../../examples/policies/tiers.toml");
    let directory = Directory {
        chain: CHAIN,
        quorum: 1,
        accounts: Arc::new([(MAIN, "hot"), (DELEGATED, "hot/7")].into_iter().collect()),
        tokens: BTreeSet::new(),
        last_scan: 1,
        policy: Arc::new(Document::parse(policy).unwrap()),
        blocked: Arc::default(),
    };

    for (origin, to) in [(THIEF, THIEF), (MAIN, THIEF), (THIEF, MAIN)] {
        let mut connection = rusqlite::Connection::open_in_memory().unwrap();
        let tx = connection.transaction().unwrap();
        tx.execute_batch(store::SCHEMA).unwrap();
        store::migrate(&tx).unwrap();
        followers::register(&tx, &[(CHAIN, "only".to_owned())]).unwrap();

        let value = (Asset::Native, Amount::ZERO);
        let call = Movement::new(MovementKind::Transaction, MAIN, "theft", value, []);
        report(&tx, &directory, 10, if origin == MAIN { vec![call] } else { Vec::new() });
        for outflow in outflows::due(&tx, MovementState::New, NOW_MS).unwrap() {
            outflows::record(&tx, &directory, &outflow, Finding::Signed, NOW_MS).unwrap();
        }

        let reread = RereadBlock {
            block: ledger::LedgerBlock { height: 10, hash: "10".to_owned(), time_ms: 0 },
            postings: Vec::new(),
            chosen_payees: Vec::new(),
            payouts: Vec::new(),
            is_complete: true,
        };
        let transaction = "theft".to_owned();
        let amount = Amount::from_u64(5);
        let theft = InnerTransfer { transaction, origin, from: DELEGATED, to, amount };
        let holding = Holding { address: DELEGATED, asset: Asset::Native };
        let in_block = HoldingInBlock { tx: &tx, directory: &directory, holding, reread: &reread };
        let entry = in_block.traced(&[theft]).unwrap().remove(0);
        entries::book(&tx, CHAIN, &entry).unwrap();
        report(&tx, &directory, 11, Vec::new());

        let queued = outbox::queued(&tx).unwrap();
        let fields = ["event", "wallet", "amount", "transaction_hash"];
        let events = queued.iter().map(|event| fields.map(|name| event.entry.text(name).unwrap()));
        assert_eq!(Vec::from_iter(events), [["outflow-unsigned", "hot/7", "5", "theft"]]);
        assert_eq!(outflows::counts(&tx, 0).unwrap()[&CHAIN.to_string()].unsigned, 1);
        assert_eq!(outflows::unanswered(&tx, CHAIN, 1).unwrap().len(), 1, "no incident follows");
    }
}
