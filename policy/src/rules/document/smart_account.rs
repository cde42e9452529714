//! `[[smart_account]]`: the ERC-4337 accounts whose calls are evaluated like a wallet's own.
//!
//! The readers take a TOML value (`v`) and the list of problems (`p`). They return `None` after
//! recording a problem, and read every key first, so that one pass reports all problems.

use super::Document;
use super::check::Placed;
use crate::base::problem::Problems;
use crate::base::toml_reader::Value;
use crate::chains::context::entries::{SmartAccount, SmartAccounts};
use crate::chains::parse_in_policy;
use crate::chains::types::{Address, Kind};

impl Document {
    pub(crate) const fn smart_accounts(&self) -> &SmartAccounts {
        &self.smart_accounts
    }
}

pub(super) fn read(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<SmartAccount> {
    let mut table = value.table(problems)?;
    let chain = table.required("chain", problems, |v, p| {
        let chain = v.parsed(p, parse_in_policy)?;
        if chain.implementation().info().kinds.contains(&Kind::TypedData) {
            Some(chain)
        } else {
            v.fault("smart accounts are supported only on EVM chains", p)
        }
    });

    let contract = |v: &Value<'_, '_>, p: &mut Problems<'_>| {
        let address = v.parsed(p, Address::read)?;
        if address.is_on(chain?) {
            Some(address)
        } else {
            v.fault("the address does not belong to this chain", p)
        }
    };
    let address = table.required("address", problems, contract);
    let entry_point = table.required("entry_point", problems, contract);
    table.finish(problems);

    let account = SmartAccount { chain: chain?, address: address?, entry_point: entry_point? };
    if account.address == account.entry_point {
        return value
            .fault("address equals entry_point; set it to the account's own address", problems);
    }
    Some(account)
}

/// Indexes the entries and reports duplicates.
pub(super) fn index(all: Vec<Placed<SmartAccount>>, problems: &mut Problems<'_>) -> SmartAccounts {
    let mut accounts = SmartAccounts::new();
    for Placed { value, offset, path } in all {
        if accounts.insert(value.key(), value).is_some() {
            let message = format!("smart account {} is already defined", value.name());
            problems.add(offset, &format!("{path}.address"), message);
        }
    }
    accounts
}
