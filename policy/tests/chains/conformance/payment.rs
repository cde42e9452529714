//! Every family pays end to end: policy, evaluation, signature, assembly and verification.

use ed25519_dalek::SigningKey;
use quorate_policy::amount::Amount;
use quorate_policy::chain::implementation;
use quorate_policy::cluster::{ClusterFile, CoordinatorEntry, GenesisEntry, Governor};
use quorate_policy::credential::CredentialKey;
use quorate_policy::document::PolicyHash;
use quorate_policy::document::restriction::Restriction;
use quorate_policy::evaluate::{Code, Facts, Fraction, Verdict, evaluate};
use quorate_policy::governance::{GovernanceError, Installed, SignedDocument, install};
use quorate_policy::id::{ClusterId, CredentialId, PersonId};
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::ledger::Ledger;
use quorate_policy::optional_families::OptionalFamilies;
use quorate_policy::statement::{PolicyConsent, SignedStatement, Statement, StatementHeader};
use quorate_policy::transaction::WalletKeys;
use quorate_policy::transaction_hash::transaction_hash;

use super::samples::{Sample, samples};

/// 2026-12-01T00:00:00Z.
pub(crate) const NOW: u64 = 1_796_083_200_000;
pub(crate) const HOUR: u64 = 3_600_000;

/// The key of the only person, who governs and initiates.
fn alice() -> SigningKey {
    SigningKey::from_bytes(&[1; 32])
}

/// Returns a policy without wallets or rules.
pub(crate) fn header() -> String {
    let key = hex::encode(alice().verifying_key());
    format!(
        r#"schema = 1
policy_id = "treasury"
version = 1
cluster_id = "c-01"
not_before = "2026-11-01T00:00:00Z"
[governance]
tighten = {{ quorum = [{{ group = "security", min = 1 }}] }}
loosen = {{ quorum = [{{ group = "security", min = 1 }}], delay = "48h" }}
freeze = {{ any_of = ["security"] }}
unfreeze = {{ quorum = [{{ group = "security", min = 1 }}], delay = "4h" }}
[[person]]
id = "alice"
groups = ["security"]
credential = [{{ id = "laptop", kind = "ed25519", key = "{key}" }}]
"#
    )
}

/// Returns a policy with the sample's wallet on `chain`, and one rule with this match and limit.
fn policy(sample: &Sample, chain: &str, to: &str, max: Amount) -> String {
    let (header, key_id) = (header(), "11".repeat(32));
    let path: String = sample.path.iter().map(|step| format!("/{step}")).collect();
    let (recipient, max_fee) = (sample.to, Amount::MAX);
    format!(
        r#"{header}[[wallet]]
id = "hot"
key_id = "{key_id}"
path = "m{path}"
chain = "{chain}"
kinds = ["transfer"]
max_fee = "{max_fee}"
[[address]]
label = "supplier"
chain = "{chain}"
to = "{recipient}"
assets = ["native"]
added = "2026-11-01T00:00:00Z"
usable_after = "2026-11-02T00:00:00Z"
[[rule]]
id = "pay"
effect = "allow"
match = {{ wallet = "hot", to = "{to}" }}
limits = [{{ scope = "wallet", window = "24h", asset = "native", max = "{max}" }}]
"#
    )
}

pub(crate) fn installed(text: String) -> Installed {
    install_next(None, text).unwrap()
}

/// Installs the first version, or the successor of `current`.
#[expect(clippy::unwrap_in_result, reason = "the result is that of the installation alone")]
pub(crate) fn install_next(
    current: Option<&Installed>,
    text: String,
) -> Result<Installed, GovernanceError> {
    let governor = Governor {
        person: PersonId::parse("alice").unwrap(),
        credential: CredentialId::parse("laptop").unwrap(),
        key: CredentialKey::Ed25519(alice().verifying_key().to_bytes()),
    };
    let cluster = ClusterFile {
        cluster_id: ClusterId::parse("c-01").unwrap(),
        threshold: 2,
        minority_threshold: false,
        coordinator: CoordinatorEntry {
            addr: "127.0.0.1:7443".to_owned(),
            server_name: "coordinator.c-01".to_owned(),
            pins: vec![[0; 32]],
        },
        nodes: Vec::new(),
        genesis: GenesisEntry { min: 1, governors: vec![governor] },
    };
    let consent = Statement::Policy(PolicyConsent {
        common: StatementHeader {
            cluster: "c-01".to_owned(),
            person: "alice".to_owned(),
            credential: "laptop".to_owned(),
            nonce: [7; 16],
            issued_ms: NOW - HOUR,
            expires_ms: NOW,
        },
        policy_id: "treasury".to_owned(),
        version: current.map_or(1, |current| current.document().version() + 1),
        policy: *PolicyHash::of(text.as_bytes()).as_bytes(),
    });
    let signatures = vec![SignedStatement::sign(&consent, &alice()).unwrap()];
    let signed = SignedDocument { document: text.into_bytes(), signatures };
    install(current, &cluster, &signed, NOW - HOUR)
}

fn verdict(sample: &Sample, to: &str, max: Amount) -> Verdict {
    let chain = sample.chain.to_string();
    let policy = installed(policy(sample, &chain, to, max));
    decide(&policy, &sample.signer, ("hot", &chain), &sample.raw, NOW)
}

/// Evaluates a request that is made at `now_ms` and lasts three days.
pub(crate) fn decide(
    policy: &Installed,
    keys: &dyn WalletKeys,
    (wallet, chain): (&str, &str),
    raw: &[u8],
    now_ms: u64,
) -> Verdict {
    let intent = Intent {
        cluster_id: "c-01".to_owned(),
        key_id: [0x11; 32],
        wallet: wallet.to_owned(),
        chain: chain.to_owned(),
        raw_tx: raw.to_vec(),
        initiator: "alice".to_owned(),
        idempotency_key: "invoice 7".to_owned(),
        created_ms: now_ms,
        expires_ms: now_ms + 72 * HOUR,
        note: String::new(),
    };
    let intent = SignedIntent::sign(intent, &alice()).unwrap();
    let ledger = Ledger::new();
    let facts = Facts {
        now_ms,
        first_seen_ms: None,
        frozen: false,
        ledger: &ledger.view(intent.digest()),
        share_of_limit: Fraction::WHOLE,
    };
    evaluate(policy, keys, &intent, &[], &facts)
}

pub(crate) fn denial(verdict: Verdict) -> Vec<Code> {
    match verdict {
        Verdict::Denied(denied) => denied.reasons.iter().map(|reason| reason.code).collect(),
        other => panic!("expected a denial, found {other:?}"),
    }
}

/// Returns the sample's amount plus its highest fee.
fn total(sample: &Sample) -> Amount {
    sample.amount.saturating_add(sample.decode(&sample.raw).fee_max)
}

#[test]
fn every_family_pays_end_to_end() {
    for sample in samples() {
        let approved = match verdict(sample, "allowlist", total(sample)) {
            Verdict::Approved(approved) => approved,
            other => panic!("{}: {other:?}", sample.chain),
        };
        let debit = &approved.debits()[0];
        assert_eq!((debit.destination, debit.amount), (Some(sample.to), sample.amount));
        let signatures = sample.signer.sign_all(approved.tasks());
        for (task, signature) in approved.tasks().iter().zip(&signatures) {
            assert!(task.is_signed_by(&sample.signer, signature), "{}", sample.chain);
        }
        let signed = approved.assemble(&sample.signer, &signatures).unwrap();
        // Encodings differ, but each holds the first half of the signature as it is.
        assert!(signed.windows(16).any(|part| part == &signatures[0][8..24]), "{}", sample.chain);
        assert!(transaction_hash(sample.chain, &signed).is_some());
    }
}

#[test]
fn limits_and_destinations_bind_every_family() {
    for sample in samples() {
        assert_eq!(denial(verdict(sample, "allowlist", sample.amount)), [Code::Limit]);
        let other = sample.decode(&sample.raw).transfers[0].from.to_string();
        assert_eq!(denial(verdict(sample, &other, total(sample))), [Code::NoRule]);
    }
}

#[cfg(not(feature = "testchain"))]
#[test]
fn a_policy_that_names_an_absent_family_is_refused_with_its_feature() {
    let text = policy(&samples()[0], "testchain:local", "any", Amount::MAX);
    let error = quorate_policy::document::Document::parse(text.as_bytes()).unwrap_err().to_string();
    assert!(error.contains("the cargo feature `quorate-policy/testchain`"), "{error}");
}

#[test]
fn documents_need_only_optional_families_and_the_build_reports_them() {
    let reported = OptionalFamilies::of_build();
    for sample in samples() {
        let prefix = implementation(sample.chain.family()).info().prefix;
        let is_optional = !["bitcoin", "ethereum", "solana"].contains(&prefix);
        assert_eq!(reported.contains(prefix), is_optional);

        let text = policy(sample, &sample.chain.to_string(), "allowlist", Amount::MAX);
        let needed = OptionalFamilies::of_policy(installed(text).document());
        assert_eq!(needed.contains(prefix), is_optional);

        let deny = format!(
            r#"restriction = 1
policy_id = "treasury"
cluster_id = "c-01"
issued = "2026-12-01T00:00:00Z"
deny = {{ to = ["{}"] }}
"#,
            sample.to
        );
        let needed =
            OptionalFamilies::of_restriction(&Restriction::parse(deny.as_bytes()).unwrap());
        assert_eq!(needed.contains(prefix), is_optional);
    }
}
