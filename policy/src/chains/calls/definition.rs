//! The functions that a policy defines: a signature, and the transfers that a call makes.
//!
//! For a contract that no decoder knows, a rule can state which arguments are the recipient, the
//! token and the amount. Limits and address lists then apply to its calls. A *path* names an
//! argument or a member of a tuple, such as `payments.to`.

use core::fmt;

use super::signature::Signature;
use crate::base::amount::Amount;
use crate::chains::types::{Address, Asset};

/// A function as a rule defines it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FunctionDefinition<'d> {
    pub(crate) signature: &'d Signature,
    pub(crate) transfers: &'d [TransferTemplate],
}

/// The sources of a transfer's recipient, asset and amount. Where they are arrays, there is one
/// transfer for each element.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TransferTemplate {
    pub(crate) to: RecipientSource,
    pub(crate) asset: AssetSource,
    pub(crate) amount: AmountSource,
    /// The path of the argument that selects the recipient's network, for a bridge.
    pub(crate) network: Option<String>,
    /// Whether limits ignore a transfer to the caller itself.
    pub(crate) exempt_self: bool,
    /// The path of calldata. With it, the entry is a call of the recipient, which is decoded in
    /// turn.
    pub(crate) data: Option<String>,
    /// The path of the argument that is not zero if that call is a delegate call.
    pub(crate) operation: Option<String>,
}

/// The source of a recipient.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RecipientSource {
    /// The path of an `address` or `bytes32` argument.
    Argument(String),
    Caller,
    Constant(Address),
    Contract,
}

/// The source of an asset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AssetSource {
    /// The path of an argument that holds the token's address.
    Argument(String),
    Constant(Asset),
    /// The called contract is the token.
    Contract,
}

/// The source of an amount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AmountSource {
    /// The path of an unsigned integer argument.
    Argument(String),
    Constant(Amount),
    /// The coins that are attached to the call.
    Value,
}

/// Writes the template as in a policy.
impl fmt::Display for TransferTemplate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.to {
            RecipientSource::Argument(path) => write!(f, "{{ to = \"{path}\""),
            RecipientSource::Caller => f.write_str("{ to = \"@caller\""),
            RecipientSource::Constant(address) => write!(f, "{{ to = \"{address}\""),
            RecipientSource::Contract => f.write_str("{ to = \"@contract\""),
        }?;
        match &self.asset {
            AssetSource::Argument(path) => write!(f, ", token = \"{path}\""),
            AssetSource::Constant(asset) => write!(f, ", asset = \"{asset}\""),
            AssetSource::Contract => f.write_str(", token = \"@contract\""),
        }?;
        match &self.amount {
            AmountSource::Argument(path) => write!(f, ", amount = \"{path}\""),
            AmountSource::Constant(amount) => write!(f, ", amount = \"{amount}\""),
            AmountSource::Value => f.write_str(", amount = \"@value\""),
        }?;
        let optional =
            [("network", &self.network), ("data", &self.data), ("operation", &self.operation)];
        for (key, path) in optional {
            if let Some(path) = path {
                write!(f, ", {key} = \"{path}\"")?;
            }
        }
        f.write_str(if self.exempt_self { ", exempt_self = true }" } else { " }" })
    }
}
