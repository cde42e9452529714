//! Solana transactions: no panic, and every decoded transaction can be shown to an approver in full
//! and signed.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_fuzz::approval;
use quorate_policy::amount::Amount;
use quorate_policy::chain::Address;
use quorate_policy::solana::{MAX_TRANSFERS, assemble_for, decode};

/// The wallet of the seeds.
const WALLET: [u8; 32] = [1; 32];

fuzz_target!(|raw: &[u8]| {
    let Ok(transaction) = decode(raw, &WALLET) else {
        return;
    };
    assert!((1..=MAX_TRANSFERS).contains(&transaction.transfers.len()));
    if transaction.fee_payer != Address::Solana(WALLET) {
        assert_eq!(transaction.fee_max, Amount::ZERO);
    }
    let signed = assemble_for(raw, &WALLET, &[7; 64]).expect("it decodes");
    let (places, message) = signed.split_at(signed.len() - raw.len());
    assert_eq!(message, raw);
    let signatures = places[1..].chunks(64);
    assert_eq!(signatures.filter(|it| *it == [7; 64]).count(), 1);
    approval::fits(raw, &transaction.rendering);
});
