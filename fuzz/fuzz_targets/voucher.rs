//! Reservation proofs and non-signing commitments: no panic, canonical encodings, and a proof
//! reports exactly the limit counters that it lists.
#![no_main]

use std::collections::BTreeMap;

use libfuzzer_sys::fuzz_target;
use quorate_policy::quota_share::QuotaShare;
use quorate_proto::link::{MAX_PARTS, NonSigningCommitment, ReservationProof};
use quorate_proto::non_signing::NonSigningSubject;

/// An arbitrary cluster ID.
const CLUSTER: &str = "c-01";

fuzz_target!(|bytes: &[u8]| {
    if let Some(voucher) = ReservationProof::decode(bytes) {
        assert_eq!(voucher.encode(), bytes);
        assert!(voucher.parts.len() <= MAX_PARTS);
        let listed: BTreeMap<[u8; 32], QuotaShare> = voucher.parts.iter().copied().collect();
        for meter in listed.keys() {
            let mut other = *meter;
            other[31] ^= 1;
            for name in [*meter, other] {
                let part = listed.get(&name).copied().unwrap_or(QuotaShare::ZERO);
                assert_eq!(voucher.part(&name), part);
            }
        }
        // The signed digest covers the time and the sharing.
        let mut later = voucher.clone();
        later.given_ms ^= 1;
        assert_ne!(later.digest(CLUSTER), voucher.digest(CLUSTER));
    }
    if let Some(waiver) = NonSigningCommitment::decode(bytes) {
        assert_eq!(waiver.encode(), bytes);
        let mut other = waiver.clone();
        other.sharing.1 ^= 1;
        assert_ne!(other.digest(CLUSTER), waiver.digest(CLUSTER));
    }
    if let Some((round, transfer)) = bytes.split_first()
        && let Ok(subject) = NonSigningSubject::of_round(transfer, (*round).into())
    {
        assert_eq!(subject.signed.encode(), transfer);
        assert_ne!(subject.id(), subject.signed.digest());
    }
});
