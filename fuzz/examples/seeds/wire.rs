//! Seeds of the `wire` target.

use prost::Message as _;
use quorate_proto::link::FirstSeenAcknowledgement;
use quorate_proto::v1::{self, coordinator_frame, node_frame};

use crate::{Seeds, named};

pub fn seeds() -> Seeds {
    let id = |byte: u8| vec![byte; 32].into();
    let node = |body| {
        v1::NodeFrame { version: 1, call_id: 7, body: Some(body), ..Default::default() }
            .encode_to_vec()
    };
    let coordinator = |body| {
        v1::CoordinatorFrame { version: 1, call_id: 7, body: Some(body), ..Default::default() }
            .encode_to_vec()
    };
    let failure = v1::Failure {
        code: v1::FailureCode::Limit.into(),
        message: "no room".to_owned(),
        hint: "wait".to_owned(),
        reasons: vec!["one".to_owned(), "two".to_owned()],
        culprits: vec![1, 3],
        ..Default::default()
    };
    let tunnel = v1::Tunnel {
        from: id(1),
        to: id(2),
        connection: vec![3; 16].into(),
        seq: 4,
        data: vec![5; 40].into(),
        reset: false,
    };
    let key = v1::KeyState {
        key_id: id(1),
        name: "hot".to_owned(),
        scheme: "ed25519".to_owned(),
        state: "active".to_owned(),
        threshold: 2,
        ..Default::default()
    };
    let status = v1::NodeStatus {
        index: 1,
        clock_ms: 2,
        keys: vec![key],
        software: "quorate".to_owned(),
        ..Default::default()
    };
    let request = v1::RequestStatus {
        request_id: id(1),
        state: v1::RequestState::Released.into(),
        wallet: "hot".to_owned(),
        signature: vec![2; 64].into(),
        failure: Some(failure.clone()),
        intent_lines: vec!["send 1".to_owned()],
        signers: vec![1, 2],
        ..Default::default()
    };
    let receipt = FirstSeenAcknowledgement {
        intent: [1; 32],
        node_id: [2; 32],
        first_seen_ms: 3,
        signature: [4; 64],
    };
    named([
        (
            "node-hello",
            node(node_frame::Body::Hello(v1::Hello {
                cluster_id: "c".to_owned(),
                node_id: id(1),
                index: 1,
                boot_id: vec![2; 16].into(),
                software: "quorate".to_owned(),
                ..Default::default()
            })),
        ),
        (
            "node-proof",
            node(node_frame::Body::HelloProof(v1::HelloProof { signature: vec![1; 64].into() })),
        ),
        ("node-tunnel", node(node_frame::Body::Tunnel(tunnel.clone()))),
        (
            "node-receipt",
            node(node_frame::Body::Receipt(v1::Receipt {
                signed_receipt: receipt.encode().into(),
                ..Default::default()
            })),
        ),
        (
            "node-commitments",
            node(node_frame::Body::Commitments(v1::Commitments {
                key_id: id(1),
                epoch: 0,
                boot_id: vec![2; 16].into(),
                envelopes: vec![vec![3; 20].into()],
                ..Default::default()
            })),
        ),
        (
            "node-share",
            node(node_frame::Body::Share(v1::Share {
                envelope: vec![1; 20].into(),
                next_commitments: vec![vec![2; 20].into()],
            })),
        ),
        (
            "node-progress",
            node(node_frame::Body::DkgProgress(v1::DkgProgress {
                request_id: id(1),
                stage: "active".to_owned(),
                key_id: id(2),
                ..Default::default()
            })),
        ),
        ("node-status", node(node_frame::Body::Status(status))),
        ("node-failure", node(node_frame::Body::Failure(failure.clone()))),
        (
            "coordinator-challenge",
            coordinator(coordinator_frame::Body::Challenge(v1::Challenge {
                nonce: id(1),
                ..Default::default()
            })),
        ),
        ("coordinator-tunnel", coordinator(coordinator_frame::Body::Tunnel(tunnel))),
        (
            "coordinator-announce",
            coordinator(coordinator_frame::Body::Announce(v1::Announce {
                signed_intent: vec![1; 30].into(),
                ..Default::default()
            })),
        ),
        (
            "coordinator-prepare",
            coordinator(coordinator_frame::Body::Prepare(v1::Prepare {
                key_id: id(1),
                epoch: 0,
                count: 8,
                ..Default::default()
            })),
        ),
        (
            "coordinator-sign",
            coordinator(coordinator_frame::Body::Sign(v1::Sign {
                signed_intent: vec![1; 9].into(),
                approvals: vec![vec![2; 9].into()],
                receipts: vec![receipt.encode().into()],
                epoch: 0,
                attempt: 1,
                commitments: vec![vec![3; 9].into()],
                task: 0,
                ..Default::default()
            })),
        ),
        (
            "coordinator-start-dkg",
            coordinator(coordinator_frame::Body::StartDkg(v1::StartDkg {
                name: "hot".to_owned(),
                scheme: "bip340".to_owned(),
                threshold: 2,
                request_id: id(1),
                attempt: 0,
                deadline_ms: 9,
                nodes: vec![1, 2],
                import: None,
            })),
        ),
        (
            "coordinator-policy",
            coordinator(coordinator_frame::Body::InstallPolicy(v1::InstallPolicy {
                document: vec![b'x'; 9].into(),
                signatures: vec![vec![1; 9].into()],
            })),
        ),
        (
            "coordinator-withdraw",
            coordinator(coordinator_frame::Body::Withdraw(v1::Withdraw {
                intent_digest: id(1),
                reason: "late".to_owned(),
            })),
        ),
        ("failure", failure.encode_to_vec()),
        ("receipt", receipt.encode()),
        (
            "request-list",
            v1::RequestList { requests: vec![request], ..Default::default() }.encode_to_vec(),
        ),
        (
            "approve",
            v1::ApproveRequest { request_id: id(1), signed_statement: vec![2; 9].into() }
                .encode_to_vec(),
        ),
    ])
}
