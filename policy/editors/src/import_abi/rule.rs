//! Writes the rule for one function.

use std::collections::BTreeSet;

use quorate_policy::{
    calls::{embedded::may_be_calldata, signature::Signature},
    chain::{Asset, Kind, all_kinds, kind_class, token_at},
};

use super::super::{
    editor::{NewTable, array, string, strings},
    listed,
};
use super::{
    Target, embedded,
    function::{Function, Unit},
    roles::{self, Roles},
};
use crate::args::import_abi::ImportAbiArgs;

/// The length of a rule's id before a suffix makes it unique.
const MAX_STEM: usize = 52;

const EMBEDDED_CALL_REVIEW: &str = "transfers describes an embedded call, which nodes decode and the wallet's other rules and kinds must allow; check the layout against the contract's source";

/// A rule as TOML, with the points that a person must check.
#[derive(Debug)]
pub(super) struct DraftRule {
    pub(super) id: String,
    pub(super) signature: Signature,
    /// Its `key = value` lines.
    pub(super) pairs: Vec<String>,
    /// Printable ASCII.
    pub(super) review: Vec<String>,
    /// The kinds of transfer that the wallet needs for it.
    pub(super) kinds: Vec<Kind>,
}

impl DraftRule {
    /// Drafts a rule whose id is not in `ids`, and adds the id. The error says why no rule would be
    /// safe.
    pub(super) fn new(
        function: &Function,
        target: &Target,
        args: &ImportAbiArgs,
        ids: &mut BTreeSet<String>,
    ) -> Result<Self, String> {
        let signature = function.signature.clone();
        let call = embedded::entry(&signature, target)?;
        let (roles, first) = match roles::guess(function, args.token) {
            _ if call.is_some() => (None, EMBEDDED_CALL_REVIEW.to_owned()),
            Ok((roles, grounds)) => (Some(roles), grounds),
            Err(why) => (
                None,
                format!(
                    "no transfers, because {why}; limits count only the coin sent with the call, so add transfers if it moves tokens"
                ),
            ),
        };
        let mut review = vec![first];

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
        review.extend(unchecked_arguments(&signature, roles.as_ref(), is_checked));
        let kinds = kinds(roles.as_ref(), target);
        if function.is_payable && roles.as_ref().is_some_and(|it| it.unit != Unit::Native) {
            review.push("coins sent with the call count as a contract_call to the contract, which must then be an allowed recipient".to_owned());
        }
        review.extend(function.omissions.iter().cloned());

        let fields = constraints.iter().fold(NewTable::default(), |table, (path, all)| {
            table.with(&string(path), strings(all))
        });
        let recipients = match &args.list {
            Some(list) => NewTable::default().with("list", string(list)).inline(),
            None => string("allowlist"),
        };
        let has_recipient = roles.as_ref().is_some_and(|roles| roles.recipient.is_some());
        let contracts = match target.contracts.first() {
            Some(only) if target.contracts.len() == 1 => string(only),
            _ => strings(&target.contracts),
        };
        let matches = NewTable::default()
            .with("wallet", string(&args.wallet))
            .with("contract", contracts)
            .with("function", string(&signature))
            .with_optional("to", has_recipient.then_some(recipients))
            .with_optional("fields", (!constraints.is_empty()).then(|| fields.inline()))
            .with_optional(
                "initiator",
                (!args.initiators.is_empty()).then(|| strings(&args.initiators)),
            );
        let id = unique_id(&format!("{}-{}", args.wallet, signature.name()), ids);
        let mut pairs = vec![
            format!("id = {}", string(&id)),
            format!("effect = {}", string("allow")),
            format!("match = {}", matches.inline()),
        ];
        if let Some(entry) = call.map(|call| call.text).or_else(|| roles.as_ref().map(transfer)) {
            pairs.push(format!("transfers = {}", array([entry])));
        }
        Ok(Self { id, signature, pairs, review, kinds })
    }

    /// Returns the lines below `[[rule]]`: the reviews as comments, then the keys.
    pub(super) fn lines(&self) -> Vec<String> {
        let comments = self.review.iter().map(|text| format!("# REVIEW: {text}"));
        comments.chain(self.pairs.iter().cloned()).collect()
    }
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
fn transfer(Roles { recipient, amount, unit, network }: &Roles) -> String {
    let (key, asset) = match unit {
        Unit::Argument(path) => ("token", path.clone()),
        Unit::Contract => ("token", "@contract".to_owned()),
        Unit::Native => ("asset", Asset::Native.to_string()),
        Unit::Token(token) => {
            ("asset", token_at(*token).map(|it| it.to_string()).unwrap_or_default())
        }
    };
    NewTable::default()
        .with("to", string(recipient.as_deref().unwrap_or("@contract")))
        .with(key, string(asset))
        .with("amount", string(amount.as_deref().unwrap_or("@value")))
        .with_optional("network", network.as_ref().map(string))
        .inline()
}

/// Names the arguments that can redirect funds and that the rule leaves open.
fn unchecked_arguments(
    signature: &Signature,
    roles: Option<&Roles>,
    is_checked: impl Fn(&String) -> bool,
) -> Option<String> {
    let token =
        roles.and_then(|it| if let Unit::Argument(path) = &it.unit { Some(path) } else { None });
    let assigned = [roles.and_then(|it| it.recipient.as_ref()), token];
    let network = roles.and_then(|it| it.network.as_ref());
    let open = signature.leaves().into_iter().filter(|leaf| {
        let name = leaf.path.to_ascii_lowercase();
        (matches!(leaf.kind.as_str(), "address" | "bytes" | "bytes20" | "bytes32" | "string")
            || ["chain", "receiver", "recipient"].iter().any(|word| name.contains(word))
            || network == Some(&leaf.path))
            && !assigned.contains(&Some(&leaf.path))
            && !is_checked(&leaf.path)
    });
    let open = Vec::from_iter(open.map(|leaf| leaf.path));
    (!open.is_empty()).then(|| {
        format!("any value is allowed for {}; restrict what matters in match.fields", listed(open))
    })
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
