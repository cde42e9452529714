//! Arguments of `quorate policy import-abi`.

use std::path::PathBuf;

use clap::Args;
use quorate_policy::{
    chain::{Address, Chain},
    id::{PrincipalId, WalletId},
};

/// `quorate policy import-abi`.
#[derive(Debug, Args)]
pub(crate) struct ImportAbiArgs {
    /// ABI JSON (an array, a Hardhat or Foundry artifact, or an Etherscan response), or an ERC-7730
    /// descriptor
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    /// The wallet that makes the calls
    #[arg(long, value_name = "WALLET")]
    pub(crate) wallet: WalletId,
    /// The contract [default: the descriptor's deployments on the wallet's chain]
    #[arg(long, value_name = "ADDRESS", value_parser = super::defence::address)]
    pub(crate) contract: Option<Address>,
    /// A function to allow, by name or by selector; repeatable [default: all that change state]
    #[arg(long = "function", value_name = "FUNCTION")]
    pub(crate) functions: Vec<String>,
    /// The token of amounts for which the file names none, such as a vault's asset
    #[arg(long, value_name = "ADDRESS", value_parser = super::defence::address)]
    pub(crate) token: Option<Address>,
    /// The address list that recipients must be on [default: the policy's allow-list]
    #[arg(long, value_name = "LIST")]
    pub(crate) list: Option<String>,
    /// A backend or person who may request the calls; repeatable [default: any]
    #[arg(long = "initiator", value_name = "ID")]
    pub(crate) initiators: Vec<PrincipalId>,
    /// The wallet's chain, which selects among a descriptor's deployments; --draft takes it from
    /// the policy
    #[arg(long, value_name = "CHAIN", value_parser = Chain::parse, conflicts_with = "draft")]
    pub(crate) chain: Option<Chain>,
    /// Add the rules to this file instead of printing them, creating it if it is missing; needs
    /// --function
    #[arg(long, value_name = "FILE", requires = "functions")]
    pub(crate) draft: Option<PathBuf>,
    /// Start the draft from this policy instead of fetching the active one from the coordinator
    #[arg(long, value_name = "FILE", requires = "draft")]
    pub(crate) previous: Option<PathBuf>,
    /// Accept that existing rules will allow more once the wallet has the kinds that the calls need
    #[arg(long, requires = "draft")]
    pub(crate) widen_existing_rules: bool,
}
