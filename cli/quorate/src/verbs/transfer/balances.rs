//! `quorate transfer balances`.

use std::time::Duration;

use quorate_client::{Client, Error};
use quorate_policy::time::format_utc;
use quorate_proto::v1::{WalletTotal, WalletTotalsQuery};
use serde_json::json;

use crate::{
    context::Context,
    fail::Fail,
    output::{Reply, printable},
};

/// Returns the totals of one wallet, or for an empty name of all, according to the books.
async fn wallet_totals(client: &Client, wallet: &str) -> Result<Vec<WalletTotal>, Error> {
    let mut books = client.books_api();
    let query = WalletTotalsQuery { wallet: wallet.to_owned() };
    Ok(client.with_extended_timeout(Duration::ZERO, books.list_wallet_totals(query)).await?.totals)
}

pub(super) async fn run(context: &Context, wallet: &str) -> Result<Reply, Fail> {
    let client = context.connect("client").await?;
    let balances = client.balances(wallet).await?;
    let totals = wallet_totals(&client, wallet).await?;

    let lines = balances.iter().map(|balance| {
        let amount = &balance.amount_text;
        let at = format_utc(balance.reported_ms);
        printable(&format!(
            "{:<16} {amount:>28}  reported by {} at {at}, block {}",
            balance.wallet, balance.reported_by, balance.block
        ))
    });
    let mut lines = Vec::from_iter(lines);
    if lines.is_empty() {
        lines.push("no relayer has reported a balance".to_owned());
    }

    if !totals.is_empty() {
        lines.push("\nTotals with deposit addresses, according to the books:".to_owned());
    }
    lines.extend(totals.iter().map(|total| {
        printable(&format!(
            "{:<16} {:>28}  of which {} at deposit addresses, block {}",
            total.wallet, total.amount_text, total.at_deposit_addresses_text, total.block
        ))
    }));

    let balances = balances.iter().map(|balance| {
        json!({
            "wallet": balance.wallet, "asset": balance.asset, "amount": balance.amount, "amount_text": balance.amount_text,
            "block": balance.block, "reported_by": balance.reported_by, "reported_ms": balance.reported_ms,
        })
    });
    let totals = totals.iter().map(|total| {
        json!({
            "wallet": total.wallet, "asset": total.asset, "amount": total.amount, "amount_text": total.amount_text,
            "at_deposit_addresses": total.at_deposit_addresses,
            "at_deposit_addresses_text": total.at_deposit_addresses_text, "held": total.held,
            "block": total.block, "reconciled_ms": Some(total.reconciled_ms).filter(|ms| *ms > 0),
        })
    });
    let json = json!({"balances": Vec::from_iter(balances), "totals": Vec::from_iter(totals)});
    Ok(Reply::new(lines.join("\n"), json))
}
