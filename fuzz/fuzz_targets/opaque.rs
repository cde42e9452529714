//! Opaque messages: exactly the message is signed, the summary holds none of its bytes, and no other
//! family takes the payload.
#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use quorate_fuzz::wallet::Keys;
use quorate_policy::chain::{Chain, families, opaque_payload};
use quorate_policy::transaction::{RootKey, Scheme, WalletKeys as _, decode};

fn key(scheme: Scheme) -> RootKey {
    let public_key = match scheme {
        Scheme::Ed25519 => {
            ed25519_dalek::SigningKey::from_bytes(&[7; 32]).verifying_key().to_bytes().to_vec()
        }
        _ => Keys::new(scheme).public_key_at(&[]).expect("a key"),
    };
    RootKey { scheme, public_key }
}

static KEYS: LazyLock<[RootKey; 3]> =
    LazyLock::new(|| [Scheme::Ed25519, Scheme::Ecdsa, Scheme::Bip340].map(key));

fuzz_target!(|message: &[u8]| {
    let family = Chain::parse("opaque:ed25519").expect("a chain").family();
    let raw = opaque_payload(family, message).expect("an opaque family");

    for name in families().flat_map(|family| family.info().address_networks) {
        let chain = Chain::parse(name).expect("a chain");
        for key in KEYS.iter() {
            let Ok(decoded) = decode(chain, &raw, key, &[]) else { continue };
            assert_eq!(*name, format!("opaque:{}", key.scheme.as_str()));

            let [task] = &decoded.tasks[..] else { panic!("not one task") };
            assert_eq!(task.message, message);
            assert!(key.scheme != Scheme::Ecdsa || message.len() != 32);
            assert!(!message.starts_with(b"quorate/"));
            assert!(!message.starts_with(b"SSHSIG\0\0\0\x07quorate"));

            let summary = decoded.rendering.concat();
            assert!(summary.len() < 300 && summary.bytes().all(|it| matches!(it, b' '..=b'~')));
        }
    }
});
