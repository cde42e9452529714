//! Whether a receipt holds under the roster that it names.

use std::collections::BTreeSet;

use quorate_client::{PublicKey, Released, RequestId, Status, admin::Wallet};
use quorate_policy::{
    amount::Amount,
    conflict::ConflictKey,
    document::{Document, PolicyHash},
    evaluate::{Explanation, Facts, Fraction, Outline, Reason, explain},
    gate::question,
    id::WalletId,
    intent::{Intent, SignedIntent},
    ledger::{Earlier, LedgerView, ScopeKey},
    reading::Lines,
    statement::SignedStatement,
};
use quorate_proto::{keys::DerivationPath, v1};

use super::{
    Flaw, Logged, Receipt,
    attestation::Attestation,
    statements::{Asked, Ballot, Vote},
};

/// The most statements of a receipt.
pub(super) const MAX_STATEMENTS: usize = 256;
/// How often the policy is asked at most: each verdict checks every statement again.
const MAX_VERDICTS: usize = 256;

/// What a receipt proves to whoever trusts its roster.
#[derive(Debug)]
pub(crate) struct Checked {
    pub(crate) id: RequestId,
    pub(crate) intent: Intent,
    pub(crate) lines: Lines,
    pub(crate) policy: PolicyHash,
    pub(crate) policy_version: u64,
    /// The rules that allow it.
    pub(crate) rules: Vec<String>,
    pub(crate) votes: Vec<Vote>,
    pub(crate) replaced: Option<RequestId>,
    pub(crate) key_name: String,
    pub(crate) confirmed_by: Vec<u16>,
    pub(crate) wallet: Wallet,
    pub(crate) attestations: Vec<Logged>,
    pub(crate) release: Option<Logged>,
    pub(crate) released: Released,
}

impl Receipt {
    /// Checks every field. Whether the roster is the true one is for the caller.
    pub(crate) fn check(&self) -> Result<Checked, Flaw> {
        self.check_without(&[])
    }

    /// The same for a verifier to whom the word of these nodes counts for nothing.
    pub(crate) fn check_without(&self, distrusted: &[u16]) -> Result<Checked, Flaw> {
        self.cluster.check()?;
        let mut attestations = self.attested()?;
        let key = self.key.check(&self.cluster)?;
        let counts = |node: &u16| !distrusted.contains(node);
        let confirmed_by = Vec::from_iter(self.key.confirmed_by().into_iter().filter(counts));
        attestations.retain(|one| counts(&one.node));
        for (part, count) in [("attestations", attestations.len()), ("key", confirmed_by.len())] {
            Flaw::unless(
                self.cluster.is_quorum(0..count),
                part,
                "it rests on the word of nodes that you distrust",
            )?;
        }
        let (ballot, wallet) = self.ballot(&key)?;
        let Asked { signed, lines, .. } = &ballot.request;
        Flaw::unless(self.lines == lines.details(), "lines", "they are not what the intent says")?;
        let policy = (ballot.hash.to_string(), ballot.document.version());
        for one in &attestations {
            let node = one.node;
            Flaw::unless(
                one.policy == policy,
                "policy",
                format_args!("node {node} has signed under another one"),
            )?;
            Flaw::unless(
                one.has_read(&self.lines),
                "lines",
                format_args!("node {node} has read the request in other words"),
            )?;
        }
        let (statements, votes) = self.votes(&ballot, &attestations)?;
        let outline = judge(&ballot, &wallet, &statements, &attestations)?;

        let signatures = Vec::from_iter(self.signatures.iter().map(|one| one.0.clone()));
        let released = self.released(&wallet, &signatures)?;
        // `Released` takes any blockhash where one was left open; the verdict has the one that the initiator signed.
        let mut tasks = outline.transaction.tasks.iter().zip(&signatures);
        Flaw::unless(
            tasks.all(|(task, signature)| task.is_signed_by(&wallet, signature)),
            "signatures",
            "they are over another blockhash than the initiator's",
        )?;
        let release = self.release.as_ref().map(|proof| {
            Logged::release(proof, &self.cluster.trust(), &self.request.0, &signatures)
        });
        let release = release.transpose().map_err(|e| Flaw::new("release", e))?;
        let trusted = |mut logged: Logged| {
            logged.cosigners.retain(counts);
            logged
        };
        let replaced = ballot.replaced.as_ref();
        Ok(Checked {
            id: RequestId::from_bytes(self.request.0),
            intent: signed.intent().clone(),
            lines: lines.clone(),
            policy: ballot.hash,
            policy_version: ballot.document.version(),
            rules: outline.rules.iter().map(ToString::to_string).collect(),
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

    fn attested(&self) -> Result<Vec<Attestation>, Flaw> {
        Flaw::unless(
            self.attestations.len() <= self.cluster.nodes().count(),
            "attestations",
            "there are more than nodes",
        )?;
        let trust = self.cluster.trust();
        let verify = |(proof, number): (&String, usize)| {
            Attestation::verify(proof, &trust, &self.request.0)
                .map_err(|why| Flaw::new("attestations", format_args!("number {number}: {why}")))
        };
        let all: Result<Vec<_>, _> = self.attestations.iter().zip(1..).map(verify).collect();
        let all = all?;
        let nodes = Vec::from_iter(all.iter().map(|one| one.node));
        self.cluster.check_quorum("attestations", &nodes)?;
        Ok(all)
    }

    /// Policy and requests as they decode, and the wallet that the policy names for this key.
    pub(super) fn ballot(&self, key: &PublicKey) -> Result<(Ballot, Wallet), Flaw> {
        let signed = SignedIntent::decode(&self.intent.0).map_err(|e| Flaw::new("intent", e))?;
        let intent = signed.intent();
        Flaw::unless(
            signed.digest() == self.request.0 && intent.cluster_id == self.cluster.id,
            "intent",
            "it is not the one of this request in this cluster",
        )?;
        Flaw::unless(intent.key_id == key.id(), "key", "the intent names another one")?;
        let text = self.policy.as_bytes();
        let document = Document::parse(text).map_err(|e| Flaw::new("policy", e))?;
        let wallet = wallet_of(&document, intent, key)?;
        let ask = |part: &'static str, signed: SignedIntent| {
            let decoded = wallet.decode(&signed.intent().raw_tx);
            let decoded = decoded.map_err(|e| Flaw::new(part, e))?;
            let lines = Lines::new(&document, signed.intent(), &decoded);
            let question = question(signed.intent(), &decoded);
            Ok::<_, Flaw>(Asked { signed, lines, question })
        };
        let replaced = self.replaced.as_ref().map(|bytes| {
            let signed = SignedIntent::decode(&bytes.0).map_err(|e| Flaw::new("replaced", e))?;
            ask("replaced", signed)
        });
        let (request, replaced) = (ask("intent", signed)?, replaced.transpose()?);
        let ballot = Ballot { document, hash: PolicyHash::of(text), request, replaced };
        Ok((ballot, wallet))
    }

    /// Every statement verifies, and the approvers are those whom a threshold of nodes names: nodes alone know of suspensions, and of what came too late.
    fn votes(
        &self,
        ballot: &Ballot,
        attestations: &[Attestation],
    ) -> Result<(Vec<SignedStatement>, Vec<Vote>), Flaw> {
        Flaw::unless(
            self.statements.len() <= MAX_STATEMENTS,
            "statements",
            format_args!("there are more than {MAX_STATEMENTS}"),
        )?;
        let (mut statements, mut votes) = (Vec::<SignedStatement>::new(), Vec::new());
        for (bytes, number) in self.statements.iter().zip(1_usize..) {
            let wrong =
                |why: String| Flaw::new("statements", format_args!("number {number}: {why}"));
            let signed = SignedStatement::decode(&bytes.0).map_err(|e| wrong(e.to_string()))?;
            if statements.iter().any(|one| one.body() == signed.body()) {
                return Err(wrong("it stands twice".to_owned()));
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
            return Err(Flaw::new("statements", why));
        }
        let mut named = attestations.iter().flat_map(|one| &one.approvers);
        let is_missing = |name: &&String| {
            counted(name) == attestations.len() && votes.iter().all(|vote| vote.person != **name)
        };
        if let Some(name) = named.find(is_missing) {
            let why = format!("the nodes have counted an approval by {name}, which is not there");
            return Err(Flaw::new("statements", why));
        }
        if let Some(Asked { signed, .. }) = &ballot.replaced {
            let keys = ballot.document.initiator_keys(&signed.intent().initiator);
            let digest = Some(signed.digest());
            let naming = attestations.iter().filter(|one| one.replaces() == digest);
            Flaw::unless(
                keys.iter().any(|key| signed.verify(key).is_ok()) && self.cluster.is_quorum(naming),
                "replaced",
                "it is not the signed request whose approvals the nodes have counted",
            )?;
        }
        Ok((statements, votes))
    }

    /// The checks that a backend makes of every answer.
    fn released(&self, wallet: &Wallet, signatures: &[Vec<u8>]) -> Result<Released, Flaw> {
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
            .map_err(|e| Flaw::new("signatures", e))
    }
}

fn wallet_of(document: &Document, intent: &Intent, key: &PublicKey) -> Result<Wallet, Flaw> {
    let id = WalletId::parse(&intent.wallet).ok();
    let entry = id.and_then(|id| document.wallets().get(&id));
    let entry = entry.ok_or_else(|| Flaw::new("policy", "it has not the wallet of the intent"))?;
    let path = DerivationPath::new(entry.path.clone()).map_err(|e| Flaw::new("policy", e))?;
    let child = key.child(&path).map_err(|e| Flaw::new("key", e))?;
    let chain = entry.chain.to_string();
    Ok(Wallet {
        id: intent.wallet.clone(),
        address: child.address(&chain).map_err(|e| Flaw::new("key", e))?,
        chain,
        key_id: key.id(),
        scheme: key.scheme().to_owned(),
        path,
        key: Some(key.clone()),
        public_key: child.public_key().to_vec(),
        ready: true,
    })
}

/// A ledger that knows of no other payment: what was spent before is on the nodes' word.
struct Alone(Option<Earlier>);

impl LedgerView for Alone {
    fn sum(&self, _: &ScopeKey, _: u64) -> Amount {
        Amount::ZERO
    }

    fn count(&self, _: &ScopeKey, _: u64) -> u64 {
        0
    }

    fn conflict(&self, _: &[u8; 32]) -> Option<[u8; 32]> {
        None
    }

    fn holder(&self, _: &[u8; 32], _: u64) -> Option<[u8; 32]> {
        None
    }

    fn earlier(&self, _: &[ConflictKey], _: u64) -> Option<Earlier> {
        self.0.clone()
    }
}

/// The policy's verdict at a time at which a node gave its share.
///
/// When the node first saw the request is not in the receipt, so the delay of some rule, or the risk gate's time to answer, is taken to have just ended.
fn judge(
    ballot: &Ballot,
    wallet: &Wallet,
    statements: &[SignedStatement],
    attestations: &[Attestation],
) -> Result<Box<Outline>, Flaw> {
    let rules = ballot.document.rules().iter();
    let timeout = ballot.document.gate().map(|gate| gate.timeout().as_ms());
    let delays =
        BTreeSet::from_iter(rules.map(|rule| rule.delay.as_ms()).chain(timeout).chain([0]));
    let times = BTreeSet::from_iter(attestations.iter().map(|one| one.logged.entry.at_ms));
    let mut fewest: Option<Vec<Reason>> = None;
    for (now_ms, delay) in
        times.iter().flat_map(|at| delays.iter().map(move |d| (*at, *d))).take(MAX_VERDICTS)
    {
        let first_seen_ms = now_ms.saturating_sub(delay);
        let ledger = Alone(ballot.replaced.as_ref().map(|asked| Earlier {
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
        let reasons = match explain(document, &ballot.hash, wallet, signed, statements, &facts) {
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
        why.push_str("; it has more delays and times than are tried");
    }
    Err(Flaw::new("policy", why))
}

#[cfg(test)]
mod tests {
    use super::{super::tests::receipt, *};

    #[test]
    fn one_node_names_no_approver_and_no_replaced_request() {
        let receipt = receipt("ethereum-replacement");
        let key = receipt.key.check(&receipt.cluster).expect("a key");
        let (ballot, _) = receipt.ballot(&key).expect("a request");
        let refusal = |forget: fn(&mut Attestation)| {
            let mut attested = receipt.attested().expect("attestations");
            attested.iter_mut().skip(1).for_each(forget);
            let votes = receipt.votes(&ballot, &attested);
            votes.expect_err("the word of one node")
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
        judge(&ballot, &wallet, &[], &attested).expect("silence lets it go");

        // Times long before the request come first, and use the verdicts up.
        for at_ms in (0..).take(MAX_VERDICTS) {
            let mut early = attested[0].clone();
            early.logged.entry.at_ms = at_ms;
            attested.push(early);
        }
        let flaw = judge(&ballot, &wallet, &[], &attested).expect_err("too many");
        assert!(flaw.why.contains("than are tried"), "{flaw}");
    }

    #[test]
    fn the_policy_is_asked_again_whatever_nodes_attest() {
        let receipt = receipt("ethereum-approved");
        let key = receipt.key.check(&receipt.cluster).expect("a key");
        let (ballot, wallet) = receipt.ballot(&key).expect("a request");
        let mut attested = receipt.attested().expect("attestations");
        let (statements, _) = receipt.votes(&ballot, &attested).expect("two approvals");
        judge(&ballot, &wallet, &statements, &attested).expect("allowed");

        let few = judge(&ballot, &wallet, &statements[..1], &attested).expect_err("one approval");
        assert!(few.why.contains("1 of 2 treasury approved"), "{few}");
        for one in &mut attested {
            one.logged.entry.at_ms = ballot.request.signed.intent().expires_ms;
        }
        let late = judge(&ballot, &wallet, &statements, &attested).expect_err("too late");
        assert!(late.why.contains("the time to sign it ended"), "{late}");
    }
}
