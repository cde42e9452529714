//! The fee that limits count: in schema 4 the one that is signed, and before it the whole cap.

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use quorate_policy::payload::round_id;
use quorate_policy::solana::attempt::{SolanaOptions, solana_attempt};
use quorate_policy::solana::marker::{MARKER_LAMPORTS, Marker};

use super::ethereum::{coins, nonce_key};
use super::*;
use crate::decisions::chains::{DESK, at};
use crate::decisions::safe_schema::with_schema;

const GWEI: u64 = 1_000_000_000;
const GAS: u64 = 100_000;
/// The EVM fixture's default fee cap, in wei.
const CAP: u64 = GAS * 10 * GWEI;
const AMOUNT: u64 = 7;

fn party(schema: u8, rules: &str) -> Party {
    Party::new(&with_schema(schema, &ethereum::text(rules)), ethereum::keys())
}

fn transfer(party: &Party) -> SignedIntent {
    party.transfer(&payment(Asset::Native, AMOUNT, at(DESK)), "1")
}

fn attempt(party: &Party, gwei: u64) -> SignedIntent {
    let transaction = TxEip1559 { max_fee_per_gas: (gwei * GWEI).into(), ..coins(DESK, AMOUNT, 0) };
    party.attempt(transaction.encoded_for_signing(), 0, vec![claim(&transfer(party), nonce_key(0))])
}

#[test]
fn an_attempt_and_its_bump_count_their_own_fees_from_schema_4() {
    for (schema, expected) in [(3, [CAP, CAP]), (4, [GAS * GWEI, GAS * 2 * GWEI])] {
        let mut party = party(schema, ANYWHERE);
        let [first, bump] = [1, 2].map(|gwei| attempt(&party, gwei));
        assert_eq!(reserved_fee(&party.approved(&first, &[])), expected[0]);
        party.reserve(&first);
        assert_eq!(reserved_fee(&party.approved(&bump, &[])), expected[1]);
    }
}

#[test]
fn from_schema_4_a_limit_needs_room_only_for_the_signed_fee() {
    let limited = |schema, max: u64| {
        let limit =
            format!("{{ scope = 'wallet', window = '1d', asset = 'native', max = '{max}' }}");
        party(schema, &format!("{ANYWHERE}limits = [{limit}]"))
    };
    let exact = limited(4, AMOUNT + GAS * GWEI);
    assert!(exact.is_ready(&transfer(&exact), &[]));
    exact.approved(&attempt(&exact, 1), &[]);
    exact.assert_denied(&attempt(&exact, 2), Code::Limit, "");

    for party in [limited(3, AMOUNT + GAS * GWEI), limited(4, AMOUNT)] {
        party.assert_denied(&transfer(&party), Code::Limit, "");
    }
}

#[test]
fn a_solana_attempt_counts_a_cap_for_each_earlier_one() {
    let cap = 100_000;
    let text = policy_text("solana:devnet", "kinds = ['transfer']\nmax_fee = '100000'", ANYWHERE);
    let payment = payment(Asset::Native, SOL, place(1));
    let own = Address::from_bytes(wallet_key());
    // One lamport for each compute unit.
    let options = SolanaOptions { blockhash: [4; 32], unit_limit: 60_000, unit_price: 1_000_000 };

    for (schema, own_fee) in [(3, cap), (4, FEE + 60_000)] {
        let party = Party::new(&with_schema(schema, &text), root(wallet_key()));
        let transfer = party.transfer(&payment, "1");
        let raw = solana_attempt(own, &Marker::of(&transfer), &payment, None, options).unwrap();
        for number in [0, 1, 7] {
            let claims = vec![claim(&transfer, round_id(&transfer.digest(), 0))];
            let approved = party.approved(&party.attempt(raw.clone(), number, claims), &[]);
            assert_eq!(
                reserved_fee(&approved),
                u64::from(number) * cap + own_fee + MARKER_LAMPORTS
            );
        }
    }
}
