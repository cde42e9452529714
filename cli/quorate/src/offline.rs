//! Offline signing: the source of the cluster's state, and the `--state` file.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::Duration,
};

use prost::{Message as _, bytes::Bytes};
use quorate_client::connect::ClusterState;
use quorate_policy::{
    document::{Document, PolicyHash},
    records::{GovernanceRecord, RecordId},
    statement::{MAX_LIFTED, Statement},
};
use quorate_proto::v1;

use crate::{bounded, disk, fail::Fail};

/// The connection timeout of a subcommand that can work without the coordinator.
pub(crate) const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(5);

/// The first line of a state file; a [`ClusterState`] follows.
const HEADER: &[u8] = b"quorate/v1 cluster state\n";

/// The maximum size of a state file, in bytes.
const MAX_FILE: u64 = 1 << 30;

/// The source from which a subcommand reads the cluster's state.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    /// From the coordinator.
    Coordinator,
    /// From the coordinator, because no file was given. The text is a hint on how to give one.
    CoordinatorUnless(&'static str),
    /// From the file of `--state`.
    File(PathBuf),
    /// From the cluster file alone.
    ClusterFile,
}

/// Writes a new state file.
pub(crate) fn write_state(path: &Path, state: &ClusterState) -> Result<(), Fail> {
    let bytes = [HEADER, &state.encode_to_vec()].concat();
    if !u64::try_from(bytes.len()).is_ok_and(|size| size <= MAX_FILE) {
        let message = format!("the cluster state is larger than {MAX_FILE} bytes");
        return Err(Fail::invalid(message).hint("include fewer requests"));
    }
    disk::write_new(path, &bytes)
}

/// Decodes the contents of a file that [`write_state`] wrote.
pub(crate) fn decode_state(bytes: &[u8]) -> Option<ClusterState> {
    let state = ClusterState::decode(bytes.strip_prefix(HEADER)?).ok()?;
    state.cluster.is_some().then_some(state)
}

/// Reads a state file, the file of `policy export`, or a policy document. The last two give only a
/// policy and freezes.
pub(crate) fn read_state(path: &Path, cluster_id: &str) -> Result<ClusterState, Fail> {
    let bytes = Bytes::from(bounded::read(path, MAX_FILE)?);
    let state = if bytes.starts_with(HEADER) {
        ClusterState::decode(bytes.slice(HEADER.len()..)).ok()
    } else {
        state_from_document(&bytes)
            .or_else(|| state_from_records(&v1::Records::decode(bytes).ok()?))
    };
    let file = path.display();
    let state = state.ok_or_else(|| {
        Fail::invalid(format_args!("{file} is damaged or holds no cluster state")).hint(
            "pass a file from `quorate request export`, `quorate cluster save-state` or `quorate policy export`, or a policy document",
        )
    })?;

    let saved = state.cluster.as_ref();
    if saved.is_none_or(|info| info.cluster_id != cluster_id) {
        let message = format!("{file} is not for cluster {cluster_id}");
        return Err(Fail::invalid(message).hint("check --cluster and --state"));
    }
    Ok(state)
}

fn state_from_document(bytes: &[u8]) -> Option<ClusterState> {
    let document = Document::parse(bytes).ok()?;
    let mut state = ClusterState::default();
    state.cluster = Some(v1::ClusterInfo {
        cluster_id: document.cluster_id().to_string(),
        ..Default::default()
    });
    state.policy = Some(v1::PolicyInfo {
        version: document.version(),
        hash: PolicyHash::of(bytes).as_bytes().to_vec().into(),
        document: bytes.to_vec().into(),
        ..Default::default()
    });
    Some(state)
}

/// Extracts the newest policy and the newest freezes that no unfreeze lifts. Restrictions are
/// omitted, because some may have been lifted.
fn state_from_records(export: &v1::Records) -> Option<ClusterState> {
    let records = export.records.iter().map(GovernanceRecord::try_from);
    let records: Vec<GovernanceRecord> = records.collect::<Result<_, _>>().ok()?;
    let mut state = records.iter().rev().find_map(|record| match record {
        GovernanceRecord::Policy(signed) => state_from_document(&signed.document),
        GovernanceRecord::Action(_) => None,
    })?;

    let mut freezes = Vec::new();
    let mut lifted = BTreeSet::<RecordId>::new();
    for record in &records {
        let GovernanceRecord::Action(statements) = record else {
            continue;
        };
        match statements.first()?.statement() {
            Statement::Freeze(_) => freezes.push(record.id()),
            Statement::Lift(lift) => lifted.extend(&lift.freezes),
            _ => {}
        }
    }

    let standing = freezes.iter().rev().filter(|id| !lifted.contains(id));
    let standing = standing
        .take(MAX_LIFTED)
        .map(|id| v1::Standing { record: id.as_bytes().to_vec().into(), ..Default::default() });
    state.cluster.as_mut()?.freeze =
        Some(v1::FreezeState { standing: standing.collect(), ..Default::default() });
    Some(state)
}
