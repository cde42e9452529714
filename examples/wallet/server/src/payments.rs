//! The daily limit. It holds because the server declines everything whose cost it cannot bound.

use alloy_rlp::{Bytes, RlpDecodable};
use quorate_core::party::channel::{Charge, Item, Scheme};

pub(crate) const DAILY_LIMIT_WEI: u128 = 10_u128.pow(18);
/// The server keeps a record of each batch, so even free ones need a limit.
const DAILY_BATCHES: u128 = 1_000;
const DAY_MS: u64 = 86_400_000;
const ANVIL_CHAIN_ID: u64 = 31_337;
const EIP_1559_TYPE: u8 = 2;

#[derive(RlpDecodable)]
struct UnsignedTransaction {
    chain_id: u64,
    _nonce: u64,
    _max_priority_fee_per_gas: u128,
    max_fee_per_gas: u128,
    gas_limit: u128,
    _recipient: [u8; 20],
    value: u128,
    data: Bytes,
    access_list: Vec<Bytes>,
}

// ANCHOR: charges
/// Returns the charges of one plain payment: its amount and its highest possible fee.
pub(crate) fn charges(items: &[Item]) -> Option<Vec<Charge>> {
    let [Item { scheme: Scheme::EcdsaKeccak256, preimage, .. }] = items else { return None };
    let payment: UnsignedTransaction =
        alloy_rlp::decode_exact(preimage.strip_prefix(&[EIP_1559_TYPE])?).ok()?;
    let is_plain = payment.data.is_empty() && payment.access_list.is_empty();
    if payment.chain_id != ANVIL_CHAIN_ID || !is_plain {
        return None;
    }
    let wei = payment.gas_limit.checked_mul(payment.max_fee_per_gas)?.checked_add(payment.value)?;
    Some(vec![
        Charge::new("eth/day", wei, DAILY_LIMIT_WEI, DAY_MS),
        Charge::new("batches/day", 1, DAILY_BATCHES, DAY_MS),
    ])
}
// ANCHOR_END: charges

/// The transactions are from viem's `serializeTransaction`: 5 wei, and 21,000 gas at 2 wei.
#[test]
fn only_a_plain_payment_has_a_price() {
    let price = |text: &str| {
        let item = Item::new(Scheme::EcdsaKeccak256, "m".parse().ok()?, hex::decode(text).ok()?);
        charges(&[item])?.into_iter().next()
    };
    let plain = "02e1827a698080028252089411111111111111111111111111111111111111110580c0";
    assert_eq!(price(plain), Some(Charge::new("eth/day", 42_005, DAILY_LIMIT_WEI, DAY_MS)));
    for (case, text) in [
        ("another chain", "02df018080028252089411111111111111111111111111111111111111110580c0"),
        ("call", "02e1827a698080028252089411111111111111111111111111111111111111110501c0"),
        ("creation", "02cd827a69808002825208800580c0"),
        ("legacy", "e180028252089411111111111111111111111111111111111111110580827a698080"),
        (
            "overflow",
            "02f1827a6980800282520894111111111111111111111111111111111111111190ffffffffffffffffffffffffffffffff80c0",
        ),
    ] {
        assert_eq!(price(text), None, "{case}");
    }
}
