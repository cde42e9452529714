//! The records file beside a node's backups: its applied governance records and its own
//! attestation of them, in the format of a policy export.
//!
//! An *attestation* is a node's signed list of the governance records that it has accepted.
//!
//! Waiting records are left out. Otherwise every restored node would apply a loosening that was
//! vetoed after the backup.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::identity::IdentityKey;
use quorate_node_state::governance::decision::Decision;
use quorate_node_state::governance::load::load_book;
use quorate_node_state::keyring::retirement::load_retirements;
use quorate_node_state::load::CatchUpRows;
use quorate_node_state::refusal::NodeRefusal;
use quorate_policy::cluster::ClusterFile;
use quorate_policy::records::book::catch_up::CatchUp;
use quorate_policy::records::{GovernanceAttestation, Moment, RecordSet};
use quorate_proto::v1;

use super::{RestoreError, Secrets, create_store, read_secrets};
use crate::clock::{Clock, ClockSample};
use crate::config::Config;
use crate::engine::recovery::request::SuppliedRecords;
use crate::engine::startup::OpenError;
use crate::store::Change;

/// Like [`export`](super::export), with the contents of the records file as of `reading`. There are
/// none while the node has no policy, or one for which nobody has vouched.
///
/// # Errors
/// As [`export`](super::export).
pub fn export_with_records(
    config: &Config,
    reading: ClockSample,
) -> Result<(Secrets, Option<v1::Records>), OpenError> {
    let (secrets, cluster, contents) = read_secrets(config)?;
    let book = load_book(&contents, &cluster, false, load_retirements(&contents)?)?;
    if book.newest().is_none() || CatchUpRows::read(&contents)?.is_catching_up(&contents, &book) {
        return Ok((secrets, None));
    }

    // A clock that the node does not trust ends no wait.
    let mut clock = Clock::resume(config.clock, contents.mark, reading);
    let now = clock.now(reading).map(Moment::from).unwrap_or_else(|_| {
        let checkpoint = clock.mark();
        Moment { wall_ms: checkpoint.certain_ms, witnessed_ms: checkpoint.witnessed_ms }
    });

    let records = records_file(&book, &now, &cluster, config.index, &secrets.identity);
    Ok((secrets, Some(records)))
}

/// Builds the contents of a node's records file.
pub(super) fn records_file(
    book: &RecordSet,
    now: &Moment,
    cluster: &ClusterFile,
    node: u16,
    identity: &IdentityKey,
) -> v1::Records {
    let attest = |entries| {
        let said_ms = now.wall_ms;
        let mut attestation = GovernanceAttestation { node, said_ms, entries, signature: [0; 64] };
        attestation.signature = identity.sign(&attestation.digest(cluster.cluster_id.as_str()));
        attestation.encode().into()
    };
    let testimonies = book.attestations(now).into_iter().map(attest).collect();
    let omitted = &book.waiting(now) | &book.vetoed();
    let applied = book.replication_order().into_iter().filter(|id| !omitted.contains(id));
    let records = applied.filter_map(|id| Some(book.accepted(&id)?.0.into())).collect();
    v1::Records { records, testimonies }
}

/// The history with which a restored node starts.
#[derive(Debug, Default)]
pub struct BackupRecords {
    rows: Vec<Change>,
    version: Option<u64>,
}

impl BackupRecords {
    /// Evaluates what node `node` has attested in a records file or policy export. `now_ms` is in
    /// Unix milliseconds.
    ///
    /// # Errors
    /// The file is damaged, or its policies are not this cluster's.
    pub fn of(
        file: &v1::Records,
        (cluster, node): (&ClusterFile, u16),
        now_ms: u64,
    ) -> Result<Self, NodeRefusal> {
        let mut supplied = SuppliedRecords::default();
        supplied.extend(file, cluster)?;
        supplied.attestations.retain(|attestation| attestation.node == node);

        let empty = RecordSet::new(cluster.clone());
        let now = Moment::of_wall(now_ms);
        let known = CatchUp {
            node,
            base: &empty,
            provisional: &empty,
            reports: &BTreeMap::new(),
            attestations: &[],
            files: &supplied.attestations,
            records: &supplied.records,
            lost: &BTreeSet::new(),
            now,
        };

        let history =
            known.from_backup().map_err(|error| NodeRefusal::denied(error.to_string()))?;
        Ok(history.map_or_else(Self::default, |history| {
            let version = history.book.in_force(&now).map(|policy| policy.document().version());
            let rows = Decision { book: history.book, accepted: history.accepted }.rows(&empty);
            Self { rows, version }
        }))
    }

    /// The number of the policy version; `None` if the node has attested none in the file.
    #[must_use]
    pub const fn version(&self) -> Option<u64> {
        self.version
    }
}

/// Like [`restore_without`](super::restore_without), with the node's governance records.
///
/// # Errors
/// [`RestoreError`].
pub fn restore_with_records(
    config: &Config,
    (secrets, records): (&Secrets, BackupRecords),
    lost: &BTreeSet<u16>,
    now_ms: u64,
) -> Result<(), RestoreError> {
    create_store(config, secrets, lost, records.rows, now_ms)
}
