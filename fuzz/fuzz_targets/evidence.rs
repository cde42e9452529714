//! Evidence, both raw and with member 3's messages re-signed: no panic, canonical encoding, and no
//! other member is ever blamed.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_core::evidence::{self, Claim, Evidence};
use quorate_fuzz::committee::{adversary, committee};
use quorate_fuzz::forge;

fuzz_target!(|bytes: &[u8]| {
    let Ok(decoded) = Evidence::decode(bytes) else {
        return;
    };
    assert_eq!(decoded.encode(), bytes);
    blames_nobody_else(bytes);

    let (claim, context, messages) = forge::open_evidence(bytes).expect("it has been decoded");
    let session = (decoded.claim() == Claim::FrostShare).then(|| forge::share_session(context));
    let signed =
        |message: &&[u8]| forge::sign(message, session).unwrap_or_else(|| message.to_vec());
    let messages: Vec<_> = messages.iter().map(signed).collect();
    blames_nobody_else(&forge::evidence(claim, context, &messages));
});

fn blames_nobody_else(bytes: &[u8]) {
    if let Ok((culprit, _)) = evidence::verify(&committee().roster, bytes) {
        assert_eq!(culprit, adversary());
    }
}
