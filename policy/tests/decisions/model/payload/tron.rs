//! Tron transactions: TRX, TRC-20 tokens and unknown calls.

use bitcoin::base58;
use quorate_policy::transaction::Scheme;

use super::evm::{PAY, RECIPIENTS, ROUTER, TOKEN, UNIT, definition, function};
use super::{Payload, TransferSpec};
use crate::chains::ethereum_payloads::{account, calldata, uint};
use crate::chains::keys::Local;
use crate::decisions::model::fixture::{Fixture, Generator, NATIVE};
use crate::decisions::support::{MINUTE, NOW};

fn prefixed(account: [u8; 20]) -> Vec<u8> {
    [[0x41].as_slice(), &account].concat()
}

fn name(account: [u8; 20]) -> String {
    base58::encode_check(&prefixed(account))
}

fn token() -> String {
    format!("trc20:{}", name(TOKEN))
}

pub(in crate::decisions::model) fn fixture() -> Fixture {
    let [one, two] = RECIPIENTS;
    Fixture {
        family: "tron",
        chain: "tron:nile",
        other_chain: "tron:mainnet",
        coin: "TRX",
        coin_decimals: 6,
        kinds: &["transfer", "trc20_transfer", "trc20_approve", "contract_call", "message"],
        implies_staking: true,
        unit: UNIT,
        assets: vec![NATIVE.to_owned(), token()],
        addresses: [one, two, ROUTER].map(name).into(),
        functions: [ROUTER, ROUTER, TOKEN].map(|it| function(name(it), PAY)).into(),
        extended_targets: vec![definition(&name(ROUTER), &token())],
        has_fee_allowance: true,
        has_memos: true,
        transfer_rent: 0,
        keys: Box::new(Local::new(Scheme::Ecdsa, 7)),
        payload,
        labels: &["coin", "token", "allowance", "contract call"],
    }
}

fn varint(value: u64) -> Vec<u8> {
    if value < 0x80 {
        vec![value as u8]
    } else {
        [vec![value as u8 | 0x80], varint(value >> 7)].concat()
    }
}

/// Encodes a protobuf field. The canonical form omits a zero.
fn integer(field: u64, value: u64) -> Vec<u8> {
    if value == 0 { Vec::new() } else { [varint(field << 3), varint(value)].concat() }
}

fn bytes(field: u64, value: &[u8]) -> Vec<u8> {
    [varint((field << 3) | 2), varint(value.len() as u64), value.to_vec()].concat()
}

fn payload(generator: &Generator<'_>) -> Payload {
    let random = &generator.random;
    let (recipient, amount) = (random.pick(&RECIPIENTS), generator.amount(4));
    let (label, kind, to, value, signature) = match random.below(5) {
        0 | 1 => ("coin", "transfer", recipient, amount, None),
        2 => ("token", "trc20_transfer", TOKEN, 0, Some("transfer(address,uint256)")),
        3 => ("allowance", "trc20_approve", TOKEN, 0, Some("approve(address,uint256)")),
        _ => ("contract call", "contract_call", ROUTER, random.pick(&[0, amount]), Some(PAY)),
    };
    let mut transfer = if to == TOKEN {
        TransferSpec::new(kind, &token(), &name(recipient), amount)
    } else {
        TransferSpec::new(kind, NATIVE, &name(to), value)
    };
    let owner = base58::decode_check(&generator.fixture.own_address(&[])).unwrap();
    let mut parameter = [bytes(1, &owner), bytes(2, &prefixed(to)), integer(3, value)].concat();
    // The wallet's fee allowance of one unit exceeds the default for all of these.
    let (number, contract, fee_max) = if let Some(signature) = signature {
        let data = calldata(signature, &[account(recipient), uint(amount.into())]);
        parameter.extend(bytes(4, &data));
        transfer = transfer.inside(&name(to), &data, to == TOKEN);
        (31, "TriggerSmartContract", generator.fee())
    } else {
        (1, "TransferContract", UNIT)
    };
    let type_url = format!("type.googleapis.com/protocol.{contract}");
    let any = [bytes(1, type_url.as_bytes()), bytes(2, &parameter)].concat();
    let expires_ms = NOW + MINUTE * random.pick(&[10, 120, 120, 120]);
    let raw = [
        bytes(1, &[1; 2]),
        bytes(4, &[2; 8]),
        integer(8, expires_ms),
        bytes(11, &[integer(1, number), bytes(2, &any)].concat()),
        integer(18, fee_max - UNIT),
    ];
    Payload {
        raw: raw.concat(),
        labels: vec![label],
        expires_ms: Some(expires_ms),
        fee_max,
        transfers: vec![transfer],
        ..Payload::default()
    }
}
