//! Deposit addresses: child keys that belong to one wallet and share its rules and limits.
//!
//! The policy gives a wallet a [`ChildRange`]. A request names the child that sends, and optionally
//! the child that receives, in its [`WalletSelector`].

mod selector;
mod sender;
pub(crate) mod sweep;

pub use self::selector::{SelectorError, WalletSelector, wallet_id};
pub(crate) use self::sender::resolve_selector;
pub use self::sender::{Sender, SenderError, resolve_sender};
pub use crate::document::children::{ChildRange, ChildRangeError, children_of};
