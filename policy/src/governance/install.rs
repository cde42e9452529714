//! Checks that a signed document may become the next policy version, and computes when it takes
//! effect.
//!
//! *Governors* are the people who may change the policy: those in the cluster file for the first
//! version, and afterwards those in the current version's `tighten` and `loosen` quorums. Each
//! signs a *consent*, a statement that names the document's hash. The result is an [`Installed`]:
//! the parsed version with its activation time. A version is *pending* until that time.

#[cfg(not(quorate_node_only))]
mod encoding;

use std::collections::BTreeSet;

use super::classify::classify;
use super::error::GovernanceError;
use super::quorum::{self, Consent, KEY_SIGNATURE, SignatureCheck, UNSUSPENDED_GOVERNOR};
use crate::base::cluster::ClusterFile;
use crate::base::id::PersonId;
use crate::base::problem::{DocumentError, Problem};
use crate::base::record_id::PolicyHash;
use crate::rules::document::Document;
use crate::rules::document::address_list::ListId;
use crate::rules::installed::senders::check_sender_history;
use crate::rules::installed::{Change, Installed};
use crate::rules::statement::{SignedStatement, Statement};

/// The maximum number of signatures on one document.
pub const MAX_SIGNATURES: usize = 64;

/// A document and its consent statements, not yet verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedDocument {
    /// The exact bytes of the document, at most 1 MiB.
    pub document: Vec<u8>,
    /// The statements, at most [`MAX_SIGNATURES`].
    pub signatures: Vec<SignedStatement>,
}

/// The required relation of a new document to the active one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Succession {
    /// It must be the direct successor.
    Next,
    /// Any higher version is accepted; one from another branch counts as a loosening. The active
    /// policy's governors decide, whatever they signed on that branch. This resolves forks.
    Any,
}

impl Succession {
    /// Returns whether `next` may replace `current` without being its direct successor.
    fn allows_fork(self, current: &Document, next: &Document) -> bool {
        self == Self::Any
            && next.policy_id() == current.policy_id()
            && next.version() > current.version()
    }
}

/// The reasons why signatures do not form a quorum, for an error message.
pub(super) struct IncompleteQuorum {
    /// The signatures that are still needed.
    pub(super) missing: Vec<String>,
    /// The submitted signatures that do not count, each with the reason.
    pub(super) ignored: Vec<String>,
}

/// Installs the successor of `current`, or the first version.
///
/// It becomes active at the latest of: its `not_before`, the end of its clause's delay (counted
/// from `now_ms`), and the activation of `current`.
///
/// # Errors
/// [`GovernanceError`]; nothing changes.
#[cfg(not(quorate_node_only))]
pub fn install(
    current: Option<&Installed>,
    cluster: &ClusterFile,
    signed: &SignedDocument,
    now_ms: u64,
) -> Result<Installed, GovernanceError> {
    let signature_check = SignatureCheck::Fresh(now_ms);
    verify_successor(current, cluster, signed, Succession::Next, signature_check, now_ms)
}

/// Installs a version under explicit rules for succession and signatures. The delay starts at
/// `from_ms`. `SignatureCheck::Fresh` marks a new submission, which must also keep the schema and
/// the sending addresses.
pub(crate) fn install_after(
    current: Option<&Installed>,
    cluster: &ClusterFile,
    signed: &SignedDocument,
    succession: Succession,
    signature_check: SignatureCheck,
    from_ms: u64,
) -> Result<Installed, GovernanceError> {
    let next = verify_successor(current, cluster, signed, succession, signature_check, from_ms)?;
    if let (Some(current), SignatureCheck::Fresh(_)) = (current, signature_check) {
        next.document.check_schema_kept(&current.document)?;
        check_sender_history(current, &next.document)?;
    }
    Ok(next)
}

/// Checks a document's place in the chain of versions and its quorum. Its delay starts at
/// `from_ms`.
fn verify_successor(
    current: Option<&Installed>,
    cluster: &ClusterFile,
    signed: &SignedDocument,
    succession: Succession,
    signature_check: SignatureCheck,
    from_ms: u64,
) -> Result<Installed, GovernanceError> {
    let document = Document::parse(&signed.document)?;
    let hash = PolicyHash::of(&signed.document);
    if *document.cluster_id() != cluster.cluster_id {
        return Err(GovernanceError::WrongCluster {
            expected: cluster.cluster_id.clone(),
            found: document.cluster_id().clone(),
        });
    }

    let (change, ready_ms) = match current {
        None => {
            check_first(&document, &hash, cluster, signed, signature_check)?;
            (Change::Loosen, from_ms)
        }
        Some(current) => {
            let is_direct_successor = match check_succession(current, &document, &hash) {
                Ok(()) => true,
                Err(_) if succession.allows_fork(&current.document, &document) => false,
                Err(error) => return Err(error),
            };

            let before = &current.document;
            check_list_ids(current, &document)?;
            // No key may serve both a wallet whose payloads are decoded and one that signs any
            // bytes.
            current.keys.check(&document)?;
            document.check_retirements_kept(before)?;

            // Suspended governors alone never suffice. If a quorum needs one of them, the refusal
            // is put off until it can say which signatures are missing.
            let consent = Consent::count(
                before,
                &signed.signatures,
                signature_check,
                consents(&document, &hash),
            );
            let only_suspended = match check_any_governor(before, &consent) {
                Ok(()) => false,
                Err(_) if consent.has_needed_governor(before) => true,
                Err(error) => return Err(error),
            };

            let change = if is_direct_successor {
                classify(before, &document).change
            } else {
                Change::Loosen
            };
            let ready_ms = check_quorum(before, change, consent, from_ms)?;
            if only_suspended {
                return Err(GovernanceError::Quorum {
                    change,
                    missing: vec![UNSUSPENDED_GOVERNOR.to_owned()],
                    ignored: Vec::new(),
                });
            }
            (change, ready_ms.max(current.effective_ms))
        }
    };

    let effective_ms = ready_ms.max(document.not_before_ms());
    Ok(Installed::after(current, document, hash, change, effective_ms, from_ms))
}

/// Checks that a document's retired nodes and quota holders exist in the cluster, and that the
/// quota holders number at least its threshold. From schema 5 on, it must name them.
///
/// Only new documents are checked. An accepted document stays active if the cluster file changes.
///
/// # Errors
/// [`GovernanceError::Document`].
pub fn check_quota_holders(
    document: &Document,
    cluster: &ClusterFile,
) -> Result<(), GovernanceError> {
    document.check_retired_exist(cluster)?;
    let refusal = |message| {
        let problem = Problem { line: 1, column: 1, path: "ledger.nodes".to_owned(), message };
        Err(DocumentError { problems: vec![problem] }.into())
    };

    let Some(holders) = document.quota_holders() else {
        // A list that comes from each host's cluster file has no version that nodes could attest.
        if document.has_attested_holders() {
            let nodes = document.without_retired_nodes(cluster).nodes;
            let nodes = Vec::from_iter(nodes.iter().map(|node| node.index));
            return refusal(format!(
                "the quota holders are not named; add `nodes = {nodes:?}` to the table [ledger]"
            ));
        }
        return Ok(());
    };

    if let Some(unknown_node) = holders.iter().find(|holder| cluster.node(**holder).is_none()) {
        return refusal(format!("the cluster has no node {unknown_node}"));
    }
    if holders.len() < usize::from(cluster.threshold) {
        return refusal(format!(
            "there are {} quota holders, but {} nodes must sign; list at least that many",
            holders.len(),
            cluster.threshold
        ));
    }
    Ok(())
}

/// Returns a check that a statement consents to exactly this document.
fn consents<'a>(
    document: &'a Document,
    hash: &'a PolicyHash,
) -> impl Fn(&Statement) -> Result<(), String> + 'a {
    move |statement| match statement {
        Statement::Policy(consent)
            if consent.policy == *hash.as_bytes()
                && consent.version == document.version()
                && consent.policy_id == document.policy_id().as_str() =>
        {
            Ok(())
        }
        Statement::Policy(_) => Err("the consent is to another document".to_owned()),
        _ => Err("it is not a consent to a policy".to_owned()),
    }
}

fn check_first(
    document: &Document,
    hash: &PolicyHash,
    cluster: &ClusterFile,
    signed: &SignedDocument,
    signature_check: SignatureCheck,
) -> Result<(), GovernanceError> {
    if document.version() != 1 {
        return Err(GovernanceError::NotFirst { version: document.version() });
    }
    let outcome = check_first_governors(
        cluster,
        &signed.signatures,
        signature_check,
        consents(document, hash),
    );
    outcome.map_err(|IncompleteQuorum { missing, ignored }| GovernanceError::Quorum {
        change: Change::Loosen,
        missing,
        ignored,
    })
}

/// Checks that enough governors of the cluster file signed statements that `check_subject` accepts.
///
/// # Errors
/// The missing signatures, and the submitted ones that do not count.
pub(super) fn check_first_governors(
    cluster: &ClusterFile,
    signatures: &[SignedStatement],
    signature_check: SignatureCheck,
    check_subject: impl Fn(&Statement) -> Result<(), String>,
) -> Result<(), IncompleteQuorum> {
    let governors = &cluster.genesis.governors;
    let mut consent = Consent::default();
    for statement in signatures {
        let enrolled = governors.iter().find(|governor| {
            governor.person.as_str() == statement.person()
                && governor.credential.as_str() == statement.credential()
        });
        let counted =
            quorum::check(statement, cluster.cluster_id.as_str(), signature_check, &check_subject)
                .and_then(|()| {
                    let governor = enrolled.ok_or("the cluster file names no such governor")?;
                    let assurance =
                        statement.authenticate(&governor.key).map_err(|error| error.to_string())?;
                    Ok((governor.person.clone(), assurance))
                });
        consent.note(statement, counted);
    }

    let signed_count = u32::try_from(consent.people.len()).unwrap_or(u32::MAX);
    // A cluster file with a minimum of zero would let anybody write the first policy.
    let min = cluster.genesis.min.max(1);
    if signed_count >= min {
        // No policy is in force whose schema could decide, and earlier releases stored records that
        // only passkeys had signed.
        let is_new = matches!(signature_check, SignatureCheck::Fresh(_));
        if is_new && consent.is_only_passkeys() {
            let missing = vec![KEY_SIGNATURE.to_owned()];
            return Err(IncompleteQuorum { missing, ignored: consent.ignored });
        }
        return Ok(());
    }

    let candidates: BTreeSet<&str> = governors
        .iter()
        .map(|governor| &governor.person)
        .filter(|person| !consent.people.contains_key(*person))
        .map(PersonId::as_str)
        .collect();
    let candidates: Vec<&str> = candidates.into_iter().collect();
    let missing = vec![format!(
        "{} more of the governors ({})",
        min.saturating_sub(signed_count),
        candidates.join(", ")
    )];
    Err(IncompleteQuorum { missing, ignored: consent.ignored })
}

/// Checks that the document is the direct successor of `current`, by number and by hash.
fn check_succession(
    current: &Installed,
    document: &Document,
    hash: &PolicyHash,
) -> Result<(), GovernanceError> {
    let before = &current.document;
    if *hash == current.hash {
        return Err(GovernanceError::AlreadyInstalled { version: document.version() });
    }
    if document.policy_id() != before.policy_id() {
        return Err(GovernanceError::WrongPolicy {
            expected: before.policy_id().clone(),
            found: document.policy_id().clone(),
        });
    }

    let expected = before.version().saturating_add(1);
    if document.version() != expected {
        return Err(GovernanceError::Version { expected, found: document.version() });
    }
    match document.prev_hash() {
        Some(found) if *found == current.hash => Ok(()),
        Some(found) => Err(GovernanceError::PrevHash { expected: current.hash, found: *found }),
        None => Err(GovernanceError::Version { expected, found: document.version() }),
    }
}

/// Checks that at least one governor signed. Classification takes quadratic time, so
/// unauthenticated documents must not reach it.
fn check_any_governor(before: &Document, consent: &Consent) -> Result<(), GovernanceError> {
    let authority = before.authority();
    let governs = |person: &PersonId| {
        let groups = before.people().get(person).map(|person| &person.groups);
        let mut requirements = authority.loosen.quorum.iter().chain(&authority.tighten.quorum);
        requirements
            .any(|requirement| groups.is_some_and(|groups| groups.contains(&requirement.group)))
    };
    if consent.people.keys().any(governs) {
        Ok(())
    } else {
        Err(GovernanceError::Unsigned { ignored: consent.ignored.clone() })
    }
}

/// Checks that the `tighten` quorum signed statements that `check_subject` accepts.
///
/// # Errors
/// [`GovernanceError::Unsigned`], [`GovernanceError::Quorum`].
pub(crate) fn check_tighteners(
    document: &Document,
    signatures: &[SignedStatement],
    signature_check: SignatureCheck,
    check_subject: impl Fn(&Statement) -> Result<(), String>,
) -> Result<(), GovernanceError> {
    let consent = Consent::count(document, signatures, signature_check, check_subject);
    check_any_governor(document, &consent)?;
    check_quorum(document, Change::Tighten, consent, signature_check.now_ms()).map(drop)
}

/// Checks the active policy's clause for this kind of change, and returns the end of its delay.
fn check_quorum(
    before: &Document,
    change: Change,
    consent: Consent,
    now_ms: u64,
) -> Result<u64, GovernanceError> {
    let clause = match change {
        Change::Loosen => &before.authority().loosen,
        Change::Tighten => &before.authority().tighten,
    };
    let consent = consent.for_quorum(before, &clause.quorum);
    let missing = match change {
        Change::Loosen => consent.missing_with_key(before, &clause.quorum),
        Change::Tighten => consent.missing(before, &clause.quorum),
    };
    if missing.is_empty() {
        Ok(now_ms.saturating_add(clause.delay.as_ms()))
    } else {
        Err(GovernanceError::Quorum {
            change,
            missing,
            ignored: consent.ignored_by(before, &clause.quorum),
        })
    }
}

/// Checks that `next` does not define a deleted address list again, which would revive its
/// entries.
fn check_list_ids(current: &Installed, next: &Document) -> Result<(), DocumentError> {
    let is_deleted = |id: &&ListId| {
        current.list_ids.contains(*id) && !current.document.address_lists().contains_key(*id)
    };
    next.address_lists().keys().find(is_deleted).map_or(Ok(()), |id| {
        let message = format!("address list {id} was deleted; give the new list another id");
        let problem = Problem { line: 1, column: 1, path: "address_list".to_owned(), message };
        Err(DocumentError { problems: vec![problem] })
    })
}

/// Checks that `next` may replace a pending version. Only a tightening may. If the pending version
/// is a tightening too, `next` must be at least as tight and take effect no later, so that one
/// tightening cannot undo or postpone another.
pub(crate) fn check_veto(pending: &Installed, next: &Installed) -> Result<(), GovernanceError> {
    let tighter_still = || {
        next.effective_ms <= pending.effective_ms
            && classify(&pending.document, &next.document).change == Change::Tighten
    };
    if next.change == Change::Tighten && (pending.change == Change::Loosen || tighter_still()) {
        return Ok(());
    }
    Err(GovernanceError::Pending {
        version: pending.document.version(),
        effective_ms: pending.effective_ms,
    })
}
