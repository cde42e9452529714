//! `quorate transfer import --dry-run`: evaluates the new rows of a payout file on this machine.
//!
//! The rows are signed with stand-in keys only, so the coordinator gets nothing that it could have
//! paid. It supplies the restrictions and the address lists, but not what was spent earlier.

use std::collections::{BTreeMap, BTreeSet};

use quorate_client::Client;
use quorate_node_cli::clock::now_ms;
use quorate_policy::{
    chain::{Address, Asset, Chain},
    document::{
        Document,
        address_book::entry::{AddressListEntry, Recipient},
        address_list::ListId,
        restriction::in_force::with_restrictions,
    },
    time::Period,
    trial::{Outcome, Payment, Trial},
    wallet_selector::wallet_id,
};
use quorate_proto::v1;

use super::results::PayoutRow;
use crate::{
    fail::{Exit, Fail},
    payouts::Payout,
    verbs::address,
};

/// Evaluates the unsent rows in order, each on top of those before it. Returns the outcomes by line.
pub(super) async fn evaluate(
    client: &Client,
    policy: &Document,
    rows: &[PayoutRow],
) -> Result<BTreeMap<usize, Outcome>, Fail> {
    let payouts = Vec::from_iter(rows.iter().filter(|row| row.is_unsent()).map(|row| &row.payout));
    let restrictions =
        client.restrictions().await?.into_iter().map(|entry| entry.restriction).collect();
    let entries = list_entries(client, policy, &payouts).await?;
    let wallets = client.reported_wallets().await?;

    let policy = with_restrictions(policy.clone(), restrictions);
    let mut trial = Trial::new(&policy, now_ms()?);
    trial.list(entries);

    let mut outcomes = BTreeMap::new();
    for Payout { line, transfer, .. } in payouts {
        let id = wallet_id(&transfer.wallet);
        let wallet = wallets.iter().find(|wallet| wallet.id == id).ok_or_else(|| {
            Fail::new(Exit::Unavailable, format!("the coordinator does not list wallet {id}"))
                .hint("the policy may just have changed; run the same command again")
        })?;

        let payment = Payment {
            initiator: transfer.initiator.clone(),
            wallet: transfer.wallet.clone(),
            amount: transfer.amount.clone(),
            to: Some(transfer.recipient.clone()),
            memo: transfer.memo.clone(),
            fee_cap: transfer.fee_cap.clone(),
            lifetime: u64::try_from(transfer.lifetime.as_millis()).ok().map(Period::from_ms),
            ..Payment::default()
        };
        let outcome = trial
            .submit(&payment, wallet)
            .map_err(|error| Fail::invalid(format_args!("line {line}: {error}")))?;
        outcomes.insert(*line, outcome);
    }
    Ok(outcomes)
}

/// Fetches the active and the waiting entries of the rows' recipients.
async fn list_entries(
    client: &Client,
    policy: &Document,
    payouts: &[&Payout],
) -> Result<Vec<(ListId, AddressListEntry, u64)>, Fail> {
    if policy.address_lists().is_empty() {
        return Ok(Vec::new());
    }

    let states = ["active", "waiting"].map(str::to_owned).into();
    let query = v1::AddressQuery { states, ..Default::default() };
    let (listed, _) = address::list::fetch(client, query, None).await?;

    let recipients = BTreeSet::from_iter(payouts.iter().map(|payout| &payout.payment.recipient));
    let relevant = listed.iter().filter(|entry| recipients.contains(&entry.address));
    relevant.map(read_entry).collect::<Option<_>>().ok_or_else(|| {
        Fail::new(Exit::Security, "the coordinator lists an invalid address book entry")
            .hint("tell the coordinator's operator")
    })
}

fn read_entry(listed: &v1::ListedAddress) -> Option<(ListId, AddressListEntry, u64)> {
    let recipient = Recipient {
        chain: Chain::parse(&listed.chain).ok()?,
        address: Address::parse(&listed.address).ok()?,
        tag: Some(listed.tag.clone()).filter(|tag| !tag.is_empty()),
    };
    let assets = listed.assets.iter().map(|asset| Asset::parse(asset).ok());
    let entry = AddressListEntry {
        recipient,
        assets: assets.collect::<Option<_>>()?,
        label: listed.label.clone(),
    };

    // This machine's clock may be behind the coordinator's, which has seen the wait end.
    let effective_ms = if listed.state == "active" { 0 } else { listed.effective_ms };
    Some((ListId::parse(&listed.list).ok()?, entry, effective_ms))
}
