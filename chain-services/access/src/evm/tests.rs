mod driver;
mod fees;
mod rejections;
mod tracking;

use alloy_primitives::{Address, U256, hex};
use quorate_policy::chain::Asset;
use serde_json::{Value, json};

use super::{
    chain::Receipt,
    fees::{Fees, Market},
    track::{Effect, effect_of},
    transaction::{Call, UnsignedTransaction},
};
use crate::{driver::Problem, fixtures::payment};

const SENDER: Address = Address::repeat_byte(0x11);
const TOKEN: Address = Address::repeat_byte(0x70);
const PAYEE: Address = Address::repeat_byte(0xee);

#[test]
fn the_example_of_eip_155_and_a_dynamic_fee_transaction_round_trip() {
    let example = hex!(
        "ec098504a817c800825208943535353535353535353535353535353535353535880de0b6b3a764000080018080"
    );
    let mut transaction = UnsignedTransaction::decode(&example).expect("a transaction");
    assert_eq!((transaction.nonce, transaction.gas), (9, 21_000));
    assert_eq!(transaction.fees, Fees { max: 20_000_000_000, tip: None });
    assert_eq!(transaction.encode(1), example);
    transaction.call = Call::paying(&payment(Asset::Erc20(TOKEN.into_array()))).expect("a call");
    for tip in [None, Some(1)] {
        transaction.fees.tip = tip;
        assert_eq!(
            UnsignedTransaction::decode(&transaction.encode(1)).as_ref(),
            Some(&transaction)
        );
    }
}

#[test]
fn a_replacement_raises_both_fees_by_a_tenth_within_the_cap() {
    let market = Market { base_fee: Some(10), tip: 2 };
    assert_eq!(market.offer(None, 100), Some(Fees { max: 22, tip: Some(2) }));
    assert_eq!(market.offer(None, 15), Some(Fees { max: 15, tip: Some(2) }));
    assert_eq!(market.offer(None, 11), None);
    let old = Some(Fees { max: 100, tip: Some(50) });
    assert_eq!(market.offer(old, 1_000), Some(Fees { max: 111, tip: Some(56) }));
    assert_eq!(market.offer(old, 110), None);
    let legacy = Market { base_fee: None, tip: 30 };
    assert_eq!(legacy.offer(None, 100), Some(Fees { max: 30, tip: None }));
    assert_eq!(
        legacy.offer(Some(Fees { max: 30, tip: None }), 100),
        Some(Fees { max: 34, tip: None })
    );
}

fn receipt(status: &str, logs: &[Value]) -> Receipt {
    let hash = SENDER.into_word();
    let receipt = json!({
        "transactionHash": hash, "blockHash": hash, "blockNumber": "0x1", "status": status,
        "gasUsed": "0x2", "effectiveGasPrice": "0x3", "l1Fee": "0x4", "logs": logs,
    });
    serde_json::from_value(receipt).expect("a receipt")
}

fn event(contract: Address, to: Address) -> Value {
    let topic = alloy_primitives::keccak256("Transfer(address,address,uint256)");
    let topics = [topic, SENDER.into_word(), to.into_word()];
    json!({"address": contract, "topics": topics, "data": format!("0x{:064x}", 25)})
}

#[test]
fn a_token_pays_only_with_its_own_event() {
    let payment = payment(Asset::Erc20(TOKEN.into_array()));
    let silent = Effect::Unpaid(Problem::NoTokenTransfer);
    let without = |field: &str, empty: Value| {
        let mut event = event(TOKEN, PAYEE);
        event[field] = empty;
        event
    };
    for (receipt, effect) in [
        (receipt("0x1", &[event(TOKEN, PAYEE)]), Effect::Paid),
        (receipt("0x1", &[event(TOKEN, SENDER)]), silent),
        (receipt("0x1", &[event(PAYEE, PAYEE)]), silent),
        (receipt("0x1", &[without("data", json!("0x"))]), Effect::Ambiguous),
        (receipt("0x1", &[without("topics", json!([]))]), Effect::Ambiguous),
        (receipt("0x0", &[]), Effect::Unpaid(Problem::Reverted)),
    ] {
        assert_eq!(effect_of(SENDER, &payment, &receipt), effect);
        assert_eq!(receipt.fee(), U256::from(10));
    }
}
