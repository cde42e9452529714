//! Builds the audit entry for a row of the event table, adding details from the store.

use std::{collections::BTreeMap, sync::Arc};

use prost::bytes::Bytes;
use quorate_audit::{AuditEntry, Kind};
use quorate_coordinator_store::{
    state::State,
    store::{EventRow, Record, RequestId, Store, StoreError, versions::ConflictQuery},
};
use quorate_policy::{intent::SignedIntent, statement::SignedStatement};
use quorate_proto::v1::RequestStatus;
use sha2::{Digest as _, Sha256};

use super::event_copy::short_hash;
use crate::{
    config::Config,
    engine::{conflicts, released::ReleasedRequests},
};

/// Maps an event name to the kind of its audit entry.
fn kind(event: &str) -> Kind {
    match event {
        "submit" | "wait" | "receipt" | "sign" | "cancel" | "expire" | "fail" => Kind::REQUEST,
        "vote" => Kind::APPROVAL,
        "approve" | "deny" => Kind::VERDICT,
        "reserve" | "give-back" | "keep" => Kind::BOOKING,
        "release" => Kind::SIGNATURE,
        "policy" | "policy-in-force" => Kind::POLICY,
        "gate-silent" => Kind::RISK,
        "freeze" | "unfreeze" | "suspend" => Kind::FREEZE,
        "retire" | "key-order" | "node-drained" | "node-resumed" => Kind::ORDER,
        "alert" | "reading-differs" | "sign-count-behind" => Kind::EVIDENCE,
        "watcher-silent" | "books-forked" | "books-replaced" => Kind::ALERT,
        _ if event.starts_with("key-") => Kind::CEREMONY,
        _ if event.starts_with("payment-") || event.starts_with("transfer-") => Kind::REQUEST,
        _ => Kind::STORE,
    }
}

/// Builds the part of an entry that its row alone determines.
fn basic_entry(row: &EventRow) -> AuditEntry {
    let event = row.kind.as_str();
    let mut entry = AuditEntry::new(kind(event), row.at_ms);
    entry.details = serde_json::from_str(&row.detail).unwrap_or_default();
    entry.request = row.request.map(|id| *id.as_bytes());
    let actor = entry.text("person").or_else(|| entry.text("initiator"));
    entry.actor = actor.map(str::to_owned);

    let outcome = match event {
        "deny" => Some("denied"),
        "fail" | "key-aborted" => Some("failed"),
        _ => None,
    };
    let reason = entry.text("why").or_else(|| entry.text("what"));
    let reason = reason.map(str::to_owned);
    entry
        .with("event", event)
        .with("reason", reason)
        .with("outcome", outcome)
        .with("trail", row.seq)
        .with("trail_hash", short_hash(row))
}

/// Builds the entries of one batch of rows, reading each request at most once.
pub(super) struct EntryBuilder<'e> {
    store: &'e Store,
    released: &'e ReleasedRequests,
    config: &'e Config,
    /// `None` for a request that the store has archived or deleted.
    requests: BTreeMap<RequestId, Option<Arc<Record>>>,
}

impl<'e> EntryBuilder<'e> {
    pub(super) const fn new(
        store: &'e Store,
        released: &'e ReleasedRequests,
        config: &'e Config,
    ) -> Self {
        Self { store, released, config, requests: BTreeMap::new() }
    }

    pub(super) async fn entry(&mut self, row: &EventRow) -> Result<AuditEntry, StoreError> {
        let event = row.kind.as_str();
        let entry = basic_entry(row);

        let store = self.store;
        Ok(match (event, row.request) {
            ("submit" | "wait" | "release", Some(id)) => match self.request(id).await? {
                Some(record) => {
                    if event == "release" {
                        self.released.remove(id);
                    }
                    about_request(entry, event, &record)
                }
                None => entry,
            },
            ("deny" | "cancel" | "expire" | "fail", Some(id)) => match self.request(id).await? {
                Some(record) if event == "deny" => {
                    let entry = about_request(entry, event, &record);
                    self.with_other_version(entry, &record).await?
                }
                Some(record) => self.with_other_version(entry, &record).await?,
                None => entry,
            },
            _ if event.starts_with("payment-") => {
                let transaction = entry.text("chain").zip(entry.text("transaction_hash"));
                let url =
                    transaction.and_then(|(chain, hash)| self.config.explorer_url(chain, hash));
                entry.with("explorer_url", url)
            }
            // The event of an address book record names its signers itself.
            ("policy", _) if entry.text("address_book").is_none() => {
                let rows = store.policies().await?;
                let policy = rows
                    .iter()
                    .find(|policy| entry.text("hash") == Some(hex::encode(&policy.hash).as_str()));
                let people = policy.map(|policy| people(&policy.signatures));
                entry.with("people", people)
            }
            ("freeze" | "unfreeze" | "suspend" | "retire", _) => {
                let rows = store.orders().await?;
                let mut orders = rows.iter().filter(|order| order.accepted_ms == row.at_ms);
                // Two actions in the same millisecond cannot be told apart.
                match (orders.next(), orders.next()) {
                    (Some(order), None) => with_signers(entry, people(&order.statements)),
                    _ => entry,
                }
            }
            _ => entry,
        })
    }

    /// Adds the warning about another version to the entry of a request that ended unsigned.
    async fn with_other_version(
        &self,
        entry: AuditEntry,
        record: &Record,
    ) -> Result<AuditEntry, StoreError> {
        let query = ConflictQuery::Stored(record.id);
        let conflicts = conflicts::find(self.store, query).await?;
        let replaces = conflicts::replaced(&record.status, &conflicts);
        let entry = entry.with("replaces", (!replaces.is_empty()).then(|| hex::encode(replaces)));
        let Some(warning) = conflicts::warning(&conflicts) else {
            return Ok(entry);
        };
        let reasons = entry.text("reason").into_iter().chain([warning.message.as_str()]);
        let reason = reasons.collect::<Vec<_>>().join("; ");
        let other = conflicts.first().map(|other| other.id.to_string());
        Ok(entry.with("reason", reason).with("other_version", other))
    }

    async fn request(&mut self, id: RequestId) -> Result<Option<Arc<Record>>, StoreError> {
        if let Some(released) = self.released.get(id) {
            return Ok(Some(released));
        }
        if let Some(known) = self.requests.get(&id) {
            return Ok(known.clone());
        }
        // Read from the store, because a live request's copy in memory may be older than the row.
        let record = match self.store.request(id).await {
            Ok(record) => Some(Arc::new(record)),
            Err(error @ StoreError::Unavailable(_)) => return Err(error),
            Err(_) => None,
        };
        self.requests.insert(id, record.clone());
        Ok(record)
    }
}

fn people(statements: &[Bytes]) -> Vec<String> {
    let signed = statements.iter().map(|bytes| SignedStatement::decode(bytes));
    signed.flatten().map(|signed| signed.person().to_owned()).collect()
}

fn with_signers(mut entry: AuditEntry, people: Vec<String>) -> AuditEntry {
    entry.actor = people.first().cloned();
    entry.with("people", people)
}

fn about_request(entry: AuditEntry, event: &str, record: &Record) -> AuditEntry {
    let status = &record.status;
    let entry = entry.actor(record.initiator.as_str()).with("wallet", status.wallet.as_str());
    match event {
        "submit" | "wait" => {
            let signed = SignedIntent::decode(&status.signed_intent).ok();
            let note = signed.as_ref().map(|signed| signed.intent().note.clone());
            entry
                .with("note", note.filter(|note| !note.is_empty()))
                .with("chain", signed.map(|signed| signed.intent().chain.clone()))
                .with("policy", hex::encode(&status.policy_hash))
                .with("lines", status.intent_lines.clone())
        }
        "deny" => {
            let reasons = status.reasons.iter().map(|reason| reason.message.as_str());
            let reason = reasons.collect::<Vec<_>>().join("; ");
            // A request denied because of a freeze may have been submitted again since.
            let is_denied = record.state == State::Denied;
            entry.with("reason", is_denied.then_some(reason))
        }
        _ => signatures(entry, status)
            .with("replaces", (!status.replaces.is_empty()).then(|| hex::encode(&status.replaces))),
    }
}

fn signatures(entry: AuditEntry, status: &RequestStatus) -> AuditEntry {
    let all = status.signatures.iter().fold(Sha256::new(), Sha256::chain_update);
    entry
        .with("signature", hex::encode(&status.signature))
        .with("signatures", status.signatures.len())
        .with("signatures_sha256", hex::encode(all.finalize()))
        .with("signed_tx_sha256", hex::encode(Sha256::digest(&status.signed_tx)))
}
