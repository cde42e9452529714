//! Records that a node reads from its store and its peers: no panic, canonical encodings, and
//! modified ciphertext never decrypts.
#![no_main]

use std::sync::OnceLock;

use libfuzzer_sys::fuzz_target;
use quorate_fuzz::script::Script;
use quorate_fuzz::store::{DATA_KEY, owner, secret};
use quorate_node_state::requests::sync::decode_bindings;
use quorate_node_state::requests::sync::wire::{KeyPage, KeyQuery};
use quorate_signer_node::fuzzing::{NORMALISED, RECORDS};
use quorate_signer_node::seal::{Kind, Label, Vault};

fn vault() -> &'static Vault {
    static VAULT: OnceLock<Vault> = OnceLock::new();
    VAULT.get_or_init(|| {
        Vault::unlock(&secret(), owner(), DATA_KEY).expect("the committed data key")
    })
}

/// Checks the messages with which nodes exchange idempotency keys.
fn check_key_sync(bytes: &[u8]) {
    if let Ok(query) = KeyQuery::decode(bytes) {
        // The caller has checked the first two bytes.
        assert_eq!(query.encode()[2..], bytes[2..]);
    }
    if let Ok(page) = KeyPage::decode(bytes) {
        let is_valid = page.entries.iter().all(|entry| entry.len() == 64);
        assert_eq!(decode_bindings(&page.entries).is_ok(), is_valid);
    }
}

fuzz_target!(|bytes: &[u8]| {
    for (name, recode) in RECORDS {
        if let Some(again) = recode(bytes) {
            assert_eq!(again, bytes, "{name}");
        }
    }
    for (name, recode) in NORMALISED {
        if let Some(again) = recode(bytes) {
            // An attestation's unused spending field may arrive empty, and is written as 4 bytes.
            assert!(again.len() <= bytes.len().saturating_add(4), "{name}");
            assert_eq!(recode(&again), Some(again), "{name}");
        }
    }
    check_key_sync(bytes);
    let unlocked = Vault::unlock(&secret(), owner(), bytes);
    assert_eq!(unlocked.is_ok(), bytes == DATA_KEY);

    let label = Label::new(Kind::Share, [5; 32], 0, 0);
    assert!(vault().open(&label, bytes).is_err());
    let mut script = Script::new(bytes);
    let secret = script.bytes();
    let sealed = vault().seal(&label, secret).expect("a sealed record");
    assert_eq!(vault().open(&label, &sealed).expect("it was just sealed").as_slice(), secret);
    assert!(vault().open_share(&label, &sealed).is_err(), "255 bytes must not decode as a share");
    let elsewhere = Label::new(Kind::Pending, [5; 32], 0, 0);
    assert!(vault().open(&elsewhere, &sealed).is_err());
    let mut changed = sealed.clone();
    script.change(&mut changed);
    assert!(changed == sealed || vault().open(&label, &changed).is_err());
});
