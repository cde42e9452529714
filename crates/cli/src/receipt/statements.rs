//! Verifies a receipt's statements individually. The policy decides whether they are sufficient.

use quorate_policy::{
    approval::Decision,
    document::{Document, PolicyHash},
    evaluate::late_blockhash,
    gate::Said,
    intent::SignedIntent,
    reading::Lines,
    statement::{Assurance, SignedStatement, Statement},
};

/// A verified approval.
#[derive(Clone, Debug)]
pub(crate) struct Vote {
    pub(crate) person: String,
    pub(crate) credential: String,
    /// `ed25519`, `ssh`, `security-key` or `passkey`.
    pub(crate) kind: &'static str,
    /// Issue time by the approver's clock.
    pub(crate) issued_ms: u64,
    /// Whether the approval was given to the request that this one replaces.
    pub(crate) is_carried_over: bool,
}

/// A request with the transaction summary that its approvers sign.
pub(super) struct SummarizedRequest {
    pub(super) signed: SignedIntent,
    pub(super) lines: Lines,
    /// The question sent to the risk gate.
    pub(super) question: String,
}

/// The policy and requests against which statements are verified.
pub(super) struct ApprovalContext {
    pub(super) document: Document,
    pub(super) hash: PolicyHash,
    pub(super) request: SummarizedRequest,
    pub(super) replaced: Option<SummarizedRequest>,
}

impl ApprovalContext {
    /// Verifies a statement. Returns the approval, or `None` for the initiator's late blockhash and
    /// the risk gate's answer.
    pub(super) fn read(&self, signed: &SignedStatement) -> Result<Option<Vote>, String> {
        if late_blockhash(&self.document, &self.request.signed, signed).is_some() {
            return Ok(None);
        }
        if let Some(gate) = self.document.gate()
            && let Some(said) = Said::read(gate, &self.request.signed.digest(), signed)
        {
            return if said.verifies(gate, &self.request.question) {
                Ok(None)
            } else {
                Err("the risk gate has not signed this answer".to_owned())
            };
        }
        let approval = match signed.statement() {
            Statement::Approval(approval) if approval.decision == Decision::Approve => approval,
            _ => return Err("it is neither an approval nor the initiator's blockhash".to_owned()),
        };
        let enrolled = self.document.enrolled(signed.person(), signed.credential());
        let (_, key) = enrolled.ok_or("the policy has no such credential")?;
        let assurance = signed.authenticate(&key).map_err(|e| e.to_string())?;
        let replaced = self.replaced.as_ref();
        let replaced = replaced.filter(|asked| asked.signed.digest() == approval.request);
        let SummarizedRequest { signed: about, lines, .. } = replaced.unwrap_or(&self.request);
        lines.check(approval, about.intent(), self.hash.as_bytes()).map_err(|e| e.to_string())?;
        Ok(Some(Vote {
            person: signed.person().to_owned(),
            credential: signed.credential().to_owned(),
            kind: match assurance {
                Assurance::SecurityKey { .. } => "security-key",
                _ => key.kind(),
            },
            issued_ms: approval.common.issued_ms,
            is_carried_over: replaced.is_some(),
        }))
    }
}
