//! EVM payloads: coins, tokens, WETH and unknown calls, made directly or through nested Safes.

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use alloy_primitives::{Address, TxKind, U256, hex, keccak256};
use quorate_policy::transaction::Scheme;
use serde_json::{Value, json};

use super::{Payload, TransferSpec, selector};
use crate::chains::ethereum_payloads::{WETH, account, bytes, calldata, draft, uint};
use crate::chains::keys::Local;
use crate::decisions::model::fixture::{ExtendedTarget, Fixture, Function, Generator, NATIVE};

pub(super) const UNIT: u64 = 2_000_000;
pub(super) const RECIPIENTS: [[u8; 20]; 2] = [[0xa1; 20], [0xa2; 20]];
pub(super) const TOKEN: [u8; 20] = [0x70; 20];
/// A contract whose function [`PAY`] is unknown unless the policy defines it.
pub(super) const ROUTER: [u8; 20] = [0xc0; 20];
pub(super) const PAY: &str = "pay(address,uint256)";
/// The Safe that the wallet calls, and the one that this Safe calls.
const SAFES: [[u8; 20]; 2] = [[0x5a; 20], [0x5b; 20]];
const MULTI_SEND: [u8; 20] = hex!("40a2accbd92bca938b02010e17a5b8929b49130d");
const EXEC: &str =
    "execTransaction(address,uint256,bytes,uint8,uint256,uint256,uint256,address,address,bytes)";
const INIT_CODE: [u8; 5] = hex!("6001600155");

fn name(account: [u8; 20]) -> String {
    Address::from(account).to_string()
}

fn asset(contract: [u8; 20]) -> String {
    format!("erc20:{}", name(contract))
}

pub(super) fn function(contract: String, signature: &str) -> Function {
    let selector = selector(keccak256(signature).as_slice()).unwrap();
    Function { contract, selector }
}

/// Returns those of the generated selectors that the decoder knows at a contract.
pub(crate) fn built_in_selectors(contract: &str) -> impl Iterator<Item = String> {
    let wrapping = (contract == name(WETH)).then_some(["deposit()", "withdraw(uint256)"]);
    wrapping.into_iter().flatten().chain([EXEC]).filter_map(|it| selector(keccak256(it).as_slice()))
}

/// Defines [`PAY`] as a payment of an asset.
pub(super) fn definition(contract: &str, asset: &str) -> ExtendedTarget {
    ExtendedTarget {
        keys: format!("contract = '{contract}', function = 'pay(address to,uint256 amount)'"),
        fields: Some(format!("fields = {{ amount = {{ max = '{}' }} }}", 2 * UNIT)),
        transfers: Some(format!(
            "transfers = [{{ to = 'to', asset = '{asset}', amount = 'amount' }}]"
        )),
    }
}

pub(in crate::decisions::model) fn fixture() -> Fixture {
    let ([one, two], [outer, inner]) = (RECIPIENTS, SAFES);
    let functions = [
        (outer, EXEC),
        (outer, EXEC),
        (inner, EXEC),
        (WETH, "deposit()"),
        (ROUTER, PAY),
        (ROUTER, PAY),
    ];
    let target = |keys, fields| ExtendedTarget { keys, fields, transfers: None };
    let typed = |of, field| {
        let fields = format!("fields = {{ {field} = '{}' }}", name(one));
        target(format!("contract = '{}', type = '{of}'", name(outer)), Some(fields))
    };
    Fixture {
        family: "evm",
        chain: "ethereum:1",
        other_chain: "ethereum:10",
        coin: "ETH",
        coin_decimals: 18,
        kinds: &[
            "transfer",
            "erc20_transfer",
            "erc20_approve",
            "message",
            "typed_data",
            "contract_call",
        ],
        implies_staking: false,
        unit: UNIT,
        assets: vec![NATIVE.to_owned(), asset(TOKEN), asset(WETH)],
        addresses: [one, two, outer, WETH, ROUTER].map(name).into(),
        functions: functions.map(|(contract, it)| function(name(contract), it)).into(),
        extended_targets: vec![
            definition(&name(ROUTER), &asset(TOKEN)),
            typed("SafeTx", "to"),
            typed("Order", "taker"),
            target(format!("code_hash = '{}'", keccak256(INIT_CODE)), None),
        ],
        has_fee_allowance: false,
        has_memos: false,
        transfer_rent: 0,
        keys: Box::new(Local::new(Scheme::Ecdsa, 7)),
        payload,
        labels: &[
            "coin",
            "token",
            "allowance",
            "wrapped coin",
            "contract call",
            "nested call",
            "batch",
            "sweep",
        ],
    }
}

/// One call, with the effects of the calls that it makes.
struct Call {
    to: [u8; 20],
    value: u64,
    data: Vec<u8>,
    labels: Vec<&'static str>,
    transfers: Vec<TransferSpec>,
}

fn transaction(to: TxKind, value: u64, data: &[u8], fee_max: u64) -> Vec<u8> {
    let draft = draft(1, to, value.into(), data);
    TxEip1559 { max_fee_per_gas: (fee_max / draft.gas_limit).into(), ..draft }.encoded_for_signing()
}

impl Call {
    fn into_payload(self, fee_max: u64) -> Payload {
        let Self { to, value, data, labels, transfers } = self;
        let raw = transaction(TxKind::Call(to.into()), value, &data, fee_max);
        Payload { raw, labels, fee_max, transfers, ..Payload::default() }
    }
}

fn payload(generator: &Generator<'_>) -> Payload {
    if generator.extends(30) {
        return extended_payload(generator);
    }
    call(generator, &SAFES).into_payload(generator.fee())
}

/// Returns a payment to the wallet's address at a path. Only one to the main address is exempt.
pub(in crate::decisions::model) fn sweep(generator: &Generator<'_>, path: &[u32]) -> Payload {
    let recipient = generator.fixture.own_address(path);
    let value = generator.amount(4);
    let transfer =
        TransferSpec::new("transfer", NATIVE, &recipient, value).inside(&recipient, &[], true);
    let transfers =
        vec![TransferSpec { is_internal: true, is_counted: !path.is_empty(), ..transfer }];
    let to = recipient.parse::<Address>().unwrap().into_array();
    Call { to, value, data: Vec::new(), labels: vec!["sweep"], transfers }
        .into_payload(generator.fee())
}

fn call(generator: &Generator<'_>, safes: &[[u8; 20]]) -> Call {
    let random = &generator.random;
    let Some((&safe, rest)) = safes.split_first().filter(|_| random.percent(50)) else {
        return direct_call(generator);
    };
    let is_batch = random.percent(30);
    let inner = if is_batch {
        batch([call(generator, rest), call(generator, rest)])
    } else {
        call(generator, rest)
    };
    let head =
        [account(inner.to), uint(inner.value.into()), bytes(&inner.data), uint(is_batch.into())];
    let tail = [uint(0), uint(0), uint(0), account([0; 20]), account([0; 20]), bytes(&[1])];
    let data = calldata(EXEC, &[head.as_slice(), &tail].concat());
    let transfers =
        inner.transfers.into_iter().map(|it| it.inside(&name(safe), &data, false)).collect();
    Call {
        to: safe,
        value: 0,
        data,
        labels: [inner.labels, vec!["nested call"]].concat(),
        transfers,
    }
}

fn batch(calls: [Call; 2]) -> Call {
    let (mut packed, mut labels, mut transfers) = (Vec::new(), vec!["batch"], Vec::new());
    for call in calls {
        let [value, len] =
            [call.value, call.data.len() as u64].map(|it| U256::from(it).to_be_bytes::<32>());
        packed.extend([[0].as_slice(), &call.to, &value, &len, &call.data].concat());
        labels.extend(call.labels);
        transfers.extend(call.transfers);
    }
    let data = calldata("multiSend(bytes)", &[bytes(&packed)]);
    Call { to: MULTI_SEND, value: 0, data, labels, transfers }
}

fn direct_call(generator: &Generator<'_>) -> Call {
    let random = &generator.random;
    let (recipient, amount) = (random.pick(&RECIPIENTS), generator.amount(4));
    let token = random.pick(&[TOKEN, TOKEN, WETH]);
    let paying = |signature| calldata(signature, &[account(recipient), uint(amount.into())]);
    let (label, kind, to, data) = match random.below(9) {
        0 | 1 => ("coin", "transfer", recipient, Vec::new()),
        2 | 3 => ("token", "erc20_transfer", token, paying("transfer(address,uint256)")),
        4 => ("allowance", "erc20_approve", token, paying("approve(address,uint256)")),
        5 => ("wrapped coin", "transfer", WETH, calldata("deposit()", &[])),
        6 => (
            "wrapped coin",
            "erc20_transfer",
            WETH,
            calldata("withdraw(uint256)", &[uint(amount.into())]),
        ),
        _ => ("contract call", "contract_call", ROUTER, paying(PAY)),
    };
    let is_token = matches!(label, "coin" | "token" | "allowance");
    let amount = if to == ROUTER { random.pick(&[0, amount]) } else { amount };
    let (asset, value) =
        if kind.starts_with("erc20") { (asset(to), 0) } else { (NATIVE.to_owned(), amount) };
    let transfer =
        TransferSpec::new(kind, &asset, &name(if is_token { recipient } else { to }), amount);
    let transfers = vec![transfer.inside(&name(to), &data, is_token)];
    Call { to, value, data, labels: vec![label], transfers }
}

/// Returns a payload that the model does not have, so its transfers are not recorded.
fn extended_payload(generator: &Generator<'_>) -> Payload {
    let typed = |of: &str, fields: &[(&str, &str, Value)]| {
        let types = fields.iter().map(|(name, kind, _)| json!({ "name": name, "type": kind }));
        let message =
            Value::from_iter(fields.iter().map(|(name, _, value)| (*name, value.clone())));
        let domain = json!({ "chainId": 1, "verifyingContract": name(SAFES[0]) });
        let types = json!({ of: Value::from_iter(types) });
        json!({ "domain": domain, "primaryType": of, "types": types, "message": message })
            .to_string()
            .into_bytes()
    };
    let (label, raw) = match generator.random.below(4) {
        0 => (
            "creation",
            transaction(TxKind::Create, generator.amount(4), &INIT_CODE, generator.fee()),
        ),
        1 => {
            let taker = name(generator.random.pick(&RECIPIENTS));
            ("typed data", typed("Order", &[("taker", "address", json!(taker))]))
        }
        _ => {
            let call = call(generator, &SAFES[1..]);
            let fields = [
                ("to", "address", json!(name(call.to))),
                ("value", "uint256", json!(call.value)),
                ("data", "bytes", json!(hex::encode_prefixed(call.data))),
                ("operation", "uint8", json!(0)),
                ("safeTxGas", "uint256", json!(0)),
                ("baseGas", "uint256", json!(0)),
                ("gasPrice", "uint256", json!(0)),
                ("gasToken", "address", json!(name([0; 20]))),
                ("refundReceiver", "address", json!(name([0; 20]))),
                ("nonce", "uint256", json!(7)),
            ];
            ("Safe confirmation", typed("SafeTx", &fields))
        }
    };
    Payload { raw, labels: vec![label], ..Payload::default() }
}
