//! Intents, wallet selectors and derivation paths: no panic, canonical encoding, and all fields
//! within bounds.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_core::hd::DerivationPath;
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::wallet_selector::{WalletSelector, wallet_id};

fuzz_target!(|bytes: &[u8]| {
    if let Ok(intent) = Intent::decode(bytes) {
        assert_eq!(intent.encode(), bytes);
        assert_eq!(intent.check(), Ok(()));
    }
    if let Ok(signed) = SignedIntent::decode(bytes) {
        assert_eq!(signed.encode(), bytes);
        assert_eq!(signed.digest(), signed.intent().digest());
    }
    let Ok(text) = str::from_utf8(bytes) else { return };
    if let Ok(selector) = WalletSelector::parse(text) {
        assert_eq!((selector.to_string().as_str(), selector.wallet), (text, wallet_id(text)));
    }
    if let Ok(path) = text.parse::<DerivationPath>() {
        assert!(path.indices().iter().all(|index| *index < 1 << 31), "a hardened index");
        assert_eq!(path.to_string().parse().ok(), Some(path));
    }
});
