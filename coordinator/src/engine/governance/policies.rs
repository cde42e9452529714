//! What people have decided, the policy in force, and handing documents to the nodes.

use std::{
    sync::{Arc, PoisonError, RwLock, RwLockReadGuard},
    time::Duration,
};

use prost::bytes::Bytes;
use quorate_policy::{
    cluster::ClusterFile,
    document::{
        Document, MAX_DOCUMENT, PolicyHash,
        restriction::{self, Restriction},
    },
    governance::{
        Change, FreezeError, GovernanceError, Installed, MAX_SIGNATURES, SignedDocument,
        check_keepers, classify,
    },
    keepers::Keepers,
    records::{self, Acceptance, Moment, Record, RecordError, RecordId},
    time::format_utc,
};
use quorate_proto::{
    v1::{self, Failure, FailureCode, coordinator_frame, node_frame},
    versions,
};

use super::{Governance, decode_statement, freeze, quota_holders::History};
use crate::{
    clock,
    engine::deadlines::Wake,
    error::{RunError, from_store, unknown},
    links::{CallError, Link},
    store::{OrderRow, PolicyRow},
};

mod restrictions;

/// Of the parts that make a change a loosening, so many are told.
const MAX_PARTS: usize = 8;
/// How long a node may take to judge and store a policy.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(10);

/// All that people have decided: the chain of policies, the switch, suspended credentials.
#[derive(Debug)]
pub(super) struct Book(RwLock<Pages>);

#[derive(Debug)]
struct Pages {
    records: records::Book,
    /// The policy in force, shared; replaced when another comes into force or a credential is suspended.
    current: Option<Arc<Installed>>,
    rows: Vec<PolicyRow>,
    history: History,
    /// Made of the history.
    keepers: Arc<Keepers>,
}

fn none_yet() -> Failure {
    Failure::new(FailureCode::NotYet, "no policy is installed")
        .hint("an operator installs the first one")
}

/// Reads a row back into what governance works with.
fn signed_document(document: &Bytes, signatures: &[Bytes]) -> Result<SignedDocument, Failure> {
    let malformed = |message: String| {
        Failure::new(FailureCode::Malformed, message).hint("do not send it again")
    };
    if document.len() > MAX_DOCUMENT {
        return Err(malformed(format!("a policy has at most {MAX_DOCUMENT} bytes")));
    }
    if signatures.len() > MAX_SIGNATURES {
        return Err(malformed(format!("a policy has at most {MAX_SIGNATURES} signatures")));
    }
    let signatures =
        signatures.iter().map(|bytes| decode_statement(bytes)).collect::<Result<_, _>>()?;
    Ok(SignedDocument { document: document.to_vec(), signatures })
}

/// What a refused record means to whoever handed it in.
fn refused(error: &RecordError) -> Failure {
    let code = match error {
        RecordError::Policy(GovernanceError::Document(_))
        | RecordError::Freeze(FreezeError::WrongKind { .. }) => FailureCode::Malformed,
        RecordError::Policy(GovernanceError::AlreadyInstalled { .. })
        | RecordError::Freeze(FreezeError::Replayed) => FailureCode::Replayed,
        // Who has signed may; others have to as well.
        RecordError::Policy(GovernanceError::Quorum { ignored, .. })
        | RecordError::Freeze(FreezeError::Quorum { ignored, .. })
            if ignored.is_empty() =>
        {
            FailureCode::NotYet
        }
        RecordError::Policy(GovernanceError::Quorum { .. }) => FailureCode::NotAuthorised,
        RecordError::Policy(_) => FailureCode::Denied,
        RecordError::Lifted
        | RecordError::Suspended { .. }
        | RecordError::Freeze(FreezeError::NotFrozen | FreezeError::Thawing { .. }) => {
            FailureCode::Conflict
        }
        RecordError::NoPolicy | RecordError::WaitsHere { .. } => FailureCode::NotYet,
        RecordError::UnknownCredential { .. } => FailureCode::Unknown,
        RecordError::Full => FailureCode::Limit,
        RecordError::Freeze(_) | RecordError::Order(_) => FailureCode::NotAuthorised,
    };
    Failure::new(code, error.to_string())
        .hint("what is in force stays; see what the message asks for")
}

/// The row of a policy document, as of the moment from which it counts.
fn policy_row(signed: &SignedDocument, version: u64, at_ms: u64) -> PolicyRow {
    let signatures = signed.signatures.iter().map(|one| one.encode().into());
    PolicyRow {
        version,
        hash: Bytes::copy_from_slice(PolicyHash::of(&signed.document).as_bytes()),
        document: signed.document.clone().into(),
        signatures: signatures.collect(),
        installed_ms: at_ms,
    }
}

fn check_is_version(request: &v1::InstallPolicy) -> Result<(), Failure> {
    if !Restriction::is_one(&request.document) {
        return Ok(());
    }
    let message = "this is a restriction and no version of the policy";
    Err(Failure::new(FailureCode::Malformed, message).hint("hand it in as a restriction"))
}

impl Book {
    /// Takes up what was decided before.
    ///
    /// # Errors
    /// [`RunError::Mismatch`] if no policy follows from the cluster file, or one does not read any more.
    pub(super) fn load(
        cluster: &ClusterFile,
        rows: Vec<(PolicyRow, Bytes)>,
        orders: &[OrderRow],
        history: History,
    ) -> Result<Self, RunError> {
        let mismatch = |message: String| RunError::Mismatch(format!("its policies: {message}"));
        let acceptance = |bytes: &Bytes| {
            let decoded = Acceptance::decode(bytes);
            decoded
                .map_err(|error| mismatch(format!("a stored acceptance does not decode: {error}")))
        };
        let mut known = Vec::new();
        for (row, decision) in &rows {
            let signed = signed_document(&row.document, &row.signatures);
            let signed = signed.map_err(|failure| mismatch(failure.message))?;
            let at = Moment::of_wall(row.installed_ms);
            known.push((Record::Policy(signed), at, acceptance(decision)?));
        }
        for row in orders {
            let statements = row.statements.iter().map(|bytes| decode_statement(bytes));
            let statements = statements.collect::<Result<Vec<_>, _>>().ok();
            let orders = Record::stored(statements.unwrap_or_default());
            if orders.is_empty() {
                let message = "a stored order does not decode";
                return Err(RunError::Mismatch(message.to_owned()));
            }
            let (at, decision) = (Moment::of_wall(row.accepted_ms), acceptance(&row.state)?);
            known.extend(orders.into_iter().map(|order| (order, at, decision.clone())));
        }
        let records = records::Book::restore(cluster.clone(), known);
        // Who cannot read a document any more must not go on under the one before, which may permit more.
        let lost = records.left_out().find(|(_, error)| match error {
            RecordError::Policy(GovernanceError::Document(_)) => true,
            RecordError::Policy(_) => records.newest().is_none(),
            _ => false,
        });
        if let Some((_, error)) = lost {
            return Err(mismatch(error.to_string()));
        }
        let found = records.newest().map(|newest| newest.document().cluster_id());
        if let Some(found) = found.filter(|found| **found != cluster.cluster_id) {
            let expected = &cluster.cluster_id;
            return Err(mismatch(format!("they are for cluster {found}, this is {expected}")));
        }
        let mut pages = Pages {
            records,
            current: None,
            rows: rows.into_iter().map(|(row, _)| row).collect(),
            history,
            keepers: Arc::default(),
        };
        pages.follow();
        Ok(Self(RwLock::new(pages)))
    }

    /// Goes on with what is stored: another coordinator has added to it.
    ///
    /// # Errors
    /// `VERSION` if something of it does not read here.
    pub(super) fn reload(
        &self,
        cluster: &ClusterFile,
        rows: Vec<(PolicyRow, Bytes)>,
        orders: &[OrderRow],
    ) -> Result<(), Failure> {
        let history = self.pages().history.of_nodes();
        let read = Self::load(cluster, rows, orders, history).map_err(|error| {
            Failure::new(FailureCode::Version, error.to_string()).hint("upgrade this coordinator")
        })?;
        let read = read.0.into_inner().unwrap_or_else(PoisonError::into_inner);
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = read;
        Ok(())
    }

    fn pages(&self) -> RwLockReadGuard<'_, Pages> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Which nodes keep the limits, and have kept them.
    pub(super) fn keepers(&self) -> Arc<Keepers> {
        Arc::clone(&self.pages().keepers)
    }

    /// The policy in force.
    ///
    /// # Errors
    /// `NOT_YET` before the first one.
    pub(super) fn in_force(&self, now_ms: u64) -> Result<Arc<Installed>, Failure> {
        let now = Moment::of_wall(now_ms);
        {
            let pages = self.pages();
            let found = pages.records.in_force(&now).ok_or_else(none_yet)?;
            let current = pages.current.as_ref();
            if let Some(current) = current.filter(|current| current.hash() == found.hash()) {
                return Ok(Arc::clone(current));
            }
        }
        let mut pages = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let found = pages.records.in_force(&now).ok_or_else(none_yet)?;
        let current = Arc::new(found.clone());
        pages.current = Some(Arc::clone(&current));
        Ok(current)
    }

    /// The records as they are now.
    pub(super) fn records(&self) -> records::Book {
        self.pages().records.clone()
    }

    /// One hash over them; nodes that agree have the same.
    pub(super) fn summary(&self) -> [u8; 32] {
        self.pages().records.digest(&Moment::of_wall(clock::now_ms()))
    }

    /// What the records would be with one that somebody hands in now.
    ///
    /// # Errors
    /// What is wrong with it.
    pub(super) fn with(&self, record: Record, now_ms: u64) -> Result<records::Book, Failure> {
        let after = self.records().with(record, Moment::of_wall(now_ms));
        after.map_err(|error| refused(&error))
    }

    /// Goes on with these records.
    fn replace(&self, records: records::Book, rows: Vec<PolicyRow>) {
        let mut pages = self.0.write().unwrap_or_else(PoisonError::into_inner);
        pages.records = records;
        pages.rows.retain(|old| rows.iter().all(|new| new.hash != old.hash));
        pages.rows.extend(rows);
        pages.follow();
    }

    /// When the waiting policy comes into force, if one waits.
    fn next_change(&self, now_ms: u64) -> Option<u64> {
        let pages = self.pages();
        let pending = pages.records.pending(&Moment::of_wall(now_ms))?;
        Some(pending.effective_ms())
    }
}

impl Pages {
    fn follow(&mut self) {
        self.current = None;
        self.history.follow(self.records.versions());
        self.keepers = Arc::new(self.history.keepers());
    }
}

/// Runs a long computation, such as parsing or comparing policies, where it does not delay heartbeats.
pub(super) async fn off_runtime<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    tokio::task::spawn_blocking(work).await.unwrap_or_else(|_| {
        let failure = Failure::new(FailureCode::NotYet, "the coordinator is stopping");
        Err(failure.hint("try again"))
    })
}

/// Why a document is not in force at once, one sentence each.
fn waits(before: Option<&Installed>, installed: &Installed, now_ms: u64) -> Vec<String> {
    let document = installed.document();
    let mut waits = Vec::new();
    if document.not_before_ms() > now_ms {
        let from = format_utc(document.not_before_ms());
        waits.push(format!("its not_before is {from}"));
    }
    let Some(before) = before else {
        return waits;
    };
    if before.effective_ms() > now_ms {
        let from = format_utc(before.effective_ms());
        waits.push(format!("the version before it is in force from {from} on"));
    }
    let authority = before.document().authority();
    let (clause, delay) = match installed.change() {
        Change::Loosen => ("loosen", authority.loosen.delay),
        Change::Tighten => ("tighten", authority.tighten.delay),
    };
    if delay.as_ms() > 0 {
        waits.push(format!("governance.{clause} has a delay of {delay}"));
        let parts = classify(before.document(), document).loosened;
        waits.extend(parts.into_iter().take(MAX_PARTS));
    }
    waits
}

fn info(row: &PolicyRow, effective_ms: u64, active: bool) -> v1::PolicyInfo {
    v1::PolicyInfo {
        version: row.version,
        hash: row.hash.clone(),
        document: row.document.clone(),
        signatures: row.signatures.clone(),
        effective_ms,
        active,
        ..v1::PolicyInfo::default()
    }
}

impl Governance {
    /// Stores the records that `after` has accepted, in this order, and goes on with `after`. The
    /// caller holds the lock for administration.
    ///
    /// # Errors
    /// Those of the store. The coordinator then goes on with what is stored.
    pub(super) async fn keep_records(
        self: &Arc<Self>,
        after: records::Book,
        accepted: &[RecordId],
    ) -> Result<(), Failure> {
        let mut rows = Vec::new();
        for (done, id) in accepted.iter().enumerate() {
            let Some((record, acceptance)) = after.accepted(id) else {
                continue;
            };
            let (at_ms, decision) = (acceptance.at().wall_ms, acceptance.encode().into());
            let stored = match record {
                Record::Policy(signed) => {
                    let mut versions = after.versions().iter();
                    let version = versions.rfind(|it| it.hash.as_bytes() == id.as_bytes());
                    let version = version.map_or(restriction::VERSION, |it| it.version);
                    let row = policy_row(signed, version, at_ms);
                    rows.push(row.clone());
                    self.store.accept_policy(row, decision).await
                }
                Record::Order(statements) => {
                    let row = OrderRow {
                        accepted_ms: at_ms,
                        statements: statements.iter().map(|one| one.encode().into()).collect(),
                        state: decision,
                    };
                    self.store.add_order(row, freeze::word(record.kind())).await
                }
            };
            if let Err(error) = stored {
                if done > 0 {
                    self.reload_records().await?;
                }
                return Err(from_store(error));
            }
        }
        self.policies.replace(after, rows);
        Ok(())
    }

    /// The policy in force, for the interface.
    ///
    /// # Errors
    /// `NOT_YET` before the first one.
    pub(crate) fn policy(&self) -> Result<Arc<Installed>, Failure> {
        self.policies.in_force(clock::now_ms())
    }

    /// Wakes everything when the waiting policy comes into force.
    pub(in crate::engine) fn schedule_policy(&self) {
        if let Some(at_ms) = self.policies.next_change(clock::now_ms()) {
            self.deadlines.add(at_ms, Wake::Everything);
        }
    }

    /// The state of the chain as one line for `GetCluster`.
    pub(crate) fn policy_state(&self) -> v1::PolicyState {
        let now_ms = clock::now_ms();
        let now = Moment::of_wall(now_ms);
        let records = self.policies.records();
        let Some(active) = records.in_force(&now) else {
            return v1::PolicyState::default();
        };
        let pending = records.pending(&now);
        v1::PolicyState {
            version: active.document().version(),
            hash: Bytes::copy_from_slice(active.hash().as_bytes()),
            effective_ms: active.effective_ms(),
            active: now_ms >= active.effective_ms(),
            pending_version: pending.map_or(0, |pending| pending.document().version()),
        }
    }

    /// A policy by version; 0 is the one in force. Of several with a version the latest accepted counts.
    ///
    /// # Errors
    /// `UNKNOWN`.
    pub(crate) fn policy_info(&self, version: u64) -> Result<v1::PolicyInfo, Failure> {
        let now_ms = clock::now_ms();
        let now = Moment::of_wall(now_ms);
        let (policies, rows) = {
            let pages = self.policies.pages();
            (pages.records.clone(), pages.rows.clone())
        };
        let active = policies.in_force(&now).ok_or_else(none_yet)?;
        let wanted = if version == 0 { active.document().version() } else { version };
        let by_hash = |row: &&PolicyRow| row.hash.as_ref() == active.hash().as_bytes();
        let found = if version == 0 {
            rows.iter().find(by_hash)
        } else {
            rows.iter().rev().find(|row| row.version == wanted)
        };
        let row = found.ok_or_else(unknown)?;
        let is_active = by_hash(&row);
        let effective_ms = if is_active {
            active.effective_ms()
        } else {
            policies
                .pending(&now)
                .filter(|pending| pending.hash().as_bytes() == row.hash.as_ref())
                .map_or(row.installed_ms, Installed::effective_ms)
        };
        Ok(info(row, effective_ms, is_active && now_ms >= effective_ms))
    }

    /// The records with a document, and a description of the change.
    fn prepare(
        &self,
        request: &v1::InstallPolicy,
        now_ms: u64,
    ) -> Result<(records::Book, v1::PolicyInfo), Failure> {
        let signed = signed_document(&request.document, &request.signatures)?;
        let hash = PolicyHash::of(&signed.document);
        let now = Moment::of_wall(now_ms);
        let before = self.policies.records().in_force(&now).cloned();
        let after = self.policies.with(Record::Policy(signed.clone()), now_ms)?;
        let is_it = |one: &&Installed| *one.hash() == hash;
        let pending = after.pending(&now).filter(is_it);
        let installed = pending.or_else(|| after.in_force(&now).filter(is_it));
        let installed = installed.ok_or_else(none_yet)?;
        check_keepers(installed.document(), &self.cluster)
            .map_err(|error| refused(&error.into()))?;
        self.check_builds(before.as_ref(), installed, now_ms)?;
        let row = policy_row(&signed, installed.document().version(), now_ms);
        let mut info = info(&row, installed.effective_ms(), false);
        info.change = installed.change().to_string();
        info.waits = waits(before.as_ref(), installed, now_ms);
        Ok((after, info))
    }

    /// Refuses a document that a connected node could not read, since that node would go on under the one before. Once such a document is
    /// in force nothing is left to prevent, and a node must not be able to hold up every change by claiming to be old.
    fn check_builds(
        &self,
        before: Option<&Installed>,
        after: &Installed,
        now_ms: u64,
    ) -> Result<(), Failure> {
        let (before, after) = (before.map(Installed::document), after.document());
        let is_new =
            |document: &Document| document.needs_passkey_support() || !document.assets().is_empty();
        if is_new(after) && !before.is_some_and(is_new) {
            let what = "a policy with passkeys, [[group]] or [[asset]]";
            self.check_links(versions::PASSKEYS, what)?;
        }
        if after.needs_defence_support() && !self.has_defence(now_ms) {
            let what = "a policy with [[guardian]], [gate] or lift";
            self.check_links(versions::DEFENCE, what)?;
        }
        if after.needs_passkey_option_support()
            && !before.is_some_and(Document::needs_passkey_option_support)
        {
            let what = "a policy with `passkeys` in a [[group]]";
            self.check_links(versions::PASSKEY_OPTION, what)?;
        }
        let is_first_gate = after.gate().is_some() && before.and_then(Document::gate).is_none();
        if is_first_gate && self.config.gate.is_none() {
            let message =
                "the policy names a risk gate, and this coordinator has no address for it";
            return Err(Failure::new(FailureCode::Conflict, message)
                .hint("give every coordinator.toml a [gate] with its url, and start them again"));
        }
        Ok(())
    }

    /// Refuses what a connected node could not read, which needs this version of the frames.
    fn check_links(&self, needed: u32, what: &str) -> Result<(), Failure> {
        let links = self.links.all();
        let older = links.iter().filter(|link| link.version() < needed);
        let older: Vec<String> = older.map(|link| format!("node {}", link.index())).collect();
        if older.is_empty() {
            return Ok(());
        }
        let message = format!("the build of {} cannot read {what}", older.join(", "));
        Err(Failure::new(FailureCode::Version, message)
            .hint("upgrade every node first; `quorate cluster upgrade-check` says which is next"))
    }

    /// Says what installing a document would do, without doing it.
    ///
    /// # Errors
    /// As [`Governance::install_policy`].
    pub(crate) fn propose_policy(
        &self,
        request: &v1::InstallPolicy,
    ) -> Result<v1::PolicyInfo, Failure> {
        check_is_version(request)?;
        let (_, info) = self.prepare(request, clock::now_ms())?;
        Ok(info)
    }

    /// Installs a document here, durably, and on every connected node.
    ///
    /// # Errors
    /// What governance refuses. A document that is here already is handed to the nodes again and is no error.
    pub(crate) async fn install_policy(
        self: &Arc<Self>,
        request: v1::InstallPolicy,
    ) -> Result<v1::PolicyInfo, Failure> {
        check_is_version(&request)?;
        let _one_at_a_time = self.lock_administration().await;
        let now_ms = clock::now_ms();
        let hash = PolicyHash::of(&request.document);
        let known = {
            let pages = self.policies.pages();
            let mut versions = pages.records.versions().iter();
            versions.find(|it| it.hash == hash).map(|it| it.version)
        };
        let record = RecordId::from_bytes(*hash.as_bytes());
        if let Some(version) = known.filter(|_| self.policies.records().vetoed().contains(&record))
        {
            let message = format!("this document of version {version} was vetoed while it waited");
            let hint = "draft the next version with `quorate policy edit`, and have it signed";
            return Err(Failure::new(FailureCode::Conflict, message).hint(hint));
        }
        let mut info = if let Some(version) = known {
            self.policy_info(version)?
        } else {
            let (governance, document) = (Arc::clone(self), request.clone());
            let (after, told) = off_runtime(move || governance.prepare(&document, now_ms)).await?;
            let signed = signed_document(&request.document, &request.signatures)?;
            self.note_sign_counts(&signed.signatures).await?;
            self.keep_records(after, &[record]).await?;
            let version = told.version;
            let effective_ms = told.effective_ms;
            tracing::info!(version, effective_ms, "policy installed");
            self.deadlines.add(effective_ms, Wake::Everything);
            v1::PolicyInfo { change: told.change, waits: told.waits, ..self.policy_info(version)? }
        };
        info.nodes = self.give_policy(&request).await;
        Ok(info)
    }

    /// Hands a document to every connected node; what each says.
    async fn give_policy(&self, request: &v1::InstallPolicy) -> Vec<v1::NodePolicy> {
        let asked = self.links.all().into_iter().map(|link| {
            let frame = coordinator_frame::Body::InstallPolicy(request.clone());
            async move { (link.index(), link.call(frame, INSTALL_TIMEOUT).await) }
        });
        let answers = futures_util::future::join_all(asked).await.into_iter();
        let told = answers.map(|(index, answer)| {
            let (state, failure) = match answer {
                Ok(node_frame::Body::PolicyState(state)) => (Some(state), None),
                Ok(_) => {
                    let message = "an answer of the wrong kind";
                    (None, Some(Failure::new(FailureCode::Malformed, message)))
                }
                Err(CallError::Refused(failure)) => (None, Some(failure)),
                Err(error) => {
                    let failure = Failure::new(FailureCode::TimedOut, error.to_string());
                    (None, Some(failure))
                }
            };
            v1::NodePolicy { index: u32::from(index), state, failure }
        });
        told.collect()
    }

    /// Hands a node that knows of no records the documents that it does not have, oldest first.
    pub(super) async fn send_policies(&self, link: &Arc<Link>) {
        let known = link.status().and_then(|status| status.policy.clone()).unwrap_or_default();
        let have = known.version.max(known.pending_version);
        let (rows, vetoed) = (self.policies.pages().rows.clone(), self.policies.records().vetoed());
        let is_vetoed =
            |row: &PolicyRow| vetoed.iter().any(|id| row.hash.as_ref() == id.as_bytes());
        for row in rows.into_iter().filter(|row| row.version > have && !is_vetoed(row)) {
            let install = v1::InstallPolicy { document: row.document, signatures: row.signatures };
            match link.call(coordinator_frame::Body::InstallPolicy(install), INSTALL_TIMEOUT).await
            {
                Ok(_) => {}
                Err(error) => {
                    tracing::warn!(node = link.index(), version = row.version, %error, "policy not taken by the node");
                    break;
                }
            }
        }
    }
}
