//! Passkey assertions and their signature counters.

use prost::bytes::Bytes;
use quorate_cluster_testkit::cluster::now_ms;
use quorate_cluster_testkit::people::{common, person_key};
use quorate_policy::{
    approval::{Approval, Decision},
    credential::CredentialKey,
    document::PolicyHash,
    passkey::SoftwareAuthenticator,
    statement::{
        Freeze, PolicyConsent, SignedStatement, Statement, StatementHeader, Unfreeze, signed_hash,
    },
};
use quorate_proto::v1::{
    self, Failure, FailureCode, operator_client::OperatorClient, proposals_client::ProposalsClient,
};
use quorate_testkit::edit::EditText as _;
use quorate_tls::identity::Role;

use super::{
    cluster::{Cluster, Running, sign, start, start_again, submission},
    node::{Script, connect_all},
};

fn device(secret: u8, origin: &str) -> SoftwareAuthenticator {
    SoftwareAuthenticator::new(&[secret; 32], "example.org", origin).expect("valid")
}

fn phone() -> SoftwareAuthenticator {
    device(1, "https://example.org")
}

/// The usual policy and Heidi, who approves and governs with a passkey, and has a spare key.
fn policy(cluster: &Cluster) -> String {
    let key = hex::encode(person_key("heidi").verifying_key().to_bytes());
    let spare =
        format!("[[person.credential]]\nid = \"spare\"\nkind = \"ed25519\"\nkey = \"{key}\"\n");
    let pairs = CredentialKey::from(phone().passkey()).toml_pairs().join("\n");
    let heidi = "[[person]]\nid = \"heidi\"\ngroups = [\"treasury\", \"security\"]\n";
    format!("{}{heidi}[[person.credential]]\nid = \"laptop\"\n{pairs}\n{spare}", cluster.policy())
}

fn touch(device: &SoftwareAuthenticator, statement: &Statement, count: u32) -> Bytes {
    let body = statement.render();
    let answer = device.assert(&signed_hash(&body), count).expect("answers");
    SignedStatement::with_assertion(body, &answer).expect("a statement").encode().into()
}

fn consent(text: &str, version: u64, common: StatementHeader) -> Statement {
    Statement::Policy(PolicyConsent {
        common,
        policy_id: "main".to_owned(),
        version,
        policy: *PolicyHash::of(text.as_bytes()).as_bytes(),
    })
}

fn outcome<T>(answer: Result<T, tonic::Status>) -> Result<(), Failure> {
    answer.map(drop).map_err(|status| Failure::from(&status))
}

async fn install(
    cluster: &Cluster,
    running: &Running,
    text: &str,
    signatures: Vec<Bytes>,
) -> Result<(), Failure> {
    let mut operator = OperatorClient::new(cluster.channel(Role::Operator, running).await);
    outcome(
        operator
            .install_policy(v1::InstallPolicy { document: text.to_owned().into(), signatures })
            .await,
    )
}

#[track_caller]
fn refused(outcome: Result<(), Failure>, code: FailureCode, words: &str) {
    let failure = outcome.expect_err("refused");
    assert!(failure.code() == code && failure.message.contains(words), "{failure:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a95_a_stale_counter_permits_nothing_but_can_still_stop_payments() {
    let (cluster, running) = start("");
    let (text, phone) = (policy(&cluster), phone());
    let hash = PolicyHash::of(text.as_bytes());
    install(&cluster, &running, &text, vec![sign(&consent(&text, 1, common("erin")))])
        .await
        .expect("installed");
    let vote = async |running: &Running, number, decision, count| {
        let mut client = cluster.client(running).await;
        let intent = cluster.intent(number, 2_000_000);
        let status = client.submit(submission(intent.clone())).await.expect("waits").into_inner();
        let vote = Approval::new(
            common("heidi"),
            &intent,
            *hash.as_bytes(),
            decision,
            status.intent_lines,
        );
        let signed_statement = touch(&phone, &Statement::Approval(vote), count);
        outcome(
            client
                .approve(v1::ApproveRequest { request_id: status.request_id, signed_statement })
                .await,
        )
    };
    let behind = |outcome| {
        refused(outcome, FailureCode::Replayed, "laptop of heidi: the sign counter");
    };
    vote(&running, 1, Decision::Approve, 7).await.expect("counts");
    running.stop().await;
    let running = start_again(&cluster);
    behind(vote(&running, 2, Decision::Approve, 6).await);
    vote(&running, 3, Decision::Reject, 6).await.expect("a no always counts");

    // A consent may have a lower counter, or the owner of a cloned passkey could not replace it. A
    // forged one changes nothing.
    let next = text.edit("version = 1", &format!("version = 2\nprev_hash = \"{hash}\""));
    let fresh = || StatementHeader { issued_ms: now_ms(), ..common("heidi") };
    let late = consent(&next, 2, fresh());
    let forged = touch(&device(2, "https://example.org"), &late, u32::MAX);
    let alone = install(&cluster, &running, &next, vec![forged.clone()]).await;
    assert!(alone.is_err());
    vote(&running, 4, Decision::Approve, 8).await.expect("counts");
    let signatures = vec![touch(&phone, &late, 5), forged];
    let stored = install(&cluster, &running, &next, signatures.clone()).await;
    refused(stored, FailureCode::Unavailable, "the tightening is stored");
    cluster.certify(&running, v1::InstallPolicy { document: next.into(), signatures }).await;

    let _nodes = connect_all(&cluster, &running, [Script::Honest; 3]).await;
    let mut client = cluster.client(&running).await;
    let order = |device: &SoftwareAuthenticator, statement: &Statement, count| v1::OrderRequest {
        statements: vec![touch(device, statement, count)],
    };
    let stop = Statement::Freeze(Freeze { common: fresh() });
    let cloned_page = order(&device(1, "https://clone.example.org"), &stop, 8);
    refused(
        outcome(client.freeze(cloned_page).await),
        FailureCode::NotAuthorised,
        "(client_data_json): the assertion's origin is not listed",
    );
    let frozen =
        client.freeze(order(&phone, &stop, 1)).await.expect("a freeze always counts").into_inner();
    while now_ms() <= frozen.since_ms {
        tokio::task::yield_now().await;
    }
    let resume = Statement::Unfreeze(Unfreeze { common: fresh() });
    let mut both = order(&phone, &resume, 7);
    let alone = outcome(client.unfreeze(both.clone()).await);
    refused(alone, FailureCode::NotYet, "1 signature that is not a passkey's (erin, heidi)");

    let common = StatementHeader { issued_ms: now_ms(), ..common("erin") };
    both.statements.push(sign(&Statement::Unfreeze(Unfreeze { common })));
    assert!(!client.unfreeze(both).await.expect("resumes").into_inner().frozen);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_loosening_that_passkeys_have_signed_waits_for_a_key() {
    let (cluster, running) = start("");
    let first = policy(&cluster);
    let hash = cluster.install(&running, first.clone(), 1).await;
    let head = format!("version = 2\nprev_hash = \"{hash}\"");
    let looser = first.edit("version = 1", &head).edit("\"20000000\"", "\"30000000\"");

    let mut service = ProposalsClient::new(cluster.channel(Role::Client, &running).await);
    let signatures = vec![touch(&phone(), &consent(&looser, 2, common("heidi")), 1)];
    let opened =
        service.open_proposal(v1::InstallPolicy { document: looser.clone().into(), signatures });
    let change = opened.await.expect("opened").into_inner().change.expect("a change");
    assert_eq!(change.missing, ["1 signature that is not a passkey's (erin, heidi)"]);
    assert_eq!(change.candidates, ["erin", "heidi"]);

    let statement = sign(&consent(&looser, 2, common("erin")));
    let signed = service.sign_proposal(v1::ProposalStatement { statement }).await;
    assert!(signed.expect("installed").into_inner().change.expect("a change").effective_ms > 0);
}
