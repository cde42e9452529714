//! Verifies a receipt against the roster that it names.
//!
//! An *attestation* is the log entry that a node wrote before it released its signature share. A
//! single node may lie, so a fact counts only if a threshold of attestations states it.

use quorate_client::{PublicKey, Released, RequestId, Status, admin::Wallet};
use quorate_policy::{
    deposit::resolve_sender,
    document::{Document, PolicyHash},
    evaluate::Outline,
    intent::{Intent, SignedIntent},
    payload::PayloadKind,
    reading::{TransactionSummary, summary::version_of},
    records::addresses::set_entries_in_force,
    statement::SignedStatement,
    transfers::initiator::embedded_intents,
};
use quorate_proto::{keys::DerivationPath, v1};

use super::{
    ProvenEntry, Receipt, VerifyError,
    address_book::{ListPayment, VerifiedAddition},
    attestation::Attestation,
    evaluate::evaluate_policy,
    statements::{ApprovalContext, SummarizedRequest, VerifiedApproval},
};

/// Maximum number of statements in a receipt.
pub(super) const MAX_STATEMENTS: usize = 256;

/// The facts that a receipt proves to anyone who trusts its roster.
#[derive(Debug)]
pub struct VerifiedReceipt {
    /// The request.
    pub id: RequestId,
    /// The intent that its initiator signed.
    pub intent: Intent,
    /// The transaction summary.
    pub lines: TransactionSummary,
    /// The hash of the policy under which the nodes signed.
    pub policy: PolicyHash,
    /// That policy's version.
    pub policy_version: u64,
    /// The rules that allow the request.
    pub rules: Vec<String>,
    /// The additions to address lists that allow its recipients.
    pub additions: Vec<VerifiedAddition>,
    /// The approvals that the nodes counted.
    pub approvals: Vec<VerifiedApproval>,
    /// The earlier request whose approvals count for this one.
    pub replaced: Option<RequestId>,
    /// The transfers that the transaction pays, if the request is an attempt.
    pub transfers: Vec<SignedIntent>,
    /// The name of the key.
    pub key_name: String,
    /// The nodes that confirm the key.
    pub confirmed_by: Vec<u16>,
    /// The wallet that signed.
    pub wallet: Wallet,
    /// The entry that each node logged before it released its signature share.
    pub attestations: Vec<ProvenEntry>,
    /// The coordinator's entry for the signature, if a node that counts has cosigned it.
    pub release: Option<ProvenEntry>,
    /// The signatures and the signed transaction.
    pub released: Released,
}

impl Receipt {
    /// Verifies every field. The caller must check that the roster is genuine.
    ///
    /// Neither the `distrusted` nodes count, nor those that the receipt's own policy has retired.
    ///
    /// # Errors
    /// The first field that does not verify.
    pub fn verify(&self, distrusted: &[u16]) -> Result<VerifiedReceipt, VerifyError> {
        self.cluster.check()?;
        let all_attestations = self.verify_attestations()?;
        let key = self.key.check(&self.cluster)?;
        let mut context = self.context(&key)?;

        let retired = context.document.retired_nodes().clone();
        let counts = |node: &u16| !distrusted.contains(node) && !retired.contains(node);
        let confirmed_by = Vec::from_iter(self.key.confirmed_by().into_iter().filter(counts));
        let mut attestations = all_attestations.clone();
        attestations.retain(|attestation| counts(&attestation.node));
        for (part, count) in [("attestations", attestations.len()), ("key", confirmed_by.len())] {
            if !self.cluster.is_quorum(count) {
                let why = "it depends on nodes that you distrust or that are retired";
                return Err(VerifyError::new(part, why));
            }
        }

        let lines = self.attested_summary(&context, &attestations)?;
        let (statements, approvals) = self.verify_statements(&context, &attestations)?;
        // Nodes that are not counted still show why the receipt has these versions.
        let (newest, older) = context.receipt_lines(&all_attestations, &approvals);
        if newest != self.lines || older != self.lines_v1 {
            let why = "they do not have the versions that the nodes and approvers used";
            return Err(VerifyError::new("lines", why));
        }

        let version = version_of(&lines);
        let mut additions = Vec::new();
        if let Some(records) = &self.address_book {
            let payment = ListPayment::new(&context, &self.cluster, &attestations, version);
            additions = records.verify(&self.policy, &payment)?;
        }
        let entries = additions.iter().map(|verified| (verified.id, verified.addition.clone()));
        set_entries_in_force(&mut context.document, entries);
        let outline = evaluate_policy(&context, &statements, &attestations, version)?;

        let signatures = Vec::from_iter(self.signatures.iter().map(|bytes| bytes.0.clone()));
        let released = self.verify_signatures(&context.wallet, &outline, &signatures)?;
        let release = self.release.as_ref().map(|proof| {
            ProvenEntry::release(proof, &self.cluster.trust(), &self.request.0, &signatures)
        });
        let release = release.transpose().map_err(|e| VerifyError::new("release", e))?;

        let with_counted_cosigners = |mut logged: ProvenEntry| {
            logged.cosigners.retain(counts);
            logged
        };
        let entries = attestations.into_iter().map(|attestation| attestation.logged);
        let intent = context.request.signed.intent();
        let mut transfers = embedded_intents(intent);
        transfers.retain(|signed| {
            PayloadKind::of(&signed.intent().raw_tx) == Some(PayloadKind::Transfer)
        });
        Ok(VerifiedReceipt {
            id: RequestId::from_bytes(self.request.0),
            intent: intent.clone(),
            lines,
            policy: context.hash,
            policy_version: context.document.version(),
            rules: outline.rules.iter().map(ToString::to_string).collect(),
            additions,
            approvals,
            replaced: context
                .replaced
                .map(|request| RequestId::from_bytes(request.signed.digest())),
            transfers,
            key_name: self.key.name.clone(),
            confirmed_by,
            wallet: context.wallet,
            attestations: entries.map(with_counted_cosigners).collect(),
            release: release
                .map(with_counted_cosigners)
                .filter(|entry| !entry.cosigners.is_empty()),
            released,
        })
    }

    fn verify_attestations(&self) -> Result<Vec<Attestation>, VerifyError> {
        if self.attestations.len() > self.cluster.nodes().count() {
            return Err(VerifyError::new("attestations", "there are more attestations than nodes"));
        }

        let trust = self.cluster.trust();
        let mut attestations = Vec::new();
        for (proof, number) in self.attestations.iter().zip(1_usize..) {
            let attestation =
                Attestation::verify(proof, &trust, &self.request.0).map_err(|why| {
                    VerifyError::new("attestations", format_args!("number {number}: {why}"))
                })?;
            attestations.push(attestation);
        }

        let nodes = Vec::from_iter(attestations.iter().map(|attestation| attestation.node));
        self.cluster.check_quorum("attestations", &nodes)?;
        Ok(attestations)
    }

    /// Returns the summary that the receipt shows, if every node logged this policy and a version
    /// of that summary.
    fn attested_summary(
        &self,
        context: &ApprovalContext,
        attestations: &[Attestation],
    ) -> Result<TransactionSummary, VerifyError> {
        let summaries = &context.request.summaries;
        let Some(shown) = summaries.iter().find(|summary| summary.lines.details() == self.lines)
        else {
            return Err(VerifyError::new("lines", "they do not match the intent"));
        };

        for attestation in attestations {
            let node = attestation.node;
            if attestation.policy_hash != context.hash.to_string()
                || attestation.policy_version != context.document.version()
            {
                let why = format!("node {node} signed under a different policy");
                return Err(VerifyError::new("policy", why));
            }
            if !summaries.iter().any(|summary| attestation.matches_summary(summary.lines.details()))
            {
                let why = format!("node {node} logged a different transaction summary");
                return Err(VerifyError::new("lines", why));
            }
        }
        Ok(shown.lines.clone())
    }

    /// Decodes the policy and requests, and finds the policy's wallet for this key.
    pub(super) fn context(&self, key: &PublicKey) -> Result<ApprovalContext, VerifyError> {
        let signed =
            SignedIntent::decode(&self.intent.0).map_err(|e| VerifyError::new("intent", e))?;
        let intent = signed.intent();
        if signed.digest() != self.request.0 || intent.cluster_id != self.cluster.id {
            return Err(VerifyError::new(
                "intent",
                "it does not match the request ID or the cluster",
            ));
        }
        if intent.key_id != key.id() {
            return Err(VerifyError::new("key", "the intent names a different key"));
        }

        let text = self.policy.as_bytes();
        let document = Document::parse(text).map_err(|e| VerifyError::new("policy", e))?;
        let wallet = wallet_of(&document, intent, key)?;

        let summarize = |part: &'static str, signed: SignedIntent| {
            SummarizedRequest::new(&document, &wallet, signed)
                .map_err(|e| VerifyError::new(part, e))
        };
        let replaced = self.replaced.as_ref().map(|bytes| {
            let signed =
                SignedIntent::decode(&bytes.0).map_err(|e| VerifyError::new("replaced", e))?;
            summarize("replaced", signed)
        });
        let embedded =
            embedded_intents(intent).into_iter().map(|signed| summarize("intent", signed));
        let embedded = embedded.collect::<Result<_, _>>()?;
        let request = summarize("intent", signed)?;
        let replaced = replaced.transpose()?;

        Ok(ApprovalContext {
            document,
            hash: PolicyHash::of(text),
            wallet,
            request,
            replaced,
            embedded,
        })
    }

    /// Verifies every statement, and that the nodes counted the approvals among them.
    fn verify_statements(
        &self,
        context: &ApprovalContext,
        attestations: &[Attestation],
    ) -> Result<(Vec<SignedStatement>, Vec<VerifiedApproval>), VerifyError> {
        if self.statements.len() > MAX_STATEMENTS {
            return Err(VerifyError::new(
                "statements",
                format_args!("there are more than {MAX_STATEMENTS}"),
            ));
        }

        let mut statements = Vec::<SignedStatement>::new();
        let mut approvals = Vec::new();
        for (bytes, number) in self.statements.iter().zip(1_usize..) {
            let invalid = |why: String| {
                VerifyError::new("statements", format_args!("number {number}: {why}"))
            };
            let signed = SignedStatement::decode(&bytes.0).map_err(|e| invalid(e.to_string()))?;
            if statements.iter().any(|earlier| earlier.body() == signed.body()) {
                return Err(invalid("it appears twice".to_owned()));
            }
            approvals.extend(context.verify_statement(&signed).map_err(invalid)?);
            statements.push(signed);
        }

        self.check_approvers(&approvals, attestations)?;
        self.check_replaced(context, attestations)?;
        Ok((statements, approvals))
    }

    /// Checks that a threshold of nodes names each approver, and that no approver whom all name is
    /// missing. Only nodes know about suspensions and late approvals.
    fn check_approvers(
        &self,
        approvals: &[VerifiedApproval],
        attestations: &[Attestation],
    ) -> Result<(), VerifyError> {
        let nodes_counting = |name: &String| {
            attestations.iter().filter(|node| node.approvers.contains(name)).count()
        };
        let is_doubtful = |approval: &&VerifiedApproval| {
            !self.cluster.is_quorum(nodes_counting(&approval.person))
        };
        if let Some(approval) = approvals.iter().find(is_doubtful) {
            let why = format!("too few nodes have counted an approval by {}", approval.person);
            return Err(VerifyError::new("statements", why));
        }

        let mut named = attestations.iter().flat_map(|node| &node.approvers);
        let is_missing = |name: &&String| {
            nodes_counting(name) == attestations.len()
                && approvals.iter().all(|approval| approval.person != **name)
        };
        if let Some(name) = named.find(is_missing) {
            let why =
                format!("the nodes counted an approval by {name} that is missing from the receipt");
            return Err(VerifyError::new("statements", why));
        }
        Ok(())
    }

    /// Checks that a replaced request is signed by its initiator, and named by a threshold of nodes.
    fn check_replaced(
        &self,
        context: &ApprovalContext,
        attestations: &[Attestation],
    ) -> Result<(), VerifyError> {
        let Some(SummarizedRequest { signed, .. }) = &context.replaced else { return Ok(()) };
        let keys = context.document.initiator_keys(&signed.intent().initiator);
        let digest = Some(signed.digest());
        let naming = attestations.iter().filter(|node| node.replaces() == digest).count();
        let is_signed = keys.iter().any(|key| signed.verify(key).is_ok());
        if !is_signed || !self.cluster.is_quorum(naming) {
            let why = "it is not the signed request whose approvals the nodes have counted";
            return Err(VerifyError::new("replaced", why));
        }
        Ok(())
    }

    /// Applies the checks that a backend makes on every released request.
    fn verify_signatures(
        &self,
        wallet: &Wallet,
        outline: &Outline,
        signatures: &[Vec<u8>],
    ) -> Result<Released, VerifyError> {
        let mut wire = v1::RequestStatus {
            request_id: self.request.0.to_vec().into(),
            signed_intent: self.intent.0.clone().into(),
            signatures: signatures.iter().map(|bytes| bytes.clone().into()).collect(),
            signed_tx: self.signed_tx.0.clone().into(),
            ..v1::RequestStatus::default()
        };
        wire.set_state(v1::RequestState::Released);
        let released = Status::try_from(wire)
            .and_then(|status| Released::check(status.id, status, wallet))
            .map_err(|e| VerifyError::new("signatures", e))?;

        // `Released` accepts any late blockhash; the outline has the one that the initiator signed.
        let mut tasks = outline.transaction.tasks.iter().zip(signatures);
        if !tasks.all(|(task, signature)| task.is_signed_by(wallet, signature)) {
            let why = "they cover a blockhash that the initiator did not sign";
            return Err(VerifyError::new("signatures", why));
        }
        Ok(released)
    }
}

fn wallet_of(document: &Document, intent: &Intent, key: &PublicKey) -> Result<Wallet, VerifyError> {
    let sender = resolve_sender(document, intent)
        .map_err(|_| VerifyError::new("policy", "it does not define the intent's wallet"))?;
    let entry = sender.wallet;
    let path = DerivationPath::new(sender.path).map_err(|e| VerifyError::new("policy", e))?;
    let child = key.child(&path).map_err(|e| VerifyError::new("key", e))?;
    let chain = entry.chain.to_string();
    Ok(Wallet {
        id: intent.wallet.clone(),
        address: child.address(&chain).map_err(|e| VerifyError::new("key", e))?,
        chain,
        key_id: key.id(),
        scheme: key.scheme().to_owned(),
        path,
        key: Some(key.clone()),
        public_key: child.public_key().to_vec(),
        ready: true,
    })
}

#[cfg(test)]
mod tests {
    use quorate_policy::context::SummaryVersion::V1;

    use super::*;
    use crate::receipt::{evaluate::MAX_EVALUATIONS, tests::receipt};

    #[test]
    fn one_node_cannot_establish_an_approver_or_a_replaced_request() {
        let receipt = receipt("ethereum-replacement");
        let key = receipt.key.check(&receipt.cluster).expect("a key");
        let context = receipt.context(&key).expect("a request");
        let refusal = |forget: fn(&mut Attestation)| {
            let mut attested = receipt.verify_attestations().expect("attestations");
            attested.iter_mut().skip(1).for_each(forget);
            let approvals = receipt.verify_statements(&context, &attested);
            approvals.expect_err("only one node attests it")
        };
        let error = refusal(|one| one.approvers.clear());
        assert!(error.why.contains("too few nodes"), "{error}");
        let error = refusal(|one| drop(one.logged.entry.details.remove("replaces")));
        assert_eq!(error.part, "replaced");
    }

    #[test]
    fn a_silent_gate_is_waited_for_and_the_verdicts_are_bounded() {
        let mut receipt = receipt("solana");
        let key = receipt.key.check(&receipt.cluster).expect("a key");
        let mut attested = receipt.verify_attestations().expect("attestations");
        let gate = ed25519_dalek::SigningKey::from_bytes(&[7; 32]).verifying_key();
        receipt.policy += &format!(
            "[gate]\nid = \"risk\"\nkey = \"{}\"\nask = [{{ group = \"treasury\", min = 1 }}]\ntimeout = \"10s\"\nsilence = \"go\"\n",
            hex::encode(gate)
        );
        let context = receipt.context(&key).expect("a request");
        evaluate_policy(&context, &[], &attested, V1).expect("the gate's default answer allows it");

        // Times long before the request are tried first and exhaust the evaluation limit.
        for at_ms in (0..).take(MAX_EVALUATIONS) {
            let mut early = attested[0].clone();
            early.logged.entry.at_ms = at_ms;
            attested.push(early);
        }
        let error = evaluate_policy(&context, &[], &attested, V1).expect_err("too many");
        assert!(error.why.contains("too many combinations"), "{error}");
    }

    #[test]
    fn the_policy_is_evaluated_regardless_of_attestations() {
        let receipt = receipt("ethereum-approved");
        let key = receipt.key.check(&receipt.cluster).expect("a key");
        let context = receipt.context(&key).expect("a request");
        let mut attested = receipt.verify_attestations().expect("attestations");
        let (statements, _) =
            receipt.verify_statements(&context, &attested).expect("two approvals");
        evaluate_policy(&context, &statements, &attested, V1).expect("allowed");

        let few =
            evaluate_policy(&context, &statements[..1], &attested, V1).expect_err("one approval");
        assert!(few.why.contains("1 of 2 treasury approved"), "{few}");
        for one in &mut attested {
            one.logged.entry.at_ms = context.request.signed.intent().expires_ms;
        }
        let late = evaluate_policy(&context, &statements, &attested, V1).expect_err("too late");
        assert!(late.why.contains("the request expired"), "{late}");
    }
}
