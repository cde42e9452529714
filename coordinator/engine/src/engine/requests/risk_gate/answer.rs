//! The risk gate's answer, as it arrives over HTTP.

use quorate_policy::gate::{Answer, SignedGateAnswer};
use serde::Deserialize;

/// The body of the gate's answer. Unknown fields are ignored.
#[derive(Deserialize)]
struct Body {
    answer: String,
    signature: String,
    reason: Option<String>,
}

/// Parses the gate's answer. The error never quotes the body, because it is logged.
pub(crate) fn read(body: &[u8]) -> Result<SignedGateAnswer, &'static str> {
    let body: Body = serde_json::from_slice(body)
        .map_err(|_| "the body is no JSON object with the texts answer and signature")?;
    let answer = Answer::parse(&body.answer).ok_or("answer is none of go, ask and refuse")?;
    let mut signature = [0; 64];
    hex::decode_to_slice(&body.signature, &mut signature)
        .map_err(|_| "signature is not 128 hexadecimal digits")?;
    let reason = body.reason.unwrap_or_default();
    Ok(SignedGateAnswer::new(answer, &reason, signature))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_object_with_a_known_answer_and_a_whole_signature_is_read() {
        let body = |answer: &str, digits: usize| {
            let signature = "ab".repeat(digits);
            format!(r#"{{"answer":"{answer}","signature":"{signature}","reason":null,"score":7}}"#)
        };
        let said = read(body("refuse", 64).as_bytes());
        assert_eq!(said, Ok(SignedGateAnswer::new(Answer::Refuse, "", [0xab; 64])));
        for wrong in [body("GO", 64), body("go", 63), "<html>".into(), String::new()] {
            assert!(read(wrong.as_bytes()).is_err(), "{wrong}");
        }
    }
}
