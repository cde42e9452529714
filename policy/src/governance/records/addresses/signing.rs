//! Checks and describes an addition or a removal for the people who sign it.

use super::AddressBookError;
use super::record::{AddressRecord, check_entries, check_policy, named_list};
use crate::base::record_id::{PolicyHash, RecordId};
use crate::rules::document::address_book::entry::{AddressListEntry, Recipient};
use crate::rules::document::address_book::record::Addition;
use crate::rules::document::{Document, restriction};
use crate::rules::statement::{PolicyConsent, StatementHeader};

impl AddressRecord {
    /// The hash of its text.
    #[must_use]
    pub fn id(&self) -> RecordId {
        RecordId::of_text(&self.render())
    }

    /// Builds the consent statement for this record.
    #[must_use]
    pub fn consent(&self, common: StatementHeader) -> PolicyConsent {
        PolicyConsent {
            common,
            policy_id: self.header().policy_id.to_string(),
            version: restriction::VERSION,
            policy: *self.id().as_bytes(),
        }
    }

    /// Checks everything except signatures and quotas against the policy in force.
    ///
    /// # Errors
    /// [`AddressBookError`].
    pub fn check(&self, document: &Document, policy: &PolicyHash) -> Result<(), AddressBookError> {
        let list = named_list(self.header(), document)?;
        let Self::Addition(addition) = self else {
            return Ok(());
        };
        check_policy(addition, policy)?;
        check_entries(addition, list)
    }

    /// Describes everything that a signer consents to: the summary, then one line for each item.
    #[must_use]
    pub fn describe(&self) -> Vec<String> {
        let mut lines = vec![self.summary()];
        match self {
            Self::Addition(Addition { restores, entries, .. }) => {
                let restored = |id| format!("override removal {id} for these recipients");
                lines.extend(restores.iter().map(restored));
                lines.extend(entries.iter().map(AddressListEntry::to_string));
            }
            Self::Removal(removal) => {
                let additions = removal.named_additions();
                lines.extend(additions.map(|id| format!("every entry of addition {id}")));
                lines.extend(removal.recipients.iter().map(Recipient::to_string));
            }
        }
        lines
    }
}
