//! Items that other crates of this workspace need. They are not part of the public API and may
//! change in any release.

pub use crate::amount::units::Units;
pub use crate::amount::written::{UnitError, WrittenAmount};
pub use crate::chains::context::{DecodeContext, SummaryVersion};
#[cfg(feature = "extension-chains")]
pub use crate::chains::extension::{ExtensionAddress, ExtensionChain, ExtensionId};
pub use crate::chains::family::{ChainFamily, Decoded, FamilyInfo, WalletRef};
pub use crate::chains::hooks::{Bound, ContractCalls, LateBinding, MessageFormat, TokenAccounts};
pub use crate::chains::optional::OptionalFamilies;
pub use crate::chains::refusal::DecodeError;
pub use crate::chains::types::Coin;
pub use crate::chains::{
    families, family_of_address, implementation, token_accounts, token_address,
};
pub use crate::text::label::{LabelError, MAX_LABEL_CHARS, check_label, label_skeleton};
pub use crate::time::instant::{InstantError, parse_instant};
pub use crate::transaction::request::{decode_payload, decode_request};

/// Address lists, their additions and removals, and the replication of those records.
pub mod address_book {
    pub use crate::records::addresses::*;
}
