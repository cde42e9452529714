//! What a risk gate is asked, and what it answers.
//!
//! The gate signs its answer together with the very text of the question. Whoever decides writes that text anew from the raw transaction,
//! so an answer about anything else than what would be signed does not verify.
//!
//! An answer travels among the approvals of its request, in the form of one. That form is an envelope: the signature in it is the gate's,
//! over [`signed_bytes`], and only the answer counts of what the envelope says.

use core::fmt;

use crate::approval::{Approval, Decision};
use crate::document::Gate;
use crate::ed25519::verify_ed25519;
use crate::intent::Intent;
use crate::statement::{
    Common, MACHINE_CREDENTIAL, Signature, SignedStatement, Statement, StatementError,
};
use crate::transaction::{Transaction, Transfer};

/// The first line of what a gate signs.
const DOMAIN: &str = "quorate/gate/v1";

/// What stands before the answer in the first line of an envelope.
const ANSWER: &str = "risk gate: ";

/// What an envelope has in the place of a policy's hash. A coordinator takes a vote only with the hash of the policy in force, so nobody
/// can hand in an envelope as one.
const NO_POLICY: [u8; 32] = [0; 32];

/// The most characters of a gate's reason that are kept.
pub const MAX_REASON: usize = 200;

/// What a gate says of a request; the strictest is the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Answer {
    /// The rules alone decide.
    Go,
    /// The people of the gate's `ask` must approve as well.
    Ask,
    /// It is not signed.
    Refuse,
}

impl Answer {
    /// `go`, `ask` or `refuse`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Go => "go",
            Self::Ask => "ask",
            Self::Refuse => "refuse",
        }
    }

    /// Reads such a word.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let all = [Self::Go, Self::Ask, Self::Refuse];
        all.into_iter().find(|one| one.as_str() == text)
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The question about a request: JSON in one spelling, which every build must write byte for byte.
#[must_use]
pub fn question(intent: &Intent, transaction: &Transaction) -> String {
    let transfer = |it: &Transfer| {
        let selector = it.selector.map(|one| format!(r#","selector":"{one}""#));
        format!(
            r#"{{"kind":"{}","asset":"{}","from":"{}","to":"{}","amount":"{}"{}}}"#,
            it.kind,
            it.asset,
            it.from,
            it.to,
            it.amount,
            selector.unwrap_or_default()
        )
    };
    let transfers: Vec<String> = transaction.transfers.iter().map(transfer).collect();
    // All of these are printable ASCII in a request that decodes.
    let text = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"");
    format!(
        r#"{{"version":1,"cluster":"{}","request":"{}","wallet":"{}","chain":"{}","initiator":"{}","idempotency_key":"{}","fee_max":"{}","transfers":[{}],"raw":"{}"}}"#,
        text(&intent.cluster_id),
        hex::encode(intent.digest()),
        text(&intent.wallet),
        text(&intent.chain),
        text(&intent.initiator),
        text(&intent.idempotency_key),
        transaction.fee_max,
        transfers.join(","),
        hex::encode(&intent.raw_tx),
    )
}

/// What a gate signs with Ed25519: `quorate/gate/v1`, its answer, and the question, with a line feed between them.
#[must_use]
pub fn signed_bytes(answer: Answer, question: &[u8]) -> Vec<u8> {
    [format!("{DOMAIN}\n{answer}\n").as_bytes(), question].concat()
}

/// What a gate has said about one request; nothing is verified yet.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Said {
    /// The answer.
    pub answer: Answer,
    /// Why, in printable ASCII; may be empty. No signature covers it.
    pub reason: String,
    /// Ed25519 over [`signed_bytes`].
    pub signature: [u8; 64],
}

impl Said {
    /// A reason is cut and cleaned rather than refused: a refusal must not turn into silence over a character.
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

    /// What a statement in the name of this gate says about this request.
    #[must_use]
    pub fn read(gate: &Gate, request: &[u8; 32], signed: &SignedStatement) -> Option<Self> {
        Self::enclosed(request, signed).filter(|_| signed.person() == gate.id().as_str())
    }

    /// What an envelope in any name says about this request.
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

    /// Whether the gate has signed this answer to this question.
    #[must_use]
    pub fn verifies(&self, gate: &Gate, question: &str) -> bool {
        let bytes = signed_bytes(self.answer, question.as_bytes());
        verify_ed25519(gate.key(), &bytes, &self.signature)
    }

    /// The envelope. It follows from answer and request alone, so that the same answer twice is one statement.
    ///
    /// # Errors
    /// [`StatementError`] for a request whose names or times no statement may have.
    pub fn statement(
        &self,
        gate: &Gate,
        intent: &Intent,
    ) -> Result<SignedStatement, StatementError> {
        let common = Common {
            cluster: intent.cluster_id.clone(),
            person: gate.id().to_string(),
            credential: MACHINE_CREDENTIAL.to_owned(),
            nonce: [0; 16],
            issued_ms: intent.created_ms,
            expires_ms: intent.created_ms.saturating_add(1),
        };
        let decision = match self.answer {
            Answer::Go | Answer::Ask => Decision::Approve,
            Answer::Refuse => Decision::Reject,
        };
        let mut lines = vec![format!("{ANSWER}{}", self.answer)];
        lines.extend((!self.reason.is_empty()).then(|| self.reason.clone()));
        let envelope = Approval::new(common, intent, NO_POLICY, decision, lines);
        let body = Statement::Approval(envelope).render();
        SignedStatement::new(body, Signature::Ed25519(self.signature))
    }
}
