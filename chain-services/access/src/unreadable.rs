//! Transactions that a block reader cannot read.
//!
//! Anybody can put a transaction into a block, so none may stop a reader. The reader lists it here,
//! reports no deposit from data that it could not read, and reads the rest of the block.
//!
//! Only a transaction that is present can be unreadable. A missing answer or an error is a fault of
//! the endpoint, which may pass, so the block fails and is read again.

use std::collections::BTreeSet;

use quorate_policy::chain::Address;
use serde::de::DeserializeOwned;
use serde_json::{Value, value::RawValue};

use crate::{
    movement::Block,
    rpc::{Endpoint, RpcError},
};

/// The most transactions of a block that can all be unreadable without a fault of the endpoint.
const MAX_WHOLLY_UNREADABLE: usize = 32;

/// A transaction whose movements may be missing from its block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreadableTransaction {
    /// Its index in the block, from zero. One that the block does not list follows the last.
    pub position: usize,
    /// Its hash or signature, if that is well-formed.
    pub id: Option<String>,
    /// The watched addresses that occur anywhere in its JSON.
    pub addresses: BTreeSet<Address>,
}

/// Returns the value at a JSON pointer, whatever the other fields hold.
pub(super) fn field<T: DeserializeOwned>(json: &RawValue, pointer: &str) -> Option<T> {
    let whole: Value = serde_json::from_str(json.get()).ok()?;
    T::deserialize(whole.pointer(pointer)?).ok()
}

/// Refuses a block that has `null` in place of a transaction.
pub(super) fn check_present(
    transactions: &[Box<RawValue>],
    height: u64,
    endpoint: &Endpoint,
) -> Result<(), RpcError> {
    if transactions.iter().any(|json| json.get() == "null") {
        return Err(endpoint.invalid(format_args!("block {height} lacks a transaction")));
    }
    Ok(())
}

/// Returns the runs of letters and digits in JSON of any shape.
pub(super) fn words(json: &RawValue) -> impl Iterator<Item = &str> {
    json.get().split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty())
}

/// Refuses a block of many transactions of which none can be read. A stall loses no deposit, and
/// ends when the endpoint is replaced.
pub(super) fn unless_wholly_unreadable(
    block: Block,
    transactions: usize,
    endpoint: &Endpoint,
) -> Result<Block, RpcError> {
    if transactions > MAX_WHOLLY_UNREADABLE && block.unreadable.len() >= transactions {
        let height = block.height;
        return Err(endpoint.invalid(format_args!(
            "no transaction of block {height} is readable; use another endpoint"
        )));
    }
    Ok(block)
}
