//! Seeds of the `voucher` target.

use quorate_policy::amount::Amount;
use quorate_policy::quota_share::QuotaShare;
use quorate_proto::link::{NonSigningCommitment, ReservationProof};

use crate::{Seeds, named};

pub fn seeds() -> Seeds {
    let voucher = |parts| ReservationProof {
        intent: [1; 32],
        node_id: [2; 32],
        key_id: [3; 32],
        sharing: (4, 5),
        given_ms: 1_700_000_000_000,
        parts,
        signature: [6; 64],
    };
    let half = QuotaShare::of(Amount::from_u64(7), 2);
    let two = vec![([7; 32], half), ([8; 32], QuotaShare::ENDLESS)];
    let waiver = NonSigningCommitment {
        intent: [1; 32],
        node_id: [2; 32],
        key_id: [3; 32],
        sharing: (4, 5),
        signature: [6; 64],
    };
    named([
        ("nothing", voucher(Vec::new()).encode()),
        ("two-parts", voucher(two).encode()),
        ("waiver", waiver.encode()),
    ])
}
