//! The binary and signed seeds of `api_input`, `cli_files` and `service_replies`. Their other seeds
//! are edited as text.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use ed25519_dalek::SigningKey;
use prost::Message as _;
use quorate_client::connect::ClusterState;
use quorate_core::party::wallet::GuardianKey;
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::{
    governance::SignedDocument, records::GovernanceRecord, statement::SignedStatement,
};
use quorate_proto::v1;

use crate::{Seeds, named};

pub fn api_input() -> Seeds {
    let lines = [1, 2].map(|seed| {
        let guardian = GuardianKey::from_seed([seed; 32].into()).guardian();
        format!("{},{}\n", guardian.did(), BASE64_URL_SAFE_NO_PAD.encode(guardian.encode()))
    });
    named([("guardians", format!("22\n{}", lines.concat()).into())])
}

pub fn cli_files() -> Seeds {
    let document = include_bytes!("../../seeds/tables-policy.toml");
    let signed = SignedDocument::decode(include_bytes!("../../corpus/statement/document-signed"));
    let mut signed = signed.expect("a signed document");
    signed.document = document.to_vec();
    let freeze = SignedStatement::decode(include_bytes!("../../corpus/statement/freeze-signed"));
    let mut export = v1::Records::default();
    let records = [
        GovernanceRecord::Policy(signed),
        GovernanceRecord::Action(vec![freeze.expect("a freeze")]),
    ];
    export.records.extend(records.iter().map(v1::Record::from));
    let mut state = ClusterState::default();
    state.cluster =
        Some(v1::ClusterInfo { cluster_id: "c-39316bad40".into(), ..Default::default() });
    named([
        ("state", [&b"0quorate/v1 cluster state\n"[..], &state.encode_to_vec()].concat()),
        ("state-policy", [&b"0"[..], document].concat()),
        ("state-records", [&b"0"[..], &export.encode_to_vec()].concat()),
        ("nonce-raw", [&b"1\x01\0\0\0\x01\0\0\0"[..], &[7; 72]].concat()),
    ])
}

pub fn service_replies() -> Seeds {
    let group = v1::GroupNeed { min: 2, candidates: vec!["bob".into()], ..Default::default() };
    let request = v1::RequestStatus {
        request_id: vec![1; 32].into(),
        state: v1::RequestState::Announced.into(),
        reasons: vec![v1::Reason { code: "delay".into(), ..Default::default() }],
        needs: Some(v1::Needs {
            groups: vec![group],
            not_before_ms: u64::MAX,
            ..Default::default()
        }),
        failure: Some(v1::Failure::new(v1::FailureCode::Denied, "denied")),
        replaces: vec![2; 32].into(),
        ..Default::default()
    };
    let intent = Intent {
        cluster_id: "c-01".into(),
        key_id: [1; 32],
        wallet: "hot".into(),
        chain: "ethereum:1".into(),
        raw_tx: include_bytes!("../../corpus/transfer/token").into(),
        initiator: "backend".into(),
        idempotency_key: "key".into(),
        created_ms: 1,
        expires_ms: 2,
        note: String::new(),
    };
    let signed = SignedIntent::sign(intent, &SigningKey::from_bytes(&[2; 32])).expect("an intent");
    let transfer = |state: &str| {
        let attempt = v1::TransferAttempt {
            request_id: vec![3; 32].into(),
            state: v1::RequestState::Failed.into(),
            ..Default::default()
        };
        let status = v1::TransferStatus {
            signed_intent: signed.encode().into(),
            state: state.into(),
            vouched_by: "observers".into(),
            attempts: vec![attempt],
            ..Default::default()
        };
        [&b"1"[..], &status.encode_to_vec()].concat()
    };
    named([
        ("request", [&b"0"[..], &request.encode_to_vec()].concat()),
        ("transfer-failed", transfer("failed")),
        ("transfer-void", transfer("void")),
    ])
}
