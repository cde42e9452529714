//! Solana transactions: no panic, and every decoded transaction can be shown to an approver in full
//! and signed.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_fuzz::approval;
use quorate_policy::amount::Amount;
use quorate_policy::chain::{Address, Chain};
use quorate_policy::solana::{self, MAX_TRANSFERS, assemble_for, blockhash_of, with_blockhash};
use quorate_policy::transaction::{RootKey, Scheme, decode};

/// The wallet of the seeds.
const WALLET: [u8; 32] = [1; 32];
/// The first byte of a version 1 message.
const VERSION_1: u8 = 0x81;

fuzz_target!(|raw: &[u8]| {
    // Off-chain messages have their own target.
    if raw.starts_with(&[0xff]) {
        return;
    }
    let keys = RootKey { scheme: Scheme::Ed25519, public_key: WALLET.to_vec() };
    let released = solana::decode(raw, &WALLET);
    let Ok(transaction) = decode(Chain::SolanaDevnet, raw, &keys, &[]) else {
        assert!(released.is_err());
        return;
    };
    let signed = assemble_for(raw, &WALLET, &[7; 64]).expect("it decodes");
    let (message, slots) = if raw[0] == VERSION_1 {
        assert!(signed.len() <= 4096 && (1..=64).contains(&transaction.transfers.len()));
        signed.split_at(raw.len())
    } else {
        let released = released.expect("both decoders read the older formats");
        assert_eq!(released.transfers, transaction.transfers);
        assert!(signed.len() <= 1232 && (1..=MAX_TRANSFERS).contains(&released.transfers.len()));
        if released.fee_payer != Address::Solana(WALLET) {
            assert_eq!(transaction.fee_max, Amount::ZERO);
        }
        let (slots, message) = signed[1..].split_at(signed.len() - 1 - raw.len());
        (message, slots)
    };
    assert_eq!(message, raw);
    assert_eq!(slots.chunks(64).filter(|it| *it == [7; 64]).count(), 1);
    let blockhash = blockhash_of(&signed).expect("it is a transaction");
    assert_eq!(with_blockhash(raw, &blockhash).as_deref(), Ok(raw));
    approval::fits(raw, &transaction.rendering);
});
