//! PSBTs: no panic, and every decoded PSBT has one signature and one outpoint per input and can be
//! shown in full.
//!
//! A signed transaction is refused as a payload, and a slimmed PSBT signs and pays the same.
#![no_main]

use std::collections::BTreeSet;
use std::sync::OnceLock;

use libfuzzer_sys::fuzz_target;
use quorate_fuzz::approval;
use quorate_fuzz::wallet::{Keys, PATH};
use quorate_policy::bitcoin::slim;
use quorate_policy::chain::{Chain, Family, Network, implementation};
use quorate_policy::message::is_message;
use quorate_policy::payload::PayloadKind;
use quorate_policy::transaction::{Scheme, assemble, decode};

const CHAIN: Chain = Chain::Bitcoin(Network::Regtest);

fuzz_target!(|raw: &[u8]| {
    static KEYS: OnceLock<[Keys; 2]> = OnceLock::new();
    if PayloadKind::of(raw).is_some() || is_message(Family::Bitcoin, raw) {
        return; // another target's
    }
    let advice = implementation(Family::Bitcoin).split_advice(raw);
    for keys in KEYS.get_or_init(|| [Scheme::Bip340, Scheme::Ecdsa].map(Keys::new)) {
        let Ok(transaction) = decode(CHAIN, raw, keys, &PATH) else {
            continue;
        };
        let inputs = transaction.tasks.len();
        assert!(inputs > 0 && !transaction.transfers.is_empty());
        assert!(
            advice.as_ref().is_some_and(|it| it.ends_with(&format!("its {inputs} inputs fit")))
        );
        let used: BTreeSet<_> = transaction.conflicts.iter().collect();
        assert_eq!((used.len(), transaction.conflicts.len()), (inputs, inputs));
        let names: BTreeSet<_> = used.iter().map(|key| key.digest()).collect();
        assert_eq!(names.len(), inputs);
        let paths = transaction.tasks.iter().map(|task| &task.path);
        assert!(paths.into_iter().all(|path| path.starts_with(&PATH)));
        approval::fits(raw, &transaction.rendering);
        let slimmed = slim(raw).expect("it decodes");
        let again = decode(CHAIN, &slimmed, keys, &PATH).expect("the same transaction");
        assert_eq!(again.tasks, transaction.tasks);
        assert_eq!(again.transfers, transaction.transfers);
        let signatures = vec![vec![1; 64]; inputs];
        if let Ok(signed) = assemble(CHAIN, raw, keys, &PATH, &signatures) {
            assert!(decode(CHAIN, &signed, keys, &PATH).is_err());
        }
        assert!(assemble(CHAIN, raw, keys, &PATH, &signatures[1..]).is_err());
    }
});
