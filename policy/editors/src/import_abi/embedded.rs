//! Drafts the entry of `transfers` with which nodes decode a function's embedded calls.

use quorate_policy::{
    calls::{
        embedded::CallArguments,
        signature::{Leaf, Signature},
    },
    chain::family_of_address,
};

use super::Target;
use crate::render::{NewTable, string};

/// An entry of `transfers` with `data`.
#[derive(Debug)]
pub(super) struct CallEntry {
    pub(super) table: NewTable,
    /// The paths of the target and the calldata.
    pub(super) paths: [String; 2],
}

/// Returns the entry for a function that exists to make calls, and `None` for any other function.
/// Fails if the layout is unknown, because a guess could take a delegate call for a plain one.
pub(super) fn entry(signature: &Signature, target: &Target) -> Result<Option<CallEntry>, String> {
    let CallArguments { calldata, operations, is_executor, .. } = CallArguments::of(signature);
    let leaves = signature.leaves();
    // Proxies take only a target and calldata, and may run even empty calldata as a delegate call.
    let is_proxy = leaves.iter().map(|leaf| &leaf.kind).eq(["address", "bytes"]);
    // Even with empty calldata, a call of a target can pay it or run its code.
    let has_target =
        leaves.iter().any(|leaf| leaf.kind == "address" && is_named(leaf, &["target", "targets"]));
    let data = match calldata.first() {
        Some(data) if is_executor || is_proxy || has_target => data,
        _ => return Ok(None),
    };

    let mut hooks =
        target.contracts.iter().filter_map(|contract| family_of_address(contract).contracts());
    if hooks.any(|hook| !hook.decodes_embedded_calls()) {
        return Err(format!("{data} may hold a call, which nodes do not decode on this chain"));
    }
    let unknown = format!(
        "{data} may hold a call or a delegate call in an unknown layout; write its rule by hand, with data in transfers"
    );

    let position = leaves.iter().position(|leaf| leaf.path == *data).unwrap_or_default();
    let (before, rest) = leaves.split_at_checked(position).unwrap_or_default();
    let operation = rest.get(1).filter(|leaf| leaf.kind == "uint8").map(|leaf| &leaf.path);
    let function = signature.name().to_ascii_lowercase();
    // An enum elsewhere may select a delegate call, whatever its name.
    let is_mode =
        |leaf: &Leaf| leaf.kind == "uint8" || is_named(leaf, &["delegate", "kind", "mode", "type"]);
    let has_other_mode =
        !operations.iter().eq(operation) || (operation.is_none() && leaves.iter().any(is_mode));
    if !is_executor || calldata.len() > 1 || has_other_mode || function.contains("delegate") {
        return Err(unknown);
    }

    let is_value = |leaf: &Leaf| {
        let name = leaf.path.rsplit('.').next().unwrap_or_default().to_ascii_lowercase();
        leaf.kind == "uint256"
            && (operation.is_some() || ["amount", "value"].iter().any(|word| name.contains(word)))
    };
    // A delegate call has no value, so a target without one is not taken for a plain call.
    let (to, amount) = match before {
        [.., to, value] if to.kind == "address" && is_value(value) => {
            (to.path.as_str(), value.path.as_str())
        }
        _ if function == "multicall" && leaves.iter().all(|leaf| leaf.kind != "address") => {
            ("@contract", "0")
        }
        _ => return Err(unknown),
    };

    let table = NewTable::of("to", to)
        .with_string("asset", "native")
        .with_string("amount", amount)
        .with_string("data", data)
        .with_optional("operation", operation.map(string));
    Ok(Some(CallEntry { table, paths: [to.to_owned(), data.clone()] }))
}

/// Returns whether an argument's name has one of these endings, in any case.
fn is_named(leaf: &Leaf, endings: &[&str]) -> bool {
    let name = leaf.path.trim_end_matches('_').to_ascii_lowercase();
    endings.iter().any(|ending| name.ends_with(ending))
}
