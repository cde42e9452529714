//! User-supplied transaction files: no panic, a signable transaction is never altered, and accepted
//! output is accepted again.
#![no_main]

use std::sync::OnceLock;

use libfuzzer_sys::fuzz_target;
use quorate_client::admin::Wallet;
use quorate_client::input::{Kind, read};
use quorate_fuzz::inputs::wallets;

fuzz_target!(|file: &[u8]| {
    static WALLETS: OnceLock<[Wallet; 3]> = OnceLock::new();
    for wallet in WALLETS.get_or_init(wallets) {
        let taken = read(file, wallet);
        if wallet.decode(file).is_ok() {
            let taken = taken.as_ref().expect("a transaction of the wallet");
            assert_eq!(taken.raw_tx, file);
        }
        match taken {
            Ok(input) if input.kind != Kind::Other => {
                let again = read(&input.raw_tx, wallet).expect("what was taken before");
                assert_eq!(again.raw_tx, input.raw_tx);
            }
            Ok(input) => assert!(!input.raw_tx.is_empty()),
            Err(refusal) => assert!(!refusal.to_string().is_empty()),
        }
    }
});
