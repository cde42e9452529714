//! The arguments of `quorate policy try` and `quorate policy test`.

use std::path::PathBuf;

use clap::Args;
use quorate_policy::time::{Period, instant::parse_instant};

/// `quorate policy try`.
#[derive(Debug, Args)]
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
    /// The amount with its unit, such as "2 ETH"
    #[arg(long, value_parser = super::amount::typed)]
    pub(crate) amount: String,
    /// The recipient's address, or its label in the allow-list [default: an address that the policy
    /// does not name]
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) to: Option<String>,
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
