//! Compares the policy decision for a payment under an address book of 10 and of 100,000 entries.

use std::assert_matches;

use benches::{Contestant, Effort, Filter, compare, timed};
use quorate_policy::chain::Address;
use quorate_policy::cluster::{ClusterFile, CoordinatorEntry};
use quorate_policy::evaluate::{Facts, Fraction, Verdict, evaluate};
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::ledger::Ledger;
use quorate_policy::records::{Moment, RecordSet};
use quorate_policy::solana::build::{self, Instruction, TokenTransfer};
use quorate_policy::solana::{TokenProgram, Version, associated_token_account};
use quorate_policy::transaction::{RootKey, Scheme};

use crate::{NOW, fixture};

fn book(entries: u32) -> RecordSet {
    let cluster = ClusterFile {
        cluster_id: "bench".parse().expect("a name"),
        threshold: 2,
        minority_threshold: false,
        coordinator: CoordinatorEntry {
            addr: String::new(),
            server_name: String::new(),
            pins: Vec::new(),
        },
        nodes: Vec::new(),
        genesis: fixture::genesis(),
    };
    let records = fixture::records(&cluster, entries, NOW).into_iter();
    records.fold(RecordSet::new(cluster), |book, record| {
        book.with(record, Moment::of_wall(NOW)).expect("an accepted record")
    })
}

fn contestant<'a>(name: &'static str, book: &'a RecordSet, is_token: bool) -> Contestant<'a> {
    let wallet = fixture::key(1).verifying_key().to_bytes();
    let (from, owner) = (Address::from_bytes(wallet), fixture::recipient(7));
    let mint = Address::from_bytes(fixture::MINT);
    let to = associated_token_account(&owner, &mint, TokenProgram::Token).expect("an account");
    let source = Address::from_bytes([8; 32]);
    let accounts = TokenTransfer { from: source, mint, to, authority: from, decimals: 6 };
    let instruction = match is_token {
        true => Instruction::token_transfer(&accounts, 5),
        false => Instruction::transfer(from, owner, 5),
    };
    let intent = Intent {
        cluster_id: "bench".to_owned(),
        key_id: [0x11; 32],
        wallet: "hot".to_owned(),
        chain: "solana:mainnet".to_owned(),
        raw_tx: build::message(from, &[instruction], [3; 32], Version::V0).expect("a message"),
        initiator: "erin".to_owned(),
        idempotency_key: "one".to_owned(),
        created_ms: NOW,
        expires_ms: NOW.saturating_add(3_600_000),
        note: String::new(),
    };
    let signed = SignedIntent::sign(intent, &fixture::key(11)).expect("an intent");
    let keys = RootKey { scheme: Scheme::Ed25519, public_key: wallet.to_vec() };
    let run = move || {
        let ledger = Ledger::new();
        let facts = Facts {
            now_ms: NOW,
            first_seen_ms: None,
            frozen: false,
            ledger: &ledger.view(signed.digest()),
            share_of_limit: Fraction::WHOLE,
        };
        let (verdict, took) = timed(|| {
            // A coordinator takes a snapshot of the records for each payment.
            let book = book.clone();
            let policy = book.in_force(&Moment::of_wall(NOW)).expect("a policy");
            evaluate(policy, &keys, &signed, &[], &facts)
        });
        assert_matches!(verdict, Verdict::Approved(_));
        took
    };
    (name, Box::new(run))
}

pub(crate) fn run(effort: Effort, filter: &Filter) {
    let rows = [("address book: a coin payment", false), ("address book: a token payment", true)];
    let rows: Vec<_> = rows.into_iter().filter(|(name, _)| filter.admits(name)).collect();
    if rows.is_empty() {
        return;
    }
    let (small, large) = (book(10), book(if effort == Effort::Full { 100_000 } else { 20 }));
    for (name, is_token) in rows {
        let contestants = vec![
            contestant("10 entries", &small, is_token),
            contestant("100,000 entries", &large, is_token),
        ];
        println!("{}", compare(name.to_owned(), effort, contestants));
    }
}
