//! Additions to and removals from address lists. They are stored among the policies, as version 0.

use std::sync::Arc;

use quorate_policy::{
    chain::Address,
    governance::SignedDocument,
    records::{
        GovernanceRecord, Moment, Origin, RecordId, RecordSet,
        addresses::{AddressBookError, AddressRecord},
    },
};
use quorate_proto::v1::{self, Failure, FailureCode};

use super::{off_runtime, refused, signed_document};
use crate::{clock, engine::governance::Governance};

/// The result of submitting an addition or a removal.
#[derive(Debug)]
pub(crate) struct AddressRecordOutcome {
    pub(crate) record: RecordId,
    /// The time from which it applies, in Unix milliseconds.
    pub(crate) effective_ms: u64,
    /// The answer of every node that is not retired. A node with a failure may lack the record.
    pub(crate) nodes: Vec<v1::NodePolicy>,
}

impl Governance {
    /// Returns the addresses that an addition, a removal or a block list is about; `None` for any
    /// other record.
    pub(in crate::engine) fn addresses_of(&self, id: &RecordId) -> Option<Vec<Address>> {
        let records = self.records();
        let added_by = |id: &RecordId| {
            let accepted = records.accepted_addition(id)?;
            Some(accepted.addition.entries.iter().map(|entry| entry.recipient.address).collect())
        };
        if let Some(added) = added_by(id) {
            return Some(added);
        }

        let mut restrictions = records.restrictions(&Moment::of_wall(clock::now_ms()));
        if let Some(found) = restrictions.find(|accepted| accepted.restriction.record == *id) {
            return Some(found.restriction.block_list()?.addresses.iter().copied().collect());
        }

        let (GovernanceRecord::Policy(signed), _) = records.accepted(id)? else { return None };
        let Ok(AddressRecord::Removal(removal)) = AddressRecord::parse(&signed.document) else {
            return None;
        };
        let recipients = removal.recipients.iter().map(|recipient| recipient.address);
        Some(removal.additions.iter().filter_map(added_by).flatten().chain(recipients).collect())
    }

    /// Converts the error of a refused addition or removal into a failure for the caller.
    pub(crate) fn address_failure(error: &AddressBookError) -> Failure {
        let (code, hint) = match error {
            AddressBookError::Record(error) => return refused(error),
            AddressBookError::UnknownList(_) => {
                (FailureCode::Unknown, "`quorate policy show` prints the address lists")
            }
            AddressBookError::StalePolicy { .. } | AddressBookError::Vetoed => {
                (FailureCode::Conflict, "add the entries again under the policy in force")
            }
            AddressBookError::ListChanges { .. } => {
                (FailureCode::Conflict, "add the entries once that version is in force")
            }
            AddressBookError::Signatures { ignored, .. } if ignored.is_empty() => {
                (FailureCode::NotYet, "collect the missing signatures and submit it again")
            }
            AddressBookError::Signatures { .. } => {
                (FailureCode::NotAuthorised, "have it signed by people who maintain the list")
            }
            AddressBookError::Full { .. } => (
                FailureCode::Denied,
                "remove unused entries or waiting additions; in a removal, name only entries that the list has",
            ),
            _ => (FailureCode::Malformed, "correct the input; resending it unchanged will fail"),
        };
        Failure::new(code, error.to_string()).hint(hint)
    }

    /// Stores a fully signed addition or removal durably and sends it to every connected node.
    ///
    /// # Errors
    /// Any refusal by the governance rules; for a removal, also as [`Self::deliver_stop`]. An
    /// accepted record is sent again.
    pub(crate) async fn submit_address_record(
        self: &Arc<Self>,
        request: v1::InstallPolicy,
    ) -> Result<AddressRecordOutcome, Failure> {
        let signed = signed_document(&request.document, &request.signatures)?;
        let record = RecordId::of_text(&signed.document);
        let (records, now_ms) = self.store_address_record(&record, signed).await?;

        // A resubmission may carry any signatures, so the nodes get the accepted ones.
        let nodes = match records.accepted(&record).map(|(accepted, _)| accepted) {
            Some(removal) if removal.is_stop() => self.deliver_stop(removal.clone()).await?,
            addition => {
                let v1::Record { document, statements: signatures } =
                    addition.map(v1::Record::from).unwrap_or_default();
                // Sent without the administration lock, so that a hanging node cannot delay a freeze.
                let install = v1::InstallPolicy { document, signatures };
                self.with_absent_nodes(self.broadcast_policy(&install).await)
            }
        };

        let effective_ms =
            records.accepted_addition(&record).map_or(now_ms, |addition| addition.effective_ms);
        Ok(AddressRecordOutcome { record, effective_ms, nodes })
    }

    /// Returns the records afterwards, and the time of the decision.
    async fn store_address_record(
        self: &Arc<Self>,
        id: &RecordId,
        signed: SignedDocument,
    ) -> Result<(RecordSet, u64), Failure> {
        let _one_at_a_time = self.lock_administration().await;
        let before = self.records();
        let now_ms = clock::now_ms();
        let is_known = before.follows(id);
        let signatures = signed.signatures.clone();
        let after = off_runtime(move || {
            let now = Moment::of_wall(now_ms);
            let after = before.with_address_record(&signed, Origin::Coordinator, now);
            after.map_err(|error| Self::address_failure(&error))
        });
        let after = after.await?;
        if !is_known {
            self.record_sign_counts(&signatures).await?;
            self.store_records(after.clone(), &[*id]).await?;
            tracing::info!(record = %id, "address book record accepted");
        }
        Ok((after, now_ms))
    }
}
