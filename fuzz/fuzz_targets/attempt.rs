//! A hostile relayer's transaction for approved transfers. If the policy approves it, another
//! reader finds exactly those payments in it, and a fee within their cap.
//!
//! On Solana, only the blockhash and the compute budget may differ from the honest message. No
//! second reader checks a PSBT of version 2, the reclaiming of markers, or Tron's fees other than
//! energy.
#![no_main]

use std::sync::LazyLock;

use alloy_consensus::{Transaction, TxEip1559, TxEip2930, TxLegacy};
use alloy_primitives::{Address, U256};
use alloy_rlp::Decodable as _;
use bitcoin::{Psbt, ScriptBuf};
use libfuzzer_sys::fuzz_target;
use quorate_fuzz::attempts::{
    AMOUNT, CASES, Case, Claims, RECIPIENT, TOKEN, Wallet, own_script, recipient_script,
    token_call, tron_address,
};
use quorate_fuzz::tron::{Raw, TransferContract, TriggerSmartContract, canonical};
use quorate_policy::evaluate::Verdict;
use quorate_policy::solana::TokenProgram;
use quorate_policy::solana::attempt::SolanaOptions;

/// Solana's fee for one signature.
const SIGNATURE_LAMPORTS: u128 = 5_000;

fuzz_target!(|bytes: &[u8]| {
    let Some((choice, raw)) = bytes.split_first() else { return };
    let case = &CASES[usize::from(*choice) % CASES.len()];
    let Some(Verdict::Approved(approved)) = case.evaluate(raw) else { return };
    let debits = approved.debits().iter().filter(|it| it.destination.is_some());
    let debited: u64 = debits.map(|it| it.amount.to_u64().expect("a small amount")).sum();
    assert_eq!(debited, AMOUNT * case.transfers.len() as u64, "{:?}", approved.debits());
    let fee = match case.wallet {
        Wallet::Ethereum => check_ethereum(case, raw),
        Wallet::Segwit | Wallet::Taproot => check_bitcoin(case, raw),
        Wallet::Solana => check_solana(case, raw),
        Wallet::Tron => check_tron(case, raw),
    };
    assert!(fee.is_none_or(|fee| fee <= case.fee_limit().into()), "the fee can reach {fee:?}");
});

/// Returns the wallet's account on Ethereum, and on Tron without its prefix.
fn account() -> [u8; 20] {
    let key = Wallet::Ethereum.keys().public_key_at(&[]).expect("a key");
    let key = bitcoin::secp256k1::PublicKey::from_slice(&key).expect("a point");
    Address::from_raw_public_key(&key.serialize_uncompressed()[1..]).into_array()
}

fn check_ethereum(case: &Case, raw: &[u8]) -> Option<u128> {
    let tx: Box<dyn Transaction> = match raw.split_first() {
        Some((1, mut rlp)) => Box::new(TxEip2930::decode(&mut rlp).expect("RLP")),
        Some((2, mut rlp)) => Box::new(TxEip1559::decode(&mut rlp).expect("RLP")),
        _ => Box::new(TxLegacy::decode(&mut &*raw).expect("RLP")),
    };
    let to = tx.to().expect("no creation").into_array();
    let expected = match case.claims {
        Claims::None => (account(), 0, Vec::new()),
        Claims::Coin => ([RECIPIENT; 20], AMOUNT, Vec::new()),
        Claims::Token => ([TOKEN; 20], 0, token_call()),
    };
    assert_eq!(
        (to, tx.value(), tx.input().to_vec()),
        (expected.0, U256::from(expected.1), expected.2)
    );
    assert_eq!(tx.chain_id(), Some(1));
    Some(tx.max_fee_per_gas().saturating_mul(tx.gas_limit().into()))
}

/// Returns `None` for a PSBT that the library cannot read, such as one of version 2.
fn check_bitcoin(case: &Case, raw: &[u8]) -> Option<u128> {
    static CHANGE: LazyLock<[Vec<ScriptBuf>; 2]> = LazyLock::new(|| {
        [Wallet::Segwit, Wallet::Taproot].map(|wallet| {
            let chain = (0..20).map(|index| own_script(wallet, &[1, index]));
            chain.chain([own_script(wallet, &[])]).collect()
        })
    });
    let change = &CHANGE[usize::from(case.wallet == Wallet::Taproot)];
    let psbt = Psbt::deserialize(raw).ok()?;
    let outputs = psbt.unsigned_tx.output.iter().filter(|it| !change.contains(&it.script_pubkey));
    let paid = Vec::from_iter(outputs.map(|it| (it.script_pubkey.clone(), it.value.to_sat())));
    assert_eq!(paid, vec![(recipient_script(), AMOUNT); case.transfers.len()]);
    Some(psbt.fee().expect("the inputs' values").to_sat().into())
}

/// Only the blockhash and the compute budget may differ from the message that the relayer builds.
/// Returns the fee, or `None` for a message that reclaims markers.
fn check_solana(case: &Case, raw: &[u8]) -> Option<u128> {
    case.transfers.first()?;
    let chosen = [TokenProgram::Token, TokenProgram::Token2022].into_iter().find_map(|program| {
        let build = |blockhash, unit_limit, unit_price| {
            case.solana_message(program, SolanaOptions { blockhash, unit_limit, unit_price })
        };
        let (low, high) = (build([0; 32], 0, 0)?, build([255; 32], u32::MAX, u64::MAX)?);
        let bytes = || raw.iter().zip(low.iter().zip(&high));
        let fits = bytes().all(|(byte, (low, high))| byte == low || low != high);
        let chosen = bytes().filter(|(_, (low, high))| low != high).map(|(byte, _)| *byte);
        (fits && raw.len() == low.len()).then(|| Vec::from_iter(chosen))
    });
    let chosen = chosen.expect("the relayer's message");
    let limit = u32::from_le_bytes(chosen[32..36].try_into().expect("four bytes"));
    let price = u64::from_le_bytes(chosen[36..].try_into().expect("eight bytes"));
    Some(SIGNATURE_LAMPORTS + (u128::from(limit) * u128::from(price)).div_ceil(1_000_000))
}

/// Returns the most that the transaction may burn for energy.
fn check_tron(case: &Case, raw: &[u8]) -> Option<u128> {
    let raw: Raw = canonical(raw);
    let contract = raw.contract.expect("a contract");
    let parameter = contract.parameter.expect("a parameter").value;
    assert!(raw.data.is_empty());
    let owner = match (case.claims, contract.contract_type) {
        (Claims::Coin, 1) => {
            let payment: TransferContract = canonical(&parameter);
            assert_eq!(payment.to_address, tron_address(RECIPIENT));
            assert_eq!(u64::try_from(payment.amount), Ok(AMOUNT));
            payment.owner_address
        }
        (Claims::Token, 31) => {
            let call: TriggerSmartContract = canonical(&parameter);
            let mut prefixed = token_call();
            prefixed[15..36].copy_from_slice(&tron_address(RECIPIENT));
            assert_eq!(call.contract_address, tron_address(TOKEN));
            assert!(call.data == token_call() || call.data == prefixed, "{:?}", call.data);
            call.owner_address
        }
        other => panic!("{other:?}"),
    };
    assert_eq!(owner, [&tron_address(0)[..1], &account()].concat());
    Some(raw.fee_limit.try_into().expect("not negative"))
}
