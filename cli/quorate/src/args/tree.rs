//! The top of the command tree.

use std::ffi::OsString;

use clap::{CommandFactory as _, Parser, Subcommand};
use quorate_node_cli::{
    args::{CheckConfigArgs, StoreCommand, with_global_heading},
    help::{self, NO_WRAPPING},
    process::SignalHandling,
};

use super::{
    BackupCommand, CertCommand, ClusterCommand, Common, DecideArgs, FreezeArgs, HelpArgs,
    KeyCommand, NodeCommand, PolicyCommand, RequestCommand, ServiceCommand, SuspendArgs,
    UnfreezeArgs,
    address::AddressCommand,
    audit::AuditCommand,
    change::{ApproverCommand, WalletCommand},
    defence::TightenCommand,
    headings,
    incident::IncidentCommand,
    install::InstallArgs,
    login::LoginArgs,
    offline::{SignOrSend, WithState},
    opaque::ApproveArgs,
    proposal::ProposalCommand,
    receipt::ReceiptCommand,
    relayer::{RelayerCommand, WatcherCommand},
    setup::SetupCommand,
    signer,
};

/// Builds the command tree of `quorate`. The flags that a profile can supply are optional.
#[must_use]
pub fn command() -> clap::Command {
    let command = with_global_heading(strict_command());
    let command = headings::add(command, usize::MAX).term_width(NO_WRAPPING);
    signer::with_optional_signer(command)
}

/// Like [`command`], with help that fits `width` columns.
#[must_use]
pub fn fitted_command(width: usize) -> clap::Command {
    help::fit(headings::add(command(), width), width)
}

/// Like [`command`], for a command line that the profile has completed. Its help has no headings.
pub(crate) fn strict_command() -> clap::Command {
    // `node init` cannot be hidden at its definition, which `quorate-node` shares.
    CommandLine::command()
        .mut_subcommand("node", |node| node.mut_subcommand("init", |init| init.hide(true)))
}

/// Threshold-signing (MPC) custody for Bitcoin, Ethereum, Solana and Tron
#[derive(Debug, Parser)]
#[command(
    name = "quorate",
    version,
    disable_help_subcommand = true,
    after_help = "Examples:\n  quorate demo\n  quorate demo --console\n  quorate status\n  quorate help transfer\n  quorate help exit-codes"
)]
pub(crate) struct CommandLine {
    #[command(flatten)]
    pub(crate) common: Common,
    /// The profile from `quorate login` that supplies the cluster and the signer: a name, a file,
    /// or `none` [default: `default`, if it exists]
    #[arg(long, global = true, value_name = "NAME|FILE", env = "QUORATE_PROFILE")]
    pub(crate) profile: Option<OsString>,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a local cluster and demonstrate what it signs and refuses
    #[command(
        after_help = "Examples:\n  quorate demo\n  quorate demo --verbose\n  quorate demo --json > demo.json\n  quorate demo --lifecycle\n  quorate demo --keep-running --dir /tmp/quorate"
    )]
    Demo(quorate_demo::args::DemoArgs),
    /// Found or join a cluster; every party makes its own keys, and only public files travel
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate setup ca --dir authority\n  quorate setup host --cluster-id c-5f0c81d2e4 --node north --governor alice\n  quorate setup found *.requests --threshold 2 --genesis-min 2 --recovery-key recovery.pub --dir authority\n  quorate setup accept cluster.founding"
    )]
    Setup(SetupCommand),
    /// Create, inspect and benchmark a cluster, and rehearse its recovery
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate cluster init --dir ./custody --nodes 3 --threshold 2"
    )]
    Cluster(ClusterCommand),
    /// Show the status of the coordinator and its nodes; short for `quorate cluster status`
    #[command(after_help = "Examples:\n  quorate status")]
    Status,
    /// Install the directories of nodes, coordinators, relayers or observers as systemd services
    #[command(
        after_help = "Examples:\n  quorate install node-1 --backup-folder /var/backups/quorate --dry-run\n  sudo quorate install main north --backup-folder /var/backups/quorate --start\n  sudo quorate install coordinator --name testnet"
    )]
    Install(InstallArgs),
    /// Run and administer signer nodes
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate node run --config node-1/node.toml\n  quorate node status\nThe separate quorate-node binary offers run, init, seal, share and clock without any coordinator code. The systemd unit uses it."
    )]
    Node(NodeCommand),
    /// Run the coordinator, or copy its store
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate coordinator run --config coordinator/coordinator.toml"
    )]
    Coordinator(ServiceCommand),
    /// Run the relayer of transfers, an observer or a sweeper; set up these or a watcher
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate relayer check --config relayer.toml\n  quorate relayer run --config relayer.toml"
    )]
    Relayer(RelayerCommand),
    /// Set up and run the watcher, which reports deposits and outflows that the cluster did not sign
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate watcher check --config watcher.toml\n  quorate watcher run --config watcher.toml"
    )]
    Watcher(WatcherCommand),
    /// Run the anomaly rules as a risk gate, or try them on past payments
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate risk replay\n  quorate risk serve --gate-key gate.key"
    )]
    Risk(super::risk::RiskCommand),
    /// Issue, inspect, rotate and revoke TLS certificates
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate cert status\n  quorate cert rotate all"
    )]
    Cert(CertCommand),
    /// Create, inspect, reshare and export threshold keys
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate key create hot\n  quorate key list\n  quorate key address hot --path m/0/5"
    )]
    Key(KeyCommand),
    /// Create, verify and restore backups of key shares
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate backup create --config node-1/node.toml --recipient 8a1f… --out backups\n  quorate backup verify backups"
    )]
    Backup(BackupCommand),
    /// Check a service's configuration, a cluster file or a policy, and report all problems
    #[command(
        after_help = "Examples:\n  quorate check-config node-1/node.toml\n  sudo quorate check-config /etc/quorate/node-1/node.toml --user quorate-node"
    )]
    CheckConfig(CheckConfigArgs),
    /// Save your cluster, identity and key path in a profile, so that other subcommands need no
    /// flags for them
    #[command(
        after_help = "Examples:\n  quorate login --signing-key alice.key\n  quorate login --signing-key ~/.ssh/id_ed25519 --cluster testnet/cluster.toml --profile testnet\n  quorate login --initiator-key client/initiator.key"
    )]
    Login(LoginArgs),
    /// Delete the profile; its keys stay valid
    #[command(after_help = "Examples:\n  quorate logout\n  quorate logout --profile testnet")]
    Logout,
    /// Show the profile: its cluster and signer
    #[command(after_help = "Examples:\n  quorate whoami\n  quorate whoami --profile testnet")]
    Whoami,
    /// Approve a payment or a payout file, after decoding and showing it on this machine
    #[command(
        after_help = "Examples:\n  quorate approve 5f0c… --person alice --credential key --signing-key people/alice.key\n  quorate approve payouts.csv --initiator backend --wallet eth-hot\n  quorate approve 5f0c… --person bob --credential ssh --ssh-body body.txt\n  ssh-keygen -Y sign -n quorate -f ~/.ssh/id_ed25519 body.txt\n  quorate approve 5f0c… --person bob --credential ssh --ssh-body body.txt --ssh-signature body.txt.sig"
    )]
    Approve(WithState<SignOrSend<ApproveArgs>>),
    /// Reject a payment; one eligible approver is enough
    #[command(
        after_help = "Examples:\n  quorate reject 5f0c… --person alice --credential key --signing-key people/alice.key"
    )]
    Reject(WithState<SignOrSend<DecideArgs>>),
    /// Edit, sign and activate the policy: approvers, quorums, spending limits and block lists
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate policy lint policy.toml\n  quorate policy activate policy.toml --statement alice.statement"
    )]
    Policy(PolicyCommand),
    /// List, generate, add or remove the keys of approvers and backends
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate approver add dave dave.key.pub --group treasury\n  quorate approver remove carol"
    )]
    Approver(Box<ApproverCommand>),
    /// Add and list wallets, and manage their tokens, spending limits, allowances and JSON-RPC endpoint
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate wallet add hot --chain solana:mainnet --daily-limit \"50 SOL\" --approve-above \"5 SOL\""
    )]
    Wallet(Box<WalletCommand>),
    /// Add, import, list and remove recipients in the address book (allow-list)
    #[command(subcommand, after_help = "Examples:\n  quorate address list")]
    Address(AddressCommand),
    /// Review and sign proposed key operations and changes to the policy and the address book
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate proposal list\n  quorate proposal sign"
    )]
    Proposal(ProposalCommand),
    /// Send an amount to an address, or pay a payout file; the relayer does the rest
    #[command(
        after_help = "Examples:\n  quorate transfer --wallet eth-hot --amount \"25 USDC\" --to 0x5aAe… --idempotency-key wd-777\n  quorate transfer list --state open\n  quorate transfer import payouts.csv --wallet eth-hot --dry-run\nWithout a subcommand it is `quorate transfer send`."
    )]
    Transfer(Box<super::transfer::TransferArgs>),
    /// Submit and follow payments and other signing requests
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate request status 5f0c… --wait 60\n  quorate request list"
    )]
    Request(RequestCommand),
    /// Stop all signing; one approver is enough
    #[command(
        after_help = "Examples:\n  quorate freeze --person alice --credential key --signing-key people/alice.key\n  quorate freeze --person alice --credential key --signing-key people/alice.key --out alice.freeze\n  quorate freeze --statement alice.freeze\n  quorate node order --config node-1/node.toml --statement alice.freeze\nIf the coordinator is down, deliver the file to each node with `node order`. A key stops signing once the number of unfrozen nodes is below its threshold."
    )]
    Freeze(SignOrSend<FreezeArgs>),
    /// Resume signing; requires the quorum that the policy defines
    #[command(
        after_help = "Examples:\n  quorate unfreeze --person alice --credential key --signing-key people/alice.key --out alice.unfreeze\n  quorate unfreeze --person bob --credential key --signing-key people/bob.key --freeze alice.freeze --out bob.unfreeze\n  quorate unfreeze --statement alice.unfreeze --statement bob.unfreeze"
    )]
    Unfreeze(WithState<UnfreezeArgs>),
    /// Suspend a lost or stolen credential and void its pending approvals
    #[command(
        after_help = "Examples:\n  quorate suspend bob laptop --person alice --credential key --signing-key people/alice.key\n  quorate suspend bob laptop --person alice --credential key --signing-key people/alice.key --out bob.suspend\n  quorate suspend bob --all --person alice --credential key --signing-key people/alice.key\n  quorate suspend --statement bob.suspend\nOne approver who may freeze is enough.\nA pending loosening or unfreeze that the credential signed still takes effect. The command lists these, shows how to veto them, and exits with 11.\nThe suspension lasts until a policy names the record under `reinstate`. Remove the key from the policy or replace it."
    )]
    Suspend(SignOrSend<SuspendArgs>),
    /// Add a limit, delay or deny rule immediately; removing it needs the loosening quorum
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate tighten delay 2h --person svc:siem --signing-key siem.key\n  quorate tighten list"
    )]
    Tighten(TightenCommand),
    /// Verify the watcher's books, and make statements per wallet, asset and period
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate books status\n  quorate books statement --wallet deposits --asset USDC --month 2026-12 --out december.csv"
    )]
    Books(super::books::BooksCommand),
    /// Read, verify and forward audit logs; check evidence, reserves and compliance
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate audit tail --config node-1/node.toml\n  quorate audit verify --log node-1/audit --against node-2/audit"
    )]
    Audit(AuditCommand),
    /// Get and verify signing receipts, which prove how a signature was authorised
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate receipt get 41d9… --out payout-7.json\n  quorate receipt verify payout-7.json"
    )]
    Receipt(ReceiptCommand),
    /// Open an incident, collect signed evidence and build a timeline
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate incident start case-7 --by alice --reason unknown-payment\n  quorate incident timeline case-7/bundle-1"
    )]
    Incident(IncidentCommand),
    /// Print help for a subcommand or a topic (exit-codes, json)
    #[command(
        after_help = "Examples:\n  quorate help exit-codes\n  quorate help json\n  quorate help policy sign"
    )]
    Help(HelpArgs),
}

impl Command {
    pub(crate) const fn starts_nodes_or_coordinators(&self) -> bool {
        match self {
            Self::Cluster(ClusterCommand::Bench(args)) => args.is_local(),
            Self::Cluster(ClusterCommand::Run(_) | ClusterCommand::Drill(_))
            | Self::Coordinator(ServiceCommand::Run(_))
            | Self::Demo(_)
            | Self::Install(_)
            | Self::Node(NodeCommand::Run(_)) => true,
            _ => false,
        }
    }

    pub(crate) fn signal_handling(&self) -> SignalHandling {
        match self {
            Self::Cluster(ClusterCommand::Run(_))
            | Self::Coordinator(_)
            | Self::Relayer(
                RelayerCommand::Run(_) | RelayerCommand::Observe(_) | RelayerCommand::Sweep(_),
            )
            | Self::Watcher(WatcherCommand::Run(_))
            | Self::Risk(super::risk::RiskCommand::Serve(_))
            | Self::Node(NodeCommand::Run(_)) => SignalHandling::BySubcommand,
            Self::Transfer(args) if args.is_service() => SignalHandling::BySubcommand,
            Self::Wallet(command) if matches!(**command, WalletCommand::Rpc(_)) => {
                SignalHandling::BySubcommand
            }
            Self::Setup(SetupCommand::Completion(_) | SetupCommand::Manual(_)) => {
                SignalHandling::Cancel
            }
            Self::Cert(_)
            | Self::Cluster(
                ClusterCommand::Init(_) | ClusterCommand::Bench(_) | ClusterCommand::Drill(_),
            )
            | Self::Demo(_)
            | Self::Install(_)
            | Self::Relayer(RelayerCommand::Init(_))
            | Self::Watcher(WatcherCommand::Init(_))
            | Self::Setup(_)
            | Self::Node(NodeCommand::Enroll(_) | NodeCommand::Store(StoreCommand::Init(_))) => {
                SignalHandling::CancelAtAwait
            }
            _ => SignalHandling::Cancel,
        }
    }
}
