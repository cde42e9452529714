//! Outflows on EVM chains that no amount in the transaction shows.

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use alloy_primitives::{B256, TxKind};
use quorate_policy::evaluate::Code;
use quorate_policy::intent::Intent;
use quorate_testkit::edit::EditText as _;

use super::{ANYWHERE, approved, call, counted_amounts, exchange, keys, main_address, request};
use crate::decisions::chains::{OTHER, number, word};
use crate::decisions::support::*;

#[test]
fn item_zero_of_a_collection_counts_as_one() {
    let transfer = [word(main_address()), word(OTHER), number(0)];
    for (raw, items) in [
        (call("transferFrom(address,address,uint256)", &transfer), 1),
        (call("approve(address,uint256)", &transfer[1..]), 1),
        (call("setApprovalForAll(address,bool)", &transfer[1..]), 0),
    ] {
        for (decimals, expected) in [("decimals = 0", items), ("decimals = 6", 0)] {
            let policy = installed(&exchange(ANYWHERE).edit("decimals = 6", decimals));
            let verdict =
                Case::new(&policy).decide_with(&keys(), &request("deposits", raw.clone()), &[]);
            assert_eq!(counted_amounts(&approved(verdict)).iter().sum::<u64>(), expected);
        }
    }
}

#[test]
fn an_access_list_cannot_inflate_an_l1_data_fee() {
    for (chain_id, storage_keys, is_allowed) in
        [(1, 3_800, true), (10, 1, false), (31_337, 10, true), (31_337, 100, false)]
    {
        let mut payment = TxEip1559 {
            chain_id,
            gas_limit: 7_300_000,
            to: TxKind::Call(OTHER.into()),
            ..TxEip1559::default()
        };
        payment.access_list.0.push(Default::default());
        payment.access_list.0[0].storage_keys = vec![B256::ZERO; storage_keys];

        let chain = format!("ethereum:{chain_id}");
        let policy = exchange(ANYWHERE).edit("ethereum:1", &chain);
        let policy = installed(&policy.edit("0.01 ETH", "1").edit("1 ETH", "1"));
        let intent = request("deposits", payment.encoded_for_signing()).intent().clone();
        let verdict =
            Case::new(&policy).decide_with(&keys(), &submit(Intent { chain, ..intent }), &[]);

        assert_eq!(is_approved(&verdict), is_allowed, "{chain_id}, {storage_keys}");
        if !is_allowed {
            assert_eq!(denied(&verdict), [Code::KindNotAllowed]);
            assert!(sentences(&verdict)[0].contains("remove the access list"));
        }
    }
}
