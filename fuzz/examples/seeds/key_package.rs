//! Seeds of the `key_package` target.

use quorate_core::envelope::Envelope;
use quorate_core::frost::{Commitment, SignatureShare};
use quorate_core::group::{Ed25519, Point, Ristretto255, Secp256k1};
use quorate_fuzz::committee::{ADVERSARY, Key, PURPOSES, Signing, committee};

use crate::{Seeds, named};

pub fn seeds() -> Seeds {
    let mut out = named([
        ("point-ed25519", Point::<Ed25519>::generator().encode().as_slice().to_vec()),
        ("point-ristretto255", Point::<Ristretto255>::generator().encode().as_slice().to_vec()),
        ("point-secp256k1", Point::<Secp256k1>::generator().encode().as_slice().to_vec()),
    ]);
    for purpose in PURPOSES {
        let (key, signing, scheme) = (Key::of(purpose), Signing::of(purpose), purpose.as_str());
        let commitment = signing
            .package
            .commitment(quorate_fuzz::committee::index(ADVERSARY))
            .expect("a signer")
            .encode();
        assert!(Commitment::decode(purpose, &commitment).is_ok());
        let share = Envelope::open(&committee().roster, &signing.share)
            .expect("a genuine share")
            .body()
            .to_vec();
        assert!(SignatureShare::decode(purpose, &share).is_ok());
        out.insert(format!("{scheme}-package"), key.public().encode());
        out.insert(format!("{scheme}-key-share"), key.share(1).dangerous_to_bytes().to_vec());
        out.insert(format!("{scheme}-pending"), key.stored[1].bytes.clone());
        out.insert(format!("{scheme}-certificate"), key.certificate().encode());
        out.insert(format!("{scheme}-commitment"), commitment);
        out.insert(format!("{scheme}-signature-share"), share);
    }
    out
}
