//! Ethereum transactions: no panic, and every decoded transaction is valid on one chain only,
//! declares its nonce, and can be shown in full.
#![no_main]

use std::sync::OnceLock;

use libfuzzer_sys::fuzz_target;
use quorate_fuzz::approval;
use quorate_fuzz::wallet::Keys;
use quorate_policy::chain::{Chain, Family};
use quorate_policy::conflict::ConflictKey;
use quorate_policy::message::is_message;
use quorate_policy::transaction::{Hash, Scheme, assemble, decode};

/// The chains of the seeds.
const CHAINS: [u64; 3] = [1, 5, 1337];

fuzz_target!(|raw: &[u8]| {
    static KEYS: OnceLock<Keys> = OnceLock::new();
    let keys = KEYS.get_or_init(|| Keys::new(Scheme::Ecdsa));
    if is_message(Family::Ethereum, raw) {
        return; // another target's
    }
    let mut understood = 0;
    for id in CHAINS {
        let chain = Chain::Ethereum(id);
        let Ok(transaction) = decode(chain, raw, keys, &[]) else {
            continue;
        };
        understood += 1;
        let [transfer] = transaction.transfers.as_slice() else {
            panic!("{} movements", transaction.transfers.len())
        };
        let [task] = transaction.tasks.as_slice() else {
            panic!("{} signatures", transaction.tasks.len())
        };
        assert_eq!((task.hash, task.message.as_slice()), (Hash::Keccak256, raw));
        let [ConflictKey::Nonce { chain: used, .. }] = transaction.conflicts.as_slice() else {
            panic!("{:?}", transaction.conflicts)
        };
        assert_eq!(*used, chain);
        assert!(transfer.instruction == 0);
        approval::fits(raw, &transaction.rendering);
        // A signed transaction must never decode as an unsigned one.
        let signature = [&[1; 64][..], &[0]].concat();
        if let Ok(signed) = assemble(chain, raw, keys, &[], &[signature]) {
            assert!(decode(chain, &signed, keys, &[]).is_err());
        }
    }
    assert!(understood <= 1, "valid on several chains");
});
