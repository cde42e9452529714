//! The policy, requests and faults that the tests with scripted and with real nodes share.
#![expect(clippy::expect_used, clippy::arithmetic_side_effects, reason = "tests")]

use std::path::Path;

use quorate_cluster_testkit::certificates::CertificateFolder;
use quorate_cluster_testkit::cluster::{CLUSTER, now_ms};
use quorate_cluster_testkit::people::{machine_table, person_tables, sign_intent};
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
    intent::Intent,
    payload::TransferIntent,
    solana::{Version, build},
};
use quorate_proto::v1;
use quorate_tls::{config::Files, identity::Role};

const PAYEE: Address = Address::from_bytes([9; 32]);

/// Returns the first policy up to the end of its wallet `hot`. `top` has more top-level keys and
/// tables. A change needs all `people` of the group `security`, and takes effect at once.
pub(crate) fn policy_head(
    top: &str,
    people: &[(&str, &str)],
    key_id: &[u8],
    chain: &str,
) -> String {
    let min = people.iter().filter(|(_, group)| *group == "security").count();
    format!(
        r#"schema = 5
policy_id = "main"
version = 1
cluster_id = "{CLUSTER}"
not_before = "2020-01-01T00:00:00Z"
{top}[governance]
tighten = {{ quorum = [{{ group = "security", min = {min} }}] }}
loosen = {{ quorum = [{{ group = "security", min = {min} }}], delay = "0s" }}
freeze = {{ any_of = ["security"] }}
unfreeze = {{ quorum = [{{ group = "security", min = {min} }}], delay = "0s" }}
{people}{machine}[[wallet]]
id = "hot"
key_id = "{key_id}"
chain = "{chain}"
kinds = ["transfer"]
max_fee = "100000"
"#,
        people = person_tables(people),
        machine = machine_table("svc:payout"),
        key_id = hex::encode(key_id),
    )
}

/// Returns an intent of the wallet `hot`; `number` selects its idempotency key.
pub(crate) fn intent(key_id: [u8; 32], chain: &str, raw_tx: Vec<u8>, number: u8) -> Intent {
    Intent {
        cluster_id: CLUSTER.into(),
        key_id,
        wallet: "hot".into(),
        chain: chain.into(),
        raw_tx,
        initiator: "svc:payout".into(),
        idempotency_key: format!("pay-{number}"),
        created_ms: now_ms(),
        expires_ms: now_ms() + 600_000,
        note: String::new(),
    }
}

/// Builds a Solana transaction; `number` makes it different from others.
pub(crate) fn solana_transfer(from: [u8; 32], number: u8, lamports: u64) -> Vec<u8> {
    build::transfer(Address::from_bytes(from), PAYEE, lamports, [number; 32], Version::V0)
        .expect("builds")
}

/// Encodes a transfer, for which a relayer builds the transactions.
pub(crate) fn relayed_transfer(lamports: u64) -> Vec<u8> {
    let transfer = TransferIntent {
        asset: Asset::Native,
        amount: Amount::from_u64(lamports),
        stated_amount: String::new(),
        recipient: PAYEE,
        memo: String::new(),
        fee_cap: None,
        authorization: Vec::new(),
    };
    transfer.encode()
}

pub(crate) fn submission(intent: Intent) -> v1::SubmitRequest {
    v1::SubmitRequest { signed_intent: sign_intent(intent).encode().into() }
}

/// Deletes the store of the stopped coordinator in a folder, as after a disk failure.
pub(crate) fn delete_store(folder: &Path) {
    for suffix in ["", "-wal", "-shm"] {
        let path = folder.join(format!("coordinator.db{suffix}"));
        assert!(!path.exists() || std::fs::remove_file(&path).is_ok());
    }
}

/// Returns the certificate of a role. A client's is issued to the usual initiator.
pub(crate) fn certificate_of(certificates: &CertificateFolder, role: Role) -> Files {
    match role {
        Role::Client => certificates.of_holder("svc:payout"),
        _ => certificates.of_role(role),
    }
}
