//! Seeds of the `attempt` target: transactions that the policy approves.

use alloy_consensus::{SignableTransaction as _, TxEip1559, TxEip2930, TxLegacy};
use alloy_primitives::{Address, U256};
use bitcoin::{Amount, Psbt, TxOut};
use prost::Message as _;
use quorate_fuzz::attempts::{
    AMOUNT, CASES, Case, Claims, RECIPIENT, TOKEN, Wallet, recipient_script, solana_address,
    token_call, tron_address,
};
use quorate_fuzz::tron::{Raw, TransferContract, TriggerSmartContract, canonical};
use quorate_policy::evaluate::Verdict;
use quorate_policy::solana::TokenProgram;
use quorate_policy::solana::attempt::{SolanaOptions, solana_reclaim};
use quorate_policy::solana::marker::Marker;
use quorate_policy::transaction::Scheme;
use quorate_policy::{address, chain};

use crate::Seeds;

pub fn seeds() -> Seeds {
    let mut out = Seeds::new();
    for (choice, case) in (0..).zip(CASES.iter()) {
        let transactions = match case.wallet {
            Wallet::Ethereum => ethereum(case),
            Wallet::Segwit => vec![bitcoin(case, include_bytes!("../../corpus/bitcoin/ecdsa-v0"))],
            Wallet::Taproot => {
                vec![bitcoin(case, include_bytes!("../../corpus/bitcoin/bip340-v0"))]
            }
            Wallet::Solana => solana(case),
            Wallet::Tron => Vec::from_iter(tron(case)),
        };
        for (number, raw) in (1..).zip(transactions) {
            let name = format!("{:?}-{:?}-{number}", case.wallet, case.claims).to_lowercase();
            let verdict = case.evaluate(&raw);
            assert!(matches!(verdict, Some(Verdict::Approved(_))), "{name}: {verdict:?}");
            out.insert(name, [&[choice], &raw[..]].concat());
        }
    }
    out
}

fn ethereum(case: &Case) -> Vec<Vec<u8>> {
    let key = case.wallet.keys().public_key_at(&[]).expect("a key");
    let Ok(chain::Address::Ethereum(own)) = address::at(case.wallet.chain(), Scheme::Ecdsa, &key)
    else {
        panic!("no Ethereum address")
    };
    let (to, value, input) = match case.claims {
        Claims::None => (own, 0, Vec::new()),
        Claims::Coin => ([RECIPIENT; 20], AMOUNT, Vec::new()),
        Claims::Token => ([TOKEN; 20], 0, token_call()),
    };
    let (to, value, gas_limit) = (Address::from(to).into(), U256::from(value), 100_000);
    let input = || input.clone().into();
    let legacy = TxLegacy {
        chain_id: Some(1),
        nonce: 1,
        gas_price: 9,
        gas_limit,
        to,
        value,
        input: input(),
    };
    let listed = TxEip2930 {
        chain_id: 1,
        gas_price: 9,
        gas_limit,
        to,
        value,
        input: input(),
        ..<_>::default()
    };
    let dynamic = TxEip1559 {
        chain_id: 1,
        max_fee_per_gas: 9,
        gas_limit,
        to,
        value,
        input: input(),
        ..TxEip1559::default()
    };
    vec![legacy.encoded_for_signing(), listed.encoded_for_signing(), dynamic.encoded_for_signing()]
}

/// Replaces the payment of a PSBT that has one payment and change.
fn bitcoin(case: &Case, psbt: &[u8]) -> Vec<u8> {
    let mut psbt = Psbt::deserialize(psbt).expect("a PSBT");
    let (count, outputs) = (case.transfers.len(), &mut psbt.unsigned_tx.output);
    let payment = TxOut { value: Amount::from_sat(AMOUNT), script_pubkey: recipient_script() };
    outputs[1].value = outputs[1].value + outputs[0].value - payment.value * count as u64;
    outputs.splice(..1, vec![payment; count]);
    psbt.outputs.splice(..1, vec![<_>::default(); count]);
    psbt.serialize()
}

fn solana(case: &Case) -> Vec<Vec<u8>> {
    let options = SolanaOptions { blockhash: [4; 32], unit_limit: 60_000, unit_price: 1 };
    let pay = |program| case.solana_message(program, options).expect("a message");
    match case.claims {
        Claims::None => {
            let markers = [Marker::of(&case.wallet.expired_transfer())];
            vec![solana_reclaim(solana_address(), &markers, options).expect("a message")]
        }
        Claims::Coin => vec![pay(TokenProgram::Token)],
        Claims::Token => vec![pay(TokenProgram::Token), pay(TokenProgram::Token2022)],
    }
}

/// Changes the payment of a transaction that tronweb built. Tron has no cancellations.
fn tron(case: &Case) -> Option<Vec<u8>> {
    let mut raw: Raw = canonical(match case.claims {
        Claims::None => return None,
        Claims::Coin => include_bytes!("../../corpus/tron/trx"),
        Claims::Token => include_bytes!("../../corpus/tron/trc20"),
    });
    let parameter = &mut raw.contract.as_mut()?.parameter.as_mut()?.value;
    *parameter = if case.claims == Claims::Coin {
        let (to_address, amount) = (tron_address(RECIPIENT), AMOUNT.cast_signed());
        TransferContract { to_address, amount, ..canonical(parameter) }.encode_to_vec()
    } else {
        let (contract_address, data) = (tron_address(TOKEN), token_call());
        TriggerSmartContract { contract_address, data, ..canonical(parameter) }.encode_to_vec()
    };
    raw.fee_limit = raw.fee_limit.min(1_000);
    Some(raw.encode_to_vec())
}
