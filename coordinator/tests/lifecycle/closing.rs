//! Closing transfers with real nodes, while nodes are down and after restores of the coordinator.

use std::assert_matches;
use std::time::Duration;

use ed25519_dalek::Signer as _;
use quorate_cluster_testkit::people::{common, person_key, sign_intent};
use quorate_policy::{
    chain::Address,
    intent::{Intent, SignedIntent},
    payload::{Attempt, Claim, Observation, SignedObservation, TransferIntent, round_id},
    solana::{
        attempt::{SolanaOptions, solana_attempt},
        marker::Marker,
    },
    statement::{Cancel, SignedStatement, Statement, StatementHeader},
    transfers::closing::verify_closing,
};
use quorate_proto::v1::{
    self, Failure, FailureCode, RequestState, TransferClosing, closings_client::ClosingsClient,
    quorate_client::QuorateClient, transfers_client::TransfersClient,
};
use quorate_tls::identity::Role;
use tonic::transport::Channel;

use super::world::{self, WAIT_TIMEOUT, World};
use crate::fixtures::relayed_transfer;

/// More than the policy's limit.
const TOO_MUCH: u64 = 3_000_000_000;

fn query(transfer: &SignedIntent) -> v1::TransferQuery {
    v1::TransferQuery { transfer_id: transfer.digest().to_vec().into(), ..Default::default() }
}

/// A cluster with a threshold of two, with the calls of its backend, relayer and observer.
struct Payouts {
    world: World,
    key: v1::KeyInfo,
}

impl Payouts {
    /// Starts three nodes, of which a majority acknowledges transfers.
    async fn new() -> Self {
        Self::start(3, "acknowledgements = \"majority\"\n").await
    }

    async fn start(nodes: u16, ledger: &str) -> Self {
        let mut world = World::new(nodes).await;
        let key = world.create_key("hot", "ed25519", &[]).await;
        let [relayer, observer] = ["relayer", "observer"]
            .map(|name| hex::encode(person_key(name).verifying_key().to_bytes()));
        let tables = format!(
            "[[relayer]]\nid = \"relayer\"\nkey = \"{relayer}\"\nwallets = [\"hot\"]\nobservers = 1\n\
             [[observer]]\nid = \"observer\"\nkey = \"{observer}\"\n"
        );
        world.install_policy_with(&key, &(world.ledger() + ledger), &tables).await;
        Self { world, key }
    }

    async fn channel(&self) -> Channel {
        self.world.channel(Role::Client).await
    }

    /// Submits a transfer, and returns it with the state in the answer.
    async fn send(&self, number: u8, lamports: u64) -> (SignedIntent, String) {
        let signed = sign_intent(Intent {
            raw_tx: relayed_transfer(lamports),
            ..world::transfer(&self.key, 1, number)
        });
        let request = v1::SubmitRequest { signed_intent: signed.encode().into() };
        let status = TransfersClient::new(self.channel().await).submit_transfer(request).await;
        (signed, status.expect("accepted").into_inner().state)
    }

    async fn find(&self, query: v1::TransferQuery) -> Result<v1::TransferStatus, FailureCode> {
        let status = TransfersClient::new(self.channel().await).get_transfer(query).await;
        status.map(tonic::Response::into_inner).map_err(|error| Failure::from(&error).code())
    }

    /// Returns the first page of the relayer's open transfers.
    async fn poll(&self) -> Result<Vec<v1::TransferStatus>, FailureCode> {
        let query = v1::PollTransfersQuery { relayer: "relayer".into(), ..Default::default() };
        let work = TransfersClient::new(self.world.channel_of("relayer").await)
            .poll_transfers(query)
            .await;
        work.map(|work| work.into_inner().transfers).map_err(|error| Failure::from(&error).code())
    }

    async fn restore_without_nodes(&mut self) {
        for node in 1..=3 {
            self.world.crash_node(node).await;
        }
        self.world.restore_coordinator().await;
    }

    /// Waits for a state, and returns the transfer's status and closing.
    async fn until(
        &self,
        transfer: &SignedIntent,
        state: &str,
    ) -> (v1::TransferStatus, TransferClosing) {
        self.until_status(transfer, |status| status.state == state).await
    }

    async fn until_status(
        &self,
        transfer: &SignedIntent,
        is_awaited: impl Fn(&v1::TransferStatus) -> bool,
    ) -> (v1::TransferStatus, TransferClosing) {
        let (channel, end) = (self.channel().await, tokio::time::Instant::now() + WAIT_TIMEOUT);
        loop {
            let status = self.find(query(transfer)).await;
            assert_matches!(status, Ok(_) | Err(FailureCode::Unavailable));
            if let Some(status) = status.clone().ok().filter(&is_awaited) {
                let closing = ClosingsClient::new(channel).get_closing(query(transfer)).await;
                return (status, closing.expect("answers").into_inner());
            }
            assert!(tokio::time::Instant::now() < end, "still {status:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Waits until a transfer has a state, and checks the proof under the nodes' identities.
    async fn until_closed(&self, transfer: &SignedIntent, state: &str) {
        let (_, closing) = self.until(transfer, state).await;
        let nodes = self.world.roster().members().map(|it| *it.identity.as_bytes()).collect();
        assert!(verify_closing(&transfer.digest(), &closing.commitments, &nodes, 2));
    }

    async fn request_state(&self, request: &SignedIntent) -> RequestState {
        let query = v1::RequestQuery { request_id: request.digest().to_vec().into() };
        let status = QuorateClient::new(self.channel().await).get_request(query).await;
        status.expect("answers").into_inner().state()
    }

    async fn cancel(&self, transfer: &SignedIntent) -> Result<RequestState, FailureCode> {
        let common = StatementHeader { credential: "key".into(), ..common("svc:payout") };
        let statement = Statement::Cancel(Cancel { common, request: transfer.digest() });
        let signed = SignedStatement::sign(&statement, &person_key("svc:payout")).expect("signs");
        let request = v1::CancelRequest {
            request_id: transfer.digest().to_vec().into(),
            signed_statement: signed.encode().into(),
        };
        let status = QuorateClient::new(self.channel().await).cancel(request).await;
        status.map(|it| it.into_inner().state()).map_err(|it| Failure::from(&it).code())
    }

    /// Has an attempt signed in the first round.
    async fn sign(&self, transfer: &SignedIntent) {
        self.until(transfer, "approved").await;
        let payment = TransferIntent::decode(&transfer.intent().raw_tx).expect("decodes");
        let options = SolanaOptions { blockhash: [1; 32], unit_limit: 60_000, unit_price: 1 };
        let wallet = Address::from_bytes(self.key.public_key.as_ref().try_into().expect("a key"));
        let transaction = solana_attempt(wallet, &Marker::of(transfer), &payment, None, options);
        let conflict_key = round_id(&transfer.digest(), 0);
        let claims = vec![Claim { conflict_key, transfer: transfer.clone(), ended: Vec::new() }];
        let attempt = sign_intent(Intent {
            raw_tx: Attempt { transaction: transaction.expect("builds"), number: 0, claims }
                .encode(),
            initiator: "relayer".into(),
            ..transfer.intent().clone()
        });
        let request = v1::SubmitRequest { signed_intent: attempt.encode().into() };
        QuorateClient::new(self.channel().await).submit(request).await.expect("accepted");
        let (_, closing) = self.until(transfer, "signed").await;
        assert!(closing.conflict_key.starts_with("marker:"), "{closing:?}");
    }

    /// Confirms that the first round is unpaid.
    async fn observe(&self, transfer: &SignedIntent) {
        let (observer, transfer) = ("observer".into(), transfer.digest());
        let conflict_key = round_id(&transfer, 0);
        let observation = Observation { observer, transfer, round: 0, conflict_key, block: 7 };
        let signature = person_key("observer").sign(&observation.signed_hash()).to_bytes();
        let signed_observation = SignedObservation { observation, signature }.encode().into();
        let mut client = TransfersClient::new(self.channel().await);
        client
            .submit_observation(v1::ObservationRequest { signed_observation })
            .await
            .expect("stored");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_coordinator_neither_revives_a_closed_transfer_nor_closes_a_paid_one() {
    let mut payouts = Payouts::new().await;
    let (paid, _) = payouts.send(1, 1_000).await;
    let (void, _) = payouts.send(2, 1_000).await;
    let (failed, _) = payouts.send(3, 1_000).await;
    payouts.world.copy_store();

    let (lost, _) = payouts.send(4, 1_000).await;
    let (also_lost, _) = payouts.send(5, 1_000).await;
    for transfer in [&paid, &failed, &lost, &also_lost] {
        payouts.sign(transfer).await;
    }
    assert_eq!(payouts.cancel(&void).await, Ok(RequestState::Cancelled));
    assert_eq!(payouts.cancel(&failed).await, Err(FailureCode::Conflict));
    assert!(!payouts.until(&failed, "signed").await.0.may_attempt);
    payouts.observe(&failed).await;
    payouts.until_closed(&failed, "failed").await;

    // Both arrive before the coordinator can relearn their keys.
    payouts.restore_without_nodes().await;
    let (repeated, _) = payouts.send(4, 1_000).await;
    let (other, _) = payouts.send(5, TOO_MUCH).await;
    (1..=3).for_each(|node| payouts.world.start_node(node));
    payouts.world.until_connected(3).await;
    payouts.until_closed(&void, "void").await;
    payouts.until_closed(&failed, "failed").await;
    assert_eq!(payouts.cancel(&paid).await, Err(FailureCode::Conflict));
    assert!(!payouts.until(&paid, "signed").await.0.may_attempt);
    assert_eq!(payouts.request_state(&paid).await, RequestState::Released);

    // The same payment continues as the original.
    assert_eq!(payouts.until(&repeated, "signed").await.0.transfer_id, lost.digest()[..]);

    // Another payment under a forgotten key must never read as unpaid.
    let is_answered = |status: &v1::TransferStatus| status.vouched_by == "nodes";
    let (status, closing) = payouts.until_status(&other, is_answered).await;
    assert_eq!(status.state, "unknown");
    assert_eq!(closing.unknown_reason, "key_taken");
    assert_eq!(closing.key_holder, also_lost.digest()[..]);
    assert!(status.next_step.ends_with("do not refund it or send a new transfer."));
    assert!(!status.next_step.contains("retry"));
    assert!(status.reasons.iter().all(|reason| reason.code != "transfer_closed"));
    assert_eq!(payouts.request_state(&other).await, RequestState::Failed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_majority_announces_and_closes_transfers_and_one_node_does_not() {
    let mut payouts = Payouts::new().await;
    payouts.world.crash_node(3).await;
    let (denied, state) = payouts.send(1, TOO_MUCH).await;
    assert_eq!((&*state, payouts.request_state(&denied).await), ("void", RequestState::Denied));
    payouts.until_closed(&denied, "void").await;
    assert_eq!(payouts.send(2, 1_000).await.1, "approved");

    payouts.world.crash_node(2).await;
    let (unannounced, state) = payouts.send(3, 1_000).await;
    assert_eq!(state, "waiting");
    let (denied, _) = payouts.send(4, TOO_MUCH).await;
    let (_, closing) = payouts.until(&denied, "unknown").await;
    assert_eq!((&*closing.unknown_reason, closing.commitments.len()), ("nodes_unavailable", 0));
    assert_eq!(payouts.request_state(&denied).await, RequestState::Failed);

    payouts.world.start_node(2);
    payouts.until(&unannounced, "approved").await;
    payouts.until_closed(&denied, "void").await;
    assert_eq!(payouts.request_state(&denied).await, RequestState::Denied);

    // Clients with this cluster file need more commitments than the store has.
    payouts.world.set_threshold(3).await;
    payouts.world.start_node(3);
    payouts.world.until_connected(3).await;
    assert_eq!(payouts.until(&denied, "void").await.1.commitments.len(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_coordinator_relearns_unasked_before_it_answers_or_acts() {
    let mut payouts = Payouts::new().await;
    payouts.world.copy_store();
    payouts.world.crash_node(3).await;
    let (signed, _) = payouts.send(0, 1_000).await;
    payouts.sign(&signed).await;
    let mut unsigned = Vec::new();
    // More than one page of a node's index.
    for number in 1..=130 {
        unsigned.push(payouts.send(number, 1_000).await.0);
    }

    // The only node that answers has seen none of them.
    payouts.world.start_node(3);
    payouts.world.until_connected(3).await;
    payouts.restore_without_nodes().await;
    payouts.world.start_node(3);
    payouts.world.until_connected(1).await;
    let by_key = |key: &str| v1::TransferQuery {
        initiator: signed.intent().initiator.clone(),
        idempotency_key: key.to_owned(),
        ..Default::default()
    };
    let (by_id, by_own_key, work) = tokio::join!(
        payouts.find(query(&signed)),
        payouts.find(by_key(&signed.intent().idempotency_key)),
        payouts.poll(),
    );
    assert_eq!([by_id.err(), by_own_key.err(), work.err()], [Some(FailureCode::Unavailable); 3]);

    payouts.world.start_node(1);
    for transfer in &unsigned {
        let (status, _) = payouts.until(transfer, "waiting").await;
        assert_eq!(status.reasons[0].code, "awaits_repetition");
    }
    payouts.until(&signed, "signed").await;
    assert_eq!(payouts.find(by_key("unused")).await, Err(FailureCode::Unknown));
    let work = payouts.poll().await.expect("it has caught up");
    assert!(work.iter().all(|status| !status.may_attempt));

    payouts.send(1, 1_000).await;
    payouts.sign(&unsigned[0]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_authentic_copy_outweighs_a_majority_that_has_none() {
    let mut payouts = Payouts::new().await;
    payouts.world.copy_store();
    for node in [1, 2] {
        payouts.world.crash_node(node).await;
    }
    // A node that is rolled back denies its attempts, as a malicious one would.
    let snapshot = payouts.world.snapshot_node(1);
    payouts.world.start_node(1);
    payouts.world.until_connected(2).await;
    let mut hidden = Vec::new();
    for number in 0..6 {
        let (transfer, _) = payouts.send(number, 1_000).await;
        payouts.sign(&transfer).await;
        hidden.push(transfer);
    }

    for node in [1, 3] {
        payouts.world.crash_node(node).await;
    }
    payouts.world.roll_back_node(1, &snapshot);
    payouts.world.restore_coordinator().await;
    for (connected, node) in [(1, 1), (2, 2), (3, 3)] {
        payouts.world.start_node(node);
        payouts.world.until_connected(connected).await;
    }
    for transfer in &hidden {
        payouts.until(transfer, "signed").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_spare_a_transfer_waits_for_a_node_and_can_be_closed_without_it() {
    let mut payouts = Payouts::start(3, "").await;
    let (earlier, _) = payouts.send(1, 1_000).await;
    payouts.until(&earlier, "approved").await;
    assert_eq!(payouts.world.readiness().await.spare_nodes, 0);

    payouts.world.crash_node(3).await;
    payouts.world.until_connected(2).await;
    let (cancelled, state) = payouts.send(2, 1_000).await;
    assert_eq!(state, "waiting");
    let (status, _) = payouts.until(&earlier, "waiting").await;
    assert!(status.reasons[0].message.ends_with("node 3 is offline"), "{status:?}");

    // A load balancer must go on sending transfers, cancellations and raw requests.
    let readiness = payouts.world.readiness().await;
    assert_eq!((readiness.blockers, readiness.spare_nodes), (Vec::new(), -1));

    assert_eq!(payouts.cancel(&cancelled).await, Ok(RequestState::Cancelled));
    payouts.until_closed(&cancelled, "void").await;

    payouts.world.start_node(3);
    payouts.sign(&earlier).await;
    let (status, _) = payouts.until(&earlier, "signed").await;
    assert_eq!((status.round, status.attempts.len()), (0, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_a_spare_transfers_are_signed_and_closed_without_a_node() {
    let mut payouts = Payouts::start(4, "").await;
    let (paid, _) = payouts.send(1, 1_000).await;
    let (cancelled, _) = payouts.send(2, 1_000).await;
    payouts.world.crash_node(1).await;
    payouts.world.until_connected(3).await;

    payouts.sign(&paid).await;
    assert_eq!(payouts.cancel(&cancelled).await, Ok(RequestState::Cancelled));
    payouts.until_closed(&cancelled, "void").await;
}
