//! Builds the cluster file from the parties' public keys. That needs no secret and no trust,
//! because every party checks the result before accepting it.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use quorate_node_cli::clock::now_ms;
use quorate_policy::{
    cluster::{ClusterFile, CoordinatorEntry, GenesisEntry, Governor, NodeEntry, is_majority},
    credential::CredentialKey,
    id::{ClusterId, CredentialId, PersonId},
};
use quorate_tls::identity::{Role, SpkiPin};

use crate::{
    Error, HostPort, Result,
    authority::Grant,
    disk,
    enrollment::{
        HostRequests, MAX_REQUESTS, Party, Request, ServiceKey, check_entries, read_cluster,
    },
    layout::{HolderKind, Layout},
    sample::{self, Sample},
};

/// The quorums of a new cluster file. An absent one comes from the previous file.
#[derive(Clone, Copy, Debug)]
pub struct Quorums {
    /// The number of nodes needed to sign.
    pub threshold: Option<u16>,
    /// Whether that may be half of the nodes or fewer.
    pub minority_threshold: bool,
    /// The number of governors who must sign the first policy.
    pub genesis_min: Option<u16>,
}

/// The entries of a cluster file, in the order in which they were added.
#[derive(Default)]
pub(crate) struct Founders {
    /// The cluster file whose nodes are kept.
    previous: Option<ClusterFile>,
    nodes: Vec<NodeEntry>,
    coordinators: Vec<(HostPort, SpkiPin)>,
    governors: Vec<Governor>,
    /// The backends' names and keys, for the first policy.
    machines: Vec<(String, [u8; 32])>,
}

impl Founders {
    /// Returns the node's index.
    pub(crate) fn add_node(&mut self, identity: [u8; 32], exchange: [u8; 32]) -> u16 {
        let index = next_number(self.nodes.len());
        self.nodes.push(NodeEntry { index, identity, exchange });
        index
    }

    /// Returns the coordinator's number.
    pub(crate) fn add_coordinator(&mut self, address: HostPort, pin: SpkiPin) -> u16 {
        let number = next_number(self.coordinators.len());
        self.coordinators.push((address, pin));
        number
    }

    pub(crate) fn add_governor(&mut self, person: PersonId, key: CredentialKey) -> Result<()> {
        let credential = CredentialId::parse(sample::CREDENTIAL).map_err(Error::failed)?;
        self.governors.push(Governor { person, credential, key });
        Ok(())
    }

    /// Adds the party of a request, and returns the holder that the CA is to certify it as.
    fn add_request(&mut self, path: &Path, request: &Request) -> Result<Grant> {
        let name = request.name.as_str();
        let not_founding = |what: &str| {
            Error::invalid(format_args!("{} is {what}", path.display()))
                .hint("pass only the founders' requests, from `quorate setup` without --join")
        };
        let keeps_node =
            |index| self.previous.as_ref().is_some_and(|old| old.node(index).is_some());

        Ok(match &request.party {
            &Party::Renewal(Role::Node(index)) if keeps_node(index) => Grant::node(index),
            Party::Renewal(_) => return Err(not_founding("a renewal")),
            Party::Node { .. } if self.previous.is_some() => {
                return Err(Error::invalid(format_args!("{} is for a new node", path.display())).hint(
                    "--from keeps the nodes; recreate a lost node's directory with `quorate setup node --restore`",
                ));
            }
            Party::Node { joins: true, .. } => return Err(not_founding("for a later node")),
            &Party::Node { identity, exchange, .. } => {
                Grant::node(self.add_node(identity, exchange))
            }
            Party::Coordinator { address } => {
                Grant::coordinator(self.add_coordinator(address.clone(), request.pin()))
            }
            Party::Governor(key) => {
                self.add_governor(PersonId::parse(name).map_err(Error::invalid)?, key.clone())?;
                Grant::unchecked(HolderKind::Approver, name)
            }
            // The draft's only group governs the cluster, so other approvers are added explicitly.
            Party::Approver(_) => Grant::unchecked(HolderKind::Approver, name),
            Party::Backend(key) => {
                if let CredentialKey::Ed25519(key) = key {
                    self.machines.push((name.to_owned(), *key));
                }
                Grant::unchecked(HolderKind::Client, name)
            }
            Party::Operator => Grant::unchecked(HolderKind::Operator, name),
        })
    }

    /// Builds the cluster file. Entries for which no party was added come from the previous one.
    pub(crate) fn cluster(&self, cluster_id: ClusterId, quorums: Quorums) -> Result<ClusterFile> {
        let coordinator = self.coordinator_entry(&cluster_id)?;
        let (threshold, minority_threshold, nodes) = match &self.previous {
            Some(old) => (old.threshold, old.minority_threshold, old.nodes.clone()),
            None => {
                let threshold = quorums.threshold.unwrap_or_default();
                check_threshold(threshold, self.nodes.len(), quorums.minority_threshold)?;
                (threshold, quorums.minority_threshold, self.nodes.clone())
            }
        };
        let genesis = self.genesis_entry(quorums.genesis_min)?;
        let cluster =
            ClusterFile { cluster_id, threshold, minority_threshold, coordinator, nodes, genesis };

        let unusable = |why: String| {
            Error::invalid(format_args!("these requests do not form a cluster: {why}"))
                .hint("nothing was written")
        };
        ClusterFile::parse(cluster.render().as_bytes())
            .map_err(|error| unusable(error.to_string()))?;
        check_entries(&cluster).map_err(unusable)?;
        Ok(cluster)
    }

    fn coordinator_entry(&self, cluster_id: &ClusterId) -> Result<CoordinatorEntry> {
        if self.coordinators.is_empty() {
            return self.previous.as_ref().map(|old| old.coordinator.clone()).ok_or_else(|| {
                Error::usage("none of the requests is a coordinator's")
                    .hint("add the file from `quorate setup coordinator`")
            });
        }
        let addresses: Vec<String> =
            self.coordinators.iter().map(|(address, _)| address.to_string()).collect();
        Ok(CoordinatorEntry {
            addr: addresses.join(","),
            server_name: server_name(cluster_id),
            pins: self.coordinators.iter().map(|(_, pin)| *pin.as_bytes()).collect(),
        })
    }

    fn genesis_entry(&self, min: Option<u16>) -> Result<GenesisEntry> {
        match (min, &self.previous) {
            (Some(min), _) => {
                check_genesis_min(min, self.governors.len())?;
                Ok(GenesisEntry { min: u32::from(min), governors: self.governors.clone() })
            }
            (None, Some(old)) if self.governors.is_empty() => Ok(old.genesis.clone()),
            (None, _) => Err(Error::usage(
                "governors' requests replace the first governors, which needs --genesis-min",
            )
            .hint(
                "do that only if all governance records are lost; otherwise omit these requests",
            )),
        }
    }
}

fn next_number(count: usize) -> u16 {
    u16::try_from(count).unwrap_or(u16::MAX).saturating_add(1)
}

/// Builds the cluster file of these hosts, each with the file that lists it.
pub(crate) fn founding_cluster(
    hosts: &[(&Path, &HostRequests)],
    quorums: Quorums,
) -> Result<ClusterFile> {
    let requests: Vec<&Request> = hosts.iter().flat_map(|(_, host)| &host.requests).collect();
    let first = match requests.first() {
        Some(first) if requests.len() <= MAX_REQUESTS => first,
        _ => {
            return Err(Error::invalid(format_args!(
                "a founding takes 1 to {MAX_REQUESTS} parties"
            )));
        }
    };

    let mut founders = Founders::default();
    let mut owners = BTreeMap::new();
    for &(path, host) in hosts {
        for request in &host.requests {
            request.check_cluster(path, &first.cluster_id)?;
            let top_up = host.fragment_of(request).and_then(|fragment| fragment.top_up.as_ref());
            claim_unique(&mut owners, path, request, top_up)?;
            founders.add_request(path, request)?;
        }
    }
    founders.cluster(first.cluster_id.clone(), quorums)
}

/// The result of [`assemble`].
#[derive(Debug)]
pub struct Assembly {
    /// The cluster file that was written.
    pub cluster: ClusterFile,
    /// Each request, in the order given, with the holder that the CA is to certify it as.
    pub parties: Vec<(Request, Grant)>,
    /// Whether the files went into the directory of a new CA.
    pub is_at_ca: bool,
}

/// Writes the cluster file of these request files to `out`. With `from`, it replaces the
/// coordinators or the first governors of that file. New first governors also get a draft policy.
pub fn assemble(
    paths: &[PathBuf],
    from: Option<&Path>,
    quorums: Quorums,
    out: &Layout,
) -> Result<Assembly> {
    Request::check_count(paths)?;
    let mut owners = BTreeMap::new();
    let mut requests = Vec::new();
    for path in paths {
        let request = Request::read(path)?;
        claim_unique(&mut owners, path, &request, None)?;
        requests.push((path, request));
    }
    let (_, first) = requests.first().ok_or_else(|| Error::usage("no request file given"))?;

    let previous = from.map(read_cluster).transpose()?;
    let cluster_id = previous.as_ref().map_or(&first.cluster_id, |old| &old.cluster_id).clone();
    let mut founders = Founders { previous, ..Founders::default() };
    let mut parties = Vec::new();
    for (path, request) in requests {
        request.check_cluster(path, &cluster_id)?;
        let grant = founders.add_request(path, &request)?;
        parties.push((request, grant));
    }
    let cluster = founders.cluster(cluster_id, quorums)?;

    let is_at_ca = out.crl().exists() && !out.cluster().exists();
    if !is_at_ca {
        disk::new_dir(out.root())?;
    }
    disk::write_new(&out.cluster(), cluster.render().as_bytes())?;
    if quorums.genesis_min.is_some() {
        let sample = Sample::of_cluster(&cluster, (now_ms()? / 1000).saturating_mul(1000));
        disk::write_new(&out.policy(), sample.render_with_machines(&founders.machines).as_bytes())?;
    }
    Ok(Assembly { cluster, parties, is_at_ca })
}

/// Records the file of a party's names and keys, and refuses any that another party has.
fn claim_unique<'a>(
    owners: &mut BTreeMap<String, &'a Path>,
    path: &'a Path,
    request: &Request,
    top_up: Option<&ServiceKey>,
) -> Result<()> {
    // Each value that no two parties may share, with the word for it in the error.
    let mut unique = vec![("TLS key", format!("pin {}", request.pin()))];
    if let Party::Node { identity, exchange, .. } = request.party {
        unique.push(("key", CredentialKey::Ed25519(identity).material()));
        unique.push(("key", format!("exchange {}", hex::encode(exchange))));
    }
    if let Some(key) = request.party.signing_key() {
        unique.push(("key", key.material()));
    }
    unique.push(("name", format!("name {}", request.name)));
    if let Some(ServiceKey { id, key }) = top_up {
        unique.push(("key", CredentialKey::Ed25519(*key).material()));
        unique.push(("name", format!("name {id}")));
    }

    for (what, value) in unique {
        if let Some(other) = owners.insert(value, path) {
            let other = other.display();
            let path = path.display();
            return Err(Error::invalid(format_args!("{other} and {path} have the same {what}"))
                .hint("every party needs its own name and keys; pass each request once"));
        }
    }
    Ok(())
}

/// Checks a new cluster's threshold against its number of nodes.
pub(crate) fn check_threshold(threshold: u16, nodes: usize, minority: bool) -> Result<()> {
    if usize::from(threshold) > nodes {
        let message = format!("a threshold of {threshold} exceeds the {nodes} nodes");
        return Err(Error::usage(message).hint("--threshold must be at most the number of nodes"));
    }
    if !minority && !is_majority(threshold, nodes) {
        let message = format!(
            "{threshold} is not more than half of {nodes} nodes: two quorums could sign without a common node"
        );
        return Err(Error::usage(message)
            .hint("raise --threshold, or pass --minority-threshold if this is intended"));
    }
    Ok(())
}

/// Checks the quorum for the first policy against the number of its governors.
pub(crate) fn check_genesis_min(min: u16, governors: usize) -> Result<()> {
    if (1..=governors).contains(&usize::from(min)) {
        return Ok(());
    }
    Err(Error::usage(format_args!("invalid quorum: {min} of {governors} approvers"))
        .hint("--genesis-min must be between 1 and the number of approvers"))
}

/// The name in the coordinators' certificates. It is never resolved, so addresses can change.
pub(crate) fn server_name(cluster_id: &ClusterId) -> String {
    format!("coordinator.{cluster_id}")
}
