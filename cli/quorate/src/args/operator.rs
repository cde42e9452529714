//! Arguments of the subcommands for operators.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate_demo::args::{BenchArgs, DrillCommand};
use quorate_node_cli::args::{RunArgs, parse_policy_hash};
use quorate_policy::{document::PolicyHash, id::WalletId};

use super::{
    ClusterInitArgs, KeyExportArgs, KeyExportConsentArgs, KeyExportFetchArgs, KeyExportOpenArgs,
    KeyRefreshArgs, KeyReshareArgs, KeyRetireArgs,
    defence::BlocklistCommand,
    import_abi::ImportAbiArgs,
    lint::{PolicyExplainArgs, PolicyLintArgs},
    offline::{STATE_HELP, SaveStateArgs, WithState},
    people::PolicyEditArgs,
    policy_trial::{PolicyTestArgs, PolicyTryArgs},
    trial::ClusterRunArgs,
};

/// The most addresses that one command derives.
const MAX_ADDRESSES: i64 = 100_000;

/// `quorate cluster`.
#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Create a trial cluster on one machine, with every party's secrets in one directory; found a
    /// real cluster with `quorate setup`
    #[command(
        after_help = "Examples:\n  quorate cluster init --dir ./custody --nodes 3 --threshold 2\n  quorate cluster init --dir ./custody --nodes 5 --threshold 3 --listen coord.example.com:7443 --person ann --person ben --person cid"
    )]
    Init(Box<ClusterInitArgs>),
    /// Show the status of the coordinator and its nodes
    #[command(after_help = "Examples:\n  quorate cluster status --cluster custody/cluster.toml")]
    Status {
        /// Monitoring plugin output: one line, and exit code 0 (ok), 1 (warning), 2 (critical) or 3
        /// (unknown)
        #[arg(long)]
        nagios: bool,
    },
    /// Run all services of a trial directory on this machine, until Ctrl-C
    #[command(after_help = "Examples:\n  quorate cluster run --dir custody")]
    Run(ClusterRunArgs),
    /// Show which host can be upgraded to this build now, and the order for the rest
    #[command(
        after_help = "Examples:\n  quorate cluster upgrade-check\n  until quorate cluster upgrade-check; do sleep 10; done"
    )]
    UpgradeCheck,
    /// Save the policy, wallets, keys, freezes and selected requests to a file, for signing offline
    /// with --state and --out
    #[command(
        after_help = "Examples:\n  quorate cluster save-state --out cluster.state\n  quorate cluster save-state --request 5f0c… --out review.state"
    )]
    SaveState(SaveStateArgs),
    /// Benchmark a cluster
    #[command(
        after_help = "Examples:\n  quorate cluster bench --local --requests 500 --concurrency 8\n  quorate cluster bench --local --scheme ecdsa\n  quorate cluster bench --http --requests 500\n  quorate cluster bench --cluster cluster.toml --wallet hot --initiator backend --initiator-key client/initiator.key --to 9xQe… --requests 100"
    )]
    Bench(BenchArgs),
    /// Rehearse disaster recovery on a test cluster and report timings
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate cluster drill run node-loss\n  quorate cluster drill run total-loss"
    )]
    Drill(DrillCommand),
}

/// `quorate coordinator`.
#[derive(Debug, Subcommand)]
pub(crate) enum ServiceCommand {
    /// Run the service until SIGINT or SIGTERM
    #[command(
        after_help = "Examples:\n  quorate coordinator run --config coordinator/coordinator.toml"
    )]
    Run(RunArgs),
    /// Copy the coordinator's store to a new file; the coordinator may keep running
    #[command(
        after_help = "Examples:\n  quorate coordinator copy --config coordinator/coordinator.toml --out coordinator-2026-12-24.db"
    )]
    Copy(CoordinatorCopyArgs),
}

/// `quorate coordinator copy`.
#[derive(Debug, Args)]
pub(crate) struct CoordinatorCopyArgs {
    /// The coordinator's configuration
    #[arg(long, value_name = "FILE")]
    pub(crate) config: PathBuf,
    /// Output file; must not exist
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
}

/// `quorate key`.
#[derive(Debug, Subcommand)]
pub(crate) enum KeyCommand {
    /// Generate a key by distributed key generation
    #[command(
        after_help = "Examples:\n  quorate key create sol-hot --scheme ed25519\n  quorate key create eth-hot --scheme ecdsa\n  quorate key create taproot-hot --scheme bip340"
    )]
    Create(KeyCreateArgs),
    /// Import an existing key. Anyone who kept a copy of it can still sign alone
    #[command(
        after_help = "Examples:\n  quorate key import eth-old --scheme ecdsa --mnemonic-file words.txt --path \"m/44'/60'/0'/0/0\"\n  quorate key import btc-old --scheme bip340 --mnemonic-file words.txt --path \"m/86'/0'/0'\" --expect-address bc1p…\n  quorate key import tron-old --scheme ecdsa --mnemonic-file words.txt --path \"m/44'/195'/0'/0/0\" --expect-address T…\n  quorate key import sol-old --scheme ed25519 --seed-file id.json --dry-run\n  quorate key import sol-old --scheme ed25519 --mnemonic-file words.txt --path \"m/44'/501'/0'/0'\"\n  quorate key import btc-old --scheme ecdsa --secret-file account.xprv --dry-run\n  quorate key import eth-old --scheme ecdsa --secret-file keystore.json --passphrase-file passphrase.txt\nThe file may be - for standard input."
    )]
    Import(KeyImportArgs),
    /// List the keys, with the age of their shares and their next refresh
    #[command(after_help = "Examples:\n  quorate key list\n  quorate key list --json")]
    List,
    /// Show a key's addresses, Bitcoin watch-only descriptors, share age and next refresh
    #[command(
        after_help = "Examples:\n  quorate key show hot\n  quorate key show hot --path m/0/5"
    )]
    Show(KeyShowArgs),
    /// Replace the shares and pair setups of keys on the same nodes
    ///
    /// A refresh makes stolen shares and pair setups useless once the old shares and their backups
    /// are erased. It does not replace a node's identity key or data key: if a node's store may
    /// have been read, use `quorate node replace`.
    #[command(
        after_help = "Examples:\n  quorate key refresh hot --dry-run\n  quorate key refresh hot eth-hot --person alice --credential key --signing-key people/alice.key"
    )]
    Refresh(WithState<KeyRefreshArgs>),
    /// Move keys to other nodes or change their threshold; public keys and addresses stay the same
    #[command(
        after_help = "Examples:\n  quorate key reshare hot --nodes 2,3,4,5,6 --threshold 3 --dry-run\n  quorate key reshare hot --nodes 2,3,4,5,6 --threshold 3 --person alice --credential key --signing-key people/alice.key"
    )]
    Reshare(WithState<KeyReshareArgs>),
    /// Retire a key permanently; it never signs again
    ///
    /// No wallet may have used the key during the last delay of a loosening. To stop signing now,
    /// freeze.
    #[command(
        after_help = "Examples:\n  quorate key retire hot --reason moved --dry-run\n  quorate key retire hot --reason moved --person alice --credential key --signing-key people/alice.key"
    )]
    Retire(WithState<KeyRetireArgs>),
    /// Export a key, if the policy and two operators of each node allow it. The whole key then
    /// exists in one place; this cannot be undone
    #[command(
        after_help = "Examples:\n  quorate key export hot --recipient 8a1f… --reason exit --dry-run\n  quorate key export hot --recipient 8a1f… --reason exit --person alice --credential key --signing-key people/alice.key\nThen two operators of each node run `quorate key export-consent` on its host."
    )]
    Export(WithState<KeyExportArgs>),
    /// Consent to an export as an operator of one node; run this on the node's host
    #[command(
        after_help = "Examples:\n  quorate key export-consent 41d9… --config node-1/node.toml --operator-key op-1.key"
    )]
    ExportConsent(KeyExportConsentArgs),
    /// Save the nodes' encrypted shares of an export to a file, for the machine with the recovery
    /// key
    #[command(after_help = "Examples:\n  quorate key export-fetch 41d9… --out hot.export")]
    ExportFetch(KeyExportFetchArgs),
    /// Reconstruct an exported key from that file, offline
    #[command(
        after_help = "Examples:\n  quorate key export-open hot.export --recovery-key recovery.key --out hot.secret"
    )]
    ExportOpen(KeyExportOpenArgs),
    /// Derive a child key's address locally from public data; Bitcoin watch-only descriptors go to
    /// standard error
    #[command(
        after_help = "Examples:\n  quorate key address eth-hot --path m/0/5\n  quorate key address eth-hot --path m/0/5 --chain bitcoin:testnet\n  quorate key address taproot-hot --path m/0 --count 20\n  quorate key address --wallet deposits --count 100 --csv"
    )]
    Address(KeyAddressArgs),
}

/// `quorate key create`.
#[derive(Debug, Args)]
pub(crate) struct KeyCreateArgs {
    /// The key's name, unique in the cluster
    pub(crate) name: String,
    /// The signature scheme: ed25519 (Solana), ecdsa (Ethereum, Bitcoin) or bip340 (Bitcoin
    /// Taproot)
    #[arg(long, default_value = "ed25519", value_parser = ["ed25519", "ecdsa", "bip340"])]
    pub(crate) scheme: String,
    /// Number of nodes needed to sign [default: the cluster's threshold]
    #[arg(long, value_parser = clap::value_parser!(u32).range(2..=32))]
    pub(crate) threshold: Option<u32>,
    /// The nodes that hold shares, such as 1,2,3 [default: all nodes in the cluster file]
    #[arg(long, value_name = "NODES", value_delimiter = ',')]
    pub(crate) nodes: Vec<u32>,
}

/// `quorate key import`.
#[derive(Debug, Args)]
pub(crate) struct KeyImportArgs {
    /// The name, scheme and committee of the key
    #[command(flatten)]
    pub(crate) key: KeyCreateArgs,
    /// A file with an extended private key (xprv), descriptors that hold one, an Ethereum keystore,
    /// a Bitcoin WIF key, the secret scalar as 64 hexadecimal digits (secp256k1 big-endian, Ed25519
    /// little-endian), or a --seed-file format that includes the public key; - for standard input
    #[arg(
        long,
        value_name = "FILE",
        conflicts_with_all = ["mnemonic_file", "seed_file"],
        required_unless_present_any = ["mnemonic_file", "seed_file"]
    )]
    pub(crate) secret_file: Option<PathBuf>,
    /// A file with the secret of an Ed25519 wallet: the Solana CLI's id.json, a base58 secret key,
    /// or a 32-byte seed in hexadecimal or base58; - for standard input
    #[arg(long, value_name = "FILE", conflicts_with = "mnemonic_file")]
    pub(crate) seed_file: Option<PathBuf>,
    /// A file with a BIP 39 mnemonic, 12 to 24 English words; - for standard input
    #[arg(long, value_name = "FILE", requires = "path")]
    pub(crate) mnemonic_file: Option<PathBuf>,
    /// The derivation path from the mnemonic or the extended private key, such as m/44'/60'/0'/0/0
    #[arg(long, value_name = "PATH", conflicts_with = "seed_file")]
    pub(crate) path: Option<String>,
    /// A file with the passphrase of the keystore, or the BIP 39 passphrase of the mnemonic
    #[arg(long, value_name = "FILE", conflicts_with = "seed_file")]
    pub(crate) passphrase_file: Option<PathBuf>,
    /// Keep the child keys from an import by Quorate 0.2.0 or earlier, for a key without a chain
    /// code. Anybody who knows the public key can derive their addresses
    #[arg(long)]
    pub(crate) zero_chain_code: bool,
    /// Import only if the key, or one of its first child keys, has this address
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) expect_address: Option<String>,
    /// Show the public key, which every node's operator must allow first, but import nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// `quorate key show`.
#[derive(Debug, Args)]
pub(crate) struct KeyShowArgs {
    /// The key's name, or its id in hex or a prefix of the id
    pub(crate) key: String,
    /// Show the addresses and descriptors of this child key
    #[arg(long, value_name = "PATH", default_value = "m")]
    pub(crate) path: String,
    /// Also write the public key package to this new file, for `quorate backup verify`
    #[arg(long, value_name = "FILE")]
    pub(crate) package: Option<PathBuf>,
}

/// `quorate key address`.
#[derive(Debug, Args)]
pub(crate) struct KeyAddressArgs {
    /// The key's name, or its id in hex or a prefix of the id
    #[arg(required_unless_present = "wallet")]
    pub(crate) key: Option<String>,
    /// The child key's path, such as m/0/5; hardened steps are not possible without the secret key
    #[arg(long, value_name = "PATH", default_value = "m")]
    pub(crate) path: String,
    /// The chain, such as ethereum:1, bitcoin:regtest or solana:devnet [default: the chain of the
    /// key's opaque wallet, or else every mainnet that supports this key]
    #[arg(long, value_name = "CHAIN")]
    pub(crate) chain: Option<String>,
    /// Derive this many children of the path instead, from index 0
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=MAX_ADDRESSES))]
    pub(crate) count: Option<u32>,
    /// Print the main address of this wallet, and list its deposit addresses if it has any; --count
    /// says how many (default: 20)
    #[arg(long, value_name = "WALLET", conflicts_with_all = ["key", "path", "chain"])]
    pub(crate) wallet: Option<WalletId>,
    /// With --wallet: the first index [default: the start of the range]
    #[arg(long, value_name = "INDEX", requires = "wallet", conflicts_with = "key")]
    pub(crate) first: Option<u32>,
    /// With --wallet: print CSV with the columns index, address and path
    #[arg(long, requires = "wallet", conflicts_with = "key")]
    pub(crate) csv: bool,
    #[arg(long, value_name = "FILE", help = STATE_HELP)]
    pub(crate) state: Option<PathBuf>,
    /// With --state: the hash of the policy in force, from your own notes
    #[arg(long, value_name = "HASH", value_parser = parse_policy_hash, requires = "state")]
    pub(crate) policy: Option<PolicyHash>,
}

/// `quorate policy`.
#[derive(Debug, Subcommand)]
pub(crate) enum PolicyCommand {
    /// Open the next policy version in $VISUAL or $EDITOR, then show what it changes and who must
    /// sign
    #[command(
        after_help = "Examples:\n  quorate policy edit\n  quorate policy edit next.toml --no-editor\n  quorate policy edit --previous policy.toml"
    )]
    Edit(PolicyEditArgs),
    /// Propose the next version with the newest schema, and explain what changes
    #[command(
        after_help = "Examples:\n  quorate policy upgrade\n  quorate policy upgrade --enrol bob=bob.key.pub --highest-change-index btc-hot=250\n  quorate policy upgrade --previous policy.toml --draft next.toml"
    )]
    Upgrade(Box<super::change::PolicyUpgradeArgs>),
    /// Choose how many nodes must acknowledge each transfer before it is paid
    #[command(
        after_help = "Examples:\n  quorate policy acknowledgements strict\n  quorate policy acknowledgements majority --draft policy.toml"
    )]
    Acknowledgements(Box<super::change::PolicyAcknowledgementsArgs>),
    /// Propose the amount above which a rule requires approvals, or their number
    #[command(
        after_help = "Examples:\n  quorate policy threshold hot-large --above \"10 SOL\" --approvals 2"
    )]
    Threshold(Box<super::change::PolicyThresholdArgs>),
    /// Propose new bounds for a budget
    #[command(after_help = "Examples:\n  quorate policy budget traders --max \"2 ETH\"")]
    Budget(Box<super::change::PolicyBudgetArgs>),
    /// Propose the ceiling price at which budgets count an asset
    #[command(after_help = "Examples:\n  quorate policy price ETH \"6,000 USD\"")]
    Price(Box<super::change::PolicyPriceArgs>),
    /// Set or remove the days and times at which a rule's payments are signed
    #[command(
        after_help = "Examples:\n  quorate policy hours salaries --days mon-fri --from 09:00 --until 17:00 --zone Europe/Berlin\n  quorate policy hours salaries --days-of-month 25-31 --zone UTC --draft next.toml\n  quorate policy hours salaries --remove"
    )]
    Hours(Box<super::change::PolicyHoursArgs>),
    /// Draft rules for a contract's functions from its ABI or its ERC-7730 descriptor
    #[command(
        after_help = "Examples:\n  quorate policy import-abi Disperse.json --wallet hot --contract 0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed\n  quorate policy import-abi calldata-pool.json --wallet hot --function supply --draft next.toml"
    )]
    ImportAbi(Box<ImportAbiArgs>),
    /// Check a policy document and print its hash
    #[command(after_help = "Examples:\n  quorate policy lint policy.toml")]
    Lint(PolicyLintArgs),
    /// Say who may pay what under a policy, and who approves beyond that
    #[command(after_help = "Examples:\n  quorate policy explain policy.toml")]
    Explain(PolicyExplainArgs),
    /// Show the verdict on one payment, call or message, without keys or a cluster
    ///
    /// Nothing has been spent yet. Exits with 0 if the payment would be signed, 4 if it would be
    /// denied, and 5 if it would wait.
    #[command(
        after_help = "Examples:\n  quorate policy try policy.toml --initiator ann --wallet hot --amount \"2 ETH\"\n  quorate policy try policy.toml --initiator ann --wallet hot --amount \"2 ETH\" --listed-in suppliers --approved-by bob\n  quorate policy try policy.toml --initiator ann --wallet hot --allowance \"500 USDC\" --gate ask"
    )]
    Try(Box<PolicyTryArgs>),
    /// Check a policy against files of payments with their expected verdicts, without keys or a
    /// cluster
    ///
    /// Exits with 0 if every case passes, 11 if one fails, and 3 if a file is invalid.
    #[command(after_help = "Examples:\n  quorate policy test policy.toml policy.cases.toml")]
    Test(PolicyTestArgs),
    /// Evaluate a signed intent against a policy document and its restrictions, locally and with an
    /// empty ledger
    #[command(
        after_help = "Examples:\n  quorate policy eval policy.toml --intent payout-7.intent --state cluster.state\n  quorate policy eval policy.toml --intent payout-7.intent --public-key 4f2a… --restriction sanctions.toml"
    )]
    Eval(PolicyEvalArgs),
    /// Show what a policy document changes, then confirm and sign it
    #[command(
        after_help = "Examples:\n  quorate policy sign policy.toml --person alice --credential key --signing-key people/alice.key --out alice.statement"
    )]
    Sign(PolicySignArgs),
    /// Activate a sufficiently signed policy document on the coordinator and every node
    #[command(
        after_help = "Examples:\n  quorate policy activate policy.toml --statement alice.statement --statement bob.statement\n  quorate policy activate policy.toml --statement alice.statement --dry-run"
    )]
    Activate(PolicyActivateArgs),
    /// Export all governance records and the nodes' attestations to a file; keep it with the
    /// backups
    #[command(after_help = "Examples:\n  quorate policy export --out kept.records")]
    Export(PolicyExportArgs),
    /// Import exported governance records into a coordinator and nodes that lost them
    #[command(after_help = "Examples:\n  quorate policy import kept.records")]
    Import(PolicyImportArgs),
    /// Show the active policy
    #[command(after_help = "Examples:\n  quorate policy show\n  quorate policy show --json")]
    Show,
    /// Manage block lists (deny-lists) of addresses, such as sanctions lists
    #[command(subcommand, after_help = "Examples:\n  quorate policy blocklist list")]
    Blocklist(BlocklistCommand),
}

/// `quorate policy export`.
#[derive(Debug, Args)]
pub(crate) struct PolicyExportArgs {
    /// Output file; must not exist
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
}

/// `quorate policy import`.
#[derive(Debug, Args)]
pub(crate) struct PolicyImportArgs {
    /// A file from `policy export`
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
}

/// `quorate policy eval`.
#[derive(Debug, Args)]
pub(crate) struct PolicyEvalArgs {
    /// The policy document
    #[arg(value_name = "FILE")]
    pub(crate) document: PathBuf,
    /// A signed intent, from `request submit --save`
    #[arg(long, value_name = "FILE")]
    pub(crate) intent: PathBuf,
    /// The public key at the wallet's path, in hex: 32 bytes, or 33 for secp256k1
    #[arg(long, value_name = "HEX")]
    pub(crate) public_key: Option<String>,
    /// The signature scheme [default: ed25519 for 32 bytes, ecdsa for 33]
    #[arg(long, value_parser = ["ed25519", "ecdsa", "bip340"])]
    pub(crate) scheme: Option<String>,
    /// A signed approval, from `approve --out`; repeatable
    #[arg(long = "statement", value_name = "FILE")]
    pub(crate) approvals: Vec<PathBuf>,
    /// The evaluation time, in RFC 3339 [default: now]
    #[arg(long, value_name = "TIME")]
    pub(crate) at: Option<String>,
    /// The time at which the nodes first saw the intent, in RFC 3339 [default: not seen yet]
    #[arg(long, value_name = "TIME")]
    pub(crate) first_seen: Option<String>,
    /// The public key package of the wallet's key, from `quorate key show --package`; unlike
    /// --public-key, it covers deposit addresses and Bitcoin change
    #[arg(long, value_name = "FILE", conflicts_with_all = ["public_key", "scheme"])]
    pub(crate) package: Option<PathBuf>,
    /// Take the key and the active restrictions from this file of `quorate cluster save-state`
    /// [default: from the coordinator, unless --public-key or --package is given]
    #[arg(long, value_name = "FILE")]
    pub(crate) state: Option<PathBuf>,
    /// Also apply this restriction, as from `quorate tighten deny --out` or `quorate policy
    /// blocklist import --out`; repeatable
    #[arg(long = "restriction", value_name = "FILE")]
    pub(crate) restrictions: Vec<PathBuf>,
}

/// `quorate policy sign`.
#[derive(Debug, Args)]
pub(crate) struct PolicySignArgs {
    /// The policy document
    #[arg(value_name = "FILE")]
    pub(crate) document: PathBuf,
    /// The signer and their credential
    #[command(flatten)]
    pub(crate) person: super::PersonArgs,
    /// Output file for the signed statement
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
    /// The previous version to compare with [default: fetched from the coordinator]
    #[arg(long, value_name = "FILE")]
    pub(crate) previous: Option<PathBuf>,
    /// Show the changes without asking for confirmation; implied if there is no terminal
    #[arg(long)]
    pub(crate) yes: bool,
    #[arg(long, value_name = "FILE", help = STATE_HELP)]
    pub(crate) state: Option<PathBuf>,
}

/// `quorate policy activate`.
#[derive(Debug, Args)]
pub(crate) struct PolicyActivateArgs {
    /// The policy document
    #[arg(value_name = "FILE")]
    pub(crate) document: PathBuf,
    /// A signed statement, from `policy sign`; repeatable
    #[arg(long = "statement", value_name = "FILE")]
    pub(crate) statements: Vec<PathBuf>,
    /// Ask the coordinator what activating the document would do, without activating it
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// `quorate audit evidence`.
#[derive(Debug, Subcommand)]
pub(crate) enum EvidenceCommand {
    /// Verify an evidence file against the cluster's roster
    #[command(
        after_help = "Examples:\n  quorate audit evidence verify evidence.bin --cluster cluster.toml"
    )]
    Verify(EvidenceVerifyArgs),
}

/// `quorate audit evidence verify`.
#[derive(Debug, Args)]
pub(crate) struct EvidenceVerifyArgs {
    /// The evidence, as raw bytes or in hex
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
}

/// `quorate setup completion`.
#[derive(Debug, Args)]
pub(crate) struct CompletionArgs {
    /// The shell
    pub(crate) shell: clap_complete::Shell,
}
