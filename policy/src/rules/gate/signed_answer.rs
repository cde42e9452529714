//! The signed answer of a risk gate, the external service that screens requests.
//!
//! An answer travels in an *envelope*: an approval statement with an all-zero policy hash, whose
//! first line is the answer and whose second line is the reason. The signature covers the answer
//! and the question that describes the request, not the envelope.

use super::{ANSWER, MAX_REASON, NO_POLICY, signed_bytes};
use crate::base::ed25519::verify_ed25519;
use crate::rules::document::Gate;
use crate::rules::document::gate_answer::Answer;
use crate::rules::statement::{Signature, SignedStatement, Statement};

/// A gate's signed answer to one request, not yet verified.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SignedGateAnswer {
    /// The answer.
    pub answer: Answer,
    /// The reason, in printable ASCII; may be empty. The signature does not cover it.
    pub reason: String,
    /// Ed25519 over [`signed_bytes`].
    pub signature: [u8; 64],
}

impl SignedGateAnswer {
    /// Creates an answer. The reason is truncated and sanitised instead of rejected, so that a bad
    /// character cannot turn a refusal into a timeout.
    #[must_use]
    pub fn new(answer: Answer, reason: &str, signature: [u8; 64]) -> Self {
        let clean = |c: char| match c {
            '!'..='~' => c,
            _ if c.is_whitespace() => ' ',
            _ => '?',
        };
        let reason: String = reason.chars().take(MAX_REASON).map(clean).collect();
        Self { answer, reason: reason.trim().to_owned(), signature }
    }

    /// Extracts the answer to a request from an envelope, whichever gate it names.
    pub(crate) fn enclosed(request: &[u8; 32], signed: &SignedStatement) -> Option<Self> {
        let (Statement::Approval(envelope), Signature::Ed25519(signature)) =
            (signed.statement(), signed.signature())
        else {
            return None;
        };
        if envelope.policy != NO_POLICY || envelope.request != *request {
            return None;
        }

        let answer = Answer::parse(envelope.lines.first()?.strip_prefix(ANSWER)?)?;
        let reason = envelope.lines.get(1).map_or("", String::as_str);
        Some(Self::new(answer, reason, *signature))
    }

    /// Returns whether the gate signed this answer to this question.
    #[must_use]
    pub fn verifies(&self, gate: &Gate, question: &str) -> bool {
        let bytes = signed_bytes(self.answer, question.as_bytes());
        verify_ed25519(gate.key(), &bytes, &self.signature)
    }
}
