//! People and machines whose keys follow from their names.

use ed25519_dalek::SigningKey;
use quorate_policy::{
    cluster::Governor,
    credential::CredentialKey,
    document::PolicyHash,
    governance::SignedDocument,
    id::{CredentialId, PersonId},
    intent::{Intent, SignedIntent},
    statement::{PolicyConsent, SignedStatement, Statement, StatementHeader},
};
use quorate_proto::v1;

use crate::cluster::{CLUSTER, now_ms};

/// Every person's credential.
const CREDENTIAL: &str = "laptop";

/// Returns the key of a person or a machine.
pub fn person_key(name: &str) -> SigningKey {
    let mut seed = [b'.'; 32];
    seed[..name.len()].copy_from_slice(name.as_bytes());
    SigningKey::from_bytes(&seed)
}

fn public_key(name: &str) -> [u8; 32] {
    person_key(name).verifying_key().to_bytes()
}

pub(crate) fn governor(name: &str) -> Governor {
    Governor {
        person: PersonId::parse(name).expect("a valid name"),
        credential: CredentialId::parse(CREDENTIAL).expect("a valid name"),
        key: CredentialKey::Ed25519(public_key(name)),
    }
}

/// Returns a policy's tables for these people, each given by name and group.
pub fn person_tables(people: &[(&str, &str)]) -> String {
    let table = |(name, group): &(&str, &str)| {
        let key = hex::encode(public_key(name));
        format!(
            "[[person]]\nid = \"{name}\"\ngroups = [\"{group}\"]\n\
             [[person.credential]]\nid = \"{CREDENTIAL}\"\nkind = \"ed25519\"\nkey = \"{key}\"\n"
        )
    };
    people.iter().map(table).collect()
}

/// Returns a policy's table for a machine without groups.
pub fn machine_table(name: &str) -> String {
    let key = hex::encode(public_key(name));
    format!("[[machine]]\nid = \"{name}\"\ngroups = []\nkey = \"{key}\"\n")
}

/// Returns a fresh statement header for [`CLUSTER`], valid for ten minutes. A name with a colon is
/// a machine's.
pub fn common(name: &str) -> StatementHeader {
    let mut nonce = [0; 16];
    getrandom::fill(&mut nonce).expect("random bytes");
    // Statements carry whole seconds.
    let issued_ms = now_ms() / 1_000 * 1_000;
    StatementHeader {
        cluster: CLUSTER.into(),
        person: name.into(),
        credential: if name.contains(':') { "key" } else { CREDENTIAL }.into(),
        nonce,
        issued_ms,
        expires_ms: issued_ms + 600_000,
    }
}

/// Signs an intent as the initiator that it names.
pub fn sign_intent(intent: Intent) -> SignedIntent {
    let key = person_key(&intent.initiator);
    SignedIntent::sign(intent, &key).expect("a valid intent")
}

/// Signs a statement as the person that it names.
pub fn sign_statement(statement: &Statement) -> SignedStatement {
    let key = person_key(&statement.common().person);
    SignedStatement::sign(statement, &key).expect("a valid statement")
}

/// Returns a policy with one consent for each header, signed by the person that it names.
pub fn signed_document(
    text: &str,
    policy_id: &str,
    version: u64,
    headers: impl IntoIterator<Item = StatementHeader>,
) -> SignedDocument {
    let policy = *PolicyHash::of(text.as_bytes()).as_bytes();
    let sign = |common| {
        let consent = PolicyConsent { common, policy_id: policy_id.to_owned(), version, policy };
        sign_statement(&Statement::Policy(consent))
    };
    SignedDocument { document: text.into(), signatures: headers.into_iter().map(sign).collect() }
}

/// Like [`signed_document`], as the call that installs the policy.
pub fn signed_policy(
    text: &str,
    policy_id: &str,
    version: u64,
    headers: impl IntoIterator<Item = StatementHeader>,
) -> v1::InstallPolicy {
    let signed = signed_document(text, policy_id, version, headers);
    v1::InstallPolicy {
        document: signed.document.into(),
        signatures: signed.signatures.iter().map(|consent| consent.encode().into()).collect(),
    }
}
