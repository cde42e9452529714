//! Submission of a key operation: collects statements until a quorum has signed.

use std::sync::Arc;

use prost::bytes::Bytes;
use quorate_coordinator_store::{
    failure::{from_store, unknown},
    log,
    store::KeyOrderRow,
};
use quorate_policy::{
    governance::{KeyOperation, KeyOperationError, authorise},
    statement::{Plan, SignedStatement},
};
use quorate_proto::{
    convert::reshare,
    states::{OperationStage, OperationState, Stateful as _},
    v1::{self, Failure, FailureCode},
};

use super::{OperationId, Submitter, admission, key_id_of, refuse, subject_of};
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
    pub(super) matter: KeyOperation,
    pub(super) statements: Vec<Bytes>,
    pub(super) signed: Vec<SignedStatement>,
}

fn read(statements: &[Bytes]) -> Result<Submission, Failure> {
    let malformed = |message: &str| refuse(FailureCode::Malformed, message, MALFORMED_HINT);
    let signed =
        statements.iter().map(|bytes| decode_statement(bytes)).collect::<Result<Vec<_>, _>>()?;
    let matters: Vec<Option<KeyOperation>> =
        signed.iter().map(|signed| KeyOperation::of(signed.statement())).collect();
    let Some(Some(matter)) = matters.first().cloned() else {
        return Err(malformed("a key operation needs at least one statement about keys"));
    };
    if matters.iter().any(|other| other.as_ref() != Some(&matter)) {
        return Err(malformed(
            "all statements of a key operation must describe the same operation",
        ));
    }
    Ok(Submission { matter, statements: statements.to_vec(), signed })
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
        let id = OperationId::from_bytes(submitted.matter.request());

        let _one_at_a_time = self.governance.lock_administration().await;
        let now_ms = clock::now_ms();
        let known = self.operations.status(&id);
        if let Some(known) = known.as_ref().filter(|known| !known.is(OperationState::Waiting)) {
            return self.answer_resubmission(&submitted, known);
        }

        self.check_subject(&submitted.matter)?;
        let policy = self.governance.policy_at(now_ms).ok();
        let document = policy.as_ref().map(|policy| policy.document());
        let check = |signed: &[SignedStatement]| authorise(document, &self.cluster, signed, now_ms);
        let submitted = admission::verified(submitted, check)?;
        if known.as_ref().is_some_and(|it| subject_of(it).as_ref() != Some(&submitted.matter)) {
            return Err(refuse(
                FailureCode::Malformed,
                "another key operation has this request id",
                "draft a new key operation",
            ));
        }

        if let KeyOperation::Retire(order) = &submitted.matter {
            self.governance.check_key_unused(order, now_ms)?;
        }

        let is_new = known.is_none();
        let stored = known.map(|known| known.statements).unwrap_or_default();
        let all = read(&[stored, submitted.statements.clone()].concat())?;
        let signed = admission::merge(all, |statement| {
            policy.as_ref().is_some_and(|policy| verify_statement(policy, statement).is_ok())
        });

        let missing = match check(&signed.signed) {
            Ok(_) => Vec::new(),
            Err(KeyOperationError::Quorum { missing, .. }) => missing,
            Err(error @ KeyOperationError::Never) => {
                return Err(refuse(
                    FailureCode::Denied,
                    error.to_string(),
                    "change the policy first",
                ));
            }
            Err(error) => {
                return Err(refuse(FailureCode::Malformed, error.to_string(), MALFORMED_HINT));
            }
        };

        let status = self.new_status(&signed, missing, now_ms);
        if status.is(OperationState::Running) {
            self.check_idle(&signed.matter)?;
        } else if is_new && submitter == Submitter::Approver {
            self.operations.check_unstarted(&signed, now_ms)?;
        }
        if request.dry_run {
            return Ok(status);
        }

        self.governance.record_sign_counts(&submitted.signed).await?;
        self.store_and_start(signed.matter, status).await
    }

    /// Answers a repeated submission with the operation's current status.
    fn answer_resubmission(
        &self,
        submitted: &Submission,
        known: &v1::OrderStatus,
    ) -> Result<v1::OrderStatus, Failure> {
        if subject_of(known).as_ref() == Some(&submitted.matter) {
            Ok(known.clone())
        } else {
            Err(refuse(
                FailureCode::Conflict,
                "another key operation has this request id",
                "draft a new key operation",
            ))
        }
    }

    /// Stores an operation, and starts it if a quorum has signed.
    async fn store_and_start(
        self: &Arc<Self>,
        matter: KeyOperation,
        status: v1::OrderStatus,
    ) -> Result<v1::OrderStatus, Failure> {
        let id = OperationId::from_bytes(matter.request());
        if status.is(OperationState::Waiting) && self.operations.status(&id).is_none() {
            let statuses = self.operations.statuses();
            let waiting = statuses.iter().filter(|(_, one)| one.is(OperationState::Waiting));
            if waiting.count() >= MAX_WAITING {
                return Err(refuse(
                    FailureCode::Limit,
                    "too many key operations are waiting for signatures",
                    "cancel some of them",
                ));
            }
        }

        let row = KeyOrderRow { request_id: *id.as_bytes(), status: status.clone() };
        self.store.put_key_order(row).await.map_err(from_store)?;
        log::warn!(
            target: "coordinator::engine::key_lifecycle::operations",
            order = hex::encode(id),
            kind = matter.word(),
            state = status.state,
            signed = status.statements.len(),
            "key operation submitted"
        );

        self.track_operation(id, Some(matter), status.clone());
        if status.is(OperationState::Running) {
            self.start_operation(id);
        }
        Ok(status)
    }

    /// Checks that an operation matches the current state of its keys.
    fn check_subject(&self, matter: &KeyOperation) -> Result<(), Failure> {
        match matter {
            KeyOperation::Export(matter) => self.referenced_key(&matter.key).map(drop),
            KeyOperation::Retire(matter) => self.referenced_key(&matter.key).map(drop),
            KeyOperation::Reshare(plan) => {
                let members = plan.members.iter().map(|seat| seat.node);
                self.check_not_retired(members.chain(plan.dealers.iter().copied()))?;
                for one in &plan.keys {
                    let key = self.referenced_key(&one.key)?;
                    reshare::ordered(
                        plan,
                        &key.row.name,
                        &key.package,
                        one.first,
                        self.links.roster(),
                    )?;
                }
                Ok(())
            }
        }
    }

    fn referenced_key(
        &self,
        ordered: &quorate_policy::statement::KeyRef,
    ) -> Result<Arc<Key>, Failure> {
        let key = self.keys.get(&key_id_of(ordered)).ok_or_else(unknown)?;
        reshare::check_key(ordered, &key.row.name, &key.package)?;
        Ok(key)
    }

    /// Checks that no other operation is working on any of the operation's keys.
    fn check_idle(&self, matter: &KeyOperation) -> Result<(), Failure> {
        let KeyOperation::Reshare(Plan { keys, .. }) = matter else {
            return Ok(());
        };
        let busy = self.operations.busy();
        match keys.iter().find(|one| busy.contains_key(&key_id_of(&one.key))) {
            None => Ok(()),
            Some(one) => Err(refuse(
                FailureCode::Conflict,
                format!("another key operation is in progress on key {}", one.key.name),
                "wait for it to end, or cancel it",
            )),
        }
    }

    fn new_status(
        &self,
        signed: &Submission,
        missing: Vec<String>,
        now_ms: u64,
    ) -> v1::OrderStatus {
        let id = OperationId::from_bytes(signed.matter.request());
        // The first signer sets the expiry, so that no later one can end the operation early.
        let expires = signed.signed.first().map(|one| one.statement().common().expires_ms);

        let queued = |key: &quorate_policy::statement::KeyRef| v1::OrderKey {
            key_id: Bytes::copy_from_slice(&key.key),
            name: key.name.clone(),
            stage: OperationStage::Queued.to_string(),
            ..Default::default()
        };
        let keys: Vec<v1::OrderKey> = match &signed.matter {
            KeyOperation::Export(matter) => vec![queued(&matter.key)],
            KeyOperation::Retire(matter) => vec![queued(&matter.key)],
            KeyOperation::Reshare(plan) => plan
                .keys
                .iter()
                .map(|one| v1::OrderKey {
                    epoch: one.key.epoch.saturating_add(1),
                    ..queued(&one.key)
                })
                .collect(),
        };

        let known = self.operations.status(&id);
        let state =
            if missing.is_empty() { OperationState::Running } else { OperationState::Waiting };
        v1::OrderStatus {
            request_id: Bytes::copy_from_slice(id.as_bytes()),
            kind: signed.matter.word().to_owned(),
            state: state.to_string(),
            lines: signed.matter.lines(),
            statements: signed.statements.clone(),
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
