//! Verifies a receipt against the roster that it names.

use std::collections::BTreeSet;

use quorate_client::{PublicKey, Released, RequestId, Status, admin::Wallet};
use quorate_policy::{
    amount::Amount,
    conflict::ConflictKey,
    context::SummaryVersion,
    deposit::resolve_sender,
    document::{Document, PolicyHash},
    evaluate::{
        Explanation, Facts, Fraction, Outline, Reason,
        approval_times::{approval_delays, has_approval_delay, time_key_of},
        explanation::{explain_as, explain_with},
    },
    intent::{Intent, SignedIntent},
    ledger::{EarlierRequest, LedgerView, ScopeKey},
    limit_counter::LimitCounter,
    payload::PayloadKind,
    reading::{
        TransactionSummary,
        summary::{Summary, version_of},
    },
    records::addresses::set_entries_in_force,
    statement::SignedStatement,
    time::Period,
    transfers::initiator::embedded_intents,
};
use quorate_proto::{keys::DerivationPath, v1};

use super::{
    Logged, Receipt, VerifyError,
    address_book::{ListPayment, VerifiedAddition},
    attestation::Attestation,
    statements::{ApprovalContext, SummarizedRequest, Vote},
};

/// Maximum number of statements in a receipt.
pub(super) const MAX_STATEMENTS: usize = 256;
/// Maximum number of policy evaluations, since each one verifies every statement again.
const MAX_VERDICTS: usize = 256;

/// The facts that a receipt proves to anyone who trusts its roster.
#[derive(Debug)]
pub(crate) struct Checked {
    pub(crate) id: RequestId,
    pub(crate) intent: Intent,
    pub(crate) lines: TransactionSummary,
    pub(crate) policy: PolicyHash,
    pub(crate) policy_version: u64,
    /// The rules that allow the request.
    pub(crate) rules: Vec<String>,
    /// The additions to address lists that allow its recipients.
    pub(crate) additions: Vec<VerifiedAddition>,
    pub(crate) votes: Vec<Vote>,
    pub(crate) replaced: Option<RequestId>,
    /// The transfers that the transaction pays, if the request is an attempt.
    pub(crate) transfers: Vec<SignedIntent>,
    pub(crate) key_name: String,
    pub(crate) confirmed_by: Vec<u16>,
    pub(crate) wallet: Wallet,
    pub(crate) attestations: Vec<Logged>,
    pub(crate) release: Option<Logged>,
    pub(crate) released: Released,
}

impl Receipt {
    /// Verifies every field. The caller must check that the roster is genuine.
    pub(crate) fn check(&self) -> Result<Checked, VerifyError> {
        self.check_without(&[])
    }

    /// Like [`Self::check`], but does not count the `distrusted` nodes. Nodes that the receipt's
    /// own policy has retired never count.
    pub(crate) fn check_without(&self, distrusted: &[u16]) -> Result<Checked, VerifyError> {
        self.cluster.check()?;
        let mut attestations = self.attested()?;
        let key = self.key.check(&self.cluster)?;
        let (mut ballot, wallet) = self.ballot(&key)?;
        let retired = ballot.document.retired_nodes().clone();
        let counts = |node: &u16| !distrusted.contains(node) && !retired.contains(node);
        let confirmed_by = Vec::from_iter(self.key.confirmed_by().into_iter().filter(counts));
        attestations.retain(|one| counts(&one.node));
        for (part, count) in [("attestations", attestations.len()), ("key", confirmed_by.len())] {
            VerifyError::unless(
                self.cluster.is_quorum(0..count),
                part,
                "it depends on nodes that you distrust or that are retired",
            )?;
        }
        let SummarizedRequest { signed, summaries } = &ballot.request;
        let logged = summaries.iter().find(|it| it.lines.details() == self.lines);
        let Summary { lines, .. } =
            logged.ok_or_else(|| VerifyError::new("lines", "they do not match the intent"))?;
        let policy = (ballot.hash.to_string(), ballot.document.version());
        for one in &attestations {
            let node = one.node;
            VerifyError::unless(
                one.policy == policy,
                "policy",
                format_args!("node {node} signed under a different policy"),
            )?;
            VerifyError::unless(
                summaries.iter().any(|summary| one.matches_summary(summary.lines.details())),
                "lines",
                format_args!("node {node} logged a different transaction summary"),
            )?;
        }
        let (statements, votes) = self.votes(&ballot, &attestations)?;
        // Nodes that are not counted still show why the receipt has these versions.
        let expected = ballot.receipt_lines(&self.attested()?, &votes);
        VerifyError::unless(
            expected == (self.lines.clone(), self.lines_v1.clone()),
            "lines",
            "they do not have the versions that the nodes and approvers used",
        )?;
        let version = version_of(lines);
        let additions = self.address_book.as_ref().map(|records| {
            let payment =
                ListPayment::new((&ballot, &wallet), &self.cluster, &attestations, version);
            records.verify(&self.policy, &payment)
        });
        let additions = additions.transpose()?.unwrap_or_default();
        let entries = additions.iter().map(|it| (it.id, it.addition.clone()));
        set_entries_in_force(&mut ballot.document, entries);
        let outline = evaluate_policy(&ballot, &wallet, &statements, &attestations, version)?;

        let signatures = Vec::from_iter(self.signatures.iter().map(|one| one.0.clone()));
        let released = self.released(&wallet, &signatures)?;
        // `Released` accepts any late blockhash; the verdict contains the one that the initiator
        // signed.
        let mut tasks = outline.transaction.tasks.iter().zip(&signatures);
        VerifyError::unless(
            tasks.all(|(task, signature)| task.is_signed_by(&wallet, signature)),
            "signatures",
            "they cover a blockhash that the initiator did not sign",
        )?;
        let release = self.release.as_ref().map(|proof| {
            Logged::release(proof, &self.cluster.trust(), &self.request.0, &signatures)
        });
        let release = release.transpose().map_err(|e| VerifyError::new("release", e))?;
        let trusted = |mut logged: Logged| {
            logged.cosigners.retain(counts);
            logged
        };
        let replaced = ballot.replaced.as_ref();
        let mut transfers = embedded_intents(signed.intent());
        transfers.retain(|it| PayloadKind::of(&it.intent().raw_tx) == Some(PayloadKind::Transfer));
        Ok(Checked {
            transfers,
            id: RequestId::from_bytes(self.request.0),
            intent: signed.intent().clone(),
            lines: lines.clone(),
            policy: ballot.hash,
            policy_version: ballot.document.version(),
            rules: outline.rules.iter().map(ToString::to_string).collect(),
            additions,
            votes,
            replaced: replaced.map(|asked| RequestId::from_bytes(asked.signed.digest())),
            key_name: self.key.name.clone(),
            confirmed_by,
            wallet,
            attestations: attestations.into_iter().map(|one| trusted(one.logged)).collect(),
            release: release.map(trusted).filter(|one| !one.cosigners.is_empty()),
            released,
        })
    }

    fn attested(&self) -> Result<Vec<Attestation>, VerifyError> {
        VerifyError::unless(
            self.attestations.len() <= self.cluster.nodes().count(),
            "attestations",
            "there are more attestations than nodes",
        )?;
        let trust = self.cluster.trust();
        let verify = |(proof, number): (&String, usize)| {
            Attestation::verify(proof, &trust, &self.request.0).map_err(|why| {
                VerifyError::new("attestations", format_args!("number {number}: {why}"))
            })
        };
        let all: Result<Vec<_>, _> = self.attestations.iter().zip(1..).map(verify).collect();
        let all = all?;
        let nodes = Vec::from_iter(all.iter().map(|one| one.node));
        self.cluster.check_quorum("attestations", &nodes)?;
        Ok(all)
    }

    /// Decodes the policy and requests, and finds the policy's wallet for this key.
    pub(super) fn ballot(&self, key: &PublicKey) -> Result<(ApprovalContext, Wallet), VerifyError> {
        let signed =
            SignedIntent::decode(&self.intent.0).map_err(|e| VerifyError::new("intent", e))?;
        let intent = signed.intent();
        VerifyError::unless(
            signed.digest() == self.request.0 && intent.cluster_id == self.cluster.id,
            "intent",
            "it does not match the request ID or the cluster",
        )?;
        VerifyError::unless(intent.key_id == key.id(), "key", "the intent names a different key")?;

        let text = self.policy.as_bytes();
        let document = Document::parse(text).map_err(|e| VerifyError::new("policy", e))?;
        let wallet = wallet_of(&document, intent, key)?;

        let ask = |part: &'static str, signed: SignedIntent| {
            SummarizedRequest::new(&document, &wallet, signed)
                .map_err(|e| VerifyError::new(part, e))
        };
        let replaced = self.replaced.as_ref().map(|bytes| {
            let signed =
                SignedIntent::decode(&bytes.0).map_err(|e| VerifyError::new("replaced", e))?;
            ask("replaced", signed)
        });
        let embedded = embedded_intents(intent).into_iter().map(|signed| ask("intent", signed));
        let embedded = embedded.collect::<Result<_, _>>()?;
        let (request, replaced) = (ask("intent", signed)?, replaced.transpose()?);

        let hash = PolicyHash::of(text);
        let ballot = ApprovalContext { document, hash, request, replaced, embedded };
        Ok((ballot, wallet))
    }

    /// Verifies every statement, and that a threshold of nodes names each approver. Only nodes know
    /// about suspensions and late approvals.
    fn votes(
        &self,
        ballot: &ApprovalContext,
        attestations: &[Attestation],
    ) -> Result<(Vec<SignedStatement>, Vec<Vote>), VerifyError> {
        VerifyError::unless(
            self.statements.len() <= MAX_STATEMENTS,
            "statements",
            format_args!("there are more than {MAX_STATEMENTS}"),
        )?;

        let (mut statements, mut votes) = (Vec::<SignedStatement>::new(), Vec::new());
        for (bytes, number) in self.statements.iter().zip(1_usize..) {
            let wrong = |why: String| {
                VerifyError::new("statements", format_args!("number {number}: {why}"))
            };
            let signed = SignedStatement::decode(&bytes.0).map_err(|e| wrong(e.to_string()))?;
            if statements.iter().any(|one| one.body() == signed.body()) {
                return Err(wrong("it appears twice".to_owned()));
            }
            votes.extend(ballot.read(&signed).map_err(wrong)?);
            statements.push(signed);
        }

        let counted = |name: &String| {
            let by = attestations.iter().filter(|one| one.approvers.contains(name));
            by.count()
        };
        let is_doubtful = |vote: &&Vote| !self.cluster.is_quorum(0..counted(&vote.person));
        if let Some(vote) = votes.iter().find(is_doubtful) {
            let why = format!("too few nodes have counted an approval by {}", vote.person);
            return Err(VerifyError::new("statements", why));
        }

        let mut named = attestations.iter().flat_map(|one| &one.approvers);
        let is_missing = |name: &&String| {
            counted(name) == attestations.len() && votes.iter().all(|vote| vote.person != **name)
        };
        if let Some(name) = named.find(is_missing) {
            let why =
                format!("the nodes counted an approval by {name} that is missing from the receipt");
            return Err(VerifyError::new("statements", why));
        }

        if let Some(SummarizedRequest { signed, .. }) = &ballot.replaced {
            let keys = ballot.document.initiator_keys(&signed.intent().initiator);
            let digest = Some(signed.digest());
            let naming = attestations.iter().filter(|one| one.replaces() == digest);
            VerifyError::unless(
                keys.iter().any(|key| signed.verify(key).is_ok()) && self.cluster.is_quorum(naming),
                "replaced",
                "it is not the signed request whose approvals the nodes have counted",
            )?;
        }
        Ok((statements, votes))
    }

    /// Applies the checks that a backend makes on every released request.
    fn released(&self, wallet: &Wallet, signatures: &[Vec<u8>]) -> Result<Released, VerifyError> {
        let mut wire = v1::RequestStatus {
            request_id: self.request.0.to_vec().into(),
            signed_intent: self.intent.0.clone().into(),
            signatures: signatures.iter().map(|one| one.clone().into()).collect(),
            signed_tx: self.signed_tx.0.clone().into(),
            ..v1::RequestStatus::default()
        };
        wire.set_state(v1::RequestState::Released);
        Status::try_from(wire)
            .and_then(|status| Released::check(status.id, status, wallet))
            .map_err(|e| VerifyError::new("signatures", e))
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

/// A ledger without other payments. Earlier spending cannot be verified here, so the nodes are
/// trusted for it.
struct IsolatedLedger(Option<EarlierRequest>);

impl LedgerView for IsolatedLedger {
    fn sum(&self, _: &ScopeKey, _: u64) -> Amount {
        Amount::ZERO
    }

    fn count(&self, _: &ScopeKey, _: u64) -> u64 {
        0
    }

    fn charged(&self, _: &LimitCounter, _: u64) -> Option<Amount> {
        Some(Amount::ZERO)
    }

    fn conflict(&self, _: &[u8; 32]) -> Option<[u8; 32]> {
        None
    }

    fn holder(&self, _: &[u8; 32], _: u64) -> Option<[u8; 32]> {
        None
    }

    fn earlier(&self, _: &[ConflictKey], _: u64) -> Option<EarlierRequest> {
        self.0.clone()
    }
}

/// Evaluates the policy at the times at which nodes released their signature shares, with the
/// decoders of the version that they logged.
///
/// The receipt does not say when a node first saw the request, so each rule's delay, and the risk
/// gate's timeout, is tried in turn as having just ended. The same time serves for the approvals.
fn evaluate_policy(
    ballot: &ApprovalContext,
    wallet: &Wallet,
    statements: &[SignedStatement],
    attestations: &[Attestation],
    version: SummaryVersion,
) -> Result<Box<Outline>, VerifyError> {
    let rules = ballot.document.rules().iter();
    let timeout = ballot.document.gate().map(|gate| gate.timeout().as_ms());
    let delays = rules.map(|rule| rule.delay).chain(approval_delays(&ballot.document));
    let delays = BTreeSet::from_iter(delays.map(Period::as_ms).chain(timeout).chain([0]));
    let times = BTreeSet::from_iter(attestations.iter().map(|one| one.logged.entry.at_ms));
    let timed = if has_approval_delay(&ballot.document) { statements } else { &[] };
    let approval_keys: Vec<[u8; 32]> = timed.iter().filter_map(time_key_of).collect();

    let mut fewest: Option<Vec<Reason>> = None;
    for (now_ms, delay) in
        times.iter().flat_map(|at| delays.iter().map(move |d| (*at, *d))).take(MAX_VERDICTS)
    {
        let first_seen_ms = now_ms.saturating_sub(delay);
        let ledger = IsolatedLedger(ballot.replaced.as_ref().map(|asked| EarlierRequest {
            signed: asked.signed.clone(),
            approvals: Vec::new(),
            first_seen_ms,
        }));
        let facts = Facts {
            now_ms,
            first_seen_ms: Some(first_seen_ms),
            frozen: false,
            ledger: &ledger,
            share_of_limit: Fraction::WHOLE,
        };

        let (document, signed) = (&ballot.document, &ballot.request.signed);
        let policy = (document, &ballot.hash);
        let explanation = if ballot.embedded.is_empty() && approval_keys.is_empty() {
            explain_as(version, policy, wallet, signed, statements, &facts)
        } else {
            let embedded = ballot.embedded.iter().map(|it| it.signed.digest());
            let subjects = embedded.chain(approval_keys.iter().copied());
            let first_seen = subjects.map(|subject| (subject, first_seen_ms));
            explain_with(policy, wallet, signed, statements, &facts, &first_seen.collect())
        };

        let reasons = match explanation {
            Explanation::WouldSign { outline, .. } => return Ok(outline),
            Explanation::Denied(denied) => denied.reasons,
            Explanation::Needs(needs) => needs.reasons,
        };
        if fewest.as_ref().is_none_or(|few| reasons.len() < few.len()) {
            fewest = Some(reasons);
        }
    }

    let reasons = Vec::from_iter(fewest.into_iter().flatten().map(|reason| reason.message));
    let mut why = format!("it does not allow the request: {}", reasons.join("; "));
    if times.len().saturating_mul(delays.len()) > MAX_VERDICTS {
        why.push_str("; too many combinations of delay and time to try them all");
    }
    Err(VerifyError::new("policy", why))
}

#[cfg(test)]
mod tests {
    use super::{super::tests::receipt, SummaryVersion::V1, *};

    #[test]
    fn one_node_cannot_establish_an_approver_or_a_replaced_request() {
        let receipt = receipt("ethereum-replacement");
        let key = receipt.key.check(&receipt.cluster).expect("a key");
        let (ballot, _) = receipt.ballot(&key).expect("a request");
        let refusal = |forget: fn(&mut Attestation)| {
            let mut attested = receipt.attested().expect("attestations");
            attested.iter_mut().skip(1).for_each(forget);
            let votes = receipt.votes(&ballot, &attested);
            votes.expect_err("only one node attests it")
        };
        let flaw = refusal(|one| one.approvers.clear());
        assert!(flaw.why.contains("too few nodes"), "{flaw}");
        let flaw = refusal(|one| drop(one.logged.entry.details.remove("replaces")));
        assert_eq!(flaw.part, "replaced");
    }

    #[test]
    fn a_silent_gate_is_waited_for_and_the_verdicts_are_bounded() {
        let mut receipt = receipt("solana");
        let key = receipt.key.check(&receipt.cluster).expect("a key");
        let mut attested = receipt.attested().expect("attestations");
        let gate = ed25519_dalek::SigningKey::from_bytes(&[7; 32]).verifying_key();
        receipt.policy += &format!(
            "[gate]\nid = \"risk\"\nkey = \"{}\"\nask = [{{ group = \"treasury\", min = 1 }}]\ntimeout = \"10s\"\nsilence = \"go\"\n",
            hex::encode(gate)
        );
        let (ballot, wallet) = receipt.ballot(&key).expect("a request");
        evaluate_policy(&ballot, &wallet, &[], &attested, V1)
            .expect("the gate's default answer allows it");

        // Times long before the request are tried first and exhaust the evaluation limit.
        for at_ms in (0..).take(MAX_VERDICTS) {
            let mut early = attested[0].clone();
            early.logged.entry.at_ms = at_ms;
            attested.push(early);
        }
        let flaw = evaluate_policy(&ballot, &wallet, &[], &attested, V1).expect_err("too many");
        assert!(flaw.why.contains("too many combinations"), "{flaw}");
    }

    #[test]
    fn the_policy_is_evaluated_regardless_of_attestations() {
        let receipt = receipt("ethereum-approved");
        let key = receipt.key.check(&receipt.cluster).expect("a key");
        let (ballot, wallet) = receipt.ballot(&key).expect("a request");
        let mut attested = receipt.attested().expect("attestations");
        let (statements, _) = receipt.votes(&ballot, &attested).expect("two approvals");
        evaluate_policy(&ballot, &wallet, &statements, &attested, V1).expect("allowed");

        let few = evaluate_policy(&ballot, &wallet, &statements[..1], &attested, V1)
            .expect_err("one approval");
        assert!(few.why.contains("1 of 2 treasury approved"), "{few}");
        for one in &mut attested {
            one.logged.entry.at_ms = ballot.request.signed.intent().expires_ms;
        }
        let late =
            evaluate_policy(&ballot, &wallet, &statements, &attested, V1).expect_err("too late");
        assert!(late.why.contains("the request expired"), "{late}");
    }
}
