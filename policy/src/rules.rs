//! The third layer: the policy document, and the evaluation of one request against it.

pub mod decode;
pub mod deposit;
pub mod division;
pub mod document;
pub mod evaluate;
pub mod gate;
pub mod installed;
pub mod ledger;
pub mod limit_counter;
pub mod optional_families;
pub mod quota_holders;
pub(crate) mod reach;
pub mod reading;
pub mod reservations;
mod scope_key;
pub mod statement;
pub mod transfers;
mod vaults;
