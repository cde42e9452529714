//! Items that other crates of this workspace need. They are not part of the public API and may
//! change in any release.

use std::{collections::BTreeSet, time::Duration};

use quorate_policy::{chain::Address, transaction::Transaction};
use quorate_proto::internal::books::books_client::BooksClient;
use quorate_proto::internal::fitness::FitnessEvidence;
use quorate_proto::internal::members::FormerMembers;
use quorate_proto::internal::quotes::quotes_client::QuotesClient;
use quorate_proto::internal::receipts::receipts_client::ReceiptsClient;
use quorate_proto::internal::recipients::KnownAddressList;
use quorate_proto::internal::renewals::renewals_client::RenewalsClient;
use quorate_proto::v1::{allowances_client::AllowancesClient, transfers_client::TransfersClient};
use tonic::transport::Channel;

use crate::{
    connect::{Client, ClusterState},
    error::Error,
    requests::deadline_after,
    review::Review,
    status::{RequestId, Status},
};

pub use crate::delays::Delays;
pub use crate::pay_once::{KeyConflict, submit};
pub use crate::stops::{DeliveredStop, deliver_freeze, deliver_suspension, unfrozen_nodes};
pub use crate::transfer::funded::{FundedAddress, funded_addresses};
pub use crate::transfer::quotes::{Quote, default_fee_cap, new_quote, policy_wallet, recent_quote};
pub use crate::transfer::sweeps::{
    MAX_CONSOLIDATED_COINS, consolidation_key, consolidation_threshold, unit_of_all, written_amount,
};

/// Returns the gRPC client of the transfers service, on the client's failover channel.
#[must_use]
pub fn transfers(client: &Client) -> TransfersClient<Channel> {
    client.transfers_api()
}

/// Returns whether a relearnt transfer gets no attempt until its initiator submits it again.
#[must_use]
pub fn awaits_repetition(status: &crate::TransferStatus) -> bool {
    status.reasons.iter().any(|reason| reason.code == quorate_proto::internal::AWAITS_REPETITION)
}

/// Returns a client on the same connection that does not verify closings.
#[must_use]
pub fn without_node_pins(client: &Client) -> Client {
    let mut client = client.clone();
    client.node_pins = None;
    client
}

/// Returns the gRPC client of the allowances service, on the client's failover channel.
#[must_use]
pub fn allowances(client: &Client) -> AllowancesClient<Channel> {
    client.allowances_api()
}

/// Returns the gRPC client of the receipts service, on the client's failover channel.
#[must_use]
pub fn receipts(client: &Client) -> ReceiptsClient<Channel> {
    client.receipts_api()
}

/// Returns the gRPC client of the books service, on the client's failover channel.
#[must_use]
pub fn books(client: &Client) -> BooksClient<Channel> {
    client.books_api()
}

/// Returns the gRPC client of the quotes service, on the client's failover channel.
#[must_use]
pub fn quotes(client: &Client) -> QuotesClient<Channel> {
    client.quotes_api()
}

/// Returns the gRPC client of the renewals service, on the client's failover channel.
#[must_use]
pub fn renewals(client: &Client) -> RenewalsClient<Channel> {
    client.renewals_api()
}

/// Fetches only the state that an offline approver needs for one request. `recipients` are the
/// wallets that it pays.
///
/// # Errors
/// As [`Client::cluster_state`].
pub async fn request_state(
    client: &Client,
    id: RequestId,
    recipients: &BTreeSet<String>,
) -> Result<ClusterState, Error> {
    client.request_state(id, recipients).await
}

/// Returns the latest time at which the delay of a reviewed request can end, in Unix milliseconds.
#[must_use]
pub fn delay_end_ms(review: &Review) -> u64 {
    review.delay_end_ms()
}

/// Returns the transaction of a reviewed request, as decoded locally.
#[must_use]
pub const fn reviewed_transaction(review: &Review) -> &Transaction {
    review.transaction()
}

/// Returns the addresses that the coordinator knows, and that equal or resemble one of these.
///
/// # Errors
/// There are too many addresses, or the coordinator is unavailable.
pub async fn find_known_addresses(
    client: &Client,
    addresses: &[Address],
) -> Result<KnownAddressList, Error> {
    client.find_known_addresses(addresses).await
}

/// Returns the ids of the requests in a saved state.
#[must_use]
pub fn saved_requests(state: &ClusterState) -> Vec<RequestId> {
    state.request_ids().collect()
}

/// Awaits a gRPC call for the client's timeout plus `extra`, the wait of a long poll.
///
/// # Errors
/// The call's error, or [`Error::Retry`] at the timeout.
pub async fn call<T>(
    client: &Client,
    extra: Duration,
    call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
) -> Result<T, Error> {
    client.with_extended_timeout(extra, call).await
}

/// Waits until a request has ended or its status satisfies `stop`.
///
/// # Errors
/// At the timeout, as [`Client::wait`].
pub async fn wait_until(
    client: &Client,
    id: RequestId,
    patience: Duration,
    stop: impl Fn(&Status) -> bool,
) -> Result<Status, Error> {
    let stop = |status: &Status| status.state.has_ended() || stop(status);
    client.until(id, deadline_after(patience)?, patience, &mut |_| (), stop).await
}

/// Returns the retired nodes that may still have a share of a key that pays transfers. The report
/// is not verified.
///
/// # Errors
/// [`Error::Retry`] if the coordinator is unreachable.
pub async fn former_members(client: &Client) -> Result<Vec<FormerMembers>, Error> {
    client.former_members().await
}

/// Returns the nodes' backup statements for a random challenge, and the coordinator's failed
/// checks. Nothing is verified.
///
/// # Errors
/// The coordinator is unreachable.
pub async fn fitness_evidence(
    client: &Client,
    challenge: &[u8; 32],
) -> Result<FitnessEvidence, Error> {
    client.fitness_evidence(challenge).await
}

/// The problems that accompany a readiness report and do not block signing.
#[derive(Debug, Default)]
pub struct ReadinessWarnings {
    /// The wallets whose approved transfers are not being mined.
    pub stalled_wallets: Vec<String>,
    /// The nodes whose latest VM snapshot check timed out.
    pub snapshot_timeouts: Vec<u32>,
}

/// Like [`Client::readiness`], with its warnings.
///
/// # Errors
/// [`Error::Retry`] if the coordinator is unreachable.
pub async fn readiness_and_warnings(
    client: &Client,
) -> Result<(quorate_proto::v1::ReadinessReport, ReadinessWarnings), Error> {
    client.readiness_and_warnings().await
}
