//! Authorisation of key operations: refresh, reshare, retire and export.
//!
//! Each node evaluates a key operation itself, under its own active policy. Until the first policy
//! is active, the governors of the cluster file decide. Each signer signs a separate statement, and
//! only statements about an identical operation count towards one quorum.
//!
//! | operation | quorum |
//! |---|---|
//! | refresh (same nodes, same threshold) | `governance.tighten` |
//! | reshare, retire | `governance.reshare`; if absent, the quorum of `governance.loosen` |
//! | export | `governance.export`, at least two people; if absent, export is disabled |
//!
//! A wallet's `refresh_every` is a standing authorisation: once that interval has passed since a
//! node activated the current sharing of the wallet's key, the node joins a refresh without
//! signatures. Such a refresh cannot change the nodes or the threshold.
//!
//! The *cluster file* is the founding configuration, and its *governors* are the people who sign
//! the first policy. A *sharing* is one generation of a key's shares.

use super::error::listed;
use super::install::{IncompleteQuorum, check_first_governors};
use super::quorum::{Consent, SignatureCheck};
use crate::base::cluster::ClusterFile;
use crate::base::id::WalletId;
use crate::base::time::{Period, format_utc};
use crate::chains::types::Address;
use crate::rules::document::{Document, Requirement};
use crate::rules::statement::{
    Export, KeyExport, Plan, Reshare, Retire, Retirement, SignedStatement, Statement,
    StatementHeader,
};

/// The maximum number of statements for one key operation.
pub const MAX_STATEMENTS: usize = 64;

/// A scheduled refresh may use attempts 1 to this number; higher ones need a signed authorisation.
/// Without a limit, a proposer could exhaust all attempt numbers.
pub const SCHEDULED_ATTEMPTS: u32 = 64;

/// The time by which a scheduled refresh may be early, in milliseconds, capped at a tenth of the
/// interval. Clocks differ, and nodes learn of an activation at different times.
pub const REFRESH_SLACK_MS: u64 = 5 * 60_000;

/// The minimum number of people who must sign an export.
const EXPORT_PEOPLE: usize = 2;

/// A key operation, without its signers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyOperation {
    /// Export a key's shares to a recipient.
    Export(KeyExport),
    /// Replace the shares of keys.
    Reshare(Plan),
    /// Retire a key.
    Retire(Retirement),
}

impl KeyOperation {
    /// Returns the key operation that a statement authorises, if any.
    #[must_use]
    pub fn of(statement: &Statement) -> Option<Self> {
        match statement {
            Statement::Export(statement) => Some(Self::Export(statement.matter.clone())),
            Statement::Reshare(statement) => Some(Self::Reshare(statement.plan.clone())),
            Statement::Retire(statement) => Some(Self::Retire(statement.matter.clone())),
            Statement::Approval(_)
            | Statement::Cancel(_)
            | Statement::LateBlockhash(_)
            | Statement::Freeze(_)
            | Statement::Lift(_)
            | Statement::Policy(_)
            | Statement::Suspend(_)
            | Statement::Unfreeze(_) => None,
        }
    }

    /// Builds the statement with which a signer authorises the operation.
    #[must_use]
    pub fn statement(self, common: StatementHeader) -> Statement {
        match self {
            Self::Export(matter) => Statement::Export(Export { common, matter }),
            Self::Reshare(plan) => Statement::Reshare(Reshare { common, plan }),
            Self::Retire(matter) => Statement::Retire(Retire { common, matter }),
        }
    }

    /// The operation's random 32-byte id.
    #[must_use]
    pub const fn request(&self) -> [u8; 32] {
        match self {
            Self::Export(operation) => operation.request,
            Self::Reshare(operation) => operation.request,
            Self::Retire(operation) => operation.request,
        }
    }

    /// Returns the operation's kind: `refresh`, `reshare`, `retire` or `export`.
    #[must_use]
    pub fn word(&self) -> &'static str {
        match self {
            Self::Export(_) => "export",
            Self::Reshare(plan) if plan.is_refresh() => "refresh",
            Self::Reshare(_) => "reshare",
            Self::Retire(_) => "retire",
        }
    }

    /// Describes the operation in words.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        match self {
            Self::Export(operation) => operation.lines(),
            Self::Reshare(operation) => operation.lines(),
            Self::Retire(operation) => operation.lines(),
        }
    }
}

/// Error authorising a key operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyOperationError {
    /// There is no statement, or the first one is not a key operation.
    #[error("no statement authorises a key operation")]
    Empty,
    /// A wallet uses the key that is to be retired, or did during the last loosening delay.
    #[error("{}", key_in_use(wallet, *until_ms))]
    KeyInUse {
        /// The wallet.
        wallet: WalletId,
        /// The end of the wait, in Unix milliseconds; `None` while the wallet still uses the key.
        until_ms: Option<u64>,
    },
    /// An address of the key that is to be retired is a vault, to which funds can still move.
    #[error(
        "this key's address {vault} is a vault of wallet {wallet}, so it cannot be retired; remove the vault from the policy, and move its funds"
    )]
    KeyIsVault {
        /// The wallet.
        wallet: WalletId,
        /// The address.
        vault: Box<Address>,
    },
    /// Key export is disabled, so no quorum can authorise it.
    #[error("key export is disabled: the active policy has no governance.export")]
    Never,
    /// The quorum is incomplete.
    #[error("the {word} operation needs {}{}", missing.join(" and "), listed(ignored))]
    Quorum {
        /// The operation's kind: `refresh`, `reshare`, `retire` or `export`.
        word: &'static str,
        /// The missing signatures.
        missing: Vec<String>,
        /// The submitted signatures that do not count, each with the reason.
        ignored: Vec<String>,
    },
    /// There are more than [`MAX_STATEMENTS`] statements.
    #[error("the key operation has {count} statements; at most {MAX_STATEMENTS} are allowed")]
    TooMany {
        /// The number of statements.
        count: usize,
    },
}

fn key_in_use(wallet: &WalletId, until_ms: Option<u64>) -> String {
    match until_ms {
        None => format!(
            "wallet {wallet} uses this key, so it cannot be retired; move its funds, remove the wallet from the policy, and wait for the delay of a loosening"
        ),
        Some(until_ms) => format!(
            "wallet {wallet} used this key until recently; retire it after {}",
            format_utc(until_ms)
        ),
    }
}

/// Checks that a quorum authorised the same key operation, and returns it. The first statement
/// defines the operation that the others must match.
///
/// `document` is the active policy; without one, the governors of the cluster file decide.
///
/// # Errors
/// [`KeyOperationError`].
pub fn authorise(
    document: Option<&Document>,
    cluster: &ClusterFile,
    signatures: &[SignedStatement],
    now_ms: u64,
) -> Result<KeyOperation, KeyOperationError> {
    authorise_under(document, cluster, signatures, SignatureCheck::Fresh(now_ms))
}

/// Like [`authorise`], with explicit rules for signatures.
pub(crate) fn authorise_under(
    document: Option<&Document>,
    cluster: &ClusterFile,
    signatures: &[SignedStatement],
    signature_check: SignatureCheck,
) -> Result<KeyOperation, KeyOperationError> {
    if signatures.len() > MAX_STATEMENTS {
        return Err(KeyOperationError::TooMany { count: signatures.len() });
    }

    let first = signatures.first().ok_or(KeyOperationError::Empty)?;
    let operation = KeyOperation::of(first.statement()).ok_or(KeyOperationError::Empty)?;
    let check_subject = |statement: &Statement| {
        if KeyOperation::of(statement).as_ref() == Some(&operation) {
            Ok(())
        } else {
            Err("it is for a different operation".to_owned())
        }
    };
    let word = operation.word();

    let Some(document) = document else {
        if matches!(operation, KeyOperation::Export(_)) {
            return Err(KeyOperationError::Never);
        }
        check_first_governors(cluster, signatures, signature_check, check_subject).map_err(
            |IncompleteQuorum { missing, ignored }| KeyOperationError::Quorum {
                word,
                missing,
                ignored,
            },
        )?;
        return Ok(operation);
    };

    let clause = clause(document, &operation).ok_or(KeyOperationError::Never)?;
    let consent = Consent::count(document, signatures, signature_check, check_subject)
        .for_quorum(document, clause);
    let mut missing = consent.missing_with_key(document, clause);
    if matches!(operation, KeyOperation::Export(_)) && consent.people.len() < EXPORT_PEOPLE {
        missing.push(format!("at least {EXPORT_PEOPLE} people"));
    }
    if missing.is_empty() {
        Ok(operation)
    } else {
        Err(KeyOperationError::Quorum { word, missing, ignored: consent.ignored })
    }
}

/// Returns the quorum that an operation needs, or `None` if the policy disables the operation.
fn clause<'d>(document: &'d Document, operation: &KeyOperation) -> Option<&'d [Requirement]> {
    let authority = document.authority();
    match operation {
        KeyOperation::Export(_) => authority.export.as_deref(),
        KeyOperation::Reshare(plan) if plan.is_refresh() => Some(&authority.tighten.quorum),
        KeyOperation::Reshare(_) | KeyOperation::Retire(_) => {
            Some(authority.reshare.as_deref().unwrap_or(&authority.loosen.quorum))
        }
    }
}

/// Returns a key's refresh interval: the shortest among the wallets that use it.
#[must_use]
pub fn refresh_every(document: &Document, key: &[u8; 32]) -> Option<Period> {
    let wallets = document.wallets().values();
    wallets.filter(|wallet| wallet.key_id == *key).filter_map(|wallet| wallet.refresh_every).min()
}

/// Reason for refusing a scheduled refresh.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScheduledRefreshError {
    /// The attempts reserved for scheduled refreshes are exhausted.
    #[error(
        "attempt {attempt} is above {SCHEDULED_ATTEMPTS}; further attempts need a signed authorisation"
    )]
    Attempts {
        /// The requested attempt.
        attempt: u32,
    },
    /// No wallet on this key has an interval.
    #[error("the policy in force has no refresh_every for this key")]
    NoInterval,
    /// It is too early.
    #[error("a refresh is due at {}", format_utc(*due_ms))]
    TooEarly {
        /// The due time, in Unix milliseconds.
        due_ms: u64,
    },
}

/// Checks that the active policy allows a scheduled refresh of a key. The caller has checked that
/// nodes, indices and threshold are unchanged. `since_ms` is when this party activated the current
/// sharing.
///
/// # Errors
/// [`ScheduledRefreshError`].
pub fn scheduled_refresh(
    document: &Document,
    key: &[u8; 32],
    attempt: u32,
    since_ms: u64,
    now_ms: u64,
) -> Result<(), ScheduledRefreshError> {
    let every = refresh_every(document, key).ok_or(ScheduledRefreshError::NoInterval)?;
    if attempt > SCHEDULED_ATTEMPTS {
        return Err(ScheduledRefreshError::Attempts { attempt });
    }

    let due_ms = since_ms.saturating_add(every.as_ms());
    let slack_ms = REFRESH_SLACK_MS.min(every.as_ms() / 10);
    if now_ms.saturating_add(slack_ms) < due_ms {
        return Err(ScheduledRefreshError::TooEarly { due_ms });
    }
    Ok(())
}
