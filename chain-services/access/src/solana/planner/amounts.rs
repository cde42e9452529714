//! Quotes, and the amount that a token delivers.

use futures_util::future::BoxFuture;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
    solana::{TokenProgram, attempt::MIN_COMPUTE_UNITS, marker::MARKER_LAMPORTS},
};
use serde_json::{Value, json};

use crate::{
    driver::{AmountReader, Driver as _, Job, Quote},
    rpc::{Endpoint, RpcError},
    solana::{
        MIN_BALANCE, SolanaDriver,
        message::fee,
        node::{ANY_VERSION, FINALIZED},
    },
};

/// Returns the rise of an owner's balance of a mint in a transaction; `None` if the answer does not
/// show one.
fn token_gain(transaction: &Value, mint: Address, owner: Address) -> Option<u64> {
    let mint = mint.to_string();
    let owner = owner.to_string();
    let is_own = |account: &&Value| {
        account.get("mint").is_some_and(|named| *named == mint)
            && account.get("owner").is_some_and(|named| *named == owner)
    };
    let amounts_in = |list: &str| -> Option<Vec<u64>> {
        let accounts = transaction.get("meta")?.get(list)?.as_array()?.iter().filter(is_own);
        accounts
            .map(|account| account.pointer("/uiTokenAmount/amount")?.as_str()?.parse().ok())
            .collect()
    };
    let sum = |amounts: Vec<u64>| amounts.into_iter().try_fold(0, u64::checked_add);

    // An account that the transaction creates has no earlier balance, but it must have a later one.
    let before = amounts_in("preTokenBalances")?;
    let after = amounts_in("postTokenBalances")?;
    if after.is_empty() {
        return None;
    }
    sum(after)?.checked_sub(sum(before)?)
}

impl AmountReader for SolanaDriver {
    fn quote<'a>(&'a mut self, asset: &'a Asset) -> BoxFuture<'a, Result<Quote, RpcError>> {
        Box::pin(async move {
            let (balance, block) = self.balance(asset).await?;
            let fee = Amount::from_u64(fee(MIN_COMPUTE_UNITS, self.market_price().await?.offer));
            let reserve = Amount::from_u64(MARKER_LAMPORTS.saturating_add(MIN_BALANCE));
            Ok(Quote { balance, fee, reserve, block })
        })
    }

    /// Only Token-2022 has transfer fees.
    fn received<'a>(
        &'a self,
        job: &'a Job,
        signature: &'a str,
    ) -> BoxFuture<'a, Result<Option<Amount>, RpcError>> {
        Box::pin(async move {
            let Asset::SplMint(mint) = job.payment.asset else { return Ok(None) };
            let mint = Address::from_bytes(mint);
            let program = self.node.mint(mint).await?.map(|mint| mint.program);
            if program != Some(TokenProgram::Token2022) {
                return Ok(None);
            }
            let read = |endpoint: Endpoint| async move {
                let config = json!({"commitment": FINALIZED, "encoding": "json", "maxSupportedTransactionVersion": ANY_VERSION});
                let found: Value =
                    endpoint.call("getTransaction", json!([signature, config])).await?;
                Ok(token_gain(&found, mint, job.payment.recipient))
            };
            Ok(self.account.endpoints.agreed(read).await?.map(Amount::from_u64))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_gain_is_that_of_the_recipient_and_the_mint() {
        let [mint, owner, other] = [1, 2, 3].map(|byte| Address::from_bytes([byte; 32]));
        let account = |mint: Address, owner: Address, amount: &str| json!({"mint": mint.to_string(), "owner": owner.to_string(), "uiTokenAmount": {"amount": amount}});
        let gain = |before: Value, after: Value| {
            let found = json!({"meta": {"preTokenBalances": before, "postTokenBalances": after}});
            token_gain(&found, mint, owner)
        };
        let after = json!([
            account(mint, other, "0"),
            account(mint, owner, "99"),
            account(other, owner, "5")
        ]);
        assert_eq!(gain(json!([account(mint, other, "100")]), after.clone()), Some(99));
        assert_eq!(gain(json!([account(mint, owner, "9")]), after.clone()), Some(90));
        assert_eq!(gain(Value::Null, after), None);
        assert_eq!(gain(json!([]), json!([])), None);
    }
}
