//! The readiness report names the wallets that do not pay, and why.

use std::time::Duration;

use ed25519_dalek::Signer as _;
use prost::Message as _;
use quorate_cluster_testkit::{cluster::now_ms, people::person_key};
use quorate_policy::{amount::Amount, payload::TransferIntent, report::report_hash};
use quorate_proto::v1::{self, FailureCode, RequestState, readiness_client::ReadinessClient};
use quorate_testkit::{edit::EditText as _, postgres::database, wait::Deadline};

use super::{Client, code, outcome, policy, report};
use crate::service::{
    cluster::{Cluster, start, start_again, submission},
    node::{Script, connect_all},
    peers::until_policy,
};

/// Longer than the pause between two checks of the wallets.
const CHECK_PAUSE: Duration = Duration::from_secs(3);

impl Client<'_> {
    async fn readiness(&self) -> v1::ReadinessReport {
        let mut service = ReadinessClient::new(self.channel.clone());
        service.get_readiness(v1::ReadinessQuery {}).await.expect("answers").into_inner()
    }

    /// Waits until the wallet is blocked for exactly these reasons.
    async fn until_blocked(&self, reasons: &[&str]) -> v1::ReadinessReport {
        let deadline = Deadline::start();
        loop {
            let report = self.readiness().await;
            let found = Vec::from_iter(
                report.blocked_wallets.iter().map(|blocked| blocked.reason.as_str()),
            );
            if found == reasons {
                return report;
            }
            deadline.pause(&format!("not {reasons:?}: {report:?}")).await;
        }
    }

    async fn stays_unblocked(&self) {
        tokio::time::sleep(CHECK_PAUSE).await;
        assert_eq!(self.readiness().await.blocked_wallets, []);
    }

    /// Sends a small transfer, and reports that a problem blocks it.
    async fn send_blocked(
        &self,
        number: u8,
        fee_cap: Option<u64>,
        problem: &str,
    ) -> v1::TransferStatus {
        let mut intent = self.intent(number, 1_000);
        let payment = TransferIntent::decode(&intent.raw_tx).expect("decodes");
        let fee_cap = fee_cap.map(Amount::from_u64);
        intent.raw_tx = TransferIntent { fee_cap, ..payment }.encode();
        let transfer = self.send(intent).await.expect("accepted");
        let transfer = self.until(&transfer, "approved", "coordinator").await;

        let entry = v1::ChainReport { problem: problem.into(), ..outcome(&transfer, "blocked") };
        let accepted =
            self.transfers().report_chain_state(report("relayer", vec![entry], Vec::new())).await;
        assert!(accepted.expect("answers").into_inner().ignored.is_empty());
        transfer
    }

    async fn report_balance(&self, lamports: u64) {
        let balance = v1::Balance {
            wallet: "hot".into(),
            asset: "native".into(),
            amount: lamports.to_string(),
            ..Default::default()
        };
        let report = report("relayer", Vec::new(), vec![balance]);
        self.transfers().report_chain_state(report).await.expect("accepted");
    }

    /// Sends a report of the relayer that is dated in three hours, and returns the refusal.
    async fn report_early(&self, signer: &str) -> Option<FailureCode> {
        let report = v1::RelayerReport {
            cluster_id: "c-test".into(),
            relayer: "relayer".into(),
            issued_ms: now_ms() + 3 * 3_600_000,
            ..Default::default()
        };
        let report = report.encode_to_vec();
        let signature = person_key(signer).sign(&report_hash(&report)).to_vec();
        let signed = v1::SignedRelayerReport { report: report.into(), signature: signature.into() };
        code(self.transfers().report_chain_state(signed).await)
    }

    /// Pays 95% of the limit with raw requests, which need no approval.
    async fn spend_limit(&self) {
        for number in 100..119 {
            let paid =
                self.requests().submit(submission(self.cluster.intent(number, 995_000))).await;
            assert_eq!(paid.expect("answers").into_inner().state(), RequestState::Released);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_spent_limit_blocks_its_wallet_until_it_is_raised() {
    let (cluster, running) = start("");
    let hash = cluster.install(&running, policy(&cluster), 1).await;
    let nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let client = Client::new(&cluster, &running, hash).await;

    client.spend_limit().await;
    let oversized = client.send(client.intent(1, 50_000_000)).await.expect("accepted");
    client.until(&oversized, "void", "nodes").await;
    client.stays_unblocked().await;

    let denied = client.send(client.intent(2, 2_000_000)).await.expect("accepted");
    client.until(&denied, "void", "nodes").await;
    let report = client.until_blocked(&["limit_spent"]).await;
    let blocked = &report.blocked_wallets[0];
    assert_eq!(blocked.wallet, "hot");
    assert!(blocked.message.contains("limit of wallet hot for native is spent"), "{blocked:?}");

    drop(nodes);
    running.stop().await;
    let running = start_again(&cluster);
    let client = Client::new(&cluster, &running, hash).await;
    client.until_blocked(&["limit_spent"]).await;

    let raised = policy(&cluster)
        .edit("version = 1", &format!("version = 2\nprev_hash = \"{hash}\""))
        .edit("\"20000000\"", "\"40000000\"");
    cluster.install(&running, raised, 2).await;
    client.until_blocked(&[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fee_bump_that_a_limit_denies_blocks_its_wallet() {
    let (cluster, running) = start("");
    let hash = cluster.install(&running, policy(&cluster), 1).await;
    let _nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let client = Client::new(&cluster, &running, hash).await;

    client.spend_limit().await;
    let transfer = client.send(client.intent(1, 1_000)).await.expect("accepted");
    let transfer = client.until(&transfer, "approved", "coordinator").await;
    let transfer = client.sign(&transfer, 0).await;
    client.stays_unblocked().await;

    let entry = v1::ChainReport { problem: "limit_spent".into(), ..outcome(&transfer, "blocked") };
    let report = report("relayer", vec![entry], Vec::new());
    client.transfers().report_chain_state(report).await.expect("accepted");
    client.until_blocked(&["limit_spent"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fees_block_a_wallet_unless_the_cap_is_a_single_transfers_own() {
    let (cluster, running) = start("");
    let hash = cluster.install(&running, policy(&cluster), 1).await;
    let _nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let client = Client::new(&cluster, &running, hash).await;

    client.send_blocked(1, Some(20_000), "fee_above_cap").await;
    client.stays_unblocked().await;

    let before = client.readiness().await;
    let transfer = client.send_blocked(2, None, "fee_above_cap").await;
    let report = client.until_blocked(&["fee_above_cap"]).await;
    assert_eq!(report.blockers, before.blockers, "the health check does not change");

    client.sign(&transfer, 0).await;
    client.until_blocked(&[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lack_of_funds_blocks_a_wallet_that_is_empty_or_holds_up_several_transfers() {
    let (cluster, running) = start("");
    let hash = cluster.install(&running, policy(&cluster), 1).await;
    let _nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let client = Client::new(&cluster, &running, hash).await;

    client.report_balance(0).await;
    client.stays_unblocked().await;
    let first = client.send_blocked(1, None, "no_funds").await;
    client.until_blocked(&["no_funds"]).await;
    client.report_balance(100_000).await;
    client.until_blocked(&[]).await;

    client.send_blocked(2, None, "no_funds").await;
    client.send_blocked(3, None, "no_gas").await;
    client.until_blocked(&["no_funds"]).await;
    client.cancel(&first).await.expect("cancels");
    client.until_blocked(&[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_relayers_own_refused_report_blocks_its_wallets() {
    let (cluster, running) = start("");
    let hash = cluster.install(&running, policy(&cluster), 1).await;
    let client = Client::new(&cluster, &running, hash).await;

    assert_eq!(client.report_early("observer").await, Some(FailureCode::NotAuthorised));
    client.stays_unblocked().await;

    assert_eq!(client.report_early("relayer").await, Some(FailureCode::NotYet));
    let report = client.until_blocked(&["reports_refused"]).await;
    assert!(report.blocked_wallets[0].message.ends_with("relayer relayer"), "{report:?}");
    client.report_balance(1).await;
    client.until_blocked(&[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn coordinators_on_one_database_name_the_same_blocked_wallets() {
    let Some(database) = database() else { return };
    let started = tokio::task::spawn_blocking(move || {
        let cluster = Cluster::new("");
        cluster.share_keys(&database);
        let running = ["one", "two"].map(|name| cluster.start_shared(name, &database));
        (cluster, running)
    });
    let (cluster, [one, two]) = started.await.expect("starts");
    let hash = cluster.install(&one, policy(&cluster), 1).await;
    until_policy(&cluster, &two, 1).await;
    let _nodes = connect_all(&cluster, &one, [Script::Keeps; 3]).await;
    let busy = Client::new(&cluster, &one, hash).await;
    let idle = Client::new(&cluster, &two, hash).await;

    busy.send_blocked(1, None, "fee_above_cap").await;
    busy.spend_limit().await;
    busy.send(busy.intent(2, 2_000_000)).await.expect("accepted");
    busy.report_early("relayer").await;
    idle.until_blocked(&["reports_refused", "limit_spent", "fee_above_cap"]).await;

    idle.report_balance(1).await;
    busy.until_blocked(&["limit_spent", "fee_above_cap"]).await;
}
