//! Runs both parties of a 2-of-2 key, for the npm package's benchmark. Only Quorate also signs and
//! verifies each message.
#![forbid(unsafe_code)]

#[path = "../../../benches/peers/src/dkls/runs.rs"]
mod dkls;

use quorate_core::{ecdsa::Payload, id::Purpose, local::Committee, os_rng};
use wasm_bindgen::prelude::*;

#[wasm_bindgen]
pub struct QuorateKey(Committee);

#[wasm_bindgen]
impl QuorateKey {
    pub fn generate() -> Result<Self, JsError> {
        Ok(Self(Committee::generate(Purpose::Ecdsa, 2, 2, &mut os_rng())?))
    }

    pub fn sign(&self) -> Result<(), JsError> {
        let prepared = self.0.preprocess(&[1, 2], &mut os_rng())?;
        self.0.sign_ecdsa(
            prepared,
            &"m".parse()?,
            &Payload::Keccak256(b"a message"),
            &mut os_rng(),
        )?;
        Ok(())
    }
}

#[wasm_bindgen]
pub struct DklsKey(Vec<dkls23::secp256k1::Party>);

#[wasm_bindgen]
impl DklsKey {
    pub fn generate() -> Self {
        Self(dkls::generate(2, 2).0)
    }

    pub fn sign(&self) {
        dkls::sign(&self.0, 2);
    }
}
