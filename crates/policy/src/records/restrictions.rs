//! Who may restrict the policy, and how much.
//!
//! A guardian may, alone; so may the people of `tighten`. Each of them has room of its own, which only a loosening gives back: a stolen key
//! can neither fill the stores nor crowd others out.

use std::sync::Arc;

use super::{RecordError, RecordId};
use crate::credential::CredentialKey;
use crate::document::restriction::{BlockList, Restriction, VERSION};
use crate::document::{Document, DocumentError, Problem};
use crate::governance::{
    GovernanceError, SignatureCheck, SignedDocument, check_statement, check_tighteners,
};
use crate::statement::{MACHINE_CREDENTIAL, SignedStatement, Statement};
use crate::time::Period;

/// What one guardian, or all people together, may have in force.
pub const ROOM: Room =
    Room { restrictions: 128, addresses: 100_000, solana_addresses: 10_000, bytes: 8 << 20 };

/// An amount of restrictions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Room {
    /// How many.
    pub restrictions: usize,
    /// The addresses of their block lists.
    pub addresses: usize,
    /// Those of them that are Solana's: each costs time at the first payment of a token.
    pub solana_addresses: usize,
    /// The bytes of their texts.
    pub bytes: usize,
}

impl Room {
    /// What a restriction with a text of so many bytes takes.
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

    /// Both together.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self {
            restrictions: self.restrictions.saturating_add(other.restrictions),
            addresses: self.addresses.saturating_add(other.addresses),
            solana_addresses: self.solana_addresses.saturating_add(other.solana_addresses),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }

    /// Whether one signer may have so much in force.
    ///
    /// # Errors
    /// [`RestrictionError::Full`].
    pub fn check(self) -> Result<(), RestrictionError> {
        let all = [
            ("restrictions", self.restrictions, ROOM.restrictions),
            ("listed addresses", self.addresses, ROOM.addresses),
            ("listed Solana addresses", self.solana_addresses, ROOM.solana_addresses),
            ("bytes of restrictions", self.bytes, ROOM.bytes),
        ];
        let over = all.into_iter().find(|(_, would, most)| would > most);
        over.map_or(Ok(()), |(what, would, most)| Err(RestrictionError::Full { what, would, most }))
    }
}

/// A restriction that was found good.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Restricted {
    /// What it says.
    pub restriction: Arc<Restriction>,
    /// The guardian that signed it; `None` where people did.
    pub guardian: Option<String>,
    /// Since when it counts here, Unix milliseconds.
    pub since_ms: u64,
    /// What it takes of its signer's room.
    pub takes: Room,
}

/// Why a restriction is not taken. What is in force stays in force.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RestrictionError {
    /// Its text, its cluster or its signatures; or there is no policy.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// People signed it whose tightenings have to wait.
    #[error(
        "a restriction holds at once, and governance.tighten has a delay of {0}: only a guardian can sign one"
    )]
    Delay(Period),
    /// Its signer has no room for it.
    #[error(
        "its signer would have {would} {what} in force, and may have {most}: people must lift some first"
    )]
    Full {
        /// Of what.
        what: &'static str,
        /// With this one.
        would: usize,
        /// The bound.
        most: usize,
    },
    /// A policy has lifted these very bytes.
    #[error("a policy has lifted this restriction; to order the same again, write it anew")]
    Lifted,
    /// It names something that the policy has not, and would restrict nothing.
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

/// The guardian that has signed a restriction, or `None` where the people of `tighten` have.
pub(super) fn signer(
    document: &Document,
    record: &RecordId,
    signed: &SignedDocument,
    when: SignatureCheck,
) -> Result<Option<String>, GovernanceError> {
    let about = |statement: &Statement| match statement {
        Statement::Policy(consent)
            if consent.policy == *record.as_bytes()
                && consent.version == VERSION
                && consent.policy_id == document.policy_id().as_str() =>
        {
            Ok(())
        }
        _ => Err("it is no consent to this restriction".to_owned()),
    };
    let by_guardian = |one: &SignedStatement| {
        check_statement(one, document.cluster_id().as_str(), when, about)?;
        let key = document.guardian_key(one.person());
        let key = key.ok_or("the guardian's key is suspended")?;
        if one.credential() != MACHINE_CREDENTIAL {
            return Err(format!("a guardian's credential is {MACHINE_CREDENTIAL}"));
        }
        let verified = one.verify(&CredentialKey::Ed25519(key));
        verified.map_err(|error| error.to_string())
    };
    match signed.signatures.as_slice() {
        // Alone, or it could have any number of statements kept beside its own.
        [one] if document.guardian(one.person()).is_some() => match by_guardian(one) {
            Ok(()) => Ok(Some(one.person().to_owned())),
            Err(why) => Err(GovernanceError::Unsigned {
                ignored: vec![format!("{} ({why})", one.person())],
            }),
        },
        all => check_tighteners(document, all, when, about).map(|()| None),
    }
}

/// Whether a restriction is for the chain of a document.
pub(super) fn check_chain(
    document: &Document,
    restriction: &Restriction,
) -> Result<(), GovernanceError> {
    if restriction.cluster_id != *document.cluster_id() {
        return Err(GovernanceError::WrongCluster {
            expected: document.cluster_id().clone(),
            found: restriction.cluster_id.clone(),
        });
    }
    if restriction.policy_id != *document.policy_id() {
        return Err(GovernanceError::WrongPolicy {
            expected: document.policy_id().clone(),
            found: restriction.policy_id.clone(),
        });
    }
    Ok(())
}

/// What is asked only of a restriction that is handed in now. Who hears of it later leaves this to the node that took it first, or two
/// parties that hear of the same in another order would end with different restrictions.
pub(super) fn check_new<'a>(
    document: &Document,
    new: &Restricted,
    in_force: impl Iterator<Item = &'a Restricted>,
) -> Result<(), RestrictionError> {
    let delay = document.authority().tighten.delay;
    if new.guardian.is_none() && delay != Period::ZERO {
        return Err(RestrictionError::Delay(delay));
    }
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
    let own = in_force.filter(|one| one.guardian == new.guardian);
    own.fold(new.takes, |sum, one| sum.and(one.takes)).check()
}
