//! Authorisation and storage quotas for restrictions.
//!
//! A single guardian or the `tighten` quorum may sign a restriction. Each has its own quota, which
//! only a loosening frees, so a stolen key can neither fill the stores nor crowd out other signers.

use std::sync::Arc;

use super::RecordError;
use crate::base::credential::CredentialKey;
use crate::base::id::{ClusterId, PolicyId};
use crate::base::problem::{DocumentError, Problem};
use crate::base::record_id::RecordId;
use crate::base::time::Period;
use crate::governance::error::GovernanceError;
use crate::governance::install::{SignedDocument, check_tighteners};
use crate::governance::quorum::{SignatureCheck, check as check_statement};
use crate::rules::document::Document;
use crate::rules::document::restriction::{BlockList, Restriction, VERSION};
use crate::rules::statement::{MACHINE_CREDENTIAL, SignedStatement, Statement};

/// The quota of active restrictions for each guardian, and for all people together.
pub const RESTRICTION_QUOTA: RestrictionStorage = RestrictionStorage {
    restrictions: 128,
    addresses: 100_000,
    solana_addresses: 10_000,
    bytes: 8 << 20,
};

/// The storage used by a set of restrictions, or a quota for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestrictionStorage {
    /// The number of restrictions.
    pub restrictions: usize,
    /// The number of addresses in their block lists.
    pub addresses: usize,
    /// The number of those addresses that are on Solana. Each adds work to the first payment of a
    /// token.
    pub solana_addresses: usize,
    /// The total size of their texts, in bytes.
    pub bytes: usize,
}

impl RestrictionStorage {
    /// Returns the usage of a restriction whose text has `bytes` bytes.
    #[must_use]
    pub fn of(restriction: &Restriction, bytes: usize) -> Self {
        let list = restriction.block_list();
        Self {
            restrictions: 1,
            addresses: list.map_or(0, |list| list.addresses.len()),
            solana_addresses: list.map_or(0, BlockList::solana),
            bytes,
        }
    }

    /// Adds two usages.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self {
            restrictions: self.restrictions.saturating_add(other.restrictions),
            addresses: self.addresses.saturating_add(other.addresses),
            solana_addresses: self.solana_addresses.saturating_add(other.solana_addresses),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }

    /// Checks that this usage is within one signer's quota, [`ROOM`](crate::records::RESTRICTION_QUOTA).
    ///
    /// # Errors
    /// [`RestrictionError::Full`].
    pub fn check(self) -> Result<(), RestrictionError> {
        let all = [
            ("restrictions", self.restrictions, RESTRICTION_QUOTA.restrictions),
            ("listed addresses", self.addresses, RESTRICTION_QUOTA.addresses),
            ("listed Solana addresses", self.solana_addresses, RESTRICTION_QUOTA.solana_addresses),
            ("bytes of restrictions", self.bytes, RESTRICTION_QUOTA.bytes),
        ];
        let over = all.into_iter().find(|(_, would, most)| would > most);
        over.map_or(Ok(()), |(what, would, most)| Err(RestrictionError::Full { what, would, most }))
    }
}

/// An accepted restriction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AcceptedRestriction {
    /// The parsed restriction.
    pub restriction: Arc<Restriction>,
    /// The guardian that signed it; `None` if people did.
    pub guardian: Option<String>,
    /// The time from which it applies at this party, in Unix milliseconds.
    pub since_ms: u64,
    /// Its usage of the signer's quota.
    pub takes: RestrictionStorage,
}

/// Error for a refused restriction. The current state is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RestrictionError {
    /// Its text, cluster or signatures are invalid, or there is no policy.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// People signed it, but `governance.tighten` has a delay.
    #[error(
        "a restriction applies immediately, but governance.tighten has a delay of {0}: only a guardian can sign one"
    )]
    Delay(Period),
    /// It would exceed its signer's quota.
    #[error(
        "the signer would have {would} {what} in force, but the limit is {most}; lift some restrictions first"
    )]
    Full {
        /// The exhausted resource.
        what: &'static str,
        /// The usage including this restriction.
        would: usize,
        /// The bound.
        most: usize,
    },
    /// A policy has lifted this exact restriction.
    #[error("a policy has lifted this restriction; issue a new one to impose it again")]
    Lifted,
    /// It names a wallet or initiator that the policy lacks, so it would restrict nothing.
    #[error("the policy in force has no {0}")]
    Unknown(String),
}

impl From<GovernanceError> for RestrictionError {
    fn from(error: GovernanceError) -> Self {
        Self::Record(error.into())
    }
}

impl From<RestrictionError> for RecordError {
    fn from(error: RestrictionError) -> Self {
        if let RestrictionError::Record(error) = error {
            return error;
        }
        let problems =
            vec![Problem { line: 1, column: 1, path: String::new(), message: error.to_string() }];
        Self::Policy(DocumentError { problems }.into())
    }
}

/// Verifies a restriction's signatures. Returns the guardian's name, or `None` if the `tighten`
/// quorum signed.
pub(super) fn signer(
    document: &Document,
    record: &RecordId,
    signed: &SignedDocument,
    signature_check: SignatureCheck,
) -> Result<Option<String>, GovernanceError> {
    // Signers consent as they do to a policy, but under `VERSION`, a number that no policy has.
    let check_subject = |statement: &Statement| match statement {
        Statement::Policy(consent)
            if consent.policy == *record.as_bytes()
                && consent.version == VERSION
                && consent.policy_id == document.policy_id().as_str() =>
        {
            Ok(())
        }
        _ => Err("it is not a consent to this restriction".to_owned()),
    };

    let check_guardian = |consent: &SignedStatement| {
        check_statement(consent, document.cluster_id().as_str(), signature_check, check_subject)?;
        let key = document.guardian_key(consent.person());
        let key = key.ok_or("the guardian's key is suspended")?;
        if consent.credential() != MACHINE_CREDENTIAL {
            return Err(format!("a guardian's credential is {MACHINE_CREDENTIAL}"));
        }
        let verified = consent.verify(&CredentialKey::Ed25519(key));
        verified.map_err(|error| error.to_string())
    };

    match signed.signatures.as_slice() {
        // A guardian must sign alone, or it could get any number of extra statements stored with
        // its own.
        [consent] if document.guardian(consent.person()).is_some() => match check_guardian(consent)
        {
            Ok(()) => Ok(Some(consent.person().to_owned())),
            Err(why) => Err(GovernanceError::Unsigned {
                ignored: vec![format!("{} ({why})", consent.person())],
            }),
        },
        all => check_tighteners(document, all, signature_check, check_subject).map(|()| None),
    }
}

/// Checks that a record has the document's cluster and policy id.
pub(super) fn check_chain(
    document: &Document,
    cluster_id: &ClusterId,
    policy_id: &PolicyId,
) -> Result<(), GovernanceError> {
    if cluster_id != document.cluster_id() {
        return Err(GovernanceError::WrongCluster {
            expected: document.cluster_id().clone(),
            found: cluster_id.clone(),
        });
    }
    if policy_id != document.policy_id() {
        return Err(GovernanceError::WrongPolicy {
            expected: document.policy_id().clone(),
            found: policy_id.clone(),
        });
    }
    Ok(())
}

/// Runs the checks that apply only to a directly submitted restriction. Replication skips them, or
/// parties that receive the same restrictions in a different order would end up with different
/// sets.
pub(super) fn check_new<'a>(
    document: &Document,
    new: &AcceptedRestriction,
    in_force: impl Iterator<Item = &'a AcceptedRestriction>,
) -> Result<(), RestrictionError> {
    let delay = document.authority().tighten.delay;
    if new.guardian.is_none() && delay != Period::ZERO {
        return Err(RestrictionError::Delay(delay));
    }

    // A rule for an unknown wallet or initiator would restrict nothing.
    if let Some(rule) = new.restriction.rule() {
        let mut wallets = rule.matches.wallets.iter().flatten();
        if let Some(id) = wallets.find(|id| !document.wallets().contains_key(id)) {
            return Err(RestrictionError::Unknown(format!("wallet {id}")));
        }
        let mut initiators = rule.matches.initiators.iter().flatten();
        if let Some(id) = initiators.find(|id| document.voter(id.as_str()).is_none()) {
            return Err(RestrictionError::Unknown(format!("person or machine {id}")));
        }
    }

    let own = in_force.filter(|accepted| accepted.guardian == new.guardian);
    own.fold(new.takes, |sum, accepted| sum.and(accepted.takes)).check()
}
