//! Arguments of the subcommands that make one everyday change to the policy.

use std::path::PathBuf;

use clap::{Arg, ArgGroup, Args, Subcommand, ValueEnum, builder::ArgPredicate};
use quorate_policy::{
    chain::{Address, Asset, Chain},
    child_range::ChildRange,
    document::{change_bound::CHANGE_BOUNDS, units::written::WrittenAmount},
    id::{CredentialId, GroupId, PrincipalId, RuleId, WalletId},
    time::Period,
};
use quorate_policy_editors::acknowledgements;

use super::{
    NonceAccountCommand,
    allowance::AllowanceCommand,
    cancel_nonce::CancelNonceArgs,
    defence,
    people::{PersonCodeArgs, PersonKeygenArgs},
    rpc::RpcCommand,
    signer::SignerArgs,
};

/// The flags that all these subcommands share.
#[derive(Debug, Default, Args)]
pub(crate) struct ChangeArgs {
    /// Only edit this file, creating it if it is missing; sign and propose nothing
    #[arg(long, value_name = "FILE")]
    pub(crate) draft: Option<PathBuf>,
    /// Start from this policy instead of fetching the active one from the coordinator
    #[arg(long, value_name = "FILE")]
    pub(crate) previous: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) signer: SignerArgs,
}

/// `quorate policy upgrade`.
#[derive(Debug, Args)]
pub(crate) struct PolicyUpgradeArgs {
    /// Also enrol this approver's public key: a .pub file from `approver keygen` or ssh-keygen;
    /// repeatable
    #[arg(long, value_name = "NAME=FILE", value_parser = enrolment)]
    pub(crate) enrol: Vec<(PrincipalId, PathBuf)>,
    /// The highest change index that a Bitcoin wallet has used; required for each one without
    /// max_change_index
    #[arg(long = "highest-change-index", value_name = "WALLET=N", value_parser = change_index)]
    pub(crate) highest_change_indices: Vec<(WalletId, u32)>,
    /// The acknowledgements that every transfer needs
    #[arg(long, value_name = "QUORUM", value_enum, default_value = "strict")]
    pub(crate) acknowledgements: Acknowledgements,
    #[command(flatten)]
    pub(crate) change: ChangeArgs,
}

/// `quorate policy acknowledgements`.
#[derive(Debug, Args)]
pub(crate) struct PolicyAcknowledgementsArgs {
    /// The acknowledgements that every transfer needs
    #[arg(value_enum)]
    pub(crate) quorum: Acknowledgements,
    #[command(flatten)]
    pub(crate) change: ChangeArgs,
}

/// `quorate policy hours`.
#[derive(Debug, Args)]
pub(crate) struct PolicyHoursArgs {
    /// The allow rule; these hours replace any that it has
    #[arg(value_name = "RULE")]
    pub(crate) rule: RuleId,
    /// The weekdays, such as mon-fri or mon,wed [default: all]
    #[arg(long, value_name = "DAYS")]
    pub(crate) days: Option<String>,
    /// The local time at which signing starts [default: 00:00]
    #[arg(long, value_name = "HH:MM")]
    pub(crate) from: Option<String>,
    /// The local time at which signing stops [default: 24:00]
    #[arg(long, value_name = "HH:MM")]
    pub(crate) until: Option<String>,
    /// The days of the month, such as 25-31 or 1,15 [default: all]
    #[arg(long, value_name = "DAYS")]
    pub(crate) days_of_month: Option<String>,
    /// The time zone, such as Europe/Berlin or UTC
    #[arg(long, value_name = "NAME", required_unless_present = "remove")]
    pub(crate) zone: Option<String>,
    /// Remove the rule's hours
    #[arg(long, conflicts_with_all = ["days", "from", "until", "days_of_month", "zone"])]
    pub(crate) remove: bool,
    #[command(flatten)]
    pub(crate) change: ChangeArgs,
}

/// `quorate policy threshold`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("values").args(["above", "approvals"]).required(true).multiple(true)))]
pub(crate) struct PolicyThresholdArgs {
    /// A rule that requires approvals
    #[arg(value_name = "RULE")]
    pub(crate) rule: RuleId,
    /// Payments above this amount need the approvals, such as "5 SOL"
    #[arg(long, value_name = "AMOUNT", value_parser = super::amount::for_policy)]
    pub(crate) above: Option<WrittenAmount>,
    /// The number of approvals
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) approvals: Option<u32>,
    #[command(flatten)]
    pub(crate) change: ChangeArgs,
}

/// `quorate policy budget`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("bounds").args(["max", "each", "count"]).required(true).multiple(true)))]
pub(crate) struct PolicyBudgetArgs {
    /// The budget's id in the policy
    #[arg(value_name = "BUDGET")]
    pub(crate) budget: RuleId,
    /// The highest total in the budget's window, in its unit
    #[arg(long, value_name = "AMOUNT", value_parser = super::amount::for_policy)]
    pub(crate) max: Option<WrittenAmount>,
    /// The highest amount of one request
    #[arg(long, value_name = "AMOUNT", value_parser = super::amount::for_policy)]
    pub(crate) each: Option<WrittenAmount>,
    /// The highest number of payments in the budget's window
    #[arg(long, value_name = "N")]
    pub(crate) count: Option<u32>,
    #[command(flatten)]
    pub(crate) change: ChangeArgs,
}

/// `quorate policy price`.
#[derive(Debug, Args)]
pub(crate) struct PolicyPriceArgs {
    /// The asset's symbol, such as ETH
    #[arg(value_name = "SYMBOL")]
    pub(crate) symbol: String,
    /// The ceiling price of one whole token, such as "6,000 USD"
    #[arg(value_name = "AMOUNT", value_parser = super::amount::for_policy)]
    pub(crate) price: WrittenAmount,
    #[command(flatten)]
    pub(crate) change: ChangeArgs,
}

/// A value of `acknowledgements` in a policy's `[ledger]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Acknowledgements {
    /// Paying twice takes a threshold of nodes; with three nodes, transfers wait while one is away
    Strict,
    /// Three nodes pay while one is away; the relayer, the coordinator and one node can pay twice
    Majority,
}

impl From<Acknowledgements> for acknowledgements::Acknowledgements {
    fn from(value: Acknowledgements) -> Self {
        match value {
            Acknowledgements::Strict => Self::Strict,
            Acknowledgements::Majority => Self::Majority,
        }
    }
}

/// Parses a value of `--enrol`.
fn enrolment(text: &str) -> Result<(PrincipalId, PathBuf), String> {
    let (name, file) =
        text.split_once('=').ok_or("expected NAME=FILE, as in alice=alice.key.pub")?;
    let name = PrincipalId::parse(name).map_err(|error| error.to_string())?;
    Ok((name, file.into()))
}

/// Parses a value of `--highest-change-index`.
fn change_index(text: &str) -> Result<(WalletId, u32), String> {
    let (wallet, index) = text.split_once('=').ok_or("expected WALLET=N, as in btc-hot=250")?;
    let wallet = WalletId::parse(wallet).map_err(|error| error.to_string())?;
    let highest = *CHANGE_BOUNDS.end();
    match index.parse() {
        Ok(index) if index <= highest => Ok((wallet, index)),
        _ => Err(format!("expected an index from 0 to {highest}")),
    }
}

/// `quorate approver`.
#[derive(Debug, Subcommand)]
pub(crate) enum ApproverCommand {
    /// Generate a key on this machine and print its policy entry
    #[command(
        after_help = "Examples:\n  quorate approver keygen alice\n  quorate approver keygen alice --credential laptop --out laptop.key\n  quorate approver keygen payroll --machine"
    )]
    Keygen(PersonKeygenArgs),
    /// Print a key's check code, which lets the policy's signers confirm that the key is yours
    #[command(
        after_help = "Examples:\n  quorate approver code alice.key\n  quorate approver code id_ed25519.pub"
    )]
    Code(PersonCodeArgs),
    /// Propose a new approver, another credential for an approver, or a backend's key
    #[command(
        after_help = "Examples:\n  quorate approver add dave dave.key.pub --group treasury\n  quorate approver add bob id_ed25519.pub\n  quorate approver add payroll payroll.key.pub --machine\n  quorate approver add alice passkey.toml --draft next.toml"
    )]
    Add(ApproverAddArgs),
    /// Propose to remove an approver, one of their credentials, or a backend
    #[command(
        after_help = "Examples:\n  quorate approver remove carol\n  quorate approver remove bob --credential-name ssh"
    )]
    Remove(ApproverRemoveArgs),
    /// List the approvers and backends of the active policy
    #[command(after_help = "Examples:\n  quorate approver list")]
    List,
}

/// `quorate approver add`.
#[derive(Debug, Args)]
pub(crate) struct ApproverAddArgs {
    /// The holder's id in the policy
    #[arg(value_name = "NAME")]
    pub(crate) name: PrincipalId,
    /// The public key: a .pub file from `approver keygen` or ssh-keygen, or a file with the passkey
    /// entry that the console shows
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    /// A group that the new approver joins; repeatable. Omit it to add a credential to an existing
    /// approver
    #[arg(long = "group", value_name = "GROUP")]
    pub(crate) groups: Vec<GroupId>,
    /// A group that the policy does not have yet, with the new approver as its first member;
    /// repeatable
    #[arg(long = "new-group", value_name = "GROUP")]
    pub(crate) new_groups: Vec<GroupId>,
    /// The name of the new credential [default: the name in the file, or `ssh`]
    #[arg(long, value_name = "CREDENTIAL")]
    pub(crate) credential_name: Option<CredentialId>,
    /// The holder is a backend or another service
    #[arg(long, conflicts_with_all = ["groups", "new_groups", "credential_name"])]
    pub(crate) machine: bool,
    #[command(flatten)]
    pub(crate) change: ChangeArgs,
}

/// `quorate approver remove`.
#[derive(Debug, Args)]
pub(crate) struct ApproverRemoveArgs {
    /// The holder's id in the policy
    #[arg(value_name = "NAME")]
    pub(crate) name: PrincipalId,
    /// Remove only this credential
    #[arg(long, value_name = "CREDENTIAL")]
    pub(crate) credential_name: Option<CredentialId>,
    #[command(flatten)]
    pub(crate) change: ChangeArgs,
}

/// The limit and approvals of a new wallet or token.
#[derive(Debug, Args)]
pub(crate) struct SpendingArgs {
    /// The most that the wallet may spend in any 24 hours, such as "50 SOL"
    #[arg(long, value_name = "AMOUNT", value_parser = super::amount::for_policy)]
    pub(crate) daily_limit: WrittenAmount,
    /// Payments above this amount need approvals and wait for --delay
    #[arg(long, value_name = "AMOUNT", value_parser = super::amount::for_policy)]
    pub(crate) approve_above: WrittenAmount,
    /// The number of approvals for such a payment [default: as for the wallet's coin, or 2]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) approvals: Option<u32>,
    /// The group that approves [default: as for the wallet's coin, or the only group]
    #[arg(long, value_name = "GROUP")]
    pub(crate) group: Option<GroupId>,
    /// The time that such a payment waits after its last approval [default: as for the wallet's coin, or 30m]
    #[arg(long, value_name = "DURATION", value_parser = Period::parse)]
    pub(crate) delay: Option<Period>,
    /// Accept that existing rules will allow more, outside the new limit and approvals
    #[arg(long)]
    pub(crate) widen_existing_rules: bool,
}

/// `quorate wallet`.
#[derive(Debug, Subcommand)]
pub(crate) enum WalletCommand {
    /// Propose a wallet with a daily limit, approvals for large payments and an address list
    #[command(
        after_help = "Examples:\n  quorate wallet add hot --chain solana:mainnet --daily-limit \"50 SOL\" --approve-above \"5 SOL\"\n  quorate wallet add deposits --from-key eth-hot --path m/0 --children \"m/1/*\" --chain ethereum:1 --daily-limit \"20 ETH\" --approve-above \"1 ETH\" --list exchanges\n  quorate wallet add exchange --chain ethereum:1 --deposit-addresses --any-recipient --initiator backend --daily-limit \"20 ETH\" --approve-above \"1 ETH\"\n  quorate wallet add release --chain opaque:ed25519 --daily-count 10 --approvals 3"
    )]
    Add(Box<WalletAddArgs>),
    /// List the wallets of the active policy, with their main addresses
    #[command(after_help = "Examples:\n  quorate wallet list")]
    List,
    /// Write the file with which a backend verifies addresses, refunds and the books
    #[command(
        after_help = "Examples:\n  quorate wallet pins --out pins.json\n  quorate wallet pins --out pins.json --watcher watcher"
    )]
    Pins(super::pins::WalletPinsArgs),
    /// Let a wallet pay a token
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate wallet asset add USDC --wallet hot --daily-limit \"80,000 USDC\" --approve-above \"10,000 USDC\""
    )]
    Asset(AssetCommand),
    /// Change a wallet's spending limit
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate wallet limit set \"80 SOL\" --wallet hot"
    )]
    Limit(LimitCommand),
    /// Name a wallet's cold storage, so that moves to it do not use up limits
    #[command(subcommand, after_help = "Examples:\n  quorate wallet vault add cold --wallet hot")]
    Vault(VaultCommand),
    /// List and revoke the token allowances that EVM wallets have granted
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate wallet allowance list --endpoints relayer.toml"
    )]
    Allowance(AllowanceCommand),
    /// Use up a nonce that holds up an EVM wallet's transactions, if its relayer cannot
    #[command(
        after_help = "Examples:\n  quorate wallet cancel-nonce 17 --wallet eth-hot --endpoints relayer.toml\nIt needs the relayer's retry_approvals. Run the same command again once it has them."
    )]
    CancelNonce(CancelNonceArgs),
    /// Manage Solana durable nonce accounts, which let a payment wait for approval
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate wallet nonce-account show --wallet hot"
    )]
    NonceAccount(NonceAccountCommand),
    /// Let Foundry, Hardhat, viem, ethers and web3.py pay through an Ethereum JSON-RPC endpoint
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate wallet rpc serve --wallet eth-hot --upstream http://127.0.0.1:8546 --token-file rpc.token"
    )]
    Rpc(RpcCommand),
}

/// Lets `--daily-count` replace the two amounts, which are then zero: an opaque wallet has none.
fn amounts_unless_counted(arg: Arg) -> Arg {
    if !["daily_limit", "approve_above"].contains(&arg.get_id().as_str()) {
        return arg;
    }
    let optional = arg.required(false).required_unless_present("daily_count");
    optional.default_value_if("daily_count", ArgPredicate::IsPresent, "0")
}

/// `quorate wallet add`.
#[derive(Debug, Args)]
#[command(mut_args(amounts_unless_counted))]
pub(crate) struct WalletAddArgs {
    /// The wallet's id in the policy
    #[arg(value_name = "NAME")]
    pub(crate) name: WalletId,
    /// The chain, such as solana:mainnet, ethereum:1 or bitcoin:mainnet
    #[arg(long, value_name = "CHAIN", value_parser = Chain::parse)]
    pub(crate) chain: Chain,
    /// The symbol of the coin that pays for gas, on an EVM chain that is not well known
    #[arg(long, value_name = "SYMBOL")]
    pub(crate) coin: Option<String>,
    /// The wallet's key: its id, or its name, which needs an approver's or operator's
    /// certificate [default: NAME]
    #[arg(long, value_name = "KEY")]
    pub(crate) from_key: Option<String>,
    /// Use this child of the key, such as m/0/5
    #[arg(long, value_name = "PATH")]
    pub(crate) path: Option<String>,
    /// The children of the key that are the wallet's deposit addresses: "m/1/*", m/1/0-99999 or "m/44/60/*/0/0"
    #[arg(long, value_name = "RANGE", value_parser = ChildRange::parse)]
    pub(crate) children: Option<ChildRange>,
    /// Give the wallet deposit addresses: the children PATH/0/*
    #[arg(long, conflicts_with = "children")]
    pub(crate) deposit_addresses: bool,
    /// Bitcoin: the highest index of a change address, from 19 to 999999 [default: 19999]
    #[arg(long, value_name = "N", value_parser = change_bound)]
    pub(crate) max_change_index: Option<u32>,
    /// Let the initiators pay any address, within the limit and approvals, instead of an address
    /// list; needs --initiator
    #[arg(long, requires = "initiators", conflicts_with_all = ["list", "list_approvals", "list_delay"])]
    pub(crate) any_recipient: bool,
    /// A backend or person who may request payments; repeatable [default: the only backend]
    #[arg(long = "initiator", value_name = "ID")]
    pub(crate) initiators: Vec<PrincipalId>,
    /// The highest fee of one transaction; required on an EVM chain that is not well known
    /// [default: by the coin, such as 0.03 ETH, 0.001 SOL or 0.0005 BTC]
    #[arg(long, value_name = "AMOUNT", value_parser = super::amount::for_policy)]
    pub(crate) max_fee: Option<WrittenAmount>,
    #[command(flatten)]
    pub(crate) spending: SpendingArgs,
    /// For opaque:ed25519 and opaque:ecdsa, instead of the two amounts: the most messages in any
    /// 24 hours. Each needs --approvals and waits for --delay
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..), conflicts_with_all = [
        "daily_limit", "approve_above", "coin", "children", "deposit_addresses", "any_recipient",
        "max_change_index", "max_fee", "list", "list_approvals", "list_delay", "widen_existing_rules",
    ])]
    pub(crate) daily_count: Option<u32>,
    /// The address list of its recipients, created if it is missing [default: NAME-recipients]
    #[arg(long, value_name = "LIST")]
    pub(crate) list: Option<String>,
    /// For a new list: the number of approvers who must sign a new address [default: 2]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) list_approvals: Option<u32>,
    /// For a new list: the time until a new address can be paid [default: 24h]
    #[arg(long, value_name = "DURATION", value_parser = Period::parse)]
    pub(crate) list_delay: Option<Period>,
    #[command(flatten)]
    pub(crate) change: ChangeArgs,
}

/// Parses a value of `max_change_index`.
pub(super) fn change_bound(text: &str) -> Result<u32, String> {
    let (lowest, highest) = CHANGE_BOUNDS.into_inner();
    match text.parse() {
        Ok(index) if CHANGE_BOUNDS.contains(&index) => Ok(index),
        _ => Err(format!("expected a number from {lowest} to {highest}")),
    }
}

/// `quorate wallet asset`.
#[derive(Debug, Subcommand)]
pub(crate) enum AssetCommand {
    /// Propose that a wallet may pay a token, with its own daily limit and approvals
    #[command(
        after_help = "Examples:\n  quorate wallet asset add USDC --wallet hot --token EPjFWdd5AufqSSqeM2qN1xzybapC8G4wEGGkZwyTDt1v --decimals 6 --daily-limit \"80,000 USDC\" --approve-above \"10,000 USDC\""
    )]
    Add(AssetAddArgs),
}

/// `quorate wallet asset add`.
#[derive(Debug, Args)]
pub(crate) struct AssetAddArgs {
    /// The token's symbol, such as USDC
    #[arg(value_name = "NAME")]
    pub(crate) name: String,
    /// The wallet that pays it
    #[arg(long, value_name = "WALLET")]
    pub(crate) wallet: WalletId,
    /// The token's mint or contract; optional if the policy already names the token
    #[arg(long, value_name = "ADDRESS", value_parser = defence::address, requires = "decimals")]
    pub(crate) token: Option<Address>,
    /// The token's number of decimals
    #[arg(long, value_name = "N", requires = "token")]
    pub(crate) decimals: Option<u8>,
    #[command(flatten)]
    pub(crate) spending: SpendingArgs,
    /// Copy recipients, initiators and conditions from this rule [default: the wallet's only rule
    /// for payments of its coin]
    #[arg(long, value_name = "RULE")]
    pub(crate) like: Option<RuleId>,
    /// The label of an address entry in the policy that may receive the token; repeatable [default:
    /// all that may receive the coin]
    #[arg(long = "address-label", value_name = "LABEL")]
    pub(crate) recipients: Vec<String>,
    #[command(flatten)]
    pub(crate) change: ChangeArgs,
}

/// `quorate wallet limit`.
#[derive(Debug, Subcommand)]
pub(crate) enum LimitCommand {
    /// Propose a new value for a wallet's spending limit
    #[command(
        after_help = "Examples:\n  quorate wallet limit set \"80 SOL\" --wallet hot\n  quorate wallet limit set \"200,000 USDC\" --wallet hot --window 7d\n  quorate wallet limit set \"10 SOL\" --wallet hot --per-payment"
    )]
    Set(LimitSetArgs),
}

/// `quorate wallet vault`.
#[derive(Debug, Subcommand)]
pub(crate) enum VaultCommand {
    /// Propose a vault: limits count only the fee of a payment to it, and approvals still apply
    #[command(
        after_help = "Examples:\n  quorate wallet vault add cold --wallet hot\n  quorate wallet vault add 0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed --wallet hot"
    )]
    Add(VaultArgs),
    /// Propose that an address is no longer a vault
    #[command(after_help = "Examples:\n  quorate wallet vault remove cold --wallet hot")]
    Remove(VaultArgs),
}

/// `quorate wallet vault add` and `quorate wallet vault remove`.
#[derive(Debug, Args)]
pub(crate) struct VaultArgs {
    /// Another wallet of the policy, whose main address the nodes confirm, or an address of your
    /// own cold storage
    #[arg(value_name = "VAULT")]
    pub(crate) vault: String,
    /// The wallet that pays it
    #[arg(long, value_name = "WALLET")]
    pub(crate) wallet: WalletId,
    #[command(flatten)]
    pub(crate) change: ChangeArgs,
}

/// `quorate wallet limit set`.
#[derive(Debug, Args)]
pub(crate) struct LimitSetArgs {
    /// The new limit, such as "80 SOL"
    #[arg(value_name = "AMOUNT", value_parser = super::amount::for_policy)]
    pub(crate) amount: WrittenAmount,
    /// The wallet
    #[arg(long, value_name = "WALLET")]
    pub(crate) wallet: WalletId,
    /// For an amount in base units: native, spl:MINT or erc20:CONTRACT
    #[arg(long, value_name = "ASSET", value_parser = defence::asset)]
    pub(crate) asset: Option<Asset>,
    /// The length of the rolling window
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = Period::parse)]
    pub(crate) window: Period,
    /// Limit each transaction instead of a window
    #[arg(long, conflicts_with = "window")]
    pub(crate) per_payment: bool,
    /// Change only this rule, even if it also covers other wallets; repeatable
    #[arg(long = "rule", value_name = "RULE")]
    pub(crate) rules: Vec<RuleId>,
    #[command(flatten)]
    pub(crate) change: ChangeArgs,
}
