//! Arguments of `quorate setup`, and of the `cert` subcommands that use signing requests.

use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args, Subcommand};
use quorate_founding::{
    HostPort,
    enrollment::{Fingerprint, parse_grouped},
};
use quorate_policy::id::{ClusterId, PrincipalId};

use super::{
    CompletionArgs, Place, device::DeviceCommand, install::ManualArgs, relayer::SecretArg,
};

/// `quorate setup`.
#[derive(Debug, Subcommand)]
pub(crate) enum SetupCommand {
    /// Create the certificate authority of a new cluster, and the cluster's id
    #[command(
        after_help = "Examples:\n  quorate setup ca --dir authority\n  quorate setup ca --dir authority --cluster-id c-5f0c81d2e4"
    )]
    Ca(SetupCaArgs),
    /// Create the keys of all parties on this host, each in the directory ./NAME, and one file of
    /// their requests
    #[command(
        after_help = "Examples:\n  quorate setup host --cluster-id c-5f0c81d2e4 --node east --governor carol --backend payroll\n  quorate setup host --cluster-id c-5f0c81d2e4 --node north --coordinator main --address coord.example.com:7443\n  quorate setup host --cluster-id c-5f0c81d2e4 --node fifth --relayer relayer --endpoint ethereum:1=@a.url --endpoint ethereum:1=@b.url\n  quorate setup host --cluster-id c-5f0c81d2e4 --node sixth --join --policy 9c41…"
    )]
    Host(SetupHostArgs),
    /// Create a node's keys and store on its own host, and its request file
    #[command(
        after_help = "Examples:\n  quorate setup node north --cluster-id c-5f0c81d2e4 --dir node\n  quorate setup node west --cluster-id c-5f0c81d2e4 --dir node --join --policy 9c41…\n  quorate setup node north --cluster-id c-5f0c81d2e4 --dir node --restore 1 --from cluster.toml"
    )]
    Node {
        #[command(flatten)]
        party: PartyArgs,
        /// The node joins a cluster that is already in use, with `node enroll --from`
        #[arg(long, requires = "policy")]
        join: bool,
        /// The hash of the policy in force, from a governor; the joining node accepts only a
        /// history with it
        #[arg(long, value_name = "HASH", value_parser = quorate_node_cli::args::parse_policy_hash, requires = "join")]
        policy: Option<quorate_policy::document::PolicyHash>,
        /// Recreate the directory of the node with this number, without a store, for
        /// `backup restore`
        #[arg(long, value_name = "N", conflicts_with = "join", requires = "from")]
        restore: Option<u16>,
        /// With --restore: the cluster file that you last accepted; `setup review` compares the
        /// CA's file with it
        #[arg(long, value_name = "FILE", requires = "restore")]
        from: Option<PathBuf>,
    },
    /// Create a coordinator's key and configuration on its own host, and its request file
    #[command(
        after_help = "Examples:\n  quorate setup coordinator main --cluster-id c-5f0c81d2e4 --dir coordinator --address coord.example.com:7443 --listen 0.0.0.0:7443"
    )]
    Coordinator(SetupCoordinatorArgs),
    /// Create the keys of an approver who signs the first policy, and their request file
    #[command(
        after_help = "Examples:\n  quorate setup governor alice --cluster-id c-5f0c81d2e4 --dir alice\n  quorate setup governor bob --cluster-id c-5f0c81d2e4 --dir bob --ssh-key id_ed25519_sk.pub"
    )]
    Governor(SetupPersonArgs),
    /// Create the keys of any other approver, and their request file
    #[command(
        after_help = "Examples:\n  quorate setup approver dave --cluster-id c-5f0c81d2e4 --dir dave"
    )]
    Approver(SetupPersonArgs),
    /// Create a backend's initiator key and TLS key, and its request file
    #[command(
        after_help = "Examples:\n  quorate setup backend payroll --cluster-id c-5f0c81d2e4 --dir payroll"
    )]
    Backend(PartyArgs),
    /// Create an operator's TLS key, and their request file
    #[command(
        after_help = "Examples:\n  quorate setup operator olga --cluster-id c-5f0c81d2e4 --dir olga"
    )]
    Operator(PartyArgs),
    /// Write the founding file from all hosts' requests, with their certificates and the recovery key
    #[command(
        after_help = "Examples:\n  quorate setup found *.requests --threshold 3 --genesis-min 2 --recovery-key recovery.pub --dir authority"
    )]
    Found(SetupFoundArgs),
    /// Build the cluster file and a draft of the first policy from the founders' request files
    #[command(
        after_help = "Examples:\n  quorate setup assemble *.request --threshold 2 --genesis-min 2 --out founding\n  quorate setup assemble main.request --from cluster.toml --out recovery"
    )]
    Assemble(SetupAssembleArgs),
    /// Show a cluster's entries and fingerprint, and check this party's own entry
    #[command(
        after_help = "Examples:\n  quorate setup review cluster.founding\n  quorate setup review north.certificate alice.certificate\n  quorate setup review north.certificate --dir node\n  quorate setup review cluster.toml --dir /etc/quorate/node-1\n  quorate setup review --dir authority"
    )]
    Review {
        /// A founding file, the certificate files from the CA, or a changed cluster file [default:
        /// the files installed in --dir]
        #[arg(value_name = "FILE")]
        file: Vec<PathBuf>,
        /// A party's directory; give one for each file, or several for one cluster file [default:
        /// NAME, for the file NAME.certificate; for a founding file, all in the working directory]
        #[arg(long, value_name = "DIR", required_unless_present = "file")]
        dir: Vec<PathBuf>,
        #[command(flatten)]
        allowed: RecoveryChanges,
    },
    /// Install a founding file, certificate files or a cluster file, if the fingerprint matches
    ///
    /// With a founding file, it shows the entries and asks for what is said on the call. Without a
    /// terminal, every answer must be a flag.
    #[command(
        after_help = "Examples:\n  quorate setup accept cluster.founding\n  quorate setup accept sixth.founding --dir /etc/quorate/node-1 --dir alice\n  quorate setup accept north.certificate --dir node --fingerprint 0b1c2d3e-4f506172-8394a5b6-c7d8e9fa-0b1c2d3e-4f506172-8394a5b6-c7d8e9fa"
    )]
    Accept {
        /// A founding file, the certificate files from the CA, or a changed cluster file
        #[arg(value_name = "FILE", required = true)]
        file: Vec<PathBuf>,
        /// A party's directory; give one for each file, or several for one cluster file [default:
        /// NAME, for the file NAME.certificate; for a founding file, all in the working directory]
        #[arg(long, value_name = "DIR")]
        dir: Vec<PathBuf>,
        #[command(flatten)]
        answers: AcceptAnswers,
        #[command(flatten)]
        allowed: RecoveryChanges,
    },
    /// Print a shell completion script
    #[command(
        after_help = "Examples:\n  quorate setup completion bash > /etc/bash_completion.d/quorate"
    )]
    Completion(CompletionArgs),
    /// Keep a coordinator's TLS key or an initiator's key in an HSM or other device
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate setup device keygen --device hsm.toml --out initiator.key"
    )]
    Device(DeviceCommand),
    /// Write a manual page for every subcommand
    #[command(after_help = "Examples:\n  quorate setup manual --out man/man1")]
    Manual(ManualArgs),
}

/// The values that `setup accept` compares with its file.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct AcceptAnswers {
    /// The whole fingerprint, as the other parties read it out; asked for only with a founding file
    #[arg(long, value_name = "SHA256")]
    pub(crate) fingerprint: Option<Fingerprint>,
    /// With a founding file: the number of hosts that found or join the cluster, counted on the call
    #[arg(long, value_name = "N")]
    pub(crate) hosts: Option<usize>,
    /// With a founding file: the public recovery key, as a holder reads it from a printed page
    #[arg(long, value_name = "HEX", value_parser = parse_grouped::<32>)]
    pub(crate) recovery_key: Option<[u8; 32]>,
}

/// The changes that `setup review` and `accept` refuse unless they are named.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct RecoveryChanges {
    /// Allow other first governors, who then control all keys; only if all governance records are
    /// lost
    #[arg(long, requires = "file")]
    pub(crate) new_governors: bool,
    /// Allow another CA, with a certificate from it; only if the CA's key is lost or compromised
    #[arg(long, requires = "file")]
    pub(crate) new_ca: bool,
    /// Allow a founding file with another recovery key, whose holders can open all later backups
    #[arg(long, requires = "file")]
    pub(crate) new_recovery_key: bool,
}

/// `quorate setup ca`.
#[derive(Debug, Args)]
pub(crate) struct SetupCaArgs {
    /// The CA's directory; must be empty or absent
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// Replace the lost CA of the cluster with this id [default: a new cluster]
    #[arg(long, value_name = "ID", value_parser = ClusterId::parse)]
    pub(crate) cluster_id: Option<ClusterId>,
    /// Validity of the first revocation list, in days
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u16).range(1..=825))]
    pub(crate) days: u16,
}

/// The arguments that all parties of `quorate setup` share.
#[derive(Debug, Args)]
pub(crate) struct PartyArgs {
    /// The party's name; for an approver or a backend, its id in the policy
    #[arg(value_name = "NAME")]
    pub(crate) name: PrincipalId,
    /// The cluster's id, as `setup ca` printed it
    #[arg(long, value_name = "ID", value_parser = ClusterId::parse)]
    pub(crate) cluster_id: ClusterId,
    /// The directory for the secret keys; must be empty or absent [default: NAME]
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// The public request file [default: NAME.request]
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
}

impl PartyArgs {
    pub(crate) fn dir(&self) -> &Path {
        self.dir.as_deref().unwrap_or_else(|| Path::new(self.name.as_str()))
    }
}

/// `quorate setup coordinator`.
#[derive(Args)]
pub(crate) struct SetupCoordinatorArgs {
    #[command(flatten)]
    pub(crate) party: PartyArgs,
    /// The host name or IP address, and the port, that nodes and clients connect to
    #[arg(long, value_name = "HOST:PORT", value_parser = HostPort::parse_dialable)]
    pub(crate) address: HostPort,
    /// The address to listen on [default: --address]
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) listen: Option<HostPort>,
    /// The PostgreSQL database that several coordinators share, postgres://USER:PASSWORD@HOST/NAME
    /// [default: a local file]
    #[arg(long, value_name = "URL")]
    pub(crate) postgres: Option<String>,
}

/// Omits the URL, which contains a password.
impl std::fmt::Debug for SetupCoordinatorArgs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SetupCoordinatorArgs").field("party", &self.party).finish_non_exhaustive()
    }
}

/// `quorate setup host`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("parties").required(true).multiple(true))]
pub(crate) struct SetupHostArgs {
    /// The cluster's id, as `setup ca` printed it
    #[arg(long, value_name = "ID", value_parser = ClusterId::parse)]
    pub(crate) cluster_id: ClusterId,
    /// Create a node with this name
    #[arg(long, value_name = "NAME", group = "parties")]
    pub(crate) node: Option<PrincipalId>,
    /// The node joins a cluster that is already in use, with `node enroll --from`
    #[arg(long, requires_all = ["node", "policy"], conflicts_with_all = ["coordinator", "governor", "backend", "operator", "relayer"])]
    pub(crate) join: bool,
    /// The hash of the policy in force, from a governor; the joining node accepts only a history
    /// with it
    #[arg(long, value_name = "HASH", value_parser = quorate_node_cli::args::parse_policy_hash, requires = "join")]
    pub(crate) policy: Option<quorate_policy::document::PolicyHash>,
    /// Create a coordinator with this name and a local store
    #[arg(long, value_name = "NAME", group = "parties", requires = "address")]
    pub(crate) coordinator: Option<PrincipalId>,
    /// The coordinator's host name or IP address, and its port
    #[arg(long, value_name = "HOST:PORT", value_parser = HostPort::parse_dialable, requires = "coordinator")]
    pub(crate) address: Option<HostPort>,
    /// The address that the coordinator listens on [default: --address]
    #[arg(long, value_name = "HOST:PORT", requires = "address")]
    pub(crate) listen: Option<HostPort>,
    /// Create a governor with this name and a key file; repeatable
    #[arg(long, value_name = "NAME", group = "parties")]
    pub(crate) governor: Vec<PrincipalId>,
    /// Create a backend with this name; repeatable
    #[arg(long, value_name = "NAME", group = "parties")]
    pub(crate) backend: Vec<PrincipalId>,
    /// Create an operator with this name; repeatable
    #[arg(long, value_name = "NAME", group = "parties")]
    pub(crate) operator: Vec<PrincipalId>,
    /// Create a relayer with this name
    #[arg(long, value_name = "NAME", group = "parties", requires = "endpoints")]
    pub(crate) relayer: Option<PrincipalId>,
    /// A chain and one of the relayer's RPC endpoints; repeatable. Pass a URL with an API key or
    /// password as CHAIN=@FILE, to keep it out of the shell's history
    #[arg(long = "endpoint", value_name = "CHAIN=URL", requires = "relayer")]
    pub(crate) endpoints: Vec<SecretArg>,
}

/// `quorate setup governor` and `approver`.
#[derive(Debug, Args)]
pub(crate) struct SetupPersonArgs {
    #[command(flatten)]
    pub(crate) party: PartyArgs,
    /// Sign with the SSH key that has this .pub file, instead of a new key file
    #[arg(long, value_name = "FILE")]
    pub(crate) ssh_key: Option<PathBuf>,
}

/// `quorate setup found`.
#[derive(Debug, Args)]
pub(crate) struct SetupFoundArgs {
    /// Each host's file from `setup host`, or a party's .request file, which counts as a host; nodes
    /// are numbered in this order
    #[arg(value_name = "REQUESTS", required = true)]
    pub(crate) requests: Vec<PathBuf>,
    /// Number of nodes needed to sign
    #[arg(long, value_parser = clap::value_parser!(u16).range(2..=32))]
    pub(crate) threshold: u16,
    /// Allow a threshold of half of the nodes or fewer
    #[arg(long)]
    pub(crate) minority_threshold: bool,
    /// Number of governors who must sign the first policy
    #[arg(long, value_name = "N")]
    pub(crate) genesis_min: u16,
    /// The public recovery key from `backup keygen`, or its file
    #[arg(long, value_name = "KEY")]
    pub(crate) recovery_key: String,
    /// The CA's directory, from `setup ca`
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// Validity of the certificates, in days
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u16).range(1..=825))]
    pub(crate) days: u16,
    /// The public founding file
    #[arg(long, value_name = "FILE", default_value = "cluster.founding")]
    pub(crate) out: PathBuf,
}

/// `quorate setup assemble`.
#[derive(Debug, Args)]
pub(crate) struct SetupAssembleArgs {
    /// The request files; nodes are numbered in this order
    #[arg(value_name = "REQUEST", required = true)]
    pub(crate) requests: Vec<PathBuf>,
    /// Number of nodes needed to sign
    #[arg(long, required_unless_present = "from", value_parser = clap::value_parser!(u16).range(2..=32))]
    pub(crate) threshold: Option<u16>,
    /// Allow a threshold of half of the nodes or fewer
    #[arg(long)]
    pub(crate) minority_threshold: bool,
    /// Number of governors who must sign the first policy
    #[arg(long, value_name = "N", required_unless_present = "from")]
    pub(crate) genesis_min: Option<u16>,
    /// Keep the nodes and the threshold of this cluster file; coordinators' requests replace all
    /// its coordinators, and governors' requests all its first governors
    #[arg(long, value_name = "FILE", conflicts_with_all = ["threshold", "minority_threshold"])]
    pub(crate) from: Option<PathBuf>,
    /// Output directory; must be empty, absent, or that of a new CA
    #[arg(long, value_name = "DIR")]
    pub(crate) out: PathBuf,
}

/// `quorate cert renew`.
#[derive(Debug, Args)]
pub(crate) struct CertRenewArgs {
    /// The directories of services, approvers, backends or operators; a coordinator's needs one of
    /// the others, whose connection it uses
    #[arg(value_name = "DIR", required = true)]
    pub(crate) dirs: Vec<PathBuf>,
    /// Also request certificates that are not due yet
    #[arg(long)]
    pub(crate) force: bool,
    /// Wait up to this many seconds for the requested certificates; afterwards the exit code is 5
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(..=86_400))]
    pub(crate) wait: Option<u64>,
}

/// `quorate cert request`.
#[derive(Debug, Args)]
pub(crate) struct CertRequestArgs {
    /// The directory of the service, approver, backend or operator
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// Also replace a coordinator's pinned key; all other holders always get a new key
    #[arg(long)]
    pub(crate) new_key: bool,
    /// The public request file [default: ROLE.request, such as node-1.request]
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
}

/// `quorate cert sign`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("holder"))]
pub(crate) struct CertSignArgs {
    /// The request files of new parties, the file from `cert fetch`, or one request of the holder
    /// that you name
    #[arg(value_name = "REQUEST", required = true)]
    pub(crate) requests: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) place: Place,
    /// Issue it to this service: node-1, node-2, …, coordinator, coordinator-2, …
    #[arg(long, value_name = "NAME", group = "holder")]
    pub(crate) service: Option<String>,
    /// Issue it to the operator with this name
    #[arg(long, value_name = "NAME", group = "holder")]
    pub(crate) operator: Option<String>,
    /// Issue it to the approver or governor with this name
    #[arg(long, value_name = "NAME", group = "holder")]
    pub(crate) approver: Option<String>,
    /// Issue it to the backend with this name
    #[arg(long, value_name = "NAME", group = "holder")]
    pub(crate) client: Option<String>,
    /// Sign only if the request has this code, which its owner reads out to you; give one for
    /// each file, in any order
    #[arg(long, value_name = "CODE", value_parser = parse_grouped::<16>)]
    pub(crate) code: Vec<[u8; 16]>,
    /// Do not ask for confirmation of the list of holders
    #[arg(long)]
    pub(crate) yes: bool,
    /// Renew this holder although the policy does not have it; repeatable
    #[arg(long, value_name = "NAME", conflicts_with = "holder")]
    pub(crate) include: Vec<String>,
    /// Do not renew this holder; repeatable
    #[arg(long, value_name = "NAME", conflicts_with = "holder")]
    pub(crate) exclude: Vec<String>,
    /// Add a coordinator's new key, and a new coordinator's address, to the cluster file
    #[arg(long, requires = "service")]
    pub(crate) pin: bool,
    /// Revoke the holder's earlier certificates now; it cannot connect until it installs this one
    #[arg(long, requires = "holder")]
    pub(crate) revoke_old: bool,
    /// Validity of the certificate, in days
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u16).range(1..=825))]
    pub(crate) days: u16,
    /// The public certificate file [default: the request's path, ending in .certificate]
    #[arg(long, value_name = "FILE", requires = "holder")]
    pub(crate) out: Option<PathBuf>,
}
