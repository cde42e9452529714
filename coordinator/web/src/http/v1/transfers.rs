//! Transfers: prepare, submit, follow, look up and list; and the balances that relayers report.

use core::pin::pin;

use futures_util::StreamExt as _;
use prost::bytes::Bytes;
use quorate_policy::id::WalletId;
use quorate_proto::v1 as wire;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use utoipa::ToSchema;

use super::{
    CURSOR, ID, LIMIT, NAME, WAIT, each, present,
    requests::{REVISION, WALLET},
    submission::Submission,
    transfer_status::{TransferState, TransferStatus, is_settled, revision},
};
use crate::http::{
    Problem,
    call::Call,
    hexadecimal::Hex,
    route::{Form, Parameter, Route, shape},
};

const STATE: Parameter = Parameter {
    name: "state",
    about: "Only those in this state.",
    form: Form::Shape(shape::<TransferState>),
};
const HASH: Parameter = Parameter {
    name: "transaction_hash",
    about: "Only those with an attempt that has this hash.",
    form: Form::Pattern("^[0-9A-Za-z]{1,96}$"),
};
const INITIATOR: Parameter =
    Parameter { name: "initiator", about: "The transfer's initiator.", form: NAME };
const KEY: Parameter = Parameter {
    name: "idempotency_key",
    about: "The initiator's own identifier for the payment.",
    form: Form::Pattern("^[!-~]([ -~]{0,126}[!-~])?$"),
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::post("/v1/transfers/prepare", prepare)
            .named("prepareTransfer", "Convert written amounts into the fields of a transfer"),
        Route::post("/v1/transfers", submit).named(
            "submitTransfer",
            "Submit a signed transfer or retry; the same key and payment return the same transfer",
        ),
        Route::get("/v1/transfers", list)
            .named("listTransfers", "List transfers, newest first")
            .with(&[STATE, WALLET, HASH, LIMIT, CURSOR]),
        Route::get("/v1/transfers/lookup", look_up)
            .named("lookUpTransfer", "Read a transfer by its initiator and idempotency key")
            .requiring(&[INITIATOR, KEY]),
        Route::get("/v1/transfers/{id}", status)
            .named("getTransfer", "Read a transfer, or wait for it")
            .with(&[ID, WAIT, REVISION]),
        Route::get("/v1/transfers/{id}/closing", closing)
            .named("getClosing", "Read the nodes' proof that a transfer is unpaid")
            .with(&[ID]),
        Route::get("/v1/balances", balances)
            .named("listBalances", "List the balances that relayers last reported")
            .with(&[WALLET]),
    ]
}

/// A transfer as a person writes it.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct TransferDraft {
    /// The wallet's id. `ID/7` sends from its deposit address 7, and `ID/to/7` funds that address.
    wallet: String,
    /// A number and its unit, such as `25 USDC`.
    amount: String,
    recipient: String,
    /// The highest fee with its unit, such as `0.002 ETH`. Omit it for the wallet's default.
    #[serde(default)]
    fee_cap: String,
}

/// The fields of a transfer's payload. Compare `recipient` and `fee_cap` with your own values, and
/// put the written amount into the payload, so that the nodes check `asset` and `amount`.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct PreparedTransfer {
    chain: String,
    key_id: Hex,
    asset: String,
    /// In base units.
    amount: String,
    /// In its canonical spelling.
    recipient: String,
    /// In base units.
    fee_cap: Option<String>,
}

#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct TransferPage {
    items: Vec<TransferStatus>,
    /// Left out on the last page.
    next_cursor: Option<String>,
}

/// The nodes' closing commitments for a transfer, or the reason why it is not closed.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct TransferClosing {
    transfer_id: Hex,
    /// One for each node that has committed. Empty until they reach the quorum.
    commitments: Vec<Hex>,
    /// Only for the state `unknown`: a code such as `nodes_unavailable` or `key_taken`.
    unknown_reason: Option<String>,
    /// For `key_taken`: the request that has the idempotency key, as nodes report it.
    key_holder: Option<Hex>,
    /// The current round's conflict key, which a retry copies: `nonce:SENDER:NUMBER`,
    /// `coin:TXID:INDEX`, `marker:ADDRESS` or `transaction:ID:BYTES`. Left out if the round has no
    /// attempt. Once the transfer has stopped, it is the key of the first round that may have paid.
    conflict_key: Option<String>,
    /// For a `void` without closing commitments: the non-signing commitments of all members.
    waivers: Vec<Hex>,
}

/// A balance as a relayer reported it. It is not verified.
#[derive(Serialize, ToSchema)]
struct Balance {
    /// The wallet's id, or `ID/7` for a deposit address.
    wallet: String,
    asset: String,
    /// In base units.
    amount: String,
    /// The amount with its unit.
    amount_text: String,
    block: u64,
    reported_by: String,
    reported_ms: u64,
}

impl From<wire::Balance> for Balance {
    fn from(wire: wire::Balance) -> Self {
        Self {
            wallet: wire.wallet,
            asset: wire.asset,
            amount: wire.amount,
            amount_text: wire.amount_text,
            block: wire.block,
            reported_by: wire.reported_by,
            reported_ms: wire.reported_ms,
        }
    }
}

#[derive(Serialize, ToSchema)]
struct BalanceList {
    /// With the `wallet` parameter, also those of its deposit addresses.
    items: Vec<Balance>,
}

async fn prepare(call: Call, body: TransferDraft) -> Result<PreparedTransfer, Problem> {
    let TransferDraft { wallet, amount, recipient, fee_cap } = body;
    let draft = wire::TransferDraft { wallet, amount, recipient, fee_cap };
    let prepared = call.calls.prepare_transfer(&draft)?;
    Ok(PreparedTransfer {
        chain: prepared.chain,
        key_id: Hex(prepared.key_id),
        asset: prepared.asset,
        amount: prepared.amount,
        recipient: prepared.recipient,
        fee_cap: present(prepared.fee_cap),
    })
}

async fn submit(call: Call, body: Submission) -> Result<TransferStatus, Problem> {
    Ok(call.calls.submit_transfer(body.encode()?).await?.into())
}

async fn look_up(call: Call) -> Result<TransferStatus, Problem> {
    let text = |parameter: &Parameter| call.text(parameter).unwrap_or_default().to_owned();
    let query = wire::TransferQuery {
        transfer_id: Bytes::new(),
        initiator: text(&INITIATOR),
        idempotency_key: text(&KEY),
    };
    Ok(call.calls.transfer(query).await?.into())
}

async fn status(call: Call) -> Result<TransferStatus, Problem> {
    let transfer_id = Bytes::copy_from_slice(&call.id()?);
    let query = wire::TransferQuery { transfer_id, ..Default::default() };
    let known = call.bytes(&REVISION)?;
    if let Some(wait_ms @ 1..) = call.number::<u64>(&WAIT)? {
        let changes = call.calls.follow_transfer(query.clone()).await?;
        let mut changes = pin!(changes.take_until(call.poll_deadline(wait_ms)));
        while let Some(shown) = changes.next().await.transpose()? {
            let status = &shown.status;
            if known.map_or_else(|| is_settled(status), |known| revision(status) != known) {
                return Ok(shown.into());
            }
        }
    }
    Ok(call.calls.transfer(query).await?.into())
}

async fn closing(call: Call) -> Result<TransferClosing, Problem> {
    let transfer_id = Bytes::copy_from_slice(&call.id()?);
    let query = wire::TransferQuery { transfer_id, ..Default::default() };
    let closing = call.calls.transfer_closing(query).await?;
    Ok(TransferClosing {
        transfer_id: Hex(closing.transfer_id),
        commitments: Hex::all(closing.commitments),
        unknown_reason: present(closing.unknown_reason),
        key_holder: present(closing.key_holder).map(Hex),
        conflict_key: present(closing.conflict_key),
        waivers: Hex::all(closing.waivers),
    })
}

async fn list(call: Call) -> Result<TransferPage, Problem> {
    let hash = |text: &str| {
        let is_hash =
            (1..=96).contains(&text.len()) && text.bytes().all(|c| c.is_ascii_alphanumeric());
        is_hash.then(|| text.to_owned()).ok_or("a transaction hash is 1 to 96 letters and digits")
    };
    let query = wire::ListTransfersQuery {
        state: call.parsed(&STATE, TransferState::parse)?.unwrap_or_default().to_owned(),
        wallet: wallet(&call)?,
        transaction_hash: call.parsed(&HASH, hash)?.unwrap_or_default(),
        limit: call.limit()?,
        page: call.cursor(|bytes| present(Bytes::copy_from_slice(bytes)))?.unwrap_or_default(),
        wanted: Vec::new(),
    };
    let (transfers, next_page) =
        call.calls.list_transfers(query).await.map_err(Problem::about(CURSOR.name))?;
    Ok(TransferPage { items: each(transfers), next_cursor: present(hex::encode(next_page)) })
}

async fn balances(call: Call) -> Result<BalanceList, Problem> {
    let list = call.calls.balances(&wallet(&call)?).await?;
    Ok(BalanceList { items: each(list.balances) })
}

/// Returns the `wallet` parameter, or the empty string, which matches every wallet.
fn wallet(call: &Call) -> Result<String, Problem> {
    Ok(call.parsed(&WALLET, WalletId::parse)?.map(|id| id.to_string()).unwrap_or_default())
}
