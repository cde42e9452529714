//! Reads solidified balances from one endpoint. Its API has neither batches nor past state.

use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
};
use serde::Deserialize;
use serde_json::json;

use super::{
    node::{self, SOLID, post},
    transaction::{TronAddress, balance_call},
};
use crate::{
    balances::Reading,
    rpc::{Endpoint, RpcError},
};

/// The balances of one reading. More would take so long that it spanned many blocks.
pub(crate) const MAX_BALANCES: usize = 8;

/// An account. The API omits a balance of zero, and all fields of an account that is not activated.
#[derive(Deserialize)]
struct Account {
    #[serde(default)]
    balance: u64,
}

/// The balances of a Tron network at one endpoint.
pub(crate) struct TronBalances(Endpoint);

impl TronBalances {
    pub(crate) const fn new(endpoint: Endpoint) -> Self {
        Self(endpoint)
    }

    /// Counts one call for each pair, and the two that read the height.
    pub(crate) const fn calls(pairs: usize) -> usize {
        pairs.saturating_add(2)
    }

    pub(crate) async fn read(&self, pairs: &[(Address, Asset)]) -> Result<Reading, RpcError> {
        let before = node::block(&self.0, SOLID, None).await?;
        let mut amounts = Vec::new();
        for pair in pairs {
            amounts.push(self.read_one(*pair).await?);
        }
        let after = node::block(&self.0, SOLID, None).await?;
        // A load balancer can answer the later call from a node that is behind.
        let heights = before.number.min(after.number)..=before.number.max(after.number);
        Ok(Reading { heights, hash: (before == after).then(|| hex::encode(after.id)), amounts })
    }

    async fn read_one(&self, (owner, asset): (Address, Asset)) -> Result<Option<Amount>, RpcError> {
        let misdirected = || self.0.invalid("asked for another chain's balance");
        let owner = TronAddress::of(owner).ok_or_else(misdirected)?;
        if asset == Asset::Native {
            let body = json!({"address": owner.to_hex()});
            let account: Account = post(&self.0, SOLID, "getaccount", body).await?;
            return Ok(Some(account.balance.into()));
        }
        let token = TronAddress::of_token(asset).ok_or_else(misdirected)?;
        Ok(node::simulate(&self.0, SOLID, owner, token, &balance_call(owner)).await?.amount())
    }
}
