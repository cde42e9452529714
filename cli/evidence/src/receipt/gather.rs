//! Assembles a receipt from a coordinator's responses and copies of audit logs. No source is
//! trusted.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use quorate_audit::{Kind, Reader};
use quorate_client::{Client, Error, Fix, PublicKey, Released, RequestId, Status};
use quorate_coordinator::state::State;
use quorate_policy::{
    document::Document, intent::SignedIntent, reading::summary::version_of,
    statement::SignedStatement, transfers::initiator::embedded_intents,
};
use quorate_proto::v1;

use super::{
    AddressRecords, Checked, FORMAT, Hex, Key, Logged, Receipt, Roster, VerifyError,
    address_book::ListPayment,
    archive,
    attestation::Attestation,
    statements::{ApprovalContext, Vote},
    verify::MAX_STATEMENTS,
};
use crate::fail::{Exit, Fail};

/// Data sources for receipts.
#[derive(Debug)]
pub(crate) struct Sources<'s> {
    pub(crate) client: &'s Client,
    /// Local copies of audit logs, for services that may be unreachable.
    pub(crate) logs: &'s [Reader],
    /// Files of the coordinator's archive.
    pub(crate) archives: &'s [PathBuf],
}

/// Opens an audit log given on the command line.
pub(crate) fn open_log(dir: &Path) -> Result<Reader, Fail> {
    Reader::open(dir).map_err(|e| {
        Fail::invalid(format_args!("{}: {e}", dir.display()))
            .hint("a log is the folder `audit` beside the store of a node or coordinator")
    })
}

/// The signatures of a request, unverified.
enum Outcome {
    Stored(Box<Status>),
    /// Signatures and signed transaction from the archive.
    Archived(Vec<Vec<u8>>, Vec<u8>),
}

/// Attestations that agree on the policy, with their proofs, by node.
type Attested = BTreeMap<u16, (Attestation, String)>;

impl Sources<'_> {
    /// Builds a request's receipt from the coordinator's `answer`, and verifies it against this
    /// client's cluster file.
    pub(crate) async fn receipt(
        &self,
        id: RequestId,
        answer: &v1::RequestProof,
    ) -> Result<(Receipt, Checked), Fail> {
        let mut found = Vec::from_iter(
            (answer.statements.iter().chain(&answer.replaced_statements)).map(|one| one.to_vec()),
        );
        let (intent, outcome) = self.released(id, &mut found).await?;
        let roster = Roster::from(self.client.cluster());
        let proofs = self.proofs(id, answer)?;
        let retired = self.retired_nodes().await?;
        let mut attested = attested(id, &roster, &proofs, &retired);
        let first = attested.values().next();
        let Some((first, _)) = first.filter(|_| attested.len() >= roster.threshold.into()) else {
            return Err(too_few(&roster, &attested, &answer.silent, &retired));
        };
        let policy = self.client.policy(first.policy.1).await?.document.to_vec();
        let earlier = replaced_by_quorum(&roster, &attested);
        let replaced = match earlier.map(RequestId::from_bytes) {
            Some(earlier) => self.replaced(earlier, answer, &mut found).await?,
            None => None,
        };
        let signed =
            SignedIntent::decode(&intent.0).map_err(|e| refused(&VerifyError::new("intent", e)))?;
        let (public, key) = self.key(&signed.intent().key_id, &roster).await?;
        for embedded in embedded_intents(signed.intent()) {
            found.extend(self.statements(RequestId::from_bytes(embedded.digest())).await?);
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
        let (ballot, wallet) = receipt.ballot(&public).map_err(|flaw| refused(&flaw))?;
        // During an upgrade, honest nodes log different versions of the summary.
        let summaries = &ballot.request.summaries;
        attested.retain(|_, (one, _)| {
            summaries.iter().any(|it| one.matches_summary(it.lines.details()))
        });
        let votes = receipt.add_statements(&ballot, found, &attested);
        let attestations: Vec<Attestation>;
        (attestations, receipt.attestations) = attested.into_values().unzip();
        (receipt.lines, receipt.lines_v1) = ballot.receipt_lines(&attestations, &votes);
        let (signatures, signed_tx) = match outcome {
            Outcome::Stored(status) => {
                let released = Released::check(id, *status, &wallet)?;
                (released.signatures().to_vec(), released.signed_tx().to_vec())
            }
            Outcome::Archived(signatures, signed_tx) => (signatures, signed_tx),
        };
        let trust = receipt.cluster.trust();
        let is_release =
            |proof: &String| Logged::release(proof, &trust, id.as_bytes(), &signatures).is_ok();
        receipt.release = proofs.into_iter().find(is_release);
        receipt.signatures = signatures.into_iter().map(Hex).collect();
        receipt.signed_tx = Hex(signed_tx);
        // Additions disclose other recipients, so a receipt has them only if it needs them.
        let mut checked = receipt.check_without(&retired);
        if checked.is_err()
            && let Some(summary) = summaries.iter().find(|it| it.lines.details() == receipt.lines)
        {
            let version = version_of(&summary.lines);
            let payment =
                ListPayment::new((&ballot, &wallet), &receipt.cluster, &attestations, version);
            let policy = (receipt.policy.as_str(), ballot.document.version());
            receipt.address_book = AddressRecords::gather(self.client, policy, &payment).await?;
            checked = receipt.check_without(&retired);
        }
        Ok((receipt, checked.map_err(|flaw| refused(&flaw))?))
    }

    /// Returns the statements of a transfer or retry, if they are still available.
    async fn statements(&self, id: RequestId) -> Result<Vec<Vec<u8>>, Fail> {
        if let Some(line) = archive::find(self.archives, id)? {
            return Ok(line.approvals.into_iter().map(|one| one.statement.0).collect());
        }
        match self.client.prove_request(id).await {
            Err(Error::Fix(Fix::Unknown { .. })) => Ok(Vec::new()),
            answer => Ok(answer?.statements.iter().map(|one| one.to_vec()).collect()),
        }
    }

    async fn retired_nodes(&self) -> Result<Vec<u16>, Fail> {
        let active = self.client.policy(0).await?;
        let active = Document::parse(&active.document).map_err(|error| {
            Fail::invalid(format_args!("failed to parse the active policy: {error}"))
                .hint("use the build that the coordinator runs")
        })?;
        Ok(active.retired_nodes().iter().copied().collect())
    }

    /// Returns the intent and its outcome. Statements of an archived request are appended to
    /// `found`.
    async fn released(
        &self,
        id: RequestId,
        found: &mut Vec<Vec<u8>>,
    ) -> Result<(Hex, Outcome), Fail> {
        if let Some(line) = archive::find(self.archives, id)? {
            if State::parse(&line.state) != Some(State::Released) {
                let message = format!("the request ended as {}, without a signature", line.state);
                return Err(Fail::new(Exit::Ended, message));
            }
            found.extend(line.approvals.into_iter().map(|one| one.statement.0));
            let signatures = line.signatures.into_iter().map(|one| one.0).collect();
            return Ok((line.signed_intent, Outcome::Archived(signatures, line.signed_tx.0)));
        }
        let status = self.client.status(id).await.map_err(|error| match error {
            Error::Fix(Fix::Unknown { .. }) => Fail::from(error).hint(
                "check the ID; if the request was archived, pass the archive file for its submission date with --archive",
            ),
            other => other.into(),
        })?;
        if let Some(obstacle) = status.obstacle() {
            return Err(obstacle.into());
        }
        Ok((Hex(status.signed_intent.clone()), Outcome::Stored(Box::new(status))))
    }

    /// Returns the intent of the replaced request whose approvals the nodes counted, if still
    /// available. Its statements are appended to `found`.
    async fn replaced(
        &self,
        id: RequestId,
        answer: &v1::RequestProof,
        found: &mut Vec<Vec<u8>>,
    ) -> Result<Option<Hex>, Fail> {
        let given = SignedIntent::decode(&answer.replaced_intent);
        if given.is_ok_and(|signed| signed.digest() == *id.as_bytes()) {
            return Ok(Some(Hex(answer.replaced_intent.to_vec())));
        }
        if let Some(line) = archive::find(self.archives, id)? {
            found.extend(line.approvals.into_iter().map(|one| one.statement.0));
            return Ok(Some(line.signed_intent));
        }
        let status = match self.client.status(id).await {
            Err(Error::Fix(Fix::Unknown { .. })) => return Ok(None),
            status => status?,
        };
        let statements = self.client.prove_request(id).await?.statements;
        found.extend(statements.iter().map(|one| one.to_vec()));
        Ok(Some(Hex(status.signed_intent)))
    }

    fn proofs(&self, id: RequestId, answer: &v1::RequestProof) -> Result<Vec<String>, Fail> {
        let mut proofs = Vec::from_iter(answer.logs.iter().flat_map(|log| log.proofs.clone()));
        for log in self.logs {
            let wrong =
                |e: quorate_audit::Error| Fail::invalid(format_args!("{}: {e}", log.origin()));
            for record in log.request(id.as_bytes()).map_err(wrong)? {
                if [Kind::SHARE, Kind::SIGNATURE].contains(&record.entry.kind) {
                    proofs.push(log.prove(record.index).map_err(wrong)?.to_string());
                }
            }
        }
        Ok(proofs)
    }

    async fn key(&self, id: &[u8; 32], roster: &Roster) -> Result<(PublicKey, Key), Fail> {
        let wallets = self.client.reported_wallets().await?.into_iter();
        let mut keys = wallets.filter_map(|wallet| wallet.key);
        let public = match keys.find(|key| key.id() == *id) {
            Some(key) => key,
            None => {
                let keys = self.client.keys().await.map_err(|error| {
                    Fail::from(error).hint(
                        "no wallet in the active policy uses this request's key, and only approvers and operators can list other keys; pass such a directory with --as",
                    )
                })?;
                let info = keys.iter().find(|info| info.key_id[..] == *id);
                let info = info.ok_or_else(|| Fail::invalid("key not found in the cluster"))?;
                PublicKey::decode(&info.public_package)?
            }
        };
        let nodes = self.client.cluster_info().await?.nodes;
        let key = Key::confirmed(&public, roster, &nodes);
        let key = key.filter(|key| key.confirmed_by().len() >= roster.threshold.into());
        let key = key.ok_or_else(|| {
            let message = format!("fewer than {} nodes confirm the key", roster.threshold);
            Fail::new(Exit::Unavailable, message)
                .hint("retry when more of the key's nodes are connected")
        })?;
        Ok((public, key))
    }
}

impl Receipt {
    /// Adds the statements that a threshold of nodes counted, and returns the approvals among them.
    /// The coordinator also stores those that arrived too late or under another policy.
    fn add_statements(
        &mut self,
        ballot: &ApprovalContext,
        found: Vec<Vec<u8>>,
        attested: &Attested,
    ) -> Vec<Vote> {
        let is_counted = |name: &str| {
            let all = attested.values();
            self.cluster.is_quorum(all.filter(|(one, _)| one.approvers.contains(name)))
        };

        let (mut bodies, mut votes) = (BTreeSet::new(), Vec::new());
        let mut seen = BTreeSet::new();
        let distinct = found.into_iter().filter(|bytes| seen.insert(bytes.clone()));
        for bytes in distinct.take(MAX_STATEMENTS) {
            let Ok(signed) = SignedStatement::decode(&bytes) else {
                continue;
            };
            let Ok(vote) = ballot.read(&signed) else {
                continue;
            };
            let counts = vote.as_ref().is_none_or(|vote| is_counted(&vote.person));
            if counts && bodies.insert(signed.body().to_vec()) {
                votes.extend(vote);
                self.statements.push(Hex(bytes));
            }
        }

        if !votes.iter().any(|vote| vote.is_carried_over) {
            self.replaced = None;
        }
        votes
    }
}

fn attested(id: RequestId, roster: &Roster, proofs: &[String], retired: &[u16]) -> Attested {
    let trust = roster.trust();
    let verify = |proof: &String| {
        let one = Attestation::verify(proof, &trust, id.as_bytes()).ok()?;
        (!retired.contains(&one.node)).then(|| (one, proof.clone()))
    };
    let mut all = Vec::from_iter(proofs.iter().filter_map(verify));
    // The receipt page takes the recipients from the entries, because it decodes no transaction.
    all.sort_by_key(|(one, _)| !one.has_debits());
    agreeing(roster, &all)
}

/// Selects attestations that agree on every field if they reach the threshold, or else those that
/// agree on the policy. Attempts may span a policy change or an upgrade, and a node may be
/// dishonest.
fn agreeing(roster: &Roster, all: &[(Attestation, String)]) -> Attested {
    let most = |in_all: bool| {
        let mut groups = BTreeMap::<_, Attested>::new();
        for (one, proof) in all {
            let counted = in_all.then(|| (one.reading(), &one.approvers, one.replaces()));
            let nodes = groups.entry((&one.policy, counted)).or_default();
            nodes.entry(one.node).or_insert_with(|| (one.clone(), proof.clone()));
        }
        groups.into_values().max_by_key(BTreeMap::len).unwrap_or_default()
    };
    Some(most(true)).filter(|nodes| roster.is_quorum(nodes.keys())).unwrap_or_else(|| most(false))
}

/// Returns the earlier request whose approvals a threshold of nodes counted.
fn replaced_by_quorum(roster: &Roster, attested: &Attested) -> Option<[u8; 32]> {
    let named = || attested.values().filter_map(|(one, _)| one.replaces());
    named().find(|id| roster.is_quorum(named().filter(|other| other == id)))
}

fn too_few(roster: &Roster, attested: &Attested, silent: &[u32], retired: &[u16]) -> Fail {
    let found = format!(
        "the logs of {} nodes attest the request, but a receipt needs {}",
        attested.len(),
        roster.threshold
    );
    if silent.is_empty() && !retired.is_empty() {
        return Fail::invalid(format_args!("{found}; retired nodes {retired:?} do not count")).hint(
            "if one of them signed the request, it has no receipt any more; otherwise pass a copy of the signer's log with --log",
        );
    }
    if silent.is_empty() {
        return Fail::invalid(found).hint(
            "the nodes have archived its entries, started new logs, or kept no logs then; pass each signer's log archive or old log with --log",
        );
    }
    Fail::new(Exit::Unavailable, format_args!("{found}; nodes {silent:?} have not answered")).hint(
        "retry when they are connected and logging, or pass a copy of a node's log with --log",
    )
}

pub(super) fn refused(flaw: &VerifyError) -> Fail {
    Fail::new(
        Exit::Security,
        format_args!("cannot build a valid receipt from the coordinator's data: {flaw}"),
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
        liar.0.node = (1..=3).find(|node| !nodes.contains(node)).expect("a third");
        liar.0.logged.entry = liar.0.logged.entry.with("lines_sha256", "other");
        let all = Vec::from_iter(honest.values().cloned().chain([liar]));
        assert!(agreeing(&roster, &all).keys().eq(&nodes));

        assert!(replaced_by_quorum(&roster, &honest).is_some());
        let (second, _) = honest.get_mut(&nodes[1]).expect("a node");
        second.logged.entry.details.remove("replaces");
        second.approvers.remove("alice");
        assert_eq!(replaced_by_quorum(&roster, &honest), None);
        let key = receipt.key.check(&roster).expect("a key");
        let (ballot, _) = receipt.ballot(&key).expect("a request");
        let found = Vec::from_iter(receipt.statements.drain(..).map(|one| one.0));
        assert_eq!(found.len(), 2);
        receipt.add_statements(&ballot, found, &honest);
        assert_eq!(receipt.statements.len(), 1);
    }
}
