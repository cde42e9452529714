//! Findings about rules that name contract calls or typed data.

use std::collections::BTreeSet;

use super::Lint;
use crate::chains::calls::definition::{AssetSource, RecipientSource, TransferTemplate};
use crate::chains::calls::embedded::{CallArguments, account_function};
use crate::chains::calls::signature::AbiType;
use crate::chains::pasted::parse_bare;
use crate::chains::types::{Address, Asset, Chain, Kind};
use crate::chains::{family_of_address, token_at};
use crate::rules::document::{Allowed, Document, Rule};

/// Warns about an allow rule whose limits do not count what its calls or messages move.
pub(super) fn check(document: &Document, rule: &Rule, report: &mut impl FnMut(Lint, String)) {
    let Rule { matches, target, .. } = rule;
    let mut uncounted = |message: &str| report(Lint::CallNotCounted, message.to_owned());
    if matches.types.is_some() {
        // Typed data of a named other kind is counted in full.
        if matches.kinds.as_ref().is_none_or(|named| named.contains(&Kind::TypedData)) {
            uncounted(
                "the effect of typed data is known only for Safe transactions, permits, transfers and user operations of a [[smart_account]]: for any other, limits count only the number of requests",
            );
        }
        return;
    }

    if let Some(place) = undecoded_call(rule) {
        return uncounted(&format!(
            "nodes deny a request if {place} carries another call, because the rule does not decode it; define the function with data in transfers"
        ));
    }

    let functions = built_in_functions(document, rule);
    let built_in = functions.iter().flatten().next();
    if let Some(signature) = &target.signature {
        if let Some(function) = built_in {
            let message = format!(
                "calls of {function} are decoded without a definition and never match one; allow their transfers with a rule without contract"
            );
            report(Lint::RuleNeverMatches, message);
        } else if target.transfers.is_empty() {
            uncounted(&format!(
                "it names no transfers of {}: limits count only the native coin sent with a call; if the function moves tokens, add transfers",
                signature.name()
            ));
        }
        return;
    }

    if functions.contains(&None) {
        uncounted(
            "its contract calls are not decoded: limits count only the native coin sent with them, not the tokens that they move; replace selector by function and transfers",
        );
    }
    if let Some(function) = built_in {
        uncounted(&format!(
            "calls of {function} are decoded, but naming their selector allows whatever they transfer; use a rule without contract to restrict recipients and assets"
        ));
    }
}

/// Explains why no call matches a rule, if it allows only other texts for an address argument.
pub(super) fn never_matches(rule: &Rule) -> Option<String> {
    let signature = rule.target.signature.as_ref()?;
    let is_address = |text: &String| parse_bare(text).is_ok();
    let (path, _) = rule.matches.fields.iter().find(|(path, allowed)| {
        matches!(signature.resolve(path), Some((AbiType::Address, _)))
            && matches!(allowed, Allowed::OneOf(all) if !all.iter().any(is_address))
    })?;
    Some(format!("fields allows no address for {path}; write the address in full"))
}

/// Names the function or argument of a rule that may hold an embedded call and is not decoded.
fn undecoded_call(rule: &Rule) -> Option<String> {
    let Some(definition) = rule.target.definition() else {
        let mut selectors = rule.matches.selectors.iter();
        return selectors.find_map(|selector| account_function(*selector)).map(str::to_owned);
    };
    CallArguments::undecoded(definition).calldata.first().map(|path| format!("argument {path}"))
}

/// Returns the names of the built-in functions that a rule names by contract and selector, and
/// `None` if it also names another.
fn built_in_functions(document: &Document, rule: &Rule) -> BTreeSet<Option<&'static str>> {
    let wallets = document.wallets_matching(&rule.matches);
    let chains: BTreeSet<Chain> = wallets.map(|wallet| wallet.chain).collect();
    let mut found = BTreeSet::new();
    for contract in rule.matches.contracts.iter() {
        let hook = family_of_address(contract).contracts();
        for selector in rule.matches.selectors.iter() {
            let mut chains = chains.iter();
            found.insert(
                chains.find_map(|chain| hook?.built_in_function(*chain, contract, *selector)),
            );
        }
    }
    found
}

/// Returns whether the calls that a rule names can have transfers of other kinds than
/// `contract_call`.
pub(super) fn has_decoded_calls(document: &Document, rule: &Rule) -> bool {
    !rule.target.transfers.is_empty()
        || !rule.matches.selectors.is_specified()
        || built_in_functions(document, rule).iter().any(Option::is_some)
}

/// Returns whether the function that a rule defines makes transfers of this kind.
pub(super) fn defines_kind(rule: &Rule, kind: Kind) -> bool {
    rule.target.transfers.iter().any(|template| match template.asset {
        AssetSource::Constant(Asset::Native) => kind == Kind::Transfer,
        _ => kind.class() == Kind::Erc20Transfer,
    })
}

/// Returns whether a rule's `transfers` and `fields` name every recipient, so that it needs no `to`.
pub(super) fn fixes_recipients(rule: &Rule) -> bool {
    let is_fixed = |path: &str| matches!(rule.matches.fields.get(path), Some(Allowed::OneOf(_)));
    if let Some(types) = &rule.matches.types {
        return types.iter().all(|name| match name.as_str() {
            "TransferWithAuthorization" | "ReceiveWithAuthorization" => is_fixed("to"),
            name => name.starts_with("Permit") && is_fixed("spender"),
        });
    }

    let has_fixed_recipient = |template: &TransferTemplate| match &template.to {
        RecipientSource::Argument(path) => is_fixed(path),
        RecipientSource::Caller | RecipientSource::Constant(_) | RecipientSource::Contract => true,
    };
    !rule.target.transfers.is_empty() && rule.target.transfers.iter().all(has_fixed_recipient)
}

/// Returns the assets that a rule's function can move, if its definition and `fields` fix them.
pub(super) fn defined_assets(rule: &Rule) -> Option<BTreeSet<Asset>> {
    let definition = rule.target.definition()?;
    // Coins can be attached to any call.
    let mut assets = BTreeSet::from([Asset::Native]);
    for template in definition.transfers {
        let tokens: Vec<Address> = match &template.asset {
            AssetSource::Argument(path) => match rule.matches.fields.get(path)? {
                Allowed::OneOf(all) => {
                    all.iter().filter_map(|text| Address::parse(text).ok()).collect()
                }
                Allowed::AtMost(_) => return None,
            },
            AssetSource::Constant(asset) => {
                assets.insert(*asset);
                continue;
            }
            AssetSource::Contract => rule.matches.contracts.iter().copied().collect(),
        };
        assets.extend(tokens.into_iter().filter_map(token_at));
    }
    Some(assets)
}
