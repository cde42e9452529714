//! Reports an account's balances and quotes.
//!
//! An *account* is one sending address. A *quote* states a balance and the current fee for sending
//! it.

use quorate_chain_access::{driver::Quote, rpc::RpcError};
use quorate_policy::chain::Asset;
use quorate_proto::v1;

use super::Worker;

impl Worker {
    /// Makes the quotes that clients have requested from the coordinator.
    pub(super) async fn report_quotes(&mut self) {
        for asset in self.relayer.wanted_quotes(&self.name) {
            match self.open.driver.quote(&asset).await {
                Ok(quote) => {
                    self.relayer.finish_quote(&self.name, asset);
                    self.send_quote(asset, &quote);
                }
                Err(error) => {
                    tracing::debug!(
                        account = self.name,
                        %asset,
                        %error,
                        "no quote"
                    );

                    // During an outage the other quotes would probably fail too, and delay the
                    // account's transfers. The next step tries again.
                    let is_outage =
                        !matches!(error, RpcError::Invalid(_) | RpcError::Rejected { .. });
                    if is_outage {
                        return;
                    }
                    self.relayer.finish_quote(&self.name, asset);
                }
            }
        }
    }

    fn send_quote(&self, asset: Asset, quote: &Quote) {
        self.relayer.reports.add_quote(v1::Quote {
            wallet: self.name.clone(),
            asset: asset.to_string(),
            balance: quote.balance.to_string(),
            fee: quote.fee.to_string(),
            reserve: quote.reserve.to_string(),
            block: quote.block,
            // The coordinator sets the time.
            reported_ms: 0,
        });
    }

    pub(super) async fn report_balances(&mut self) {
        for asset in self.reported_assets() {
            match self.open.driver.balance(&asset).await {
                Ok((amount, block)) => self.relayer.reports.add_balance(v1::Balance {
                    wallet: self.name.clone(),
                    asset: asset.to_string(),
                    amount: amount.to_string(),
                    block,
                    ..Default::default()
                }),
                Err(error) => tracing::debug!(
                    account = self.name,
                    %asset,
                    %error,
                    "no balance"
                ),
            }
        }
    }

    /// Returns the chain's coin, and the tokens that the policy names on the chain.
    fn reported_assets(&self) -> Vec<Asset> {
        let policy = self.relayer.cluster.policy();
        let mut assets = vec![Asset::Native];
        for named in policy.assets() {
            if named.chain == self.open.account.chain && named.asset != Asset::Native {
                assets.push(named.asset);
            }
        }
        assets
    }
}
