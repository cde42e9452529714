//! Writes the rule for one function.

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::{
    calls::{
        embedded::may_be_calldata,
        signature::{Leaf, Signature},
    },
    chain::{Asset, Kind, all_kinds, kind_class, token_at},
};

use super::{
    AbiImport, Target, embedded,
    function::{Function, Unit},
    roles::{self, Roles},
};
use crate::{
    listed,
    render::{NewTable, array, string, strings},
};

/// The length of a rule's id before a suffix makes it unique.
const MAX_STEM: usize = 52;

const EMBEDDED_CALL_REVIEW: &str = "transfers describes an embedded call, which nodes decode and the wallet's other rules and kinds must allow; check the layout against the contract's source";

/// A rule as TOML, with the points that a person must check.
#[derive(Debug)]
pub struct DraftRule {
    /// The rule's id.
    pub id: String,
    /// The function that it allows.
    pub signature: Signature,
    /// Its `key = value` lines.
    pub(super) pairs: Vec<String>,
    /// The points to check, in printable ASCII.
    pub review: Vec<String>,
    /// The kinds of transfer that the wallet needs for it.
    pub(super) kinds: Vec<Kind>,
}

impl DraftRule {
    /// Drafts a rule whose id is not in `ids`, and adds the id. The error says why no rule would be
    /// safe.
    pub(super) fn new(
        function: &Function,
        target: &Target,
        choices: &AbiImport,
        ids: &mut BTreeSet<String>,
    ) -> Result<Self, String> {
        let signature = function.signature.clone();
        let call = embedded::entry(&signature, target)?;
        let mut review = Vec::new();
        let mut roles = None;
        if call.is_some() {
            review.push(EMBEDDED_CALL_REVIEW.to_owned());
        } else {
            match roles::guess(function, choices.token) {
                Ok(guessed) => {
                    review.push(format!(
                        "transfers is guessed from names ({}); check it against the contract's source",
                        guessed.grounds
                    ));
                    roles = Some(guessed);
                }
                Err(why) => review.push(format!(
                    "no transfers, because {why}; limits count only the coin sent with the call, so add transfers if it moves tokens"
                )),
            }
        }
        let roles = roles.as_ref();

        // Bytes that nodes do not decode could hold a call, whatever their name.
        let decoded = call.as_ref().map_or(&[][..], |call| call.paths.as_slice());
        let mut constraints = function.constraints.clone();
        for leaf in signature.leaves().into_iter().filter(may_be_calldata) {
            let path = leaf.path;
            if !decoded.contains(&path) && !constraints.contains_key(&path) {
                review.push(format!(
                    "{path} must be empty, because it could hold a call that no limit counts; change that in match.fields only if it cannot"
                ));
                constraints.insert(path, vec!["0x".to_owned()]);
            }
        }

        let is_checked = |path: &String| decoded.contains(path) || constraints.contains_key(path);
        review.extend(unchecked_arguments(&signature, roles, is_checked));
        if function.is_payable && roles.is_some_and(|roles| roles.unit != Unit::Native) {
            review.push("coins sent with the call count as a contract_call to the contract, which must then be an allowed recipient".to_owned());
        }
        review.extend(function.omissions.iter().cloned());

        let id = unique_id(&format!("{}-{}", choices.wallet, signature.name()), ids);
        let mut pairs = vec![
            format!("id = {}", string(&id)),
            format!("effect = {}", string("allow")),
            format!("match = {}", match_table(&signature, target, choices, roles, &constraints)),
        ];
        if let Some(entry) = call.map(|call| call.table).or_else(|| roles.map(transfer)) {
            pairs.push(format!("transfers = {}", array([entry])));
        }
        Ok(Self { id, signature, pairs, review, kinds: kinds(roles, target) })
    }

    /// Returns the lines below `[[rule]]`: the reviews as comments, then the keys.
    pub(super) fn lines(&self) -> Vec<String> {
        let comments = self.review.iter().map(|text| format!("# REVIEW: {text}"));
        comments.chain(self.pairs.iter().cloned()).collect()
    }
}

/// Renders the rule's `match`. `constraints` has the allowed values of arguments, by their paths.
fn match_table(
    signature: &Signature,
    target: &Target,
    choices: &AbiImport,
    roles: Option<&Roles>,
    constraints: &BTreeMap<String, Vec<String>>,
) -> NewTable {
    let contracts = match target.contracts.first() {
        Some(only) if target.contracts.len() == 1 => string(only),
        _ => strings(&target.contracts),
    };
    let mut table = NewTable::of("wallet", &choices.wallet)
        .with("contract", contracts)
        .with_string("function", signature);

    if roles.is_some_and(|roles| roles.recipient.is_some()) {
        table = match &choices.list {
            Some(list) => table.with("to", NewTable::of("list", list)),
            None => table.with_string("to", "allowlist"),
        };
    }
    if !constraints.is_empty() {
        let mut fields = NewTable::default();
        for (path, values) in constraints {
            fields = fields.with(&string(path), strings(values));
        }
        table = table.with("fields", fields);
    }
    if !choices.initiators.is_empty() {
        table = table.with("initiator", strings(&choices.initiators));
    }
    table
}

fn unique_id(name: &str, ids: &mut BTreeSet<String>) -> String {
    let stem: String = name.to_ascii_lowercase().chars().take(MAX_STEM).collect();
    let mut id = stem.clone();
    // Start above the number of ids, so that many overloads do not take quadratic time.
    let mut number = ids.len();
    while !ids.insert(id.clone()) {
        number = number.saturating_add(1);
        id = format!("{stem}-{number}");
    }
    id
}

/// Renders an entry of `transfers`.
fn transfer(Roles { recipient, amount, unit, network, .. }: &Roles) -> NewTable {
    let (key, asset) = match unit {
        Unit::Argument(path) => ("token", path.clone()),
        Unit::Contract => ("token", "@contract".to_owned()),
        Unit::Native => ("asset", Asset::Native.to_string()),
        Unit::Token(token) => {
            ("asset", token_at(*token).map(|asset| asset.to_string()).unwrap_or_default())
        }
    };
    NewTable::of("to", recipient.as_deref().unwrap_or("@contract"))
        .with_string(key, asset)
        .with_string("amount", amount.as_deref().unwrap_or("@value"))
        .with_optional("network", network.as_ref().map(string))
}

/// Names the arguments that can redirect funds and that the rule leaves open.
fn unchecked_arguments(
    signature: &Signature,
    roles: Option<&Roles>,
    is_checked: impl Fn(&String) -> bool,
) -> Option<String> {
    let recipient = roles.and_then(|roles| roles.recipient.as_ref());
    let network = roles.and_then(|roles| roles.network.as_ref());
    let token = match roles {
        Some(Roles { unit: Unit::Argument(path), .. }) => Some(path),
        _ => None,
    };

    let mut open = Vec::new();
    for Leaf { path, kind, .. } in signature.leaves() {
        let name = path.to_ascii_lowercase();
        let can_redirect =
            matches!(kind.as_str(), "address" | "bytes" | "bytes20" | "bytes32" | "string")
                || ["chain", "receiver", "recipient"].iter().any(|word| name.contains(word))
                || network == Some(&path);
        let has_role = recipient == Some(&path) || token == Some(&path);
        if can_redirect && !has_role && !is_checked(&path) {
            open.push(path);
        }
    }
    if open.is_empty() {
        return None;
    }
    Some(format!(
        "any value is allowed for {}; restrict what matters in match.fields",
        listed(open)
    ))
}

/// Returns `contract_call`, which every defined function needs, and the kind of its transfers.
fn kinds(roles: Option<&Roles>, target: &Target) -> Vec<Kind> {
    // All tokens of a chain share one kind, so the contract can stand for them.
    let token = target.contracts.first().copied().and_then(token_at);
    let moves_tokens = |kind: &Kind| {
        kind_class(*kind) == Kind::Erc20Transfer && token.is_some_and(|token| kind.moves(&token))
    };
    let transfers = roles.and_then(|roles| match roles.unit {
        Unit::Native => Some(Kind::Transfer),
        _ => all_kinds().find(moves_tokens),
    });
    [Kind::ContractCall].into_iter().chain(transfers).collect()
}
