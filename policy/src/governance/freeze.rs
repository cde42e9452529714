//! Freezing, which one person can do immediately, and unfreezing, which takes a quorum and a delay.
//!
//! This file checks only the signers. An unfreeze is either a `Statement::Lift`, which names its
//! freezes, or a `Statement::Unfreeze`, which lifts all freezes from before its signatures.

use super::error::FreezeError;
use super::quorum::{Consent, SignatureCheck};
use crate::base::credential::CredentialKey;
use crate::base::time::format_utc;
use crate::rules::document::Document;
use crate::rules::statement::{MACHINE_CREDENTIAL, SignedStatement, Statement};

/// The least time for which an unfreeze waits if it lifts the freeze of somebody who has not signed
/// it, in milliseconds. It applies from schema 4 on.
pub const REACTION_TIME_MS: u64 = 60 * 60_000;

/// The freeze status of signing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// Signing is enabled.
    #[default]
    Running,
    /// Signing is frozen.
    Frozen {
        /// The time of the latest freeze, in Unix milliseconds.
        since_ms: u64,
    },
    /// Signing is frozen, and the unfreeze delay is running.
    Thawing {
        /// The time of the latest freeze, in Unix milliseconds.
        since_ms: u64,
        /// The time at which signing resumes, in Unix milliseconds.
        resumes_ms: u64,
    },
}

/// Checks that a statement is currently valid and signed by a member of a group that may freeze.
///
/// # Errors
/// [`FreezeError`].
pub(crate) fn check_freeze_group_member(
    document: &Document,
    signed: &SignedStatement,
    signature_check: SignatureCheck,
) -> Result<(), FreezeError> {
    let header = signed.statement().common();
    if header.cluster != document.cluster_id().as_str() {
        return Err(FreezeError::WrongCluster);
    }

    // The right to suspend covers every governor, so a stolen guardian key must not have it.
    if document.guardian(signed.person()).is_some() {
        return Err(FreezeError::NotEntitled { name: signed.person().to_owned() });
    }

    let (voter, key) = document
        .credential(signed.person(), signed.credential())
        .ok_or_else(|| unknown_signer(signed))?;
    signed.verify(&key)?;
    if voter.groups().is_disjoint(&document.authority().freeze) {
        return Err(FreezeError::NotEntitled { name: signed.person().to_owned() });
    }
    Ok(signature_check.check_time(header)?)
}

/// Like [`check_freeze_group_member`], but for a freeze, which a guardian may also sign.
///
/// # Errors
/// [`FreezeError`].
pub(crate) fn check_freezer(
    document: &Document,
    signed: &SignedStatement,
    signature_check: SignatureCheck,
) -> Result<(), FreezeError> {
    if document.guardian(signed.person()).is_none() {
        return check_freeze_group_member(document, signed, signature_check);
    }
    let header = signed.statement().common();
    if header.cluster != document.cluster_id().as_str() {
        return Err(FreezeError::WrongCluster);
    }
    if signed.credential() != MACHINE_CREDENTIAL {
        return Err(unknown_signer(signed));
    }

    let key = document.guardian_key(signed.person()).ok_or_else(|| unknown_signer(signed))?;
    signed.verify(&CredentialKey::Ed25519(key))?;
    Ok(signature_check.check_time(header)?)
}

fn unknown_signer(signed: &SignedStatement) -> FreezeError {
    FreezeError::UnknownSigner {
        name: signed.person().to_owned(),
        credential: signed.credential().to_owned(),
    }
}

/// The signatures of an unfreeze that form its quorum.
pub(crate) struct UnfreezeQuorum {
    /// The latest time such that the statements issued from then on still form a quorum, in Unix
    /// milliseconds. That quorum knew of every earlier freeze.
    pub(crate) signed_ms: u64,
    consent: Consent,
}

impl UnfreezeQuorum {
    /// Returns whether the signer of a freeze has agreed to lift it.
    ///
    /// The coordinator chooses what a passkey signs, so a passkey agrees only for a freeze that
    /// was itself made through the coordinator's console, with a passkey.
    pub(crate) fn includes(&self, freezer: &str, froze_with_passkey: bool) -> bool {
        self.consent.has_signed_with_key(freezer)
            || (froze_with_passkey && self.consent.has_signed(freezer))
    }
}

/// Checks the quorum of an unfreeze. Only statements issued after `since_ms` count.
///
/// # Errors
/// [`FreezeError::Quorum`].
pub(crate) fn check_unfreeze_quorum(
    document: &Document,
    signatures: &[SignedStatement],
    since_ms: Option<u64>,
    signature_check: SignatureCheck,
) -> Result<UnfreezeQuorum, FreezeError> {
    let check_subject = |statement: &Statement| {
        let (Statement::Unfreeze(_) | Statement::Lift(_)) = statement else {
            return Err("it is not an unfreeze".to_owned());
        };
        let issued_ms = statement.common().issued_ms;
        match since_ms {
            Some(since_ms) if issued_ms <= since_ms => {
                Err(format!("it was issued before the freeze of {}", format_utc(since_ms)))
            }
            _ if issued_ms > signature_check.now_ms() => {
                Err("it is issued in the future".to_owned())
            }
            _ => Ok(()),
        }
    };

    let clause = &document.authority().unfreeze.quorum;
    let all = Consent::count(document, signatures, signature_check, check_subject)
        .for_quorum(document, clause);
    let missing = all.missing_with_key(document, clause);
    if !missing.is_empty() {
        return Err(FreezeError::Quorum { missing, ignored: all.ignored_by(document, clause) });
    }

    // Find the latest issue time from which the statements still form a quorum.
    let issued = signatures.iter().map(|signed| signed.statement().common().issued_ms);
    let mut issued: Vec<u64> = issued.collect();
    issued.sort_unstable();
    issued.dedup();
    let is_quorum_from = |from_ms: &u64| {
        let later = |statement: &Statement| {
            check_subject(statement)?;
            let is_later = statement.common().issued_ms >= *from_ms;
            if is_later { Ok(()) } else { Err(String::new()) }
        };
        let consent = Consent::count(document, signatures, signature_check, later);
        consent.missing_with_key(document, clause).is_empty()
    };
    // The search always succeeds: the check above showed that the earliest time suffices.
    let signed_ms = issued.into_iter().rev().find(is_quorum_from).unwrap_or_default();
    Ok(UnfreezeQuorum { signed_ms, consent: all })
}
