//! Counts the signatures on an addition to an address list, or on a removal from one. An addition
//! needs the list's `add` quorum, and a removal needs one person. An addition allows more, so from
//! schema 4 on one of its signatures must not be a passkey's.
//!
//! Unlike in a governance quorum, a suspended key never counts: if a list has too few other
//! maintainers, a policy version can name new ones.

use core::slice;
use std::collections::BTreeSet;

use super::record::named_list;
use super::{AddressBookError, AddressRecord};
use crate::base::id::PersonId;
use crate::base::record_id::RecordId;
use crate::governance::quorum::{SignatureCheck, check as check_statement, key_signature_of};
use crate::rules::document::address_book::record::RecordKind;
use crate::rules::document::{Document, Voter, restriction};
use crate::rules::statement::{SignedStatement, Statement};

/// The signatures that count for a record, and those that are missing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SignatureCount {
    /// The people whose signature counts.
    pub signers: BTreeSet<PersonId>,
    /// The number of further people needed.
    pub missing: u32,
    /// The people who could still sign.
    pub candidates: BTreeSet<PersonId>,
    /// The submitted signatures that do not count, each with the reason.
    pub ignored: Vec<String>,
    /// The people of whom one must still sign with a credential that is not a passkey, if one must.
    key_holders: Option<BTreeSet<PersonId>>,
}

/// Counts the people who may sign the record with this id and have done so.
pub(in crate::governance::records) fn count(
    document: &Document,
    id: RecordId,
    record: &AddressRecord,
    signatures: &[SignedStatement],
    signature_check: SignatureCheck,
) -> Result<SignatureCount, AddressBookError> {
    let list = named_list(record.header(), document)?;
    let (mut candidates, min, group) = match record.kind() {
        RecordKind::Addition => (document.adders(list).people, list.add.min, Some(&list.add.group)),
        // As for a freeze, any credential suffices.
        RecordKind::Removal => (document.removers(list), 1, None),
    };

    // Signers consent to the record as they do to a policy, but under the version number 0, which
    // no policy has. Restrictions use the same number, and define the constant.
    let check_subject = |statement: &Statement| match statement {
        Statement::Policy(consent)
            if consent.policy == *id.as_bytes()
                && consent.version == restriction::VERSION
                && consent.policy_id == document.policy_id().as_str() =>
        {
            Ok(())
        }
        _ => Err(format!("it is not a consent to this {}", record.kind())),
    };

    let verify_signer = |signed: &SignedStatement| {
        check_statement(signed, document.cluster_id().as_str(), signature_check, check_subject)?;
        let credential = signed.credential();
        let Some((Voter::Person(person), key)) = document.enrolled(signed.person(), credential)
        else {
            return Err(format!("the policy has no such person with credential {credential}"));
        };
        let assurance = signed.authenticate(&key).map_err(|error| error.to_string())?;
        if document.is_suspended(&key) {
            return Err(format!("the credential {credential} is suspended"));
        }
        if !candidates.contains(&person.id) {
            return Err(format!("not in a group that may sign this {}", record.kind()));
        }

        // A group may reject a kind of credential, such as a plain key.
        match group.and_then(|group| document.objection(group, assurance)) {
            Some(objection) => Err(objection),
            None => Ok((person.id.clone(), assurance)),
        }
    };

    let mut signers = BTreeSet::new();
    let mut ignored = Vec::new();
    let mut needs_key = record.kind() == RecordKind::Addition && document.has_safe_meanings();
    for signed in signatures {
        match verify_signer(signed) {
            Ok((person, assurance)) => {
                signers.insert(person);
                needs_key &= assurance.is_passkey();
            }
            Err(why) => ignored.push(format!("{} ({why})", signed.person())),
        }
    }

    candidates.retain(|person| !signers.contains(person));
    let missing = min.saturating_sub(u32::try_from(signers.len()).unwrap_or(u32::MAX));
    let key_holders = needs_key.then(|| document.key_holders(slice::from_ref(&list.add)));
    Ok(SignatureCount { signers, missing, candidates, ignored, key_holders })
}

impl SignatureCount {
    /// Returns whether no signature is missing.
    #[must_use]
    pub const fn is_complete(&self) -> bool {
        self.missing == 0 && self.key_holders.is_none()
    }

    /// Returns the signers if no signature is missing.
    pub(in crate::governance::records) fn complete(
        self,
    ) -> Result<BTreeSet<PersonId>, AddressBookError> {
        if self.is_complete() {
            return Ok(self.signers);
        }

        let mut needed = Vec::new();
        if self.missing > 0 {
            let people: Vec<&str> = self.candidates.iter().map(PersonId::as_str).collect();
            needed.push(format!("{} more of {}", self.missing, people.join(", ")));
        }
        needed.extend(self.key_holders.as_ref().map(key_signature_of));
        Err(AddressBookError::Signatures { needed: needed.join(" and "), ignored: self.ignored })
    }
}
