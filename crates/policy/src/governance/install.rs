//! Installation of successive policy versions.

#[cfg(not(quorate_node_only))]
mod encoding;

use std::collections::BTreeSet;

use super::classify::classify;
use super::error::GovernanceError;
use super::quorum::{self, Consent, SignatureCheck, UNSUSPENDED_GOVERNOR};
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

/// Like [`install`](crate::governance::install()), with explicit rules for succession and
/// signatures. The delay starts at `from_ms`. A newly submitted document must also keep the schema
/// and the sending addresses; [`install`](crate::governance::install()) cannot ask for that,
/// because it also replays stored histories.
pub(crate) fn install_after(
    current: Option<&Installed>,
    cluster: &ClusterFile,
    signed: &SignedDocument,
    succession: Succession,
    when: SignatureCheck,
    from_ms: u64,
) -> Result<Installed, GovernanceError> {
    let next = succeed(current, cluster, signed, succession, when, from_ms)?;
    if let (Some(current), SignatureCheck::Fresh(_)) = (current, when) {
        next.document.check_schema_kept(&current.document)?;
        check_sender_history(current, &next.document)?;
    }
    Ok(next)
}

pub(super) fn succeed(
    current: Option<&Installed>,
    cluster: &ClusterFile,
    signed: &SignedDocument,
    succession: Succession,
    when: SignatureCheck,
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
            check_first(&document, &hash, cluster, signed, when)?;
            (Change::Loosen, from_ms)
        }
        Some(current) => {
            let follows = check_succession(current, &document, &hash);
            let before = &current.document;
            let is_other_branch = succession == Succession::Any
                && document.policy_id() == before.policy_id()
                && document.version() > before.version();
            let continues = follows.is_ok();
            if !is_other_branch {
                follows?;
            }
            check_list_ids(current, &document)?;
            current.keys.check(&document)?;
            document.check_retirements_kept(before)?;

            let consent =
                Consent::count(before, &signed.signatures, when, consents(&document, &hash));
            let only_suspended = match check_any_governor(before, &consent) {
                Ok(()) => false,
                Err(_) if consent.has_needed_governor(before) => true,
                Err(error) => return Err(error),
            };

            let change = match continues {
                true => classify(before, &document).change,
                false => Change::Loosen,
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
/// quota holders number at least its threshold.
///
/// Only new documents are checked. An accepted document stays active if the cluster file changes.
///
/// # Errors
/// [`GovernanceError::Document`].
pub fn check_keepers(document: &Document, cluster: &ClusterFile) -> Result<(), GovernanceError> {
    document.check_retired_exist(cluster)?;
    let Some(holders) = document.keepers() else {
        return Ok(());
    };
    let has = |holder: &u16| cluster.nodes.iter().any(|node| node.index == *holder);
    let unknown_node = holders.iter().find(|holder| !has(holder));
    let message = match unknown_node {
        Some(unknown_node) => format!("the cluster has no node {unknown_node}"),
        None if holders.len() < usize::from(cluster.threshold) => format!(
            "there are {} quota holders, but {} nodes must sign; list at least that many",
            holders.len(),
            cluster.threshold
        ),
        None => return Ok(()),
    };
    let problem = Problem { line: 1, column: 1, path: "ledger.nodes".to_owned(), message };
    Err(DocumentError { problems: vec![problem] }.into())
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
    when: SignatureCheck,
) -> Result<(), GovernanceError> {
    if document.version() != 1 {
        return Err(GovernanceError::NotFirst { version: document.version() });
    }
    governors(cluster, &signed.signatures, when, consents(document, hash)).map_err(
        |(missing, ignored)| GovernanceError::Quorum { change: Change::Loosen, missing, ignored },
    )
}

/// Checks that enough governors of the cluster file signed statements that `about` accepts.
///
/// # Errors
/// The missing signatures, and the submitted ones that do not count.
pub(super) fn governors(
    cluster: &ClusterFile,
    signatures: &[SignedStatement],
    when: SignatureCheck,
    about: impl Fn(&Statement) -> Result<(), String>,
) -> Result<(), (Vec<String>, Vec<String>)> {
    let governors = &cluster.genesis.governors;
    let mut consent = Consent::default();
    for statement in signatures {
        let key = governors.iter().find(|governor| {
            governor.person.as_str() == statement.person()
                && governor.credential.as_str() == statement.credential()
        });
        let counted =
            quorum::check(statement, cluster.cluster_id.as_str(), when, &about).and_then(|()| {
                let governor = key.ok_or("the cluster file names no such governor")?;
                let assurance =
                    statement.authenticate(&governor.key).map_err(|error| error.to_string())?;
                Ok((governor.person.clone(), assurance))
            });
        consent.note(statement, counted);
    }

    let have = u32::try_from(consent.people.len()).unwrap_or(u32::MAX);
    // A cluster file with a minimum of zero would let anybody write the first policy.
    let min = cluster.genesis.min.max(1);
    if have >= min {
        return Ok(());
    }

    let able: BTreeSet<&str> = governors
        .iter()
        .map(|governor| &governor.person)
        .filter(|person| !consent.people.contains_key(*person))
        .map(PersonId::as_str)
        .collect();
    let able: Vec<&str> = able.into_iter().collect();
    let missing =
        vec![format!("{} more of the governors ({})", min.saturating_sub(have), able.join(", "))];
    Err((missing, consent.ignored))
}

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
        let asked = authority.loosen.quorum.iter().chain(&authority.tighten.quorum);
        asked.into_iter().any(|one| groups.is_some_and(|groups| groups.contains(&one.group)))
    };
    if consent.people.keys().any(governs) {
        Ok(())
    } else {
        Err(GovernanceError::Unsigned { ignored: consent.ignored.clone() })
    }
}

/// Checks that the `tighten` quorum signed statements that `about` accepts.
///
/// # Errors
/// [`GovernanceError::Unsigned`], [`GovernanceError::Quorum`].
pub(crate) fn check_tighteners(
    document: &Document,
    signatures: &[SignedStatement],
    when: SignatureCheck,
    about: impl Fn(&Statement) -> Result<(), String>,
) -> Result<(), GovernanceError> {
    let consent = Consent::count(document, signatures, when, about);
    check_any_governor(document, &consent)?;
    check_quorum(document, Change::Tighten, consent, when.now_ms()).map(drop)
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
    let missing = consent.missing(before, &clause.quorum);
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

/// Checks that `next` may replace a pending version; see
/// [`Policies::install`](crate::governance::Policies::install).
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
