//! Reads confirmed balances from one endpoint, with a scan of its UTXO set. The scan waits for any
//! other one that the node is running.

use ::bitcoin::{Script, ScriptBuf};
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
};

use super::{coins::total, node::Node, script_of};
use crate::{
    balances::Reading,
    rpc::{Endpoint, Endpoints, RpcError},
};

/// The balances of a Bitcoin network at one endpoint. They include immature coinbase outputs.
pub(crate) struct BitcoinBalances(Node);

impl BitcoinBalances {
    pub(crate) fn new(endpoint: Endpoint) -> Self {
        Self(Node::new(Endpoints::only(endpoint)))
    }

    pub(crate) async fn read(&self, pairs: &[(Address, Asset)]) -> Result<Reading, RpcError> {
        let scripts: Vec<Option<ScriptBuf>> = pairs.iter().map(coin_script).collect();
        let wanted: Vec<&Script> = scripts.iter().flatten().map(ScriptBuf::as_script).collect();
        let (block, found) = self.0.scan(&wanted).await?;

        let amount = |script: &ScriptBuf| {
            found.get(script).map_or(Amount::ZERO, |coins| total(coins).into())
        };
        Ok(Reading {
            heights: block.height..=block.height,
            hash: Some(block.hash.to_string()),
            amounts: scripts.iter().map(|script| script.as_ref().map(amount)).collect(),
        })
    }
}

/// Returns `None` for an address or asset of another family.
fn coin_script((owner, asset): &(Address, Asset)) -> Option<ScriptBuf> {
    if *asset == Asset::Native { script_of(owner) } else { None }
}
