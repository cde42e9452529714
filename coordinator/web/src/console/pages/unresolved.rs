//! The inbox's list of transfers whose outcome is unknown.

use quorate_coordinator_engine::clock;
use quorate_policy::{
    chain::{Address, Asset, Chain},
    labels::Labels,
};
use quorate_proto::{states::TransferState, v1};

use super::inbox::Item;
use crate::console::{display::Tone, visit::Visit};

/// Maximum transfers listed.
const TRANSFERS: u32 = 10;
/// Maximum age of a listed transfer's last change: 30 days. An expired transfer may never be
/// resolved.
const LISTED_MS: u64 = 30 * 86_400_000;

fn label<'l>(labels: &'l Labels<'_>, transfer: &v1::TransferStatus) -> Option<&'l str> {
    let chain = Chain::parse(&transfer.chain).ok()?;
    let asset = Asset::parse(&transfer.asset).ok()?;
    labels.of(chain, asset, Address::parse(&transfer.recipient).ok()?)
}

/// Returns the newest of them, except those with a retry, which the inbox lists as a request.
pub(super) async fn items(visit: &Visit) -> Result<Vec<Item>, v1::Failure> {
    let state = TransferState::Unknown.to_string();
    let query = v1::ListTransfersQuery { state, limit: TRANSFERS, ..Default::default() };
    let (transfers, _) = visit.calls.list_transfers(query).await?;

    let t = visit.guest.t;
    let now_ms = clock::now_ms();
    let labels = visit.labels();
    let listed = transfers.iter().map(|shown| &shown.status).filter(|transfer| {
        transfer.retry_id.is_empty() && now_ms.saturating_sub(transfer.updated_ms) < LISTED_MS
    });
    let item = |transfer: &v1::TransferStatus| {
        let id = hex::encode(&transfer.transfer_id);
        let recipient = label(&labels, transfer).unwrap_or(&transfer.recipient);
        Item {
            path: format!("/console/requests/{id}"),
            id,
            title: t.fill("payment.to", &[&transfer.amount_text, &recipient]),
            about: t.fill("inbox.from", &[&transfer.wallet, &transfer.initiator]),
            state: Tone::Bad.says(t.say("transfer_state.unknown")),
            expires_ms: None,
            effective: None,
            is_selectable: false,
        }
    };
    Ok(listed.map(item).collect())
}
