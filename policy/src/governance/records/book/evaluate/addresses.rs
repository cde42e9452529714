//! The rules for accepting an addition to an address list, or a removal from one.
//!
//! An addition is bound to one policy version, and is refused if a known later version changes its
//! list's terms before its wait ends. A removal needs one signature and does not wait.
//!
//! A list's *terms* are its definition and the credentials of those who may add to it. An addition
//! *overrides* the earlier removals that it names. A record is *first-hand* if it was submitted to
//! this party, and *attested* if a threshold of nodes state that they accepted it.

use std::collections::BTreeSet;

use super::Evaluation;
use super::quotas::check_signature_size;
use crate::base::bounds::MAX_SKEW_MS;
use crate::base::id::PersonId;
use crate::base::time::format_utc;
use crate::governance::install::SignedDocument;
use crate::governance::records::acceptance::Effect;
use crate::governance::records::addresses::record::{check_entries, check_policy, named_list};
use crate::governance::records::addresses::{AddressBookError, AddressRecord, count_under};
use crate::rules::document::Document;
use crate::rules::document::address_book::index::{RemovalUsage, derive_token_accounts};
use crate::rules::document::address_book::record::{Addition, Removal};

/// The line of a record's text that holds its date.
const DATE_LINE: usize = 5;

impl Evaluation<'_> {
    pub(super) fn address_record(
        &self,
        signed: &SignedDocument,
    ) -> Result<Effect, AddressBookError> {
        let in_force = self.policy_in_force()?;
        let record = AddressRecord::parse(&signed.document)?;
        check_signature_size(signed)?;
        if !self.basis.is_attested() {
            self.check_not_postdated(&record)?;
        }

        match &record {
            AddressRecord::Addition(addition) => {
                if self.basis.is_first_hand() {
                    check_policy(addition, in_force.hash())?;
                    self.check_follows_overridden_removals(addition)?;
                }
                self.addition(&record, addition)
            }
            AddressRecord::Removal(removal) => self.removal(&record, removal),
        }
    }

    /// Refuses a date in the future. Dates decide which removals an addition can override.
    fn check_not_postdated(&self, record: &AddressRecord) -> Result<(), AddressBookError> {
        let issued_ms = record.header().issued_ms;
        if issued_ms > self.now.wall_ms.saturating_add(MAX_SKEW_MS) {
            return Err(wrong_date(&format!("{} is in the future", format_utc(issued_ms))));
        }
        Ok(())
    }

    /// Refuses an addition that claims to override a later removal, which would stay in force.
    fn check_follows_overridden_removals(
        &self,
        addition: &Addition,
    ) -> Result<(), AddressBookError> {
        if self.records.addresses.restores_later_removal(addition) {
            return Err(wrong_date("it is dated before a removal that it overrides"));
        }
        Ok(())
    }

    fn addition(
        &self,
        record: &AddressRecord,
        addition: &Addition,
    ) -> Result<Effect, AddressBookError> {
        let version = self.policy_for_addition(addition)?;
        let installed = self.with_suspensions(&self.records.chain.installed(&version)?);
        let policy = installed.document();
        let list = named_list(&addition.header, policy)?;
        check_entries(addition, list)?;
        let signers = self.check_signers(policy, record)?;

        let effective_ms = self.delay_start().wall_ms.saturating_add(list.delay.as_ms());
        // Had the changing version arrived after the addition, it would have vetoed it.
        if let Some(at_ms) = self.records.chain.next_list_change(&version, &list.id)
            && at_ms < effective_ms
        {
            return Err(AddressBookError::ListChanges { list: list.id.clone(), at_ms });
        }

        self.check_addition_quotas(policy, addition, &signers)?;
        Ok(Effect::Addition { effective_ms, signers, accounts: derive_token_accounts(addition) })
    }

    fn removal(
        &self,
        record: &AddressRecord,
        removal: &Removal,
    ) -> Result<Effect, AddressBookError> {
        self.under_eligible_policy(|policy| self.check_signers(policy, record))?;
        // A removal has exactly one signature. Otherwise one signer could get any number of extra
        // statements stored with its own.
        let [signature] = self.record.statements() else {
            let needed = "exactly one signature".to_owned();
            return Err(AddressBookError::Signatures { needed, ignored: Vec::new() });
        };

        let unmatched = self.records.addresses.count_unmatched(removal);
        self.check_removal_quotas(signature.person(), RemovalUsage::of(removal, unmatched))?;
        Ok(Effect::Removal { unmatched })
    }

    /// Checks that the record has the signatures that its list requires, and returns the signers.
    fn check_signers(
        &self,
        policy: &Document,
        record: &AddressRecord,
    ) -> Result<BTreeSet<PersonId>, AddressBookError> {
        let signatures = self.record.statements();
        count_under(policy, self.id, record, signatures, self.signature_check())?.complete()
    }
}

fn wrong_date(problem: &str) -> AddressBookError {
    let message = format!("{problem}; check the clock and draft it again");
    AddressBookError::Format { line: DATE_LINE, message }
}
