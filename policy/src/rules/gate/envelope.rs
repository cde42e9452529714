//! Wraps a risk gate's answer in its envelope, as the coordinator stores it.

use super::{ANSWER, NO_POLICY, SignedGateAnswer};
use crate::chains::intent::Intent;
use crate::rules::document::Gate;
use crate::rules::document::gate_answer::Answer;
use crate::rules::statement::approval::{Approval, Decision};
use crate::rules::statement::{
    MACHINE_CREDENTIAL, Signature, SignedStatement, Statement, StatementError, StatementHeader,
};

impl SignedGateAnswer {
    /// Extracts this gate's answer to a request from an envelope.
    #[must_use]
    pub fn read(gate: &Gate, request: &[u8; 32], signed: &SignedStatement) -> Option<Self> {
        if signed.person() != gate.id().as_str() {
            return None;
        }
        Self::enclosed(request, signed)
    }

    /// Wraps the answer in an envelope. The result depends only on the answer and the request, so a
    /// repeated answer yields the same statement.
    ///
    /// # Errors
    /// [`StatementError`] if the request's identifiers or times are not valid in a statement.
    pub fn statement(
        &self,
        gate: &Gate,
        intent: &Intent,
    ) -> Result<SignedStatement, StatementError> {
        let common = StatementHeader {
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
        if !self.reason.is_empty() {
            lines.push(self.reason.clone());
        }

        let envelope = Approval::new(common, intent, NO_POLICY, decision, lines);
        let body = Statement::Approval(envelope).render();
        SignedStatement::new(body, Signature::Ed25519(self.signature))
    }
}
