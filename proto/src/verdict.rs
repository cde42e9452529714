//! Decides whether a cluster is fit for funds.
//!
//! A cluster is fit only if every node has signed, for the verifier's challenge, that all its
//! shares and its policy are backed up. The nodes, wallets and keys to check come from those
//! statements, so a coordinator that omits, replays or invents anything can only worsen the verdict.
//! Its own checks can only add findings.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use quorate_core::identity::IdentityPublic;
use quorate_policy::cluster::{ClusterFile, MAX_NODES};
use quorate_policy::document::CURRENT_SCHEMA;

pub use self::funding::{BackupShortage, ReportedShares};
use crate::link::backups::{backup_digest, confirmation_digest};
use crate::v1::{BackupReport, FailedCheck, FitnessEvidence, NodeStatement, ShareBackup};

mod funding;

/// The time for which a backup may be missing without an alarm, as in `QuorateBackupMissing`.
const BACKUP_GRACE_MS: u64 = 3_600_000;

/// The age from which a node's hourly check of its backup folder proves nothing.
const MAX_CHECK_AGE_MS: u64 = 2 * 3_600_000;

/// The size limit of a report, in bytes. It fits the most keys that a node may hold.
const MAX_REPORT: usize = 1 << 20;

/// The most findings that are taken from the coordinator, and the most about single keys.
const MAX_FINDINGS: usize = 20;

/// A verdict, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// Every check passed.
    Fit,
    /// No check failed, but one lacks its evidence.
    Unknown,
    /// A check failed.
    NotFit,
}

/// A check that failed or lacks its evidence. With the verdict `Fit`, it is only a note.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The best verdict that the finding allows.
    pub verdict: Verdict,
    /// The reason, the message and the remedy. Any of them may contain a peer's text.
    pub check: FailedCheck,
    /// Whether the finding is the coordinator's unverified report.
    pub is_reported: bool,
    /// Whether monitoring should warn of it.
    pub is_alarm: bool,
}

/// The state of one node's backups, by its own report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupState {
    /// The automatic backup has verified every share and the policy.
    Verified,
    /// `backup create` has written every share, and no node checks that the files still exist.
    Manual,
    /// The hourly check of the backup folder is overdue.
    Unchecked,
    /// The automatic backup lacks a share or the policy.
    Missing,
    /// There is no automatic backup, and no complete manual one.
    Off,
}

impl BackupState {
    fn of(report: &BackupReport) -> Self {
        if is_manual(report) {
            Self::Manual
        } else if !is_automatic(report) {
            Self::Off
        } else if unsaved_age(report).is_some() {
            Self::Missing
        } else if report.check_age_ms > MAX_CHECK_AGE_MS {
            Self::Unchecked
        } else {
            Self::Verified
        }
    }
}

/// The findings about a cluster.
#[derive(Clone, Debug, Default)]
pub struct Assessment {
    /// The findings, worst first.
    pub findings: Vec<Finding>,
    /// The reports with a valid signature, one for each node.
    pub reports: Vec<BackupReport>,
    /// The state of the backups of each node that has such a report, by node number.
    pub backups: BTreeMap<u32, BackupState>,
}

/// The verified reports, by node number.
type Reports = BTreeMap<u32, BackupReport>;

impl Assessment {
    /// Verifies the statements against the verifier's own cluster file and challenge, and runs all
    /// checks. `recovery_key` is the one of the accepted founding file.
    #[must_use]
    pub fn new(
        cluster: &ClusterFile,
        recovery_key: Option<&[u8; 32]>,
        challenge: &[u8],
        evidence: &FitnessEvidence,
    ) -> Self {
        let reports = verify_all(cluster, challenge, evidence, backup_digest);

        let mut assessment = Self::default();
        assessment.check_backups(&reports);
        assessment.check_recovery_keys(&reports, recovery_key);
        assessment.check_schema(&reports);
        if let Some(nodes) = name_nodes(silent_nodes(cluster, &reports)) {
            assessment.add(
                Verdict::Unknown,
                "no_statement",
                format!("no valid backup statement from {nodes}"),
                "start or upgrade the node, retire it if it was replaced, or update this cluster file; otherwise suspect the coordinator",
            );
        } else {
            assessment.check_policy(&reports, evidence);
            assessment.check_keys(cluster, &reports);
        }

        let reported = evidence.failed_checks.iter().take(MAX_FINDINGS).map(|check| Finding {
            verdict: Verdict::NotFit,
            check: check.clone(),
            is_reported: true,
            is_alarm: false,
        });
        assessment.findings.extend(reported);
        assessment.findings.sort_by_key(|finding| std::cmp::Reverse(finding.verdict));
        assessment.backups =
            reports.iter().map(|(node, report)| (*node, BackupState::of(report))).collect();
        assessment.reports = reports.into_values().collect();
        assessment
    }

    /// Returns the assessment for a verifier that could not get the evidence.
    #[must_use]
    pub fn unknown(message: String, hint: &str) -> Self {
        let mut assessment = Self::default();
        assessment.add(Verdict::Unknown, "no_evidence", message, hint);
        assessment
    }

    /// Returns the worst verdict of the findings.
    #[must_use]
    pub fn verdict(&self) -> Verdict {
        self.findings.iter().map(|finding| finding.verdict).max().unwrap_or(Verdict::Fit)
    }

    fn add(&mut self, verdict: Verdict, reason: &str, message: String, hint: &str) {
        self.add_alarm(verdict, reason, message, hint, false);
    }

    fn add_alarm(
        &mut self,
        verdict: Verdict,
        reason: &str,
        message: String,
        hint: &str,
        is_alarm: bool,
    ) {
        let check = FailedCheck { reason: reason.to_owned(), message, hint: hint.to_owned() };
        self.findings.push(Finding { verdict, check, is_reported: false, is_alarm });
    }

    fn check_backups(&mut self, reports: &Reports) {
        let is_off = |report: &BackupReport| BackupState::of(report) == BackupState::Off;
        if let Some(nodes) = nodes_where(reports, is_off) {
            self.add_alarm(
                Verdict::NotFit,
                "backup_off",
                format!("backups are off on {nodes}"),
                "set [backup] in each node.toml and restart the node; see docs/guides/backups.md",
                reports.values().any(|report| is_off(report) && is_overdue(report)),
            );
        }

        let is_behind = |report: &BackupReport| BackupState::of(report) == BackupState::Missing;
        if let Some(nodes) = nodes_where(reports, is_behind) {
            self.add_alarm(
                Verdict::NotFit,
                "backup_missing",
                format!("a share or the policy has no verified backup on {nodes}"),
                "a backup takes seconds; if this persists, check backup.folder and the node's journal",
                reports.values().any(|report| is_behind(report) && is_overdue(report)),
            );
        }

        if let Some(nodes) = nodes_where(reports, |report| report.check_age_ms > MAX_CHECK_AGE_MS) {
            self.add_alarm(
                Verdict::Unknown,
                "backup_unchecked",
                format!("the backup folder was last checked over two hours ago on {nodes}"),
                "check whether its volume hangs, then restart the node",
                true,
            );
        }

        if let Some(nodes) = nodes_where(reports, is_manual) {
            self.add(
                Verdict::Unknown,
                "backup_manual",
                format!(
                    "the backups of {nodes} are manual, so no node checks that they still exist"
                ),
                "check them with `quorate backup verify`, or set [backup] in each node.toml",
            );
        }

        if let Some(nodes) = nodes_where(reports, |report| report.is_beside_store) {
            self.add(
                Verdict::Fit,
                "backup_beside_store",
                format!("the backup folder is on the store's file system on {nodes}"),
                "mount a volume there that outlives the host, or copy each new file off the host",
            );
        }
    }

    /// A key can be rebuilt only from backups for one recovery key, and by whoever has that key.
    fn check_recovery_keys(&mut self, reports: &Reports, accepted: Option<&[u8; 32]>) {
        let lacks_accepted = |report: &BackupReport| {
            let has = |key: &[u8; 32]| report.recovery_keys.iter().any(|it| it[..] == key[..]);
            is_automatic(report) && !accepted.is_none_or(has)
        };
        let automatic = reports.values().filter(|report| is_automatic(report));
        let key_sets = BTreeSet::from_iter(automatic.map(|report| &report.recovery_keys));

        let message = match nodes_where(reports, lacks_accepted) {
            Some(nodes) => format!("the backups of {nodes} are not for the accepted recovery key"),
            None if key_sets.len() > 1 => "the nodes back up to different recovery keys".to_owned(),
            None => return,
        };
        let hint = "compare backup.recipients in each node.toml with the printed recovery key, and correct it";
        self.add_alarm(Verdict::NotFit, "recovery_key", message, hint, true);
    }

    fn check_schema(&mut self, reports: &Reports) {
        let is_old = |report: &BackupReport| {
            !report.policy_hash.is_empty() && report.policy_schema < u32::from(CURRENT_SCHEMA)
        };
        if reports.values().any(is_old) {
            let message =
                format!("the policy has unsafe meanings: its schema is below {CURRENT_SCHEMA}");
            let hint = "once every host is upgraded, run `quorate policy upgrade`";
            self.add(Verdict::NotFit, "old_schema", message, hint);
        }
    }

    fn check_policy(&mut self, reports: &Reports, evidence: &FitnessEvidence) {
        if BTreeSet::from_iter(reports.values().map(|report| &report.policy_hash)).len() > 1 {
            let message = "the nodes have different policies in force".to_owned();
            self.add(Verdict::NotFit, "policy_differs", message, "see `quorate node status`");
        }

        // An honest coordinator already reports this among its own checks.
        let has_wallet = reports.values().any(|report| !report.wallet_keys.is_empty());
        if !has_wallet && evidence.failed_checks.is_empty() {
            let message = "no policy with a wallet is in force".to_owned();
            self.add(Verdict::NotFit, "no_wallet", message, "run `quorate wallet add`");
        }
    }

    /// A threshold of nodes must hold each wallet's key, and every member the current sharing of
    /// each key.
    fn check_keys(&mut self, cluster: &ClusterFile, reports: &Reports) {
        let mut key_holders = BTreeMap::<_, BTreeSet<u32>>::new();
        let mut sharing_holders = BTreeMap::<_, BTreeSet<u32>>::new();
        for (node, report) in reports {
            for ShareBackup { key_id, key_name, sharing_id, members, .. } in &report.shares {
                key_holders.entry(key_id).or_default().insert(*node);
                sharing_holders.entry((key_name, sharing_id, *members)).or_default().insert(*node);
            }
        }

        let mut unconfirmed = BTreeSet::from_iter(reports.values().flat_map(|it| &it.wallet_keys));
        let threshold = usize::from(cluster.threshold);
        unconfirmed.retain(|key| key_holders.get(key).is_none_or(|nodes| nodes.len() < threshold));
        for key in unconfirmed.into_iter().take(MAX_FINDINGS) {
            let short_id = u64::from_be_bytes(key.first_chunk().copied().unwrap_or_default());
            self.add(
                Verdict::NotFit,
                "key_unconfirmed",
                format!("fewer than {threshold} nodes confirm the wallet key {short_id:016x}"),
                "see `quorate key list`; restore its shares, or remove its wallets from the policy",
            );
        }

        sharing_holders.retain(|(.., members), nodes| {
            u32::try_from(nodes.len()).is_ok_and(|count| count < *members)
        });
        let incomplete = BTreeSet::from_iter(sharing_holders.into_keys().map(|(name, ..)| name));
        for name in incomplete.into_iter().take(MAX_FINDINGS) {
            self.add(
                Verdict::NotFit,
                "share_missing",
                format!("a member of key {name:.64} lacks its current share"),
                "see `quorate key show`; `quorate key refresh` gives every member a share",
            );
        }
    }
}

/// Returns the nodes that have not confirmed the stop which the challenge names. A node without a
/// valid report is among them, unless the others show that it is retired.
#[must_use]
pub fn unconfirming_nodes(
    cluster: &ClusterFile,
    challenge: &[u8],
    evidence: &FitnessEvidence,
) -> BTreeSet<u32> {
    let mut reports = verify_all(cluster, challenge, evidence, backup_digest);
    let mut nodes = BTreeSet::from_iter(reports.keys().copied());
    reports.extend(verify_all(cluster, challenge, evidence, confirmation_digest));
    nodes.extend(silent_nodes(cluster, &reports));
    nodes
}

/// Computes what a node signs, from the cluster id, the challenge and the report.
type Digest = fn(&str, &[u8], &[u8]) -> [u8; 32];

fn verify_all(
    cluster: &ClusterFile,
    challenge: &[u8],
    evidence: &FitnessEvidence,
    digest: Digest,
) -> Reports {
    let verified = |it: &NodeStatement| Some((it.node, verify(cluster, challenge, it, digest)?));
    evidence.statements.iter().filter_map(verified).collect()
}

/// Returns the report, if the node signed it for this cluster and challenge.
fn verify(
    cluster: &ClusterFile,
    challenge: &[u8],
    statement: &NodeStatement,
    digest: Digest,
) -> Option<BackupReport> {
    let node = cluster.nodes.iter().find(|node| u32::from(node.index) == statement.node)?;
    let identity = IdentityPublic::from_bytes(&node.identity).ok()?;
    let signature = <[u8; 64]>::try_from(&statement.signature[..]).ok()?;
    let digest = digest(cluster.cluster_id.as_str(), challenge, &statement.report);
    if statement.report.len() > MAX_REPORT || !identity.verify(&digest, &signature) {
        return None;
    }
    BackupReport::decode(statement.report.clone()).ok()
}

/// Returns the nodes whose statement is needed and missing. A threshold of reports includes an
/// honest one, which lists every node that is not retired. Fewer reports excuse no node.
fn silent_nodes(cluster: &ClusterFile, reports: &Reports) -> BTreeSet<u32> {
    let mut nodes: BTreeSet<u32> = reports.values().flat_map(|it| &it.nodes).copied().collect();
    if reports.len() < usize::from(cluster.threshold) {
        nodes.extend(cluster.nodes.iter().map(|node| u32::from(node.index)));
    }
    nodes.retain(|node| !reports.contains_key(node));
    nodes
}

fn is_automatic(report: &BackupReport) -> bool {
    !report.recovery_keys.is_empty()
}

/// Returns whether `backup create` has written all of a node's shares, in place of an automatic
/// backup.
fn is_manual(report: &BackupReport) -> bool {
    !is_automatic(report) && !report.shares.is_empty() && unsaved_age(report).is_none()
}

/// Returns the age of the oldest share or policy without a backup, in milliseconds. Only the
/// automatic backup keeps track of the policy.
fn unsaved_age(report: &BackupReport) -> Option<u64> {
    let lacks_policy =
        is_automatic(report) && !report.policy_hash.is_empty() && !report.is_policy_saved;
    let shares = report.shares.iter().filter(|share| !share.is_saved);
    shares.map(|share| share.age_ms).chain(lacks_policy.then_some(report.policy_age_ms)).max()
}

fn is_overdue(report: &BackupReport) -> bool {
    unsaved_age(report).is_some_and(|age_ms| age_ms > BACKUP_GRACE_MS)
}

fn nodes_where(reports: &Reports, matches: impl Fn(&BackupReport) -> bool) -> Option<String> {
    name_nodes(reports.iter().filter(|(_, report)| matches(report)).map(|(node, _)| *node))
}

/// Formats `node 1` or `nodes 1, 2`. Returns `None` for no node.
pub fn name_nodes(nodes: impl IntoIterator<Item = u32>) -> Option<String> {
    let numbers = Vec::from_iter(nodes.into_iter().take(MAX_NODES).map(|node| node.to_string()));
    match numbers.as_slice() {
        [] => None,
        [one] => Some(format!("node {one}")),
        _ => Some(format!("nodes {}", numbers.join(", "))),
    }
}
