//! Chain access: RPC endpoints, agreement among them, and each family's driver and block reader.
//!
//! It reads chains, builds unsigned transactions and broadcasts signed ones. It holds no signing
//! key, stores nothing and imports no [program](crate::programs).

pub(crate) mod access;
mod agreement;
pub(crate) mod balances;
pub(crate) mod bitcoin;
pub(crate) mod capabilities;
pub(crate) mod changes;
pub(crate) mod configured;
pub(crate) mod directory;
pub(crate) mod driver;
pub(crate) mod evm;
pub(crate) mod families;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
pub(crate) mod holdings;
mod mentions;
pub(crate) mod movement;
mod obstacle;
pub(crate) mod rpc;
#[cfg(test)]
pub(crate) mod scripted_chain;
#[cfg(all(feature = "fuzzing", not(test)))]
#[expect(dead_code, reason = "the fuzz targets use a part of it")]
mod scripted_chain;
pub(crate) mod settings;
pub(crate) mod solana;
pub(crate) mod tokens;
pub(crate) mod tracker;
pub(crate) mod tron;
pub(crate) mod unreadable;
