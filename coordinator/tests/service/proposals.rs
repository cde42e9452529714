//! Signature collection over gRPC, and the list of waiting changes.

use std::time::Duration;

use coordinator::store::proposals::{PER_AUTHOR, Proposal, Step};
use prost::bytes::Bytes;
use quorate_cluster_testkit::people::{common, person_key};
use quorate_policy::{
    approval::Decision,
    chain::{Address, Asset, Chain},
    document::{
        Document, PolicyHash,
        address_book::{
            entry::{AddressListEntry, Recipient},
            record::{Addition, Header},
        },
        address_list::ListId,
    },
    records::{RecordId, addresses::AddressRecord},
    statement::{NamedUnfreeze, PolicyConsent, SignedStatement, Statement, StatementHeader},
};
use quorate_proto::v1::{
    self, Failure, FailureCode, operator_client::OperatorClient, proposals_client::ProposalsClient,
};
use quorate_testkit::edit::EditText as _;
use quorate_testkit::postgres::database;
use quorate_tls::identity::Role;
use tonic::transport::Channel;

use super::{
    cluster::{
        Cluster, LOOKS, Running, cancellation, freeze, sign, start, start_again, submission, vote,
    },
    node::{Script, connect_all},
};

const HOUR_MS: u64 = 3_600_000;

/// The usual policy with Frank as a second governor, quorums of two, and an address list.
fn first_policy(cluster: &Cluster) -> String {
    let key = hex::encode(person_key("frank").verifying_key().to_bytes());
    let strict = cluster.policy().edit("min = 1", "min = 2");
    strict.edit_first("delay = \"0s\"", "delay = \"1h\"")
        + &format!(
            "[[person]]\nid = \"frank\"\ngroups = [\"security\", \"treasury\"]\n\
             [[person.credential]]\nid = \"laptop\"\nkind = \"ed25519\"\nkey = \"{key}\"\n\
             [[address_list]]\nid = \"payees\"\nchains = \"solana:devnet\"\nassets = \"native\"\n\
             add = {{ group = \"treasury\", min = 2 }}\ndelay = \"2h\"\n"
        )
}

fn id(text: &str) -> [u8; 32] {
    *PolicyHash::of(text.as_bytes()).as_bytes()
}

/// The second version, with another daily limit.
fn with_limit(first: &str, max: usize) -> String {
    let next = format!("version = 2\nprev_hash = \"{}\"", PolicyHash::of(first.as_bytes()));
    first.edit("version = 1", &next).replace("\"20000000\"", &format!("\"{max}\""))
}

fn addition(policy: &str, seed: u8, entries: u16) -> String {
    let document = Document::parse(policy.as_bytes()).expect("a policy");
    let entry = |number: u16| {
        let mut bytes = [seed; 32];
        bytes[..2].copy_from_slice(&number.to_be_bytes());
        let chain = Chain::parse("solana:devnet").expect("a chain");
        let recipient = Recipient::new(chain, Address::from_bytes(bytes), None).expect("valid");
        AddressListEntry::new(recipient, [Asset::Native].into(), &format!("payee {number}"))
            .expect("valid")
    };
    let list = ListId::parse("payees").expect("valid");
    let addition = Addition {
        header: Header::new(&document, list, common("alice").issued_ms),
        policy: PolicyHash::of(policy.as_bytes()),
        restores: [].into(),
        entries: (0..entries).map(entry).collect(),
    };
    String::from_utf8(addition.render()).expect("text")
}

fn consent_with(text: &str, common: StatementHeader) -> Statement {
    Statement::Policy(match AddressRecord::parse(text.as_bytes()) {
        Ok(record) => record.consent(common),
        Err(_) => PolicyConsent {
            common,
            policy_id: "main".to_owned(),
            version: Document::parse(text.as_bytes()).expect("a policy").version(),
            policy: id(text),
        },
    })
}

fn consent(text: &str, name: &str) -> Bytes {
    sign(&consent_with(text, common(name)))
}

type Outcome = Result<v1::WaitingItem, Failure>;

/// The service, called with a client's certificate.
struct Proposals(ProposalsClient<Channel>);

impl Proposals {
    async fn at(cluster: &Cluster, running: &Running) -> Self {
        Self(ProposalsClient::new(cluster.channel(Role::Client, running).await))
    }

    async fn open_with(&self, text: &str, signatures: Vec<Bytes>) -> Outcome {
        let request = v1::InstallPolicy { document: text.to_owned().into(), signatures };
        let answer = self.0.clone().open_proposal(request).await;
        Ok(answer.map_err(|status| Failure::from(&status))?.into_inner().change.expect("a change"))
    }

    async fn open(&self, text: &str, name: &str) -> Outcome {
        self.open_with(text, vec![consent(text, name)]).await
    }

    async fn sign(&self, statement: Bytes) -> Outcome {
        let answer = self.0.clone().sign_proposal(v1::ProposalStatement { statement }).await;
        Ok(answer.map_err(|status| Failure::from(&status))?.into_inner().change.expect("a change"))
    }

    async fn discard(&self, statement: Bytes) -> Result<(), Failure> {
        let answer = self.0.clone().discard_proposal(v1::ProposalStatement { statement }).await;
        answer.map(drop).map_err(|status| Failure::from(&status))
    }

    async fn get(&self, prefix: &str) -> Result<v1::ProposalDocument, Failure> {
        let query = v1::ProposalQuery { id_prefix: prefix.to_owned() };
        let answer = self.0.clone().get_proposal(query).await;
        answer.map(tonic::Response::into_inner).map_err(|status| Failure::from(&status))
    }

    async fn waiting(&self, signer: &str) -> v1::WaitingList {
        let query = v1::WaitingQuery { signer: signer.to_owned() };
        self.0.clone().list_waiting(query).await.expect("answers").into_inner()
    }
}

#[track_caller]
fn refused<T: std::fmt::Debug>(outcome: Result<T, Failure>, code: FailureCode, words: &str) {
    let failure = outcome.expect_err("refused");
    assert!(failure.code() == code && failure.message.contains(words), "{failure:?}");
}

/// Starts a coordinator and installs the first policy by a proposal.
async fn founded() -> (Cluster, Running, Proposals, String) {
    let (cluster, running) = start("");
    let (service, first) = (Proposals::at(&cluster, &running).await, first_policy(&cluster));
    refused(service.open(&first, "frank").await, FailureCode::NotAuthorised, "frank/laptop");
    let installed = service.open(&first, "erin").await.expect("the genesis governor signs");
    assert_eq!(
        (installed.summary.as_str(), installed.effective_ms > 0),
        ("the first policy", true)
    );
    (cluster, running, service, first)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signatures_survive_a_restart_and_the_last_one_installs() {
    let (cluster, running, service, first) = founded().await;
    let (looser, rival) = (with_limit(&first, 30_000_000), with_limit(&first, 40_000_000));
    let opened = service.open(&looser, "erin").await.expect("opened");
    assert_eq!(opened.missing, ["1 more of security (frank)"]);
    assert_eq!((opened.loosens, opened.delay_ms, opened.effective_ms), (true, HOUR_MS, 0));
    assert_eq!(service.open(&looser, "erin").await.expect("a retry").signed, ["erin"]);
    service.open(&rival, "frank").await.expect("opened");
    assert_eq!(service.waiting("frank").await.changes, [opened]);
    assert!(service.waiting("alice").await.changes.is_empty());

    running.stop().await;
    let running = start_again(&cluster);
    let service = Proposals::at(&cluster, &running).await;
    let prefix = hex::encode_upper(&id(&looser)[..8]);
    assert_eq!(service.get(&prefix).await.expect("found").document, looser);
    refused(service.get("abc").await, FailureCode::Malformed, "4 to 64");
    let installed = service.sign(consent(&looser, "frank")).await.expect("installed");

    // The rival can never be installed now, so it is neither listed nor signed.
    let waiting = service.waiting("").await.changes;
    let [pending] = waiting.as_slice() else { panic!("{waiting:?}") };
    assert_eq!((pending.version, pending.effective_ms), (2, installed.effective_ms));
    assert_eq!(pending.signed, ["erin", "frank"]);
    refused(service.sign(consent(&rival, "erin")).await, FailureCode::Unknown, "no such proposal");
    let until = quorate_policy::time::format_utc(pending.effective_ms);
    refused(service.open(&rival, "erin").await, FailureCode::Conflict, &until);
    refused(service.open(&looser, "erin").await, FailureCode::Conflict, "already installed");

    let veto = with_limit(&first, 10_000_000);
    service.open(&veto, "erin").await.expect("a tightening may replace it");
    let discarded = service.discard(cancellation("erin", id(&veto))).await;
    refused(discarded, FailureCode::NotAuthorised, "veto");
    // No node is connected, so neither the veto nor its repetition may report success.
    refused(service.sign(consent(&veto, "frank")).await, FailureCode::Unavailable, "is stored");
    refused(service.open(&veto, "erin").await, FailureCode::Unavailable, "is stored");
    let waiting = service.waiting("").await.changes;
    assert!(waiting.iter().all(|change| change.id == id(&veto)[..]), "{waiting:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_valid_signatures_of_the_quorum_are_stored() {
    let (_cluster, _running, service, first) = founded().await;
    let (next, other) = (with_limit(&first, 30_000_000), with_limit(&first, 40_000_000));
    refused(service.open_with(&next, Vec::new()).await, FailureCode::Malformed, "signature");
    service.open(&next, "erin").await.expect("opened");
    let bad = |text: &str| {
        let forged =
            SignedStatement::sign(&consent_with(text, common("frank")), &person_key("alice"));
        let old =
            StatementHeader { issued_ms: HOUR_MS, expires_ms: 2 * HOUR_MS, ..common("frank") };
        let foreign = StatementHeader { cluster: "c-other".to_owned(), ..common("frank") };
        let Statement::Policy(valid) = consent_with(text, common("frank")) else { panic!() };
        [
            forged.expect("signs").encode().into(),
            consent(text, "alice"),
            consent(text, "mallory"),
            consent(text, "svc:payout"),
            sign(&consent_with(text, old)),
            sign(&consent_with(text, foreign)),
            sign(&Statement::Policy(PolicyConsent { version: 3, ..valid })),
        ]
    };
    for (to_open, to_new) in bad(&next).into_iter().zip(bad(&other)) {
        service.sign(to_open).await.expect_err("not added");
        service.open_with(&other, vec![to_new]).await.expect_err("not opened");
    }
    let misplaced = service.open_with(&other, vec![consent(&next, "frank")]).await;
    refused(misplaced, FailureCode::NotAuthorised, "another change");
    let waiting = service.waiting("").await.changes;
    assert_eq!(Vec::from_iter(waiting.iter().map(|it| it.signed.join(" "))), ["erin"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proposal_cannot_change_the_path_of_a_wallet_with_a_relayer() {
    let (cluster, running) = start("");
    let service = Proposals::at(&cluster, &running).await;
    let key = hex::encode(person_key("relayer").verifying_key().to_bytes());
    let relayer = format!("[[relayer]]\nid = 'relayer'\nkey = '{key}'\nwallets = ['hot']\n");
    let first = first_policy(&cluster) + &relayer;
    service.open(&first, "erin").await.expect("installed");
    let moved = with_limit(&first, 1).edit("[[wallet]]\n", "[[wallet]]\npath = 'm/7'\n");
    let failure = service.open(&moved, "erin").await.expect_err("refused");
    assert!(failure.message.contains("wallet hot has had a relayer"), "{failure:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_author_has_bounded_slots_and_alone_frees_them() {
    let (_cluster, _running, service, first) = founded().await;
    let draft = |number: usize| with_limit(&first, 30_000_000 + number);
    for number in 0..PER_AUTHOR {
        service.open(&draft(number), "erin").await.expect("opened");
    }
    let last = draft(PER_AUTHOR);
    refused(service.open(&last, "erin").await, FailureCode::Limit, "open proposals");
    service.open(&draft(PER_AUTHOR + 1), "frank").await.expect("others are not affected");
    let discard = async |name| service.discard(cancellation(name, id(&draft(0)))).await;
    refused(discard("frank").await, FailureCode::NotAuthorised, "your own");
    refused(discard("mallory").await, FailureCode::NotAuthorised, "no such person");
    discard("erin").await.expect("discarded");
    service.open(&last, "erin").await.expect("the slot is free");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_additions_collect_and_wait_at_once() {
    let (cluster, running, service, first) = founded().await;
    let (mut client, intent) = (cluster.client(&running).await, cluster.intent(1, 2_000_000));
    let status = client.submit(submission(intent.clone())).await.expect("waits").into_inner();
    assert_eq!(service.waiting("").await.approved_requests, 0);
    let policy = PolicyHash::of(first.as_bytes());
    let signed_statement = vote("alice", &intent, &policy, Decision::Approve, &status.intent_lines);
    let approval = v1::ApproveRequest { request_id: status.request_id, signed_statement };
    client.approve(approval).await.expect("counts");

    let sizes = [8_000, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1];
    let additions =
        Vec::from_iter((1..).zip(sizes).map(|(seed, size)| addition(&first, seed, size)));
    assert!(additions[0].len() > 600 << 10);
    refused(service.open(&additions[1], "erin").await, FailureCode::NotAuthorised, "no group");
    for text in &additions {
        let opened = service.open(text, "alice").await.expect("opened");
        assert_eq!((opened.candidates, opened.delay_ms), (vec!["frank".to_owned()], 2 * HOUR_MS));
    }
    let looser = with_limit(&first, 30_000_000);
    let both = vec![consent(&looser, "erin"), consent(&looser, "frank")];
    service.open_with(&looser, both).await.expect("installed");
    for text in &additions[..10] {
        service.sign(consent(text, "frank")).await.expect("installed");
    }
    let waiting = service.waiting("").await;
    let states = waiting.changes.iter().map(|it| (it.kind.as_str(), it.effective_ms > 0));
    let expected = [&[("policy", true)][..], &[("addition", true); 10], &[("addition", false)]];
    assert_eq!(Vec::from_iter(states), expected.concat());
    assert_eq!(waiting.changes.iter().map(|it| it.entries).sum::<u64>(), 8_010);
    assert_eq!(waiting.approved_requests, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_schema_is_refused_unless_its_proposal_was_already_open() {
    let (cluster, running) = start("");
    let old = first_policy(&cluster).edit("schema = 5", "schema = 3");
    let opened = Proposals::at(&cluster, &running).await.open(&old, "erin").await;
    refused(opened, FailureCode::Conflict, "quorate policy upgrade");

    let mut operator = OperatorClient::new(cluster.channel(Role::Operator, &running).await);
    let signatures = vec![consent(&old, "erin")];
    let activated =
        operator.install_policy(v1::InstallPolicy { document: old.clone().into(), signatures });
    let activated = activated.await.map_err(|status| Failure::from(&status));
    refused(activated, FailureCode::Conflict, "quorate policy upgrade");
    running.stop().await;

    // An earlier release has stored the proposal.
    let now_ms = common("erin").issued_ms;
    let proposal = Proposal {
        id: id(&old),
        base: [0; 32],
        author: "erin".to_owned(),
        invitee: None,
        loosens: true,
        expires_ms: now_ms + HOUR_MS,
    };
    let store = cluster.store();
    store.gather_consent(Step::Propose(proposal, old.clone()), now_ms).await.expect("stored");
    drop(store);

    let running = start_again(&cluster);
    let signed = Proposals::at(&cluster, &running).await.sign(consent(&old, "erin")).await;
    assert!(signed.expect("installed").effective_ms > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_renamed_budget_is_refused() {
    let (cluster, running) = start("");
    let service = Proposals::at(&cluster, &running).await;
    let budget = "[[budget]]\nid = 'daily'\nmax = '1 SOL'\nwindow = '24h'\n";
    let first = first_policy(&cluster) + budget;
    service.open(&first, "erin").await.expect("installed");

    let renamed = with_limit(&first, 20_000_000).edit("'daily'", "'each-day'");
    refused(service.open(&renamed, "erin").await, FailureCode::Conflict, "keep id = \"daily\"");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unfreeze_is_collected_like_a_proposal() {
    let (cluster, running, service, _) = founded().await;
    let _nodes = connect_all(&cluster, &running, [Script::Honest; 3]).await;
    let mut client = cluster.client(&running).await;
    let order = v1::OrderRequest { statements: vec![freeze("erin")] };
    let state = client.freeze(order).await.expect("frozen").into_inner();
    let record = state.standing[0].record.as_ref().try_into().expect("an id");
    let freezes = vec![RecordId::from_bytes(record)];
    let lift = |name| {
        sign(&Statement::Lift(NamedUnfreeze { common: common(name), freezes: freezes.clone() }))
    };
    assert_eq!(service.waiting("").await.changes[0].missing, ["2 more of security (erin, frank)"]);
    assert_eq!(service.sign(lift("erin")).await.expect("stored").candidates, ["frank"]);
    assert!(service.sign(lift("frank")).await.expect("lifted").effective_ms > 0);
    assert!(service.waiting("").await.changes.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn simultaneous_signatures_at_two_coordinators_complete_the_quorum() {
    let Some(database) = database() else { return };
    let (cluster, running) = tokio::task::spawn_blocking(move || {
        let cluster = Cluster::new("");
        cluster.share_keys(&database);
        let running = ["one", "two"].map(|name| cluster.start_shared(name, &database));
        (cluster, running)
    })
    .await
    .expect("starts");
    let one = Proposals::at(&cluster, &running[0]).await;
    let two = Proposals::at(&cluster, &running[1]).await;
    let first = first_policy(&cluster);
    one.open(&first, "erin").await.expect("installed");
    let mut client = cluster.client(&running[1]).await;
    for _ in 0..LOOKS {
        if client.get_policy(v1::PolicyQuery { version: 0 }).await.is_ok() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    let text = addition(&first, 1, 1);
    one.open(&text, "alice").await.expect("opened");
    assert_eq!(
        two.waiting("frank").await.changes[0].summary,
        "1 address for list payees (payee 0)"
    );
    assert!(two.sign(consent(&text, "frank")).await.expect("installed").effective_ms > 0);

    let next = with_limit(&first, 30_000_000);
    let (erin, frank) = tokio::join!(one.open(&next, "erin"), two.open(&next, "frank"));
    let outcomes = [erin.expect("accepted"), frank.expect("accepted")];
    assert!(outcomes.iter().any(|it| it.effective_ms > 0), "{outcomes:?}");
}
