//! Verifies a receipt's statements individually. The policy decides whether they are sufficient.

use quorate_client::{RequestId, admin::Wallet};
use quorate_policy::{
    approval::Decision,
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
    /// The position of the summary that it covers, among those of its request.
    pub(super) summary: usize,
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
    /// Returns a receipt's `lines` and `lines_v1`: the newest details that a node logged, and the
    /// older ones if another node or an approver used them.
    pub(super) fn receipt_lines(
        &self,
        attestations: &[Attestation],
        approvals: &[VerifiedApproval],
    ) -> (Vec<String>, Option<Vec<String>>) {
        let is_logged =
            |details: &[String]| attestations.iter().any(|node| node.matches_summary(details));
        let is_approved = |position: usize| {
            approvals
                .iter()
                .any(|approval| !approval.is_carried_over && approval.summary == position)
        };

        let versions = self.request.summaries.iter().map(|summary| summary.lines.details());
        let mut used = versions
            .enumerate()
            .skip_while(|(_, details)| !is_logged(details))
            .filter(|(position, details)| is_logged(details) || is_approved(*position))
            .map(|(_, details)| details.to_vec());
        let newest = used.next().unwrap_or_default();
        (newest, used.next())
    }

    /// Verifies a statement. Returns the approval, or `None` for the initiator's late blockhash and
    /// the risk gate's answer.
    pub(super) fn verify_statement(
        &self,
        signed: &SignedStatement,
    ) -> Result<Option<VerifiedApproval>, String> {
        if late_blockhash(&self.document, &self.request.signed, signed).is_some() {
            return Ok(None);
        }

        if let Some(gate) = self.document.gate() {
            for request in [&self.request].into_iter().chain(&self.embedded) {
                let Some(answer) = SignedGateAnswer::read(gate, &request.signed.digest(), signed)
                else {
                    continue;
                };
                let intent = request.signed.intent();
                let is_answered = |summary: &Summary| {
                    answer.verifies(gate, &question(intent, &summary.transaction))
                };
                if !request.summaries.iter().any(is_answered) {
                    return Err("the risk gate has not signed this answer".to_owned());
                }
                return Ok(None);
            }
        }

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
        let SummarizedRequest { signed: approved, summaries } =
            replaced.or(embedded).unwrap_or(&self.request);
        let check = |(position, Summary { lines, .. }): (usize, &Summary)| {
            let checked = lines.check(approval, approved.intent(), self.hash.as_bytes());
            checked.map(|()| position).map_err(|e| e.to_string())
        };
        let summary = summaries.iter().enumerate().map(check).reduce(Result::or);
        let summary = summary.ok_or("the request has no summary")??;

        Ok(Some(VerifiedApproval {
            person: signed.person().to_owned(),
            credential: signed.credential().to_owned(),
            kind: match assurance {
                Assurance::SecurityKey { .. } => "security-key",
                _ => key.kind(),
            },
            issued_ms: approval.common.issued_ms,
            is_carried_over: replaced.is_some(),
            embedded: embedded.map(|_| RequestId::from_bytes(approval.request)),
            summary,
        }))
    }
}
