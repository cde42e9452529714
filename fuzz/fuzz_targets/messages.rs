//! Off-chain messages of every chain: no panic, one signature, no fee or conflict key, and every
//! decoded message can be shown in full.
#![no_main]

use std::sync::OnceLock;

use libfuzzer_sys::fuzz_target;
use quorate_fuzz::approval;
use quorate_fuzz::wallet::Keys;
use quorate_policy::amount::Amount;
use quorate_policy::chain::{Chain, Network};
use quorate_policy::message::{is_message, typed};
use quorate_policy::transaction::{RootKey, Scheme, WalletKeys, assemble, decode};

/// The chains of the seeds, with their signature schemes.
const CHAINS: [(Chain, Scheme); 5] = [
    (Chain::Bitcoin(Network::Regtest), Scheme::Bip340),
    (Chain::Bitcoin(Network::Regtest), Scheme::Ecdsa),
    (Chain::Ethereum(1), Scheme::Ecdsa),
    (Chain::Ethereum(31_337), Scheme::Ecdsa),
    (Chain::SolanaDevnet, Scheme::Ed25519),
];

fn keys(scheme: Scheme) -> Box<dyn WalletKeys + Send + Sync> {
    match scheme {
        Scheme::Ed25519 => Box::new(RootKey { scheme, public_key: vec![1; 32] }),
        _ => Box::new(Keys::new(scheme)),
    }
}

fuzz_target!(|raw: &[u8]| {
    static KEYS: OnceLock<Vec<Box<dyn WalletKeys + Send + Sync>>> = OnceLock::new();
    let keys = KEYS.get_or_init(|| CHAINS.map(|(_, scheme)| keys(scheme)).into());
    if let Some(found) = std::str::from_utf8(raw).ok().and_then(typed::find) {
        let text = std::str::from_utf8(&found).expect("text out of text");
        assert_eq!(typed::find(text).as_ref(), Some(&found), "one form");
    }
    for ((chain, _), keys) in CHAINS.iter().zip(keys) {
        if !is_message(chain.family(), raw) {
            continue;
        }
        let Ok(message) = decode(*chain, raw, keys.as_ref(), &[]) else {
            continue;
        };
        assert!(!message.transfers.is_empty(), "every message needs a rule");
        assert_eq!((message.tasks.len(), message.fee_max), (1, Amount::ZERO));
        assert!(message.conflicts.is_empty());
        approval::fits(raw, &message.rendering);
        // A signed message must never decode as an unsigned one.
        let signature = match chain {
            Chain::Ethereum(_) => [&[1; 64][..], &[0]].concat(),
            _ => vec![1; 64],
        };
        if let Ok(signed) = assemble(*chain, raw, keys.as_ref(), &[], &[signature]) {
            assert!(decode(*chain, &signed, keys.as_ref(), &[]).is_err());
        }
    }
});
