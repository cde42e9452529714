//! Key operations for operators: generate, refresh, reshare, retire and export keys, and track
//! progress.
//!
//! Approvers authorise a key operation (an "order" in the API) by signing statements. The
//! coordinator collects them until it has a quorum, and every node then verifies them
//! independently. A signer must review [`KeyOperation::lines`] as computed locally, never text from the
//! coordinator.

use std::{collections::BTreeSet, fmt, time::Duration};

use quorate_policy::{
    cluster::ClusterFile,
    governance::KeyOperation,
    statement::{KeyExport, Plan, Retirement, SignedStatement},
};
use quorate_proto::{
    convert::reshare::{self, PlanError},
    keys::PublicKeyPackage,
    states::{CeremonyStage, KeyStatus, OperationState, Stateful as _},
    v1,
};
use tokio::time::{Instant, sleep};

use crate::{
    admin::encode,
    connect::Client,
    error::{Error, Fix},
    requests::PAUSES,
};

/// The most key operations that a coordinator lists.
const MAX_LISTED: u32 = 1_000;

/// The number of attempts that a drafted operation allows, so that a stuck attempt can be retried
/// without new signatures.
pub const ATTEMPTS: u32 = 4;

/// The time that a coordinator gets to come back while a key operation is watched.
const RESTART_TIME: Duration = Duration::from_secs(60);

/// The parameters of a refresh or reshare of keys that share one committee.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Change {
    /// The new committee, by node number in the cluster file. Empty keeps the current nodes.
    pub members: BTreeSet<u16>,
    /// The new threshold. Zero keeps the current one.
    pub threshold: u16,
    /// The dealers, by node number. Empty means all current holders. If a node is lost, list the
    /// available ones.
    pub dealers: BTreeSet<u16>,
    /// Whether to lift the bans on poisoned pairs. Without it, a node with a poisoned pair refuses
    /// to reshare an ECDSA key.
    pub fresh_pairs: bool,
}

/// Drafts the reshare plan that approvers review and sign. A plan with an ECDSA key renews the
/// committee's pair setups.
///
/// # Errors
/// [`Fix::Malformed`] if a key is not active, the keys have different committees, or the change is
/// invalid.
pub fn draft(cluster: &ClusterFile, keys: &[v1::KeyInfo], change: &Change) -> Result<Plan, Error> {
    let mut packages = Vec::with_capacity(keys.len());
    for key in keys {
        packages.push((key, package(key)?));
    }
    let keys = packages.iter().map(|(key, package)| {
        let first = key.next_attempt.max(1);
        let last = first.saturating_add(ATTEMPTS.saturating_sub(1));
        (key.name.as_str(), package, first, last)
    });
    let draft = reshare::Draft {
        request: fresh()?,
        keys: keys.collect(),
        members: change.members.clone(),
        threshold: change.threshold,
        dealers: change.dealers.clone(),
        fresh_pairs: change.fresh_pairs,
    };
    let roster = reshare::roster_of(cluster).map_err(|e| malformed(&e))?;
    let plan = draft.plan(&roster).map_err(|e: PlanError| malformed(&e))?;
    plan.check().map_err(|e| malformed(&e))?;
    Ok(plan)
}

/// Drafts the retirement of a key.
///
/// # Errors
/// [`Fix::Malformed`] when the key is not active.
pub fn draft_retirement(key: &v1::KeyInfo, reason: &str) -> Result<Retirement, Error> {
    Ok(Retirement {
        request: fresh()?,
        key: reshare::key_ref(&key.name, &package(key)?),
        reason: reason.to_owned(),
    })
}

/// Drafts the export of a key. `recipient` is a ristretto255 exchange key.
///
/// # Errors
/// [`Fix::Malformed`] when the key is not active.
pub fn draft_export(
    key: &v1::KeyInfo,
    recipient: [u8; 32],
    reason: &str,
) -> Result<KeyExport, Error> {
    Ok(KeyExport {
        request: fresh()?,
        key: reshare::key_ref(&key.name, &package(key)?),
        recipient,
        reason: reason.to_owned(),
    })
}

/// Extracts the subject of a key operation from its first signed statement, for the next approver
/// to review and sign.
///
/// # Errors
/// [`Stop::WrongAnswer`](crate::Stop::WrongAnswer) if the statement does not belong to this
/// operation.
pub fn matter(order: &v1::OrderStatus) -> Result<KeyOperation, Error> {
    let wrong = |what: &dyn fmt::Display| Error::wrong_answer(format_args!("order: {what}"));
    let bytes = order.statements.first().ok_or_else(|| wrong(&"it has no signed statement"))?;
    let signed = SignedStatement::decode(bytes).map_err(|e| wrong(&e))?;
    let matter = KeyOperation::of(signed.statement())
        .ok_or_else(|| wrong(&"its statement is not a key operation"))?;
    if matter.request()[..] != order.request_id[..] {
        return Err(wrong(&"its statement belongs to another operation"));
    }
    Ok(matter)
}

fn package(key: &v1::KeyInfo) -> Result<PublicKeyPackage, Error> {
    let name = &key.name;
    if key.public_package.is_empty() {
        return Err(malformed(&format_args!("key {name} is {}", key.state)));
    }
    PublicKeyPackage::decode(&key.public_package)
        .map_err(|e| Error::wrong_answer(format_args!("key {name}: {e}")))
}

fn fresh() -> Result<[u8; 32], Error> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes)
        .map_err(|e| malformed(&format_args!("random number generator failed: {e}")))?;
    Ok(bytes)
}

fn malformed(message: &dyn fmt::Display) -> Error {
    Fix::Malformed { message: message.to_string() }.into()
}

impl Client {
    /// Runs a distributed key generation on all nodes and reports each stage until the key is
    /// active.
    ///
    /// # Errors
    /// [`Error::Stop`] if a node violated the protocol, [`Error::Retry`] if a node did not respond.
    pub async fn create_key(
        &self,
        name: &str,
        scheme: &str,
        threshold: u32,
        on_update: impl FnMut(&v1::DkgProgress),
    ) -> Result<v1::DkgProgress, Error> {
        self.create_key_on(&[], name, scheme, threshold, on_update).await
    }

    /// Like [`create_key`](Self::create_key), on a subset of the nodes, given by number.
    ///
    /// # Errors
    /// As [`create_key`](Self::create_key).
    pub async fn create_key_on(
        &self,
        nodes: &[u32],
        name: &str,
        scheme: &str,
        threshold: u32,
        mut on_update: impl FnMut(&v1::DkgProgress),
    ) -> Result<v1::DkgProgress, Error> {
        let request = v1::CreateKeyRequest {
            name: name.to_owned(),
            scheme: scheme.to_owned(),
            threshold,
            nodes: nodes.to_vec(),
            import: None,
        };
        let mut stream =
            self.call_operator(|mut api| async move { api.create_key(request).await }).await?;

        let mut last = None;
        while let Some(progress) = stream.message().await.map_err(|s| self.status_error(&s))? {
            on_update(&progress);
            if let Some(failure) = &progress.failure {
                return Err(Error::from_failure(failure));
            }
            last = Some(progress);
        }

        match last {
            Some(progress) if progress.is(CeremonyStage::Active) => Ok(progress),
            // A coordinator closes its streams when it stops.
            _ => Err(Error::unreachable(self.address(), "the progress stream closed early")),
        }
    }

    /// Lists the cluster's keys with their sharing, holders, age and next refresh time.
    ///
    /// # Errors
    /// [`Fix::NotAuthorised`] unless this certificate is an approver's or an operator's.
    pub async fn keys(&self) -> Result<Vec<v1::KeyInfo>, Error> {
        if let Some(saved) = self.saved() {
            return saved.key_list();
        }
        self.call_operator(|mut api| async move { api.list_keys(v1::ListKeysQuery {}).await })
            .await
            .map(|list| list.keys)
    }

    /// Returns a key by name or by hexadecimal id.
    ///
    /// # Errors
    /// [`Fix::Unknown`] if there is no such key, or its generation was aborted; otherwise as
    /// [`keys`](Self::keys).
    pub async fn key(&self, name: &str) -> Result<v1::KeyInfo, Error> {
        let mut keys = self.keys().await?.into_iter();
        let found = keys.find(|key| !key.is(KeyStatus::Aborted) && is_named(key, name));
        found.ok_or_else(|| Fix::Unknown { message: format!("there is no key {name}") }.into())
    }

    /// Submits signed statements for one key operation. The operation waits until it has a quorum
    /// and then runs. With `dry_run`, the response describes the outcome and nothing changes.
    ///
    /// # Errors
    /// [`Fix::Malformed`] if the operation does not match the keys' current state,
    /// [`Fix::Conflict`] if another operation is running on one of them, [`Fix::Denied`] if the
    /// policy forbids it.
    pub async fn submit_order(
        &self,
        statements: &[SignedStatement],
        dry_run: bool,
    ) -> Result<v1::OrderStatus, Error> {
        let request = v1::KeyOrderRequest { statements: encode(statements), dry_run };
        self.call_operator(|mut api| async move { api.submit_order(request).await }).await
    }

    /// Watches a key operation until it ends, and reports every change. The first update lists all
    /// keys; later updates list only those that changed. If the coordinator stops, this reconnects
    /// for a minute, and then gets all keys again.
    ///
    /// # Errors
    /// [`Fix::Unknown`] if there is no such operation. [`Error::Retry`] if the coordinator stays
    /// away, which does not end the operation. Its outcome is in the returned status.
    pub async fn watch_order(
        &self,
        request: [u8; 32],
        mut on_update: impl FnMut(&v1::OrderStatus),
    ) -> Result<v1::OrderStatus, Error> {
        let mut lost_at = None;
        let mut pause = PAUSES.first();
        loop {
            let mut has_update = false;
            let report = |status: &v1::OrderStatus| {
                has_update = true;
                on_update(status);
            };
            let outcome = self.follow_order(request, report).await;
            if has_update {
                lost_at = Some(Instant::now());
            }

            let may_return = lost_at.is_some_and(|at| at.elapsed() < RESTART_TIME);
            match outcome {
                Err(Error::Retry(_)) if may_return => sleep(pause).await,
                end => return end,
            }
            pause = PAUSES.after(pause);
        }
    }

    /// Reads one status stream until the key operation ends.
    async fn follow_order(
        &self,
        request: [u8; 32],
        mut on_update: impl FnMut(&v1::OrderStatus),
    ) -> Result<v1::OrderStatus, Error> {
        let mut stream = self
            .call_operator(|mut api| async move { api.watch_order(query(request)).await })
            .await?;
        while let Some(status) = stream.message().await.map_err(|s| self.status_error(&s))? {
            on_update(&status);
            if !status.is(OperationState::Waiting) && !status.is(OperationState::Running) {
                return Ok(status);
            }
        }
        Err(Error::unreachable(self.address(), "the status stream closed early"))
    }

    /// Lists key operations, newest first. `ended` includes finished ones. A `limit` of 0 means the
    /// maximum, 1,000.
    ///
    /// # Errors
    /// As [`keys`](Self::keys).
    pub async fn orders(&self, ended: bool, limit: u32) -> Result<Vec<v1::OrderStatus>, Error> {
        let mut remaining = if limit == 0 { MAX_LISTED } else { limit.min(MAX_LISTED) };
        let mut orders = Vec::new();
        let mut cursor = Vec::new().into();

        // Each page uses up a part of the limit, so the loop ends whatever the coordinator answers.
        loop {
            let query = v1::ListOrdersQuery { ended, limit: remaining, cursor };
            let page =
                self.call_operator(|mut api| async move { api.list_orders(query).await }).await?;
            let count = u32::try_from(page.orders.len()).unwrap_or(u32::MAX);
            remaining = remaining.saturating_sub(count);
            orders.extend(page.orders);
            if count == 0 || remaining == 0 || page.next_cursor.is_empty() {
                return Ok(orders);
            }
            cursor = page.next_cursor;
        }
    }

    /// Cancels the remaining attempts of a key operation. Sharings that are already certified stay
    /// in effect.
    ///
    /// # Errors
    /// [`Fix::Unknown`] if there is no such operation.
    pub async fn cancel_order(&self, request: [u8; 32]) -> Result<v1::OrderStatus, Error> {
        self.call_operator(|mut api| async move { api.cancel_order(query(request)).await }).await
    }

    /// Drains a node, so that it is not chosen for signatures and key ceremonies, or undoes that.
    ///
    /// # Errors
    /// [`Fix::Unknown`] if there is no such node.
    pub async fn drain_node(&self, index: u32, drained: bool) -> Result<v1::NodeInfo, Error> {
        let request = v1::DrainRequest { index, drained };
        self.call_operator(|mut api| async move { api.drain_node(request).await }).await
    }
}

/// Only a whole id matches. Otherwise the coordinator could answer for a name such as `01` with
/// another key, under a made-up short id, and the nodes' confirmations of that key would verify.
fn is_named(key: &v1::KeyInfo, name: &str) -> bool {
    key.name == name || key.key_id.len() == 32 && hex::encode(&key.key_id) == name
}

fn query(request: [u8; 32]) -> v1::OrderQuery {
    v1::OrderQuery { request_id: request.to_vec().into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_id_cannot_stand_for_a_name() {
        let key = |id: &[u8]| v1::KeyInfo {
            name: "cold".to_owned(),
            key_id: id.to_vec().into(),
            ..Default::default()
        };
        assert!(is_named(&key(&[1; 32]), "cold") && is_named(&key(&[1; 32]), &"01".repeat(32)));
        assert!(!is_named(&key(&[1]), "01"));
    }
}
