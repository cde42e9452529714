//! Transfers, attempts and retries: one encoding, a summary that fits an approval, and no signing
//! task except in an attempt.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_fuzz::approval;
use quorate_fuzz::wallet::{Keys, PATH};
use quorate_policy::chain::{Chain, families};
use quorate_policy::payload::{Payload, RoundEnd, RoundKey, SignedObservation, transaction_of};
use quorate_policy::solana::marker::Marker;
use quorate_policy::transaction::{RootKey, Scheme, WalletKeys, decode};
use quorate_policy::transfers::closing::ClosingCommitment;

fn check_summary(payload: &Payload, raw: &[u8], chain: Chain, keys: &dyn WalletKeys, path: &[u32]) {
    let Ok(decoded) = decode(chain, raw, keys, path) else {
        return;
    };
    if matches!(payload, Payload::Attempt(_)) {
        let inner =
            decode(chain, transaction_of(raw), keys, path).expect("its transaction decodes");
        assert_eq!(decoded.tasks, inner.tasks);
    } else {
        assert!(decoded.tasks.is_empty() && decoded.conflicts.is_empty());
    }
    approval::fits(raw, &decoded.rendering);
}

fuzz_target!(|raw: &[u8]| {
    if let Ok(end) = RoundEnd::decode(raw) {
        assert_eq!(end.encode(), raw);
    }
    if let Ok(observation) = SignedObservation::decode(raw) {
        assert_eq!(observation.encode(), raw);
    }
    if let Ok(commitment) = ClosingCommitment::verify(raw) {
        assert_eq!(commitment.sign(|_| *raw.last_chunk().expect("it has a signature")), raw);
    }
    if let Ok(key) = RoundKey::parse(&String::from_utf8_lossy(raw)) {
        assert_eq!(key.to_string().as_bytes(), raw);
    }
    if let Some(marker) = Marker::from_seed(raw) {
        assert_eq!(marker.seed().as_bytes(), raw);
    }
    let Ok(Some(payload)) = Payload::decode(raw) else {
        return;
    };
    let encoded = match &payload {
        Payload::Transfer(transfer) => transfer.encode(),
        Payload::Attempt(attempt) => attempt.encode(),
        Payload::Retry(retry) => retry.encode(),
    };
    assert_eq!(encoded, raw);
    for info in families().map(|family| family.info()) {
        let chain = Chain::parse(info.address_networks[0]).expect("a chain name");
        let path: &[u32] = if info.owns_child_keys { &PATH } else { &[] };
        match info.schemes[0] {
            scheme @ Scheme::Ed25519 => {
                let keys = RootKey { scheme, public_key: vec![7; 32] };
                check_summary(&payload, raw, chain, &keys, path);
            }
            scheme => check_summary(&payload, raw, chain, &Keys::new(scheme), path),
        }
    }
});
