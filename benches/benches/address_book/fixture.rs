//! A policy with an address list, and signed additions of Solana recipients of a coin and a token.
//! That is the most expensive kind of entry, because it also covers six token accounts.

use ed25519_dalek::SigningKey;
use quorate_policy::chain::{Address, Asset, Chain};
use quorate_policy::cluster::{ClusterFile, GenesisEntry, Governor};
use quorate_policy::credential::CredentialKey;
use quorate_policy::document::PolicyHash;
use quorate_policy::document::address_book::entry::{AddressListEntry, Recipient};
use quorate_policy::governance::SignedDocument;
use quorate_policy::records::addresses::AddressRecord;
use quorate_policy::records::{GovernanceRecord, Moment, RecordSet};
use quorate_policy::statement::{PolicyConsent, SignedStatement, Statement, StatementHeader};

const GOVERNORS: [(&str, u8); 2] = [("erin", 11), ("frank", 12)];
pub(crate) const MINT: [u8; 32] = [9; 32];

pub(crate) fn key(seed: u8) -> SigningKey {
    SigningKey::from_bytes(&[seed; 32])
}

pub(crate) fn genesis() -> GenesisEntry {
    let governor = |(name, seed): (&str, u8)| Governor {
        person: name.parse().expect("a name"),
        credential: "key".parse().expect("a name"),
        key: CredentialKey::Ed25519(key(seed).verifying_key().to_bytes()),
    };
    GenesisEntry { min: 2, governors: GOVERNORS.map(governor).into() }
}

pub(crate) fn recipient(number: u32) -> Address {
    let mut bytes = [0xee; 32];
    bytes[..4].copy_from_slice(&number.to_le_bytes());
    Address::from_bytes(bytes)
}

fn policy() -> String {
    let person = |(name, seed): (&str, u8)| {
        let key = hex::encode(key(seed).verifying_key());
        format!(
            "[[person]]\nid = \"{name}\"\ngroups = [\"desk\"]\ncredential = [{{ id = \"key\", kind = \"ed25519\", key = \"{key}\" }}]\n"
        )
    };
    let (people, token) = (GOVERNORS.map(person).concat(), Asset::SplMint(MINT));
    let (quorum, key_id) =
        ("{ quorum = [{ group = \"desk\", min = 2 }], delay = \"1h\" }", "11".repeat(32));
    format!(
        r#"schema = 1
policy_id = "p"
version = 1
cluster_id = "bench"
not_before = "2026-11-01T00:00:00Z"
governance = {{ tighten = {quorum}, loosen = {quorum}, freeze = {{ any_of = ["desk"] }}, unfreeze = {quorum} }}
{people}[[wallet]]
id = "hot"
key_id = "{key_id}"
chain = "solana:mainnet"
kinds = ["transfer", "spl_transfer"]
max_fee = "100000"
[[address_list]]
id = "customers"
chains = "solana:mainnet"
assets = ["native", "{token}"]
add = {{ group = "desk", min = 2 }}
delay = "0s"
[[rule]]
id = "pay"
effect = "allow"
match = {{ to = {{ list = "customers" }} }}
"#
    )
}

fn signed(document: Vec<u8>, version: u64, now_ms: u64) -> GovernanceRecord {
    let policy = *PolicyHash::of(&document).as_bytes();
    let sign = |(name, seed): (&str, u8)| {
        let common = StatementHeader {
            cluster: "bench".to_owned(),
            person: name.to_owned(),
            credential: "key".to_owned(),
            nonce: [1; 16],
            issued_ms: now_ms,
            expires_ms: now_ms.saturating_add(3_600_000),
        };
        let consent = PolicyConsent { common, policy_id: "p".to_owned(), version, policy };
        SignedStatement::sign(&Statement::Policy(consent), &key(seed)).expect("a consent")
    };
    GovernanceRecord::Policy(SignedDocument { document, signatures: GOVERNORS.map(sign).into() })
}

/// Returns the policy, then the additions of this many entries.
pub(crate) fn records(cluster: &ClusterFile, entries: u32, now_ms: u64) -> Vec<GovernanceRecord> {
    let (now, policy) = (Moment::of_wall(now_ms), signed(policy().into_bytes(), 1, now_ms));
    let book = RecordSet::new(cluster.clone()).with(policy.clone(), now).expect("a policy");
    let entry = |number| {
        let to = Recipient::new(Chain::SolanaMainnet, recipient(number), None).expect("valid");
        let assets = [Asset::Native, Asset::SplMint(MINT)].into();
        AddressListEntry::new(to, assets, &format!("Customer {number}")).expect("valid")
    };
    let list = "customers".parse().expect("a name");
    let additions = book.draft_additions(&list, (0..entries).map(entry).collect(), &now);
    let additions = additions.expect("additions").into_iter().map(AddressRecord::Addition);
    [policy].into_iter().chain(additions.map(|it| signed(it.render(), 0, now_ms))).collect()
}
