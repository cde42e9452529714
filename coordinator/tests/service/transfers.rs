//! Transfers through the gRPC service, with a scripted relayer.

use std::{path::Path, sync::atomic::Ordering, time::Duration};

use ed25519_dalek::Signer as _;
use prost::{Message as _, bytes::Bytes};
use quorate_cluster_testkit::cluster::now_ms;
use quorate_cluster_testkit::people::person_key;
use quorate_policy::{
    approval::Decision,
    chain::Address,
    document::PolicyHash,
    intent::{Intent, SignedIntent},
    payload::{
        Attempt, Claim, Observation, RetryIntent, RoundEnd, RoundKey, SignedObservation,
        TransferIntent, round_id,
    },
    report::report_hash,
    solana::{
        attempt::{SolanaOptions, solana_attempt},
        marker::Marker,
    },
};
use quorate_proto::v1::{
    self, Failure, FailureCode, RequestState, TransferClosing, closings_client::ClosingsClient,
    quorate_client::QuorateClient, transfers_client::TransfersClient,
};
use quorate_testkit::edit::EditText as _;
use quorate_testkit::postgres::database;
use quorate_testkit::wait::Deadline;
use quorate_testkit::wait::eventually;
use quorate_tls::identity::Role;
use tonic::transport::Channel;

use super::{
    cluster::{
        Cluster, Running, cancellation, freeze, signed, start, start_again, submission, vote,
    },
    node::{Node, Script, connect_all, wait_connected},
};

mod blocked_wallets;
mod budgets;
mod changes;
mod closing;
mod hold;
mod missing_nodes;

const EXPLORERS: &str =
    "[explorers]\n\"solana:devnet\" = \"https://explorer.test/tx/{hash}?net=dev\"\n";

fn code<T>(result: Result<T, tonic::Status>) -> Option<FailureCode> {
    result.err().map(|status| Failure::from(&status).code())
}

/// Returns a policy under which two of the three nodes pay transfers.
pub(super) fn policy(cluster: &Cluster) -> String {
    strict_policy(cluster).edit("[ledger]\n", "[ledger]\nacknowledgements = \"majority\"\n")
}

fn strict_policy(cluster: &Cluster) -> String {
    let key = |name| hex::encode(person_key(name).verifying_key().to_bytes());
    format!(
        "{}\n[[relayer]]\nid = \"relayer\"\nkey = \"{}\"\nwallets = [\"hot\"]\nobservers = 1\n\
         retry_approvals = [{{ group = \"treasury\", min = 1 }}]\n[[observer]]\nid = \"observer\"\nkey = \"{}\"\n",
        cluster.policy(),
        key("relayer"),
        key("observer")
    )
}

fn report(
    signer: &str,
    transfers: Vec<v1::ChainReport>,
    balances: Vec<v1::Balance>,
) -> v1::SignedRelayerReport {
    let (cluster_id, relayer) = ("c-test".into(), "relayer".into());
    let report =
        v1::RelayerReport { cluster_id, relayer, issued_ms: now_ms(), transfers, balances };
    let report = report.encode_to_vec();
    let signature = person_key(signer).sign(&report_hash(&report)).to_vec();
    v1::SignedRelayerReport { report: report.into(), signature: signature.into() }
}

fn outcome(status: &v1::TransferStatus, outcome: &str) -> v1::ChainReport {
    v1::ChainReport {
        transfer_id: status.transfer_id.clone(),
        round: status.round,
        outcome: outcome.into(),
        transaction_hash: status.transaction_hash.clone(),
        ..Default::default()
    }
}

fn query(status: &v1::TransferStatus) -> v1::TransferQuery {
    v1::TransferQuery { transfer_id: status.transfer_id.clone(), ..Default::default() }
}

fn poll(instance: &str, changed_since_ms: u64, wait_ms: u32) -> v1::PollTransfersQuery {
    let (relayer, instance) = ("relayer".into(), instance.into());
    v1::PollTransfersQuery { relayer, instance, changed_since_ms, wait_ms, page: Bytes::new() }
}

fn decode(status: &v1::TransferStatus) -> SignedIntent {
    SignedIntent::decode(&status.signed_intent).expect("decodes")
}

/// A backend and an approver on one connection, and a relayer on another.
pub(super) struct Client<'a> {
    cluster: &'a Cluster,
    channel: Channel,
    relayer_channel: Channel,
    policy: PolicyHash,
}

impl<'a> Client<'a> {
    pub(super) async fn new(cluster: &'a Cluster, running: &Running, policy: PolicyHash) -> Self {
        let channel = cluster.channel(Role::Client, running).await;
        Self {
            cluster,
            channel,
            relayer_channel: cluster.channel_of("relayer", running).await,
            policy,
        }
    }

    fn relayer(&self) -> TransfersClient<Channel> {
        TransfersClient::new(self.relayer_channel.clone())
    }

    fn transfers(&self) -> TransfersClient<Channel> {
        TransfersClient::new(self.channel.clone())
    }

    fn requests(&self) -> QuorateClient<Channel> {
        QuorateClient::new(self.channel.clone())
    }

    pub(super) fn intent(&self, number: u8, lamports: u64) -> Intent {
        Intent {
            raw_tx: crate::fixtures::relayed_transfer(lamports),
            ..self.cluster.intent(number, 0)
        }
    }

    pub(super) async fn send(&self, intent: Intent) -> Result<v1::TransferStatus, tonic::Status> {
        Ok(self.transfers().submit_transfer(submission(intent)).await?.into_inner())
    }

    async fn get(&self, status: &v1::TransferStatus) -> v1::TransferStatus {
        self.transfers().get_transfer(query(status)).await.expect("answers").into_inner()
    }

    async fn closing(&self, status: &v1::TransferStatus) -> TransferClosing {
        let closing = ClosingsClient::new(self.channel.clone()).get_closing(query(status)).await;
        closing.expect("answers").into_inner()
    }

    /// Waits until a transfer has a state, on the word of a party.
    async fn until(
        &self,
        status: &v1::TransferStatus,
        state: &str,
        by: &str,
    ) -> v1::TransferStatus {
        let deadline = Deadline::start();
        loop {
            let status = self.get(status).await;
            if (status.state.as_str(), status.vouched_by.as_str()) == (state, by) {
                return status;
            }
            deadline.pause(&format!("not {state} by {by}: {:?}", status)).await;
        }
    }

    async fn approve(&self, request_id: &Bytes) {
        let query = v1::RequestQuery { request_id: request_id.clone() };
        let request = self.requests().get_request(query).await.expect("answers").into_inner();
        let signed = SignedIntent::decode(&request.signed_intent).expect("decodes");
        let lines = &request.intent_lines;
        let signed_statement =
            vote("alice", signed.intent(), &self.policy, Decision::Approve, lines);
        let approval = v1::ApproveRequest { request_id: request_id.clone(), signed_statement };
        self.requests().approve(approval).await.expect("counts");
    }

    async fn cancel(&self, status: &v1::TransferStatus) -> Result<RequestState, tonic::Status> {
        let signed_statement = cancellation("svc:payout", decode(status).digest());
        let cancel = v1::CancelRequest { request_id: status.transfer_id.clone(), signed_statement };
        Ok(self.requests().cancel(cancel).await?.into_inner().state())
    }

    async fn attempt(
        &self,
        status: &v1::TransferStatus,
        number: u8,
    ) -> Result<v1::RequestStatus, tonic::Status> {
        let (transfer, round) = (decode(status), u8::try_from(status.round).expect("small"));
        let payment = TransferIntent::decode(&transfer.intent().raw_tx).expect("decodes");
        let options =
            SolanaOptions { blockhash: [number + 1; 32], unit_limit: 60_000, unit_price: 1 };
        let (wallet, marker) =
            (Address::from_bytes(self.cluster.wallet_key()), Marker::of(&transfer));
        let transaction = solana_attempt(wallet, &marker, &payment, None, options).expect("builds");
        let ended = status.round_ends.iter().map(|end| RoundEnd::decode(end).expect("decodes"));
        let intent = transfer.intent().clone();
        let claim = Claim {
            conflict_key: round_id(&transfer.digest(), round),
            transfer,
            ended: ended.collect(),
        };
        let attempt = Intent {
            raw_tx: Attempt { transaction, number, claims: vec![claim] }.encode(),
            initiator: "relayer".into(),
            idempotency_key: format!("{}/{round}/{number}", intent.idempotency_key),
            ..intent
        };
        Ok(self.requests().submit(submission(attempt)).await?.into_inner())
    }

    /// Has an attempt signed, and returns the transfer.
    pub(super) async fn sign(&self, status: &v1::TransferStatus, number: u8) -> v1::TransferStatus {
        let attempt = self.attempt(status, number).await.expect("answers");
        assert_eq!(
            attempt.state(),
            RequestState::Released,
            "{:?} {:?}",
            attempt.reasons,
            attempt.failure
        );
        self.get(status).await
    }

    async fn refusal(&self, status: &v1::TransferStatus, number: u8) -> String {
        let mut attempt = self.attempt(status, number).await.expect("answers");
        assert_eq!(attempt.state(), RequestState::Denied);
        attempt.reasons.remove(0).code
    }

    pub(super) async fn report(
        &self,
        status: &v1::TransferStatus,
        name: &str,
    ) -> v1::TransferStatus {
        // Reports are ordered by their time.
        tokio::time::sleep(Duration::from_millis(2)).await;
        let report = report("relayer", vec![outcome(status, name)], Vec::new());
        let accepted = self.transfers().report_chain_state(report).await.expect("answers");
        assert!(accepted.into_inner().ignored.is_empty());
        self.get(status).await
    }

    async fn waive(
        &self,
        status: &v1::TransferStatus,
    ) -> Result<v1::TransferStatus, tonic::Status> {
        self.waive_by_id(status.transfer_id.clone(), status).await
    }

    async fn waive_by_id(
        &self,
        transfer_id: Bytes,
        status: &v1::TransferStatus,
    ) -> Result<v1::TransferStatus, tonic::Status> {
        let authorization = Some(report("relayer", vec![outcome(status, "blocked")], Vec::new()));
        let request = v1::WaiveRoundRequest { transfer_id, round: status.round, authorization };
        Ok(self.transfers().waive_round(request).await?.into_inner())
    }
}

/// Returns the payment events of a transfer in an audit log.
fn payment_events(folder: &Path, status: &v1::TransferStatus) -> Vec<quorate_audit::AuditEntry> {
    let log = quorate_audit::Reader::open(folder).expect("a log");
    let entries = log.search(quorate_audit::Query::default()).flatten().map(|record| record.entry);
    let own = entries.filter(|entry| entry.request == Some(decode(status).digest()));
    own.filter(|entry| entry.text("event").is_some_and(|it| it.starts_with("payment-"))).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_is_approved_signed_and_followed_to_its_final_block() {
    let (cluster, running) = start(EXPLORERS);
    let policy = cluster.install(&running, policy(&cluster), 1).await;
    let nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let client = Client::new(&cluster, &running, policy).await;

    let (wallet, recipient) = ("hot".to_owned(), Address::from_bytes([9; 32]).to_string());
    let draft =
        v1::TransferDraft { wallet, amount: "0.011 SOL".into(), recipient, fee_cap: String::new() };
    let prepared = client.transfers().prepare_transfer(draft).await.expect("converts").into_inner();
    assert_eq!(prepared.amount, "11000000");
    let intent = client.intent(1, 11_000_000);
    let first = client.send(intent.clone()).await.expect("accepted");
    assert_eq!((first.state.as_str(), first.may_attempt), ("waiting", false));
    let again = client.send(Intent { expires_ms: intent.expires_ms + 1, ..intent }).await;
    assert_eq!(again.expect("the same payment").transfer_id, first.transfer_id);
    assert_eq!(code(client.send(client.intent(1, 11_000_001)).await), Some(FailureCode::Conflict));
    let raw = client.requests().submit(submission(cluster.intent(1, 5))).await;
    assert_eq!(code(raw), Some(FailureCode::Conflict));
    assert_eq!(code(client.send(cluster.intent(9, 5)).await), Some(FailureCode::Malformed));
    assert_eq!(client.refusal(&first, 0).await, "approvals_missing");
    let mut changes =
        client.transfers().watch_transfer(query(&first)).await.expect("follows").into_inner();

    // Each fits the limit, but not both.
    let second = client.send(client.intent(2, 11_000_000)).await.expect("accepted");
    eventually("the announcements", || {
        nodes.iter().all(|it| it.announced.load(Ordering::Relaxed) >= 2)
    })
    .await;
    client.approve(&second.transfer_id).await;
    let work =
        client.relayer().poll_transfers(poll("a", 0, 0)).await.expect("answers").into_inner();
    assert_eq!(work.transfers.iter().map(|it| it.may_attempt).collect::<Vec<_>>(), [false, true]);
    let other = client.relayer().poll_transfers(poll("b", 0, 0)).await.expect("answers");
    assert!(other.into_inner().standby);
    let mut relayer = client.relayer();
    let waiting = relayer.poll_transfers(poll("a", work.as_of_ms, 20_000));
    let (work, ()) = tokio::join!(waiting, client.approve(&first.transfer_id));
    assert_eq!(work.expect("answers").into_inner().transfers[0].transfer_id, first.transfer_id);

    let third = client.send(client.intent(4, 11_000_000)).await.expect("accepted");
    client.approve(&third.transfer_id).await;
    assert!(client.get(&third).await.may_attempt);
    let signed = client.sign(&first, 0).await;
    assert_eq!(signed.state, "signed");
    assert_eq!(
        signed.explorer_url,
        format!("https://explorer.test/tx/{}?net=dev", signed.transaction_hash)
    );
    assert!(nodes.iter().any(|node| node.books.lock().approvals_seen == 1));
    assert_eq!(client.refusal(&second, 0).await, "limit");
    let second = client.get(&second).await;
    assert_eq!((second.state.as_str(), second.reasons[0].code.as_str()), ("waiting", "limit"));
    client.until(&third, "waiting", "coordinator").await;
    // Evaluating the first again does not count its own attempt, and it still takes approvals.
    client.approve(&first.transfer_id).await;
    assert!(client.get(&first).await.may_attempt);
    assert_eq!(code(client.cancel(&first).await), Some(FailureCode::Conflict));
    assert_eq!(client.refusal(&first, 1).await, "transfer_closed");
    let work = relayer.poll_transfers(poll("a", 0, 0)).await.expect("answers").into_inner();
    assert_eq!(work.transfers[0].reasons[0].code, "transfer_closed");
    assert_eq!(client.cancel(&second).await.expect("cancels"), RequestState::Cancelled);
    client.until(&second, "void", "nodes").await;
    assert_eq!(client.refusal(&second, 0).await, "transfer_closed");

    // On Solana the hash is the signature.
    let mut approver = TransfersClient::new(cluster.channel_of("alice", &running).await);
    let seen = approver.get_transfer(query(&first)).await.expect("answers").into_inner();
    assert!(seen.transaction_hash.is_empty() && seen.attempts[0].signed_tx.is_empty());
    assert_eq!(
        code(approver.poll_transfers(poll("a", 0, 0)).await),
        Some(FailureCode::NotAuthorised)
    );

    let forged = report("observer", vec![outcome(&signed, "final")], Vec::new());
    assert_eq!(code(relayer.report_chain_state(forged).await), Some(FailureCode::NotAuthorised));
    let escape = v1::ChainReport { detail: "\u{1b}[2J".into(), ..outcome(&signed, "sent") };
    let escape = report("relayer", vec![escape], Vec::new());
    assert_eq!(code(relayer.report_chain_state(escape).await), Some(FailureCode::Malformed));
    let balance = |wallet: &str| v1::Balance {
        wallet: wallet.into(),
        asset: "native".into(),
        amount: "1500000000".into(),
        ..Default::default()
    };
    let balances = report("relayer", Vec::new(), vec![balance("hot"), balance("cold")]);
    relayer.report_chain_state(balances).await.expect("stored");
    let listed = relayer.list_balances(v1::BalancesQuery::default()).await.expect("answers");
    let listed = listed.into_inner().balances;
    assert_eq!(listed.iter().map(|it| it.amount_text.as_str()).collect::<Vec<_>>(), ["1.5 SOL"]);

    client.report(&signed, "sent").await;
    let paid = client.report(&signed, "final").await;
    assert_eq!((paid.state.as_str(), paid.vouched_by.as_str()), ("final", "relayer"));
    let mut last = None;
    while let Some(status) = changes.message().await.expect("goes on") {
        last = Some(status);
    }
    assert_eq!(last, Some(paid.clone()));
    let request = v1::RequestQuery { request_id: paid.transfer_id.clone() };
    let request = client.requests().get_request(request).await.expect("answers").into_inner();
    assert_eq!(request.state(), RequestState::Released);

    // A freeze refuses a transfer without using up its idempotency key.
    let statements = vec![freeze("erin")];
    client.requests().freeze(v1::OrderRequest { statements }).await.expect("freezes");
    assert_eq!(code(client.send(client.intent(3, 1_000)).await), Some(FailureCode::Frozen));
    let (initiator, idempotency_key) = ("svc:payout".into(), "pay-3".into());
    let by_key = v1::TransferQuery { initiator, idempotency_key, ..Default::default() };
    assert_eq!(code(relayer.get_transfer(by_key).await), Some(FailureCode::Unknown));

    running.stop().await;
    let events = payment_events(&cluster.folder().join("audit"), &paid);
    let names: Vec<_> = events.iter().filter_map(|entry| entry.text("event")).collect();
    assert_eq!(
        names,
        ["payment-needs-approval", "payment-signed", "payment-sent", "payment-final"]
    );
    let fields = ["key", "amount_text", "vouched_by", "transaction_hash", "explorer_url"];
    let expected = ["pay-1", "0.011 SOL", "relayer", &paid.transaction_hash, &paid.explorer_url];
    assert_eq!(fields.map(|field| events[3].text(field)), expected.map(Some));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rounds_end_by_non_signing_commitments_a_retry_or_observers() {
    let (cluster, running) = start("");
    let policy = cluster.install(&running, policy(&cluster), 1).await;
    let client = Client::new(&cluster, &running, policy).await;
    let transfer = client.send(client.intent(1, 1_000)).await.expect("accepted");
    assert_eq!(code(client.attempt(&transfer, 0).await), Some(FailureCode::Unavailable));
    assert_eq!(code(client.waive(&transfer).await), Some(FailureCode::Unavailable));
    assert_eq!(client.get(&transfer).await, transfer);

    running.stop().await;
    let running = start_again(&cluster);
    let client = Client::new(&cluster, &running, policy).await;
    let nodes =
        connect_all(&cluster, &running, [Script::KeepsAndRefuses(FailureCode::Denied); 3]).await;
    client.until(&transfer, "approved", "coordinator").await;
    assert_eq!(client.attempt(&transfer, 0).await.expect("answers").state(), RequestState::Failed);
    let transfer = client.waive(&transfer).await.expect("nothing was signed");
    assert_eq!((transfer.round, transfer.may_attempt), (1, true));
    nodes.iter().for_each(|node| node.play(Script::Keeps));
    let transfer = client.sign(&transfer, 0).await;
    assert_eq!(code(client.waive(&transfer).await), Some(FailureCode::Conflict));

    let key = RoundKey::parse(&client.closing(&transfer).await.conflict_key).expect("a key");
    let payload = RetryIntent::new(decode(&transfer), 1, key);
    let retry = Intent {
        raw_tx: payload.encode(),
        idempotency_key: "retry".into(),
        ..decode(&transfer).intent().clone()
    };
    assert_eq!(code(client.send(retry.clone()).await), Some(FailureCode::Conflict));
    assert_eq!(client.report(&transfer, "unpaid").await.state, "unknown");
    let closing = client.closing(&transfer).await;
    assert_eq!(closing.unknown_reason, "reported_unpaid");
    assert!(closing.conflict_key.starts_with("marker:"), "{closing:?}");
    let transfer = client.send(retry.clone()).await.expect("accepted");
    assert_eq!(transfer.retry_id, signed(retry).digest()[..]);
    client.approve(&transfer.retry_id).await;
    let transfer = client.sign(&client.get(&transfer).await, 0).await;
    assert_eq!((transfer.round, transfer.attempts.len()), (2, 3));

    let observation = |signer: &str, round: u8| {
        let id = decode(&transfer).digest();
        let (observer, conflict_key) = ("observer".into(), round_id(&id, round));
        let observation = Observation { observer, transfer: id, round, conflict_key, block: 7 };
        let signature = person_key(signer).sign(&observation.signed_hash()).to_bytes();
        let signed_observation = SignedObservation { observation, signature }.encode().into();
        v1::ObservationRequest { signed_observation }
    };
    let forged = client.transfers().submit_observation(observation("relayer", 2)).await;
    assert_eq!(code(forged), Some(FailureCode::NotAuthorised));
    client.transfers().submit_observation(observation("observer", 2)).await.expect("stored");
    // The round that the retry ended can still pay.
    assert_eq!(code(client.cancel(&transfer).await), Some(FailureCode::Conflict));
    client.transfers().submit_observation(observation("observer", 1)).await.expect("stored");
    assert_eq!(client.get(&transfer).await.state, "unknown");
    closing::connect_honest(&cluster, &running).await;
    client.until(&transfer, "failed", "observers").await;
    let watched = client.transfers().watch_transfer(query(&transfer)).await.expect("follows");
    let mut changes = watched.into_inner();
    assert_eq!(changes.message().await.expect("answers").expect("a status").state, "failed");
    assert_eq!(changes.message().await.expect("ends"), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_waiver_by_the_id_of_a_retry_announces_the_transfer_again() {
    let (cluster, running) = start("");
    let policy = cluster.install(&running, policy(&cluster), 1).await;
    let nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let client = Client::new(&cluster, &running, policy).await;
    let announcements =
        || -> usize { nodes.iter().map(|node| node.announced.load(Ordering::Relaxed)).sum() };

    let transfer = client.send(client.intent(1, 1_000)).await.expect("accepted");
    let transfer = client.sign(&transfer, 0).await;
    client.report(&transfer, "unpaid").await;

    let key = RoundKey::parse(&client.closing(&transfer).await.conflict_key).expect("a key");
    let retry = Intent {
        raw_tx: RetryIntent::new(decode(&transfer), 0, key).encode(),
        idempotency_key: "retry".into(),
        ..decode(&transfer).intent().clone()
    };
    let before_retry = announcements();
    let retry_id = client.send(retry).await.expect("accepted").retry_id;
    eventually("the retry's announcement", || announcements() >= before_retry + nodes.len()).await;
    client.approve(&retry_id).await;
    let transfer = client.get(&transfer).await;
    assert_eq!(transfer.round, 1);

    // The nodes have signed in a round of which the store has no attempt, as after a restore.
    for node in &nodes {
        node.books.lock().signed.insert(round_id(&decode(&transfer).digest(), 1));
    }
    let before_waiver = announcements();
    assert_eq!(code(client.waive_by_id(retry_id, &transfer).await), Some(FailureCode::Conflict));
    eventually("the transfer's announcement", || announcements() > before_waiver).await;
}

/// Returns the names of a transfer's payment events, once its coordinator has stopped.
fn event_names(cluster: &Cluster, status: &v1::TransferStatus) -> Vec<String> {
    let events = payment_events(&cluster.folder().join("audit"), status);
    events.iter().filter_map(|entry| Some(entry.text("event")?.to_owned())).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_were_upgraded_too_late_make_a_transfer_void_only_all_together() {
    let (cluster, running) = start("");
    let policy = cluster.install(&running, policy(&cluster), 1).await;
    let client = Client::new(&cluster, &running, policy).await;
    let mut nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let [unpaid, paid, late] = [1, 2, 3].map(|number| client.intent(number, 50_000_000));
    let unpaid = client.send(unpaid).await.expect("accepted");
    assert_eq!((&*unpaid.state, &*unpaid.vouched_by), ("void", "nodes"));
    assert_eq!(client.closing(&unpaid).await.waivers.len(), 3);

    for node in &nodes[..2] {
        node.books.lock().signed.insert(paid.digest());
    }
    let paid = client.send(paid).await.expect("accepted");
    assert_eq!((&*paid.state, &*paid.vouched_by), ("unknown", "nodes"));

    nodes.pop();
    let late = client.send(late).await.expect("accepted");
    client.until(&late, "unknown", "coordinator").await;
    assert_eq!(client.closing(&late).await.unknown_reason, "nodes_outdated");
    running.stop().await;
    assert_eq!(event_names(&cluster, &paid), ["payment-unknown"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfers_and_raw_requests_have_separate_bounds() {
    let (cluster, running) = start("[limits]\nlive_requests = 1\nopen_transfers = 2\n");
    let policy = cluster.install(&running, policy(&cluster), 1).await;
    let _nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let client = Client::new(&cluster, &running, policy).await;
    let first = client.send(client.intent(1, 1_000)).await.expect("accepted");
    let second = client.send(client.intent(2, 1_000)).await.expect("accepted");
    assert_eq!(code(client.send(client.intent(3, 1_000)).await), Some(FailureCode::Limit));
    assert_eq!(client.send(client.intent(1, 1_000)).await.expect("known"), first);

    let raw = async |number| {
        client.requests().submit(submission(cluster.intent(number, 11_000_000))).await
    };
    assert_eq!(raw(4).await.expect("accepted").into_inner().state(), RequestState::Announced);
    assert_eq!(code(raw(5).await), Some(FailureCode::Limit));
    client.sign(&first, 0).await;
    client.cancel(&second).await.expect("cancels");
    client.send(client.intent(3, 1_000)).await.expect("accepted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_strict_transfer_needs_more_acknowledgements() {
    let (cluster, running) = start("");
    let policy = cluster.install(&running, strict_policy(&cluster), 1).await;
    let mut nodes = connect_all(&cluster, &running, [Script::Honest; 3]).await;
    let client = Client::new(&cluster, &running, policy).await;
    let transfer = client.send(client.intent(1, 1_000)).await.expect("accepted");
    let transfer = client.until(&transfer, "approved", "coordinator").await;
    let transfer = client.sign(&transfer, 0).await;
    // Each node has acknowledged the transfer, and has signed the attempt or proved its share of it.
    let calls = |node: &Node| node.announced.load(Ordering::Relaxed) + node.times_asked();
    assert!(nodes.iter().all(|node| calls(node) >= 2));
    nodes.pop();
    wait_connected(&cluster, &running, 2).await;
    assert_eq!(code(client.attempt(&transfer, 1).await), Some(FailureCode::Unavailable));
    let after = client.get(&transfer).await;
    assert_eq!((after.state, after.round), (transfer.state, transfer.round));
    assert_eq!(after.attempts, transfer.attempts);
    assert!(after.reasons[0].message.contains("node 3 is offline"), "{:?}", after.reasons);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn coordinators_on_one_database_share_transfers_and_the_lease() {
    let Some(database) = database() else { return };
    let started = tokio::task::spawn_blocking(move || {
        let cluster = Cluster::new("");
        cluster.share_keys(&database);
        let running = ["one", "two"].map(|name| cluster.start_shared(name, &database));
        (cluster, running)
    });
    let (cluster, [one, two]) = started.await.expect("starts");
    let policy = cluster.install(&one, policy(&cluster), 1).await;
    super::peers::until_policy(&cluster, &two, 1).await;
    let _nodes = connect_all(&cluster, &two, [Script::Honest; 3]).await;
    let (backend, relayer) =
        (Client::new(&cluster, &one, policy).await, Client::new(&cluster, &two, policy).await);

    let work = relayer.relayer().poll_transfers(poll("a", 0, 0)).await.expect("answers");
    assert!(
        backend
            .relayer()
            .poll_transfers(poll("b", 0, 0))
            .await
            .expect("answers")
            .into_inner()
            .standby
    );
    let mut polling = relayer.relayer();
    let waiting = polling.poll_transfers(poll("a", work.into_inner().as_of_ms, 20_000));
    let (work, transfer) = tokio::join!(waiting, backend.send(backend.intent(1, 1_000)));
    let transfer = transfer.expect("accepted");
    assert_eq!(work.expect("answers").into_inner().transfers[0].transfer_id, transfer.transfer_id);
    let mut changes =
        backend.transfers().watch_transfer(query(&transfer)).await.expect("follows").into_inner();
    // Only the other coordinator can reach the nodes.
    backend.until(&transfer, "approved", "coordinator").await;
    let transfer = relayer.sign(&transfer, 0).await;
    assert_eq!(code(backend.cancel(&transfer).await), Some(FailureCode::Conflict));
    relayer.report(&transfer, "final").await;
    while changes.message().await.expect("goes on").expect("ends with final").state != "final" {}

    closing::connect_honest(&cluster, &two).await;
    let denied = backend.send(backend.intent(2, 50_000_000)).await.expect("accepted");
    backend.until(&denied, "void", "nodes").await;
}

#[test]
fn an_explorer_needs_a_chain_and_a_web_address() {
    let problems = |line: &str| {
        let text = format!("{}\n[explorers]\n{line}\n", coordinator::config::FULL_EXAMPLE);
        coordinator::Config::parse(&text, Path::new("/d")).1.len()
    };
    assert_eq!(problems(r#""ethereum:1" = "https://etherscan.io/tx/{hash}""#), 0);
    for line in [
        r#"ether = "https://etherscan.io/tx/{hash}""#,
        r#""ethereum:1" = "https://etherscan.io/tx/""#,
        r#""ethereum:1" = "javascript:alert(1)//{hash}""#,
        r#""ethereum:1" = "https://{hash}.example.com/{hash}""#,
        r#""ethereum:1" = 1"#,
    ] {
        assert_eq!(problems(line), 1, "{line}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_of_wanted_transfers_omits_the_rest_of_the_history() {
    let (cluster, running) = start("");
    let policy = cluster.install(&running, policy(&cluster), 1).await;
    let _nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let client = Client::new(&cluster, &running, policy).await;
    let mut sent = Vec::new();
    for (number, key) in (1..).zip(["May-07/a", "june/a", "june/b", "july/a"]) {
        let intent = client.intent(number, u64::from(number) * 1_000);
        let status = client.send(Intent { idempotency_key: key.into(), ..intent }).await;
        sent.push(status.expect("accepted"));
    }

    let keys = async |wanted| {
        let query = v1::ListTransfersQuery { wanted, ..Default::default() };
        let list = client.transfers().list_transfers(query).await.expect("answers").into_inner();
        Vec::from_iter(list.transfers.into_iter().map(|status| status.idempotency_key))
    };
    let payment = |amount: &str| v1::TransferMatch {
        recipient: sent[0].recipient.clone(),
        amount: amount.into(),
        ..Default::default()
    };
    let batch = |words: &str| v1::TransferMatch { words: words.into(), ..Default::default() };
    assert_eq!(keys(vec![payment("2000")]).await, ["june/a"]);
    assert_eq!(keys(vec![payment("4000"), batch("May-07")]).await, ["july/a", "May-07/a"]);
    assert!(keys(vec![payment("5")]).await.is_empty());

    // Nothing is omitted where the index cannot tell.
    for wanted in [vec![], vec![batch("-")], vec![payment("x")], vec![payment("5"); 33]] {
        assert_eq!(keys(wanted).await.len(), 4);
    }
}
