//! Submission of a key operation: collects statements until a quorum has signed.

use std::sync::Arc;

use prost::bytes::Bytes;
use quorate_coordinator_store::{
    failure::{from_store, unknown},
    store::KeyOrderRow,
};
use quorate_policy::{
    governance::{KeyOperation, KeyOperationError, authorise},
    statement::{KeyRef, Plan, SignedStatement},
};
use quorate_proto::{
    convert::reshare,
    states::{OperationStage, OperationState, Stateful as _},
    v1::{self, Failure, FailureCode},
};

use super::{OperationId, Submitter, admission, key_id_of, subject_of};
use crate::{
    clock,
    engine::{
        governance::{decode_statement, verify_statement},
        key_lifecycle::KeyLifecycle,
    },
    keys::Key,
};

/// Maximum operations that wait for signatures.
const MAX_WAITING: usize = 256;
/// The hint for statements that do not form a valid key operation.
pub(super) const MALFORMED_HINT: &str = "correct the list of statements and submit it again";

/// A submitted operation, decoded.
pub(super) struct Submission {
    pub(super) subject: KeyOperation,
    /// The statements as they were submitted.
    pub(super) encoded: Vec<Bytes>,
    /// The same statements, decoded.
    pub(super) signed: Vec<SignedStatement>,
}

fn read(encoded: &[Bytes]) -> Result<Submission, Failure> {
    let malformed =
        |message: &str| Failure::new(FailureCode::Malformed, message).hint(MALFORMED_HINT);
    let signed =
        encoded.iter().map(|bytes| decode_statement(bytes)).collect::<Result<Vec<_>, _>>()?;

    let mut subjects = signed.iter().map(|signed| KeyOperation::of(signed.statement()));
    let Some(subject) = subjects.next().flatten() else {
        return Err(malformed("a key operation needs at least one statement about keys"));
    };
    if subjects.any(|other| other.as_ref() != Some(&subject)) {
        return Err(malformed(
            "all statements of a key operation must describe the same operation",
        ));
    }
    Ok(Submission { subject, encoded: encoded.to_vec(), signed })
}

/// Checks that the operation stored under a submission's request id is the same operation.
fn check_same_subject(
    known: &v1::OrderStatus,
    submitted: &Submission,
    code: FailureCode,
) -> Result<(), Failure> {
    if subject_of(known).as_ref() == Some(&submitted.subject) {
        return Ok(());
    }
    Err(Failure::new(code, "another key operation has this request id")
        .hint("draft a new key operation"))
}

impl KeyLifecycle {
    /// Adds statements to a key operation, and starts it once a quorum has signed.
    ///
    /// # Errors
    /// `MALFORMED` if the operation does not match the keys, `STALE` if it is superseded,
    /// `NOT_AUTHORISED` for a statement that does not count, `DENIED` if the policy lets nobody
    /// authorise it, `CONFLICT` if one of the keys is busy, `LIMIT` if too many operations wait.
    pub(crate) async fn submit_operation(
        self: &Arc<Self>,
        request: v1::KeyOrderRequest,
        submitter: Submitter,
    ) -> Result<v1::OrderStatus, Failure> {
        let submitted = read(&request.statements)?;
        let id = OperationId::from_bytes(submitted.subject.request());

        let _one_at_a_time = self.governance.lock_administration().await;
        let now_ms = clock::now_ms();
        let known = self.operations.status(&id);
        if let Some(known) = &known
            && !known.is(OperationState::Waiting)
        {
            check_same_subject(known, &submitted, FailureCode::Conflict)?;
            return Ok(known.clone());
        }

        self.check_subject(&submitted.subject)?;
        let policy = self.governance.policy_at(now_ms).ok();
        let document = policy.as_ref().map(|policy| policy.document());
        let check = |signed: &[SignedStatement]| authorise(document, &self.cluster, signed, now_ms);
        let submitted = admission::verified(submitted, check)?;
        if let Some(known) = &known {
            check_same_subject(known, &submitted, FailureCode::Malformed)?;
        }
        if let KeyOperation::Retire(retirement) = &submitted.subject {
            self.governance.check_key_unused(retirement, now_ms)?;
        }

        let is_new = known.is_none();
        let stored = known.map(|known| known.statements).unwrap_or_default();
        let all = read(&[stored, submitted.encoded.clone()].concat())?;
        let merged = admission::merge(all, |statement| {
            policy.as_ref().is_some_and(|policy| verify_statement(policy, statement).is_ok())
        });

        let missing = match check(&merged.signed) {
            Ok(_) => Vec::new(),
            Err(KeyOperationError::Quorum { missing, .. }) => missing,
            Err(error @ KeyOperationError::Never) => {
                return Err(Failure::new(FailureCode::Denied, error.to_string())
                    .hint("change the policy first"));
            }
            Err(error) => {
                return Err(
                    Failure::new(FailureCode::Malformed, error.to_string()).hint(MALFORMED_HINT)
                );
            }
        };

        let status = self.new_status(&merged, missing, now_ms);
        if status.is(OperationState::Running) {
            self.check_idle(&merged.subject)?;
        } else if is_new && submitter == Submitter::Approver {
            self.operations.check_unstarted(&merged, now_ms)?;
        }
        if request.dry_run {
            return Ok(status);
        }

        self.governance.record_sign_counts(&submitted.signed).await?;
        self.store_and_start(merged.subject, status).await
    }

    /// Stores an operation, and starts it if a quorum has signed.
    async fn store_and_start(
        self: &Arc<Self>,
        subject: KeyOperation,
        status: v1::OrderStatus,
    ) -> Result<v1::OrderStatus, Failure> {
        let id = OperationId::from_bytes(subject.request());
        if status.is(OperationState::Waiting) && self.operations.status(&id).is_none() {
            let statuses = self.operations.statuses();
            let waiting = statuses.values().filter(|other| other.is(OperationState::Waiting));
            if waiting.count() >= MAX_WAITING {
                return Err(Failure::new(
                    FailureCode::Limit,
                    "too many key operations are waiting for signatures",
                )
                .hint("cancel some of them"));
            }
        }

        let row = KeyOrderRow { request_id: *id.as_bytes(), status: status.clone() };
        self.store.put_key_order(row).await.map_err(from_store)?;
        tracing::warn!(
            order = hex::encode(id),
            kind = subject.word(),
            state = status.state,
            signed = status.statements.len(),
            "key operation submitted"
        );

        self.track_operation(id, Some(subject), status.clone());
        if status.is(OperationState::Running) {
            self.start_operation(id);
        }
        Ok(status)
    }

    /// Checks that an operation matches the current state of its keys.
    fn check_subject(&self, subject: &KeyOperation) -> Result<(), Failure> {
        match subject {
            KeyOperation::Export(export) => self.referenced_key(&export.key).map(drop),
            KeyOperation::Retire(retirement) => self.referenced_key(&retirement.key).map(drop),
            KeyOperation::Reshare(plan) => {
                let members = Vec::from_iter(plan.members.iter().map(|seat| seat.node));
                self.check_not_retired(members.iter().chain(&plan.dealers).copied())?;
                if !plan.is_refresh() {
                    self.governance.check_committee_can_sign(&members, plan.new_threshold)?;
                }
                for planned in &plan.keys {
                    let key = self.referenced_key(&planned.key)?;
                    reshare::ordered(
                        plan,
                        &key.row.name,
                        &key.package,
                        planned.first,
                        self.links.roster(),
                    )?;
                }
                Ok(())
            }
        }
    }

    /// Returns the key that a statement names, if the statement describes it correctly.
    fn referenced_key(&self, reference: &KeyRef) -> Result<Arc<Key>, Failure> {
        let key = self.keys.get(&key_id_of(reference)).ok_or_else(unknown)?;
        reshare::check_key(reference, &key.row.name, &key.package)?;
        Ok(key)
    }

    /// Checks that no other operation is working on any of the operation's keys.
    fn check_idle(&self, subject: &KeyOperation) -> Result<(), Failure> {
        let KeyOperation::Reshare(Plan { keys, .. }) = subject else {
            return Ok(());
        };
        let busy = self.operations.busy();
        match keys.iter().find(|planned| busy.contains_key(&key_id_of(&planned.key))) {
            None => Ok(()),
            Some(planned) => Err(Failure::new(
                FailureCode::Conflict,
                format!("another key operation is in progress on key {}", planned.key.name),
            )
            .hint("wait for it to end, or cancel it")),
        }
    }

    /// Builds the status of an operation, which runs if no signature is `missing`.
    fn new_status(
        &self,
        submission: &Submission,
        missing: Vec<String>,
        now_ms: u64,
    ) -> v1::OrderStatus {
        let Submission { subject, encoded, signed } = submission;
        let id = OperationId::from_bytes(subject.request());
        // The first signer sets the expiry, so that no later one can end the operation early.
        let expires = signed.first().map(|first| first.statement().common().expires_ms);

        let queued = |key: &KeyRef| v1::OrderKey {
            key_id: Bytes::copy_from_slice(&key.key),
            name: key.name.clone(),
            stage: OperationStage::Queued.to_string(),
            ..Default::default()
        };
        let keys: Vec<v1::OrderKey> = match subject {
            KeyOperation::Export(export) => vec![queued(&export.key)],
            KeyOperation::Retire(retirement) => vec![queued(&retirement.key)],
            KeyOperation::Reshare(plan) => plan
                .keys
                .iter()
                .map(|planned| v1::OrderKey {
                    epoch: planned.key.epoch.saturating_add(1),
                    ..queued(&planned.key)
                })
                .collect(),
        };

        let known = self.operations.status(&id);
        let state =
            if missing.is_empty() { OperationState::Running } else { OperationState::Waiting };
        v1::OrderStatus {
            request_id: Bytes::copy_from_slice(id.as_bytes()),
            kind: subject.word().to_owned(),
            state: state.to_string(),
            lines: subject.lines(),
            statements: encoded.clone(),
            missing,
            total: u32::try_from(keys.len()).unwrap_or(u32::MAX),
            keys,
            created_ms: known.map_or(now_ms, |known| known.created_ms),
            updated_ms: now_ms,
            expires_ms: expires.unwrap_or_default(),
            ..Default::default()
        }
    }
}
