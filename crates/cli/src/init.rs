//! `quorate cluster init`: writes everything that a new cluster needs into one directory.
//!
//! Used for trials and for the setup ceremony of a real cluster, after which each directory moves
//! to its own host and the originals are destroyed. Each service's directory is self-contained.

mod coordinators;
pub(crate) mod host;

use std::{net::SocketAddr, path::Path};

use ed25519_dalek::SigningKey;
use quorate_node_cli::commands::init::{CreateStore, make_store};
use quorate_policy::{
    cluster::{ClusterFile, CoordinatorEntry, GenesisEntry, Governor, NodeEntry, is_majority},
    credential::CredentialKey,
    id::{ClusterId, CredentialId, PersonId},
};
use quorate_proto::channel::{
    identity::Role,
    pki::{self, Authority, Issued, Validity},
};
use quorate_signer_node::init::{create_late_store, create_store};
use serde_json::json;

use crate::{
    args::{ClusterInitArgs, CoordinatorsArgs},
    clock::now_ms,
    disk,
    fail::{Exit, Fail},
    layout::Layout,
    output::Reply,
    people::{generate_key, write_key, write_secret},
    sample::{self, Sample, SamplePerson},
};

/// A newly created cluster.
#[derive(Debug)]
pub struct Made {
    /// The locations of its files.
    pub layout: Layout,
    /// Its cluster file.
    pub cluster: ClusterFile,
    /// Its sample policy.
    pub sample: Sample,
}

impl Made {
    /// The summary and next steps for the operator.
    #[must_use]
    pub fn reply(&self) -> Reply {
        let dir = self.layout.root().display();
        let nodes = self.cluster.nodes.len();
        let mut human = format!(
            "created cluster {} with {nodes} nodes and threshold {} in {dir}\n\nstart it:\n",
            self.cluster.cluster_id, self.cluster.threshold
        );
        for number in self.layout.coordinators() {
            human.push_str(&format!(
                "  quorate coordinator run --config {}\n",
                self.layout.coordinator_config_at(number).display()
            ));
        }
        for node in &self.cluster.nodes {
            human.push_str(&format!(
                "  quorate node run --config {dir}/node-{}/node.toml\n",
                node.index
            ));
        }
        human
            .push_str(&format!("\nthen:\n  quorate key create hot --cluster {dir}/cluster.toml\n"));
        human.push_str(&format!("  $EDITOR {dir}/policy.toml\n"));
        let people: Vec<&str> = self.sample.people.iter().map(|p| p.id.as_str()).collect();
        let coordinators: Vec<&str> = self.cluster.coordinator.addresses().collect();
        let json = json!({
            "cluster_id": self.cluster.cluster_id.as_str(), "dir": self.layout.root(), "nodes": nodes,
            "threshold": self.cluster.threshold, "coordinator": coordinators.first(), "coordinators": coordinators,
            "cluster": self.layout.cluster(), "people": people, "initiator": sample::INITIATOR,
        });
        Reply::new(human, json)
    }
}

/// Writes a new cluster with one coordinator.
///
/// # Errors
/// The directory is not empty or not writable, or the parameters are inconsistent.
pub fn run(args: &ClusterInitArgs) -> Result<Made, Fail> {
    run_with(args, &CoordinatorsArgs::default())
}

/// Writes a new cluster whose services share one set of public files while they are on one machine.
///
/// # Errors
/// As for [`run`], or several coordinators have no database.
pub fn run_with(args: &ClusterInitArgs, coordinators: &CoordinatorsArgs) -> Result<Made, Fail> {
    make(args, coordinators, PublicFiles::Shared)
}

/// Writes a new cluster in which every service's directory is self-contained, as
/// `quorate cluster init` does.
pub(crate) fn for_hosts(
    args: &ClusterInitArgs,
    coordinators: &CoordinatorsArgs,
) -> Result<Made, Fail> {
    make(args, coordinators, PublicFiles::Own)
}

fn make(
    args: &ClusterInitArgs,
    coordinators: &CoordinatorsArgs,
    public: PublicFiles,
) -> Result<Made, Fail> {
    let layout = Layout::new(&args.dir);
    let people = names(args)?;
    if args.threshold > args.nodes {
        return Err(Fail::new(
            Exit::Usage,
            format_args!("a threshold of {} exceeds the {} nodes", args.threshold, args.nodes),
        )
        .hint("--threshold must be at most --nodes"));
    }
    if !args.minority_threshold && !is_majority(args.threshold, usize::from(args.nodes)) {
        return Err(Fail::new(
            Exit::Usage,
            format_args!(
                "{} is not more than half of {} nodes: two quorums could sign without a common node",
                args.threshold, args.nodes
            ),
        )
        .hint("raise --threshold, or pass --minority-threshold if this is intended"));
    }
    if usize::from(args.genesis_min) > people.len() || args.genesis_min == 0 {
        return Err(Fail::new(
            Exit::Usage,
            format_args!("invalid quorum: {} of {} approvers", args.genesis_min, people.len()),
        )
        .hint("--genesis-min must be between 1 and the number of approvers"));
    }
    let listens = coordinators::addresses(args.listen, coordinators)?;
    new_dir(layout.root())?;

    let cluster_id = fresh_cluster_id()?;
    let now = now_ms()? / 1_000;
    let validity = Validity::days(now, u32::from(args.days));
    let authority = pki::make_ca(&cluster_id, Validity::days(now, 3650)).map_err(Fail::failed)?;
    write_authority(&layout, &authority, validity)?;

    let mut nodes = Vec::new();
    for index in 1..=args.nodes {
        let issuer = (&authority, validity);
        nodes.push(make_node(&layout, &cluster_id, issuer, index, (create_store, public))?);
    }
    let server_name = format!("coordinator.{cluster_id}");
    let mut pins = Vec::new();
    let addresses = listens.iter().map(SocketAddr::to_string);
    let addresses: Vec<String> = addresses.collect();
    for (number, listen) in (1..).zip(&listens) {
        let dir = layout.coordinator_at(number);
        new_dir(&dir)?;
        let issued = issue(&authority, Role::Coordinator, &[&server_name], validity)?;
        write_issued(&dir, &issued)?;
        coordinators::write_config(
            &layout.coordinator_config_at(number),
            *listen,
            coordinators.postgres.as_deref(),
            public,
        )?;
        pins.push(*issued.leaf.pin.as_bytes());
    }
    for (name, role) in [("operator", Role::Operator), ("client", Role::Client)] {
        let dir = layout.identity(name);
        new_dir(&dir)?;
        write_issued(&dir, &issue(&authority, role, &[], validity)?)?;
    }

    let mut sample_people = Vec::new();
    let mut governors = Vec::new();
    new_dir(&layout.people())?;
    for name in people {
        let key = CredentialKey::Ed25519(
            new_key(&layout.person_key(name.as_str()))?.verifying_key().to_bytes(),
        );
        governors.push(Governor {
            person: name.clone(),
            credential: CredentialId::parse(sample::CREDENTIAL).map_err(Fail::failed)?,
            key: key.clone(),
        });
        sample_people.push(SamplePerson {
            id: name.as_str().to_owned(),
            credentials: vec![(sample::CREDENTIAL.to_owned(), key)],
        });
    }
    let initiator = new_key(&layout.initiator_key())?;

    let cluster = ClusterFile {
        cluster_id: cluster_id.clone(),
        threshold: args.threshold,
        minority_threshold: args.minority_threshold,
        coordinator: CoordinatorEntry { addr: addresses.join(","), server_name, pins },
        nodes,
        genesis: GenesisEntry { min: u32::from(args.genesis_min), governors },
    };
    write(&layout.cluster(), &cluster.render())?;
    layout.hand_out(&cluster)?;
    let sample = Sample {
        cluster: cluster_id.as_str().to_owned(),
        not_before_ms: now.saturating_mul(1000),
        loosen_delay: "24h".to_owned(),
        unfreeze_delay: "0s".to_owned(),
        exports: 0,
        keepers: cluster.nodes.iter().map(|node| node.index).collect(),
        quorum: args.genesis_min,
        people: sample_people,
        initiator: initiator.verifying_key().to_bytes(),
        wallets: Vec::new(),
    };
    write(&layout.policy(), &sample.render())?;
    Ok(Made { layout, cluster, sample })
}

fn names(args: &ClusterInitArgs) -> Result<Vec<PersonId>, Fail> {
    let usual = ["alice", "bob", "carol"].map(str::to_owned);
    let names = if args.people.is_empty() { &usual[..] } else { &args.people };
    let mut parsed = names
        .iter()
        .map(|name| {
            PersonId::parse(name)
                .map_err(|e| Fail::new(Exit::Usage, format_args!("--person {name}: {e}")))
        })
        .collect::<Result<Vec<_>, _>>()?;
    parsed.sort();
    let count = parsed.len();
    parsed.dedup();
    if parsed.len() < count {
        return Err(Fail::new(Exit::Usage, "the same --person is given twice"));
    }
    Ok(parsed)
}

/// Creates a directory, or accepts an empty one.
///
/// # Errors
/// The directory is not empty or cannot be created.
pub fn new_dir(dir: &Path) -> Result<(), Fail> {
    quorate_node_cli::disk::new_dir(dir).map_err(Fail::from_shared)
}

fn fresh_cluster_id() -> Result<ClusterId, Fail> {
    let mut random = [0_u8; 5];
    getrandom::fill(&mut random)
        .map_err(|e| Fail::failed(format_args!("system random number generator failed: {e}")))?;
    ClusterId::parse(&format!("c-{}", hex::encode(random))).map_err(Fail::failed)
}

fn write_authority(layout: &Layout, authority: &Authority, validity: Validity) -> Result<(), Fail> {
    let dir = layout.ca();
    new_dir(&dir)?;
    write(&dir.join("ca.pem"), authority.cert_pem())?;
    write_secret(&dir.join("ca.key"), authority.key_pem().as_bytes())?;
    let crl = authority.crl(&[], 1, validity).map_err(Fail::failed)?;
    write(&dir.join("crl.pem"), &crl)
}

fn issue(
    authority: &Authority,
    role: Role,
    names: &[&str],
    validity: Validity,
) -> Result<Issued, Fail> {
    authority.issue(role, names, validity).map_err(Fail::failed)
}

fn write_issued(dir: &Path, issued: &Issued) -> Result<(), Fail> {
    write(&dir.join("tls.pem"), &issued.cert_pem)?;
    write_secret(&dir.join("tls.key"), issued.key_pem.as_bytes())
}

/// Writes a node's directory and returns its entry for the cluster file.
///
/// # Errors
/// The directory is not empty or not writable.
pub fn node(
    layout: &Layout,
    cluster_id: &ClusterId,
    authority: &Authority,
    index: u16,
    validity: Validity,
) -> Result<NodeEntry, Fail> {
    make_node(layout, cluster_id, (authority, validity), index, (create_store, PublicFiles::Shared))
}

/// Like [`node`], for a node that joins a cluster already in use.
///
/// # Errors
/// As [`node`].
pub fn late_node(
    layout: &Layout,
    cluster_id: &ClusterId,
    authority: &Authority,
    index: u16,
    validity: Validity,
) -> Result<NodeEntry, Fail> {
    make_node(
        layout,
        cluster_id,
        (authority, validity),
        index,
        (create_late_store, PublicFiles::Shared),
    )
}

fn make_node(
    layout: &Layout,
    cluster_id: &ClusterId,
    issuer: (&Authority, Validity),
    index: u16,
    (create_store, public): (CreateStore, PublicFiles),
) -> Result<NodeEntry, Fail> {
    write_node(layout, issuer, index, public)?;
    let keys =
        make_store(&layout.node(index), cluster_id, create_store).map_err(Fail::from_shared)?;
    Ok(NodeEntry { index, identity: keys.identity, exchange: keys.exchange })
}

/// Writes a self-contained directory for a joining node. If its keys are `known`, its store is
/// already on its host.
pub(crate) fn enroll(
    layout: &Layout,
    cluster_id: &ClusterId,
    issuer: (&Authority, Validity),
    index: u16,
    known: Option<NodeEntry>,
) -> Result<NodeEntry, Fail> {
    let own = PublicFiles::Own;
    match known {
        Some(entry) => write_node(layout, issuer, index, own).map(|()| entry),
        None => make_node(layout, cluster_id, issuer, index, (create_late_store, own)),
    }
}

/// Writes a node's directory except for its store.
fn write_node(
    layout: &Layout,
    (authority, validity): (&Authority, Validity),
    index: u16,
    public: PublicFiles,
) -> Result<(), Fail> {
    let dir = layout.node(index);
    new_dir(&dir)?;
    write_issued(&dir, &issue(authority, Role::Node(index), &[], validity)?)?;
    let (comment, cluster, tls) = public.lines();
    write(
        &layout.node_config(index),
        &format!(
            "{comment}schema = 1\nindex = {index}\n{cluster}store = \"node.db\"\nlog = \"info\"\n\n\
             [unlock]\nkind = \"key-file\"\npath = \"store.key\"\n\n{tls}"
        ),
    )
}

/// The location from which a service reads the cluster file, the CA certificate and the revocation
/// list.
#[derive(Clone, Copy, Debug)]
enum PublicFiles {
    /// Its own directory, so that it can move to its own host.
    Own,
    /// The cluster's directory, so that a program that runs all services updates each file once.
    Shared,
}

impl PublicFiles {
    /// Returns a configuration's header comment, its `cluster` line and its `[tls]` table.
    fn lines(self) -> (&'static str, String, String) {
        let (comment, root, ca) = match self {
            Self::Own => (
                "# This directory is self-contained; paths are relative to it. `quorate install` installs it as a service.\n",
                "",
                "",
            ),
            Self::Shared => (
                "# Paths that start with ../ are shared by the cluster's services. On a separate host, the copies in this directory are used.\n",
                "../",
                "../ca/",
            ),
        };
        let cluster = format!("cluster = \"{root}cluster.toml\"\n");
        let tls = format!(
            "[tls]\nca = \"{ca}ca.pem\"\ncrl = \"{ca}crl.pem\"\ncert = \"tls.pem\"\nkey = \"tls.key\"\n"
        );
        (comment, cluster, tls)
    }
}

fn new_key(path: &Path) -> Result<SigningKey, Fail> {
    let key = generate_key()?;
    write_key(path, &key)?;
    Ok(key)
}

fn write(path: &Path, text: &str) -> Result<(), Fail> {
    disk::write_new(path, text.as_bytes())
}
