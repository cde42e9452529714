//! Revokes an allowance through the cluster, for `quorate wallet allowance` and the watcher.

use std::time::Duration;

use futures_util::future::BoxFuture;
use quorate_chain_access::{
    access::ChainError,
    evm::{Allowance, Allowances},
};
use quorate_chain_common::initiator::{Initiator, RepeatableRequest};
use quorate_client::{Client, RequestId};
use quorate_policy::document::Document;

/// Revokes the allowances that chain access finds. That crate holds no key, so it cannot.
pub trait Revoke {
    /// Has a revocation signed under the policy and broadcasts it. Returns its request and its
    /// transaction hash. Repeating the call continues a request that waits for approvals.
    ///
    /// # Errors
    /// The call would fail, its fee is above the wallet's, or it is not signed in time.
    fn revoke<'a>(
        &'a self,
        client: &'a Client,
        policy: &'a Document,
        initiator: &'a Initiator,
        allowance: &'a Allowance,
        patience: Duration,
    ) -> BoxFuture<'a, Result<(RequestId, String), ChainError>>;
}

impl Revoke for Allowances {
    fn revoke<'a>(
        &'a self,
        client: &'a Client,
        policy: &'a Document,
        initiator: &'a Initiator,
        allowance: &'a Allowance,
        patience: Duration,
    ) -> BoxFuture<'a, Result<(RequestId, String), ChainError>> {
        Box::pin(async move {
            let draft = self.draft_revocation(policy, allowance).await?;
            let request = RepeatableRequest {
                wallet: draft.wallet,
                raw_tx: draft.raw_tx,
                kind: "revoke",
                purpose: format!("{} {}", allowance.id(), draft.nonce),
            };
            let id = initiator.submit_or_resume(client, request).await?;
            let signed = client.wait(id, patience).await?;
            Ok((id, self.broadcast(signed.signed_tx()).await?))
        })
    }
}
