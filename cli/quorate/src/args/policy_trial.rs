//! The arguments of `quorate policy try` and `quorate policy test`.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use quorate_policy::{
    time::{Period, instant::parse_instant},
    trial::GateReply,
};

/// The operations that have no coins and no calldata.
const NOT_CALLS: [&str; 5] = ["allowance", "permit", "raw", "message", "typed_data"];

/// `quorate policy try`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("operation")))]
#[command(group(ArgGroup::new("calldata").conflicts_with_all(NOT_CALLS)))]
pub(crate) struct PolicyTryArgs {
    /// The policy, or a draft without keys
    #[arg(value_name = "FILE")]
    pub(crate) document: PathBuf,
    /// The person or machine that initiates the payment
    #[arg(long, value_name = "NAME")]
    pub(crate) initiator: String,
    /// The wallet that pays
    #[arg(long, value_name = "NAME")]
    pub(crate) wallet: String,
    /// The amount of a transfer, or the coins attached to a call, such as "2 ETH"
    #[arg(long, value_parser = super::amount::typed, required_unless_present = "operation")]
    #[arg(conflicts_with_all = NOT_CALLS)]
    pub(crate) amount: Option<String>,
    /// The address of the recipient or spender, or its label in the allow-list [default: an address
    /// that the policy does not name]
    #[arg(long, value_name = "ADDRESS")]
    #[arg(conflicts_with_all = ["contract", "raw", "message", "typed_data"])]
    pub(crate) to: Option<String>,
    /// Try an ERC-20 allowance, such as "500 USDC" or "unlimited USDC"
    #[arg(long, value_name = "AMOUNT", value_parser = super::amount::typed, group = "operation")]
    pub(crate) allowance: Option<String>,
    /// Try an ERC-2612 permit, such as "500 USDC" or "unlimited USDC"
    #[arg(long, value_name = "AMOUNT", value_parser = super::amount::typed, group = "operation")]
    pub(crate) permit: Option<String>,
    /// Try a call of this contract, with --function or --data
    #[arg(long, value_name = "ADDRESS", group = "operation", requires = "calldata")]
    pub(crate) contract: Option<String>,
    /// The called function, such as "pay(address to,uint256 amount)"
    #[arg(long, value_name = "SIGNATURE", group = "calldata", requires = "contract")]
    pub(crate) function: Option<String>,
    /// The function's next argument, in which @caller is the wallet's address; repeatable
    #[arg(long, value_name = "VALUE", requires = "function", conflicts_with = "data")]
    #[arg(allow_negative_numbers = true, conflicts_with_all = NOT_CALLS)]
    pub(crate) argument: Vec<String>,
    /// The encoded call
    #[arg(long, value_name = "HEX", group = "calldata", requires = "contract")]
    pub(crate) data: Option<String>,
    /// Try this unsigned transaction
    #[arg(long, value_name = "HEX", group = "operation")]
    pub(crate) raw: Option<String>,
    /// Try signing this text
    #[arg(long, value_name = "TEXT", group = "operation")]
    pub(crate) message: Option<String>,
    /// Try signing this EIP-712 typed data
    #[arg(long, value_name = "JSON", group = "operation")]
    pub(crate) typed_data: Option<String>,
    /// The public key of the sending address, if the transaction names it [default: a stand-in]
    #[arg(long, value_name = "HEX")]
    pub(crate) public_key: Option<String>,
    /// The risk gate's answer: go, ask, refuse or silent [default: go]
    #[arg(long, value_name = "ANSWER", value_parser = GateReply::parse)]
    pub(crate) gate: Option<GateReply>,
    /// Assume that this address list has the recipient; repeatable
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub(crate) listed_in: Vec<String>,
    /// Assume that this person approves; repeatable
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub(crate) approved_by: Vec<String>,
    /// The time from the submission to the approvals, such as 3h [default: 0s]
    #[arg(long, value_name = "DURATION", value_parser = Period::parse, requires = "approved_by")]
    pub(crate) approved_after: Option<Period>,
    /// The time of the submission, in RFC 3339 [default: now]
    #[arg(long, value_name = "TIME", value_parser = parse_instant)]
    pub(crate) at: Option<u64>,
}

/// `quorate policy test`.
#[derive(Debug, Args)]
pub(crate) struct PolicyTestArgs {
    /// The policy, or a draft without keys
    #[arg(value_name = "FILE")]
    pub(crate) document: PathBuf,
    /// The files of cases; each starts with nothing spent
    #[arg(value_name = "CASES", required = true)]
    pub(crate) cases: Vec<PathBuf>,
}
