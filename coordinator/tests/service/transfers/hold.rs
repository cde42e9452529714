//! A payment that has waited for a budget's approvals and has a recipient warning needs them, also
//! after the budget has refilled.

use std::time::Duration;

use prost::bytes::Bytes;
use quorate_policy::{
    chain::Address,
    intent::Intent,
    recipients::{KnownAddresses, Payee},
    solana::{Version, build},
};
use quorate_proto::v1::{self, FailureCode, RequestState};
use quorate_testkit::wait::Deadline;

use super::{
    Client,
    budgets::{ABOVE, THREE_PAYMENTS, with_budget},
    code,
};
use crate::service::{
    cluster::{freeze, start, start_again, submission},
    node::{Script, connect_all},
};

const HELD: &str = "recipient_warning";
/// A budget that only delays needs a hard cap beside it.
const CAP: &str = "[[budget]]\nid = \"cap\"\nmax = \"1 SOL\"\nwindow = \"24h\"\n";
const PAYEE: Address = Address::from_bytes([9; 32]);
const OFF_CURVE: Address = Address::from_bytes([2; 32]);

/// Returns an address that has no warning until `PAYEE` is known.
fn lookalike() -> Address {
    let genuine = PAYEE.to_string();
    let candidates = ('a'..='k').map(|middle| {
        Address::parse(&format!("{}{middle}{}", genuine.split_at(20).0, genuine.split_at(21).1))
            .expect("valid")
    });
    let is_unsuspicious = |address: &Address| {
        KnownAddresses::new(&[*address]).warning(Payee::of_transfer(*address)).is_none()
    };
    candidates.filter(|address| *address != PAYEE).find(is_unsuspicious).expect("one has a key")
}

fn codes(reasons: &[v1::Reason]) -> Vec<&str> {
    reasons.iter().map(|reason| reason.code.as_str()).collect()
}

impl Client<'_> {
    async fn submit_raw(&self, number: u8, to: Address) -> v1::RequestStatus {
        let from = Address::from_bytes(self.cluster.wallet_key());
        let raw_tx = build::transfer(from, to, 1_000, [number; 32], Version::V0).expect("builds");
        let intent = Intent { raw_tx, ..self.cluster.intent(number, 0) };
        self.requests().submit(submission(intent)).await.expect("answers").into_inner()
    }

    async fn until_request(
        &self,
        request: &v1::RequestStatus,
        state: RequestState,
    ) -> v1::RequestStatus {
        let deadline = Deadline::start();
        loop {
            let query = v1::RequestQuery { request_id: request.request_id.clone() };
            let status = self.requests().get_request(query).await.expect("answers").into_inner();
            if status.state() == state {
                return status;
            }
            deadline.pause(&format!("not {state:?}: {status:?}")).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_approval_ends_the_hold_of_a_payment_with_a_recipient_warning() {
    let (cluster, running) = start("");
    let text = with_budget(&cluster, &[THREE_PAYMENTS, ABOVE]);
    let policy = cluster.install(&running, text, 1).await;
    let nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let client = Client::new(&cluster, &running, policy).await;

    let ready = client.send_several(3).await;
    let held = client.send_to(3, OFF_CURVE, "").await;
    assert_eq!(codes(&held.reasons), [HELD, "approvals_missing"]);
    assert_eq!(held.reasons[0].remedy, "check the recipient, then have it approved or reject it");
    let raw = client.submit_raw(4, OFF_CURVE).await;
    assert_eq!(codes(&raw.reasons), [HELD, "approvals_missing"]);
    let warned_later = client.send_to(5, lookalike(), "").await;
    assert_eq!(codes(&warned_later.reasons), ["approvals_missing", "limit"]);
    let plain = client.send_to(6, PAYEE, "").await;

    client.report(&client.sign(&ready[0], 0).await, "final").await;
    assert_ne!(client.budgets(&plain.transfer_id).await[0].refills_ms, 0);
    for transfer in [&held, &warned_later] {
        assert_eq!(client.budgets(&transfer.transfer_id).await[0].refills_ms, 0);
    }

    drop(nodes);
    running.stop().await;
    let running = start_again(&cluster);
    let _nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let client = Client::new(&cluster, &running, policy).await;

    // The budget then has room for two, and the held payments are the oldest.
    for transfer in &ready[1..] {
        client.cancel(transfer).await.expect("cancelled");
    }
    client.until(&plain, "approved", "coordinator").await;
    client.until_reason(&warned_later, HELD).await;
    assert_eq!(client.get(&held).await.state, "waiting");
    assert_eq!(code(client.attempt(&held, 0).await), Some(FailureCode::Unavailable));
    assert!(client.until_request(&raw, RequestState::Announced).await.signature.is_empty());

    client.approve(&raw.request_id).await;
    assert!(!client.until_request(&raw, RequestState::Released).await.signature.is_empty());
    client.approve(&warned_later.transfer_id).await;
    let approved = client.until(&warned_later, "approved", "coordinator").await;
    assert_eq!(codes(&approved.reasons), [""; 0]);

    // A freeze replaces the reasons, in which the hold is stored.
    let statements = vec![freeze("erin")];
    client.requests().freeze(v1::OrderRequest { statements }).await.expect("freezes");
    client.until_reason(&held, "frozen").await;
    assert_eq!(codes(&client.get(&held).await.reasons), ["frozen", HELD, "approvals_missing"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_held_payment_must_be_rejected_once_its_budget_takes_no_approvals() {
    for above in ["", "above = { delay = \"1s\" }\n"] {
        let (cluster, running) = start("");
        let text = with_budget(&cluster, &[THREE_PAYMENTS, ABOVE]);
        let policy = cluster.install(&running, text, 1).await;
        let _nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
        let client = Client::new(&cluster, &running, policy).await;
        client.send_several(3).await;
        let held = client.send_to(3, OFF_CURVE, "").await;

        // The delay has then passed when the second version takes effect.
        tokio::time::sleep(Duration::from_secs(1)).await;
        let version = format!("version = 2\nprev_hash = \"{policy}\"");
        let text = with_budget(&cluster, &[THREE_PAYMENTS, above, CAP]);
        cluster.install(&running, text.replacen("version = 1", &version, 1), 2).await;

        let deadline = Deadline::start();
        let mut status = client.get(&held).await;
        while codes(&status.reasons) != [HELD] {
            deadline.pause(&format!("more than the hold: {status:?}")).await;
            status = client.get(&held).await;
        }
        assert_eq!(status.state, "waiting");
        let remedy = "it can no longer be approved under this budget, so reject it";
        assert_eq!(status.reasons[0].remedy, remedy);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_held_payment_that_cannot_be_approved_uses_no_other_budget() {
    let (cluster, running) = start("");
    let text = with_budget(&cluster, &[THREE_PAYMENTS, ABOVE, CAP]);
    let policy = cluster.install(&running, text, 1).await;
    let _nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let client = Client::new(&cluster, &running, policy).await;
    let used_of_cap = async || {
        let mut budgets = client.budgets(&Bytes::new()).await.into_iter();
        budgets.find(|budget| budget.budget == "cap").expect("listed").used
    };
    client.send_several(3).await;
    let used_by_three = used_of_cap().await;
    let held = client.send_to(3, OFF_CURVE, "").await;

    tokio::time::sleep(Duration::from_secs(1)).await;
    let version = format!("version = 2\nprev_hash = \"{policy}\"");
    let text = with_budget(&cluster, &[THREE_PAYMENTS, "above = { delay = \"1s\" }\n", CAP]);
    cluster.install(&running, text.replacen("version = 1", &version, 1), 2).await;
    let deadline = Deadline::start();
    while codes(&client.get(&held).await.reasons) != [HELD] {
        deadline.pause("more than the hold").await;
    }

    assert_eq!(used_of_cap().await, used_by_three);
}
