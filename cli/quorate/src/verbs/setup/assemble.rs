//! `quorate setup assemble`: builds the cluster file from request files. It needs no secret and no
//! trust, because every party checks the result before accepting it. With `--from`, it replaces the
//! coordinators or the first governors of an existing file.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use quorate_node_cli::clock::now_ms;
use quorate_policy::{
    cluster::{ClusterFile, CoordinatorEntry, GenesisEntry, Governor, NodeEntry},
    credential::CredentialKey,
    id::{ClusterId, CredentialId, PersonId},
};
use quorate_tls::identity::Role;
use serde_json::{Value, json};

use crate::{
    args::setup::SetupAssembleArgs,
    disk,
    enrollment::{
        HostRequests, MAX_REQUESTS, Party, Request, ServiceKey, check_entries, read_cluster,
    },
    fail::{Exit, Fail},
    init,
    layout::{Layout, coordinator_name},
    output::{Reply, shell_word},
    sample::{self, Sample, SamplePerson},
};

/// The quorums of a new cluster file. An absent one comes from the previous file.
#[derive(Clone, Copy)]
pub(super) struct Quorums {
    pub(super) threshold: Option<u16>,
    pub(super) minority_threshold: bool,
    pub(super) genesis_min: Option<u16>,
}

/// The entries collected from the requests.
#[derive(Default)]
struct Founders {
    /// The cluster file whose nodes are kept.
    previous: Option<ClusterFile>,
    nodes: Vec<NodeEntry>,
    addresses: Vec<String>,
    pins: Vec<[u8; 32]>,
    governors: Vec<Governor>,
    people: Vec<SamplePerson>,
    machines: Vec<(String, [u8; 32])>,
}

impl Founders {
    /// Adds a party, and returns the arguments with which `cert sign` certifies it.
    fn add(&mut self, path: &Path, request: &Request) -> Result<String, Fail> {
        let name = request.name.as_str();
        let not_founding = |what: &str| {
            Fail::invalid(format_args!("{} is {what}", path.display()))
                .hint("pass only the founders' requests, from `quorate setup` without --join")
        };
        let has_node = |index| self.previous.as_ref().is_some_and(|it| it.node(index).is_some());

        Ok(match &request.party {
            &Party::Renewal(Role::Node(index)) if has_node(index) => {
                format!("--service node-{index}")
            }
            Party::Node { .. } if self.previous.is_some() => {
                return Err(Fail::invalid(format_args!("{} is for a new node", path.display())).hint(
                    "--from keeps the nodes; recreate a lost node's directory with `quorate setup node --restore`",
                ));
            }
            Party::Node { joins: true, .. } => return Err(not_founding("for a later node")),
            Party::Renewal(_) => return Err(not_founding("a renewal")),
            &Party::Node { identity, exchange, joins: false } => {
                let index = next_number(self.nodes.len());
                self.nodes.push(NodeEntry { index, identity, exchange });
                format!("--service node-{index}")
            }
            Party::Coordinator { address } => {
                let number = next_number(self.pins.len());
                self.addresses.push(address.to_string());
                self.pins.push(*request.pin().as_bytes());
                format!("--service {}", coordinator_name(number))
            }
            Party::Governor(key) => {
                self.governors.push(Governor {
                    person: PersonId::parse(name).map_err(Fail::invalid)?,
                    credential: CredentialId::parse(sample::CREDENTIAL).map_err(Fail::failed)?,
                    key: key.clone(),
                });
                let credentials = vec![(sample::CREDENTIAL.to_owned(), key.clone())];
                self.people.push(SamplePerson { id: name.to_owned(), credentials });
                format!("--approver {name}")
            }
            // The draft's only group governs the cluster, so other approvers are added explicitly.
            Party::Approver(_) => format!("--approver {name}"),
            Party::Backend(key) => {
                if let CredentialKey::Ed25519(key) = key {
                    self.machines.push((name.to_owned(), *key));
                }
                format!("--client {name}")
            }
            Party::Operator => format!("--operator {name}"),
        })
    }

    /// Builds the cluster file. Entries for which no request was given come from the previous one.
    fn cluster(&self, cluster_id: ClusterId, quorums: Quorums) -> Result<ClusterFile, Fail> {
        let previous = self.previous.as_ref();
        let coordinator = match previous {
            _ if !self.pins.is_empty() => CoordinatorEntry {
                addr: self.addresses.join(","),
                server_name: init::server_name(&cluster_id),
                pins: self.pins.clone(),
            },
            Some(previous) => previous.coordinator.clone(),
            None => {
                return Err(Fail::new(Exit::Usage, "none of the requests is a coordinator's")
                    .hint("add the file from `quorate setup coordinator`"));
            }
        };

        let (threshold, minority_threshold, nodes) = match previous {
            Some(it) => (it.threshold, it.minority_threshold, it.nodes.clone()),
            None => {
                let threshold = quorums.threshold.unwrap_or_default();
                init::check_threshold(threshold, self.nodes.len(), quorums.minority_threshold)?;
                (threshold, quorums.minority_threshold, self.nodes.clone())
            }
        };

        let genesis = match (quorums.genesis_min, previous) {
            (Some(min), _) => {
                init::check_genesis_min(min, self.governors.len())?;
                GenesisEntry { min: u32::from(min), governors: self.governors.clone() }
            }
            (None, Some(previous)) if self.governors.is_empty() => previous.genesis.clone(),
            (None, _) => {
                return Err(Fail::new(Exit::Usage, "governors' requests replace the first governors, which needs --genesis-min")
                    .hint("do that only if all governance records are lost; otherwise omit these requests"));
            }
        };

        let cluster =
            ClusterFile { cluster_id, threshold, minority_threshold, coordinator, nodes, genesis };
        let unusable = |why: String| {
            Fail::invalid(format_args!("these requests do not form a cluster: {why}"))
                .hint("nothing was written")
        };
        ClusterFile::parse(cluster.render().as_bytes())
            .map_err(|error| unusable(error.to_string()))?;
        check_entries(&cluster).map_err(unusable)?;
        Ok(cluster)
    }
}

fn next_number(count: usize) -> u16 {
    u16::try_from(count).unwrap_or(u16::MAX).saturating_add(1)
}

/// Builds the cluster file of these hosts, each with the file that lists it.
pub(super) fn founding_cluster(
    hosts: &[(&Path, &HostRequests)],
    quorums: Quorums,
) -> Result<ClusterFile, Fail> {
    let requests = || hosts.iter().flat_map(|(_, host)| &host.requests);
    let Some(first) = requests().next().filter(|_| requests().count() <= MAX_REQUESTS) else {
        return Err(Fail::invalid(format_args!("a founding takes 1 to {MAX_REQUESTS} parties")));
    };
    let mut founders = Founders::default();
    let mut owners = BTreeMap::new();
    for &(path, host) in hosts {
        for request in &host.requests {
            request.check_cluster(path, &first.cluster_id)?;
            let top_up = host.fragment_of(request).and_then(|fragment| fragment.top_up.as_ref());
            claim_unique(&mut owners, path, request, top_up)?;
            founders.add(path, request)?;
        }
    }
    founders.cluster(first.cluster_id.clone(), quorums)
}

pub(super) fn run(args: &SetupAssembleArgs) -> Result<Reply, Fail> {
    let requests = read_all(&args.requests)?;
    let Some((_, first)) = requests.first() else {
        return Err(Fail::new(Exit::Usage, "no request file given"));
    };
    let previous = args.from.as_deref().map(read_cluster).transpose()?;
    let cluster_id = previous.as_ref().map_or(&first.cluster_id, |it| &it.cluster_id).clone();
    let mut founders = Founders { previous, ..Founders::default() };
    let (mut lines, mut parties) = (String::new(), Vec::new());
    for (path, request) in &requests {
        request.check_cluster(path, &cluster_id)?;
        let grant = founders.add(path, request)?;
        let (word, name, code) = (request.party.word(), request.name.as_str(), request.code_text());
        lines.push_str(&format!(
            "{word:<12} {name:<16} request code {code}\n  quorate cert sign {} {grant} --dir CA_DIR\n",
            shell_word(path)
        ));
        parties.push(
            json!({"party": word, "name": name, "file": path.to_string_lossy(), "code": code}),
        );
    }
    let quorums = Quorums {
        threshold: args.threshold,
        minority_threshold: args.minority_threshold,
        genesis_min: args.genesis_min,
    };
    let cluster = founders.cluster(cluster_id, quorums)?;
    let text = cluster.render();

    let layout = Layout::new(&args.out);
    let is_new_ca = layout.crl().exists() && !layout.cluster().exists();
    if !is_new_ca {
        init::new_dir(layout.root())?;
    }
    disk::write_new(&layout.cluster(), text.as_bytes())?;
    let mut human = format!(
        "wrote {} for cluster {} with {} nodes and threshold {}",
        layout.cluster().display(),
        cluster.cluster_id,
        cluster.nodes.len(),
        cluster.threshold,
    );
    // Only new first governors need a first policy.
    if let Some(quorum) = args.genesis_min {
        let draft = Sample {
            cluster: cluster.cluster_id.to_string(),
            not_before_ms: (now_ms()? / 1000).saturating_mul(1000),
            loosen_delay: "24h".to_owned(),
            unfreeze_delay: "0s".to_owned(),
            quorum,
            exports: 0,
            quota_holders: cluster.nodes.iter().map(|node| node.index).collect(),
            people: founders.people,
            // Replaced by the machines below.
            initiator: [0; 32],
            wallets: Vec::new(),
        };
        let draft = draft.render_with_machines(&founders.machines);
        disk::write_new(&layout.policy(), draft.as_bytes())?;
        human.push_str(&format!(", and the draft {}", layout.policy().display()));
    }
    let copy = if is_new_ca { "" } else { "Copy cluster.toml into the CA's directory. " };
    human.push_str(&format!(
        "\n{copy}The CA's operator confirms each request code with its owner, and signs. `quorate cert sign` takes the files of all new parties at once, or one at a time:\n{lines}"
    ));
    let policy = args.genesis_min.map(|_| layout.policy().to_string_lossy().into_owned());
    let json = json!({
        "cluster_id": cluster.cluster_id.as_str(), "cluster": layout.cluster().to_string_lossy(),
        "policy": policy, "parties": Value::from(parties),
    });
    Ok(Reply::new(human, json))
}

/// Reads the requests, and refuses two that share a name or any key.
fn read_all(paths: &[PathBuf]) -> Result<Vec<(&Path, Request)>, Fail> {
    if paths.len() > MAX_REQUESTS {
        return Err(Fail::new(Exit::Usage, format_args!("more than {MAX_REQUESTS} request files")));
    }
    let mut owners = BTreeMap::new();
    let mut requests = Vec::new();
    for path in paths {
        let request = Request::read(path)?;
        claim_unique(&mut owners, path, &request, None)?;
        requests.push((path.as_path(), request));
    }
    Ok(requests)
}

/// Records the file of a party's names and keys, and refuses any that another party has.
fn claim_unique<'a>(
    owners: &mut BTreeMap<String, &'a Path>,
    path: &'a Path,
    request: &Request,
    top_up: Option<&ServiceKey>,
) -> Result<(), Fail> {
    let mut unique = vec![("TLS key", format!("pin {}", request.pin()))];
    if let Party::Node { identity, exchange, .. } = request.party {
        unique.push(("key", CredentialKey::Ed25519(identity).material()));
        unique.push(("key", format!("exchange {}", hex::encode(exchange))));
    }
    unique.extend(request.party.signing_key().map(|key| ("key", key.material())));
    unique.push(("name", format!("name {}", request.name)));
    if let Some(ServiceKey { id, key }) = top_up {
        unique.push(("key", CredentialKey::Ed25519(*key).material()));
        unique.push(("name", format!("name {id}")));
    }
    for (what, value) in unique {
        if let Some(other) = owners.insert(value, path) {
            let other = other.display();
            let path = path.display();
            return Err(Fail::invalid(format_args!("{other} and {path} have the same {what}"))
                .hint("every party needs its own name and keys; pass each request once"));
        }
    }
    Ok(())
}
