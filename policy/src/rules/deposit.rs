//! Deposit addresses: child keys that belong to one wallet and share its rules and limits.
//!
//! The policy gives a wallet a `ChildRange`. A request names the child that sends, and optionally
//! the child that receives, in its `WalletSelector`.

mod sender;
pub(crate) mod sweep;

#[cfg(not(quorate_node_only))]
pub(crate) use self::sender::resolve_selector;
pub use self::sender::{Sender, SenderError, resolve_sender};
