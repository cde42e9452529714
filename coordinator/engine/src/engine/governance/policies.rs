//! Stores governance records, describes policy versions, and installs a new version on the
//! coordinator and the nodes.
//!
//! [`cache`] holds the records in memory, and [`validation`] checks a new version.

use std::{sync::Arc, time::Duration};

use prost::bytes::Bytes;
use quorate_coordinator_store::{
    failure::{from_store, unknown},
    store::{OrderRow, PolicyRow},
};
use quorate_policy::{
    document::{
        MAX_DOCUMENT, PolicyHash,
        address_book::record::RecordKind,
        restriction::{self, Restriction},
    },
    governance::{FreezeError, GovernanceError, Installed, MAX_SIGNATURES, SignedDocument},
    records::{self, GovernanceRecord, Moment, RecordError, RecordId, book::stops::StopError},
};
use quorate_proto::v1::{self, Failure, FailureCode, coordinator_frame, node_frame};

use self::validation::Origin;
pub(super) use self::{cache::RecordCache, validation::check_new_version};
use super::{
    Governance, decode_statement, freeze,
    stops::{failed_answer, stop_failure},
};
use crate::{
    clock,
    engine::deadlines::{AT_ONCE, Wake},
    error::malformed,
    tasks::{join_all, spawn_blocking},
};

mod addresses;
mod cache;
mod restrictions;
mod validation;

/// Timeout for a node to verify and store a policy.
pub(super) const INSTALL_TIMEOUT: Duration = Duration::from_secs(10);

fn no_policy() -> Failure {
    Failure::new(FailureCode::NotYet, "no policy is installed")
        .hint("ask an operator to install the first policy")
}

/// Decodes a policy document's signatures and checks the size limits.
fn signed_document(document: &Bytes, signatures: &[Bytes]) -> Result<SignedDocument, Failure> {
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
        RecordError::Policy(GovernanceError::Document(_)) => FailureCode::Malformed,
        RecordError::Policy(GovernanceError::AlreadyInstalled { .. }) => FailureCode::Replayed,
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
        RecordError::Freeze(_) | RecordError::KeyOperation(_) => FailureCode::NotAuthorised,
    };
    Failure::new(code, error.to_string())
        .hint("nothing was changed; correct what the message describes")
}

/// Builds the store row of a policy document accepted at `at_ms`.
fn policy_row(signed: &SignedDocument, version: u64, at_ms: u64) -> PolicyRow {
    let signatures = signed.signatures.iter().map(|signature| signature.encode().into());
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
    if Restriction::is_one(&request.document) {
        let message = "this document is a restriction, not a policy version";
        return Err(
            Failure::new(FailureCode::Malformed, message).hint("submit it as a restriction")
        );
    }
    Ok(())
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

/// Returns whether the policy in force applies. Only the first is in force before its `not_before`.
pub(super) fn has_started(in_force: &Installed, now_ms: u64) -> bool {
    in_force.document().version() > 1 || now_ms >= in_force.effective_ms()
}

/// Describes a stored version as one that is not active.
fn info(row: &PolicyRow, effective_ms: u64) -> v1::PolicyInfo {
    v1::PolicyInfo {
        version: row.version,
        hash: row.hash.clone(),
        document: row.document.clone(),
        signatures: row.signatures.clone(),
        effective_ms,
        ..v1::PolicyInfo::default()
    }
}

impl Governance {
    /// The version by which callers ask for the policy in force.
    pub(crate) const IN_FORCE: u64 = 0;

    /// Stores the `accepted` records in order, makes `after` the current records, and has the
    /// affected requests evaluated again. The caller holds the administration lock.
    ///
    /// # Errors
    /// A store failure. The coordinator then continues with the records that are stored.
    pub(super) async fn store_records(
        self: &Arc<Self>,
        after: records::RecordSet,
        accepted: &[RecordId],
    ) -> Result<(), Failure> {
        let mut rows = Vec::new();
        for (position, id) in accepted.iter().enumerate() {
            let Some((record, acceptance)) = after.accepted(id) else {
                continue;
            };

            let at_ms = acceptance.at().wall_ms;
            let decision = acceptance.encode().into();
            let stored = match record {
                GovernanceRecord::Policy(signed) => {
                    let mut versions = after.versions().iter();
                    let version =
                        versions.rfind(|version| version.hash.as_bytes() == id.as_bytes());
                    let version = version.map_or(restriction::VERSION, |version| version.version);
                    let row = policy_row(signed, version, at_ms);
                    if !is_address_record(&row) {
                        rows.push(row.clone());
                    }
                    self.store.accept_policy(row, decision).await
                }
                GovernanceRecord::Action(statements) => {
                    let row = OrderRow {
                        accepted_ms: at_ms,
                        statements: statements
                            .iter()
                            .map(|statement| statement.encode().into())
                            .collect(),
                        state: decision,
                    };
                    self.store.add_order(row, freeze::event_name(record.kind())).await
                }
            };

            if let Err(error) = stored {
                if position > 0 {
                    self.reload_records().await?;
                }
                return Err(from_store(error));
            }
        }

        self.policies.replace(after, rows);
        for id in accepted {
            self.deadlines.add(AT_ONCE, Wake::Record(*id));
        }
        Ok(())
    }

    /// Returns the policy in force now.
    ///
    /// # Errors
    /// `NOT_YET` before the first one.
    pub(crate) fn policy(&self) -> Result<Arc<Installed>, Failure> {
        self.policies.in_force(clock::now_ms())
    }

    /// Schedules new evaluations for when the pending policy, an unfreeze or a waiting addition takes
    /// effect.
    pub(in crate::engine) fn schedule_pending_records(&self) {
        let records = self.records();
        let now = Moment::of_wall(clock::now_ms());
        for addition in records.waiting_additions(&now) {
            self.deadlines.add(addition.effective_ms, Wake::Record(addition.record));
        }

        // A version that is due takes effect with its certificate, at no known time.
        let version_ms = records.pending(&now).map_or(0, Installed::effective_ms);
        for at_ms in [version_ms, self.freeze_state().lifts_ms] {
            if at_ms > now.wall_ms {
                self.deadlines.add(at_ms, Wake::AllRequests);
            }
        }
    }

    /// Returns the active and pending policy versions, for `GetCluster`.
    pub(crate) fn policy_state(&self) -> v1::PolicyState {
        let now_ms = clock::now_ms();
        let now = Moment::of_wall(now_ms);
        let records = self.records();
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

    /// Returns a policy by version, or [`Self::IN_FORCE`]. If several have the same version,
    /// returns the last one accepted.
    pub(crate) fn policy_info(&self, version: u64) -> Result<v1::PolicyInfo, Failure> {
        let now_ms = clock::now_ms();
        let now = Moment::of_wall(now_ms);
        let (records, rows) = {
            let state = self.policies.state();
            (Arc::clone(&state.records), state.rows.clone())
        };

        let in_force = records.in_force(&now).ok_or_else(no_policy)?;
        let is_in_force = |row: &PolicyRow| row.hash.as_ref() == in_force.hash().as_bytes();
        let row = if version == Self::IN_FORCE {
            rows.iter().find(|row| is_in_force(row))
        } else {
            rows.iter().rfind(|row| row.version == version)
        };
        let row = row.ok_or_else(unknown)?;

        if is_in_force(row) {
            let active = has_started(in_force, now_ms);
            return Ok(v1::PolicyInfo { active, ..info(row, in_force.effective_ms()) });
        }
        let effective_ms = match records.pending(&now) {
            Some(pending) if pending.hash().as_bytes() == row.hash.as_ref() => {
                pending.effective_ms()
            }
            _ => row.installed_ms,
        };
        Ok(info(row, effective_ms))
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
        let (_, info) = self.prepare(request, Origin::Activation, clock::now_ms())?;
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
        info.change = stored.change;
        info.waits = stored.waits;
        info.nodes = nodes;
        if let Some(votes) = self.missing_votes(&info.hash) {
            info.waits.push(format!("it needs {votes}"));
        }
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
        let record = RecordId::from_bytes(*hash.as_bytes());
        self.check_not_replaced(record)?;
        if let Some(known) = self.records().versions().iter().find(|known| known.hash == hash) {
            return self.policy_info(known.version);
        }

        let origin = match self.proposal_text(*hash.as_bytes()).await {
            Ok(_) => Origin::OpenProposal,
            Err(failure) if failure.code() == FailureCode::Unknown => Origin::Activation,
            Err(failure) => return Err(failure),
        };
        let governance = Arc::clone(self);
        let document = request.clone();
        let (after, info) =
            off_runtime(move || governance.prepare(&document, origin, now_ms)).await?;

        let signed = signed_document(&request.document, &request.signatures)?;
        self.record_sign_counts(&signed.signatures).await?;
        self.store_records(after, &[record]).await?;

        let version = info.version;
        let effective_ms = info.effective_ms;
        tracing::info!(version, effective_ms, "policy installed");
        Ok(info)
    }

    /// Sends a document to every connected node, and returns their answers.
    async fn broadcast_policy(&self, request: &v1::InstallPolicy) -> Vec<v1::NodePolicy> {
        let answers = self.links.all().into_iter().map(|link| async move {
            let frame = coordinator_frame::Body::InstallPolicy(request.clone());
            match link.call(frame, INSTALL_TIMEOUT).await {
                Ok(node_frame::Body::PolicyState(state)) => {
                    v1::NodePolicy { index: link.index().into(), state: Some(state), failure: None }
                }
                Ok(_) => failed_answer(&link, None),
                Err(error) => failed_answer(&link, Some(error)),
            }
        });
        join_all(answers).await
    }
}
