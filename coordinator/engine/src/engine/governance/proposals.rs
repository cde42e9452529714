//! Collects signatures for policy versions, address-book additions and unfreezes, from gRPC and the
//! console alike. The last signature installs the change.
//!
//! All state is in the store, so the signers may use different coordinators.
//!
//! A *consent* is one person's signed statement for a change, and a [`Collection`] is the change
//! with its consents. A proposal's *base* is the hash of the policy that it was written against.

use std::sync::Arc;

use prost::bytes::Bytes;
use quorate_coordinator_store::{
    failure::from_store,
    store::proposals::{Consent, Step},
};
use quorate_policy::{
    document::{MAX_DOCUMENT, PolicyHash},
    evaluate::MAX_SKEW_MS,
    governance::MAX_SIGNATURES,
    records::RecordId,
    statement::{SignedStatement, Statement, StatementKind},
};
use quorate_proto::v1::{self, Failure, FailureCode};

pub(super) use self::listing::ProposedAdditions;
use super::{Governance, decode_statement, verify_statement};
use crate::{
    clock,
    collection::{Collection, Signers, Subject, describe_policy},
    ending::{Cause, Ended},
    error::malformed,
};

mod endings;
mod listing;
mod validation;

fn not_open() -> Failure {
    let message = "no such proposal is open; it may have been installed, discarded or cancelled by another policy version, or it has expired";
    Failure::new(FailureCode::Unknown, message).hint("`quorate proposal list` shows the open ones")
}

fn not_authorised(signed: &SignedStatement, why: &str) -> Failure {
    let person = signed.person();
    let credential = signed.credential();
    let message = format!("the signature of {person}/{credential} does not count: {why}");
    Failure::new(FailureCode::NotAuthorised, message)
        .hint("`quorate proposal list` shows who can sign")
}

/// Returns whether a person's new signature must not replace their earlier one.
///
/// A stolen, suspended key must not displace its owner's signature. Nor may a passkey displace a
/// key, whose signature the quorum may need, unless a group may reject that key.
fn keeps_earlier(signers: &Signers, earlier: &SignedStatement, signed: &SignedStatement) -> bool {
    let is_weaker_kind = signed.assertion().is_some()
        && earlier.assertion().is_none()
        && !signers.require_user_verification();
    !signers.is_suspended(earlier) && (signers.is_suspended(signed) || is_weaker_kind)
}

impl Governance {
    /// Opens a proposal with its first consents, or adds them to it if it is open already.
    ///
    /// # Errors
    /// `MALFORMED`, `NOT_AUTHORISED`, `CONFLICT`, `LIMIT`, `VERSION`, or any refusal by the
    /// governance rules.
    pub(crate) async fn open_proposal(
        self: &Arc<Self>,
        request: v1::InstallPolicy,
    ) -> Result<v1::ProposalOutcome, Failure> {
        if request.document.len() > MAX_DOCUMENT || request.signatures.len() > MAX_SIGNATURES {
            return Err(malformed(format!(
                "a proposal has at most {MAX_DOCUMENT} bytes and {MAX_SIGNATURES} signatures"
            )));
        }

        let consents = request.signatures.iter().map(|bytes| decode_statement(bytes));
        let consents = consents.collect::<Result<Vec<_>, _>>()?;
        let first =
            consents.first().ok_or_else(|| malformed("a proposal needs its author's signature"))?;
        let text = String::from_utf8(request.document.to_vec())
            .map_err(|_| malformed("the document is not UTF-8 text"))?;

        let id = *PolicyHash::of(text.as_bytes()).as_bytes();
        if let Some(open) = self.collection(&id).await? {
            return self.collect(open, consents, None).await;
        }

        let author = self.authenticate_author(first, &text, &id)?;
        if let Some(outcome) = self.resend_tightening(&id).await? {
            return Ok(outcome);
        }
        let new = self.validate_proposal(text.clone(), author, None).await?;
        self.collect(new, consents, Some(text)).await
    }

    /// Sends the newest version to the nodes again if it is this tightening, so that its author
    /// learns whether it holds by now.
    async fn resend_tightening(
        self: &Arc<Self>,
        id: &[u8; 32],
    ) -> Result<Option<v1::ProposalOutcome>, Failure> {
        let Some(version) = self.newest_tightening(RecordId::from_bytes(*id)) else {
            return Ok(None);
        };
        let v1::PolicyInfo { document, signatures, .. } = self.policy_info(version)?;
        let info = self.install_policy(v1::InstallPolicy { document, signatures }).await?;
        let change = v1::WaitingItem {
            effective_ms: info.effective_ms,
            ..describe_policy(id, version, false)
        };
        Ok(Some(v1::ProposalOutcome { change: Some(change), nodes: info.nodes }))
    }

    /// Opens a proposal without a signature, for a person whom the console has authenticated.
    pub(crate) async fn open_unsigned_proposal(
        self: &Arc<Self>,
        text: String,
        author: String,
        invitee: Option<String>,
    ) -> Result<PolicyHash, Failure> {
        let new = self.validate_proposal(text.clone(), author, invitee).await?;
        self.store_proposal(&new, text).await?;
        Ok(PolicyHash::from_bytes(new.id))
    }

    /// Adds a consent to the open change that it names.
    ///
    /// # Errors
    /// `UNKNOWN`, `NOT_AUTHORISED`, or any refusal by the governance rules.
    pub(crate) async fn sign_proposal(
        self: &Arc<Self>,
        statement: &[u8],
    ) -> Result<v1::ProposalOutcome, Failure> {
        let signed = decode_statement(statement)?;
        let mut open = self.collections().await?.into_iter();
        let found = open.find(|collection| collection.is_subject_of(signed.statement()));
        self.collect(found.ok_or_else(not_open)?, vec![signed], None).await
    }

    /// Discards the proposal that a signed cancel statement names.
    ///
    /// # Errors
    /// `MALFORMED`, or as [`Self::discard_proposal`].
    pub(crate) async fn cancel_proposal(&self, statement: &[u8]) -> Result<(), Failure> {
        let signed = decode_statement(statement)?;
        let Statement::Cancel(cancel) = signed.statement() else {
            return Err(malformed("discarding a proposal takes a cancel statement"));
        };
        match self.policy() {
            Ok(policy) => {
                verify_statement(&policy, &signed)?;
                self.check_validity(&signed)?;
            }
            Err(_) => self.verify_consent(&Signers::Genesis(Arc::clone(&self.cluster)), &signed)?,
        }
        self.discard_proposal(&cancel.request, signed.person()).await
    }

    /// Discards a proposal for an authenticated person.
    ///
    /// # Errors
    /// `UNKNOWN`, `NOT_AUTHORISED`, or `CONFLICT` if somebody signs it at the same time.
    pub(crate) async fn discard_proposal(
        &self,
        id: &[u8; 32],
        person: &str,
    ) -> Result<(), Failure> {
        let open = self.collection(id).await?.ok_or_else(not_open)?;
        let (Some(proposal), Some(topic), true) =
            (open.proposal(), open.topic(), open.may_discard(person, &self.suspended()))
        else {
            let message = "you can discard only your own proposal or one that a colleague opened before their suspension, if nobody else has signed it and it does not veto a pending version";
            return Err(Failure::new(FailureCode::NotAuthorised, message).hint("let it expire"));
        };

        let ended = Ended {
            id: *id,
            topic,
            author: Some(proposal.author.clone()),
            cause: Cause::Discarded { by: person.to_owned() },
            at_ms: clock::now_ms(),
        };
        let signers = open.signed_by.iter().cloned().collect();
        self.update_proposals(Step::Discard(endings::ending(proposal, &ended)?, signers)).await?;
        if self.collection(id).await?.is_some() {
            let failure = Failure::new(FailureCode::Conflict, "somebody has just signed it");
            return Err(failure.hint("let it expire"));
        }
        tracing::info!(proposal = hex::encode(id), by = person, "proposal discarded");
        Ok(())
    }

    fn check_validity(&self, signed: &SignedStatement) -> Result<(), Failure> {
        let common = signed.statement().common();
        if common.cluster != self.cluster.cluster_id.as_str() {
            return Err(not_authorised(signed, "it is for another cluster"));
        }
        let timing = common.check_time(clock::now_ms(), MAX_SKEW_MS);
        timing.map_err(|error| not_authorised(signed, &error.to_string()))
    }

    fn verify_consent(&self, signers: &Signers, signed: &SignedStatement) -> Result<(), Failure> {
        let key = signers.key(signed).ok_or_else(|| {
            let why = "the credential is unknown, suspended, or in no group that signs this change";
            not_authorised(signed, why)
        })?;
        signed.authenticate(&key).map_err(|error| not_authorised(signed, &error.to_string()))?;
        self.check_validity(signed)
    }

    /// Verifies a consent, and puts it in the place of its signer's earlier one.
    fn add_consent(
        &self,
        collection: &mut Collection,
        signed: &SignedStatement,
    ) -> Result<(), Failure> {
        if !collection.is_subject_of(signed.statement()) {
            return Err(not_authorised(signed, "it is for another change"));
        }
        let signers = &collection.signers;
        self.verify_consent(signers, signed)?;
        if let Some(earlier) = collection.statement_of(signed.person())
            && keeps_earlier(signers, earlier, signed)
        {
            return Err(not_authorised(signed, "its owner has signed with another credential"));
        }

        collection.statements.retain(|other| other.person() != signed.person());
        collection.statements.push(signed.clone());
        Ok(())
    }

    /// Adds consents to a collection and installs the change if they complete its quorum. `new_text`
    /// is the document of a proposal that is not stored yet.
    async fn collect(
        self: &Arc<Self>,
        mut collection: Collection,
        consents: Vec<SignedStatement>,
        new_text: Option<String>,
    ) -> Result<v1::ProposalOutcome, Failure> {
        for signed in &consents {
            self.add_consent(&mut collection, signed)?;
        }

        let text = match (&new_text, collection.proposal()) {
            (Some(text), _) => text.clone(),
            (None, Some(proposal)) => self.proposal_text(proposal.id).await?,
            (None, None) => String::new(),
        };
        let document = Bytes::from(text);
        // Install first, so that a statement that the governance rules reject is never stored.
        if let Some(outcome) = self.try_install(&collection, &document).await? {
            return Ok(outcome);
        }

        if let Some(text) = new_text {
            self.store_proposal(&collection, text).await?;
        }
        for signed in &consents {
            let consent = Consent {
                subject: collection.id,
                person: signed.person().to_owned(),
                statement: signed.encode(),
                expires_ms: signed.statement().common().expires_ms,
            };
            self.update_proposals(Step::Consent(consent)).await?;
        }

        // Somebody else may have signed at the same time. The later of the two sees both.
        if let Some(stored) = self.collection(&collection.id).await? {
            let has_grown =
                stored.statements.iter().any(|signed| !collection.statements.contains(signed));
            if has_grown && let Some(outcome) = self.try_install(&stored, &document).await? {
                return Ok(outcome);
            }
            collection = stored;
        }

        Ok(v1::ProposalOutcome { change: Some(collection.describe_missing()), nodes: Vec::new() })
    }

    /// Installs a change. Returns `None` if it only lacks signatures.
    async fn try_install(
        self: &Arc<Self>,
        collection: &Collection,
        document: &Bytes,
    ) -> Result<Option<v1::ProposalOutcome>, Failure> {
        let signatures =
            collection.statements.iter().map(|signed| signed.encode().into()).collect();
        let request = v1::InstallPolicy { document: document.clone(), signatures };
        let installed = match collection.subject {
            Subject::Policy { .. } => {
                self.install_policy(request).await.map(|info| (info.effective_ms, info.nodes))
            }
            Subject::Addition { .. } => self
                .submit_address_record(request)
                .await
                .map(|outcome| (outcome.effective_ms, outcome.nodes)),
            Subject::Unfreeze(_) => {
                let kinds = [StatementKind::Unfreeze, StatementKind::Lift];
                let applied = self.apply_actions(request.signatures, &kinds).await;
                applied.map(|_| (self.freeze_state().lifts_ms.max(clock::now_ms()), Vec::new()))
            }
        };
        let (effective_ms, nodes) = match installed {
            Err(failure) if failure.code() == FailureCode::NotYet => return Ok(None),
            installed => installed?,
        };

        // The change is installed either way, and is no longer listed as a proposal.
        if let Err(failure) = self.update_proposals(Step::Drop(collection.id)).await {
            tracing::warn!(error = failure.message, "failed to delete an installed proposal");
        }
        let missing = Vec::from_iter(self.missing_votes(&collection.id));
        let change = v1::WaitingItem { missing, effective_ms, ..collection.describe() };
        Ok(Some(v1::ProposalOutcome { change: Some(change), nodes }))
    }

    async fn store_proposal(&self, collection: &Collection, text: String) -> Result<(), Failure> {
        let Some(proposal) = collection.proposal() else {
            return Ok(());
        };
        // Lapsed proposals cannot be discarded, so their authors could not free these slots.
        self.retire_proposals().await?;
        self.update_proposals(Step::Propose(proposal.clone(), text)).await?;
        let id = hex::encode(proposal.id);
        let author = &proposal.author;
        tracing::info!(proposal = id, author, "proposal opened");
        Ok(())
    }

    async fn update_proposals(&self, step: Step) -> Result<(), Failure> {
        self.store.gather_consent(step, clock::now_ms()).await.map_err(from_store)
    }
}
