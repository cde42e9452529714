//! Assembles a receipt from a coordinator's responses and copies of audit logs. No source is
//! trusted.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use quorate_audit::{Kind, Reader};
use quorate_client::{
    Client, Error as ClientError, Fix, PublicKey, Released, RequestId, Status, admin::Wallet,
};
use quorate_coordinator::state::State;
use quorate_policy::{
    document::Document, intent::SignedIntent, reading::summary::version_of,
    statement::SignedStatement, transfers::initiator::embedded_intents,
};
use quorate_proto::v1;

use super::{
    AddressRecords, FORMAT, Hex, Key, ProvenEntry, Receipt, Roster, VerifiedReceipt, VerifyError,
    address_book::ListPayment,
    archive,
    attestation::Attestation,
    statements::{ApprovalContext, VerifiedApproval},
    verify::MAX_STATEMENTS,
};
use crate::{ACTIVE_POLICY, Error, ErrorKind};

/// Data sources for receipts.
#[derive(Debug)]
pub struct Sources<'s> {
    /// A connection to the coordinator.
    pub client: &'s Client,
    /// Local copies of audit logs, for services that may be unreachable.
    pub logs: &'s [Reader],
    /// Files of the coordinator's archive.
    pub archives: &'s [PathBuf],
}

/// The signatures of a request, unverified.
enum Signatures {
    Stored(Box<Status>),
    Archived { signatures: Vec<Vec<u8>>, signed_tx: Vec<u8> },
}

/// A node's attestation, with the proof from which it was read.
#[derive(Clone)]
struct ProvenAttestation {
    attestation: Attestation,
    proof: String,
}

/// Attestations that agree on the policy, by node.
type Attested = BTreeMap<u16, ProvenAttestation>;

impl Sources<'_> {
    /// Builds a request's receipt from the coordinator's `answer`, and verifies it against this
    /// client's cluster file.
    ///
    /// # Errors
    /// The request has no signature, or the sources lack evidence or do not verify.
    pub async fn receipt(
        &self,
        id: RequestId,
        answer: &v1::RequestProof,
    ) -> Result<(Receipt, VerifiedReceipt), Error> {
        let statements = answer.statements.iter().chain(&answer.replaced_statements);
        let mut statements = Vec::from_iter(statements.map(|bytes| bytes.to_vec()));
        let (intent, signatures) = self.signed_request(id, &mut statements).await?;

        let roster = Roster::from(self.client.cluster());
        let proofs = self.proofs(id, answer)?;
        let retired = self.retired_nodes().await?;
        let mut attested = attested(id, &roster, &proofs, &retired);
        let policy_version = match attested.values().next() {
            Some(first) if roster.is_quorum(attested.len()) => first.attestation.policy_version,
            _ => return Err(too_few(&roster, &attested, &answer.silent, &retired)),
        };
        let policy = self.client.policy(policy_version).await?.document;

        let replaced = match replaced_by_quorum(&roster, &attested) {
            Some(earlier) => {
                self.replaced_intent(RequestId::from_bytes(earlier), answer, &mut statements)
                    .await?
            }
            None => None,
        };
        let signed = SignedIntent::decode(&intent.0)
            .map_err(|e| unverifiable(&VerifyError::new("intent", e)))?;
        let (public_key, key) = self.key(&signed.intent().key_id, &roster).await?;
        for embedded in embedded_intents(signed.intent()) {
            statements.extend(self.statements(RequestId::from_bytes(embedded.digest())).await?);
        }

        let mut receipt = Receipt {
            format: FORMAT.to_owned(),
            request: Hex(*id.as_bytes()),
            lines: Vec::new(),
            lines_v1: None,
            cluster: roster,
            intent,
            replaced,
            statements: Vec::new(),
            policy: String::from_utf8_lossy(&policy).into_owned(),
            address_book: None,
            key,
            attestations: Vec::new(),
            release: None,
            signatures: Vec::new(),
            signed_tx: Hex(Vec::new()),
        };
        let context = receipt.context(&public_key).map_err(|error| unverifiable(&error))?;

        // During an upgrade, honest nodes log different versions of the summary.
        let summaries = &context.request.summaries;
        attested.retain(|_, node| {
            summaries
                .iter()
                .any(|summary| node.attestation.matches_summary(summary.lines.details()))
        });
        let approvals = receipt.add_statements(&context, statements, &attested);
        let mut attestations = Vec::new();
        for ProvenAttestation { attestation, proof } in attested.into_values() {
            attestations.push(attestation);
            receipt.attestations.push(proof);
        }
        (receipt.lines, receipt.lines_v1) = context.receipt_lines(&attestations, &approvals);
        receipt.add_signatures(signatures, &context.wallet, proofs)?;

        // Additions disclose other recipients, so a receipt has them only if it needs them.
        let mut verified = receipt.verify(&retired);
        if verified.is_err()
            && let Some(summary) =
                summaries.iter().find(|summary| summary.lines.details() == receipt.lines)
        {
            let payment = ListPayment::new(
                &context,
                &receipt.cluster,
                &attestations,
                version_of(&summary.lines),
            );
            let version = context.document.version();
            receipt.address_book =
                AddressRecords::gather(self.client, &receipt.policy, version, &payment).await?;
            verified = receipt.verify(&retired);
        }
        Ok((receipt, verified.map_err(|error| unverifiable(&error))?))
    }

    /// Returns the statements of a transfer or retry, if they are still available.
    async fn statements(&self, id: RequestId) -> Result<Vec<Vec<u8>>, Error> {
        if let Some(line) = archive::find(self.archives, id)? {
            return Ok(line.statements());
        }
        match self.client.prove_request(id).await {
            Err(ClientError::Fix(Fix::Unknown { .. })) => Ok(Vec::new()),
            answer => Ok(answer?.statements.iter().map(|bytes| bytes.to_vec()).collect()),
        }
    }

    async fn retired_nodes(&self) -> Result<Vec<u16>, Error> {
        let active = self.client.policy(ACTIVE_POLICY).await?;
        let active = Document::parse(&active.document).map_err(|error| {
            Error::invalid(format_args!("failed to parse the active policy: {error}"))
                .hint("use the build that the coordinator runs")
        })?;
        Ok(active.retired_nodes().iter().copied().collect())
    }

    /// Returns the intent and its signatures. Statements of an archived request are appended to
    /// `found`.
    async fn signed_request(
        &self,
        id: RequestId,
        found: &mut Vec<Vec<u8>>,
    ) -> Result<(Hex, Signatures), Error> {
        if let Some(line) = archive::find(self.archives, id)? {
            if State::parse(&line.state) != Some(State::Released) {
                let message = format!("the request ended as {}, without a signature", line.state);
                return Err(Error::new(ErrorKind::NotSigned, message));
            }
            found.extend(line.statements());
            let signatures = line.signatures.into_iter().map(|bytes| bytes.0).collect();
            return Ok((
                line.signed_intent,
                Signatures::Archived { signatures, signed_tx: line.signed_tx.0 },
            ));
        }
        let status = self.client.status(id).await.map_err(|error| match error {
            ClientError::Fix(Fix::Unknown { .. }) => Error::from(error).hint(
                "check the ID; if the request was archived, pass the archive file for its submission date with --archive",
            ),
            other => other.into(),
        })?;
        if let Some(obstacle) = status.obstacle() {
            return Err(obstacle.into());
        }
        Ok((Hex(status.signed_intent.clone()), Signatures::Stored(Box::new(status))))
    }

    /// Returns the intent of the replaced request whose approvals the nodes counted, if still
    /// available. Its statements are appended to `found`.
    async fn replaced_intent(
        &self,
        id: RequestId,
        answer: &v1::RequestProof,
        found: &mut Vec<Vec<u8>>,
    ) -> Result<Option<Hex>, Error> {
        let given = SignedIntent::decode(&answer.replaced_intent);
        if given.is_ok_and(|signed| signed.digest() == *id.as_bytes()) {
            return Ok(Some(Hex(answer.replaced_intent.to_vec())));
        }
        if let Some(line) = archive::find(self.archives, id)? {
            found.extend(line.statements());
            return Ok(Some(line.signed_intent));
        }
        let status = match self.client.status(id).await {
            Err(ClientError::Fix(Fix::Unknown { .. })) => return Ok(None),
            status => status?,
        };
        let statements = self.client.prove_request(id).await?.statements;
        found.extend(statements.iter().map(|bytes| bytes.to_vec()));
        Ok(Some(Hex(status.signed_intent)))
    }

    /// Returns the unverified inclusion proofs of the entries about a request, from all sources.
    fn proofs(&self, id: RequestId, answer: &v1::RequestProof) -> Result<Vec<String>, Error> {
        let mut proofs = Vec::from_iter(answer.logs.iter().flat_map(|log| log.proofs.clone()));
        for log in self.logs {
            let wrong =
                |e: quorate_audit::Error| Error::invalid(format_args!("{}: {e}", log.origin()));
            for record in log.request(id.as_bytes()).map_err(wrong)? {
                if [Kind::SHARE, Kind::SIGNATURE].contains(&record.entry.kind) {
                    proofs.push(log.prove(record.index).map_err(wrong)?.to_string());
                }
            }
        }
        Ok(proofs)
    }

    /// Finds the key of this ID, with the confirmations of a threshold of nodes.
    async fn key(&self, id: &[u8; 32], roster: &Roster) -> Result<(PublicKey, Key), Error> {
        let wallets = self.client.reported_wallets().await?.into_iter();
        let mut keys = wallets.filter_map(|wallet| wallet.key);
        let public = match keys.find(|key| key.id() == *id) {
            Some(key) => key,
            None => {
                let keys = self.client.keys().await.map_err(|error| {
                    Error::from(error).hint(
                        "no wallet in the active policy uses this request's key, and only approvers and operators can list other keys; pass such a directory with --as",
                    )
                })?;
                let info = keys.iter().find(|info| info.key_id[..] == *id);
                let info = info.ok_or_else(|| Error::invalid("key not found in the cluster"))?;
                PublicKey::decode(&info.public_package)?
            }
        };
        let nodes = self.client.cluster_info().await?.nodes;
        match Key::confirmed(&public, roster, &nodes) {
            Some(key) if roster.is_quorum(key.confirmed_by().len()) => Ok((public, key)),
            _ => {
                let message = format!("fewer than {} nodes confirm the key", roster.threshold);
                Err(Error::new(ErrorKind::Unavailable, message)
                    .hint("retry when more of the key's nodes are connected"))
            }
        }
    }
}

impl Receipt {
    /// Adds the statements that a threshold of nodes counted, and returns the approvals among them.
    /// The coordinator also stores those that arrived too late or under another policy.
    fn add_statements(
        &mut self,
        context: &ApprovalContext,
        found: Vec<Vec<u8>>,
        attested: &Attested,
    ) -> Vec<VerifiedApproval> {
        let is_counted = |name: &str| {
            let counting =
                attested.values().filter(|node| node.attestation.approvers.contains(name));
            self.cluster.is_quorum(counting.count())
        };

        let mut approvals = Vec::new();
        let mut bodies = BTreeSet::new();
        let mut seen = BTreeSet::new();
        let distinct = found.into_iter().filter(|bytes| seen.insert(bytes.clone()));
        for bytes in distinct.take(MAX_STATEMENTS) {
            let Ok(signed) = SignedStatement::decode(&bytes) else {
                continue;
            };
            let Ok(approval) = context.verify_statement(&signed) else {
                continue;
            };
            let counts = approval.as_ref().is_none_or(|approval| is_counted(&approval.person));
            if counts && bodies.insert(signed.body().to_vec()) {
                approvals.extend(approval);
                self.statements.push(Hex(bytes));
            }
        }

        // Outside a rule's hours, only the replaced request shows that this one is a fee bump.
        let has_hours = context.document.rules().iter().any(|rule| rule.hours.is_some());
        if !has_hours && !approvals.iter().any(|approval| approval.is_carried_over) {
            self.replaced = None;
        }
        approvals
    }

    /// Adds the signatures, and the coordinator's entry for them if it is among the `proofs`.
    fn add_signatures(
        &mut self,
        unverified: Signatures,
        wallet: &Wallet,
        proofs: Vec<String>,
    ) -> Result<(), Error> {
        let id = RequestId::from_bytes(self.request.0);
        let (signatures, signed_tx) = match unverified {
            Signatures::Stored(status) => {
                let released = Released::check(id, *status, wallet)?;
                (released.signatures().to_vec(), released.signed_tx().to_vec())
            }
            Signatures::Archived { signatures, signed_tx } => (signatures, signed_tx),
        };

        let trust = self.cluster.trust();
        let is_release = |proof: &String| {
            ProvenEntry::release(proof, &trust, id.as_bytes(), &signatures).is_ok()
        };
        self.release = proofs.into_iter().find(is_release);
        self.signatures = signatures.into_iter().map(Hex).collect();
        self.signed_tx = Hex(signed_tx);
        Ok(())
    }
}

/// Verifies the proofs, drops those of retired nodes, and returns the attestations that agree.
fn attested(id: RequestId, roster: &Roster, proofs: &[String], retired: &[u16]) -> Attested {
    let trust = roster.trust();
    let mut all = Vec::new();
    for proof in proofs {
        if let Ok(attestation) = Attestation::verify(proof, &trust, id.as_bytes())
            && !retired.contains(&attestation.node)
        {
            all.push(ProvenAttestation { attestation, proof: proof.clone() });
        }
    }
    // The receipt page takes the recipients from the entries, because it decodes no transaction.
    all.sort_by_key(|node| !node.attestation.has_debits());
    agreeing(roster, &all)
}

/// Selects attestations that agree on every field if they reach the threshold, or else those that
/// agree on the policy. Attempts may span a policy change or an upgrade, and a node may be
/// dishonest.
fn agreeing(roster: &Roster, all: &[ProvenAttestation]) -> Attested {
    let identical = largest_group(all, |node| {
        (
            &node.policy_hash,
            node.policy_version,
            node.summary_hash(),
            &node.approvers,
            node.replaces(),
        )
    });
    if roster.is_quorum(identical.len()) {
        return identical;
    }
    largest_group(all, |node| (&node.policy_hash, node.policy_version))
}

/// Returns the most nodes whose attestations have the same `key`, each with its first such one.
fn largest_group<'a, K: Ord>(
    all: &'a [ProvenAttestation],
    key: impl Fn(&'a Attestation) -> K,
) -> Attested {
    let mut groups = BTreeMap::<K, Attested>::new();
    for proven in all {
        let group = groups.entry(key(&proven.attestation)).or_default();
        group.entry(proven.attestation.node).or_insert_with(|| proven.clone());
    }
    groups.into_values().max_by_key(BTreeMap::len).unwrap_or_default()
}

/// Returns the earlier request whose approvals a threshold of nodes counted.
fn replaced_by_quorum(roster: &Roster, attested: &Attested) -> Option<[u8; 32]> {
    let named = || attested.values().filter_map(|node| node.attestation.replaces());
    named().find(|id| roster.is_quorum(named().filter(|other| other == id).count()))
}

fn too_few(roster: &Roster, attested: &Attested, silent: &[u32], retired: &[u16]) -> Error {
    let found = format!(
        "the logs of {} nodes attest the request, but a receipt needs {}",
        attested.len(),
        roster.threshold
    );
    if silent.is_empty() && !retired.is_empty() {
        return Error::invalid(format_args!("{found}; retired nodes {retired:?} do not count")).hint(
            "if one of them signed the request, it has no receipt any more; otherwise pass a copy of the signer's log with --log",
        );
    }
    if silent.is_empty() {
        return Error::invalid(found).hint(
            "the nodes have archived its entries, started new logs, or kept no logs then; pass each signer's log archive or old log with --log",
        );
    }
    Error::new(ErrorKind::Unavailable, format_args!("{found}; nodes {silent:?} have not answered"))
        .hint(
            "retry when they are connected and logging, or pass a copy of a node's log with --log",
        )
}

pub(super) fn unverifiable(error: &VerifyError) -> Error {
    Error::new(
        ErrorKind::Forged,
        format_args!("cannot build a valid receipt from the coordinator's data: {error}"),
    )
    .hint("nothing was written; if the request replaces an archived one, pass that archive file with --archive")
}

#[cfg(test)]
mod tests {
    use super::{super::tests::receipt, *};

    #[test]
    fn claims_of_a_single_node_are_omitted() {
        let mut receipt = receipt("ethereum-replacement");
        let roster = receipt.cluster.clone();
        let id = RequestId::from_bytes(receipt.request.0);
        let mut honest = attested(id, &roster, &receipt.attestations[..2], &[]);
        let nodes = Vec::from_iter(honest.keys().copied());
        let mut liar = honest[&nodes[0]].clone();
        liar.attestation.node = (1..=3).find(|node| !nodes.contains(node)).expect("a third");
        liar.attestation.logged.entry = liar.attestation.logged.entry.with("lines_sha256", "other");
        let all = Vec::from_iter(honest.values().cloned().chain([liar]));
        assert!(agreeing(&roster, &all).keys().eq(&nodes));

        assert!(replaced_by_quorum(&roster, &honest).is_some());
        let second = &mut honest.get_mut(&nodes[1]).expect("a node").attestation;
        second.logged.entry.details.remove("replaces");
        second.approvers.remove("alice");
        assert_eq!(replaced_by_quorum(&roster, &honest), None);
        let key = receipt.key.check(&roster).expect("a key");
        let context = receipt.context(&key).expect("a request");
        let found = Vec::from_iter(receipt.statements.drain(..).map(|one| one.0));
        assert_eq!(found.len(), 2);
        receipt.add_statements(&context, found, &honest);
        assert_eq!(receipt.statements.len(), 1);
    }
}
