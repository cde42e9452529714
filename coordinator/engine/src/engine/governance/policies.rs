//! The governance records in memory, the policy in force, and the installation of policies on the
//! coordinator and the nodes.

use std::{
    sync::{Arc, PoisonError, RwLock, RwLockReadGuard},
    time::Duration,
};

use prost::bytes::Bytes;
use quorate_coordinator_store::{
    failure::{from_store, unknown},
    log,
    store::{OrderRow, PolicyRow},
};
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
    internal::{
        OptionalFamilies, StopError,
        address_book::RecordKind,
        check_tightening,
        networks::{NetworkConflict, check_networks},
        policy_needs_closing, policy_needs_decoding,
        transfers::policy_needs_transfers,
    },
    keepers::Keepers,
    records::{self, Acceptance, Moment, Record, RecordError, RecordId},
    time::format_utc,
    transaction::WalletKeys as _,
};
use quorate_proto::{
    convert::wallet_keys::PackageKeys,
    v1::{self, Failure, FailureCode, coordinator_frame, node_frame},
    versions,
};

use super::{Governance, decode_statement, freeze, quota_holders::History, stops::stop_failure};
use crate::{
    clock,
    engine::deadlines::Wake,
    error::RunError,
    links::{CallError, Link},
    tasks::{join_all, spawn_blocking},
};

mod addresses;
mod restrictions;

/// Maximum loosened items listed in the explanation of a delay.
const MAX_PARTS: usize = 8;
/// Timeout for a node to verify and store a policy.
pub(super) const INSTALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The governance records in memory: the policy chain, freezes and suspended credentials.
#[derive(Debug)]
pub(super) struct RecordCache(RwLock<CacheState>);

#[derive(Debug)]
struct CacheState {
    records: Arc<records::Book>,
    /// Cache of the policy in force. Reset when another policy takes effect or a credential is
    /// suspended.
    current: Option<Arc<Installed>>,
    /// The policy versions and restrictions.
    rows: Vec<PolicyRow>,
    history: History,
    /// Derived from `history`.
    quota_holders: Arc<Keepers>,
}

fn no_policy() -> Failure {
    Failure::new(FailureCode::NotYet, "no policy is installed")
        .hint("ask an operator to install the first policy")
}

/// Decodes a policy document's signatures and checks the size limits.
fn signed_document(document: &Bytes, signatures: &[Bytes]) -> Result<SignedDocument, Failure> {
    let malformed = |message: String| {
        Failure::new(FailureCode::Malformed, message)
            .hint("correct the input; resending it unchanged will fail")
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

/// Converts the error of a refused record into a failure for the caller.
pub(super) fn refused(error: &RecordError) -> Failure {
    let code = match error {
        RecordError::Lifted => return stop_failure(StopError::Unfrozen),
        RecordError::Policy(GovernanceError::Document(_))
        | RecordError::Freeze(FreezeError::WrongKind { .. }) => FailureCode::Malformed,
        RecordError::Policy(GovernanceError::AlreadyInstalled { .. })
        | RecordError::Freeze(FreezeError::Replayed) => FailureCode::Replayed,
        // The signatures so far are valid, but more are needed.
        RecordError::Policy(GovernanceError::Quorum { ignored, .. })
        | RecordError::Freeze(FreezeError::Quorum { ignored, .. })
            if ignored.is_empty() =>
        {
            FailureCode::NotYet
        }
        RecordError::Policy(GovernanceError::Quorum { .. }) => FailureCode::NotAuthorised,
        RecordError::Policy(_) => FailureCode::Denied,
        RecordError::Suspended { .. }
        | RecordError::Freeze(FreezeError::NotFrozen | FreezeError::Thawing { .. }) => {
            FailureCode::Conflict
        }
        RecordError::NoPolicy | RecordError::WaitsHere { .. } => FailureCode::NotYet,
        RecordError::UnknownCredential { .. } => FailureCode::Unknown,
        RecordError::Full => FailureCode::Limit,
        RecordError::Freeze(_) | RecordError::Order(_) => FailureCode::NotAuthorised,
    };
    Failure::new(code, error.to_string())
        .hint("nothing was changed; correct what the message describes")
}

/// Builds the store row of a policy document accepted at `at_ms`.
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

fn is_address_record(row: &PolicyRow) -> bool {
    RecordKind::of(&row.document).is_some()
}

fn check_is_version(request: &v1::InstallPolicy) -> Result<(), Failure> {
    if let Some(kind) = RecordKind::of(&request.document) {
        let message = format!("this document is an address book {kind}, not a policy version");
        return Err(Failure::new(FailureCode::Malformed, message).hint("use `quorate address`"));
    }
    if !Restriction::is_one(&request.document) {
        return Ok(());
    }
    let message = "this document is a restriction, not a policy version";
    Err(Failure::new(FailureCode::Malformed, message).hint("submit it as a restriction"))
}

impl RecordCache {
    /// Restores the records from stored rows.
    ///
    /// # Errors
    /// [`RunError::Mismatch`] if no policy follows from the cluster file, or one cannot be parsed.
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

        let records = records::Book::restore(cluster.clone(), known).requiring_certificates();
        // If a document cannot be parsed, do not fall back to its predecessor, which may permit
        // more.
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

        let mut state = CacheState {
            records: Arc::new(records),
            current: None,
            rows: rows
                .into_iter()
                .map(|(row, _)| row)
                .filter(|row| !is_address_record(row))
                .collect(),
            history,
            quota_holders: Arc::default(),
        };
        state.follow();
        Ok(Self(RwLock::new(state)))
    }

    /// Replaces the records with the stored ones, after another coordinator has added to them.
    ///
    /// # Errors
    /// `VERSION` if this build cannot read one of them.
    pub(super) fn reload(
        &self,
        cluster: &ClusterFile,
        rows: Vec<(PolicyRow, Bytes)>,
        orders: &[OrderRow],
    ) -> Result<(), Failure> {
        let history = self.state().history.of_nodes();
        let read = Self::load(cluster, rows, orders, history).map_err(|error| {
            Failure::new(FailureCode::Version, error.to_string()).hint("upgrade this coordinator")
        })?;
        let read = read.0.into_inner().unwrap_or_else(PoisonError::into_inner);
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = read;
        Ok(())
    }

    fn state(&self) -> RwLockReadGuard<'_, CacheState> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the current and past quota holders.
    pub(super) fn quota_holders(&self) -> Arc<Keepers> {
        Arc::clone(&self.state().quota_holders)
    }

    /// Returns the policy in force.
    ///
    /// # Errors
    /// `NOT_YET` before the first one.
    pub(super) fn in_force(&self, now_ms: u64) -> Result<Arc<Installed>, Failure> {
        let now = Moment::of_wall(now_ms);
        {
            let state = self.state();
            let found = state.records.in_force(&now).ok_or_else(no_policy)?;
            let current = state.current.as_ref();
            if let Some(current) = current.filter(|current| current.hash() == found.hash()) {
                return Ok(Arc::clone(current));
            }
        }
        let mut state = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let found = state.records.in_force(&now).ok_or_else(no_policy)?;
        let current = Arc::new(found.clone());
        state.current = Some(Arc::clone(&current));
        Ok(current)
    }

    /// Returns the current records.
    pub(super) fn records(&self) -> Arc<records::Book> {
        Arc::clone(&self.state().records)
    }

    /// Returns the digest of the records. Nodes with the same records report the same digest.
    pub(super) fn digest(&self) -> [u8; 32] {
        self.state().records.digest(&Moment::of_wall(clock::now_ms()))
    }

    /// Returns a copy of the records with a newly submitted one added.
    ///
    /// # Errors
    /// The reason why the record is refused.
    pub(super) fn with(&self, record: Record, now_ms: u64) -> Result<records::Book, Failure> {
        let after = self.records().with(record, Moment::of_wall(now_ms));
        after.map_err(|error| refused(&error))
    }

    /// Replaces the records and adds the rows of new policies.
    fn replace(&self, records: records::Book, rows: Vec<PolicyRow>) {
        let mut state = self.0.write().unwrap_or_else(PoisonError::into_inner);
        state.records = Arc::new(records);
        state.rows.retain(|old| rows.iter().all(|new| new.hash != old.hash));
        state.rows.extend(rows);
        state.follow();
    }

    /// Returns the times at which the pending policy and the waiting additions take effect.
    fn next_changes(&self, now_ms: u64) -> Vec<u64> {
        let (records, now) = (self.records(), Moment::of_wall(now_ms));
        let additions = records.waiting_additions(&now).into_iter().map(|it| it.effective_ms);
        // A version that is due takes effect with its certificate, at no known time.
        let version = records.pending(&now).map(Installed::effective_ms).filter(|ms| *ms > now_ms);
        additions.chain(version).collect()
    }
}

impl CacheState {
    fn follow(&mut self) {
        self.current = None;
        self.history.follow(self.records.versions());
        self.quota_holders = Arc::new(self.history.quota_holders());
    }
}

/// Runs a long computation, such as parsing or comparing policies, where it does not delay
/// heartbeats.
pub(super) async fn off_runtime<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    spawn_blocking(work).await.unwrap_or_else(|_| {
        let failure = Failure::new(FailureCode::NotYet, "the coordinator is stopping");
        Err(failure.hint("try again"))
    })
}

/// Explains why a document does not take effect at once, one sentence per reason.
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

/// Returns whether the policy in force applies. Only the first is in force before its `not_before`.
pub(super) fn has_started(in_force: &Installed, now_ms: u64) -> bool {
    in_force.document().version() > 1 || now_ms >= in_force.effective_ms()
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
    /// Stores the `accepted` records in order, then makes `after` the current records. The caller
    /// holds the administration lock.
    ///
    /// # Errors
    /// A store failure. The coordinator then continues with the records that are stored.
    pub(super) async fn store_records(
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
                    rows.extend((!is_address_record(&row)).then(|| row.clone()));
                    self.store.accept_policy(row, decision).await
                }
                Record::Order(statements) => {
                    let row = OrderRow {
                        accepted_ms: at_ms,
                        statements: statements.iter().map(|one| one.encode().into()).collect(),
                        state: decision,
                    };
                    self.store.add_order(row, freeze::event_name(record.kind())).await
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

    /// Returns the policy in force now.
    ///
    /// # Errors
    /// `NOT_YET` before the first one.
    pub(crate) fn policy(&self) -> Result<Arc<Installed>, Failure> {
        self.policies.in_force(clock::now_ms())
    }

    /// Schedules a new evaluation of all waiting requests for when the pending policy or a waiting
    /// addition takes effect.
    pub(in crate::engine) fn schedule_policy(&self) {
        for at_ms in self.policies.next_changes(clock::now_ms()) {
            self.deadlines.add(at_ms, Wake::AllRequests);
        }
    }

    /// Returns the active and pending policy versions, for `GetCluster`.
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
            active: has_started(active, now_ms),
            pending_version: pending.map_or(0, |pending| pending.document().version()),
        }
    }

    /// Returns a policy by version; 0 is the one in force. If several have the same version,
    /// returns the last one accepted.
    ///
    /// # Errors
    /// `UNKNOWN`.
    pub(crate) fn policy_info(&self, version: u64) -> Result<v1::PolicyInfo, Failure> {
        let now_ms = clock::now_ms();
        let now = Moment::of_wall(now_ms);
        let (policies, rows) = {
            let state = self.policies.state();
            (Arc::clone(&state.records), state.rows.clone())
        };

        let active = policies.in_force(&now).ok_or_else(no_policy)?;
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
        Ok(info(row, effective_ms, is_active && has_started(active, now_ms)))
    }

    /// Validates a document. Returns the records with it added, and a description of the change.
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
        let installed = installed.ok_or_else(no_policy)?;

        check_keepers(installed.document(), &self.cluster)
            .map_err(|error| refused(&error.into()))?;
        if let Some(before) = before.as_ref().filter(|_| installed.change() == Change::Tighten) {
            check_tightening(before.document(), installed.document())
                .map_err(|error| Failure::new(FailureCode::Denied, error.to_string()))?;
        }
        self.check_networks(before.as_ref(), installed.document())?;
        if before.is_none() {
            self.check_none_is_restored(&hash)?;
        } else {
            self.check_voters_are_upgraded()?;
        }
        self.check_builds(before.as_ref(), installed.document(), now_ms)?;

        let row = policy_row(&signed, installed.document().version(), now_ms);
        let mut info = info(&row, installed.effective_ms(), false);
        info.change = installed.change().to_string();
        info.waits = waits(before.as_ref(), installed, now_ms);
        Ok((after, info))
    }

    /// Refuses a new wallet whose key would serve both a main network and a test network.
    pub(super) fn check_networks(
        &self,
        before: Option<&Installed>,
        after: &Document,
    ) -> Result<(), Failure> {
        let keys = |key_id: &[u8; 32], path: &[u32]| {
            PackageKeys(&self.keys.get(key_id)?.package).public_key_at(path)
        };
        check_networks(before, after, &keys).map_err(|conflict| {
            Failure::new(FailureCode::Denied, conflict.to_string()).hint(NetworkConflict::HINT)
        })
    }

    /// Refuses a first policy that a restored node does not have. The first governors can always
    /// sign one, and this coordinator would then refuse the cluster's true history.
    fn check_none_is_restored(&self, hash: &PolicyHash) -> Result<(), Failure> {
        let lacks_it = |link: &Arc<Link>| {
            link.status().is_some_and(|status| {
                let has_it =
                    status.policy.as_ref().is_some_and(|it| it.hash == hash.as_bytes()[..]);
                !status.catching_up.is_empty() && !has_it
            })
        };
        let Some(link) = self.links.all().into_iter().find(lacks_it) else { return Ok(()) };
        let message = format!(
            "node {} was restored, so this cluster may have a policy already",
            link.index()
        );
        Err(Failure::new(FailureCode::CatchingUp, message)
            .hint("`quorate node status` shows what the node waits for; the coordinator then takes the policy from the nodes"))
    }

    /// Refuses a document that a connected node cannot read, since that node would keep using the
    /// previous one. Once such a document is in force the check is skipped: it would prevent
    /// nothing, and a node must not be able to block every change by claiming an old build.
    pub(super) fn check_builds(
        &self,
        before: Option<&Installed>,
        after: &Document,
        now_ms: u64,
    ) -> Result<(), Failure> {
        let before = before.map(Installed::document);

        let is_new =
            |document: &Document| document.needs_passkey_support() || !document.assets().is_empty();
        if is_new(after) && !before.is_some_and(is_new) {
            let what = "a policy with passkeys, [[group]] or [[asset]]";
            self.check_links(versions::PASSKEYS, what)?;
        }
        if after.needs_defence_support() && !self.uses_restrictions(now_ms) {
            let what = "a policy with [[guardian]], [gate] or lift";
            self.check_links(versions::DEFENCE, what)?;
        }
        if after.needs_passkey_option_support()
            && !before.is_some_and(Document::needs_passkey_option_support)
        {
            let what = "a policy with `passkeys` in a [[group]]";
            self.check_links(versions::PASSKEY_OPTION, what)?;
        }
        if after.needs_administration_support()
            && !before.is_some_and(Document::needs_administration_support)
        {
            let what = "a policy with [[address_list]], retired_nodes, amounts with units or Unicode labels";
            self.check_links(versions::ADMINISTRATION, what)?;
        }
        if policy_needs_decoding(after) && !before.is_some_and(policy_needs_decoding) {
            let what = "a policy with deposit addresses, function signatures, smart accounts or other syntax of frame version 8";
            self.check_links(versions::DECODING, what)?;
        }
        if policy_needs_transfers(after) && !before.is_some_and(policy_needs_transfers) {
            let what = "a policy with [[relayer]], [[observer]] or `acknowledgements`";
            self.check_links(versions::TRANSFERS, what)?;
        }
        if policy_needs_closing(after) && !before.is_some_and(policy_needs_closing) {
            self.check_links(versions::CLOSING, "a policy with schema = 3")?;
        }

        let all_nodes = || self.cluster.nodes.iter().map(|node| node.index).collect();
        let quota_holders = after.keepers().cloned().unwrap_or_else(all_nodes);
        self.check_chain_support(&OptionalFamilies::of_policy(after), before, &quota_holders)?;

        let is_first_gate = after.gate().is_some() && before.and_then(Document::gate).is_none();
        if is_first_gate && self.config.gate.is_none() {
            let message =
                "the policy names a risk gate, and this coordinator has no address for it";
            return Err(Failure::new(FailureCode::Conflict, message)
                .hint("add a [gate] with its url to every coordinator.toml, then restart the coordinators"));
        }
        Ok(())
    }

    /// Fails if a connected node's frame version is below `needed`.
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

    /// Reports the effect of installing a document, without installing it.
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

    /// Installs a document durably on the coordinator and on every connected node, and has it
    /// certified if it is due. A document that is already installed is sent to the nodes again.
    ///
    /// # Errors
    /// Any refusal by the governance rules, and those of [`Self::confirm_version`].
    pub(crate) async fn install_policy(
        self: &Arc<Self>,
        request: v1::InstallPolicy,
    ) -> Result<v1::PolicyInfo, Failure> {
        check_is_version(&request)?;
        let stored = self.store_version(&request).await?;

        let answers = self.broadcast_policy(&request).await;
        self.run_round().await;
        let nodes = self.confirm_version(RecordId::of_text(&request.document), answers)?;

        let mut info = self.policy_info(stored.version)?;
        (info.change, info.waits, info.nodes) = (stored.change, stored.waits, nodes);
        info.waits.extend(self.missing_votes(&info.hash).map(|votes| format!("it needs {votes}")));
        Ok(info)
    }

    /// Stores a version unless it is known, and describes it.
    async fn store_version(
        self: &Arc<Self>,
        request: &v1::InstallPolicy,
    ) -> Result<v1::PolicyInfo, Failure> {
        let _one_at_a_time = self.lock_administration().await;
        let now_ms = clock::now_ms();
        let hash = PolicyHash::of(&request.document);
        let known = {
            let state = self.policies.state();
            let mut versions = state.records.versions().iter();
            versions.find(|it| it.hash == hash).map(|it| it.version)
        };
        let record = RecordId::from_bytes(*hash.as_bytes());
        self.check_not_replaced(record)?;
        if let Some(version) = known {
            return self.policy_info(version);
        }

        let (governance, document) = (Arc::clone(self), request.clone());
        let (after, told) = off_runtime(move || governance.prepare(&document, now_ms)).await?;
        let signed = signed_document(&request.document, &request.signatures)?;
        self.record_sign_counts(&signed.signatures).await?;
        self.store_records(after, &[record]).await?;

        let (version, effective_ms) = (told.version, told.effective_ms);
        log::info!(version, effective_ms, "policy installed");
        self.deadlines.add(effective_ms, Wake::AllRequests);
        Ok(told)
    }

    /// Sends a document to every connected node that may have it, and returns their answers.
    async fn broadcast_policy(&self, request: &v1::InstallPolicy) -> Vec<v1::NodePolicy> {
        let mut links = self.links.all();
        links.retain(|link| self.withheld_from(link) != Some(RecordId::of_text(&request.document)));
        let asked = links.into_iter().map(|link| {
            let frame = coordinator_frame::Body::InstallPolicy(request.clone());
            async move { (link.index(), link.call(frame, INSTALL_TIMEOUT).await) }
        });
        let answers = join_all(asked).await.into_iter();
        let told = answers.map(|(index, answer)| {
            let (state, failure) = match answer {
                Ok(node_frame::Body::PolicyState(state)) => (Some(state), None),
                Ok(_) => {
                    let message = "unexpected response type";
                    (None, Some(Failure::new(FailureCode::Malformed, message)))
                }
                Err(CallError::Refused(failure, _)) => (None, Some(*failure)),
                Err(error) => {
                    let failure = Failure::new(FailureCode::TimedOut, error.to_string());
                    (None, Some(failure))
                }
            };
            v1::NodePolicy { index: u32::from(index), state, failure }
        });
        told.collect()
    }

    /// Sends the missing documents, oldest first, to a node whose build has no governance records.
    pub(super) async fn send_policies(&self, link: &Arc<Link>) {
        let known = link.status().and_then(|status| status.policy.clone()).unwrap_or_default();
        let have = known.version.max(known.pending_version);
        let (rows, mut skipped) = (self.policies.state().rows.clone(), self.book().vetoed());
        skipped.extend(self.withheld_from(link));
        let is_skipped =
            |row: &PolicyRow| skipped.iter().any(|id| row.hash.as_ref() == id.as_bytes());
        for row in rows.into_iter().filter(|row| row.version > have && !is_skipped(row)) {
            let install = v1::InstallPolicy { document: row.document, signatures: row.signatures };
            match link.call(coordinator_frame::Body::InstallPolicy(install), INSTALL_TIMEOUT).await
            {
                Ok(_) => {}
                Err(error) => {
                    log::warn!(node = link.index(), version = row.version, %error, "failed to send a policy to the node");
                    break;
                }
            }
        }
    }
}
