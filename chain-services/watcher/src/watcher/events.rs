//! The watcher's events: entries of its audit log, which sinks deliver. A *movement* is a deposit
//! or an outflow, and the *directory* has the watched addresses of its chain.

use quorate_audit::{AuditEntry, Kind};
use quorate_chain_access::{
    directory::Directory,
    driver::Digest,
    movement::{Block, Movement, MovementKind},
};
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain, Family},
    document::units::format::format_amount,
};
use quorate_proto::books::Row;

use super::{
    StepError, Task, Wait, Watcher,
    store::{
        entries::Announcement,
        outbox::{self, QueuedEvent},
        outflows::Outflow,
        screening::Screening,
    },
    unreadable::WithheldAlerts,
};

const RUNBOOK: &str = "follow the runbook for an unsigned outflow";
const UPDATE_CLUSTER_FILE: &str = "if that node was enrolled, update the file with `quorate setup accept` and restart the watcher; otherwise follow the runbook for an unsigned outflow";
const LOOK_UP: &str = "look them up at an independent source, as they may hide an outflow; credit only the books' deposits";
/// The most unreadable transactions that one alert lists.
const MAX_LISTED: usize = 8;

/// The circumstances of a deposit.
pub(super) struct DepositFacts<'a> {
    pub(super) height: u64,
    pub(super) block: &'a str,
    pub(super) confirmations: u64,
    pub(super) screening: Screening<'a>,
}

/// A change of an outflow's state that people must learn of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OutflowEvent {
    Unsigned,
    Unverified,
    Verified,
}

pub(super) fn alert(event: &str, now_ms: u64) -> AuditEntry {
    AuditEntry::new(Kind::ALERT, now_ms).with("event", event)
}

/// Adds the fields of a movement to an event.
fn describe(entry: AuditEntry, directory: &Directory, movement: &Movement) -> AuditEntry {
    let amount_text = match (Asset::parse(&movement.asset), Amount::parse(&movement.amount)) {
        (Ok(asset), Ok(amount)) => {
            Some(format_amount(&directory.policy, directory.chain, asset, amount))
        }
        _ => None,
    };
    entry
        .with("movement", hex::encode(movement.id(directory.chain)))
        .with("chain", directory.chain.to_string())
        .with("wallet", directory.account(&movement.address))
        .with("address", movement.address.as_str())
        .with("asset", movement.asset.as_str())
        .with("amount", movement.amount.as_str())
        .with("amount_text", amount_text)
        .with("transaction_hash", movement.transaction.as_str())
}

pub(super) fn deposit(
    event: &str,
    directory: &Directory,
    movement: &Movement,
    facts: DepositFacts<'_>,
    now_ms: u64,
) -> AuditEntry {
    describe(AuditEntry::new(Kind::DEPOSIT, now_ms).with("event", event), directory, movement)
        .with("block", facts.height)
        .with("block_hash", facts.block)
        .with("confirmations", facts.confirmations)
        .with("sender", facts.screening.sender)
        .with("marks", facts.screening.marks)
        .with("resembles", facts.screening.resembles)
}

/// Describes a final row that no movement reports. `movement` is the id of its events, `hash` that
/// of its block if still known, and `tip` the height of the newest block.
pub(super) fn of_row(
    announcement: Announcement,
    directory: &Directory,
    row: &Row,
    movement: Digest,
    hash: Option<String>,
    tip: u64,
    now_ms: u64,
) -> AuditEntry {
    let deposit = |event: &str| {
        AuditEntry::new(Kind::DEPOSIT, now_ms)
            .with("event", event)
            .with("movement", hex::encode(movement))
            .with("transaction_hash", row.transaction_hash.as_deref())
            .with("confirmations", tip.saturating_sub(row.block).saturating_add(1))
            .with("sender", row.counterparty.as_deref())
            .with("marks", row.marks.clone())
    };

    let entry = match announcement {
        Announcement::Confirmed => deposit("deposit-confirmed"),
        Announcement::Found => deposit("deposit-found"),
        Announcement::Internal => deposit("internal-confirmed"),
        Announcement::Held if directory.chain.family() == Family::Bitcoin => {
            deposit("deposit-held")
                .with("reason", "a coinbase output cannot be spent before it is mature")
                .with("next_step", "wait for deposit.confirmed")
        }
        Announcement::Held => deposit("deposit-held")
            .with("reason", "the tokens are not in the address's associated token account")
            .with("next_step", "do not credit them unless you have moved them there"),
        Announcement::Unexplained => alert("balance-unexplained", now_ms)
            .with("row", row.id.as_str())
            .with(
                "reason",
                "the balance differs from the books by this amount, and no cause was found",
            )
            .with("next_step", "do not credit it; look up the address's history up to this block"),
        Announcement::Unverified => {
            let reason = "only reconciliation found it, so it was not compared with the requests";
            alert("outflow-unverified", now_ms)
                .with("movement", hex::encode(movement))
                .with("transaction_hash", row.transaction_hash.as_deref())
                .with("recipient", row.counterparty.as_deref())
                .with("reason", reason)
                .with("next_step", RUNBOOK)
        }
    };

    // The events of outflows have no sign.
    let amount =
        if announcement == Announcement::Unverified { row.amount.negated() } else { row.amount };
    let sign = if amount.is_negative() { "-" } else { "" };
    let text = Asset::parse(&row.asset).ok().map(|asset| {
        let text = format_amount(&directory.policy, directory.chain, asset, row.amount.magnitude());
        format!("{sign}{text}")
    });
    entry
        .with("chain", row.chain.as_str())
        .with("wallet", row.wallet.as_str())
        .with("address", row.address.as_str())
        .with("asset", row.asset.as_str())
        .with("amount", amount.to_string())
        .with("amount_text", text)
        .with("block", row.block)
        .with("block_hash", hash)
}

/// Says in one sentence why an outflow is not the cluster's.
pub(super) fn cause(outflow: &Outflow) -> String {
    let Movement { address, transaction, .. } = &outflow.movement;
    match outflow.movement.kind {
        MovementKind::Allowance => {
            format!("another account took tokens from {address} in transaction {transaction}")
        }
        MovementKind::Delegation => {
            format!("the key of {address} delegated it to a contract in transaction {transaction}")
        }
        MovementKind::Traced => {
            format!("code at {address} sent its coins in transaction {transaction}")
        }
        _ => format!("the key of {address} signed transaction {transaction} outside the cluster"),
    }
}

pub(super) fn outflow(
    event: OutflowEvent,
    directory: &Directory,
    outflow: &Outflow,
    endpoints: Vec<String>,
    now_ms: u64,
) -> AuditEntry {
    let (name, reason, next_step) = match event {
        OutflowEvent::Unsigned => ("outflow-unsigned", cause(outflow), Some(RUNBOOK)),
        OutflowEvent::Unverified if outflow.movement.kind == MovementKind::Opaque => {
            let reason = "the transaction has no signature that can be compared with a request";
            ("outflow-unverified", reason.to_owned(), Some(RUNBOOK))
        }
        OutflowEvent::Unverified => match outflow.unknown_signer {
            Some(node) => {
                let reason = format!(
                    "the coordinator reports that node {node} signed it, but the watcher's cluster file lacks that node"
                );
                ("outflow-unverified", reason, Some(UPDATE_CLUSTER_FILE))
            }
            None => {
                let reason = "the nodes' logs did not arrive in time, or its request is older than they are or than the watcher";
                ("outflow-unverified", reason.to_owned(), Some(RUNBOOK))
            }
        },
        OutflowEvent::Verified => {
            ("outflow-verified", "the nodes have logged their shares".to_owned(), None)
        }
    };

    describe(alert(name, now_ms), directory, &outflow.movement)
        .with("recipient", outflow.movement.counterparties.first().map(String::as_str))
        .with("block", outflow.height)
        .with("endpoints", endpoints)
        .with("matched_request", outflow.request.map(hex::encode))
        .with("reason", reason)
        .with("next_step", next_step)
}

pub(super) fn disagreement(
    chain: Chain,
    endpoints: Vec<String>,
    height: u64,
    finding: &str,
    now_ms: u64,
) -> AuditEntry {
    alert("endpoints-disagree", now_ms)
        .with("chain", chain.to_string())
        .with("endpoints", endpoints)
        .with("block", height)
        .with("reason", format!("the endpoints {finding}"))
        .with(
            "next_step",
            "compare the block with an independent source, and replace the wrong endpoint",
        )
}

/// Describes a block's unreadable transactions. Those that name a watched address come first.
pub(super) fn unreadable(
    directory: &Directory,
    endpoint: &str,
    block: &Block,
    now_ms: u64,
) -> AuditEntry {
    let mut all = Vec::from_iter(&block.unreadable);
    all.sort_by_key(|tx| tx.addresses.is_empty());
    let listed = all.iter().take(MAX_LISTED).map(|tx| match &tx.id {
        Some(id) => format!("position {} ({id})", tx.position),
        None => format!("position {}", tx.position),
    });
    let reason = format!(
        "failed to read {} of the transactions in block {} at {endpoint}: {}",
        all.len(),
        block.height,
        Vec::from_iter(listed).join(", ")
    );

    let address = all.first().and_then(|tx| tx.addresses.first()).map(ToString::to_string);
    alert("transaction-unreadable", now_ms)
        .with("chain", directory.chain.to_string())
        .with("endpoints", vec![endpoint.to_owned()])
        .with("block", block.height)
        .with("block_hash", block.hash.as_str())
        .with("transaction_hash", all.first().and_then(|tx| tx.id.as_deref()))
        .with("wallet", address.as_deref().and_then(|address| directory.account(address)))
        .with("address", address)
        .with("reason", reason)
        .with("next_step", LOOK_UP)
}

/// Describes the blocks with unreadable transactions that raised no alert of their own.
pub(super) fn withheld(
    chain: Chain,
    endpoint: &str,
    blocks: &WithheldAlerts,
    now_ms: u64,
) -> AuditEntry {
    let WithheldAlerts { count, first, last, .. } = blocks;
    let reason = format!(
        "failed to read transactions in {count} further blocks from {first} to {last} at {endpoint}"
    );
    alert("transaction-unreadable", now_ms)
        .with("chain", chain.to_string())
        .with("endpoints", vec![endpoint.to_owned()])
        .with("block", *first)
        .with("reason", reason)
        .with("next_step", LOOK_UP)
}

/// Moves queued events to the audit log. After a crash, some are logged twice.
pub(super) struct Publisher;

impl Task for Publisher {
    fn name(&self) -> String {
        "audit log".to_owned()
    }

    async fn step(&mut self, watcher: &Watcher) -> Result<Wait, StepError> {
        let events = watcher.database.transact(outbox::queued).await?;
        let Some(last) = events.last().map(|event| event.number) else {
            return Ok(Wait::ForChange);
        };

        let mut promises = Vec::new();
        for QueuedEvent { entry, .. } in events {
            if entry.kind == Kind::ALERT {
                tracing::error!(
                    event = entry.text("event"),
                    wallet = entry.text("wallet"),
                    reason = entry.text("reason"),
                    "alert"
                );
            }
            promises.push(watcher.recorder.promise(entry));
        }
        for promise in promises {
            promise.kept().await?;
        }

        watcher.database.transact(move |tx| outbox::dequeue(tx, last)).await?;
        // Sinks read only published entries.
        watcher.recorder.flush().await?;
        Ok(Wait::None)
    }
}
