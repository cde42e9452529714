//! The wallet server's login: an `Authorization` header, or lines with a JWT's header, its claims
//! and a provider's key. The target signs the first two lines.
//!
//! No forged token is valid. A valid one is current, has a configured issuer and audience, and
//! gives only well-formed names of wallets.
#![no_main]

#[path = "../../libraries/wallet-server-cli/tests/token_fuzzing.rs"]
mod token_fuzzing;

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    token_fuzzing::check_token(bytes);
});
