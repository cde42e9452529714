//! Private decoders, for the fuzz targets. They may change in any release.

use quorate_policy::gate::SignedGateAnswer;

use crate::engine;

/// Parses the body of a risk gate's answer.
pub fn read_gate_answer(body: &[u8]) -> Result<SignedGateAnswer, &'static str> {
    engine::read_gate_answer(body)
}
