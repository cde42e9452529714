//! `quorate cluster init`: writes a trial cluster, with every party's secrets, into one directory.
//!
//! Its operator alone controls the cluster. Real clusters are founded with `quorate setup`, which
//! writes its files with the functions here. Each service's directory is self-contained.

pub(crate) mod backups;
pub(crate) mod coordinators;
pub(crate) mod host;
mod profiles;

use std::path::Path;

use ed25519_dalek::SigningKey;
use quorate_node_cli::{
    clock::now_ms,
    commands::init::{StoreKind, make_store},
};
use quorate_policy::{
    cluster::{ClusterFile, CoordinatorEntry, GenesisEntry, Governor, NodeEntry, is_majority},
    credential::CredentialKey,
    id::{ClusterId, CredentialId, PersonId},
};
use quorate_tls::{
    identity::Role,
    pki::{self, Authority, Issued, Validity},
};
use serde_json::json;

use crate::{
    args::ClusterInitArgs,
    disk,
    fail::{Exit, Fail},
    layout::Layout,
    output::{Output, Progress, Reply, shell_word},
    people::{generate_key, write_key, write_secret},
    sample::{self, Sample, SamplePerson},
};

/// The line with which the demo and `cluster run` say that they are trials.
pub(crate) const TRIAL_NOTICE: &str =
    "This is a trial: one directory holds every party's secrets. Send it no real funds.";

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
        let human = format!(
            "created trial cluster {} with {nodes} nodes and threshold {} in {dir}\n\
             This directory holds every party's secrets, so whoever can read it can sign alone. For real funds, found a cluster with `quorate setup`.\n\n\
             start it:\n  quorate cluster run --dir {}\n\n\
             then, in another terminal:\n  quorate key create hot --cluster {}\n  quorate wallet add --help\n",
            self.cluster.cluster_id,
            self.cluster.threshold,
            shell_word(self.layout.root()),
            shell_word(&self.layout.cluster()),
        );
        let people: Vec<&str> = self.sample.people.iter().map(|p| p.id.as_str()).collect();
        let coordinators: Vec<&str> = self.cluster.coordinator.addresses().collect();
        let json = json!({
            "cluster_id": self.cluster.cluster_id.as_str(), "dir": self.layout.root(), "nodes": nodes,
            "threshold": self.cluster.threshold, "coordinator": coordinators.first(), "coordinators": coordinators,
            "cluster": self.layout.cluster(), "people": people, "initiator": sample::INITIATOR,
            "trial": true,
        });
        Reply::new(human, json)
    }
}

/// Writes a new cluster whose services share one set of public files while they are on one machine.
///
/// # Errors
/// The directory is not empty or not writable, or the parameters are inconsistent.
pub(crate) fn run(args: &ClusterInitArgs) -> Result<Made, Fail> {
    make(args, PublicFiles::Shared)
}

/// Runs `quorate cluster init`, which makes every service's directory self-contained.
pub(crate) fn trial(args: &ClusterInitArgs, output: Output) -> Result<Reply, Fail> {
    let _progress = Progress::spinner(output, "creating certificates and sealed stores");
    let made = make(args, PublicFiles::Own)?;
    profiles::write(&made)?;
    backups::turn_on(&made)?;

    let console = args.console_port.map(|port| format!("http://localhost:{port}"));
    let reply = made.reply().field("console", console.as_deref().into());
    Ok(match console {
        Some(url) => reply.line(&format!("while it runs, its console is at {url}")),
        None => reply,
    })
}

/// Checks a new cluster's threshold against its number of nodes.
pub(crate) fn check_threshold(threshold: u16, nodes: usize, minority: bool) -> Result<(), Fail> {
    if usize::from(threshold) > nodes {
        let message = format!("a threshold of {threshold} exceeds the {nodes} nodes");
        return Err(
            Fail::new(Exit::Usage, message).hint("--threshold must be at most the number of nodes")
        );
    }
    if !minority && !is_majority(threshold, nodes) {
        let message = format!(
            "{threshold} is not more than half of {nodes} nodes: two quorums could sign without a common node"
        );
        return Err(Fail::new(Exit::Usage, message)
            .hint("raise --threshold, or pass --minority-threshold if this is intended"));
    }
    Ok(())
}

/// Checks the quorum for the first policy against the number of its governors.
pub(crate) fn check_genesis_min(min: u16, governors: usize) -> Result<(), Fail> {
    if (1..=governors).contains(&usize::from(min)) {
        return Ok(());
    }
    Err(Fail::new(Exit::Usage, format_args!("invalid quorum: {min} of {governors} approvers"))
        .hint("--genesis-min must be between 1 and the number of approvers"))
}

/// The name in the coordinators' certificates. It is never resolved, so addresses can change.
pub(crate) fn server_name(cluster_id: &ClusterId) -> String {
    format!("coordinator.{cluster_id}")
}

fn make(args: &ClusterInitArgs, public: PublicFiles) -> Result<Made, Fail> {
    let layout = Layout::new(&args.dir);
    let people = names(args)?;
    check_threshold(args.threshold, usize::from(args.nodes), args.minority_threshold)?;
    check_genesis_min(args.genesis_min, people.len())?;
    let listens = coordinators::addresses(&args.listen, &args.coordinators)?;
    coordinators::check_console_port(args.console_port, &listens)?;
    let first = args.address.clone().unwrap_or_else(|| args.listen.local_address());
    let addresses = coordinators::addresses(&first, &args.coordinators)?;
    let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    new_dir(layout.root())?;

    let now = now_ms()? / 1_000;
    let validity = Validity::days(now, u32::from(args.days));
    let cluster_id = fresh_cluster_id()?;
    let authority = create_authority(&layout, &cluster_id, validity)?;

    let mut nodes = Vec::new();
    for index in 1..=args.nodes {
        let issuer = (&authority, validity);
        nodes.push(make_node(&layout, &cluster_id, issuer, index, (StoreKind::Founding, public))?);
    }
    let server_name = server_name(&cluster_id);
    let mut pins = Vec::new();
    for (number, listen) in (1..).zip(&listens) {
        let dir = layout.coordinator_at(number);
        new_dir(&dir)?;
        let issued = issue(&authority, Role::Coordinator, &[&server_name], validity)?;
        write_issued(&dir, &issued)?;
        coordinators::write_config(
            &layout.coordinator_config_at(number),
            listen,
            args.coordinators.postgres.as_deref(),
            // Sessions are in one coordinator's memory.
            args.console_port.filter(|_| number == 1),
            public,
        )?;
        pins.push(*issued.leaf.pin.as_bytes());
    }
    let operator = issue(&authority, Role::Operator, &[], validity)?;
    let client = authority.issue_client(sample::INITIATOR, validity).map_err(Fail::failed)?;
    for (name, issued) in [("operator", operator), ("client", client)] {
        let dir = layout.identity(name);
        new_dir(&dir)?;
        write_issued(&dir, &issued)?;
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
        loosen_delay: args.loosen_delay.clone(),
        unfreeze_delay: "0s".to_owned(),
        exports: 0,
        quota_holders: cluster.nodes.iter().map(|node| node.index).collect(),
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
pub(crate) fn new_dir(dir: &Path) -> Result<(), Fail> {
    quorate_node_cli::disk::new_dir(dir).map_err(Fail::from)
}

pub(crate) fn fresh_cluster_id() -> Result<ClusterId, Fail> {
    let mut random = [0_u8; 5];
    getrandom::fill(&mut random)
        .map_err(|e| Fail::failed(format_args!("system random number generator failed: {e}")))?;
    ClusterId::parse(&format!("c-{}", hex::encode(random))).map_err(Fail::failed)
}

/// Writes a cluster's CA, with a revocation list of this validity.
pub(crate) fn create_authority(
    layout: &Layout,
    cluster_id: &ClusterId,
    validity: Validity,
) -> Result<Authority, Fail> {
    let lifetime = Validity::days(now_ms()? / 1_000, 3650);
    let authority = pki::make_ca(cluster_id, lifetime).map_err(Fail::failed)?;
    let dir = layout.ca();
    new_dir(&dir)?;
    write(&dir.join("ca.pem"), authority.cert_pem())?;
    write_secret(&dir.join("ca.key"), authority.key_pem().as_bytes())?;
    let crl = authority.crl(&[], 1, validity).map_err(Fail::failed)?;
    write(&dir.join("crl.pem"), &crl)?;
    Ok(authority)
}

fn issue(
    authority: &Authority,
    role: Role,
    names: &[&str],
    validity: Validity,
) -> Result<Issued, Fail> {
    authority.issue(role, names, validity).map_err(Fail::failed)
}

pub(crate) fn write_issued(dir: &Path, issued: &Issued) -> Result<(), Fail> {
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
    make_node(
        layout,
        cluster_id,
        (authority, validity),
        index,
        (StoreKind::Founding, PublicFiles::Shared),
    )
}

fn make_node(
    layout: &Layout,
    cluster_id: &ClusterId,
    issuer: (&Authority, Validity),
    index: u16,
    (kind, public): (StoreKind, PublicFiles),
) -> Result<NodeEntry, Fail> {
    write_node(layout, issuer, index, public)?;
    let keys = make_store(&layout.node(index), cluster_id, kind)?;
    Ok(NodeEntry { index, identity: keys.identity, exchange: keys.exchange })
}

/// Writes a self-contained directory for a joining node. If its keys are `known`, its store is
/// already on its host.
pub(crate) fn enroll(
    layout: &Layout,
    cluster_id: &ClusterId,
    issuer: (&Authority, Validity),
    index: u16,
    (known, kind): (Option<NodeEntry>, StoreKind),
) -> Result<NodeEntry, Fail> {
    let own = PublicFiles::Own;
    match known {
        Some(entry) => write_node(layout, issuer, index, own).map(|()| entry),
        None => {
            let entry = make_node(layout, cluster_id, issuer, index, (kind, own))?;
            backups::configure(layout, index)?;
            Ok(entry)
        }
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
    write(&layout.node_config(index), &node_config(index, public))
}

/// Renders a new node's configuration.
pub(crate) fn node_config(index: u16, public: PublicFiles) -> String {
    let (comment, cluster, tls) = public.lines();
    format!(
        "{comment}schema = 1\nindex = {index}\n{cluster}store = \"node.db\"\nlog = \"info\"\n\n\
         [unlock]\nkind = \"key-file\"\npath = \"store.key\"\n\n{tls}"
    )
}

/// The location from which a service reads the cluster file, the CA certificate and the revocation
/// list.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PublicFiles {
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

/// Generates a signing key and writes it to a new file.
pub(crate) fn new_key(path: &Path) -> Result<SigningKey, Fail> {
    let key = generate_key()?;
    write_key(path, &key)?;
    Ok(key)
}

fn write(path: &Path, text: &str) -> Result<(), Fail> {
    disk::write_new(path, text.as_bytes())
}
