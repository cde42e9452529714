//! The third layer: the policy document, and the evaluation of one request against it.

pub mod bookings;
pub(crate) mod decode;
pub(crate) mod deposit;
pub mod division;
pub(crate) mod document;
pub mod evaluate;
pub mod gate;
pub(crate) mod installed;
pub mod keepers;
pub mod ledger;
pub mod meter;
pub(crate) mod optional_families;
pub(crate) mod reach;
pub(crate) mod reading;
mod scope_key;
pub mod statement;
pub(crate) mod transfers;
