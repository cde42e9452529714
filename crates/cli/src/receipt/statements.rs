//! The statements of a receipt, one by one. Whether they are enough is the policy's verdict.

use quorate_policy::{
    approval::Decision,
    document::{Document, PolicyHash},
    evaluate::late_blockhash,
    gate::Said,
    intent::SignedIntent,
    reading::Lines,
    statement::{Assurance, SignedStatement, Statement},
};

/// An approval that verified.
#[derive(Clone, Debug)]
pub(crate) struct Vote {
    pub(crate) person: String,
    pub(crate) credential: String,
    /// `ed25519`, `ssh`, `security-key` or `passkey`.
    pub(crate) kind: &'static str,
    /// By the approver's clock.
    pub(crate) issued_ms: u64,
    /// It was given to the request that this one replaces.
    pub(crate) is_carried_over: bool,
}

/// A request with the words that its approvers sign.
pub(super) struct Asked {
    pub(super) signed: SignedIntent,
    pub(super) lines: Lines,
    /// What a risk gate is asked about it.
    pub(super) question: String,
}

/// What statements are held against.
pub(super) struct Ballot {
    pub(super) document: Document,
    pub(super) hash: PolicyHash,
    pub(super) request: Asked,
    pub(super) replaced: Option<Asked>,
}

impl Ballot {
    /// The vote that a statement is; `None` for the initiator's late blockhash and the risk gate's answer.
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
            _ => return Err("it is no approval, and no blockhash of the initiator".to_owned()),
        };
        let enrolled = self.document.enrolled(signed.person(), signed.credential());
        let (_, key) = enrolled.ok_or("the policy has no such credential")?;
        let assurance = signed.authenticate(&key).map_err(|e| e.to_string())?;
        let replaced = self.replaced.as_ref();
        let replaced = replaced.filter(|asked| asked.signed.digest() == approval.request);
        let Asked { signed: about, lines, .. } = replaced.unwrap_or(&self.request);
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
