//! Without the feature `bitcoin` every Bitcoin transaction is refused.

use crate::chain::Network;
use crate::transaction::{AssembleError, Remarks, Scheme, Transaction, WalletKeys};

/// Why a transaction is not signed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this program was built without the feature `bitcoin`")]
#[non_exhaustive]
pub struct Refusal;

/// There is no value of this type.
pub(crate) struct Plan {
    pub(crate) transaction: Transaction,
    pub(crate) remarks: Remarks,
    never: core::convert::Infallible,
}

impl Plan {
    pub(crate) fn assemble(&self, _: &[Vec<u8>]) -> Result<Vec<u8>, AssembleError> {
        match self.never {}
    }
}

pub(crate) fn plan(
    _: &[u8],
    _: Network,
    _: Scheme,
    _: &dyn WalletKeys,
    _: &[u32],
) -> Result<Plan, Refusal> {
    Err(Refusal)
}
