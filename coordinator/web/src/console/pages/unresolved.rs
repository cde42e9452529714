//! The inbox's lists of transfers whose outcome is unknown, and of those that are stuck.

use quorate_coordinator_engine::clock;
use quorate_policy::{
    chain::{Address, Asset, Chain},
    labels::Labels,
};
use quorate_proto::{
    states::{Stateful as _, TransferState},
    v1,
};

use super::inbox::Item;
use crate::console::{display::Tone, text::Text, transfer_status, visit::Visit};

/// Maximum transfers in each list.
const TRANSFERS: u8 = 10;
/// Maximum age of a listed transfer's last change: 30 days. An expired transfer may never be
/// resolved.
const LISTED_MS: u64 = 30 * 86_400_000;

fn label<'l>(labels: &'l Labels<'_>, transfer: &v1::TransferStatus) -> Option<&'l str> {
    let chain = Chain::parse(&transfer.chain).ok()?;
    let asset = Asset::parse(&transfer.asset).ok()?;
    labels.of(chain, asset, Address::parse(&transfer.recipient).ok()?)
}

fn item(t: Text, labels: &Labels<'_>, transfer: &v1::TransferStatus, tone: Tone) -> Item {
    let id = hex::encode(&transfer.transfer_id);
    let recipient = label(labels, transfer).unwrap_or(&transfer.recipient);
    Item {
        path: format!("/console/requests/{id}"),
        id,
        title: t.fill("payment.to", &[&transfer.amount_text, &recipient]),
        about: t.fill("inbox.from", &[&transfer.wallet, &transfer.initiator]),
        state: tone.says(t.name("transfer_state", &transfer.state)),
        marks: Vec::new(),
        expires_ms: None,
        effective: None,
        is_selectable: false,
    }
}

/// Returns the newest transfers whose outcome is unknown, except those with a retry, which the inbox
/// lists as a request.
pub(super) async fn items(visit: &Visit) -> Result<Vec<Item>, v1::Failure> {
    let state = TransferState::Unknown.to_string();
    let query = v1::ListTransfersQuery { state, limit: TRANSFERS.into(), ..Default::default() };
    let (transfers, _) = visit.calls.list_transfers(query).await?;

    let t = visit.guest.t;
    let now_ms = clock::now_ms();
    let labels = visit.labels();
    let listed = transfers.iter().map(|shown| &shown.status).filter(|transfer| {
        transfer.retry_id.is_empty() && now_ms.saturating_sub(transfer.updated_ms) < LISTED_MS
    });
    Ok(listed.map(|transfer| item(t, &labels, transfer, Tone::Bad)).collect())
}

/// The approved transfers that are stuck.
pub(super) struct Stuck {
    pub(super) items: Vec<Item>,
    pub(super) omitted: usize,
}

impl Stuck {
    pub(super) async fn load(visit: &Visit) -> Result<Self, v1::Failure> {
        let mut ids = visit.calls.stuck_transfers();
        let omitted = ids.len().saturating_sub(TRANSFERS.into());
        ids.truncate(TRANSFERS.into());
        let mut transfers = Vec::from_iter(visit.calls.transfers_by_id(ids).await?.into_values());
        // The coordinator's list is up to two seconds old.
        transfers.retain(|transfer| {
            use TransferState::{Approved, Sent, Signed};
            matches!(transfer.state(), Some(Approved | Signed | Sent))
        });
        transfers.sort_by_key(|transfer| transfer.created_ms);

        let t = visit.guest.t;
        let labels = visit.labels();
        let with_cause = |transfer: &v1::TransferStatus| {
            let item = item(t, &labels, transfer, Tone::Wait);
            let obstacle = transfer_status::obstacle(t, transfer);
            let cause = obstacle.as_deref().unwrap_or_else(|| t.say("inbox.stalled"));
            Item { about: format!("{} · {cause}", item.about), ..item }
        };
        Ok(Self { items: transfers.iter().map(with_cause).collect(), omitted })
    }
}
