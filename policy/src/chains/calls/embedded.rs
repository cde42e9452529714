//! Recognises calls that carry another call, such as those of a Safe's modules.
//!
//! An *embedded call* is calldata in an argument, which the called contract passes on. It can move
//! any amount, and as a delegate call it can take over an account. So it is decoded if the
//! function's definition says where it is, and denied otherwise.
//!
//! The ABI has no type for calldata. It is recognised by the names and types in a signature.

use super::definition::FunctionDefinition;
use super::signature::{Leaf, Signature};
use crate::chains::types::Selector;

/// Functions that make a call or a delegate call with the funds of an account.
const ACCOUNT_FUNCTIONS: [(u32, &str); 9] = [
    // A Safe's `ModuleManager`
    (0x4687_21a7, "execTransactionFromModule"),
    (0x5229_073f, "execTransactionFromModuleReturnData"),
    // Zodiac Roles 1, Roles 2 and Delay
    (0x6928_e74b, "execTransactionWithRole"),
    (0xb0c1_9912, "execTransactionWithRoleReturnData"),
    (0xc6fe_8747, "execTransactionWithRole"),
    (0x2b99_e506, "execTransactionWithRoleReturnData"),
    (0xee07_2baf, "executeNextTx"),
    // ERC-6551 and ERC-7579
    (0x5194_5447, "execute"),
    (0xd691_c964, "executeFromExecutor"),
];
/// Parts of the name of a function whose purpose is to make calls.
const EXECUTORS: [&str; 7] =
    ["aggregate", "delegatecall", "exec", "forward", "invoke", "multicall", "multisend"];
/// Parts of the name of an argument that can select a delegate call.
const OPERATIONS: [&str; 5] = ["calltype", "delegatecall", "howtocall", "isdelegate", "operation"];
/// Names of calldata. `arg` is an argument that has no name in its ABI.
const CALLDATA: [&str; 8] =
    ["arg", "call", "data", "func", "input", "payload", "transaction", "txdata"];
/// Endings of the name of bytes that are never calldata.
const PLAIN_BYTES: [&str; 6] = ["memo", "opaque", "path", "proof", "sig", "signature"];

/// The arguments of a function that may describe embedded calls.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CallArguments {
    /// The paths of the bytes that may be calldata.
    pub calldata: Vec<String>,
    /// The paths of the arguments that may select a delegate call.
    pub operations: Vec<String>,
    /// Whether the function exists to make calls, so that even empty calldata has an effect.
    pub is_executor: bool,
}

impl CallArguments {
    /// Finds the arguments in a signature.
    #[must_use]
    pub fn of(signature: &Signature) -> Self {
        let leaves = signature.leaves();
        let mut operations = Vec::new();
        if leaves.iter().any(may_be_calldata) {
            for (index, leaf) in leaves.iter().enumerate() {
                if is_operation(leaf, leaves.get(..index).unwrap_or_default()) {
                    operations.push(leaf.path.clone());
                }
            }
        }

        let function = signature.name().to_ascii_lowercase();
        let is_executor =
            !operations.is_empty() || EXECUTORS.iter().any(|word| function.contains(word));
        let has_target =
            leaves.iter().any(|leaf| leaf.kind == "address" && stem(leaf).ends_with("target"));
        let is_calldata = |leaf: &Leaf| {
            let name = stem(leaf);
            let is_named = name.contains("calldata") || CALLDATA.contains(&name.as_str());
            may_be_calldata(leaf) && (is_named || is_executor || has_target)
        };
        let calldata = leaves.into_iter().filter(is_calldata).map(|leaf| leaf.path).collect();
        Self { calldata, operations, is_executor }
    }

    /// Finds the arguments that a definition does not decode.
    pub(crate) fn undecoded(definition: FunctionDefinition<'_>) -> Self {
        let mut found = Self::of(definition.signature);
        for template in definition.transfers {
            found.calldata.retain(|path| template.data.as_ref() != Some(path));
            found.operations.retain(|path| template.operation.as_ref() != Some(path));
        }
        found
    }
}

/// Returns whether an argument is a byte string whose name does not rule out calldata.
#[must_use]
pub fn may_be_calldata(leaf: &Leaf) -> bool {
    let name = stem(leaf);
    leaf.kind == "bytes" && !PLAIN_BYTES.iter().any(|ending| name.ends_with(ending))
}

/// Recognises an operation by its name, or by its place after a target, a value and calldata.
fn is_operation(leaf: &Leaf, earlier: &[Leaf]) -> bool {
    let name = stem(leaf);
    let is_named = name == "op" || OPERATIONS.iter().any(|word| name.contains(word));
    let kinds = earlier.iter().rev().take(3).map(|leaf| leaf.kind.as_str());
    (is_named && (leaf.kind == "bool" || leaf.kind.starts_with("uint")))
        || (leaf.kind == "uint8" && kinds.eq(["bytes", "uint256", "address"]))
}

/// Returns the letters of an argument's own name, in lower case and in the singular.
fn stem(leaf: &Leaf) -> String {
    let name = leaf.path.rsplit('.').next().unwrap_or_default();
    let letters = name.replace(|c: char| !c.is_ascii_alphabetic(), "").to_ascii_lowercase();
    letters.trim_end_matches('s').to_owned()
}

/// Returns the name of a well-known function that makes calls with the funds of an account.
pub(crate) fn account_function(Selector(selector): Selector) -> Option<&'static str> {
    let selector = u32::from_be_bytes(selector);
    ACCOUNT_FUNCTIONS.iter().find(|(known, _)| *known == selector).map(|(_, name)| *name)
}
