//! Verifies a receipt's statements individually. The policy decides whether they are sufficient.
//!
//! A *statement* is an approval, the risk gate's answer, or the initiator's late blockhash. Builds
//! word a transaction summary differently, so a statement may cover any version of it.

use quorate_client::{RequestId, admin::Wallet};
use quorate_policy::{
    approval::{Approval, Decision},
    document::{Document, PolicyHash},
    evaluate::late_blockhash,
    gate::{SignedGateAnswer, question},
    intent::SignedIntent,
    reading::summary::{Summary, SummaryError, accepts_v1},
    statement::{Assurance, SignedStatement, Statement},
};

use super::attestation::Attestation;

/// A verified approval.
#[derive(Clone, Debug)]
pub struct VerifiedApproval {
    /// The approver.
    pub person: String,
    /// The credential that signed.
    pub credential: String,
    /// `ed25519`, `ssh`, `security-key` or `passkey`.
    pub kind: &'static str,
    /// Issue time by the approver's clock.
    pub issued_ms: u64,
    /// Whether the approval was given to the request that this one replaces.
    pub is_carried_over: bool,
    /// The transfer or retry that it approves, if the request is an attempt.
    pub embedded: Option<RequestId>,
    /// The version that it covers, as an index into the `summaries` of its request.
    summary_index: usize,
}

/// A request with the transaction summaries that its approvers can sign.
pub(super) struct SummarizedRequest {
    pub(super) signed: SignedIntent,
    /// At least one version, the newest first.
    pub(super) summaries: Vec<Summary>,
}

impl SummarizedRequest {
    /// Renders every version that applies. A payment that an older build signed may have only
    /// version 1, because this build refuses it.
    pub(super) fn new(
        document: &Document,
        wallet: &Wallet,
        signed: SignedIntent,
    ) -> Result<Self, SummaryError> {
        let intent = signed.intent();
        let v1 = Summary::v1(document, intent, wallet);
        let mut summaries = match Summary::v2(document, intent, wallet) {
            Ok(v2) => vec![v2],
            Err(error) => return Ok(Self { summaries: vec![v1.ok_or(error)?], signed }),
        };

        summaries.extend(Summary::superseded(document, intent, wallet));
        if summaries.iter().any(|summary| accepts_v1(intent, &summary.transaction)) {
            summaries.extend(v1);
        }
        summaries.dedup_by(|older, newer| older.lines == newer.lines);
        Ok(Self { signed, summaries })
    }

    /// Returns the index of the newest summary that an approval covers, or else how it differs from
    /// the oldest.
    fn summary_covered_by(
        &self,
        approval: &Approval,
        policy: &PolicyHash,
    ) -> Result<usize, String> {
        let mut why = "the request has no summary".to_owned();
        for (index, summary) in self.summaries.iter().enumerate() {
            match summary.lines.check(approval, self.signed.intent(), policy.as_bytes()) {
                Ok(()) => return Ok(index),
                Err(mismatch) => why = mismatch.to_string(),
            }
        }
        Err(why)
    }
}

/// The policy and requests against which statements are verified.
pub(super) struct ApprovalContext {
    pub(super) document: Document,
    pub(super) hash: PolicyHash,
    pub(super) wallet: Wallet,
    pub(super) request: SummarizedRequest,
    pub(super) replaced: Option<SummarizedRequest>,
    /// The transfers and retries of an attempt, to which its approvals were given.
    pub(super) embedded: Vec<SummarizedRequest>,
}

impl ApprovalContext {
    /// Returns a receipt's `lines` and `lines_v1`: the newest version that a node logged, and the
    /// next older one that a node logged or an approver signed, if any.
    pub(super) fn receipt_lines(
        &self,
        attestations: &[Attestation],
        approvals: &[VerifiedApproval],
    ) -> (Vec<String>, Option<Vec<String>>) {
        let mut newest: Option<&[String]> = None;
        for (index, summary) in self.request.summaries.iter().enumerate() {
            let details = summary.lines.details();
            let is_logged = attestations.iter().any(|node| node.matches_summary(details));
            let is_approved = approvals
                .iter()
                .any(|approval| !approval.is_carried_over && approval.summary_index == index);

            match newest {
                None if is_logged => newest = Some(details),
                Some(newest) if is_logged || is_approved => {
                    return (newest.to_vec(), Some(details.to_vec()));
                }
                _ => {}
            }
        }
        (newest.unwrap_or_default().to_vec(), None)
    }

    /// Verifies a statement of any kind, and returns it if it is an approval.
    pub(super) fn verify_statement(
        &self,
        signed: &SignedStatement,
    ) -> Result<Option<VerifiedApproval>, String> {
        if late_blockhash(&self.document, &self.request.signed, signed).is_some()
            || self.is_gate_answer(signed)?
        {
            return Ok(None);
        }
        self.verify_approval(signed).map(Some)
    }

    /// Returns whether a statement is the risk gate's answer about the request or an embedded one.
    /// Fails if it claims to be, but the gate has not signed it.
    fn is_gate_answer(&self, signed: &SignedStatement) -> Result<bool, String> {
        let Some(gate) = self.document.gate() else { return Ok(false) };
        for request in [&self.request].into_iter().chain(&self.embedded) {
            if let Some(answer) = SignedGateAnswer::read(gate, &request.signed.digest(), signed) {
                let intent = request.signed.intent();
                let is_answered = |summary: &Summary| {
                    answer.verifies(gate, &question(intent, &summary.transaction))
                };
                if !request.summaries.iter().any(is_answered) {
                    return Err("the risk gate has not signed this answer".to_owned());
                }
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn verify_approval(&self, signed: &SignedStatement) -> Result<VerifiedApproval, String> {
        let approval = match signed.statement() {
            Statement::Approval(approval) if approval.decision == Decision::Approve => approval,
            _ => return Err("it is neither an approval nor the initiator's blockhash".to_owned()),
        };
        let enrolled = self.document.enrolled(signed.person(), signed.credential());
        let (_, key) = enrolled.ok_or("the policy has no such credential")?;
        let assurance = signed.authenticate(&key).map_err(|e| e.to_string())?;

        let is_approved =
            |request: &&SummarizedRequest| request.signed.digest() == approval.request;
        let replaced = self.replaced.iter().find(is_approved);
        let embedded = self.embedded.iter().find(is_approved);
        let approved = replaced.or(embedded).unwrap_or(&self.request);
        let summary_index = approved.summary_covered_by(approval, &self.hash)?;

        Ok(VerifiedApproval {
            person: signed.person().to_owned(),
            credential: signed.credential().to_owned(),
            kind: match assurance {
                Assurance::SecurityKey { .. } => "security-key",
                _ => key.kind(),
            },
            issued_ms: approval.common.issued_ms,
            is_carried_over: replaced.is_some(),
            embedded: embedded.map(|_| RequestId::from_bytes(approval.request)),
            summary_index,
        })
    }
}
