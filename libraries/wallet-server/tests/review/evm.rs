//! EVM transactions, typed data and texts, built with alloy.

use alloy_consensus::{SignableTransaction, TxEip1559, TxEip2930, TxEip4844, TxEip7702, TxLegacy};
use alloy_dyn_abi::TypedData;
use alloy_primitives::utils::eip191_message;
use alloy_primitives::{Address, Bytes, TxKind, U256, address};
use alloy_sol_types::{SolCall, sol};
use quorate_core::id::Purpose;
use quorate_core::party::channel::{Charge, Scheme};
use quorate_wallet_server::review::Refusal;
use serde_json::{Value, json};

use super::{ART, Batch, ETH, POL, REVIEWER, SETTINGS, USD, reviewer};

sol! {
    function transfer(address to, uint256 amount);
    function transferFrom(address from, address to, uint256 amount);
    function safeTransferFrom(address from, address to, uint256 id);
    function approve(address spender, uint256 amount);
    function increaseAllowance(address spender, uint256 amount);
    function setApprovalForAll(address operator, bool approved);
    function swap(uint256 amount);
    function execTransaction(
        address to, uint256 value, bytes data, uint8 operation, uint256 safeTxGas, uint256 baseGas,
        uint256 gasPrice, address gasToken, address refundReceiver, bytes signatures
    );
}

const TOKEN: Address = Address::repeat_byte(0x11);
const COLLECTION: Address = Address::repeat_byte(0x22);
const UNLISTED: Address = Address::repeat_byte(0x33);
const BOB: Address = Address::repeat_byte(0x44);
const PERMIT2: Address = address!("000000000022D473030F116dDEE9F6B43aC78BA3");

const GAS: u64 = 100_000;
const GAS_PRICE: u128 = 30;
pub(super) const FEE: u128 = 3_000_000;

pub(super) fn payment(value: u128) -> TxEip1559 {
    TxEip1559 {
        chain_id: 1,
        gas_limit: GAS,
        max_fee_per_gas: GAS_PRICE,
        max_priority_fee_per_gas: 1,
        to: BOB.into(),
        value: U256::from(value),
        ..TxEip1559::default()
    }
}

fn keccak(preimage: impl Into<Vec<u8>>) -> Batch {
    Batch::new(Purpose::Ecdsa, Scheme::EcdsaKeccak256, preimage)
}

pub(super) fn batch(transaction: &impl SignableTransaction<alloy_primitives::Signature>) -> Batch {
    keccak(transaction.encoded_for_signing())
}

fn call(contract: Address, call: &impl SolCall) -> Batch {
    batch(&TxEip1559 { to: contract.into(), input: call.abi_encode().into(), ..payment(0) })
}

pub(super) fn approval(amount: U256) -> Batch {
    call(TOKEN, &approveCall { spender: BOB, amount })
}

pub(super) fn unknown_call() -> Batch {
    call(BOB, &swapCall { amount: U256::ONE })
}

/// Builds typed data. The first of `types` is the primary one.
fn typed(domain: (u64, Address), types: &[(&str, &str)], message: &Value) -> Batch {
    let fields = |text: &str| {
        let pairs = text.split(',').map(|field| field.split_once(' ').unwrap());
        Value::from_iter(pairs.map(|(kind, name)| json!({ "name": name, "type": kind })))
    };
    let all = types.iter().chain(&[("EIP712Domain", "uint256 chainId,address verifyingContract")]);
    let data = json!({
        "domain": { "chainId": domain.0, "verifyingContract": domain.1.to_string() },
        "types": Value::from_iter(all.map(|(name, text)| (*name, fields(text)))),
        "primaryType": types[0].0,
        "message": message,
    });

    let parsed: TypedData = serde_json::from_value(data.clone()).unwrap();
    let hashes = [parsed.domain.separator().0, parsed.hash_struct().unwrap().0];
    keccak([&[0x19, 1], hashes.as_flattened()].concat()).with_context(data.to_string())
}

pub(super) fn permit(domain: (u64, Address), value: u64) -> Batch {
    let fields = "address owner,address spender,uint256 value,uint256 nonce,uint256 deadline";
    let bob = BOB.to_string();
    let message =
        json!({ "owner": bob, "spender": bob, "value": value, "nonce": 0, "deadline": 9 });
    typed(domain, &[("Permit", fields)], &message)
}

pub(super) fn listed_permit(value: u64) -> Batch {
    permit((1, TOKEN), value)
}

fn permit2(permitted: &[(Address, U256)]) -> Batch {
    let types = [
        (
            "PermitBatchTransferFrom",
            "TokenPermissions[] permitted,address spender,uint256 nonce,uint256 deadline",
        ),
        ("TokenPermissions", "address token,uint256 amount"),
    ];
    let entry = |(token, amount): &(Address, U256)| json!({ "token": token.to_string(), "amount": amount.to_string() });
    let permitted = Value::from_iter(permitted.iter().map(entry));
    let message =
        json!({ "permitted": permitted, "spender": BOB.to_string(), "nonce": 0, "deadline": 9 });
    typed((1, PERMIT2), &types, &message)
}

fn order(chain_id: u64) -> Batch {
    typed((chain_id, BOB), &[("Order", "uint256 price")], &json!({ "price": 1 }))
}

#[test]
fn a_payment_is_charged_with_its_highest_fee() {
    let (to, value, gas_limit, gas_price) = (BOB.into(), U256::from(7), GAS, GAS_PRICE);
    let legacy =
        TxLegacy { chain_id: Some(1), to, value, gas_limit, gas_price, ..TxLegacy::default() };
    let listed = TxEip2930 { chain_id: 1, to, value, gas_limit, gas_price, ..TxEip2930::default() };
    for batch in [batch(&payment(7)), batch(&legacy), batch(&listed)] {
        batch.assert_charges(&[(ETH, FEE + 7)]);
    }
    batch(&TxLegacy { chain_id: None, ..legacy }).assert_declined("no chain id");
}

#[test]
fn all_paths_share_a_counter_and_each_chain_has_its_own() {
    let on = |chain_id| batch(&TxEip1559 { chain_id, ..payment(5) });
    let batch = on(1).and(on(1).at(&[60, 9])).and(on(137));
    batch.assert_charges(&[(ETH, 2 * (FEE + 5)), (POL, FEE + 5)]);
    batch.and(on(10)).assert_declined("chain id 10");
}

#[test]
fn token_transfers_and_approvals_are_charged_in_full() {
    let (from, to, spender, amount) = (BOB, BOB, BOB, U256::from(250));
    for batch in [
        call(TOKEN, &transferCall { to, amount }),
        call(TOKEN, &transferFromCall { from, to, amount }),
        call(TOKEN, &increaseAllowanceCall { spender, amount }),
        // Some fungible tokens have this function, with an amount for the id.
        call(TOKEN, &safeTransferFromCall { from, to, id: amount }),
        approval(amount),
    ] {
        batch.assert_charges(&[(ETH, FEE), (USD, 250)]);
    }
    approval(U256::ZERO).assert_charges(&[(ETH, FEE)]);
    call(UNLISTED, &transferCall { to, amount }).assert_declined("no limit for asset erc20:0x33");
}

#[test]
fn the_token_interface_of_a_coin_is_charged_to_the_coin() {
    let input = approveCall { spender: BOB, amount: U256::from(9) }.abi_encode().into();
    let to = address!("0000000000000000000000000000000000001010").into();
    batch(&TxEip1559 { chain_id: 137, to, input, ..payment(0) }).assert_charges(&[(POL, FEE + 9)]);
}

#[test]
fn no_nft_is_free() {
    let (from, to, zero) = (BOB, BOB, U256::ZERO);
    for (contract, is_listed) in [(COLLECTION, true), (UNLISTED, false)] {
        for (batch, items) in [
            (call(contract, &approveCall { spender: BOB, amount: zero }), 1),
            (call(contract, &transferFromCall { from, to, amount: zero }), 1),
            (call(contract, &safeTransferFromCall { from, to, id: U256::from(77) }), 1),
            (call(contract, &setApprovalForAllCall { operator: BOB, approved: true }), u128::MAX),
        ] {
            if is_listed {
                batch.assert_charges(&[(ETH, FEE), (ART, items)]);
            } else {
                batch.assert_declined("no limit for asset");
            }
        }
    }
}

#[test]
fn large_amounts_never_wrap_around() {
    let beyond = U256::from(u128::MAX) + U256::from(2);
    for amount in [beyond, U256::MAX] {
        approval(amount).assert_charges(&[(ETH, FEE), (USD, u128::MAX)]);
        batch(&TxEip1559 { value: amount, ..payment(0) }).assert_charges(&[(ETH, u128::MAX)]);
    }
    let costly = TxEip1559 { gas_limit: 4, max_fee_per_gas: 1 << 126, ..payment(0) };
    batch(&costly).assert_charges(&[(ETH, u128::MAX)]);
    let twice = approval(U256::MAX).and(approval(U256::from(2)));
    twice.assert_charges(&[(ETH, 2 * FEE), (USD, u128::MAX)]);
    permit2(&[(TOKEN, U256::MAX), (TOKEN, U256::from(2))]).assert_declined("add up to more");
}

#[test]
fn permits_are_charged_in_full() {
    listed_permit(40).assert_charges(&[(USD, 40)]);
    listed_permit(40).at(&[5]).assert_charges(&[(USD, 40)]);
    permit((1, UNLISTED), 40).assert_declined("no limit for asset");
    permit((137, TOKEN), 40).assert_declined("on ethereum:137");
    permit((10, TOKEN), 40).assert_declined("chain id 10");

    let (one, two) = (U256::ONE, U256::from(2));
    permit2(&[(TOKEN, one), (TOKEN, two)]).assert_charges(&[(USD, 3)]);
    permit2(&[(TOKEN, one), (UNLISTED, one)]).assert_declined("no limit for asset");
}

#[test]
fn the_context_must_be_the_payload_of_exactly_these_items() {
    let (small, payment) = (listed_permit(1), batch(&payment(1)));
    small.assert_bound_to_context();
    listed_permit(1_000_000).with_context(small.context.clone()).assert_declined("items differ");
    listed_permit(1).with_context(order(1).context).assert_declined("items differ");
    listed_permit(1).with_context(payment.items[0].preimage.clone()).assert_declined("differ");
    listed_permit(1).with_context([]).assert_declined("no context");

    small.clone().and(listed_permit(2)).assert_declined("items differ");
    small.clone().and(small.clone().at(&[1])).assert_declined("items differ");
    small.clone().and(payment.clone()).assert_declined("items differ");
    order(1).and(payment.clone()).assert_declined("items differ");
    keccak(small.context.clone()).assert_declined("items differ");
    payment.with_context(small.context.clone()).assert_declined("leave it empty");
    unknown_call().with_context(small.context).assert_declined("leave it empty");
}

#[test]
fn unknown_effects_are_undecoded() {
    let summary = unknown_call().assert_undecoded();
    assert_eq!(summary.transfers[0].kind, "contract_call");
    assert_eq!(summary.transfers[0].selector, Some(Bytes::from(swapCall::SELECTOR).to_string()));
    assert_eq!(summary.totals[0].amount, FEE.to_string());

    assert_eq!(order(137).assert_undecoded().chain, "ethereum:137");
    order(10).assert_declined("chain id 10");
    batch(&TxEip1559 { to: TxKind::Create, input: [0].into(), ..payment(0) }).assert_undecoded();

    // The called contract need not be a Safe.
    let execution = execTransactionCall {
        to: BOB,
        value: U256::ONE,
        data: Bytes::new(),
        operation: 0,
        safeTxGas: U256::ZERO,
        baseGas: U256::ZERO,
        gasPrice: U256::ZERO,
        gasToken: Address::ZERO,
        refundReceiver: Address::ZERO,
        signatures: Bytes::new(),
    };
    call(UNLISTED, &execution).assert_undecoded();
}

#[test]
fn an_undecoded_payload_takes_no_other_with_it() {
    unknown_call().and(batch(&payment(1))).assert_declined("one at a time");
    batch(&payment(1)).and(unknown_call()).assert_declined("one at a time");
    unknown_call().and(keccak([5])).assert_declined("EIP-7702");
}

#[test]
fn delegations_blobs_and_other_schemes_are_declined() {
    // The preimage of EIP-7702: 0x05, then the list of chain id, address and nonce.
    keccak([&[5, 0xd7, 1, 0x94], BOB.as_slice(), &[0x80]].concat()).assert_declined("EIP-7702");
    batch(&TxEip7702 { chain_id: 1, ..TxEip7702::default() }).assert_declined("EIP-7702");
    batch(&TxEip4844 { chain_id: 1, ..TxEip4844::default() }).assert_declined("blobs");

    let payment = batch(&payment(1));
    payment.clone().with_scheme(Scheme::EcdsaSha256).assert_declined("signature scheme");
    let for_bitcoin = payment.clone().with_scheme(Scheme::EcdsaDoubleSha256);
    for_bitcoin.clone().with_context(payment.items[0].preimage.clone()).assert_declined("PSBT");
    payment.and(for_bitcoin).assert_declined("mixes signature schemes");
    Batch { items: Vec::new(), ..unknown_call() }.assert_declined("empty");
}

#[test]
fn texts_are_opt_in_and_never_digests() {
    keccak(eip191_message("Sign in to example.com")).assert_text();
    let with_texts = reviewer(&format!("texts = true\n{SETTINGS}")).unwrap();
    let refusal = keccak(eip191_message([0x9c; 32])).review(&with_texts).unwrap_err();
    assert!(refusal.to_string().contains("a hash is never signed"), "{refusal}");
}

#[test]
fn the_summary_has_stable_fields() {
    let review = approval(U256::from(250)).review(&REVIEWER).unwrap();
    let mut summary = serde_json::to_value(&review.payloads[0]).unwrap();
    assert!(summary["lines"].take().to_string().contains(&BOB.to_string()));

    // The well-known address of the private key 1.
    let (from, token) = ("0x7E5F4552091A69125d5DfCb7b8C2659029395Bdf", format!("erc20:{TOKEN}"));
    let expected = json!({
        "chain": "ethereum:1",
        "lines": null,
        "transfers": [{
            "kind": "erc20_approve", "asset": token, "from": from, "to": BOB.to_string(),
            "amount": "250", "selector": null,
        }],
        "totals": [
            { "asset": token, "amount": "250", "symbol": "USD", "decimals": 6 },
            { "asset": "native", "amount": "3000000", "symbol": "ETH", "decimals": 18 },
        ],
    });
    assert_eq!(summary, expected);
}

#[test]
fn a_batch_fits_the_ledger() {
    let limit = |hours| {
        format!(
            "[[limit]]\nchain='ethereum:1'\nasset='native'\namount='1 ETH'\nwindow='{hours}h'\n"
        )
    };
    let review = |count| {
        batch(&payment(1)).review(&reviewer(&String::from_iter((1..=count).map(limit))).unwrap())
    };
    assert_eq!(review(64).unwrap().charges.len(), 64);
    assert!(review(65).unwrap_err().to_string().contains("over 64 limits"));
}

/// Returns the charged amounts and the unchecked parts of a batch, if a setting makes it undecoded.
fn referred(setting: &str, batch: &Batch) -> Option<(Vec<u128>, Value)> {
    match batch.review(&reviewer(&format!("{setting} = true\n{SETTINGS}")).unwrap()).unwrap_err() {
        Refusal::Undecoded { charges, unchecked, .. } => {
            Some((charges.iter().map(Charge::amount).collect(), json!(unchecked)))
        }
        _ => None,
    }
}

#[test]
fn a_call_with_a_suffix_is_charged_as_without_it() {
    let amount = U256::from(250);
    let transfer = transferCall { to: BOB, amount }.abi_encode();
    let nft = safeTransferFromCall { from: BOB, to: BOB, id: amount }.abi_encode();
    let suffixed = |contract: Address, data: &[u8], len| {
        let input = [data, &vec![0x80; len]].concat().into();
        batch(&TxEip1559 { to: contract.into(), input, ..payment(0) })
    };

    for len in [1, 32, 1000] {
        for (contract, data, charged) in [(TOKEN, &transfer, 250), (COLLECTION, &nft, 1)] {
            let batch = suffixed(contract, data, len);
            let unchecked = json!({"has_unknown_effect": false, "call_suffix": "80".repeat(len), "unlisted_assets": []});
            assert_eq!(referred("call_suffixes", &batch), Some((vec![FEE, charged], unchecked)));
            assert_eq!(referred("unlisted_assets", &batch), None);
        }
    }

    let mut dirty = transfer.clone();
    dirty[4] = 1;
    for batch in [
        suffixed(TOKEN, &dirty, 1),
        suffixed(TOKEN, &transfer[..60], 1),
        suffixed(UNLISTED, &transfer, 1),
        suffixed(TOKEN, &transfer, 1).and(batch(&payment(1))),
        listed_permit(1).with_context(suffixed(TOKEN, &transfer, 1).items.remove(0).preimage),
    ] {
        assert_eq!(referred("call_suffixes", &batch), None);
    }
}

#[test]
fn an_unlisted_asset_takes_no_listed_one_past_its_limit() {
    let both = permit2(&[(TOKEN, U256::from(7)), (UNLISTED, U256::ONE)]);
    let (charges, unchecked) = referred("unlisted_assets", &both).unwrap();
    assert_eq!(charges, [7]);
    assert_eq!(unchecked["unlisted_assets"], json!([format!("erc20:{UNLISTED}")]));
    assert_eq!(referred("unlisted_assets", &permit((10, UNLISTED), 1)), None);
}

#[test]
fn a_permit_has_no_conflict_key() {
    let limit = &REVIEWER.limits()[USD];
    let plain = Charge::new(&limit.counter, 40, limit.amount, limit.window_ms);
    assert_eq!(listed_permit(40).review(&REVIEWER).unwrap().charges, [plain]);
}
