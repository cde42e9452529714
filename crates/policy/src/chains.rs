//! The supported chain families, one folder each.

pub mod bitcoin;
pub mod evm;
#[cfg(feature = "bitcoin")]
pub(crate) mod secp256k1;
pub mod solana;
pub(crate) mod types;
