//! Replaces the decoder in builds without the feature `ethereum`.

use crate::chains::types::{Address, Chain, Selector};

/// The refusal of every Ethereum transaction in this build.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this program was built without the feature `ethereum`")]
#[non_exhaustive]
pub struct EvmRefusal;

/// No function is built in without the decoder.
pub(crate) const fn built_in_function(_: Chain, _: &Address, _: Selector) -> Option<&'static str> {
    None
}

/// No contract is known without the decoder.
pub(crate) const fn is_withdrawal_request_contract(_: &Address) -> bool {
    false
}
