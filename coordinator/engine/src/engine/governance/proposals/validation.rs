//! Checks that a proposed document lacks nothing but signatures, before anybody else is asked to
//! sign it.

use std::{fmt::Display, sync::Arc};

use quorate_coordinator_store::store::proposals::Proposal;
use quorate_policy::{
    document::{
        Document, PolicyHash,
        address_book::record::{Addition, RecordKind},
        restriction::Restriction,
    },
    governance::{
        Change, GovernanceError, Installed, SignedDocument, check_quota_holders, check_tightening,
        classify, install,
    },
    installed::senders::check_sender_history,
    records::{Moment, RecordId, RecordSet, addresses::AddressRecord},
    statement::{SignedStatement, Statement},
    time::format_utc,
};
use quorate_proto::v1::{Failure, FailureCode};
use tokio::sync::Semaphore;

use super::{
    super::{
        Governance, now,
        policies::{check_new_version, off_runtime},
        verify_statement,
    },
    endings::removed_ms,
    listing::{NO_POLICY, addition_collection, policy_collection},
    not_authorised,
};
use crate::{
    clock,
    collection::{Collection, PROPOSAL_LIFETIME_MS, PendingVersion, Signers},
    error::malformed,
};

/// Bounds the threads that parse and compare proposed documents.
static VALIDATIONS: Semaphore = Semaphore::const_new(2);

fn invalid_policy(error: &dyn Display) -> Failure {
    Failure::new(FailureCode::Malformed, error.to_string())
        .hint("begin with the draft of the next version")
}

fn blocked_by(pending: &Installed) -> Failure {
    let version = pending.document().version();
    let from = format_utc(pending.effective_ms());
    let message = format!(
        "version {version} is pending until {from}; until then only a tightening is accepted"
    );
    Failure::new(FailureCode::Conflict, message)
        .hint(format!("make this change from {from} on, or veto the pending version first"))
}

/// Validates a policy version, and returns whether it needs the quorum for a loosening.
fn validate_policy(
    governance: &Governance,
    records: &RecordSet,
    text: String,
    now_ms: u64,
) -> Result<bool, Failure> {
    let now = Moment::of_wall(now_ms);
    let cluster = &governance.cluster;
    let current = records.in_force(&now);
    let unsigned = SignedDocument { document: text.into_bytes(), signatures: Vec::new() };
    match install(current, cluster, &unsigned, now_ms) {
        Ok(_) | Err(GovernanceError::Unsigned { .. } | GovernanceError::Quorum { .. }) => {}
        Err(error) => return Err(invalid_policy(&error)),
    }

    let document = Document::parse(&unsigned.document).map_err(|error| invalid_policy(&error))?;
    check_quota_holders(&document, cluster).map_err(|error| invalid_policy(&error))?;
    if let Some(current) = current {
        document.check_schema_kept(current.document()).map_err(|error| invalid_policy(&error))?;
        check_sender_history(current, &document).map_err(|error| invalid_policy(&error))?;
        check_tightening(current.document(), &document).map_err(|error| invalid_policy(&error))?;
    }
    governance.check_networks(current, &document)?;
    check_new_version(current, &document)?;
    governance.check_support(current, &document)?;

    let loosens_from =
        |before: &Installed| classify(before.document(), &document).change == Change::Loosen;
    let loosens = current.is_none_or(loosens_from);
    if let Some(pending) = records.pending(&now)
        && (loosens || (pending.change() == Change::Tighten && loosens_from(pending)))
    {
        return Err(blocked_by(pending));
    }
    Ok(loosens)
}

fn validate_addition(
    policy: &Installed,
    records: &RecordSet,
    text: &str,
) -> Result<Addition, Failure> {
    let refused = |error| Governance::address_failure(&error);
    let record = AddressRecord::parse(text.as_bytes()).map_err(refused)?;
    record.check(policy.document(), policy.hash()).map_err(refused)?;
    let AddressRecord::Addition(addition) = record else {
        return Err(malformed("a removal needs no proposal; submit it"));
    };

    if removed_ms(&addition, records).is_some() {
        let message = "all recipients of this addition were removed after it was drafted";
        return Err(Failure::new(FailureCode::Conflict, message).hint("add them again"));
    }
    Ok(addition)
}

impl Governance {
    /// Verifies the first consent to a new proposal, and returns the name of its author. Comparing
    /// policies is slow, so only somebody who can sign one may cause it.
    pub(super) fn authenticate_author(
        &self,
        signed: &SignedStatement,
        text: &str,
        id: &[u8; 32],
    ) -> Result<String, Failure> {
        if !matches!(signed.statement(), Statement::Policy(consent) if consent.policy == *id) {
            return Err(not_authorised(signed, "it is for another change"));
        }

        let person = signed.person();
        let Ok(policy) = self.policy() else {
            self.verify_consent(&Signers::Genesis(Arc::clone(&self.cluster)), signed)?;
            return Ok(person.to_owned());
        };
        if RecordKind::of(text.as_bytes()).is_some() {
            verify_statement(&policy, signed)?;
            return Ok(person.to_owned());
        }

        let authority = policy.document().authority();
        let [tighteners, looseners] = [&authority.tighten, &authority.loosen]
            .map(|clause| Signers::Clause(Arc::clone(&policy), clause.clone()));
        self.verify_consent(&tighteners, signed)
            .or_else(|_| self.verify_consent(&looseners, signed))?;

        // Whoever stole a suspended key must not propose in the owner's name or use up the owner's
        // proposal slots.
        Ok(if looseners.is_suspended(signed) {
            format!("{person}/{}", signed.credential())
        } else {
            person.to_owned()
        })
    }

    /// Refuses while a pending version keeps any loosening from being accepted.
    ///
    /// # Errors
    /// `CONFLICT`, with the time from which a loosening is possible again.
    pub(crate) fn check_loosening_possible(&self) -> Result<(), Failure> {
        match self.records().pending(&now()) {
            Some(pending) => Err(blocked_by(pending)),
            None => Ok(()),
        }
    }

    /// Validates a document, and returns its collection without any signature.
    pub(super) async fn validate_proposal(
        self: &Arc<Self>,
        text: String,
        author: String,
        invitee: Option<String>,
    ) -> Result<Collection, Failure> {
        if Restriction::is_one(text.as_bytes()) {
            let message =
                "a restriction cannot be proposed; submit it with `quorate policy activate`";
            return Err(malformed(message));
        }

        let records = self.records();
        let policy = self.policy().ok();
        let now_ms = clock::now_ms();
        let id = *PolicyHash::of(text.as_bytes()).as_bytes();
        if records.follows(&RecordId::from_bytes(id)) {
            let failure =
                Failure::new(FailureCode::Conflict, "this document was already installed");
            return Err(failure.hint("`quorate cluster status` shows whether it still waits"));
        }

        let mut proposal = Proposal {
            id,
            base: policy.as_ref().map_or(NO_POLICY, |policy| *policy.hash().as_bytes()),
            author,
            invitee,
            loosens: true,
            expires_ms: now_ms.saturating_add(PROPOSAL_LIFETIME_MS),
        };

        let governance = Arc::clone(self);
        let slot = VALIDATIONS.acquire().await;
        off_runtime(move || {
            let _held = slot;
            if RecordKind::of(text.as_bytes()).is_none() {
                proposal.loosens = validate_policy(&governance, &records, text, now_ms)?;
                let pending = records.pending(&Moment::of_wall(now_ms)).map(PendingVersion::of);
                return Ok(policy_collection(
                    &governance.cluster,
                    policy.as_ref(),
                    proposal,
                    pending,
                    &[],
                ));
            }

            let policy = policy.ok_or_else(|| malformed("an addition needs a policy in force"))?;
            let addition = validate_addition(&policy, &records, &text)?;
            addition_collection(&policy, proposal, Arc::new(addition), &[])
                .ok_or_else(|| malformed("the policy has no such address list"))
        })
        .await
    }
}
