//! Installing documents, one after the other.

use std::collections::BTreeSet;

use super::classify::{Change, classify};
use super::error::GovernanceError;
use super::quorum::{self, Consent, SignatureCheck, UNSUSPENDED_GOVERNOR};
use crate::cluster::ClusterFile;
use crate::codec::{CodecError, Reader, Writer};
use crate::document::{Document, DocumentError, MAX_DOCUMENT, PolicyHash, Problem};
use crate::id::PersonId;
use crate::records::RecordId;
use crate::statement::{self, SignedStatement, Statement, StatementError};

/// The most signatures under one document.
pub const MAX_SIGNATURES: usize = 64;

/// The version byte of the encoding.
const VERSION: u8 = 1;

/// A document with the statements of consent that came with it; nothing is verified yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedDocument {
    /// The exact bytes of the document, at most 1 MiB.
    pub document: Vec<u8>,
    /// The statements, at most [`MAX_SIGNATURES`].
    pub signatures: Vec<SignedStatement>,
}

impl SignedDocument {
    /// Encodes: version 1, document, number of signatures, each as a byte string.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let count = u64::try_from(self.signatures.len()).unwrap_or(u64::MAX);
        let writer = Writer::new().byte(VERSION).bytes(&self.document).number(count);
        self.signatures
            .iter()
            .fold(writer, |writer, signed| writer.bytes(&signed.encode()))
            .finish()
    }

    /// Decodes; total on any bytes.
    ///
    /// # Errors
    /// [`StatementError`] for bytes that are not exactly one encoding, or too many or too long parts.
    pub fn decode(bytes: &[u8]) -> Result<Self, StatementError> {
        let mut reader = Reader::new(bytes);
        match reader.byte("version")? {
            VERSION => {}
            value => {
                return Err(CodecError::UnknownValue { field: "version", value }.into());
            }
        }
        let document = reader.bytes("document", MAX_DOCUMENT)?.to_vec();
        let count = usize::try_from(reader.number("signatures")?).unwrap_or(usize::MAX);
        if count > MAX_SIGNATURES {
            return Err(CodecError::TooLong {
                field: "signatures",
                len: count,
                max: MAX_SIGNATURES,
            }
            .into());
        }
        let mut signatures = Vec::with_capacity(count);
        for _ in 0..count {
            signatures
                .push(SignedStatement::decode(reader.bytes("signature", statement::MAX_SIGNED)?)?);
        }
        reader.finish()?;
        Ok(Self { document, signatures })
    }
}

/// A document whose signatures were found sufficient, and from when on it is in force. Only [`install`] makes one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Installed {
    pub(crate) document: Document,
    pub(crate) hash: PolicyHash,
    pub(crate) change: Change,
    pub(crate) effective_ms: u64,
    /// The suspensions that this document or one before it has ended.
    pub(crate) reinstated: BTreeSet<RecordId>,
    /// The restrictions that it or one before it has ended.
    pub(crate) lifted: BTreeSet<RecordId>,
}

impl Installed {
    /// An accepted document, after the one that it replaces.
    pub(crate) fn after(
        before: Option<&Self>,
        document: Document,
        hash: PolicyHash,
        change: Change,
        effective_ms: u64,
    ) -> Self {
        let mut reinstated = document.reinstates().clone();
        reinstated.extend(before.iter().flat_map(|before| &before.reinstated));
        let mut lifted = document.lifts().clone();
        lifted.extend(before.iter().flat_map(|before| &before.lifted));
        Self { document, hash, change, effective_ms, reinstated, lifted }
    }

    /// Checks that `next` may take the place of this waiting document; see [`Policies::install`].
    pub(crate) fn check_veto(&self, next: &Self) -> Result<(), GovernanceError> {
        let tighter_still = || {
            next.effective_ms <= self.effective_ms
                && classify(&self.document, &next.document).change == Change::Tighten
        };
        if next.change == Change::Tighten && (self.change == Change::Loosen || tighter_still()) {
            return Ok(());
        }
        Err(GovernanceError::Pending {
            version: self.document.version(),
            effective_ms: self.effective_ms,
        })
    }

    /// The document.
    #[must_use]
    pub const fn document(&self) -> &Document {
        &self.document
    }

    /// The hash of its exact bytes.
    #[must_use]
    pub const fn hash(&self) -> &PolicyHash {
        &self.hash
    }

    /// What sort of change it was from the version before; the first version is a loosening of nothing.
    #[must_use]
    pub const fn change(&self) -> Change {
        self.change
    }

    /// Whether this document, or one before it, has ended a suspension.
    pub(crate) fn has_reinstated(&self, suspension: &RecordId) -> bool {
        self.reinstated.contains(suspension)
    }

    /// Whether this document, or one before it, has ended a restriction.
    pub(crate) fn has_lifted(&self, restriction: &RecordId) -> bool {
        self.lifted.contains(restriction)
    }

    /// It is in force from this instant on, Unix milliseconds.
    #[must_use]
    pub const fn effective_ms(&self) -> u64 {
        self.effective_ms
    }
}

/// Whether a document must be the next one after that in force.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Succession {
    /// It must continue it.
    Next,
    /// A higher version that continues another one will do, as a loosening: the people of the one in force decide, whatever they signed
    /// before elsewhere. That brings parties together that follow different documents.
    Any,
}

/// Installs the next document after `current`, or the first of a chain.
///
/// It comes into force at the latest of its own `not_before`, the end of the delay of the clause it was signed under
/// (counted from `now_ms`), and the instant `current` comes into force.
///
/// # Errors
/// [`GovernanceError`]; nothing changes.
pub fn install(
    current: Option<&Installed>,
    cluster: &ClusterFile,
    signed: &SignedDocument,
    now_ms: u64,
) -> Result<Installed, GovernanceError> {
    let when = SignatureCheck::Fresh(now_ms);
    install_after(current, cluster, signed, Succession::Next, when, now_ms)
}

/// As [`install`], under other rules of succession and for signatures. The delay runs from `from_ms`.
pub(crate) fn install_after(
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
            let elsewhere = succession == Succession::Any
                && document.policy_id() == before.policy_id()
                && document.version() > before.version();
            let continues = follows.is_ok();
            if !elsewhere {
                follows?;
            }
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
    Ok(Installed::after(current, document, hash, change, effective_ms))
}

/// Whether the nodes that a document names as keepers of the limits are there, and as many as must sign.
///
/// This is for whoever takes a new document in. What was taken in before stays in force when the cluster file changes.
///
/// # Errors
/// [`GovernanceError::Document`].
pub fn check_keepers(document: &Document, cluster: &ClusterFile) -> Result<(), GovernanceError> {
    let Some(keepers) = document.keepers() else {
        return Ok(());
    };
    let has = |keeper: &u16| cluster.nodes.iter().any(|node| node.index == *keeper);
    let stranger = keepers.iter().find(|keeper| !has(keeper));
    let message = match stranger {
        Some(stranger) => format!("the cluster has no node {stranger}"),
        None if keepers.len() < usize::from(cluster.threshold) => format!(
            "{} nodes keep the limits, and {} must sign: name at least as many",
            keepers.len(),
            cluster.threshold
        ),
        None => return Ok(()),
    };
    let problem = Problem { line: 1, column: 1, path: "ledger.nodes".to_owned(), message };
    Err(DocumentError { problems: vec![problem] }.into())
}

/// Whether a statement consents to exactly this document.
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
        _ => Err("it is no consent to a policy".to_owned()),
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

/// Whether enough governors of the cluster file signed statements that `about` accepts.
///
/// # Errors
/// What is missing, and what was handed in and does not count.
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

/// Comparing two documents takes time that grows with their product, so nothing is compared on the word of strangers.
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

/// Whether the people of `tighten` have signed statements that `about` accepts.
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

/// The end of the delay, if the clause for this sort of change is fulfilled by people of the document in force.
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

/// The document in force and at most one that waits.
///
/// A party stores every [`SignedDocument`] it accepted with the time it accepted it, and rebuilds this with
/// [`Policies::replay`]: the store holds nothing that has to be believed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policies {
    active: Installed,
    pending: Option<Installed>,
}

impl Policies {
    /// Starts a chain with its first document.
    ///
    /// # Errors
    /// [`GovernanceError`].
    pub fn start(
        cluster: &ClusterFile,
        signed: &SignedDocument,
        now_ms: u64,
    ) -> Result<Self, GovernanceError> {
        install(None, cluster, signed, now_ms).map(|active| Self { active, pending: None })
    }

    /// Rebuilds the state from the accepted documents, each with the time of its acceptance in Unix milliseconds, in the
    /// order of acceptance.
    ///
    /// # Errors
    /// [`GovernanceError`] of the first document that does not follow; `None` for an empty list.
    pub fn replay(
        cluster: &ClusterFile,
        accepted: &[(SignedDocument, u64)],
    ) -> Result<Option<Self>, GovernanceError> {
        let Some(((first, at_ms), rest)) = accepted.split_first() else {
            return Ok(None);
        };
        let mut policies = Self::start(cluster, first, *at_ms)?;
        for (signed, at_ms) in rest {
            policies.install(cluster, signed, *at_ms)?;
        }
        Ok(Some(policies))
    }

    /// Accepts the next document.
    ///
    /// While one waits, only a tightening of the document in force is accepted, and takes its place; where the one that
    /// waits is a tightening itself, only one that is tighter still and comes into force no later: nobody can put off a
    /// tightening by tightening.
    ///
    /// # Errors
    /// [`GovernanceError`]; nothing changes.
    pub fn install(
        &mut self,
        cluster: &ClusterFile,
        signed: &SignedDocument,
        now_ms: u64,
    ) -> Result<&Installed, GovernanceError> {
        let waiting = self.pending(now_ms);
        if let Some(waiting) = waiting.filter(|it| it.hash == PolicyHash::of(&signed.document)) {
            return Err(GovernanceError::AlreadyInstalled { version: waiting.document.version() });
        }
        let next = install(Some(self.in_force(now_ms)), cluster, signed, now_ms)?;
        waiting.map_or(Ok(()), |waiting| waiting.check_veto(&next))?;
        self.active = self.in_force(now_ms).clone();
        Ok(self.pending.insert(next))
    }

    /// The document in force. Before the first one comes into force it is that one, and nothing is signed under it yet.
    #[must_use]
    pub fn in_force(&self, now_ms: u64) -> &Installed {
        match &self.pending {
            Some(pending) if now_ms >= pending.effective_ms => pending,
            _ => &self.active,
        }
    }

    /// The document that waits to come into force.
    #[must_use]
    pub fn pending(&self, now_ms: u64) -> Option<&Installed> {
        self.pending.as_ref().filter(|pending| now_ms < pending.effective_ms)
    }
}
